//! `routes[].isAnonymous`. The Service is compiled once more, as an anonymous one without its `allow`s and credentials. A request
//! gets that *variant* only if its path is beyond doubt, and is otherwise asked to log in.
//!
//! A request that shows a token of the gateway has a caller there too. Only rules, marks, approvals and records know of it.

mod paths;

use std::{collections::BTreeSet, sync::Arc};

use octelium_api::{
    Object, config,
    core::service::{
        Spec,
        spec::{
            Config,
            config::{
                Type,
                http::{auth, header::AuthorizationMode},
            },
        },
    },
    llm::is_chosen,
    long_form::routes,
};
use octelium_consensus::Stored;
use octelium_http::normalized_name;

pub use self::paths::OpenPaths;
use super::{Access, Route, compile::http_of, header_rules::AddHeader};
use crate::{policies::PolicyCache, sessions::SessionEntry, subject::Resource, teams::users::anonymous_policy};

/// Those of one Service.
pub struct AnonymousRoutes {
    paths: Arc<OpenPaths>,
    /// Without and with the Service's credential, if a route needs that.
    variants: [Option<Arc<Route>>; 2],
    /// The headers by which the Service tells its upstream who calls, as [`normalized_name`] spells them.
    pub identity_headers: BTreeSet<Vec<u8>>,
}

impl AnonymousRoutes {
    /// `protected` is what `compile` has made of the long form `long`.
    pub(super) fn compile(
        protected: &Route,
        long: &Spec,
        cache: &PolicyCache,
        compile: &dyn Fn(&Spec) -> Option<Route>,
    ) -> Option<Self> {
        let stored = protected.service.stored();
        let Object::Service(service) = &stored.object else { return None };
        let written = service.spec.as_ref()?;
        let object = routes::as_anonymous(&stored.object)?;
        let subject = Arc::new(Stored { object, sealed: None, created_index: stored.created_index });

        // DENY rules and requirements hold as they do on the other paths.
        let mut policies = protected.policies.clone();
        policies.retain(|policy| !policy.origin().source().is_allow());
        let access = if policies.is_empty() { Access::Anonymous } else { Access::AnonymousWithPolicy };
        policies.push(cache.derived(&stored.object, super::policies::ANONYMOUS, anonymous_policy));

        let paths = Arc::new(OpenPaths::of(written));
        let identity_headers = identity_headers(protected, long);
        let variants = [false, true].map(|has_credential| {
            routes::anonymous(written).find(|route| route.with_upstream_auth == has_credential)?;
            Some(Arc::new(Route {
                access,
                policies: policies.clone(),
                service: Resource::new(subject.clone()),
                cache: protected.cache.clone(),
                open_paths: Some(paths.clone()),
                ..compile(&for_anybody(long, &identity_headers, has_credential))?
            }))
        });
        Some(Self { paths, variants, identity_headers })
    }

    /// The variant for a path as it is sent, if that needs no log-in.
    pub fn find(&self, escaped: &str) -> Option<&Arc<Route>> {
        self.variants[usize::from(self.paths.find(escaped)?.has_credential)].as_ref()
    }
}

impl Route {
    /// Its variants for anonymous routes. They have the same policies.
    pub fn anonymous_variants(&self) -> impl Iterator<Item = &Arc<Self>> {
        self.anonymous.iter().flat_map(|routes| routes.variants.iter().flatten())
    }

    /// Whether it is such a variant.
    #[inline]
    pub fn is_anonymous_variant(&self) -> bool {
        self.access != Access::Session && self.open_paths.is_some()
    }

    /// Whether rules decide about this caller. A variant without rules still has those that its caller brings.
    #[inline]
    pub fn asks_rules(&self, session: Option<&SessionEntry>) -> bool {
        self.access != Access::Anonymous || session.is_some() && self.is_anonymous_variant()
    }
}

fn spelled(name: &str) -> Vec<u8> {
    normalized_name(name.to_ascii_lowercase().as_bytes()).collect()
}

fn identity_headers(protected: &Route, long: &Spec) -> BTreeSet<Vec<u8>> {
    let mut names = BTreeSet::new();
    for rules in protected.configs().filter_map(|config| config.headers.as_ref()) {
        names.extend(rules.request.add.iter().filter(|rule| reads_caller(rule)).map(|rule| spelled(rule.name())));
        names.extend(rules.response.add.iter().filter(|rule| reads_caller(rule)).map(|rule| spelled(rule.name())));
        names.extend(rules.identity_token.iter().map(|token| spelled(token.header.as_str())));
    }

    for block in config::all(long).filter_map(|(_, config)| http_of(config)?.auth.as_ref()) {
        if let Some(auth::Type::Custom(custom)) = &block.r#type {
            names.insert(spelled(&custom.header));
        }
    }
    names
}

pub(super) fn reads_caller(rule: &AddHeader) -> bool {
    let reads = rule.eval.as_ref().map(|expression| expression.reads()).unwrap_or_default();
    reads.user || reads.groups || reads.session || reads.device || reads.claims
}

/// The long form of a variant.
fn for_anybody(long: &Spec, identity_headers: &BTreeSet<Vec<u8>>, has_credential: bool) -> Spec {
    let chosen = config::all(long).map(|(_, config)| config).filter(|config| is_chosen(long, &config.name));
    let serving: BTreeSet<_> = chosen.flat_map(|config| [&config.name, &config.parent]).collect();

    let mut spec = long.clone();
    // Nobody has to log in, so a weak or old log-in will do.
    if let Some(block) = &mut spec.authentication {
        block.min_aal = 0;
        block.max_age = None;
    }

    let named = spec.dynamic_config.iter_mut().flat_map(|dynamic| &mut dynamic.configs);
    for config in spec.config.iter_mut().chain(named.filter(|config| serving.contains(&config.name))) {
        if let Type::Http(http) = config.r#type.get_or_insert_with(|| Type::Http(Default::default())) {
            let header = http.header.get_or_insert_default();
            header.identity_token = None;
            header.add_request_headers.retain(|rule| !identity_headers.contains(&spelled(&rule.key)));
            header.add_response_headers.retain(|rule| !identity_headers.contains(&spelled(&rule.key)));
            // An anonymous Service passes it on by default, but here it may be a JWT for the gateway.
            if header.authorization_mode == 0 && config.parent.is_empty() {
                header.set_authorization_mode(AuthorizationMode::Delete);
            }
        }

        if !has_credential {
            remove_credentials(config);
            let has_own = |name: &str| config::effective(long, name).is_some_and(|mut it| remove_credentials(&mut it));
            config.upstream.iter_mut().for_each(|upstream| upstream.mirrors.retain(|mirror| !has_own(&mirror.config)));
        }
    }
    spec
}

/// Returns whether it had any.
fn remove_credentials(config: &mut Config) -> bool {
    let auth = if let Some(Type::Http(http)) = &mut config.r#type { http.auth.take() } else { None };
    // The older field also says whom to trust.
    if config.client_certificate.is_some() {
        config.tls = Some(super::compile::tls(config));
        config.client_certificate = None;
    }
    let certificate = config.tls.as_mut().and_then(|tls| tls.client_certificate.take());
    auth.is_some() || certificate.is_some()
}
