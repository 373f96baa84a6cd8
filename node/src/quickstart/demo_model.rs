//! The demo model: it repeats the last message, in the APIs of OpenAI (Chat, Responses) and Anthropic (Messages). It
//! does so in JSON or in a tool call if the request demands that. Each word counts as a token.

mod embeddings;
mod sample;

use http::{HeaderValue, Method, StatusCode, header};
use octelium_http::{Body, Request, Response};
use serde_json::{Value, json};

/// The name under which the quickstart's node finds it.
pub const HOST: &str = "demo-model.internal";
const BODY_BYTES_MAX: usize = 32 << 20;
/// It repeats no more of a message.
const ECHO_CHARS_MAX: usize = 2_000;

/// Why it refuses a request.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("the demo model can't make up a value for this schema: it would be too large, or a `$ref` leads nowhere")]
    Schema,
    #[error("`tool_choice` names none of `tools`")]
    Tool,
    #[error("`dimensions` must be from 1 to {}", embeddings::DIMENSIONS_MAX)]
    Dimensions,
    #[error(
        "`input` must be 1 to {} texts, with {} dimensions in all",
        embeddings::INPUTS_MAX,
        embeddings::NUMBERS_MAX
    )]
    Inputs,
}

/// What it says to one request.
struct Echo {
    id: String,
    model: Value,
    created_unix: i64,
    /// Each with the space behind it.
    words: Vec<String>,
    /// The name of the tool whose arguments the words are.
    tool: Option<Value>,
    is_cut: bool,
    input_tokens: usize,
}

pub(crate) async fn respond(request: Request) -> Response {
    let Request { method, target, body, .. } = request;
    let path = target.split('?').next().unwrap_or_default();
    let body = body.collect(BODY_BYTES_MAX).await.ok().and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok());
    let Some(body) = body.filter(|body| method == Method::POST && body.is_object()) else {
        return error(StatusCode::BAD_REQUEST, "the demo model takes a POST with a JSON object");
    };
    answer(path, &body).unwrap_or_else(|refusal| error(StatusCode::BAD_REQUEST, &refusal.to_string()))
}

fn answer(path: &str, body: &Value) -> Result<Response, Error> {
    if path == "/v1/embeddings" {
        return Ok(json_response(StatusCode::OK, &embeddings::answer(body)?));
    }
    let echo = Echo::of(body)?;
    let (whole, events) = match path {
        "/v1/chat/completions" => echo.chat(body["stream_options"]["include_usage"] == true),
        "/v1/responses" => echo.response(),
        "/v1/messages" => echo.message(),
        "/v1/messages/count_tokens" => {
            return Ok(json_response(StatusCode::OK, &json!({"input_tokens": echo.input_tokens})));
        }
        _ => return Ok(error(StatusCode::NOT_FOUND, "the demo model serves chat, responses, messages and embeddings")),
    };
    if body["stream"] != true {
        return Ok(json_response(StatusCode::OK, &whole));
    }
    let mut text = String::new();
    for event in events {
        if let Some(name) = event["type"].as_str() {
            text.push_str(&format!("event: {name}\n"));
        }
        text.push_str(&format!("data: {event}\n\n"));
    }
    if path == "/v1/chat/completions" {
        text.push_str("data: [DONE]\n\n");
    }
    Ok(response(StatusCode::OK, "text/event-stream", text))
}

/// In a form that the SDKs of both providers read.
fn error(status: StatusCode, message: &str) -> Response {
    json_response(status, &json!({"type": "error", "error": {"type": "invalid_request_error", "message": message}}))
}

pub fn json_response(status: StatusCode, body: &Value) -> Response {
    response(status, "application/json", format!("{body}\n"))
}

fn response(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(status);
    response.body = Body::full(body);
    response.headers.insert(&header::CONTENT_TYPE, &HeaderValue::from_static(content_type));
    response
}

/// The text of a message, of its parts, or of a list of either.
fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(parts) => parts.iter().map(text_of).collect::<Vec<_>>().join(" "),
        Value::Object(part) => {
            ["content", "text", "output"].iter().find_map(|name| part.get(*name)).map(text_of).unwrap_or_default()
        }
        _ => String::new(),
    }
}

/// `base` with the members of `more`.
fn with(base: &Value, more: Value) -> Value {
    let mut all = base.clone();
    if let (Value::Object(all), Value::Object(more)) = (&mut all, more) {
        all.extend(more);
    }
    all
}

/// The tool that the request forces it to call. Of several it takes the last, where frameworks put the one that ends a run.
fn forced_tool(request: &Value) -> Result<Option<&Value>, Error> {
    let choice = &request["tool_choice"];
    let name = choice.get("function").unwrap_or(choice).get("name");
    if name.is_none() && choice != "required" && choice["type"] != "any" {
        return Ok(None);
    }
    let mut tools = request["tools"].as_array().into_iter().flatten().map(|tool| tool.get("function").unwrap_or(tool));
    let found = tools.rfind(|tool| tool.get("name").is_some_and(|own| name.is_none_or(|name| name == own)));
    found.map(Some).ok_or(Error::Tool)
}

/// The tool that a message like "Call get_weather for Paris" names.
fn named_tool<'a>(request: &'a Value, said: &str) -> Option<&'a Value> {
    let name = said.trim_start().strip_prefix("Call ")?.split([' ', '.']).next()?;
    let choice = &request["tool_choice"];
    let tools = request["tools"].as_array().filter(|_| choice != "none" && choice["type"] != "none")?;
    tools.iter().map(|tool| tool.get("function").unwrap_or(tool)).find(|tool| tool["name"] == name)
}

/// `text` as the arguments of `tool`, or in the format that the request asks for.
fn formatted(request: &Value, tool: Option<&Value>, text: String) -> Result<String, Error> {
    let places = ["/response_format", "/text/format", "/output_config/format", "/output_format"];
    let schema = match (tool, places.iter().find_map(|place| request.pointer(place))) {
        (Some(tool), _) => tool.get("parameters").unwrap_or(&tool["input_schema"]),
        (_, Some(format)) if format["type"] == "json_schema" => &format.get("json_schema").unwrap_or(format)["schema"],
        (_, Some(format)) if format["type"] == "json_object" => return Ok(json!({"text": text}).to_string()),
        _ => return Ok(text),
    };
    Ok(sample::of(schema, &text).ok_or(Error::Schema)?.to_string())
}

/// Each API has a method that returns the whole answer, and the events of its stream.
impl Echo {
    fn of(request: &Value) -> Result<Self, Error> {
        let input = request.get("messages").unwrap_or(&request["input"]);
        let last = input.as_array().and_then(|messages| messages.last()).unwrap_or(input);
        let said: String = text_of(last).chars().take(ECHO_CHARS_MAX).collect();
        let tool = forced_tool(request)?.or_else(|| named_tool(request, &said));
        let text = formatted(request, tool, format!("You said: {}", said.trim()))?;
        let mut words: Vec<_> = text.split_inclusive(' ').map(str::to_owned).collect();
        let maxima = ["max_tokens", "max_completion_tokens", "max_output_tokens"];
        let max = maxima.iter().filter_map(|name| usize::try_from(request[name].as_u64()?).ok()).min();
        let is_cut = max.is_some_and(|max| max < words.len());
        words.truncate(max.unwrap_or(usize::MAX));
        Ok(Self {
            id: uuid::Uuid::new_v4().simple().to_string(),
            model: request["model"].clone(),
            created_unix: octelium_proxy::Now::read().unix,
            words,
            tool: tool.map(|tool| tool["name"].clone()),
            is_cut,
            input_tokens: text_of(input).split_whitespace().count().max(1),
        })
    }

    /// Which of an API's reasons to stop applies.
    fn reason(&self, cut: &'static str, tool: &'static str, done: &'static str) -> &'static str {
        match self.tool {
            _ if self.is_cut => cut,
            Some(_) => tool,
            None => done,
        }
    }

    fn chat(&self, streams_usage: bool) -> (Value, Vec<Value>) {
        let (input, output) = (self.input_tokens, self.words.len());
        let usage = json!({"prompt_tokens": input, "completion_tokens": output, "total_tokens": input + output});
        let reason = self.reason("length", "tool_calls", "stop");
        let head = json!({
            "id": format!("chatcmpl-{}", self.id),
            "object": "chat.completion.chunk",
            "created": self.created_unix,
            "model": self.model,
        });
        let chunk = |delta: Value, reason: Option<&str>| {
            with(&head, json!({"choices": [{"index": 0, "delta": delta, "finish_reason": reason}]}))
        };
        let mut events = vec![chunk(json!({"role": "assistant", "content": ""}), None)];
        let message = if let Some(name) = &self.tool {
            let function = json!({"name": name, "arguments": self.words.concat()});
            let call = json!({"id": format!("call_{}", self.id), "type": "function", "function": function});
            events.push(chunk(json!({"tool_calls": [with(&call, json!({"index": 0}))]}), None));
            json!({"role": "assistant", "content": null, "tool_calls": [call]})
        } else {
            events.extend(self.words.iter().map(|word| chunk(json!({"content": word}), None)));
            json!({"role": "assistant", "content": self.words.concat()})
        };
        events.push(chunk(json!({}), Some(reason)));
        events.extend(streams_usage.then(|| with(&head, json!({"choices": [], "usage": usage}))));
        let choices = json!([{"index": 0, "message": message, "finish_reason": reason}]);
        (with(&head, json!({"object": "chat.completion", "choices": choices, "usage": usage})), events)
    }

    fn response(&self) -> (Value, Vec<Value>) {
        let (input, output) = (self.input_tokens, self.words.len());
        let status = if self.is_cut { "incomplete" } else { "completed" };
        let begun = json!({
            "id": format!("resp_{}", self.id),
            "object": "response",
            "created_at": self.created_unix,
            "model": self.model,
            "status": "in_progress",
            "output": [],
            "parallel_tool_calls": false,
            "tool_choice": "auto",
            "tools": [],
        });
        let (empty, content, deltas) = self.tool.as_ref().map_or_else(|| self.text_item(), |name| self.call_item(name));
        let item = with(&with(&empty, content), json!({"status": status}));
        let usage = json!({
            "input_tokens": input,
            "input_tokens_details": {"cached_tokens": 0, "cache_write_tokens": 0},
            "output_tokens": output,
            "output_tokens_details": {"reasoning_tokens": 0},
            "total_tokens": input + output,
        });
        let details = self.is_cut.then(|| json!({"reason": "max_output_tokens"}));
        let whole =
            with(&begun, json!({"status": status, "incomplete_details": details, "output": [item], "usage": usage}));
        let mut events = vec![
            json!({"type": "response.created", "response": begun}),
            json!({"type": "response.output_item.added", "output_index": 0, "item": empty}),
        ];
        events.extend(deltas.iter().map(|event| with(event, json!({"item_id": item["id"], "output_index": 0}))));
        events.extend([
            json!({"type": "response.output_item.done", "output_index": 0, "item": item}),
            json!({"type": format!("response.{status}"), "response": whole}),
        ]);
        let numbered = events.iter().enumerate().map(|(number, event)| with(event, json!({"sequence_number": number})));
        (whole, numbered.collect())
    }

    /// An item of Responses as it begins, what it has in the end, and the events in between.
    fn text_item(&self) -> (Value, Value, Vec<Value>) {
        let (id, text) = (format!("msg_{}", self.id), self.words.concat());
        let part = |text: &str| json!({"type": "output_text", "text": text, "annotations": []});
        let delta =
            |word| json!({"type": "response.output_text.delta", "content_index": 0, "delta": word, "logprobs": []});
        let mut events = vec![json!({"type": "response.content_part.added", "content_index": 0, "part": part("")})];
        events.extend(self.words.iter().map(delta));
        events.extend([
            json!({"type": "response.output_text.done", "content_index": 0, "text": text, "logprobs": []}),
            json!({"type": "response.content_part.done", "content_index": 0, "part": part(&text)}),
        ]);
        let empty = json!({"id": id, "type": "message", "role": "assistant", "status": "in_progress", "content": []});
        (empty, json!({"content": [part(&text)]}), events)
    }

    /// The same for a tool call.
    fn call_item(&self, name: &Value) -> (Value, Value, Vec<Value>) {
        let arguments = self.words.concat();
        let empty = json!({
            "id": format!("fc_{}", self.id),
            "call_id": format!("call_{}", self.id),
            "type": "function_call",
            "status": "in_progress",
            "name": name,
            "arguments": "",
        });
        let events = vec![
            json!({"type": "response.function_call_arguments.delta", "delta": arguments}),
            json!({"type": "response.function_call_arguments.done", "name": name, "arguments": arguments}),
        ];
        (empty, json!({"arguments": arguments}), events)
    }

    fn message(&self) -> (Value, Vec<Value>) {
        let usage = |output: usize| json!({"input_tokens": self.input_tokens, "output_tokens": output});
        let end = json!({"stop_reason": self.reason("max_tokens", "tool_use", "end_turn"), "stop_sequence": null});
        let begun = json!({
            "id": format!("msg_{}", self.id),
            "type": "message",
            "role": "assistant",
            "model": self.model,
            "content": [],
            "stop_reason": null,
            "stop_sequence": null,
            "usage": usage(0),
        });
        let text = self.words.concat();
        let (empty, content, kind, member) = match &self.tool {
            Some(name) => (
                json!({"type": "tool_use", "id": format!("toolu_{}", self.id), "name": name, "input": {}}),
                json!({"input": text.parse().unwrap_or(json!({}))}),
                "input_json_delta",
                "partial_json",
            ),
            None => (json!({"type": "text", "text": ""}), json!({"text": text}), "text_delta", "text"),
        };
        let mut events = vec![
            json!({"type": "message_start", "message": begun}),
            json!({"type": "content_block_start", "index": 0, "content_block": empty}),
        ];
        let delta = |word| json!({"type": "content_block_delta", "index": 0, "delta": {"type": kind, member: word}});
        events.extend(self.words.iter().map(delta));
        events.extend([
            json!({"type": "content_block_stop", "index": 0}),
            json!({"type": "message_delta", "delta": end, "usage": usage(self.words.len())}),
            json!({"type": "message_stop"}),
        ]);
        let content = json!({"content": [with(&empty, content)], "usage": usage(self.words.len())});
        (with(&with(&begun, end), content), events)
    }
}
