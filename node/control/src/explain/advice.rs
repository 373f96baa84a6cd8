//! Writes the commands that would let a request work, for `why` and `check service`.
//!
//! [`symptoms`] knows what helps against what. Each command is first applied to a copy of the Service, so none is offered that
//! changes nothing, is invalid, or exceeds what its team is permitted.

mod symptoms;

use std::time::SystemTime;

use octelium_actors::router::{
    EffectiveConfig, Route,
    header_rules::{Forwarded, Host},
};
use octelium_api::{
    Kind, Object, config,
    control::Remedy,
    core::service::{Spec, spec::Mode},
    long_form::{
        self,
        routes::Settings,
        upstream::{self, Endpoints},
    },
    manifest::assignment::{self, Assignment},
    validate,
};
use serde_json::json;

pub(super) use self::symptoms::sentence;

/// Advises on one configuration of a Service.
pub(super) struct Adviser<'a> {
    service: &'a Object,
    spec: &'a Spec,
    route: &'a Route,
    /// `None` if the Service has none for the request.
    config: Option<&'a EffectiveConfig>,
    now: SystemTime,
}

impl<'a> Adviser<'a> {
    pub fn new(
        service: &'a Object,
        route: &'a Route,
        config: Option<&'a EffectiveConfig>,
        now: SystemTime,
    ) -> Option<Self> {
        let Object::Service(written) = service else { return None };
        Some(Self { service, spec: written.spec.as_ref()?, route, config, now })
    }

    /// The Service after these arguments of `octeliumctl set`, if they change it and would be accepted.
    pub fn changed(&self, assignments: &[String]) -> Option<Object> {
        // Its controller writes such a Service from other objects.
        if self.route.is_transparent {
            return None;
        }
        let parsed = assignments.iter().map(|text| Assignment::parse(Kind::Service, text).ok());
        let bytes = assignment::apply(Kind::Service, &self.service.encode(), &parsed.collect::<Option<Vec<_>>>()?);
        let mut changed = Kind::Service.decode(&bytes.ok()?).ok()?;
        changed.set_status_of(self.service);

        // A first route would make a private Service public, and change what its upstream gets.
        let Object::Service(written) = &changed else { return None };
        written.spec.as_ref().filter(|spec| long_form::is_short(spec) == long_form::is_short(self.spec))?;

        let is_permitted = || self.route.confinement.iter().all(|team| team.violations(&changed).is_empty());
        (changed != *self.service && validate::check(&changed, self.now).is_empty() && is_permitted())
            .then_some(changed)
    }

    pub fn set(&self, text: impl Into<String>, assignments: &[String]) -> Option<Remedy> {
        self.changed(assignments)?;
        Some(Remedy { text: text.into(), command: self.command("set", assignments)? })
    }

    /// Leaves the search to `check service`.
    pub fn check(&self, text: &str, path: &str) -> Option<Remedy> {
        let has_path = path != "/" && is_plain_path(path) && self.route.mode != Mode::Grpc;
        let arguments = if has_path { vec!["--path".to_owned(), path.to_owned()] } else { Vec::new() };
        Some(Remedy { text: text.to_owned(), command: self.command("check", &arguments)? })
    }

    fn command(&self, verb: &str, arguments: &[String]) -> Option<String> {
        let name = self.service.name();
        let start = format!("octeliumctl {verb} service {}", name.strip_suffix(".default").unwrap_or(name));
        arguments.iter().try_fold(start, |line, argument| Some(format!("{line} {}", shell_word(argument)?)))
    }

    /// Where the configuration's settings are written. Routes inherit theirs.
    fn config_path(&self) -> String {
        let name = self.config.map_or(config::DEFAULT, |config| &config.name);
        match name != config::DEFAULT && config::find(self.spec, name).is_some() {
            true => format!("spec.dynamicConfig.configs[{name}]"),
            false => "spec.config".to_owned(),
        }
    }

    /// An assignment within the configuration's `http`.
    pub fn http(&self, assignment: &str) -> String {
        format!("{}.http.{assignment}", self.config_path())
    }

    /// What the configuration has from `routes`.
    fn of_routes(&self) -> Settings<'a> {
        let index = self.config.and_then(|config| route_index(self.spec, &config.name));
        index.map(|index| Settings::at(self.spec, &self.spec.routes[index].path)).unwrap_or_default()
    }

    /// The path of the field that sets this member of the configuration's `timeouts`.
    pub fn timeout_path(&self, member: &str) -> String {
        let is_short = self.spec.timeout.is_some() && self.config_path() == "spec.config";
        match (member, self.of_routes().timeout) {
            ("responseHead", Some((index, _))) => format!("spec.routes[{index}].timeout"),
            ("responseHead", None) if is_short => "spec.timeout".to_owned(),
            _ => self.http(&format!("timeouts.{member}")),
        }
    }

    pub fn preserves_host(&self) -> bool {
        self.config.and_then(|config| config.headers.as_ref()).is_some_and(|rules| matches!(rules.host, Host::Public))
    }

    /// The assignment that gives the upstream the public name in place of its own, or the reverse, and that name in words.
    pub fn other_host(&self) -> (String, &'static str) {
        match self.preserves_host() {
            true => (self.http("header.host.preserve=false"), "its own name"),
            false => (self.http("header.host.preserve=true"), "the Service's public name"),
        }
    }

    /// The assignment that gives the upstream its own address in `Origin` and `Destination`, unless it gets that already.
    pub fn translation(&self) -> Option<String> {
        self.config.filter(|config| !config.translates_requests(self.route))?;
        Some(self.http("header.translateRequests=true"))
    }

    /// The assignments after which no header of a request has the public address.
    pub fn own_address_only(&self) -> Vec<String> {
        let rules = self.config.and_then(|config| config.headers.as_ref());
        let forwards = rules.is_some_and(|rules| rules.forwarded != Forwarded::Drop);
        let host = self.preserves_host().then(|| self.other_host().0);
        [forwards.then(|| self.http("header.forwardedMode=DROP")), self.translation(), host]
            .into_iter()
            .flatten()
            .collect()
    }

    /// The assignments that give all endpoints another scheme at the same ports.
    pub fn with_scheme(&self, scheme: &str) -> Vec<String> {
        self.with_origins(|url| Some(format!("{scheme}://{}:{}", url.host_str()?, url.port_or_known_default()?)))
    }

    fn with_origins(&self, new: impl Fn(&url::Url) -> Option<String>) -> Vec<String> {
        let replace = |written: &str| {
            let url = upstream::url(written);
            let (origin, path) = upstream::split(&url);
            origin.parse().ok().and_then(|origin| new(&origin)).unwrap_or_else(|| origin.to_owned()) + path
        };

        let name = self.config.map_or(config::DEFAULT, |config| &config.name);
        let own = config::find(self.spec, name).map(|own| config::upstream_urls(own, &self.config_path()));
        if let Some(urls) = own.filter(|urls| !urls.is_empty()) {
            return urls.iter().map(|one| format!("{}={}", one.path, replace(one.url))).collect();
        }

        let (owner, endpoints) = match self.of_routes().mount {
            Some((index, route)) => (format!("spec.routes[{index}]"), Endpoints::of_route(route)),
            None => ("spec".to_owned(), Endpoints::of(self.spec)),
        };
        let list = |urls: &[String]| json!(urls.iter().map(|url| replace(url)).collect::<Vec<_>>());
        let mut assignments = match endpoints.urls {
            [] => Vec::new(),
            [only] => vec![format!("{owner}.upstream={}", replace(only))],
            urls => vec![format!("{owner}.upstream={}", list(urls))],
        };
        if !endpoints.standby.is_empty() {
            assignments.push(format!("{owner}.standby={}", list(endpoints.standby)));
        }
        assignments
    }
}

/// The position in `spec.routes` of the route that the configuration of this name stands for.
pub(super) fn route_index(spec: &Spec, config: &str) -> Option<usize> {
    config.strip_prefix("route-")?.parse().ok().filter(|index| *index < spec.routes.len())
}

/// A remedy that isn't a change of the gateway.
pub(super) fn elsewhere(text: &str) -> Option<Remedy> {
    Some(Remedy { text: text.to_owned(), command: String::new() })
}

/// Whether a caller's path means nothing to YAML or a shell.
fn is_plain_path(path: &str) -> bool {
    path.starts_with('/')
        && path.len() <= 200
        && path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.~+@".contains(&byte))
}

/// Callers and upstreams choose parts of a command, and an administrator pastes it. `None` if quotes alone don't make it safe.
fn shell_word(text: &str) -> Option<String> {
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.:=+@".contains(&byte)) {
        return Some(text.to_owned());
    }
    text.bytes().all(|byte| matches!(byte, b' '..=b'~') && !b"'`".contains(&byte)).then(|| format!("'{text}'"))
}
