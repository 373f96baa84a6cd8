//! Lists a Service's models, and streams a chat with one, in a protocol that the Service serves.

use std::{
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{HeaderName, Method};
use octelium_actors::{
    access, context_of,
    router::{Access, EffectiveConfig},
};
use octelium_http::{Body, BodyError, Headers, Response, Source};
use octelium_llm::{Framing, Position, Protocol};
use octelium_markdown::Document;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::{Ending, Place, Problem, RESPONSE_BYTES_MAX, Visitor, report};
use crate::{Now, decision::configure};

/// Anthropic's API needs a maximum.
const OUTPUT_TOKENS: u64 = 4096;
const EVENT_BYTES_MAX: usize = 1 << 20;
/// Keeps a model's name within one segment of a path.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

pub struct Chat {
    pub model: String,
    /// May be empty.
    pub system: String,
    /// The person's and the model's, in turn.
    pub turns: Vec<String>,
}

impl Chat {
    /// The target and the body of a request for a stream.
    fn request(&self, protocol: Protocol, output_max: u64) -> (String, Value) {
        let turns = |other: &'static str, message: fn(&str, &str) -> Value| -> Vec<Value> {
            self.turns.iter().zip(["user", other].into_iter().cycle()).map(|(text, role)| message(role, text)).collect()
        };
        let plain: fn(&str, &str) -> Value = |role, text| json!({ "role": role, "content": text });
        let (model, system) = (&self.model, Some(&self.system).filter(|text| !text.is_empty()));
        let segment = utf8_percent_encode(model, SEGMENT);
        let (target, mut body, system) = match protocol {
            Protocol::OpenAi => {
                let messages: Vec<_> =
                    system.map(|text| plain("system", text)).into_iter().chain(turns("assistant", plain)).collect();
                (
                    "/v1/chat/completions".to_owned(),
                    json!({ "model": model, "messages": messages, "stream": true }),
                    None,
                )
            }
            Protocol::Anthropic => (
                "/v1/messages".to_owned(),
                json!({ "model": model, "messages": turns("assistant", plain), "stream": true, "max_tokens": output_max }),
                system.map(|text| ("system", json!(text))),
            ),
            Protocol::Gemini => {
                let contents = turns("model", |role, text| json!({ "role": role, "parts": [{ "text": text }] }));
                (
                    format!("/v1beta/models/{segment}:streamGenerateContent?alt=sse"),
                    json!({ "contents": contents }),
                    system.map(|text| ("systemInstruction", json!({ "parts": [{ "text": text }] }))),
                )
            }
            Protocol::Bedrock => {
                let messages = turns("assistant", |role, text| json!({ "role": role, "content": [{ "text": text }] }));
                (
                    format!("/model/{segment}/converse-stream"),
                    json!({ "messages": messages }),
                    system.map(|text| ("system", json!([{ "text": text }]))),
                )
            }
        };
        if let Some((name, system)) = system {
            body[name] = system;
        }
        (target, body)
    }
}

fn headers(protocol: Protocol) -> Headers {
    let mut headers = Headers::new();
    if protocol == Protocol::Anthropic {
        headers.append_own(&HeaderName::from_static("anthropic-version"), octelium_translate::ANTHROPIC_VERSION);
    }
    headers
}

/// What the model says in an event or in a whole response, in any protocol, without its thoughts.
fn text_in(json: &Value) -> String {
    const TEXTS: [&str; 4] =
        ["/choices/0/delta/content", "/choices/0/delta/refusal", "/choices/0/message/content", "/delta/text"];
    const BLOCKS: [&str; 3] = ["/candidates/0/content/parts", "/content", "/output/message/content"];
    let blocks = BLOCKS.iter().filter_map(|path| json.pointer(path)?.as_array()).flatten();
    let said = blocks.filter(|block| block["thought"] != true).filter_map(|block| block["text"].as_str());
    TEXTS.iter().filter_map(|path| json.pointer(path)?.as_str()).chain(said).collect()
}

impl Visitor<'_> {
    /// Every model can be reached in OpenAI's, unless the Service allows only another.
    fn protocol(&self) -> Protocol {
        self.route.llm.as_ref().and_then(|service| service.protocol).unwrap_or(Protocol::OpenAi)
    }

    /// The names in the Service's own list, and the configuration that has served it.
    ///
    /// # Errors
    /// If the Service refuses the request.
    pub async fn models(&self) -> Result<(Vec<String>, Option<Arc<EffectiveConfig>>), Problem> {
        let protocol = self.protocol();
        let (target, list, name, prefix) = match protocol {
            Protocol::OpenAi | Protocol::Anthropic => ("/v1/models", "data", "id", ""),
            Protocol::Gemini => ("/v1beta/models", "models", "name", "models/"),
            Protocol::Bedrock => return Ok(self.written_models()),
        };
        let (response, ending) = self.send(Method::GET, target, &headers(protocol), None).await;
        let json = self.read(response, &ending).await?;
        let entries = json[list].as_array().into_iter().flatten();
        let names = entries.filter_map(|entry| Some(entry[name].as_str()?.strip_prefix(prefix)?.to_owned()));
        Ok((names.collect(), ending.config))
    }

    /// Bedrock's API has no list. These are the written names that policies could allow.
    fn written_models(&self) -> (Vec<String>, Option<Arc<EffectiveConfig>>) {
        let route = &*self.route;
        let session = (route.access == Access::Session).then_some(&*self.caller.session);
        let context = context_of(route, session, None, Now::read().unix_nanos);
        let config = configure::choose(route, &context, &self.proxy.generated_configs).ok().flatten();
        let is_allowed = |name: &String| {
            let model = octelium_policy::Value::string(name);
            access::could_allow(route, session, &octelium_policy::Context { model: Some(&model), ..context })
        };
        let written = config.iter().flat_map(|config| &config.models).flat_map(|models| &models.routes);
        let names = written.filter(|model| model.prefix().is_none()).map(|model| model.name.to_string());
        let names = names.filter(is_allowed).collect();
        (names, config)
    }

    /// The response for the browser. Dropping it ends the call.
    pub async fn chat(self, chat: &Chat) -> Response {
        let protocol = self.protocol();
        let limit = self.route.llm.as_ref().and_then(|service| service.output_max());
        let (target, body) = chat.request(protocol, limit.unwrap_or(u64::MAX).min(OUTPUT_TOKENS));
        let (response, ending) = self.send(Method::POST, &target, &headers(protocol), Some(&body)).await;
        if !(response.status.is_success() && response.headers.is_live()) {
            let lines = match self.read(response, &ending).await {
                Ok(json) => {
                    let text = text_in(&json);
                    let markdown = report::markdown(Document::default().push(&text));
                    [report::text(&text), markdown, report::end(&ending, None)].concat()
                }
                Err(problem) => report::end(&ending, Some(problem)),
            };
            return report::response(Body::full(lines));
        }
        let framing = if protocol == Protocol::Bedrock { Framing::EventStream } else { Framing::Sse };
        report::response(Body::from_source(Stream {
            lines: report::begin(&ending),
            body: Some(response.body),
            framing,
            position: Position::start(framing),
            event: Vec::new(),
            text_bytes: 0,
            document: Document::default(),
            error: None,
            ending,
            _place: self.place,
        }))
    }
}

/// Turns a model's events into lines for the browser.
struct Stream {
    /// Those that wait to be sent.
    lines: String,
    /// `None` after its end.
    body: Option<Body>,
    framing: Framing,
    position: Position,
    /// What has arrived of the next event.
    event: Vec<u8>,
    text_bytes: usize,
    document: Document,
    /// That of the first event which has one.
    error: Option<String>,
    ending: Ending,
    _place: Place,
}

impl Stream {
    fn read(&mut self, mut piece: &[u8]) {
        while let Some(length) = self.position.advance(piece) {
            self.event.extend_from_slice(&piece[..length]);
            piece = &piece[length..];
            let json: Value = serde_json::from_slice(&self.framing.data(&self.event).1).unwrap_or_default();
            let text = text_in(&json);
            self.text_bytes += text.len();
            self.lines += &report::text(&text);
            self.lines += &report::markdown(self.document.push(&text));
            self.error = self.error.take().or_else(|| report::error_in(&json).map(str::to_owned));
            self.event.clear();
            self.position = Position::start(self.framing);
        }
        self.event.extend_from_slice(piece);
        if self.event.len() > EVENT_BYTES_MAX || self.text_bytes > RESPONSE_BYTES_MAX {
            self.end(Some(report::TOO_LARGE));
        }
    }

    fn end(&mut self, fault: Option<&str>) {
        // This settles the call.
        self.body = None;
        self.lines += &report::markdown(self.document.flush());
        let message = self.error.as_deref().or(fault).or_else(|| self.ending.failure().map(|_| ""));
        self.lines += &report::end(&self.ending, message.map(|message| self.ending.problem(message)));
    }
}

impl Source for Stream {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if self.lines.is_empty() {
            let Some(body) = &mut self.body else { return Poll::Ready(None) };
            match ready!(body.poll_next(cx)) {
                Some(Ok(piece)) => self.read(&piece),
                Some(Err(_)) => self.end(Some(report::BROKEN_OFF)),
                None => self.end(None),
            }
        }
        // An empty line keeps the connection busy while the model thinks.
        let lines = std::mem::take(&mut self.lines);
        Poll::Ready(Some(Ok(if lines.is_empty() { Bytes::from_static(b"\n") } else { lines.into() })))
    }

    fn stalled(&mut self) {
        self.body.iter_mut().for_each(Body::stalled);
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.body.as_mut().map_or(Ok(()), |body| body.poll_progress(cx))
    }
}
