//! What an upstream gets depends on its Service's form, and on fields that seem unrelated. So an edit can change it unasked.

use std::borrow::Cow;

use octelium_api::{
    config::{self, DEFAULT},
    core::service::{
        Spec,
        spec::{
            Config, PathRoute,
            config::{
                Type,
                http::{
                    Header, auth,
                    header::{AuthorizationMode, ForwardedMode},
                },
            },
        },
    },
    llm,
    long_form::{
        self, header_of,
        routes::{self, Settings},
    },
    route,
};

/// A member of `header` whose default depends on the rest of the Service.
struct Member {
    name: &'static str,
    /// What the upstream gets by it, in words.
    subject: &'static str,
    /// The value that sends that.
    keep: &'static str,
    /// The value that doesn't, if there is one.
    withhold: Option<&'static str>,
    is_written: fn(&Header) -> bool,
    /// `None` if it means nothing to this Service.
    is_sent: fn(&Header, &Spec) -> Option<bool>,
}

const AUTHORIZATION: &str = "authorizationMode";

const MEMBERS: [Member; 4] = [
    Member {
        name: AUTHORIZATION,
        subject: "the caller's `Authorization`",
        keep: "`PASS`",
        withhold: Some("`DELETE`"),
        is_written: |header| header.authorization_mode != 0,
        is_sent: |header, spec| match header.authorization_mode() {
            AuthorizationMode::Unset => Some(spec.is_anonymous),
            mode => Some(mode == AuthorizationMode::Pass),
        },
    },
    Member {
        name: "forwardedMode",
        subject: "the caller's address in `X-Forwarded-*`",
        keep: "`SET`",
        withhold: Some("`DROP`"),
        is_written: |header| header.forwarded_mode != 0,
        is_sent: |header, _| Some(header.forwarded_mode() == ForwardedMode::Set),
    },
    Member {
        name: "host",
        subject: "the Service's name in `Host`",
        keep: "`{preserve: true}`",
        withhold: Some("`{preserve: false}`"),
        is_written: |header| header.host.is_some(),
        is_sent: |header, _| Some(header.host.is_some()),
    },
    Member {
        name: "identityToken",
        subject: "the token that names the caller",
        keep: "`{}`, or list its `groups` there",
        withhold: None,
        is_written: |header| header.identity_token.is_some(),
        is_sent: |header, spec| (!spec.is_anonymous).then_some(header.identity_token.is_some()),
    },
];

/// A part of a Service that has a `header` of its own.
#[derive(Clone, Copy)]
enum Place<'s> {
    Config(&'s str),
    Route(&'s str),
}

/// A Service before or after the edit.
struct Version<'s> {
    written: &'s Spec,
    long: Cow<'s, Spec>,
}

/// How one version forwards the requests at one place.
struct Forwarding<'s> {
    service: &'s Spec,
    /// The blocks that somebody has written for it.
    written: Vec<Header>,
    effective: Header,
    /// Whether the upstream's credential takes the place of the caller's `Authorization`.
    replaces_authorization: bool,
}

/// A warning for each thing that an upstream gains or loses, although the edit doesn't name it.
pub(super) fn side_effects(before: &Spec, after: &Spec) -> Vec<String> {
    let has_defaults = |spec: &Spec| !long_form::reaches_third_parties(spec) && !route::is_routed(spec);
    // Another mode is chosen for its defaults.
    if before == after
        || !has_defaults(before)
        || !has_defaults(after)
        || long_form::mode(before) != long_form::mode(after)
    {
        return Vec::new();
    }
    let versions = [before, after].map(|written| Version { written, long: long_form::expanded(written) });

    let shared = changes(&versions, Place::Config(DEFAULT));
    let mut found: Vec<_> = shared.iter().map(|change| format!("spec.config.http.header.{change}")).collect();
    for (path, place) in places(before, after) {
        let own = changes(&versions, place).into_iter().filter(|change| !shared.contains(change));
        found.extend(own.map(|change| format!("{path}.header.{change}")));
    }
    found.extend(moved_credentials(before, after));
    found
}

/// The routes and chosen configurations that both versions have, each with the path of what holds its `header`.
fn places<'s>(before: &Spec, after: &'s Spec) -> Vec<(String, Place<'s>)> {
    let mut all = Vec::new();
    for (index, route) in after.routes.iter().enumerate().filter(|(_, route)| namesake(before, route).is_some()) {
        all.push((format!("spec.routes[{index}]"), Place::Route(&route.path)));
    }
    for (path, config) in config::all(after) {
        if [before, after].iter().all(|spec| llm::is_chosen(spec, &config.name)) {
            all.push((format!("{path}.http"), Place::Config(&config.name)));
        }
    }
    all
}

fn namesake<'s>(spec: &'s Spec, route: &PathRoute) -> Option<&'s PathRoute> {
    spec.routes.iter().find(|other| other.path == route.path)
}

/// Each begins with the name of its member.
fn changes(versions: &[Version<'_>; 2], place: Place<'_>) -> Vec<String> {
    let [Some(before), Some(after)] = versions.each_ref().map(|version| version.at(place)) else { return Vec::new() };

    let mut found = Vec::new();
    for member in &MEMBERS {
        // Whoever sets a credential means to replace the caller's.
        if member.name == AUTHORIZATION && after.replaces_authorization {
            continue;
        }
        let Member { name, subject, keep, withhold, .. } = member;
        match (before.implies(member), after.implies(member)) {
            (Some(true), Some(false)) => {
                found.push(format!("{name}: the upstream no longer gets {subject}; to keep that, set this to {keep}"));
            }
            (Some(false), Some(true)) => {
                let advice = withhold.map(|value| format!("; to withhold that, set this to {value}"));
                found.push(format!("{name}: the upstream now gets {subject}{}", advice.unwrap_or_default()));
            }
            _ => {}
        }
    }
    found
}

impl<'s> Version<'s> {
    fn at(&self, place: Place<'_>) -> Option<Forwarding<'s>> {
        let (written_name, long_name, of_routes) = match place {
            Place::Config(name) => (name, name.to_owned(), None),
            Place::Route(path) => {
                (DEFAULT, routes::config_at(self.written, path), routes::header_at(self.written, path))
            }
        };
        let of_config = config::effective(self.written, written_name).and_then(|config| header_of(&config).cloned());
        let long = config::effective(&self.long, &long_name)?;
        Some(Forwarding {
            service: self.written,
            written: of_config.into_iter().chain(of_routes).collect(),
            effective: header_of(&long).cloned().unwrap_or_default(),
            replaces_authorization: replaces_authorization(&long),
        })
    }
}

impl Forwarding<'_> {
    /// Whether the upstream gets it by default. `None` if that isn't left to a default.
    fn implies(&self, member: &Member) -> Option<bool> {
        if self.written.iter().any(member.is_written) {
            return None;
        }
        let is_replaced = member.name == AUTHORIZATION && self.replaces_authorization;
        (member.is_sent)(&self.effective, self.service).map(|is_sent| is_sent && !is_replaced)
    }
}

fn replaces_authorization(config: &Config) -> bool {
    let Some(Type::Http(http)) = &config.r#type else { return false };
    match http.auth.as_ref().and_then(|auth| auth.r#type.as_ref()) {
        Some(auth::Type::Custom(custom)) => custom.header.eq_ignore_ascii_case("authorization"),
        other => other.is_some(),
    }
}

/// A route without an upstream of its own sends its credential to that of the routes around it.
fn moved_credentials(before: &Spec, after: &Spec) -> Vec<String> {
    let mount = |spec: &Spec, path: &str| Settings::at(spec, path).mount.map(|(_, route)| route.path.clone());
    let mut found = Vec::new();
    for (index, route) in after.routes.iter().enumerate().filter(|(_, route)| route.upstream_auth.is_some()) {
        let is_kept = namesake(before, route).is_some_and(|old| old.upstream_auth == route.upstream_auth);
        let receiver = mount(after, &route.path);
        if is_kept && receiver != mount(before, &route.path) && receiver.as_ref() != Some(&route.path) {
            let owner = receiver.map_or("the Service".to_owned(), |path| format!("the route `{path}`"));
            found.push(format!(
                "spec.routes[{index}].upstreamAuth: now goes to the upstream of {owner}; remove it unless it is meant for that"
            ));
        }
    }
    found
}
