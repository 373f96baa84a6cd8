//! Warnings about shares that give a team more than the Service's rules give anybody, or less than it needs.

use std::{collections::HashMap, sync::Arc};

use octelium_actors::sessions::{Maker, table::user_of};
use octelium_api::{
    Kind, Object,
    core::{namespace::spec::team::SharedService, service::spec::Mode},
    llm, mcp, name,
    source::Source,
    team::Team,
    validate,
};
use octelium_consensus::{State, Stored, state::Term};
use octelium_policy::{Context, OpenApiField, Origin, OwnedRequest, Policy, Prospect, Restrictions, Unknown, Value};

use super::{Id, Plan};

/// How many of a team's keys are compared with their makers at a new share.
const KEYS_MAX: usize = 1000;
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
        // Hundreds of teams may have the same share of one Service.
        let mut misfits = HashMap::new();
        let mut apis = HashMap::new();

        let terms: Vec<_> = changed.keys().map(|(kind, name)| Term::Names(*kind, name)).collect();
        let namespaces: Vec<_> = self.with_any(Kind::Namespace, &terms).collect();
        for team in namespaces.iter().filter_map(|namespace| Team::of(namespace)) {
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
                let lists = (service.uid(), &share.models, &share.tools, &share.operations);
                let misfit = misfits.entry(lists).or_insert_with(|| misfit(share, service, policies));
                let apis = apis.entry(service.uid()).or_insert_with(|| apis_behind(service));
                let problems = misfit.clone().into_iter().chain(unshared_apis(team, apis));
                let problems = problems.chain(self.escaping_key(team, service, policies));
                found.push((id, problems.map(|problem| format!("{place}: {problem}")).collect()));
            }
        }
        found
    }

    /// A key was compared with its maker only at the Services that were shared when its token was made.
    fn escaping_key(&self, team: Team<'_>, service: &Object, own: &[Policy]) -> Option<String> {
        self.state.team(team.name).filter(|before| before.share(service.name()).is_none())?;
        let namespace = self.by_name(Kind::Namespace, name::split_service(service.name()).1)?;
        let above = self.list(Kind::ClusterConfig).chain([namespace]);
        let above: Vec<_> = above.flat_map(|object| self.own_policies(object)).collect();
        let (cache, [of_service, of_namespace]) = (Arc::default(), [service, namespace].map(Value::from_object));
        let state = State::clone(&self.state);
        let entry = |user: &Arc<Stored>| user_of(&state, Arc::clone(&cache), user);
        state.in_namespace(Kind::Credential, team.name).take(KEYS_MAX).find_map(|key| {
        let Object::Credential(credential) = &key.object else { return None };
        let user = entry(state.by_name(Kind::User, &credential.spec.as_ref()?.user)?)?;
        let maker = entry(state.get(Kind::User, &Maker::all_of(&state, &key.object)?.last()?.uid)?)?;
        // The policies of a team's User are the team's own, or deny what wasn't shared.
        let [of_maker, of_key] = [&maker, &user].map(|caller| {
            let attached = caller.policies.iter().filter(|_| caller.team().is_none()).map(AsRef::as_ref);
            let ctx = Context {
                user: Some(&caller.user),
                groups: Some(&caller.groups),
                teams: Some(&caller.team_names),
                service: Some(&of_service),
                namespace: Some(&of_namespace),
                ..Context::new(self.now.unix_nanos())
            };
            Restrictions::of(&own.iter().chain(&above).chain(attached).collect::<Vec<_>>(), ctx)
        });
        of_maker.escaped_by(&of_key).filter(|_| !of_key.is_shut_out())?;
        Some(format!(
            "a rule restricts `{}` there, but not the key `{}` that they have made; have someone else rotate their keys",
            maker.reference.name, key.object.name(),
        ))
    })
    }

    fn own_policies(&self, service: &Object) -> Vec<Policy> {
        let names = service.attached_policies().iter();
        let names = names.flat_map(|own| std::iter::successors(Some(own.as_str()), |it| name::parent_policy(it)));
        let named = names.filter_map(|name| match self.by_name(Kind::Policy, name)? {
            Object::Policy(policy) => policy.spec.as_ref(),
            _ => None,
        });
        let written = if let Object::Service(resource) = service { resource.spec.as_ref() } else { None };
        let of_allows = written.map(octelium_api::long_form::policies).unwrap_or_default();
        let inline = service.inline_policies().iter().map(|policy| (policy, Source::Written));
        let inline = inline.chain(of_allows.iter().map(|it| (&it.policy, it.source.clone())));
        let inline = inline.filter_map(|(policy, source)| Some((policy.name.clone(), source, policy.spec.as_ref()?)));
        let compile = |(name, source, spec)| {
            Policy::compile(spec, Origin::Inline { owner: service.reference().into(), name, source }, "spec").ok()
        };
        named.map(|spec| (String::new(), Source::Written, spec)).chain(inline).filter_map(compile).collect()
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

/// The Services whose operations are its tools.
fn apis_behind(service: &Object) -> Vec<String> {
    let all = validate::references(service).into_iter();
    all.filter(|it| it.kind == Kind::Service && it.path.contains("mcp.servers[")).map(|api| api.name).collect()
}

/// A tool's request is decided at its API too.
fn unshared_apis(team: Team<'_>, apis: &[String]) -> Vec<String> {
    let missing = apis.iter().filter(|api| team.share(api).is_none());
    missing
        .map(|api| format!("the tools from Service `{api}` are denied to the team until that is shared too"))
        .collect()
}
