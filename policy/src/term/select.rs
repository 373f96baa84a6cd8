//! Whether a selector chooses a request.

use octelium_api::{
    core::Selector,
    long_form::routes::{is_under, is_under_in_any_case},
    selector::{List, Selects},
    team::covers,
};

use super::{hidden_model, request};
use crate::{
    Budget, EvalError, LlmField, McpField, OpenApiField, Reads, ServiceView, Value,
    access::{Access, HttpField, Input, Via},
    condition,
    value::View,
};

/// The methods of MCP that get content from a server without a tool.
const MCP_CONTENT: [&str; 4] = ["prompts/get", "resources/read", "resources/subscribe", "completion/complete"];

/// What a request asks for, where only its Service knows the other names of that.
#[derive(Debug, Clone, Copy)]
pub enum Asked<'a> {
    /// A name for a model.
    Model(&'a str, Targets),
    /// A tool, as clients see it.
    Tool(&'a str),
    /// The resources and prompts of this MCP server. They are listed if all of its tools are.
    Server(&'a str),
    /// A path.
    Path(&'a str),
}

/// Which targets of a model's name count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Targets {
    /// Those that are tried first. Rules are asked again about each other one, before a call may go there.
    First,
    /// All that could serve the call, for what can't be made up for once that has begun.
    All,
}

/// How a selector reads its names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Mode {
    /// As they are written, since another name may lack the limits and guards of the listed one.
    Admits,
    /// As all names and spellings of the same thing.
    Restricts(Targets),
}

/// A compiled selector.
#[derive(Debug, Hash)]
pub(crate) struct Select {
    pub selector: Selector,
    pub mode: Mode,
}

impl Select {
    pub fn reads(&self) -> Reads {
        let Selector { models, tools, operations, methods, .. } = &self.selector;
        Reads {
            request: true,
            models: !models.is_empty() && self.mode != Mode::Admits,
            tools: !tools.is_empty(),
            operation: !operations.is_empty(),
            // Either can stand in for the method.
            headers: !methods.is_empty(),
            query: !methods.is_empty(),
            ..Reads::default()
        }
    }

    /// What an explanation shows of the request.
    pub fn inputs(&self) -> impl Iterator<Item = &'static str> {
        self.selector.lists().map(|(list, _)| match list {
            List::Models => "ctx.request.llm.model",
            List::Tools => "ctx.request.mcp.name",
            List::Operations => "ctx.request.openapi.operation",
            List::Hosts => "ctx.request.http.host",
            List::Paths => "ctx.request.http.path",
            List::Methods => "ctx.request.http.method",
        })
    }

    pub fn holds(&self, input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        let lists = self.selector.lists();
        let callees = lists.clone().filter(|(list, _)| list.is_callee());
        let has_callees = callees.clone().next().is_some();

        // `None` stands for the callees, of which one is enough.
        let parts =
            has_callees.then_some(None).into_iter().chain(lists.filter(|(list, _)| !list.is_callee()).map(Some));
        let is_missed = condition::find(parts, false, budget, |part, budget| match part {
            Some(list) => self.has(list, input, budget),
            None => condition::find(callees.clone(), true, budget, |list, budget| self.has(list, input, budget)),
        })?;
        Ok(!is_missed)
    }

    fn has(&self, (list, names): (List, &[String]), input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        budget.spend(names.len() as u64)?;
        let restricts = self.mode != Mode::Admits;
        let found = match list {
            List::Models => self.has_model(names, input, budget),
            List::Tools => self.has_tool(names, input, budget),
            List::Operations => {
                test(&Access::OpenApi(OpenApiField::Operation), input, budget, |name| Ok(covers(names, name)))
            }
            List::Hosts => http(HttpField::Host, input, budget, &|host| {
                Ok(names.iter().any(|name| name == host) && service(input)?.has_egress())
            }),
            List::Paths => http(HttpField::Path, input, budget, &|path| {
                let is_in = if restricts { is_under_in_any_case } else { is_under };
                Ok(names.iter().any(|name| is_in(path, name))
                    || restricts && service(input)?.lists(names, Asked::Path(path)))
            }),
            List::Methods => self.has_method(names, input, budget),
        };
        match found {
            Err(EvalError::Unread) => Ok(restricts),
            found => found,
        }
    }

    fn has_model(&self, names: &[String], input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        let is_listed = |name: &str| match self.mode {
            Mode::Admits => Ok(covers(names, name)),
            Mode::Restricts(_) if name.is_empty() => Ok(false),
            Mode::Restricts(targets) => {
                Ok(covers(names, name) || service(input)?.lists(names, Asked::Model(name, targets)))
            }
        };
        match test(&Access::Llm(LlmField::Model), input, budget, is_listed) {
            Err(EvalError::Unknown) if let Some(all) = hidden_model(input) => is_listed(all),
            Err(EvalError::Unknown) if let (Mode::Admits, Some(start)) = (self.mode, start_of_model(input)) => {
                covers_start(names, start).ok_or(EvalError::Unknown)
            }
            found => found,
        }
    }

    fn has_tool(&self, names: &[String], input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        let restricts = self.mode != Mode::Admits;
        let tool = |name: &str| Ok(covers(names, name) || restricts && service(input)?.lists(names, Asked::Tool(name)));
        let server = |name: &str| Ok(service(input)?.lists(names, Asked::Server(name)));

        let method = Access::Mcp(McpField::Method);
        if test(&method, input, budget, |method| Ok(method == "tools/call"))? {
            return test(&Access::Mcp(McpField::Name), input, budget, tool);
        }
        Ok(restricts
            && test(&method, input, budget, |method| Ok(MCP_CONTENT.contains(&method)))?
            && test(&Access::Mcp(McpField::Server), input, budget, server)?)
    }

    fn has_method(&self, names: &[String], input: Input<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        let is_listed = http(HttpField::Method, input, budget, &|method| {
            let is_it = |name: &String| name.eq_ignore_ascii_case(method) || name == "GET" && method == "HEAD";
            Ok(names.iter().any(is_it))
        })?;
        Ok(match self.mode {
            Mode::Admits => is_listed && (is_grpc(input) || !request::is_disguised(input, budget)?),
            Mode::Restricts(_) => is_listed || !is_grpc(input) && request::overrides_method(input, budget)?,
        })
    }
}

/// How the model's name begins, if a review asks about all names with that beginning.
fn start_of_model(input: Input<'_>) -> Option<&str> {
    match input.ctx.model? {
        Value::String(pattern) if input.ctx.unknown?.has("llm.ending") => pattern.strip_suffix('*'),
        _ => None,
    }
}

/// Whether the names that begin like this are listed. `None` if only some of them are.
fn covers_start(names: &[String], start: &str) -> Option<bool> {
    if names.iter().filter_map(|name| name.strip_suffix('*')).any(|listed| start.starts_with(listed)) {
        return Some(true);
    }
    names.iter().all(|name| !name.starts_with(start)).then_some(false)
}

fn service<'a>(input: Input<'a>) -> Result<&'a dyn ServiceView, EvalError> {
    input.ctx.service_view.ok_or(EvalError::Unknown)
}

/// Whether the text is there, and passes.
fn test(
    access: &Access,
    input: Input<'_>,
    budget: &mut Budget,
    passes: impl FnOnce(&str) -> Result<bool, EvalError>,
) -> Result<bool, EvalError> {
    match input.read(access, budget) {
        Ok(value) => match value.view() {
            View::Str(text) => passes(text),
            _ => Ok(false),
        },
        Err(EvalError::Missing) => Ok(false),
        Err(error) => Err(error),
    }
}

/// The same for a part of the head. A gRPC call has one too, but the control API's methods aren't chosen this way.
fn http(
    field: HttpField,
    input: Input<'_>,
    budget: &mut Budget,
    passes: &dyn Fn(&str) -> Result<bool, EvalError>,
) -> Result<bool, EvalError> {
    match is_grpc(input) {
        true => {
            Ok(!request::is_to_api(input, budget)? && test(&Access::Http(Via::Grpc, field), input, budget, passes)?)
        }
        false => test(&Access::Http(Via::Http, field), input, budget, passes),
    }
}

fn is_grpc(input: Input<'_>) -> bool {
    input.ctx.request.is_some_and(|request| request.grpc().is_some())
}
