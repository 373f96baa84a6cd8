//! Compares a team's resource with what the team is permitted. Who has written the resource doesn't matter.

use std::sync::Arc;

use octelium_api::{
    Kind, Object,
    budget::Subject,
    config,
    core::{
        budget, namespace,
        service::{
            Spec,
            spec::{
                Config,
                config::http::{auth, plugin},
            },
        },
        user,
    },
    long_form, name, notifier, route,
    team::{Team, fields},
    validate::{self, Violation},
};
use octelium_http::client::Destinations;
use prost_reflect::Value;

use super::lent_secrets;
use crate::router::compile;

/// A team's permissions, compiled.
pub struct Confinement {
    name: Box<str>,
    uid: Box<str>,
    ledger_uid: Box<str>,
    is_locked: bool,
    spec: namespace::spec::Team,
    /// What may be dialled for it.
    pub destinations: Arc<Destinations>,
}

impl Confinement {
    /// `containers`: the addresses of a Service's own replicas.
    ///
    /// # Errors
    /// If an entry of `upstreams` can't be read.
    pub fn new(team: Team<'_>, domain: &str, containers: &[String]) -> Result<Self, Violation> {
        let of_kubernetes = team.spec.kubernetes_namespaces.iter().map(|namespace| format!("*.{namespace}.svc"));
        let list: Vec<_> = team.spec.upstreams.iter().chain(containers).cloned().chain(of_kubernetes).collect();
        let destinations = Destinations::of_team(&list, domain).map_err(|index| Violation {
            path: format!("spec.team.upstreams[{index}]"),
            message: "expected a name, `*.domain`, an address, a network or `*`; a loopback or link-local address needs its port"
                .to_owned(),
        })?;
        Ok(Self {
            name: team.name.into(),
            uid: team.uid.into(),
            ledger_uid: team.ledger_uid.into(),
            is_locked: team.is_locked,
            spec: team.spec.clone(),
            destinations: Arc::new(destinations.held_by(team.uid)),
        })
    }

    /// The team.
    pub fn team(&self) -> Team<'_> {
        Team {
            name: &self.name,
            uid: &self.uid,
            ledger_uid: &self.ledger_uid,
            is_locked: self.is_locked,
            spec: &self.spec,
            // What a team may do doesn't depend on who is in it.
            joined: &[],
        }
    }

    /// All that the team may not have in this resource.
    pub fn violations(&self, object: &Object) -> Vec<Violation> {
        let serves_nothing = route::is_closed(object) || !route::listeners(object).is_empty();
        let mut check = Check { confinement: self, team: self.team(), serves_nothing, found: Vec::new() };
        let mut found = fields::walk(object, |path, field, value| match value {
            Value::List(items) => {
                items
                    .iter()
                    .enumerate()
                    .for_each(|(at, item)| check.value(&format!("{path}[{at}]"), field.name(), item));
            }
            _ => check.value(path, field.name(), value),
        });
        check.references(object);
        match object {
            Object::Service(service) => service.spec.iter().for_each(|spec| check.service(spec)),
            Object::Budget(budget) => budget.spec.iter().for_each(|spec| check.budget(spec)),
            // A URL in a Secret is checked when it is dialled.
            Object::Notifier(resource) => {
                if let Some(url) = notifier::written_url(resource) {
                    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
                    check.server("spec.webhook.url", host, url.port_or_known_default().unwrap_or_default());
                }
            }
            Object::User(user)
                if !self.spec.allow_people
                    && user.spec.as_ref().is_some_and(|spec| spec.r#type() != user::spec::Type::Workload) =>
            {
                check.not_permitted("spec.type", "people of its own", "allowPeople");
            }
            Object::Secret(_) if object.name().starts_with(name::CERTIFICATE_PREFIX) => {
                check.add(
                    "metadata.name",
                    "is that of a certificate for callers, which belongs to the cluster".to_owned(),
                );
            }
            _ => {}
        }
        // What is inside a refused field needs no sentence of its own.
        check.found.retain(|inner| !found.iter().any(|outer| inner.path.starts_with(&outer.path)));
        found.append(&mut check.found);
        found
    }
}

struct Check<'a> {
    confinement: &'a Confinement,
    team: Team<'a>,
    /// A Gateway or a closed route only refuses requests, so it needn't know who calls.
    serves_nothing: bool,
    found: Vec<Violation>,
}

impl Check<'_> {
    fn add(&mut self, path: &str, message: String) {
        self.found.push(Violation { path: path.to_owned(), message });
    }

    fn not_permitted(&mut self, path: &str, what: &str, setting: &str) {
        let team = self.team.name;
        self.add(
            path,
            format!("team `{team}` isn't permitted {what}; an administrator can change its `spec.team.{setting}`"),
        );
    }

    fn require_own(&mut self, path: &str, what: &str, name: &str) {
        if !self.team.owns(name) {
            let team = self.team.name;
            self.add(path, format!("{what} `{name}` isn't one of team `{team}`, whose names end with `.{team}`"));
        }
    }

    /// The fields whose value alone tells.
    fn value(&mut self, path: &str, field: &str, value: &Value) {
        let (spec, text) = (self.team.spec, value.as_str().unwrap_or_default());
        let is_image =
            |pattern: &String| pattern.strip_suffix('*').map_or(pattern == text, |start| text.starts_with(start));
        match field {
            "isAnonymous" if !spec.allow_anonymous && !self.serves_nothing => {
                self.not_permitted(path, "anonymous Services", "allowAnonymous")
            }
            // Only that of `openapi` is a checked field.
            "isPublic" if !spec.allow_anonymous => self.not_permitted(path, "public documentation", "allowAnonymous"),
            "hostnames" | "hostname" if !self.team.has_hostname(text) => {
                self.not_permitted(path, &format!("the host name `{text}`"), "hostnames")
            }
            "image" if !spec.images.iter().any(is_image) => {
                self.not_permitted(path, &format!("the image `{text}`"), "images")
            }
            "alsoLogInTo" if !self.team.has_hostname(text) => self.require_own(path, "Service", text),
            "mark" => self.require_own(path, "the mark", text),
            "sharedAs" => self.require_own(path, "the counter", text),
            "address" => self.url(path, &format!("h2c://{text}")),
            "tokenURL" => self.url(path, text),
            _ => {}
        }
    }

    /// A URL that can't be read is refused by its compiler.
    fn url(&mut self, path: &str, url: &str) {
        if let Ok(upstream) = compile::upstream(url, &Default::default(), false) {
            self.server(path, &upstream.host, upstream.port);
        }
    }

    fn server(&mut self, path: &str, host: &str, port: u16) {
        if !self.confinement.destinations.may_allow(host, port) {
            let port = if port == 0 { String::new() } else { format!(":{port}") };
            self.not_permitted(path, &format!("the upstream `{host}{port}`"), "upstreams");
        }
    }

    fn references(&mut self, object: &Object) {
        for reference in validate::references(object).iter().filter(|reference| reference.path != "metadata.name") {
            let is_lent = reference.kind == Kind::Secret
                && object.kind() != Kind::Notifier
                && lent_secrets::find(self.team, &reference.name).is_some();
            // The controller names the cluster's Policies only for a class, and a certificate only for its Gateway.
            let is_of_controller = match reference.kind {
                Kind::Policy => route::of(object).is_some(),
                Kind::Secret => route::is_secret(&reference.name) && route::may_show(object, &reference.path),
                _ => false,
            };
            // It is permitted together with its audience.
            let is_of_exchange = reference.path.ends_with(".userToken.exchange.identityProvider");
            if reference.path.ends_with(".approval.group") {
                // Or a team could put its requests before anybody.
                if !self.team.groups().any(|group| *group == reference.name) {
                    self.not_permitted(&reference.path, &format!("to ask the Group `{}`", reference.name), "viewers");
                }
            } else if !is_lent && !is_of_controller && !is_of_exchange && reference.kind != Kind::Namespace {
                self.require_own(&reference.path, reference.kind.name(), &reference.name);
            }
        }
    }

    fn service(&mut self, written: &Spec) {
        // Without names of its own, a route gets those of its listeners' that are the team's.
        let takes_any_host = written.route.as_ref().is_some_and(|route| route.hostnames.is_empty());
        if takes_any_host && self.team.spec.hostnames.is_empty() && !self.serves_nothing {
            self.not_permitted("spec.route.hostnames", "any host name", "hostnames");
        }
        let (spec, earlier) = (long_form::expanded(written), self.found.len());
        for (path, own) in config::all(&spec) {
            let parent = config::find(&spec, &own.parent).filter(|_| !own.parent.is_empty());
            let merged = parent.map(|parent| config::merge(parent, own));
            let effective = merged.as_ref().unwrap_or(own);
            self.upstreams(&path, effective);
            self.user_token(&path, effective);
            self.found.extend(lent_secrets::violations(self.team, &path, effective));
            for (index, plugin) in compile::http_of(own).iter().flat_map(|http| &http.plugins).enumerate() {
                if plugin.phase() == plugin::Phase::PreAuth
                    && !matches!(plugin.r#type, Some(plugin::Type::RateLimit(_)))
                {
                    let message = "in a team, only `rateLimit` runs before the cluster's Policies have decided";
                    self.add(&format!("{path}.http.plugins[{index}].phase"), message.to_owned());
                }
            }
        }
        long_form::as_written(written, &mut self.found[earlier..]);
        // The hosts of `egress` may share an upstream or a Secret.
        self.found.dedup_by(|one, other| one.path == other.path && one.message == other.message);
    }

    fn upstreams(&mut self, path: &str, config: &Config) {
        // With a `user`, the team's own client dials it, in its own network.
        for upstream in config::upstream_urls(config, path).iter().filter(|upstream| upstream.user.is_empty()) {
            self.url(&upstream.path, upstream.url);
        }
        if let Some(service) = config::kubernetes_service(config) {
            let host = format!("{}.{}.svc", service.name, service.namespace);
            self.server(&format!("{path}.upstream.kubernetesService"), &host, service.port.parse().unwrap_or_default());
        }
    }

    /// Whoever names an audience receives people's tokens for it.
    fn user_token(&mut self, path: &str, config: &Config) {
        let auth = compile::http_of(config).and_then(|http| http.auth.as_ref()?.r#type.as_ref());
        let Some(auth::Type::UserToken(client)) = auth else { return };
        let path = format!("{path}.http.auth.userToken");
        let Some(exchange) = &client.exchange else {
            return self.add(
                &path,
                "is for the cluster's own resources; a team's can't have it without `exchange`".to_owned(),
            );
        };
        // The grant is for the upstream's URL, and behind its own client a team can answer at any URL.
        if exchange.flow() == auth::user_token::exchange::Flow::IdJag
            && config::upstream_urls(config, "").iter().any(|upstream| !upstream.user.is_empty())
        {
            self.add(&format!("{path}.exchange.flow"), "a team can't use ID_JAG with `upstream.user`".to_owned());
        }
        let (audience, provider) = (&exchange.audience, &exchange.identity_provider);
        let entries = self.team.spec.audiences.iter();
        let entries: Vec<_> = entries.filter(|it| it.name == *audience && it.identity_provider == *provider).collect();
        if entries.is_empty() {
            let what = format!("the audience `{audience}` of `{provider}`");
            return self.not_permitted(&format!("{path}.exchange.audience"), &what, "audiences");
        }
        for scope in client.scopes.iter().filter(|scope| !entries.iter().any(|it| it.scopes.contains(scope))) {
            self.not_permitted(&format!("{path}.scopes"), &format!("the scope `{scope}`"), "audiences");
        }
        // Without scopes, a provider chooses them, and Entra gives all that it can.
        if client.scopes.is_empty() && entries.iter().all(|it| !it.scopes.is_empty()) {
            self.not_permitted(&format!("{path}.scopes"), "the provider's default scopes", "audiences");
        }
    }

    fn budget(&mut self, spec: &budget::Spec) {
        let (subject, team) = (Subject::of(spec), self.team);
        // Members come and go with their Groups. Whomever it names, it counts only what the team pays for.
        let may_be_member = |user: &str| name::suffix(user).is_none();
        let is_for_member = matches!(subject, Subject::User(user) if may_be_member(user));
        if subject.team() != Some(team.name) && !is_for_member && !matches!(subject, Subject::Group(_)) {
            let member = subject.member().map(|(member, _)| format!(".{member}")).unwrap_or_default();
            let message =
                format!("a team's Budget is for one of its keys, Users or members, or has `team: {}`", team.name);
            self.add(&format!("spec.for{member}"), message);
        }
        for (index, exception) in spec.exceptions.iter().enumerate().filter(|(_, it)| !may_be_member(&it.user)) {
            self.require_own(&format!("spec.exceptions[{index}].user"), "User", &exception.user);
        }
        for (index, service) in spec.services.iter().enumerate() {
            let is_it = |name: &str| name::split_service(name) == name::split_service(service);
            if !team.spec.shared_services.iter().any(|shared| is_it(&shared.name)) {
                self.require_own(&format!("spec.services[{index}]"), "Service", service);
            }
        }
    }
}
