//! Decides each record by both states, and counts the differences by User and Service.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::SystemTime,
};

use octelium_actors::rehearsal::Reader;
use octelium_api::{
    Kind,
    control::{
        Impact, ReplayAccessLogResponse,
        explanation::Verdict,
        impact::{Effect, Example},
    },
    name::API_SERVICE,
};
use octelium_consensus::{State, state::Term};
use octelium_http::Code;

use crate::{
    change::lockout::{attached, of_rule},
    explain::{
        compiled::Compiled,
        why::{Decided, Recorded, Rights, World, approvers, document_of},
    },
    reports::scope::Scope,
    resources::apply::planned::Planned,
};

/// The most impacts that are told apart, and the most of each effect that are listed.
const IMPACTS_MAX: usize = 10_000;
const LISTED_MAX: usize = 100;
const UNTESTED_MAX: usize = 5;

pub struct Tally {
    planned: Planned,
    before: World,
    after: World,
    rights: Rights,
    /// Whether a Credential or IdentityProvider changes, whose effects on a request can't be traced.
    changes_callers: bool,
    /// Whether a Policy changes that Sessions get from their Credential.
    changes_sessions: bool,
    requests: u64,
    /// Whether any of them isn't a call of the control API.
    has_traffic: bool,
    /// The changed resources that have had no say in any of them.
    untested: HashSet<(Kind, String)>,
    period: Option<(SystemTime, SystemTime)>,
    /// By effect, Service, User and what is unknown.
    impacts: BTreeMap<(Effect, String, String, Vec<&'static str>), Impact>,
    /// The requests of each effect, including those of impacts that there was no room for.
    sums: HashMap<Effect, u64>,
}

impl Tally {
    pub fn new(planned: Planned, earlier: &Compiled, reader: Arc<dyn Reader>, rights: Rights, scope: &Scope) -> Self {
        let before = World::of(earlier.later(planned.before.clone()), reader.clone());
        let after = World::of(before.later(planned.after.clone()), reader);
        let changes = |kind| planned.changed.iter().any(|(changed, _)| *changed == kind);
        let changes_callers = changes(Kind::Credential) || changes(Kind::IdentityProvider);
        let mut policies = planned.changed.iter().filter(|(kind, _)| *kind == Kind::Policy);
        let changes_sessions =
            policies.any(|(kind, name)| planned.before.count_with_term(Kind::Credential, Term::Names(*kind, name)) > 0);
        let decides = |kind| matches!(kind, Kind::Service | Kind::Policy | Kind::User | Kind::Group | Kind::Namespace);
        let untested = (planned.changed.iter())
            .filter(|(kind, name)| {
                decides(*kind) && scope.has(name) && planned.before.row_by_name(*kind, name).is_some()
            })
            .cloned()
            .collect();
        Self {
            has_traffic: false,
            untested,
            planned,
            before,
            after,
            rights,
            changes_callers,
            changes_sessions,
            requests: 0,
            period: None,
            impacts: BTreeMap::new(),
            sums: HashMap::new(),
        }
    }

    pub fn add(&mut self, recorded: &Recorded) {
        self.requests += 1;
        self.has_traffic |= !["", API_SERVICE].contains(&recorded.service());
        for state in [&self.planned.before, &self.planned.after] {
            if !self.untested.is_empty() {
                let read = deciding(&State::clone(state), recorded);
                self.untested.retain(|changed| !read.contains(changed));
            }
        }
        let time = recorded.time();
        self.period = Some(self.period.map_or((time, time), |(since, until)| (since.min(time), until.max(time))));
        let case = self.after.replay_after(&self.before, recorded);
        let (before, mut after) = (self.before.replay(recorded).decide(), case.decide());
        // The planned state can't tell a Session that the change ends, as by deleting a key, from one that ended long ago.
        let has_session = |state: &State| state.row(Kind::Session, recorded.session()).is_some();
        if after.unknown == ["session"] && has_session(&self.planned.before) && !has_session(&self.planned.after) {
            after = Decided::plain(Verdict::Denied, Code::Unauthenticated.text());
        }
        let Some((effect, unknown)) = self.effect(recorded, &before, &after) else { return };
        *self.sums.entry(effect).or_default() += 1;
        let key = (effect, recorded.service().to_owned(), recorded.user().to_owned(), unknown);
        if let Some(impact) = self.impacts.get_mut(&key) {
            impact.requests += 1;
        } else if self.impacts.len() < IMPACTS_MAX {
            let seen = case.explain(&self.rights);
            let asked = [seen.model, seen.mcp_name].into_iter().filter(|name| !name.is_empty());
            let request =
                asked.fold(format!("{} {}{}", seen.method, seen.host, seen.path), |all, name| format!("{all} {name}"));
            let example = Example { decision_id: seen.decision_id, request, summary: summary(effect, &before, &after) };
            let (service, user, unknown) =
                (key.1.clone(), key.2.clone(), key.3.iter().map(ToString::to_string).collect());
            self.impacts.insert(
                key,
                Impact { effect: effect.into(), user, service, requests: 1, unknown, example: Some(example) },
            );
        }
    }

    /// What the change does to a request, and what is unknown; `None` if it does nothing.
    fn effect(&self, recorded: &Recorded, before: &Decided, after: &Decided) -> Option<(Effect, Vec<&'static str>)> {
        let is_open = before.verdict == Verdict::Unknown || after.verdict == Verdict::Unknown;
        if is_open && !self.concerns(recorded) {
            return None;
        }
        // Where the record lacks something that the present rules read, it still says what they made of it.
        let was = if before.verdict == Verdict::Unknown {
            recorded.verdict().unwrap_or(Verdict::Unknown)
        } else {
            before.verdict
        };
        match (was, after.verdict) {
            (_, Verdict::Unknown) => Some((Effect::Unknown, after.unknown.clone())),
            (Verdict::Unknown, _) => Some((Effect::Unknown, before.unknown.clone())),
            (Verdict::Allowed, Verdict::Allowed) => None,
            (Verdict::NeedsApproval, Verdict::NeedsApproval) if is_open || who_agrees(before) == who_agrees(after) => {
                None
            }
            (_, Verdict::NeedsApproval) => Some((Effect::NeedsApproval, Vec::new())),
            (_, Verdict::Allowed) => Some((Effect::Allowed, Vec::new())),
            (Verdict::Allowed | Verdict::NeedsApproval, _) => Some((Effect::Denied, Vec::new())),
            _ => None,
        }
    }

    /// Whether the change touches anything that decides about this caller's requests to this Service.
    fn concerns(&self, recorded: &Recorded) -> bool {
        // Without this, each rule that reads a header would make every change look uncertain.
        let has_ended =
            !recorded.session().is_empty() && self.planned.before.row(Kind::Session, recorded.session()).is_none();
        self.changes_callers
            || has_ended && self.changes_sessions
            || [&self.planned.before, &self.planned.after]
                .into_iter()
                .any(|state| !deciding(&State::clone(state), recorded).is_disjoint(&self.planned.changed))
    }

    fn untested(&self) -> Option<String> {
        if !self.has_traffic {
            return Some(
                "no request to a Service was recorded in this period, so the impact on traffic is unknown".into(),
            );
        }
        let mut names: Vec<_> = self.untested.iter().map(|(kind, name)| format!("{kind} `{name}`")).collect();
        names.sort();
        if names.len() > UNTESTED_MAX {
            let rest = names.split_off(UNTESTED_MAX);
            names.push(format!("and {} more", rest.len()));
        }
        (!names.is_empty()).then(|| format!("no request of this period involves {}", names.join(", ")))
    }

    pub fn finish(self) -> ReplayAccessLogResponse {
        let untested = self.untested().into_iter().collect();
        let mut all: Vec<_> = self.impacts.into_values().collect();
        all.sort_by_key(|impact| Reverse(impact.requests));
        let mut impacts = Vec::new();
        for effect in [Effect::Denied, Effect::NeedsApproval, Effect::Allowed, Effect::Unknown] {
            let listed: Vec<_> =
                all.iter().filter(|impact| impact.effect() == effect).take(LISTED_MAX).cloned().collect();
            let rest = self.sums.get(&effect).unwrap_or(&0) - listed.iter().map(|impact| impact.requests).sum::<u64>();
            impacts.extend(listed);
            impacts.extend((rest > 0).then(|| Impact { effect: effect.into(), requests: rest, ..Impact::default() }));
        }
        ReplayAccessLogResponse {
            untested,
            requests: self.requests,
            unchanged: self.requests - self.sums.values().sum::<u64>(),
            impacts,
            since: self.period.map(|(since, _)| since.into()),
            until: self.period.map(|(_, until)| until.into()),
            ..ReplayAccessLogResponse::default()
        }
    }
}

/// The resources that have a say in a request.
fn deciding(state: &State, recorded: &Recorded) -> HashSet<(Kind, String)> {
    let user = state.by_name(Kind::User, recorded.user()).map_or("", |user| user.object.uid());
    let mut read = attached(state, recorded.service(), user, recorded.session());
    read.extend(document_of(state, recorded.service()).map(|name| (Kind::Config, name.to_owned())));
    read
}

fn who_agrees(decided: &Decided) -> BTreeSet<String> {
    decided.rules().filter_map(|rule| rule.approval.as_ref()).map(approvers).collect()
}

/// What would decide a request, and what has allowed it if nothing would any more.
fn summary(effect: Effect, before: &Decided, after: &Decided) -> String {
    match (effect, after.rule.as_deref(), before.rule.as_deref()) {
        (Effect::Unknown, ..) => String::new(),
        (Effect::NeedsApproval, Some(rule), _) => {
            format!("of {}, by {}", Vec::from_iter(who_agrees(after)).join(" and of "), of_rule(rule))
        }
        (_, Some(rule), _) => format!("by {}", of_rule(rule)),
        (Effect::Denied, None, Some(rule)) => format!("with {}; so far {} allows it", after.reason, of_rule(rule)),
        _ => format!("with {}", after.reason),
    }
}
