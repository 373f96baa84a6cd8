//! Ollama's API (`docs/src/ollama.md`). A request gets its standard path as it is [recognized](recognize), and its standard body
//! as it is [read]. All stages then see OpenAI's format, until the [`response`] is converted.

pub(crate) mod response;
pub(super) mod upstream;

use std::{cell::RefCell, rc::Rc};

use chrono::{DateTime, SecondsFormat};
use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::{
    access,
    router::{Route, models::LlmService},
};
use octelium_http::{Body, Response};
use octelium_llm::{Endpoint, Protocol, Recognized, list};
use octelium_plugins::buffer;
use octelium_policy::{Context, Value};
use octelium_translate::ollama::{self, Operation, Reply};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::{
    Call, ModelContext, admit,
    normalize::{self, Lister},
    unknown_model,
};
use crate::{
    Now,
    exchange::{Exchange, Request},
    inbound::body,
    protocol,
    respond::{Code, Rejection},
};

const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// What is escaped of a model's name in a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b':').remove(b'/');

/// What a call's response will need.
pub(crate) type State = Rc<RefCell<Reply>>;

/// Makes a request at one of Ollama's routes a call at the standard one. Returns whether it is such a request.
pub(super) fn recognize(request: &mut Request, service: &LlmService) -> bool {
    let is_of_cli = || request.headers.get("user-agent").is_some_and(|agent| agent.starts_with(b"ollama/"));
    let found = match request.escaped_path() {
        // The command `ollama` first asks whether a server runs.
        "/" if request.method == Method::HEAD && is_of_cli() => Some(ollama::Route::Version),
        path => ollama::Route::of(request.method.as_str(), path),
    };
    // Beside an API, such a path is the API's.
    let Some(route) = found.filter(|_| service.is_exclusive) else { return false };

    let now = DateTime::from_timestamp_nanos(Now::at(request.started).unix_nanos);
    let created_at = now.to_rfc3339_opts(SecondsFormat::Millis, true);
    let reply = Reply { route, model: String::new(), created_at, unloads: false, facts: None };
    let operation = route.operation().filter(|_| service.protocol.is_none_or(|only| only == Protocol::OpenAi));
    begin(request, Rc::new(RefCell::new(reply)), operation, "");
    request.interims.end_at_half_close();

    // Ollama ignores the type, and its manual sends none. A web page could do so without a preflight, but it sends an `Origin`.
    if request.method == Method::POST && !request.headers.contains_key(header::ORIGIN) {
        request.headers.insert(&header::CONTENT_TYPE, &JSON);
    }
    request.headers.insert(&header::ACCEPT, &JSON);
    true
}

/// Gives the request the method and path of an operation, with `rest` after that path.
fn begin(request: &mut Request, state: State, operation: Option<Operation>, rest: &str) -> Rc<Call> {
    let route = operation.and_then(|operation| {
        let method = if operation == Operation::Models { Method::GET } else { Method::POST };
        let query = request.query().map(|query| ["?", query].concat()).unwrap_or_default();
        request.target = [operation.path(), rest, &query].concat().into();
        if request.method != Method::HEAD {
            request.method = method.clone();
        }
        request.canonicalize().ok()?;
        Recognized::of(method.as_str(), request.escaped_path(), Protocol::OpenAi)
    });
    let call = Rc::new(Call { ollama: Some(state), ..Call::new(Protocol::OpenAi, route) });
    request.protocol = protocol::Protocol::Llm(call.clone());
    call
}

/// Replaces the body by the standard one. Returns another call if the body asks for another route than the path did.
pub(super) async fn read(
    call: Rc<Call>,
    lister: Lister<'_>,
    exchange: &mut Exchange,
    service: &LlmService,
) -> Result<Rc<Call>, Rejection> {
    let (Some(state), Some(route)) = (call.ollama.clone(), exchange.request.route.clone()) else { return Ok(call) };
    let own = state.borrow().route;
    if own == ollama::Route::Closed {
        let cause =
            "the gateway doesn't manage Ollama's models or accounts; GET /api/tags lists the models that it serves";
        return Err(Rejection::new(Code::NotFound, cause));
    }
    if call.route.is_none() || matches!(own, ollama::Route::Tags | ollama::Route::Ps | ollama::Route::Version) {
        return Ok(call);
    }

    let has_pre_auth = !route.pre_auth.is_empty();
    let bytes_max = service.limits.max_request_bytes as usize;
    let sent = body::decoded(exchange, bytes_max).await?;
    let request = &mut exchange.request;
    let reservation = body::Reserver::of(request).wait_for(sent.len()).await?;
    let convert = move |sent: &[u8]| ollama::Request::read(own, sent, bytes_max, &|asked| without_tag(&route, asked));
    let standard = body::offload(request.owner(), &sent, convert).await?.map_err(|error| match error {
        ollama::Error::Invalid(invalid) => admit::invalid(invalid),
        ollama::Error::TooLarge => Rejection::new(Code::BodyTooLarge, error.to_string()),
    })?;
    request.body = Body::full(buffer::counted(standard.body.into(), reservation)?);
    // A plugin may have left the caller's body there for rules.
    request.buffered = None;
    state.borrow_mut().model = standard.asked;
    state.borrow_mut().unloads = standard.unloads;

    match standard.operation {
        Operation::Chat | Operation::Embeddings => Ok(call),
        // Those plugins have seen a chat, and may be there to refuse completions.
        Operation::Completions if has_pre_auth => {
            let cause = "`raw` and `suffix` aren't served at a Service with PRE_AUTH plugins; use /v1/completions";
            Err(Rejection::new(Code::PromptInvalid, cause))
        }
        Operation::Completions => Ok(begin(request, state, Some(Operation::Completions), "")),
        // Such a name would lead to another path.
        Operation::Models if standard.model.split('/').any(|segment| matches!(segment, "" | "." | "..")) => {
            Err(unknown_model(&standard.model))
        }
        Operation::Models => {
            let name = normalize::listed_name(lister, exchange, &standard.model).await?;
            let rest = format!("/{}", utf8_percent_encode(name.as_ref().unwrap_or(&standard.model), ESCAPED));
            let call = begin(&mut exchange.request, state, Some(Operation::Models), &rest);
            let is_lookup = call.route.as_ref().is_some_and(|route| route.endpoint == Endpoint::ModelsGet);
            if is_lookup { Ok(call) } else { Err(unknown_model(&standard.model)) }
        }
    }
}

/// Clients add `:latest` to a name without a tag. It stays where it may be a part of the name that rules and scopes know.
fn without_tag<'a>(route: &Route, asked: &'a str) -> &'a str {
    let Some(bare) = asked.strip_suffix(":latest") else { return asked };
    let is_written = |name: &str| route.resolve(name).any(|model| *model.entry.name == *name);
    let may_be_at_ollama =
        || route.resolve(asked).any(|model| model.target.known.is_none_or(|known| known.name.starts_with("ollama")));
    if is_written(asked) || !is_written(bare) && may_be_at_ollama() { asked } else { bare }
}

/// Answers the routes that need no provider's list. Clients look a model up before they call it, so any name that could be called
/// is found, also where its provider has no list.
pub(super) fn look_up(cx: ModelContext<'_>, exchange: &Exchange) -> Option<Result<Response, Rejection>> {
    let ModelContext { route, models, recognized, call, .. } = cx;
    let state = call.ollama.as_ref().filter(|state| state.borrow().route != ollama::Route::Tags)?;
    let mut entry = list::page(Protocol::OpenAi, &[]);

    if recognized.endpoint == Endpoint::ModelsGet {
        let name = recognized.model();
        let session = exchange.session().map(AsRef::as_ref);
        let context = octelium_actors::context_of(route, session, None, Now::at(exchange.request.started).unix_nanos);
        let context = Context { model: Some(&Value::string(&name)), ..context };
        let model = models.resolve(&name).find(|model| route.may_serve(model, session, &context));
        let Some(model) = model.filter(|_| access::could_allow(route, session, &context)) else {
            return Some(Err(unknown_model(&name)));
        };
        state.borrow_mut().facts = Some(model.target.describe(&model.sent, route.llm.as_deref()).1);
        entry = list::entry(Protocol::OpenAi, &name);
    }

    let mut response = Response::new(StatusCode::OK);
    response.headers.append(&header::CONTENT_TYPE, &JSON);
    // A cache would take it for the list.
    response.headers.append(&header::CACHE_CONTROL, &HeaderValue::from_static("no-store"));
    Some(Ok(Response { body: Body::full(entry.to_string()), ..response }))
}
