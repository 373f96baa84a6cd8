//! What the playground's script is told, as lines of JSON: the call's `id`, pieces of `text`, for a chat also updates of
//! its `markdown`, and last an `end`.

use http::{StatusCode, header};
use octelium_http::{Body, Response};
use octelium_llm::price;
use octelium_markdown::{Block, Element, Step, Update};
use serde_json::{Value, json};

use super::Ending;
use crate::llm::meter::State;

pub(super) const TOO_LARGE: &str = "The answer is too large for the playground.";
pub(super) const BROKEN_OFF: &str = "The answer broke off.";
const MESSAGE_BYTES_MAX: usize = 2000;
/// Begins the last sentence of many refusals. Pages show the ID themselves.
const HINT: &str = " An administrator sees the reason with";

/// Why a request has failed, for its person. What isn't known is empty.
#[derive(Default)]
pub struct Problem {
    pub message: String,
    /// That of the request's record.
    pub id: String,
    /// The gateway's code.
    pub code: &'static str,
    /// Where the person approves the request, or connects their account.
    pub link: String,
}

impl Problem {
    pub(super) fn new(message: &str) -> Self {
        let message = message.split(HINT).next().unwrap_or_default().trim();
        let mut signs = message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)].chars();
        let mut message: String = signs.next().into_iter().flat_map(char::to_uppercase).chain(signs).collect();
        if !message.ends_with(['.', '!', '?']) {
            message.push('.');
        }
        Self { message, ..Self::default() }
    }

    fn members(&self) -> Value {
        json!({ "id": self.id, "error": self.message, "code": self.code, "link": self.link })
    }

    /// The whole response to a call that has failed so.
    pub fn into_response(self) -> Response {
        response(Body::full(line(&json!({ "end": self.members() }))))
    }
}

/// The message of an error, in any provider's format or in JSON-RPC's.
pub(super) fn error_in(json: &Value) -> Option<&str> {
    ["/error/message", "/0/error/message", "/error", "/message"].iter().find_map(|path| json.pointer(path)?.as_str())
}

fn line(json: &Value) -> String {
    format!("{json}\n")
}

pub(super) fn begin(ending: &Ending) -> String {
    line(&json!({ "id": ending.id.to_string() }))
}

pub(super) fn text(text: &str) -> String {
    if text.is_empty() { String::new() } else { line(&json!({ "text": text })) }
}

/// `markdown.js` of the portal reads it.
pub(super) fn markdown(update: Option<Update<'_>>) -> String {
    let Some(Update { kept, blocks, rest }) = update else { return String::new() };
    let steps = |block: &Block| block.iter().map(step).collect::<Value>();
    let blocks: Value = blocks.iter().map(steps).collect();
    line(&json!({ "markdown": { "kept": kept, "blocks": blocks, "rest": rest } }))
}

fn step(step: &Step) -> Value {
    match step {
        Step::Open(Element::Plain(name)) => json!({ "name": name }),
        Step::Open(Element::List(start)) => json!({ "name": "ol", "start": start }),
        Step::Open(Element::Cell { is_heading, alignment }) => {
            json!({ "name": if *is_heading { "th" } else { "td" }, "alignment": alignment })
        }
        Step::Open(Element::Link(url)) => json!({ "name": "a", "url": url }),
        Step::Text(text) => text.as_str().into(),
        Step::Close => Value::Null,
    }
}

/// The last line. A model's call is settled only once its response's body is dropped.
pub(super) fn end(ending: &Ending, problem: Option<Problem>) -> String {
    let mut end = problem.map_or_else(|| json!({ "id": ending.id.to_string() }), |problem| problem.members());
    if let Some(meter) = ending.protocol.llm().map(|call| call.meter.borrow())
        && let Some(state) = meter.state
    {
        (end["input"], end["output"]) = (meter.usage.input.into(), meter.usage.output.into());
        (end["cost"], end["isEstimated"]) = (meter.cost.map(price::dollars).into(), (state != State::Complete).into());
    }
    line(&json!({ "end": end }))
}

/// It is from the portal's origin, so all of its head is the gateway's own.
pub(super) fn response(body: Body) -> Response {
    let mut response = Response::new(StatusCode::OK);
    response.headers.append_own(&header::CONTENT_TYPE, "application/x-ndjson");
    response.headers.append_own(&header::CACHE_CONTROL, "no-store");
    response.headers.append_own(&header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    response.headers.append_own(&header::CONTENT_SECURITY_POLICY, "default-src 'none'; sandbox");
    Response { body, ..response }
}
