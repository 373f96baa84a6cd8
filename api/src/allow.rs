//! `allow` is a [short form](crate::long_form) of inline policies. Each becomes one, whose name and rules are named by its path.
//!
//! Its ALLOW rule has the weakest priority, so that every DENY rule and approval still applies. On a route, provider, model or server,
//! it also has a DENY rule of the strongest priority for everybody else.
//!
//! What CEL can't tell is a *term* in words, which only these rules can have: [`MODEL_TERM`] and [`GRANT_TERM`].

pub(crate) mod conditions;

use std::sync::Arc;

pub use self::conditions::caller_in;
use self::conditions::{all, any, cel, literal, none};
use crate::{
    Kind,
    core::{
        Condition, InlinePolicy,
        policy::{
            self,
            spec::{Rule, rule::Effect},
        },
        service::{
            Spec,
            spec::{
                Allow, Config, Mode,
                config::{Llm, Mcp, Type},
            },
        },
    },
    llm::providers,
    long_form::routes::{anonymous, is_under, under, under_in_any_case},
    mcp,
    source::{Generated, Source, Subject},
};

/// The path of the Service's own.
pub(crate) const OF_SERVICE: &str = "spec.allow";
/// The most that a Service can have.
pub(crate) const FIELDS_MAX: usize = 256;
/// Begins the term for the requests that the rule's own provider or model serves. The router resolves their names.
pub const MODEL_TERM: &str = "the model is ";
/// The term for the requests that need not be the Service's own callers'.
pub const GRANT_TERM: &str = "another allow, a team's share or a key's grant admits the request";
const STRONGEST: i32 = -4;
pub(crate) const WEAKEST: i32 = 4;

/// Every `allow` of a Service as it is written, with its path.
pub fn fields(spec: &Spec) -> Vec<(String, &Allow)> {
    let mut found = Vec::from_iter(spec.allow.as_ref().map(|allow| (OF_SERVICE.to_owned(), allow)));
    add_fields(&mut found, ["spec", "", "routes"], spec.routes.iter().map(|it| it.allow.as_ref()));
    for (path, config) in crate::config::all(spec) {
        if let Some(block) = llm_block(config) {
            let list = |name| [path.as_str(), infix(config), name];
            add_fields(&mut found, list("llm.providers"), block.providers.iter().map(|it| it.allow.as_ref()));
            add_fields(&mut found, list("llm.models"), block.models.iter().map(|it| it.allow.as_ref()));
        }
        let servers = mcp_block(config).into_iter().flat_map(|block| &block.servers);
        add_fields(&mut found, [path.as_str(), infix(config), "mcp.servers"], servers.map(|it| it.allow.as_ref()));
    }
    found
}

fn add_fields<'s>(
    found: &mut Vec<(String, &'s Allow)>,
    [path, infix, list]: [&str; 3],
    items: impl Iterator<Item = Option<&'s Allow>>,
) {
    for (index, allow) in items.enumerate() {
        found.extend(allow.map(|allow| (format!("{path}{infix}.{list}[{index}].allow"), allow)));
    }
}

/// The places where a valid Service can have one.
pub fn fields_mut(spec: &mut Spec) -> Vec<&mut Option<Allow>> {
    let mut found = vec![&mut spec.allow];
    found.extend(spec.routes.iter_mut().map(|route| &mut route.allow));
    let (llm, mcp) = spec.config.as_mut().map(blocks_mut).unwrap_or_default();
    if let Some(Llm { providers, models, .. }) = llm {
        found.extend(providers.iter_mut().map(|provider| &mut provider.allow));
        found.extend(models.iter_mut().map(|model| &mut model.allow));
    }
    found.extend(mcp.into_iter().flat_map(|block| &mut block.servers).map(|server| &mut server.allow));
    found
}

/// Its lists, each with its name and the kind that it names.
pub fn lists(allow: &Allow) -> [(&'static str, Kind, &[String]); 3] {
    [
        ("groups", Kind::Group, &allow.groups),
        ("users", Kind::User, &allow.users),
        ("teams", Kind::Namespace, &allow.teams),
    ]
}

/// Whom it admits, in a few words like `group staff, user ann`.
pub fn summary(allow: &Allow) -> String {
    const NAMED_MAX: usize = 3;
    if allow.logged_in {
        return "everyone logged in".to_owned();
    }

    let mut entries = lists(allow)
        .into_iter()
        .flat_map(|(list, _, names)| names.iter().map(move |name| format!("{} {name}", list.trim_end_matches('s'))));
    let named = Vec::from_iter(entries.by_ref().take(NAMED_MAX)).join(", ");
    match entries.count() {
        _ if named.is_empty() => "nobody".to_owned(),
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Whom a Service itself admits, for a list. Such as `group staff; anybody at /hook`.
pub fn callers(spec: &Spec) -> String {
    let asks_policies = spec.authorization.as_ref().is_some_and(|block| block.enable_anonymous);
    let has_parts = fields(spec).iter().any(|(path, _)| path != OF_SERVICE);
    // Grants, shares and in edition 1 Policies admit callers whom it doesn't list.
    let names_nobody = |allow: &Allow| !allow.logged_in && lists(allow).iter().all(|(.., names)| names.is_empty());
    let listed = |allow: &Allow| if names_nobody(allow) { "none listed".to_owned() } else { summary(allow) };
    let own = match &spec.allow {
        _ if spec.is_anonymous && asks_policies => "anybody, by Policy".to_owned(),
        _ if spec.is_anonymous => "anybody".to_owned(),
        Some(allow) if has_parts => format!("{}, with exceptions", listed(allow)),
        Some(allow) => listed(allow),
        None if has_parts => "by Policy, with exceptions".to_owned(),
        None => "by Policy".to_owned(),
    };

    match &Vec::from_iter(anonymous(spec))[..] {
        [] => own,
        [route] => format!("{own}; anybody at {}", route.path),
        several => format!("{own}; anybody at {} routes", several.len()),
    }
}

/// The policies that stand for the `allow`s of a Service as it is written.
pub fn policies(written: &Spec) -> Vec<Generated> {
    if fields(written).len() > FIELDS_MAX {
        // Validation refuses such a Service.
        return vec![of_service(written, Effect::Deny, all(Vec::new()))];
    }
    let mut parts = routes(written);
    parts.extend(of_models(written).into_iter().map(Part::from));
    parts.extend(written.config.iter().flat_map(servers));
    let own = written.allow.iter().map(|allow| of_service(written, Effect::Allow, caller_in(allow)));
    own.chain(parts.into_iter().map(Part::into_policy)).collect()
}

/// The policy by which a Service's own `allow` [bounds all others](crate::edition::Edition::allow_bounds_policies). Whoever is listed
/// for an MCP server also needs the methods of the `handshake`.
pub fn bound(written: &Spec, handshake: &[&str]) -> Generated {
    let of_servers = written.config.iter().flat_map(servers).map(|server| caller_in(server.allow));
    let is_handshake = cel(format!("ctx.request.mcp.method in {}", serde_json::json!(handshake)));

    let mut admitted = Vec::from_iter(written.allow.as_ref().map(caller_in));
    admitted.push(cel(GRANT_TERM.to_owned()));
    admitted.push(all(vec![any(of_servers.collect()), is_handshake]));
    of_service(written, Effect::Deny, none(admitted))
}

fn of_service(written: &Spec, effect: Effect, condition: Condition) -> Generated {
    let callers = Arc::new(written.allow.clone().unwrap_or_default());
    let source = Source::Allow { subject: Subject::Service, callers };
    Generated { policy: inline(OF_SERVICE, [(effect, condition)]), source }
}

/// The `allow` of a provider or a model.
pub struct OfModels<'s> {
    /// Its path.
    pub path: String,
    /// Its lists.
    pub allow: &'s Allow,
    /// The name of the provider or the model.
    pub name: &'s str,
    /// Whether that is a provider.
    pub is_provider: bool,
}

/// Those of a Service as it is written.
pub fn of_models(written: &Spec) -> Vec<OfModels<'_>> {
    let Some((config, block)) = written.config.as_ref().and_then(|it| Some((it, llm_block(it)?))) else {
        return Vec::new();
    };
    let path = |list: &str, index: usize| format!("spec.config{}.llm.{list}[{index}].allow", infix(config));

    let of_providers = block.providers.iter().enumerate().filter_map(|(index, provider)| {
        let allow = provider.allow.as_ref()?;
        Some(OfModels { path: path("providers", index), allow, name: providers::name(provider), is_provider: true })
    });
    let of_models = block.models.iter().enumerate().filter_map(|(index, model)| {
        let allow = model.allow.as_ref()?;
        Some(OfModels { path: path("models", index), allow, name: &model.name, is_provider: false })
    });
    of_providers.chain(of_models).collect()
}

impl<'s> From<OfModels<'s>> for Part<'s> {
    fn from(OfModels { path, allow, name, is_provider }: OfModels<'s>) -> Self {
        let requests = cel([MODEL_TERM, if is_provider { "one of provider " } else { "" }, name].concat());
        let subject = if is_provider { Subject::Provider(name.into()) } else { Subject::Model(name.into()) };
        Self { path, subject, allow, opens: requests.clone(), closes: requests }
    }
}

/// A route, provider, model or server with an `allow`.
struct Part<'s> {
    path: String,
    subject: Subject,
    allow: &'s Allow,
    /// The requests that it allows to those listed.
    opens: Condition,
    /// The requests that it denies to all others.
    closes: Condition,
}

impl Part<'_> {
    /// The caller comes first in each rule, so that a caller's plan keeps only one of the two.
    fn into_policy(self) -> Generated {
        let caller = caller_in(self.allow);
        let denies = all(vec![none(vec![caller.clone()]), self.closes]);
        Generated {
            policy: inline(&self.path, [(Effect::Deny, denies), (Effect::Allow, all(vec![caller, self.opens]))]),
            source: Source::Allow { subject: self.subject, callers: Arc::new(self.allow.clone()) },
        }
    }
}

fn inline(path: &str, rules: impl IntoIterator<Item = (Effect, Condition)>) -> InlinePolicy {
    let rules = rules.into_iter().map(|(effect, condition)| Rule {
        name: path.to_owned(),
        effect: effect.into(),
        priority: if effect == Effect::Deny { STRONGEST } else { WEAKEST },
        condition: Some(condition),
        ..Rule::default()
    });
    InlinePolicy { name: path.to_owned(), spec: Some(policy::Spec { rules: rules.collect(), ..Default::default() }) }
}

/// Holds for the requests `under` a route's path. At a Service of mode GRPC, a request that is no call still has one.
pub(crate) fn on_path(spec: &Spec, under: fn(Mode, &str) -> String, path: &str) -> Condition {
    any([spec.mode(), Mode::Http].map(|mode| cel(under(mode, path))).into())
}

fn routes(spec: &Spec) -> Vec<Part<'_>> {
    let matches = |under: fn(Mode, &str) -> String, path: &str| on_path(spec, under, path);
    let routes = spec.routes.iter().enumerate();
    let routes: Vec<_> =
        routes.filter_map(|(index, route)| Some((index, route.path.as_str(), route.allow.as_ref()?))).collect();
    let mut parts = Vec::new();
    for &(index, path, allow) in &routes {
        let is_inner = |other: &str| other != path && is_under(&other.to_ascii_lowercase(), &path.to_ascii_lowercase());
        let inner = routes.iter().map(|(_, other, _)| *other).filter(|other| is_inner(other));
        let outside_inner = none(inner.map(|other| matches(under, other)).collect());
        parts.push(Part {
            path: format!("spec.routes[{index}].allow"),
            subject: Subject::Route(path.into()),
            allow,
            opens: all(vec![matches(under, path), outside_inner.clone()]),
            // Many frameworks serve `/ADMIN` as `/admin`.
            closes: all(vec![matches(under_in_any_case, path), outside_inner]),
        });
    }
    parts
}

fn servers(config: &Config) -> Vec<Part<'_>> {
    let mut parts = Vec::new();
    for (index, server) in mcp_block(config).into_iter().flat_map(|block| &block.servers).enumerate() {
        let Some(allow) = &server.allow else { continue };
        let name = mcp::server_name(server);
        let requests = cel(format!("ctx.request.mcp.server == {}", literal(name)));
        let path = format!("spec.config{}.mcp.servers[{index}].allow", infix(config));
        parts.push(Part {
            path,
            subject: Subject::Server(name.into()),
            allow,
            opens: requests.clone(),
            closes: requests,
        });
    }
    parts
}

/// What stands in a path between a configuration and its `llm` or `mcp`.
fn infix(config: &Config) -> &'static str {
    if matches!(config.r#type, Some(Type::Http(_))) { ".http" } else { "" }
}

/// The `llm` block of a configuration in either form.
pub fn llm_block(config: &Config) -> Option<&Llm> {
    if let Some(Type::Llm(block)) = &config.r#type { Some(&**block) } else { crate::llm::block(config) }
}

pub(crate) fn mcp_block(config: &Config) -> Option<&Mcp> {
    if let Some(Type::Mcp(block)) = &config.r#type { Some(&**block) } else { mcp::block(config) }
}

pub(crate) fn blocks_mut(config: &mut Config) -> (Option<&mut Llm>, Option<&mut Mcp>) {
    match &mut config.r#type {
        Some(Type::Llm(block)) => (Some(&mut **block), None),
        Some(Type::Mcp(block)) => (None, Some(&mut **block)),
        Some(Type::Http(http)) => (http.llm.as_deref_mut(), http.mcp.as_deref_mut()),
        _ => (None, None),
    }
}
