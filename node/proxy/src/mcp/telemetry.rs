//! Spans and metrics of MCP requests, by OpenTelemetry's conventions. These are still being renamed, so all their names stand in
//! this file.

use std::sync::Arc;

use octelium_actors::traffic::Ending;
use octelium_mcp::{Kind, Method};
use octelium_telemetry::{
    Recorder,
    metrics::{Descriptor, Instrument, Output},
    otlp::Attributes,
    truncate,
};
use opentelemetry_semantic_conventions::attribute::{ERROR_TYPE, RPC_RESPONSE_STATUS_CODE};

use super::{Call, view};
use crate::observe::telemetry::{Finished, OTHER, traffic::CalledTool};

const METHOD: &str = "mcp.method.name";
const SERVER: &str = "octelium.mcp.server";
const TOOL: &str = "gen_ai.tool.name";
const LABELS: &[&str] = &["octelium.service", METHOD, SERVER, TOOL, ERROR_TYPE];
/// Those of the conventions.
const SECONDS: &[f64] = &[0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0];

pub(crate) static RECEIVED: Instrument = Instrument {
    labels: LABELS,
    bounds: SECONDS,
    outputs: &[(Output::Histogram, Descriptor::seconds("mcp.server.operation.duration", "Duration of MCP requests"))],
};

pub(crate) static SENT: Instrument = Instrument {
    labels: LABELS,
    bounds: SECONDS,
    outputs: &[(
        Output::Histogram,
        Descriptor::seconds("mcp.client.operation.duration", "Time until an MCP server's response"),
    )],
};

/// What a request or notification is, in names of which callers can't make up any number.
pub(crate) struct Operation {
    method: &'static str,
    server: Arc<str>,
    /// The tool or prompt.
    subject: Arc<str>,
    is_call: bool,
    /// `error.type`.
    pub error: Option<&'static str>,
}

impl Operation {
    /// `None` for GET, DELETE, answers and what wasn't read, which are plain HTTP here.
    pub fn of(finished: &Finished<'_>) -> Option<Self> {
        let call = finished.exchange.request.protocol.mcp()?;
        let method = call.message.get().filter(|message| message.kind != Kind::Response)?.method;
        let (target, report) = (call.target.borrow(), call.report.borrow());
        let error = match (finished.code(), report.error_code) {
            (Some(code), _) => Some(code.text()),
            (None, Some(code)) => Some(standard_code(code)),
            (None, None) => report.is_tool_error.then_some("tool_error"),
        };
        let has_succeeded = error.is_none() && report.sent.is_some() && finished.response.is_complete;
        let subject = match target.as_ref().filter(|_| matches!(method, Method::CallTool | Method::GetPrompt)) {
            Some(target) if target.is_listed() || has_succeeded => target.name.clone(),
            Some(_) => OTHER.into(),
            None => Arc::default(),
        };
        Some(Self {
            method: if method == Method::Other { OTHER } else { method.name() },
            server: target.as_ref().and_then(|target| Some(target.server.as_ref()?.name.clone())).unwrap_or_default(),
            subject,
            is_call: method == Method::CallTool,
            error,
        })
    }

    pub fn span_name(&self) -> [&str; 3] {
        if matches!(&*self.subject, "" | OTHER) {
            [self.method, "", ""]
        } else {
            [self.method, " ", truncate(&self.subject)]
        }
    }

    pub fn measure(&self, recorder: &Recorder, finished: &Finished<'_>) {
        let request = &finished.exchange.request;
        let service = request.route.as_ref().map_or("", |route| &route.reference.name);
        let tool = if self.is_call { truncate(&self.subject) } else { "" };
        let labels = [service, self.method, &self.server, tool, self.error.unwrap_or_default()];
        recorder.measure(&RECEIVED, &labels, finished.total.into());
        if let Some(took) = request.protocol.mcp().and_then(|call| call.report.borrow().upstream_duration) {
            recorder.measure(&SENT, &labels, took.into());
        }
    }
}

/// Servers could make up any number of other codes.
fn standard_code(code: i32) -> &'static str {
    match code {
        -32700 => "-32700",
        -32600 => "-32600",
        -32601 => "-32601",
        -32602 => "-32602",
        -32603 => "-32603",
        -32002 => "-32002",
        _ => OTHER,
    }
}

/// The attributes that the spans of a request and of its sending share.
pub(crate) fn attributes(out: &mut Attributes<'_>, call: &Call) {
    if let Some(version) = call.version.get() {
        out.text("mcp.protocol.version", version.name());
    }
    if let Some(id) = view::session_id(call) {
        out.utf8("mcp.session.id", id.digits().as_flattened());
    }
    let Some(message) = call.message.get().filter(|message| message.kind != Kind::Response) else { return };
    out.text(METHOD, &message.method_name());
    if message.kind == Kind::Request {
        out.text("jsonrpc.request.id", truncate(&message.id_text()));
    }
    if let Some(code) = call.report.borrow().error_code {
        out.text(RPC_RESPONSE_STATUS_CODE, itoa::Buffer::new().format(code));
    }
    let Some(target) = &*call.target.borrow() else { return };
    if let Some(server) = &target.server {
        out.text(SERVER, &server.name);
    }
    match message.method {
        Method::CallTool => {
            out.text("gen_ai.operation.name", "execute_tool");
            out.text(TOOL, truncate(&target.name));
        }
        Method::GetPrompt => out.text("gen_ai.prompt.name", truncate(&target.name)),
        Method::ReadResource | Method::Subscribe | Method::Unsubscribe => {
            out.text("mcp.resource.uri", truncate(&target.name))
        }
        _ => {}
    }
}

/// What the traffic figures count of a tool's call. `ending` is that of its HTTP request.
pub(crate) fn called_tool(call: &Call, ending: Ending, is_complete: bool) -> Option<CalledTool> {
    let message = call.message.get().filter(|message| message.method == Method::CallTool)?;
    let report = call.report.borrow();
    let ending = match ending {
        Ending::Served if report.is_tool_error || report.error_code.is_some() => Ending::Error,
        ending => ending,
    };
    let is_listed = call.target.borrow().as_ref().is_some_and(|target| target.is_listed());
    // If the caller has left or a plugin has answered, no server has confirmed the name.
    let is_unconfirmed = ending == Ending::Served && !is_listed && !(is_complete && report.sent.is_some());
    let name = if is_unconfirmed { Box::default() } else { truncate(&message.name()).into() };
    Some(CalledTool { name, is_listed, ending })
}
