//! `ListEvents`. It needs no right of its own: a caller gets an event only if another method would show the same facts.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use octelium_api::{
    Kind,
    control::{ListEventsRequest, ListEventsResponse, list_events_response::Count},
    core::{
        Event,
        event::{Severity, Type},
    },
    team::Role,
};
use octelium_consensus::{State, spawn::spawn_blocking};
use tonic::Code;

use super::{Reading, alarms};
use crate::{
    Inner,
    change::{
        plan::Actor,
        rejection::Rejection,
        rights::{Action, CORE, Rights, Scope, Verb},
    },
};

const LIMIT_MAX: u32 = 1000;
const LIMIT_DEFAULT: u32 = 100;
const TEXT_BYTES_MAX: usize = 256;

/// The types whose subject is a Credential.
const OF_KEYS: [Type; 2] = [Type::KeyExpiring, Type::KeyMakerLeft];
/// Each other type, the methods of which any shows its facts, and whether they show them to teams.
const SHOWN_BY: [(Type, &[&str], bool); 20] = [
    (Type::BudgetWarning, &["ListRateLimits"], true),
    (Type::BudgetSpent, &["ListRateLimits"], true),
    (Type::ProviderFailing, &["ListServiceHealth", "ListTargets"], true),
    (Type::UpstreamFailing, &["ListServiceHealth"], true),
    (Type::CertificateExpiring, &["ListCertificates"], false),
    (Type::NodeLost, &["GetCluster"], false),
    (Type::NodeUnhealthy, &["GetCluster"], false),
    (Type::ArchiveFailing, &["GetCluster"], false),
    (Type::DependencyFailing, &["GetCluster"], true),
    (Type::DataLost, &["GetCluster"], false),
    (Type::CapacityLow, &["GetCluster"], false),
    (Type::PricesOutdated, &["ListPrices"], false),
    (Type::PricesHeld, &["ListPrices"], false),
    (Type::ExportFailing, &["GetTraffic"], false),
    (Type::ApprovalPending, &["ReadAccessLog"], true),
    (Type::ToolChanged, &["ReadAccessLog"], true),
    (Type::PriceUnknown, &["ReadAccessLog"], true),
    (Type::AccidentalAdministrator, &["ListAccess"], false),
    (Type::SelectorUnmatched, &["ListAccess"], true),
    (Type::ModelRetiring, &["SummarizeUsage"], true),
];

/// What a caller may see.
struct Visible {
    /// Without the types of which they may see nothing.
    scopes: BTreeMap<Type, Scope>,
    /// The Services whose health they may see, which an event of their probes needs too.
    services: Option<Scope>,
    /// Set if keys are decided one by one.
    for_keys: Option<Arc<Rights>>,
}

impl Visible {
    fn to(rights: Option<&Arc<Rights>>) -> Self {
        let mut scopes = BTreeMap::new();
        for (kind, methods, is_for_teams) in SHOWN_BY {
            let of_methods =
                methods.iter().map(|method| rights.map_or(Scope::All, |it| it.scope(method, Role::Viewer)));
            let open =
                of_methods.filter(|scope| !matches!(scope, Scope::Teams(teams) if teams.is_empty() || !is_for_teams));
            scopes.extend(open.max_by_key(|scope| *scope == Scope::All).map(|scope| (kind, scope)));
        }
        if rights.is_some_and(|rights| !(rights.may_read(Kind::User) && rights.may_read(Kind::Credential))) {
            scopes.remove(&Type::AccidentalAdministrator);
        }
        // Beside callers, it names a target.
        match scopes.get(&Type::ProviderFailing).cloned() {
            Some(Scope::All) => {}
            Some(teams) => _ = scopes.entry(Type::ModelRetiring).and_modify(|scope| *scope = teams),
            None => _ = scopes.remove(&Type::ModelRetiring),
        }
        let for_keys = rights.filter(|rights| !rights.may_read(Kind::Credential)).cloned();
        match for_keys.as_ref().filter(|rights| rights.lists_by_role(Kind::Credential)) {
            Some(rights) if rights.teams().next().is_none() => {}
            Some(rights) => scopes.extend(OF_KEYS.map(|kind| (kind, rights.scope_of_roles()))),
            None => scopes.extend(OF_KEYS.map(|kind| (kind, Scope::All))),
        }
        Self { services: scopes.get(&Type::UpstreamFailing).cloned(), scopes, for_keys }
    }

    fn is_everything(&self) -> bool {
        self.for_keys.is_none()
            && self.scopes.values().filter(|scope| **scope == Scope::All).count() >= OF_KEYS.len() + SHOWN_BY.len()
    }

    fn has(&self, state: &State, event: &Event) -> bool {
        if let Some(service) = alarms::service_of(&event.key)
            && !self.services.as_ref().is_some_and(|scope| scope.has(service))
        {
            return false;
        }
        let is_in_scope = match self.scopes.get(&event.r#type()) {
            Some(Scope::All) => true,
            Some(Scope::Teams(teams)) => teams.contains(&event.team),
            None => false,
        };
        let may_list = |rights: &Arc<Rights>| {
            let key = state.row_by_name(Kind::Credential, &event.subject).map(|row| row.read());
            key.is_some_and(|key| rights.allows_by(CORE, "ListCredential", Action::reading(Verb::List, &key.object)))
        };
        is_in_scope && (!OF_KEYS.contains(&event.r#type()) || self.for_keys.as_ref().is_none_or(may_list))
    }
}

/// # Errors
/// If the request asks for too much.
pub(crate) async fn list(
    inner: &Arc<Inner>,
    actor: &Actor,
    request: ListEventsRequest,
) -> Result<ListEventsResponse, Rejection> {
    if request.limit > LIMIT_MAX {
        return Err(Rejection::at("limit", format!("{} is more than {LIMIT_MAX}", request.limit)));
    }
    if request.text.len() > TEXT_BYTES_MAX {
        return Err(Rejection::at("text", format!("has more than {TEXT_BYTES_MAX} bytes")));
    }
    let mut visible = Visible::to(actor.rights.as_ref());
    let is_filtered = !visible.is_everything();
    visible.scopes.retain(|kind, _| request.types.is_empty() || request.types.contains(&i32::from(*kind)));
    // Every Session may call, and one without rights must not make the nodes work.
    if visible.scopes.is_empty() {
        return Ok(ListEventsResponse { is_filtered, ..ListEventsResponse::default() });
    }
    let (reading, state) = (super::read(inner).await, inner.store.state());
    let _turn = inner.listings.acquire().await;
    let selecting = spawn_blocking(move || select(&reading, &state, &visible, &request));
    let selected = selecting.await.map_err(|_| Rejection::new(Code::Unavailable, "the node stops"))?;
    Ok(ListEventsResponse { is_filtered, ..selected })
}

fn select(reading: &Reading, state: &State, visible: &Visible, request: &ListEventsRequest) -> ListEventsResponse {
    let text = request.text.to_lowercase();
    let has_text = |event: &Event| {
        text.is_empty()
            || [&event.title, &event.detail, &event.subject].iter().any(|it| it.to_lowercase().contains(&text))
    };
    let is_wanted = |event: &&Event| {
        (request.team.is_empty() || event.team == request.team) && visible.has(state, event) && has_text(event)
    };
    let mut events: Vec<_> = reading.events().filter(is_wanted).collect();
    events.sort_unstable_by_key(|&event| (Reverse(event.severity), event.r#type, &event.title, &event.key));
    let (total, mut counts) = (events.len() as u32, BTreeMap::new());
    events.retain(|event| {
        let count = counts.entry(event.r#type).or_insert(Count { r#type: event.r#type, events: 0, critical: 0 });
        count.events += 1;
        count.critical += u32::from(event.severity() == Severity::Critical);
        request.limit_per_type == 0 || count.events <= request.limit_per_type
    });
    let limit = if request.limit == 0 { LIMIT_DEFAULT } else { request.limit };
    let incomplete = visible.scopes.keys().filter(|kind| reading.is_incomplete(**kind));
    ListEventsResponse {
        events: events.into_iter().skip(request.offset as usize).take(limit as usize).cloned().collect(),
        total,
        counts: counts.into_values().collect(),
        incomplete_types: incomplete.map(|kind| i32::from(*kind)).collect(),
        is_filtered: false,
    }
}
