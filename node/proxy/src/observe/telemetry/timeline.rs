//! What took time within one exchange. Spans are made of it only at the end, when it is known whether they are wanted.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use octelium_actors::router::{TokenClient, Upstream};
use octelium_http::Body;
use octelium_plugins::Timer;
use octelium_telemetry::Options;
use smallvec::SmallVec;

use crate::{respond::Code, tap::tap};

/// The steps of an exchange. It is empty, and costs nothing, if neither metrics nor traces are wanted.
#[derive(Default)]
pub struct Timeline(Option<Rc<Times>>);

pub(super) struct Times {
    pub started: Instant,
    pub is_traced: bool,
    pub responded: Cell<Option<Duration>>,
    /// In the order of their starts. The limits on plugins and retries bound them.
    pub steps: RefCell<SmallVec<Step, 2>>,
    /// The bytes that were read of the request's body.
    pub received_bytes: Option<Rc<Cell<u64>>>,
}

/// Times are since the start of the exchange.
pub(crate) struct Step {
    pub operation: Operation,
    pub start: Duration,
    pub end: Option<(Duration, Ending)>,
}

/// What a step does.
pub(crate) enum Operation {
    /// Sends the request to an upstream, and waits for the response's head.
    Attempt(Arc<Upstream>),
    /// Runs the plugin of this name, in this direction.
    Plugin(Arc<str>, &'static str),
    /// Waits for a token from an OAuth2 server.
    TokenFetch(Arc<TokenClient>),
    /// Waits for a lease of a strict rate limit, within the plugin that is the step before.
    LimitWait,
    /// Waits for a lease of a budget.
    BudgetWait,
}

/// How a step ended.
#[derive(Clone, Copy)]
pub(crate) enum Ending {
    Done,
    /// With the upstream's status.
    Answered(u16),
    Failed(Code),
}

impl From<Option<Code>> for Ending {
    fn from(error: Option<Code>) -> Self {
        error.map_or(Self::Done, Self::Failed)
    }
}

impl Timeline {
    /// The timeline of a request that has just arrived with this body.
    #[inline]
    pub(crate) fn new(options: &Options, body: &mut Body) -> Self {
        Self((options.metrics || options.model_traces).then(|| {
            let received_bytes = (options.metrics && !body.is_end()).then(Rc::<Cell<u64>>::default);
            if let Some(bytes) = received_bytes.clone() {
                tap(body, move |piece, _| bytes.set(bytes.get() + piece.len() as u64));
            }
            let started = Instant::now();
            let is_traced = options.model_traces;
            Rc::new(Times { started, is_traced, responded: Cell::new(None), steps: RefCell::default(), received_bytes })
        }))
    }

    pub(super) fn times(&self) -> Option<&Times> {
        self.0.as_deref()
    }

    /// The same timeline, for a copy of the request.
    pub(crate) fn share(&self) -> Self {
        Self(self.0.clone())
    }

    /// How many steps have begun.
    pub(crate) fn len(&self) -> usize {
        self.times().map_or(0, |times| times.steps.borrow().len())
    }

    /// Whether anything is kept.
    pub(crate) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the exchange may get spans.
    pub(crate) fn is_traced(&self) -> bool {
        self.times().is_some_and(|times| times.is_traced)
    }

    /// Itself for plugins, if anything is kept.
    pub(crate) fn timer(&self) -> Option<&dyn Timer> {
        self.is_on().then_some(self)
    }

    /// Begins a step.
    #[inline]
    pub(crate) fn begin(&self, operation: impl FnOnce() -> Operation) {
        if let Some(times) = &self.0 {
            times.steps.borrow_mut().push(Step { operation: operation(), start: times.started.elapsed(), end: None });
        }
    }

    /// Ends the innermost step.
    #[inline]
    pub(crate) fn end(&self, ending: Ending) {
        if let Some(times) = &self.0
            && let Some(step) = times.steps.borrow_mut().iter_mut().rfind(|step| step.end.is_none())
        {
            step.end = Some((times.started.elapsed(), ending));
        }
    }

    /// The index that the next step will have, if steps become spans.
    pub(crate) fn next_span(&self) -> Option<usize> {
        self.times().filter(|times| times.is_traced).map(|times| times.steps.borrow().len())
    }

    /// Notes that the head of a stream is ready. Other responses count until their end.
    pub(crate) fn responded(&self) {
        if let Some(times) = &self.0 {
            times.responded.set(Some(times.started.elapsed()));
        }
    }
}

impl Timer for Timeline {
    fn start(&self, plugin: Arc<str>, direction: &'static str) {
        self.begin(|| Operation::Plugin(plugin, direction));
    }

    fn stop(&self, error: Option<Code>) {
        self.end(error.into());
    }
}
