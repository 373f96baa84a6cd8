//! Which records a reader asks for and may see.

use std::{
    borrow::Cow,
    ops::Range,
    time::{Duration, SystemTime},
};

use memchr::memmem;
use octelium_api::{
    control::{AccessLogFilter, access_log_filter::View},
    descriptor,
    llm::catalog,
    meta::ObjectReference,
    name::{API_SERVICE, canonical_service},
};
use octelium_records::access::{Owner, Term};
use prost_types::Timestamp;

use super::{
    abridge::{abridged, for_caller, without_foreign_limits},
    is_id, is_task_id,
    record::{self, Record},
};
use crate::reports::scope::Scope;

/// The records of one User, or of one of its Credentials. The names are only for the index, which has no uids of those.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OwnRecords {
    #[prost(string, tag = "1")]
    pub user_uid: String,
    #[prost(string, tag = "2")]
    pub user_name: String,
    /// Empty for all of the User's.
    #[prost(string, tag = "3")]
    pub key_uid: String,
    #[prost(string, tag = "4")]
    pub key_name: String,
}

impl OwnRecords {
    pub fn of(user: &ObjectReference, key: Option<&ObjectReference>) -> Self {
        let (key_uid, key_name) = key.map(|key| (key.uid.clone(), key.name.clone())).unwrap_or_default();
        Self { user_uid: user.uid.clone(), user_name: user.name.clone(), key_uid, key_name }
    }

    fn has(&self, record: &Record<'_>) -> bool {
        let is_of_key = self.key_uid.is_empty() || record.key_uid == self.key_uid;
        !self.user_uid.is_empty() && record.user_uid == self.user_uid && is_of_key
    }

    /// A text that each of their lines has.
    fn needle(&self) -> &str {
        if self.key_uid.is_empty() { &self.user_uid } else { &self.key_uid }
    }

    fn term(&self) -> Term<'_> {
        if self.key_uid.is_empty() { Term::User(&self.user_name) } else { Term::Key(&self.key_name) }
    }
}

/// How much of a record a reader is shown, by the right that shows the most.
#[derive(Clone, Copy, PartialEq)]
enum Sight {
    /// Its Service is in the reader's scope.
    Whole,
    /// It was made for one of the reader's teams.
    OfTeam,
    Own,
}

/// A filter, the scope of whoever asks, and the time at which it is applied.
pub struct Selection {
    /// Its `team` is a uid.
    pub filter: AccessLogFilter,
    scope: Scope,
    /// The records that are seen beside those in `scope`.
    own: Option<OwnRecords>,
    /// In lower case. Lines without it aren't parsed.
    text: String,
    /// Like all times of a search, in nanoseconds of Unix time.
    pub now: i64,
    pub period: Range<i64>,
}

pub fn nanos(time: SystemTime) -> i64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos().try_into().unwrap_or(i64::MAX)
}

pub fn timestamp(nanos: i64) -> Timestamp {
    (SystemTime::UNIX_EPOCH + Duration::from_nanos(nanos.max(0).unsigned_abs())).into()
}

/// Whether a node of 0.4.0 would select quite other records.
pub fn is_new(filter: &AccessLogFilter) -> bool {
    let has_new_period = filter.since.is_some() || filter.until.is_some() || filter.until_milliseconds > 0;
    has_new_period
        || !filter.task.is_empty()
        || filter.task_starts
        || !filter.model.is_empty()
        || filter.view() == View::All
}

fn has(line: &[u8], text: &str) -> bool {
    memmem::find(line, text.as_bytes()).is_some()
}

pub fn has_text(line: &[u8], lower_case: &str) -> bool {
    lower_case.is_empty() || has(&line.to_ascii_lowercase(), lower_case)
}

impl Selection {
    pub fn new(mut filter: AccessLogFilter, scope: &Scope, now: SystemTime) -> Self {
        if !filter.service.is_empty() {
            filter.service = canonical_service(&filter.service);
        }
        let ends = |milliseconds, time: Option<Timestamp>| {
            let ago = (milliseconds > 0).then(|| now.checked_sub(Duration::from_millis(milliseconds)).map_or(0, nanos));
            let at = time.map(|time| time.seconds.saturating_mul(1_000_000_000).saturating_add(time.nanos.into()));
            ago.into_iter().chain(at).map(|time| time.max(0))
        };
        let since = ends(filter.since_milliseconds, filter.since).max().unwrap_or(0);
        let until = ends(filter.until_milliseconds, filter.until).min().unwrap_or(i64::MAX);
        Self { filter, scope: scope.clone(), own: None, text: String::new(), now: nanos(now), period: since..until }
    }

    /// For the records of an older node, which has applied the teams' scope and the filters that it knows.
    pub fn again(filter: AccessLogFilter, now: SystemTime) -> Self {
        Self::new(AccessLogFilter { failed: false, since_milliseconds: 0, ..filter }, &Scope::All, now)
    }

    pub fn with_own(self, own: Option<OwnRecords>) -> Self {
        Self { own, ..self }
    }

    /// Only a reader who is shown whole lines gains from it: for another, the time would tell what the rest has.
    pub fn containing(self, text: &str) -> Self {
        if self.is_limited() { self } else { Self { text: text.to_ascii_lowercase(), ..self } }
    }

    pub fn is_limited(&self) -> bool {
        self.scope != Scope::All
    }

    fn is_only_own(&self) -> bool {
        self.own.is_some() && self.scope.is_empty()
    }

    /// `None` if the reader doesn't see it.
    fn sight(&self, record: &Record<'_>) -> Option<Sight> {
        if self.scope.has_team(record.namespace) {
            Some(Sight::Whole)
        } else if self.scope.has_team(record.team) {
            Some(Sight::OfTeam)
        } else {
            self.own.as_ref().is_some_and(|own| own.has(record)).then_some(Sight::Own)
        }
    }

    /// The line of a record that matches, as far as it may be seen.
    pub fn shown<'l>(&self, record: &Record<'_>, line: &'l [u8]) -> Cow<'l, [u8]> {
        match self.sight(record) {
            Some(Sight::Whole) => without_foreign_limits(line, &self.scope),
            Some(Sight::OfTeam) => abridged(line, &self.scope).into(),
            Some(Sight::Own) | None => for_caller(line).into(),
        }
    }

    /// Whether it asks for one ID.
    pub fn is_of_decision(&self) -> bool {
        !self.filter.decision.is_empty()
    }

    pub fn is_of_tasks(&self) -> bool {
        !self.filter.task.is_empty() || self.filter.task_starts
    }

    /// Whether the records that workers still hold are needed. `run` and `why` ask as soon as a call has ended.
    pub fn needs_newest(&self) -> bool {
        self.is_of_tasks() || self.is_only_own() && (self.filter.denied || self.filter.failed)
    }

    fn is_of_caller(&self) -> bool {
        !self.filter.user.is_empty() || !self.filter.key.is_empty()
    }

    /// A text that each matching line has, and few others. It may be empty.
    pub fn needle(&self) -> &str {
        match &self.own {
            Some(own) if self.is_only_own() => own.needle(),
            _ => &self.filter.decision,
        }
    }

    /// Rules out most lines that don't match, without parsing them.
    pub fn may_match(&self, line: &[u8]) -> bool {
        [&self.filter.decision, &self.filter.user, &self.filter.service, &self.filter.task, &self.filter.key]
            .into_iter()
            .all(|it| has(line, it))
            && has(line, &self.filter.team)
            && (!self.filter.task_starts || has(line, "\"expiresAt\":"))
            && match &self.scope {
                Scope::All => has_text(line, &self.text),
                Scope::Teams(teams) => {
                    teams.0.values().any(|uid| has(line, uid))
                        || self.own.as_ref().is_some_and(|own| has(line, own.needle()))
                }
            }
    }

    /// The record of a line that matches.
    pub fn select<'l>(&self, line: &'l [u8]) -> Option<Record<'l>> {
        self.may_match(line).then(|| record::parse(line))?.filter(|record| self.matches(record))
    }

    /// A filter looks only at what the reader is shown, or a match would tell the rest.
    pub fn matches(&self, record: &Record<'_>) -> bool {
        let AccessLogFilter { service, user, denied, failed, shadow, model, key, team, .. } = &self.filter;
        let Some(sight) = self.sight(record) else { return false };
        let is_whole = sight == Sight::Whole;
        let is_model = |name: &str| !name.is_empty() && catalog::matches(model, name);
        self.is_in_view(record, sight)
            && (service.is_empty() || record.service == service)
            && (user.is_empty() || record.user == user)
            && (key.is_empty() || record.key == key)
            && (team.is_empty() || record.team == team || record.namespace == team)
            && (!denied || record.is_denied)
            && (!failed || record.has_failed || record.has_failed_attempt && is_whole)
            && (!shadow || record.has_shadow && is_whole)
            && (model.is_empty() || is_model(&record.model.requested) || is_whole && is_model(&record.model.effective))
            && self.has_id(record, is_whole)
            && (!self.is_of_tasks() || record.task.as_ref().is_some_and(|task| self.has_task(task)))
            && self.period.contains(&nanos(record.ended))
    }

    fn has_task(&self, task: &record::Task<'_>) -> bool {
        let wanted = &self.filter.task;
        let is_wanted = |it: &record::Task<'_>| if is_task_id(wanted) { it.id == wanted } else { it.name == *wanted };
        match self.filter.task_starts {
            true => task.start.is_some() && (wanted.is_empty() || is_wanted(task)),
            false => is_wanted(task) || task.parents.iter().any(is_wanted),
        }
    }

    fn has_id(&self, record: &Record<'_>, is_whole: bool) -> bool {
        let id = &self.filter.decision;
        if id.is_empty() || record.id == id {
            return true;
        }
        // Older clients and nodes take whatever they get for the record with that decision ID.
        let takes_others = self.filter.view() != View::Unset || !is_id(id);
        takes_others && (record.request_ids.contains(id) || is_whole && record.attempt_ids.contains(id))
    }

    fn view(&self) -> View {
        let is_specific = !self.filter.service.is_empty() || self.filter.shadow || self.is_of_decision();
        if is_specific { View::All } else { self.filter.view() }
    }

    fn is_in_view(&self, record: &Record<'_>, sight: Sight) -> bool {
        match (self.view(), record.service) {
            _ if self.is_of_tasks() && record.task.as_ref().is_some_and(|task| task.start.is_some()) => true,
            (View::Unset | View::Traffic, "") if sight == Sight::Own => false,
            _ if record.is_denied => true,
            (View::Unset, API_SERVICE) => false,
            (View::Traffic, API_SERVICE) => self.is_of_caller() && is_action(&record.path),
            (View::Traffic, "") => {
                let is_hidden_page = record.is_portal_page && !self.is_of_caller() && !record.has_failed;
                !is_hidden_page && !record.path.starts_with("/assets/")
            }
            _ => true,
        }
    }

    fn hides_administration(&self) -> bool {
        self.view() == View::Traffic && !self.is_of_caller() && !self.is_of_tasks()
    }

    /// What the index is asked: a record that matches has one term of each list.
    pub fn terms(&self) -> Vec<Vec<Term<'_>>> {
        let AccessLogFilter { service, user, denied, failed, shadow, model, decision, content, .. } = &self.filter;
        let of_model = model.split_once('*').map_or(Term::Model(model), |(start, _)| Term::ModelPrefix(start));
        let single = [
            (!decision.is_empty()).then_some(Term::Id(decision)),
            (!service.is_empty()).then_some(Term::Service(service)),
            (!user.is_empty()).then_some(Term::User(user)),
            (!model.is_empty()).then_some(of_model),
            (!content.is_empty()).then_some(Term::ModelPrefix("")),
            (!self.filter.task.is_empty()).then_some(Term::Task(&self.filter.task)),
            (!self.filter.key.is_empty()).then_some(Term::Key(&self.filter.key)),
            (!self.filter.team.is_empty()).then_some(Term::Team(&self.filter.team)),
            self.filter.task_starts.then_some(Term::TaskStart),
            denied.then_some(Term::Denied),
            failed.then_some(Term::Failed),
            shadow.then_some(Term::Shadow),
        ];
        let mut all: Vec<_> = single.into_iter().flatten().map(|term| vec![term]).collect();
        if let Scope::Teams(teams) = &self.scope {
            all.push(
                teams.0.values().map(|uid| Term::Team(uid)).chain(self.own.as_ref().map(OwnRecords::term)).collect(),
            );
        }
        all.extend(self.hides_administration().then(|| vec![Term::Ordinary, Term::Denied]));
        all
    }

    /// Whether the reader should be told that files of this owner were deleted early.
    pub fn concerns(&self, owner: Owner) -> bool {
        match (&self.scope, owner) {
            // These have the anonymous requests to teams' Services too.
            (_, Owner::Anonymous) => !self.is_only_own() && self.filter.user.is_empty() && !self.is_of_tasks(),
            (_, Owner::TEAMS) => true,
            (_, Owner::Users) if self.own.is_some() => true,
            (Scope::Teams(teams), _) if !self.is_only_own() => teams.0.values().any(|uid| Owner::team(uid) == owner),
            (_, Owner::Administration) => !self.hides_administration(),
            _ => true,
        }
    }
}

/// Whether a call of the control API may have changed or revealed something. Whoever follows their own records would mostly
/// see the calls that read them.
fn is_action(path: &str) -> bool {
    descriptor::has_method(path) && !descriptor::is_read(path) && !path.ends_with("AccessLog")
}
