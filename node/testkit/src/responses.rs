//! A provider that stores responses, conversations, items, files and containers. Each key is an account, which knows
//! nothing of the others.
//!
//! Its model answers with every text of a user that the request leads to, and uses 10 tokens of input and 5 of output.
//! A response in the background stays queued until [`Accounts::finish`], or until its stream is resumed.

mod conversations;

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{
    llm::{Gateway, model, with},
    upstream::{Reply, Seen, Upstream, answer},
};

/// All raw IDs and encrypted contents have this in them.
pub const RAW: &str = "c0ffee00";

/// Ends with the test's runtime.
pub struct Accounts {
    pub upstream: Upstream,
    by_key: Arc<Mutex<HashMap<String, Account>>>,
}

#[derive(Default)]
struct Account {
    /// The text that each ID and encrypted content leads to.
    texts: HashMap<String, String>,
    /// Each with its items of input.
    responses: HashMap<String, (Value, Vec<Value>)>,
    /// The status of each background response that isn't completed.
    unfinished: HashMap<String, &'static str>,
    conversations: HashMap<String, conversations::Conversation>,
    number: usize,
    made: usize,
    is_down: bool,
}

/// A status, OpenAI's code and a message.
type Error = (u16, &'static str, String);

impl Accounts {
    pub async fn start() -> Self {
        let by_key = Arc::<Mutex<HashMap<String, Account>>>::default();
        let shared = by_key.clone();
        let upstream = Upstream::start(move |seen| {
            let mut all = shared.lock();
            let new = Account { number: all.len(), ..Account::default() };
            all.entry(key_of(seen)).or_insert(new).respond(seen).unwrap_or_else(|(status, code, message)| {
                let error = json!({ "error": { "type": "invalid_request_error", "code": code, "message": message } });
                answer(&format!("{status} Error"), &[("Content-Type", "application/json")], error.to_string())
            })
        });
        Self { upstream: upstream.await, by_key }
    }

    /// A Service with the accounts `one`, `two` and `claude`, each with a model of its name. `twin` is a second name of `one`.
    /// `both` is balanced over the first two, and so is `codex`, which takes only Responses.
    pub fn service(&self, gateway: &Gateway, name: &str, llm: Value) -> Value {
        let accounts =
            [("one", "openai-key"), ("twin", "openai-key"), ("two", "gemini-key"), ("claude", "anthropic-key")];
        let providers = accounts.map(|(name, secret)| {
            let kind = if name == "claude" { "ANTHROPIC" } else { "OPENAI" };
            json!({ "type": kind, "name": name, "url": self.upstream.url(), "fromSecret": secret })
        });
        let mut models = accounts.map(|(name, _)| model(name, &[name])).to_vec();
        let balanced = [model("both", &["one", "two"]), model("codex", &["one/gpt-5-codex", "two/gpt-5-codex"])];
        models.extend(balanced.map(|model| with(model, json!({ "choose": "WEIGHT" }))));
        gateway.service(name, with(json!({ "providers": providers, "models": models }), llm))
    }

    pub fn last(&self) -> Seen {
        self.upstream.seen().pop().unwrap()
    }

    /// Completes all queued responses.
    pub fn finish(&self) {
        self.by_key.lock().values_mut().for_each(|account| account.unfinished.retain(|_, status| *status != "queued"));
    }

    /// The account of the last request answers 500 from now on.
    pub fn break_last(&self) {
        self.by_key.lock().get_mut(&key_of(&self.last())).unwrap().is_down = true;
    }
}

fn key_of(seen: &Seen) -> String {
    let key = ["authorization", "x-api-key"].into_iter().find_map(|name| seen.header(name));
    key.unwrap_or_default().to_owned()
}

fn whole(body: &Value) -> Reply {
    answer("200 OK", &[("Content-Type", "application/json")], format!("{body:#}"))
}

fn usage() -> Value {
    json!({
        "input_tokens": 10, "output_tokens": 5, "total_tokens": 15,
        "input_tokens_details": { "cached_tokens": 0 }, "output_tokens_details": { "reasoning_tokens": 0 },
    })
}

impl Account {
    fn keep(&mut self, prefix: &str, text: &str) -> String {
        self.made += 1;
        let id = format!("{prefix}{RAW}{:02x}{:040x}", self.number, self.made);
        self.texts.insert(id.clone(), text.to_owned());
        id
    }

    /// The texts that a part of a request has or leads to.
    fn read(&self, key: &str, value: &Value, texts: &mut Vec<String>) -> Result<(), Error> {
        let (status, code) = match (key, value) {
            ("metadata" | "annotations", _) => return Ok(()),
            (_, Value::Array(items)) => return items.iter().try_for_each(|item| self.read(key, item, texts)),
            (_, Value::Object(members)) => {
                return members.iter().try_for_each(|(key, value)| self.read(key, value, texts));
            }
            ("input" | "content" | "text", Value::String(text)) => {
                texts.extend((!text.starts_with("heard")).then(|| text.clone()));
                return Ok(());
            }
            ("previous_response_id", Value::String(_)) => (400, "previous_response_not_found"),
            ("encrypted_content", Value::String(_)) => (400, "invalid_encrypted_content"),
            ("id" | "file_id" | "file_ids" | "container", Value::String(_)) => (404, "not_found"),
            _ => return Ok(()),
        };
        let id = value.as_str().unwrap();
        texts.push(self.texts.get(id).ok_or((status, code, format!("'{id}' not found.")))?.clone());
        Ok(())
    }

    fn respond(&mut self, seen: &Seen) -> Result<Reply, Error> {
        if self.is_down {
            return Err((500, "server_error", "down".to_owned()));
        }
        let (request, mut texts) = (serde_json::from_slice(&seen.body).unwrap_or(Value::Null), Vec::new());
        self.read("", &request, &mut texts)?;
        if let Some(id) = conversations::id_in(&request) {
            let items = json!(self.conversation(id)?.items);
            self.read("", &items, &mut texts)?;
        }
        texts.retain(|text| !text.is_empty());
        texts.sort();
        texts.dedup();
        let (text, (path, query)) = (texts.join(" "), seen.target.split_once('?').unwrap_or((&seen.target, "")));
        Ok(whole(&match path {
            "/v1/responses" if request["stream"] == true => return Ok(stream(&self.create(&request, &text), 0)),
            "/v1/responses" => self.create(&request, &text),
            "/v1/responses/input_tokens" => json!({ "object": "response.input_tokens", "input_tokens": text.len() }),
            "/v1/responses/compact" => json!({
                "id": self.keep("resp_", &text), "object": "response.compaction", "created_at": 1, "usage": usage(),
                "output": [{ "type": "compaction", "id": self.keep("cmp_", &text), "encrypted_content": self.keep("gAAAAA", &text) }],
            }),
            _ if path.starts_with("/v1/conversations") => self.converse(&seen.method, path, query, &request)?,
            "/v1/messages" => self.message(&request, &text),
            _ => return self.stored(&seen.method, path.trim_start_matches("/v1/responses/"), query),
        }))
    }

    fn create(&mut self, request: &Value, text: &str) -> Value {
        let [id, reasoning, encrypted, message, file, container] =
            ["resp_", "rs_", "gAAAAA", "msg_", "cfile_", "cntr_"].map(|prefix| self.keep(prefix, text));
        let citation = json!({
            "type": "container_file_citation", "container_id": container, "file_id": file, "filename": "a.txt",
            "start_index": 0, "end_index": 0,
        });
        let part = json!({ "type": "output_text", "text": format!("heard {text}"), "annotations": [citation] });
        let response = json!({
            "id": id, "object": "response", "created_at": 1, "status": "completed", "model": request["model"], "usage": usage(),
            "previous_response_id": request["previous_response_id"], "metadata": request["metadata"],
            "conversation": conversations::id_in(request).map(|id| json!({ "id": id })),
            "output": [
                { "type": "reasoning", "id": reasoning, "summary": [], "encrypted_content": encrypted },
                { "type": "message", "id": message, "role": "assistant", "status": "completed", "content": [part] },
            ],
        });
        if let Some(id) = conversations::id_in(request) {
            self.add_items(id, &request["input"]).unwrap();
            self.add_items(id, &response["output"]).unwrap();
        }
        let item = |word| {
            let content = [json!({ "type": "input_text", "text": word })];
            json!({ "type": "message", "id": self.keep("msg_", word), "role": "user", "content": content })
        };
        let input = text.split(' ').map(item).collect();
        if request["background"] == true {
            self.unfinished.insert(id.clone(), "queued");
        }
        self.responses.insert(id, (response.clone(), input));
        self.shown(&response)
    }

    fn shown(&self, response: &Value) -> Value {
        let mut shown = response.clone();
        if let Some(status) = self.unfinished.get(response["id"].as_str().unwrap()) {
            (shown["status"], shown["output"], shown["usage"]) = (json!(status), json!([]), Value::Null);
        }
        shown
    }

    fn message(&mut self, request: &Value, text: &str) -> Value {
        let mut message = json!({
            "id": "msg_1", "type": "message", "role": "assistant", "model": request["model"], "stop_reason": "end_turn",
            "content": [{ "type": "text", "text": format!("heard {text}") }], "usage": { "input_tokens": 10, "output_tokens": 5 },
        });
        if request["tools"].is_array() {
            let file = json!({ "type": "code_execution_output", "file_id": self.keep("file_", text) });
            let result = json!({ "type": "code_execution_tool_result", "content": { "content": [file] } });
            message["content"].as_array_mut().unwrap().push(result);
            message["container"] = json!({ "id": self.keep("container_", text) });
        }
        message
    }

    fn stored(&mut self, method: &str, path: &str, query: &str) -> Result<Reply, Error> {
        let (id, action) = path.split_once('/').unwrap_or((path, ""));
        let (response, input) =
            self.responses.get(id).ok_or((404, "not_found", format!("Response with id '{id}' not found.")))?;
        Ok(match (method, action) {
            ("GET", "") if query.contains("stream=true") => {
                let after = query.split('&').find_map(|pair| pair.strip_prefix("starting_after="));
                self.unfinished.remove(id);
                stream(response, after.map_or(0, |after| after.parse::<usize>().unwrap() + 1))
            }
            ("GET", "") => whole(&self.shown(response)),
            ("POST", "cancel") => {
                self.unfinished.entry(id.to_owned()).and_modify(|status| *status = "cancelled");
                whole(&self.shown(response))
            }
            ("GET", "input_items") => {
                let after = query.split('&').find_map(|pair| pair.strip_prefix("after="));
                let at = after.map_or(0, |after| 1 + input.iter().position(|item| item["id"] == after).unwrap());
                let (id, has_more) = (&input[at]["id"], at + 1 < input.len());
                whole(
                    &json!({ "object": "list", "data": [input[at]], "first_id": id, "last_id": id, "has_more": has_more }),
                )
            }
            _ => {
                self.responses.remove(id);
                self.texts.remove(id);
                whole(&json!({ "id": id, "object": "response", "deleted": true }))
            }
        })
    }
}

fn stream(response: &Value, skipped: usize) -> Reply {
    if response["status"] == "queued" {
        let event = json!({ "type": "response.created", "sequence_number": 0, "response": response });
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n";
        return Reply::Bytes(format!("{head}event: response.created\ndata: {event}\n\n").into());
    }
    let (reasoning, message) = (&response["output"][0], &response["output"][1]);
    let of_part = |more| with(json!({ "item_id": message["id"], "output_index": 1, "content_index": 0 }), more);
    let mut events = vec![
        (
            "created",
            json!({ "response": with(response.clone(), json!({ "status": "in_progress", "output": [], "usage": null })) }),
        ),
        ("output_item.added", json!({ "output_index": 0, "item": reasoning })),
        ("output_item.done", json!({ "output_index": 0, "item": reasoning })),
        ("output_item.added", json!({ "output_index": 1, "item": with(message.clone(), json!({ "content": [] })) })),
        ("content_part.added", of_part(json!({ "part": { "type": "output_text", "text": "", "annotations": [] } }))),
    ];
    let words = message["content"][0]["text"].as_str().unwrap().split_inclusive(' ');
    events.extend(words.map(|word| ("output_text.delta", of_part(json!({ "delta": word, "logprobs": [] })))));
    events.push(("output_item.done", json!({ "output_index": 1, "item": message })));
    events.push(("completed", json!({ "response": response })));
    let written = events.into_iter().enumerate().skip(skipped).map(|(number, (kind, event))| {
        let event = with(event, json!({ "type": format!("response.{kind}"), "sequence_number": number }));
        format!("event: response.{kind}\ndata: {event}\n\n")
    });
    answer("200 OK", &[("Content-Type", "text/event-stream")], written.collect::<Vec<_>>().concat())
}
