//! Whether a request stays within the Services, models and tools of every task in a chain. They only narrow; policies still decide.

use octelium_api::{core::session::status::Task, name::API_SERVICE, team::covers};
use octelium_mcp::Method;
use octelium_policy::{Context, EvalError, LlmField, McpField, Value};

use super::TaskEntry;
use crate::{access::is_of_tool, router::Route, sessions::SessionEntry};

/// A limit that a request exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// The Service doesn't take the JWT or certificate of the task's root.
    Provider,
    /// A task's `services`.
    Services,
    /// A task's `models`.
    Models,
    /// A task's `tools`, which also close resources and prompts.
    Tools,
}

impl Limit {
    /// As the access log spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Provider => "TASK_PROVIDER",
            Self::Services => "TASK_SERVICE",
            Self::Models => "TASK_MODEL",
            Self::Tools => "TASK_TOOL",
        }
    }

    fn list(self, task: &Task) -> &[String] {
        match self {
            Self::Provider => &[],
            Self::Services => &task.services,
            Self::Models => &task.models,
            Self::Tools => &task.tools,
        }
    }

    /// What the task `session` is told.
    pub fn advice(self, session: &SessionEntry) -> String {
        let reason = self.name();
        let (noun, flag) = match self {
            Self::Provider => {
                return format!(
                    "{reason}: This Service doesn't take the JWT or certificate that started the task. Start one with a credential that it takes."
                );
            }
            Self::Services => ("Services", "--service"),
            Self::Models => ("models", "--model"),
            Self::Tools => ("tools", "--tool"),
        };
        // A child can't ask for more than its parent has, so the innermost list is the narrowest.
        let mut lists = session.tasks().iter().map(|link| self.list(&link.grant));
        let list = lists.rfind(|list| !list.is_empty()).unwrap_or_default().join("`, `");
        format!("{reason}: This task may use only the {noun} `{list}`. Its User can start one with another `{flag}`.")
    }
}

/// The first limit that the request in `context` surely exceeds, if the caller is a task. The context may only name a model or a
/// prospect, or have no request at all.
#[inline]
pub fn exceeded(route: &Route, session: Option<&SessionEntry>, context: &Context<'_>) -> Option<Limit> {
    session?.task.as_ref()?.exceeded(route, context)
}

impl TaskEntry {
    fn exceeded(&self, route: &Route, context: &Context<'_>) -> Option<Limit> {
        let service = &route.reference.name;
        // The control plane decides which methods a task may call.
        if service == API_SERVICE {
            return None;
        }
        if self.root.bearer.as_ref().is_some_and(|bearer| !bearer.is_taken_by(route)) {
            return Some(Limit::Provider);
        }
        if !self.lists(Limit::Services).all(|list| list.contains(service)) && !is_of_tool(context) {
            return Some(Limit::Services);
        }
        if route.llm.is_some() && self.lists(Limit::Models).next().is_some() && !self.has_model(context) {
            return Some(Limit::Models);
        }
        let limits_tools = route.mcp.is_some() && self.lists(Limit::Tools).next().is_some();
        (limits_tools && !self.has_tool(context)).then_some(Limit::Tools)
    }

    /// The lists of the tasks that have this limit.
    fn lists(&self, limit: Limit) -> impl Iterator<Item = &[String]> {
        self.chain.iter().map(move |link| limit.list(&link.grant)).filter(|list| !list.is_empty())
    }

    fn covers(&self, limit: Limit, name: &Value) -> bool {
        matches!(name, Value::String(name) if self.lists(limit).all(|list| covers(list, name)))
    }

    fn has_model(&self, context: &Context<'_>) -> bool {
        if let Some(model) = context.model {
            return matches!(model, Value::Null) || self.covers(Limit::Models, model);
        }
        let Some(request) = context.request else { return true };
        if request.llm(LlmField::Model).is_ok_and(|model| self.covers(Limit::Models, &model)) {
            return true;
        }
        match request.llm(LlmField::Operation) {
            // Lists show only the task's models, and each line of a batch is decided as a call.
            Ok(Value::String(name)) => matches!(&*name, "LIST_MODELS" | "GET_MODEL") || name.starts_with("MANAGE_"),
            other => matches!(other, Err(EvalError::Missing)),
        }
    }

    fn has_tool(&self, context: &Context<'_>) -> bool {
        match (context.prospect, context.request) {
            (Some(prospect), _) => prospect.method.is_none_or(|method| {
                may_send(method, || prospect.name.is_none_or(|name| self.covers(Limit::Tools, name)))
            }),
            (None, Some(request)) => match request.mcp(McpField::Method) {
                Ok(method) => {
                    may_send(&method, || request.mcp(McpField::Name).is_ok_and(|name| self.covers(Limit::Tools, &name)))
                }
                Err(error) => error == EvalError::Missing,
            },
            (None, None) => true,
        }
    }
}

/// Whether a task with a list of tools may send this method. A message without one is a response, or opens or ends a session.
fn may_send(method: &Value, is_listed: impl FnOnce() -> bool) -> bool {
    let Value::String(name) = method else { return false };
    match Method::named(name) {
        Method::CallTool => is_listed(),
        other => name.is_empty() || other.is_handshake(),
    }
}
