//! Finds out what [`rules`], rate [`limits`], budgets and guards with `isShadow` would have done (`docs/src/shadow.md`).
//!
//! A shadow that may have to wait works on a copy, in a job of its own. The request never waits for a job, but its record does.

pub(crate) mod limits;
pub(crate) mod mirror;
pub(crate) mod rules;
mod sight;

use std::{
    cell::{Cell, RefCell},
    pin::pin,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use futures_util::future::{Either, select};
use octelium_actors::{access::Reason, router::Route};
use octelium_consensus::spawn::spawn_local;
use octelium_http::occupancy::{Occupancy, WhenFull};
use tokio::{sync::Notify, time::sleep};

use crate::{
    Proxy,
    exchange::Exchange,
    guard::Leg,
    observe::access_log::AccessLog,
    respond::{Code, Rejection},
    share::{Holding, Owner, Pool},
};

/// The most jobs of the process.
const JOBS_MAX: usize = 16_384;
/// How long a job may go on after the response has ended.
const GRACE: Duration = Duration::from_secs(10);

static JOBS: Pool = Pool::new();

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Rule,
    RateLimit,
    Budget,
    Guard(Leg),
    OpenApi,
}

/// What a shadow would have done to a request that it wouldn't have left alone.
pub(crate) enum Verdict {
    /// The rules would have decided otherwise.
    Decided {
        is_allowed: bool,
        reason: Reason,
    },
    Denied(String),
    /// Denied by an OpenAPI document, with the fields that would need exceptions.
    Mismatched {
        cause: String,
        mismatches: Vec<octelium_openapi::Mismatch>,
    },
    Modified(String),
    Unknown(String),
}

pub(crate) struct Finding {
    pub kind: Kind,
    pub name: Arc<str>,
    pub verdict: Verdict,
}

/// The shadows of one request.
pub struct Shadows {
    pub(crate) findings: RefCell<Vec<Finding>>,
    log: AccessLog,
    route: Arc<Route>,
    owner: Owner,
    jobs: Cell<usize>,
    has_ended: Cell<bool>,
    ended: Notify,
    /// Writes the record, if that waits for the last job.
    record: Cell<Option<Box<dyn FnOnce()>>>,
}

/// Counts as running until it is dropped, also by a worker that stops.
struct Job {
    shadows: Rc<Shadows>,
    holding: Holding,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Rule => "RULE",
            Self::RateLimit => "RATE_LIMIT",
            Self::Budget => "BUDGET",
            Self::Guard(_) => "GUARD",
            Self::OpenApi => "OPENAPI",
        }
    }
}

impl Verdict {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Decided { is_allowed: true, .. } => "ALLOWED",
            Self::Decided { reason: Reason::Approval { .. }, .. } => "APPROVAL_REQUIRED",
            Self::Decided { is_allowed: false, .. } | Self::Denied(_) | Self::Mismatched { .. } => "DENIED",
            Self::Modified(_) => "MODIFIED",
            Self::Unknown(_) => "UNKNOWN",
        }
    }
}

/// A failure says little about the real thing, which has more room, and settings for that case.
impl From<Rejection> for Verdict {
    fn from(Rejection { code, cause, .. }: Rejection) -> Self {
        match code {
            Code::Overloaded
            | Code::BodyBroken
            | Code::ConditionFailed
            | Code::RateLimitUnavailable
            | Code::GuardFailed => Self::Unknown(cause),
            _ => Self::Denied(format!("{}: {cause}", code.text())),
        }
    }
}

impl Shadows {
    /// Those of an exchange, which has none until the first is asked for.
    pub(crate) fn of(proxy: &Proxy, exchange: &mut Exchange, route: &Arc<Route>) -> Rc<Self> {
        let Exchange { request, outcome, .. } = exchange;
        let make = || Self {
            findings: RefCell::default(),
            log: proxy.access_log.clone(),
            route: route.clone(),
            owner: request.owner(),
            jobs: Cell::new(0),
            has_ended: Cell::new(false),
            ended: Notify::new(),
            record: Cell::new(None),
        };
        outcome.shadows.get_or_insert_with(|| Rc::new(make())).clone()
    }

    /// Whose memory and turns on blocking threads they take: never the caller's own.
    pub(crate) fn owner(&self) -> Owner {
        Owner::new(self.owner.caller.wrapping_add(1), self.owner.service.wrapping_add(1))
    }

    /// Adds to the record and the metric. Rules are named by the shadow that would have decided, if there is one.
    pub(crate) fn note(&self, kind: Kind, name: Arc<str>, verdict: Verdict) {
        let name = match &verdict {
            Verdict::Decided {
                reason: Reason::PolicyMatch { rule, .. } | Reason::PolicyBudget { rule: Some(rule), .. },
                ..
            } if rule.is_shadow => rule.name.as_str().into(),
            Verdict::Decided { reason: Reason::Approval { rules }, .. }
                if let Some(rule) = rules.iter().find(|rule| rule.is_shadow) =>
            {
                rule.name.as_str().into()
            }
            _ => name,
        };
        self.log.count_shadow([&self.route.reference.name, kind.name(), &name, verdict.name()]);
        self.findings.borrow_mut().push(Finding { kind, name, verdict });
    }

    /// Runs `work` beside the request, and notes its verdict.
    pub(crate) fn spawn(
        self: &Rc<Self>,
        kind: Kind,
        name: Arc<str>,
        work: impl Future<Output = Option<Verdict>> + 'static,
    ) {
        let mut holding = Holding::default();
        if !JOBS.grow(&mut holding, self.owner, 1, JOBS_MAX) {
            return self.note(
                kind,
                name,
                Verdict::Unknown("the node has too many shadow checks in progress".to_owned()),
            );
        }
        self.jobs.set(self.jobs.get() + 1);
        let (job, work) = (Job { shadows: self.clone(), holding }, Box::pin(work));
        spawn_local(async move {
            let overdue = pin!(async {
                job.shadows.ended().await;
                sleep(GRACE).await;
            });
            let verdict = match select(work, overdue).await {
                Either::Left((verdict, _)) => verdict,
                Either::Right(_) => Some(Verdict::Unknown(format!("no verdict within {GRACE:?} of the response"))),
            };
            if let Some(verdict) = verdict {
                job.shadows.note(kind, name, verdict);
            }
        });
    }

    /// Waits until the exchange has ended.
    pub(crate) async fn ended(&self) {
        while !self.has_ended.get() {
            self.ended.notified().await;
        }
    }

    /// Tells the jobs that the exchange has ended. Returns whether there are any.
    pub(crate) fn end(&self) -> bool {
        self.has_ended.set(true);
        self.ended.notify_waiters();
        self.jobs.get() > 0
    }

    /// Leaves the record to the last of these jobs.
    pub(crate) fn after_jobs(&self, record: impl FnOnce() + 'static) {
        self.record.set(Some(Box::new(record)));
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let Shadows { owner, jobs, record, .. } = &*self.shadows;
        JOBS.shrink(&mut self.holding, *owner, 0);
        jobs.set(jobs.get() - 1);
        if jobs.get() == 0
            && let Some(record) = record.take()
        {
            record();
        }
    }
}

pub(crate) fn occupancy() -> Occupancy {
    Occupancy::new("shadow_jobs", WhenFull::Drop, JOBS.used(), JOBS_MAX)
}
