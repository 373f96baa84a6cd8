//! Counts a worker's requests for the node's [`Traffic`]. A request only appends a sample to a buffer. Names are looked up, and a
//! lock is taken, when that is handed over.

use std::{cell::RefCell, sync::Arc};

use octelium_actors::{
    router::Route,
    traffic::{Cause, Ending, Facts, Latency, Outcome, Row, Source, Table, Traffic},
};
use octelium_api::name::API_SERVICE;
use octelium_http1::clock;
use tokio::time::Instant;

use crate::{
    Now,
    exchange::Exchange,
    grpc,
    protocol::{Protocol, observe, service},
    respond::Code,
    response_guard::ResponseSummary,
};

/// A full buffer is handed over before its time.
const SAMPLES_MAX: usize = 1024;

/// Times an exchange by the readings that the worker makes anyway, about one in each round.
pub(crate) struct Stopwatch {
    started: Instant,
    /// Until the response's head. What follows depends on the caller, and may be a stream.
    waited: Option<Latency>,
}

impl Stopwatch {
    #[inline]
    pub fn start() -> Self {
        Self { started: clock::now(), waited: None }
    }

    #[inline]
    pub fn responded(&mut self) {
        self.waited = Some(self.elapsed());
    }

    #[inline]
    fn elapsed(&self) -> Latency {
        clock::now().saturating_duration_since(self.started).into()
    }
}

/// How a request ended, and why.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Served,
    /// With the index of the code.
    Rejected(Ending, u16),
    Status(Ending, u16),
    Grpc(Ending, u16),
}

impl Verdict {
    #[inline]
    fn of(exchange: &Exchange, response: &ResponseSummary) -> Self {
        let facts = Facts {
            is_allowed: exchange.outcome.decision.as_ref().is_some_and(|decision| decision.is_allowed),
            code: exchange.outcome.rejection.as_ref().map(|rejection| rejection.code),
            status: response.status.unwrap_or_default(),
            grpc_status: response.grpc_status.as_ref().map_or(0, |status| status.code),
            is_model: exchange.request.protocol.fails_with_4xx(),
            is_ended_by_plugin: exchange.outcome.effects.ended_by.is_some(),
        };
        match (Outcome::of(facts).ending(), facts.code) {
            (Ending::Served, _) => Self::Served,
            (ending, Some(code)) => Self::Rejected(ending, code as u16),
            (ending, None) if facts.grpc_status != 0 => Self::Grpc(ending, facts.grpc_status as u16),
            (ending, None) => Self::Status(ending, facts.status),
        }
    }

    fn ending(self) -> Ending {
        match self {
            Self::Served => Ending::Served,
            Self::Rejected(ending, _) | Self::Status(ending, _) | Self::Grpc(ending, _) => ending,
        }
    }

    fn code(self) -> Option<String> {
        match self {
            Self::Served => None,
            Self::Rejected(_, index) => Code::ALL.get(usize::from(index)).map(|code| code.text().to_owned()),
            Self::Status(_, status) => Some(format!("HTTP {status}")),
            Self::Grpc(_, code) => Some(format!("gRPC {}", grpc::status::name(code.into()))),
        }
    }
}

/// For whom a request has failed, as in [`Row::failed_caller`]. The number is the same on every node.
#[cold]
fn failed_caller(exchange: &Exchange, route: Option<&Route>, response: &ResponseSummary) -> u16 {
    let code = exchange.outcome.rejection.as_ref().map(|rejection| rejection.code);
    let is_of_upstream = code.is_none_or(|code| code == Code::CircuitOpen || code.text().starts_with("UPSTREAM_"));
    let has_grpc_fault = response.grpc_status.as_ref().is_some_and(|status| grpc::status::is_server_error(status.code));
    match (code, response.status) {
        _ if is_of_upstream && route.is_some_and(service::judges_each_target) => 0,
        // An upstream that limits its callers works as it should, which is no event.
        (None, Some(..500)) if !has_grpc_fault => 0,
        (None, Some(502 | 503)) => Row::ANYBODY,
        (Some(Code::UpstreamUnreachable | Code::UpstreamNotReady | Code::UpstreamDisconnected), _) => Row::ANYBODY,
        (Some(Code::ServiceInvalid | Code::RouteInvalid), _) => Row::ANYBODY,
        _ => {
            let name = exchange.session().map_or(&*exchange.request.peer.ip, |session| &session.user.reference.uid);
            let hash = name.bytes().fold(0_u16, |hash, byte| hash.wrapping_mul(257).wrapping_add(byte.into()));
            hash.max(Row::ANYBODY + 1)
        }
    }
}

struct Sample {
    route: Option<Arc<Route>>,
    verdict: Verdict,
    /// 0 unless it is an error.
    failed_caller: u16,
    latency: Option<Latency>,
}

impl Sample {
    #[inline]
    fn group(&self) -> (usize, Verdict) {
        (self.route.as_ref().map_or(0, |route| Arc::as_ptr(route).addr()), self.verdict)
    }
}

/// A tool, and how its call has ended.
pub(crate) struct CalledTool {
    pub name: Box<str>,
    pub is_listed: bool,
    pub ending: Ending,
}

struct ToolCall {
    route: Arc<Route>,
    tool: CalledTool,
    latency: Latency,
}

/// One worker's samples.
pub(crate) struct Counter {
    traffic: Arc<Traffic>,
    samples: RefCell<Vec<Sample>>,
    /// Each of these has a sample too.
    calls: RefCell<Vec<ToolCall>>,
}

impl Counter {
    pub fn new(traffic: Arc<Traffic>) -> Self {
        Self { traffic, samples: RefCell::default(), calls: RefCell::default() }
    }

    /// Counts an exchange, after its record was written: this takes its route.
    #[inline]
    pub fn ended(&self, exchange: &mut Exchange, response: &ResponseSummary, stopwatch: &Stopwatch) {
        let (verdict, route) = (Verdict::of(exchange, response), exchange.request.route.take());
        match (&route, exchange.request.protocol.calls_tools()) {
            // The gateway's own pages.
            (None, _) if exchange.outcome.rejection.is_none() => return,
            (Some(route), true) => {
                self.called(route, &exchange.request.protocol, (verdict.ending(), response.is_complete), stopwatch)
            }
            _ => {}
        }
        let is_error = verdict.ending() == Ending::Error;
        let failed_caller = if is_error { failed_caller(exchange, route.as_deref(), response) } else { 0 };
        self.push(Sample { route, verdict, failed_caller, latency: stopwatch.waited });
    }

    /// Counts a request whose head couldn't be read.
    pub fn malformed(&self) {
        let verdict = Verdict::Rejected(Ending::Refused, Code::RequestMalformed as u16);
        self.push(Sample { route: None, verdict, failed_caller: 0, latency: None });
    }

    #[inline(never)]
    fn called(
        &self,
        route: &Arc<Route>,
        protocol: &Protocol,
        (ending, is_complete): (Ending, bool),
        stopwatch: &Stopwatch,
    ) {
        let Some(tool) = observe::called_tool(protocol, ending, is_complete) else { return };
        // A tool's result may come long after the head.
        let latency = stopwatch.elapsed();
        self.calls.borrow_mut().push(ToolCall { route: route.clone(), tool, latency });
    }

    #[inline]
    fn push(&self, sample: Sample) {
        let mut samples = self.samples.borrow_mut();
        samples.push(sample);
        if samples.len() >= SAMPLES_MAX {
            drop(samples);
            self.flush();
        }
    }

    /// Hands over what is buffered.
    pub fn flush(&self) {
        let (mut samples, mut calls) = (self.samples.borrow_mut(), self.calls.borrow_mut());
        if samples.is_empty() {
            return;
        }
        samples.sort_unstable_by_key(Sample::group);
        self.traffic.add(Now::read().unix.unsigned_abs(), |table| {
            samples.chunk_by(|one, other| one.group() == other.group()).for_each(|alike| add(table, alike));
            calls.iter().for_each(|call| add_call(table, call));
        });
        samples.clear();
        calls.clear();
    }
}

/// Adds samples with the same route and verdict.
fn add(table: &mut Table, alike: &[Sample]) {
    let Some(Sample { route, verdict, .. }) = alike.first() else { return };
    let (source, ending) = (route.as_deref().map(Source::of).unwrap_or_default(), verdict.ending());
    // Whoever watches would mostly see their own calls.
    if source.service == API_SERVICE && ending != Ending::Refused {
        return;
    }
    let (row, requests) = (table.service(source), alike.len() as u64);
    row.tally.count(ending, requests);
    if let Some(code) = verdict.code() {
        row.blame(&Cause { code, is_error: ending == Ending::Error, requests });
    }
    if ending == Ending::Error {
        alike.iter().for_each(|sample| row.failed_for(sample.failed_caller.into()));
    }
    if ending != Ending::Refused {
        alike.iter().filter_map(|sample| sample.latency).for_each(|latency| row.tally.time(latency));
    }
}

fn add_call(table: &mut Table, call: &ToolCall) {
    let Some(row) = table.tool(Source::of(&call.route), &call.tool.name, call.tool.is_listed, call.tool.ending) else {
        return;
    };
    row.tally.count(call.tool.ending, 1);
    if call.tool.ending != Ending::Refused {
        row.tally.time(call.latency);
    }
}
