//! Which marks a request sets, and whether the caller's bear on it. The request path and explanations both ask here.

use std::sync::Arc;

use octelium_api::core::session::status::MarkSource;
use octelium_http::{Code, Rejection};
use octelium_mcp::Method;
use octelium_policy::{Context, LlmField, McpField, Policy, Unknown, Value};

use crate::{
    plans::policies_of,
    router::{EffectiveConfig, Route, models::amend::Source},
    sessions::SessionEntry,
};

impl SessionEntry {
    /// The marks that rules see for it.
    pub fn marks(&self) -> &[MarkSource] {
        if let Some(task) = &self.task {
            return &task.marks;
        }
        self.status().map_or(&[], |status| &status.mark_sources)
    }

    /// The uid of the Session that stores them. `None` for a JWT or a certificate, whose Session isn't stored.
    pub fn marks_owner(&self) -> Option<&str> {
        match self.tasks().first() {
            Some(outermost) => Some(&outermost.id),
            None => self.bearer.is_none().then_some(self.reference.uid.as_str()),
        }
    }
}

impl EffectiveConfig {
    /// The first of a caller's marks that it is closed to.
    pub fn closing_mark(&self, marks: &[MarkSource]) -> Option<&str> {
        self.not_after.iter().map(String::as_str).find(|name| marks.iter().any(|source| source.mark == *name))
    }

    /// # Errors
    /// If it is closed to one of a caller's marks.
    pub fn check_marks(&self, marks: &[MarkSource]) -> Result<(), Rejection> {
        self.closing_mark(marks).map_or(Ok(()), |mark| {
            let cause = format!(
                "`{}` is closed to callers who are marked `{mark}`, and you are. Use what another provider serves, or start a new task.",
                self.name
            );
            Err(Rejection::new(Code::ProviderClosed, cause))
        })
    }
}

/// The kinds of requests that marks treat differently.
#[derive(PartialEq, Eq)]
enum Purpose {
    /// Clients send it unasked. If it marked, connecting would set every mark.
    Handshake,
    /// It is about files, batches or responses at a provider, which may be of any model.
    ModelData,
    /// An MCP request that may be offered to one server after another.
    Resource,
    Other,
}

fn purpose(context: &Context<'_>) -> Purpose {
    let Some(request) = context.request else { return Purpose::Other };
    match (request.mcp(McpField::Method), request.llm(LlmField::Operation)) {
        (Ok(Value::String(name)), _) => match Method::named(&name) {
            method if name.is_empty() || method.is_handshake() => Purpose::Handshake,
            Method::CallTool | Method::GetPrompt => Purpose::Other,
            _ => Purpose::Resource,
        },
        (_, Ok(Value::String(name))) if matches!(&*name, "LIST_MODELS" | "GET_MODEL") => Purpose::Handshake,
        (_, Ok(Value::String(name))) if name.starts_with("MANAGE_") => Purpose::ModelData,
        _ => Purpose::Other,
    }
}

fn policies<'a>(route: &'a Route, session: Option<&'a SessionEntry>) -> Vec<&'a Policy> {
    policies_of(route, session).into_iter().map(AsRef::as_ref).collect()
}

/// The marks that the request in `context` sets if it is served.
pub fn set_by(route: &Route, session: Option<&SessionEntry>, context: &Context<'_>) -> Vec<Arc<str>> {
    let is_read = context.request.is_some_and(|request| request.method() == "GET");
    let any_model = Value::Null;
    let model = match purpose(context) {
        Purpose::Handshake => return Vec::new(),
        Purpose::ModelData if is_read => Some(&any_model),
        Purpose::ModelData | Purpose::Resource | Purpose::Other => context.model,
    };
    // The connected Session that serves it is chosen later.
    let upstream = (!route.served_upstreams.is_empty()).then(|| Unknown::new(vec!["upstream"]));
    let unknown = context.unknown.or(upstream.as_ref());
    octelium_policy::marks(&policies(route, session), &Context { model, unknown, ..*context })
}

/// Whether any decision about that request, or about the lines of its batch, may depend on the caller's marks.
pub fn bear_on(route: &Route, session: Option<&SessionEntry>, context: &Context<'_>) -> bool {
    open_parts(route, context)
        .is_none_or(|open| octelium_policy::depends_on_marks(&policies(route, session), context, open))
}

/// The same for marks that this node doesn't know of yet.
pub fn newer_bear_on(route: &Route, session: Option<&SessionEntry>, context: &Context<'_>) -> bool {
    let open = open_parts(route, context).unwrap_or(&["upstream", "request", "llm"]);
    let known: Vec<_> = session.into_iter().flat_map(SessionEntry::marks).map(|source| source.mark.as_str()).collect();
    octelium_policy::depends_on_newer_marks(&policies(route, session), context, open, &known)
}

/// The parts of `ctx` that later decisions about this request may see differently. `None` if they are about other requests.
fn open_parts(route: &Route, context: &Context<'_>) -> Option<&'static [&'static str]> {
    let mut of_plugins = route.models().flat_map(|models| models.amendments.models.iter());
    let computes_model = of_plugins.any(|rule| matches!(rule.action, Source::Eval(_)));
    match purpose(context) {
        Purpose::ModelData => None,
        // Rules are asked again for that model.
        Purpose::Other if computes_model => None,
        Purpose::Resource => Some(&["upstream", "server"]),
        Purpose::Handshake | Purpose::Other => Some(&["upstream"]),
    }
}
