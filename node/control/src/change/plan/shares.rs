//! Warnings about shares that give a team more than the Service's rules give anybody, or less than it needs.

use std::collections::HashMap;

use octelium_api::{
    Kind, Object,
    core::{namespace::spec::team::SharedService, service::spec::Mode},
    llm, mcp, name,
    team::Team,
    validate,
};
use octelium_policy::{Context, OpenApiField, Origin, OwnedRequest, Policy, Prospect, Unknown, Value};

use super::{Id, Plan};

/// All but the listed name may be anything.
const UNKNOWN: [&str; 14] = [
    "others",
    "session",
    "device",
    "claims",
    "address",
    "host",
    "transport",
    "path",
    "query",
    "parameters",
    "headers",
    "size",
    "body",
    "route",
];

impl Plan {
    /// For each Namespace or shared Service that changes.
    pub(super) fn share_warnings(&self) -> Vec<(Id, Vec<String>)> {
        let changed = self.changed_documents().map(|put| &put.object);
        let changed = changed.filter(|object| matches!(object.kind(), Kind::Namespace | Kind::Service));
        let changed: HashMap<_, _> = changed.map(|object| ((object.kind(), object.name()), object.uid())).collect();
        let (mut found, mut policies) = (Vec::new(), HashMap::new());
        for team in self.list(Kind::Namespace).take_while(|_| !changed.is_empty()).filter_map(Team::of) {
            for (index, share) in team.spec.shared_services.iter().enumerate() {
                let Some(service) = self.by_name(Kind::Service, &name::canonical_service(&share.name)) else {
                    continue;
                };
                let (id, place) = if changed.contains_key(&(Kind::Namespace, team.name)) {
                    ((Kind::Namespace, team.uid.to_owned()), format!("spec.team.sharedServices[{index}]"))
                } else if let Some(uid) = changed.get(&(Kind::Service, service.name())) {
                    ((Kind::Service, (*uid).to_owned()), format!("spec: shared with team `{}`", team.name))
                } else {
                    continue;
                };
                let policies = policies.entry(service.uid()).or_insert_with(|| self.own_policies(service));
                let problems = misfit(share, service, policies).into_iter().chain(unshared_apis(team, service));
                found.push((id, problems.map(|problem| format!("{place}: {problem}")).collect()));
            }
        }
        found
    }

    fn own_policies(&self, service: &Object) -> Vec<Policy> {
        let names = service.attached_policies().iter();
        let names = names.flat_map(|own| std::iter::successors(Some(own.as_str()), |it| name::parent_policy(it)));
        let named = names.filter_map(|name| match self.by_name(Kind::Policy, name)? {
            Object::Policy(policy) => policy.spec.as_ref(),
            _ => None,
        });
        let specs = named.chain(service.inline_policies().iter().filter_map(|policy| policy.spec.as_ref()));
        specs.filter_map(|spec| Policy::compile(spec, Origin::BuiltIn(String::new()), "spec").ok()).collect()
    }
}

fn misfit(share: &SharedService, service: &Object, policies: &[Policy]) -> Option<String> {
    let Object::Service(resource) = service else { return None };
    let (name, spec) = (service.name(), resource.spec.as_ref()?);
    let (mode, field, listed) = match () {
        () if llm::is_served(spec) => (Mode::Llm, "models", &share.models),
        () if mcp::is_served(spec) => (Mode::Mcp, "tools", &share.tools),
        () => (Mode::Http, "operations", &share.operations),
    };
    if listed.len() < share.models.len() + share.tools.len() + share.operations.len() {
        return Some(format!(
            "Service `{name}` has none of what is listed, so the team reaches nothing; list its `{field}`"
        ));
    }
    // Without ALLOW rules, the Service is there to be shared.
    let allows =
        |ctx: Option<&Context<'_>>| policies.iter().filter_map(|it| it.allows_somebody(ctx)).max() != Some(false);
    if allows(None) {
        return None;
    }
    let what = match listed.is_empty() {
        true => "every request".to_owned(),
        false => format!("`{}`", listed.iter().find(|item| !is_allowed(mode, item, |ctx| allows(Some(ctx))))?),
    };
    Some(format!(
        "the share is wider than the rules of Service `{name}`, since it allows {what}; list only the `{field}` that the team needs, or add a DENY rule"
    ))
}

/// Asks about a request for this model, tool or operation. With its `*`, a pattern passes a rule on its start, but none on one name.
fn is_allowed(mode: Mode, item: &str, allows: impl Fn(&Context<'_>) -> bool) -> bool {
    let (unknown, name) = (Unknown::new(UNKNOWN.to_vec()), Value::String(item.into()));
    let ctx = Context { unknown: Some(&unknown), ..Context::default() };
    match mode {
        Mode::Llm => allows(&Context { model: Some(&name), ..ctx }),
        // Any start of the name may be a server's prefix.
        Mode::Mcp => item.char_indices().any(|(at, _)| {
            let (method, tool) = (Value::String("tools/call".into()), Value::String(item[at..].into()));
            let call = Prospect { method: Some(&method), name: Some(&name), tool: Some(&tool), ..Prospect::default() };
            allows(&Context { prospect: Some(&call), ..ctx })
        }),
        _ => {
            let openapi = vec![(OpenApiField::Operation, Ok(name))];
            allows(&Context { request: Some(&OwnedRequest { openapi, ..OwnedRequest::default() }), ..ctx })
        }
    }
}

/// A tool's request is decided at its API too.
fn unshared_apis(team: Team<'_>, service: &Object) -> Vec<String> {
    let apis = validate::references(service)
        .into_iter()
        .filter(|it| it.kind == Kind::Service && it.path.contains("mcp.servers["));
    let missing = apis.filter(|api| team.share(&api.name).is_none());
    missing
        .map(|api| format!("the tools from Service `{}` are denied to the team until that is shared too", api.name))
        .collect()
}
