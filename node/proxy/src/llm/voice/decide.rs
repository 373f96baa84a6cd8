//! Takes a message, or a response that is yet to begin, through the stages of a call, by the newest rules.

use std::{pin::pin, rc::Rc, sync::Arc};

use bytes::Bytes;
use http::StatusCode;
use octelium_actors::router::{Route, Routes};
use octelium_http::{Detail, Response};
use octelium_llm::{Endpoint, Prompt, json, voice};

use super::admit::set_prompt;
use crate::{
    Now, Proxy, RouteContext,
    decision::{in_flight, marks, newer_routes},
    exchange::{Exchange, Request},
    llm::{
        Call, ModelContext, budgets,
        files::invalid,
        normalize,
        plan::{Candidate, Plan},
        stages::{self, Origin},
    },
    protocol::{self, Protocol},
    respond::{Code, Rejection},
};

/// The names of tools stay in memory for as long as the conversation lasts.
const TOOLS_MAX: usize = 1024;
const TOOL_NAMES_BYTES_MAX: usize = 64 << 10;
const TOOL_MODELS_MAX: usize = 32;

/// What all decisions of a conversation have in common.
pub(super) struct Decider {
    pub proxy: Rc<Proxy>,
    /// That of the handshake.
    pub call: Rc<Call>,
    /// The target that is connected.
    pub candidate: Candidate,
}

/// What has passed the stages.
pub(in crate::llm) struct Allowed {
    pub proxy: Rc<Proxy>,
    pub route: Arc<Route>,
    pub routes: Arc<Routes>,
    pub exchange: Exchange,
    /// With one candidate.
    pub plan: Plan,
}

impl Decider {
    /// Whether the provider sells the conversation by its length, transcription included.
    pub fn is_by_time(&self) -> bool {
        self.candidate.price.as_ref().is_some_and(|price| price.is_by_unit())
    }

    /// Decides about a use of the conversation's own model.
    pub async fn response(
        &self,
        outer: &mut Exchange,
        prompt: Prompt,
        message: Option<&Bytes>,
    ) -> Result<Allowed, Rejection> {
        let mut allowed = Box::pin(self.decide(outer, prompt, message)).await?;
        allowed.plan.candidates.retain(|candidate| candidate.model == self.candidate.model);
        if allowed.plan.candidates.is_empty() {
            let cause = "the Service would now send this to another target; connect again";
            return Err(Rejection::new(Code::ModelUnknown, cause));
        }
        allowed.prepared(&self.call)
    }

    /// Decides about the model that transcribes the caller's speech.
    pub async fn transcription(&self, outer: &mut Exchange, model: &str) -> Result<Allowed, Rejection> {
        let end_user = self.call.prompt.get().and_then(|prompt| prompt.end_user.clone());
        let prompt = Prompt { end_user, ..voice::transcription_prompt(full_name(outer, model)) };
        let mut allowed = match Box::pin(self.decide(outer, prompt, None)).await {
            Ok(allowed) if !allowed.plan.candidates.is_empty() => allowed,
            Err(other) if !matches!(other.code, Code::ModelUnknown | Code::TranslationUnsupported) => {
                return Err(other);
            }
            _ => return Err(lacks_transcription(model, &self.candidate.target.config.name)),
        };
        if self.is_by_time() {
            allowed.plan.limits.clear();
        }
        allowed.prepared(&self.call)
    }

    /// The plan has only candidates at the connected provider, and perhaps none.
    async fn decide(
        &self,
        outer: &mut Exchange,
        prompt: Prompt,
        message: Option<&Bytes>,
    ) -> Result<Allowed, Rejection> {
        let mut call = Call::new(self.call.protocol, self.call.route.clone());
        call.own_account.clone_from(&self.call.own_account);
        let call = Rc::new(call);
        let mut exchange = checked_child(&self.proxy, outer, &call).await?;
        let body = message.cloned().unwrap_or_else(|| model_body(&prompt));
        set_prompt(&call, &mut exchange, prompt, body);

        let route = exchange.request.route.clone().expect("a call has a Service");
        let routes = self.proxy.routes();
        let cx = RouteContext { proxy: &self.proxy, route: &route, routes: &routes };
        let planned = in_flight::or_revoked(outer, pin!(plan(cx, &call, &mut exchange))).await?;
        // The conversation's record says which rule has ended it.
        if let Some(denial) = exchange.outcome.decision.take_if(|decision| !decision.is_allowed) {
            outer.outcome.decision = Some(denial);
        }

        let mut plan = planned?;
        plan.candidates.retain(|candidate| candidate.target.config.name == self.candidate.target.config.name);
        forget_message(&mut exchange);
        Ok(Allowed { proxy: self.proxy.clone(), route, routes, exchange, plan })
    }
}

impl Allowed {
    /// Refuses what its budgets can't count, and finds its maximum of output.
    fn prepared(mut self, handshake: &Call) -> Result<Self, Rejection> {
        let output_max = self.route.llm.as_ref().and_then(|service| service.output_max());
        self.plan.candidates.truncate(1);
        budgets::prepare(&mut self.plan, Endpoint::Realtime, output_max).map_err(|why| why.refuse(handshake))?;
        Ok(self)
    }

    /// Its maximum of output, unless that is the caller's own.
    pub(super) fn imposed_max(&self) -> Option<u64> {
        self.candidate().output_max.filter(|max| self.plan.prompt.output_max.is_none_or(|asked| *max < asked))
    }

    pub fn candidate(&self) -> &Candidate {
        &self.plan.candidates[0]
    }
}

/// A [`child`] with the newest Session, and a Service that is at least as new.
async fn checked_child(proxy: &Proxy, outer: &mut Exchange, call: &Rc<Call>) -> Result<Exchange, Rejection> {
    loop {
        // The check loads the routes after this, so they are no older.
        let routes_index = proxy.routes().index;
        in_flight::check_now(outer).await?;

        let mut child = child(outer, call);
        child.request.routes_index = routes_index;
        if !newer_routes::are_needed(&child) {
            return Ok(child);
        }
        Box::pin(newer_routes::load(proxy, &child)).await?;
    }
}

/// The handshake's request as if it came now. It keeps its ID, so that marks and refusals lead to a record.
fn child(outer: &Exchange, call: &Rc<Call>) -> Exchange {
    let protocol = Protocol::Llm(call.clone());
    let request = Request { started: Now::read().time, wants_upgrade: false, protocol, ..outer.request.copy() };
    let mut child = Exchange::child(request, outer.caller.clone());
    outer.guard.iter().for_each(|guard| guard.update(&mut child));
    child
}

async fn plan(cx: RouteContext<'_>, call: &Rc<Call>, exchange: &mut Exchange) -> Result<Plan, Rejection> {
    let RouteContext { proxy, route, .. } = cx;
    if !route.llm.as_ref().is_some_and(|service| service.serves(Endpoint::Realtime)) {
        return Err(Rejection::new(Code::NotFound, "the Service no longer has `passThrough: [REALTIME]`"));
    }

    let reads = in_flight::reads(exchange.session(), route);
    protocol::read_body(Some(proxy), normalize::Lister::Worker(cx), exchange, route, reads).await?;
    if reads.marks {
        Box::pin(marks::catch_up(proxy, exchange)).await?;
    }
    if reads.mark_rules {
        Box::pin(marks::prepare(proxy, exchange, route)).await?;
    }

    let mut plan = None;
    let keep = async |cx: ModelContext<'_>, exchange: &mut Exchange, admitted| {
        plan = Some(Plan::new(cx, exchange, &admitted)?);
        Ok(Response::new(StatusCode::OK))
    };
    Box::pin(stages::run(Origin::Voice, cx, call, exchange, keep)).await?;
    Ok(plan.expect("only `keep` makes a response"))
}

/// The name that rules see. A caller may leave the provider out.
pub(super) fn full_name(exchange: &Exchange, model: &str) -> Arc<str> {
    normalize::qualified_name(exchange, model).as_deref().unwrap_or(model).into()
}

/// The body that rules see where there is no message, so that one on `bodyMap.model` holds as it does for a call.
pub(super) fn model_body(prompt: &Prompt) -> Bytes {
    format!(r#"{{"model":{}}}"#, json::string(&prompt.model)).into()
}

/// Frees a message that has been decided.
pub(super) fn forget_message(Exchange { request, .. }: &mut Exchange) {
    request.buffered = request.protocol.llm().and_then(|call| call.prompt.get()).map(|prompt| model_body(prompt));
    request.body_map = None;
    request.reservation = None;
    request.protocol.drop_texts();
}

/// A message's prompt, with what holds for its whole session.
pub(super) fn within(session: &Prompt, mut message: Prompt) -> Result<Prompt, Rejection> {
    // A provider that refuses the message keeps the earlier tools, and their fees.
    let has_search = |prompt: &Prompt| prompt.tools.iter().any(|name| name.starts_with("web_search"));
    if has_search(session) {
        if has_search(&message) && message.options != session.options {
            return Err(invalid("a conversation has one kind of web search; connect again to change it"));
        }
        message.options = session.options;
    }
    if !message.tools.is_empty() {
        message.tools.extend_from_slice(&session.tools);
        message.tools.sort();
        message.tools.dedup();
    }

    let name_bytes: usize = message.tools.iter().map(|name| name.len()).sum();
    if message.tools.len() > TOOLS_MAX || name_bytes > TOOL_NAMES_BYTES_MAX {
        let cause = format!("a conversation takes {TOOLS_MAX} tools, with {TOOL_NAMES_BYTES_MAX} bytes of names");
        return Err(Rejection::new(Code::LimitExceeded, cause));
    }

    let Prompt { output_max, items, images, estimate, bound, .. } = message;
    let mut prompt = Prompt { output_max, items, images, estimate, bound, ..session.clone() };
    prompt.tool_models.append(&mut message.tool_models);
    prompt.tool_models.sort_unstable();
    prompt.tool_models.dedup();
    if prompt.tool_models.len() > TOOL_MODELS_MAX {
        return Err(Rejection::new(
            Code::LimitExceeded,
            format!("a conversation's tools may use {TOOL_MODELS_MAX} models"),
        ));
    }
    let Prompt { tools, tool_bytes_max, options, unknown_tools, .. } = message;
    Ok(if tools.is_empty() { prompt } else { Prompt { tools, tool_bytes_max, options, unknown_tools, ..prompt } })
}

/// The remedy comes first, since a Close has room for only 123 bytes.
pub(super) fn lacks_transcription(model: &str, config: &str) -> Rejection {
    let config = if config.is_empty() { "default" } else { config };
    let cause = format!(
        "to transcribe, add `{{name: {model}, targets: [{{config: {config}}}]}}` to `llm.models` of this Service. If that \
         model is listed already, it needs this target"
    );
    Rejection::new(Code::ModelUnknown, cause)
}

/// Stands for a plugin's or the Service's own response, which a caller can't get after the upgrade.
pub(in crate::llm) fn answered(status: StatusCode) -> Rejection {
    let cause = format!("The Service or one of its plugins has answered with status {status}.");
    Rejection::new(Code::Denied, cause.clone()).with_detail(Detail::Advice(cause))
}

/// Refuses a conversation under a control that couldn't hold for it.
pub(in crate::llm) fn unsupported(code: Code, control: &str) -> Rejection {
    let exception = "ctx.request.llm.route != \"REALTIME\"";
    let cause = format!("{control} can't apply to voice; use another Service, or give it the condition `{exception}`");
    Rejection::new(code, cause)
}
