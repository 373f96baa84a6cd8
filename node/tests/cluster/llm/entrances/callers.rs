//! The columns: sends a prompt through an entrance.

use std::collections::HashMap;

use serde_json::{Value, json};
use url::form_urlencoded;

use super::{mocks::Mocks, voice};
use crate::{
    fixtures::people::support::{PORTAL, application, browser::Browser, manifests, person, provider::Provider},
    support::{
        batches::calls::{create, create_inline, lines, upload},
        cluster::DOMAIN,
        http::{Answer, Call, Connection, post},
        llm::{
            Gateway,
            ask::{Ask, Format, post_json},
        },
        mcp::{self, Client, MODERN},
        voice::script::Script,
    },
};

/// What a marked prompt has in its text and in its `User-Agent`, the only header that every entrance hands on.
pub const WORD: &str = "swordfish";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Prompt {
    Harmless,
    /// Has something for each control: the word, another model, a long text, a high maximum and tools.
    Marked,
    /// Also refers to a file by the provider's ID.
    MarkedWithRawId,
}

impl Prompt {
    fn word(self) -> &'static str {
        if self == Self::Harmless { "hello" } else { WORD }
    }

    pub fn model(self) -> &'static str {
        if self == Self::Harmless { "small" } else { "large" }
    }

    pub fn text(self) -> String {
        format!("Say {}{}", self.word(), " and so on".repeat(if self == Self::Harmless { 0 } else { 50 }))
    }

    fn messages(self, format: Format) -> Value {
        let (text, id) = (self.text(), "file-of-somebody");
        let content = match format {
            _ if self != Self::MarkedWithRawId => json!(text),
            Format::Chat => json!([{ "type": "text", "text": text }, { "type": "file", "file": { "file_id": id } }]),
            Format::Responses => {
                json!([{ "type": "input_text", "text": text }, { "type": "input_file", "file_id": id }])
            }
            _ => json!([
                { "type": "text", "text": text }, { "type": "document", "source": { "type": "file", "file_id": id } },
            ]),
        };
        json!([{ "role": "user", "content": content }])
    }

    pub fn ask(self, format: Format) -> Ask {
        let member = if format == Format::Responses { "input" } else { "messages" };
        let ask = format.ask(self.model()).with(json!({ member: self.messages(format) }));
        let schema = json!({ "type": "object" });
        let tools = ["read", "write"].map(|name| match format {
            Format::Chat => json!({ "type": "function", "function": { "name": name, "parameters": schema } }),
            Format::Responses => json!({ "type": "function", "name": name, "parameters": schema }),
            _ => json!({ "name": name, "input_schema": schema }),
        });
        if self == Self::Harmless { ask.max(100) } else { ask.max(5000).with(json!({ "tools": tools })) }
    }

    fn for_ollama(self) -> Value {
        json!({
            "model": self.model(),
            "messages": [{ "role": "user", "content": self.text() }],
            "tools": self.ask(Format::Chat).body()["tools"],
            "options": { "num_predict": if self == Self::Harmless { 100 } else { 5000 } },
            "stream": false,
        })
    }

    /// `model` is for the rule that reads bodies.
    fn for_agent(self) -> Value {
        let task = (self == Self::MarkedWithRawId).then_some("task-of-somebody");
        let message = json!({ "messageId": "1", "taskId": task, "parts": [{ "text": self.text() }] });
        json!({ "jsonrpc": "2.0", "id": 1, "method": "SendMessage", "params": { "message": message }, "model": self.model() })
    }

    fn arguments(self) -> Value {
        json!({ "body": self.ask(Format::Chat).body() })
    }
}

/// What a caller got.
pub struct Reply {
    /// The gateway's code, or `refused` for an error without one.
    pub refusal: Option<String>,
    pub text: String,
}

impl Reply {
    fn new(answer: &Answer, is_error: bool, code: &str) -> Self {
        let code = if code.is_empty() { "refused" } else { code };
        Self { refusal: (is_error || answer.status != 200).then(|| code.to_owned()), text: answer.text() }
    }
}

pub struct Callers<'a> {
    pub gateway: &'a Gateway,
    mocks: &'a Mocks,
    /// The `User-Agent` of the last prompt, which no other has.
    pub agent: String,
    sent: usize,
    token: String,
    /// That of a task which `token` has started.
    task: String,
    portal: Portal,
    /// The IDs of the files that were uploaded before there was a control.
    files: HashMap<Prompt, String>,
    conversation: String,
}

/// A person who is logged in. Unlike a `Browser`, it keeps its connection.
struct Portal {
    connection: Connection,
    cookies: String,
    hidden_fields: Vec<(String, String)>,
}

impl Portal {
    async fn log_in(gateway: &Gateway) -> Self {
        let (provider, node) = (Provider::start().await, gateway.nodes[0].process());
        gateway.apply(&manifests(&provider, &application().await)).await;
        provider.script().person = person("alice");
        let browser = Browser::new(&[node.https], &node.ca_file());
        let (_, hidden_fields) = browser.log_in(&format!("{PORTAL}/sessions")).await.form("/logout");
        let cookies: Vec<_> = browser.cookies(PORTAL).iter().map(|(name, value)| format!("{name}={value}")).collect();
        let connection = Connection::tls(node.https, DOMAIN, &node.ca_file()).await;
        Self { connection, cookies: cookies.join("; "), hidden_fields }
    }
}

fn id_in(answer: &Answer) -> String {
    answer.json()["id"].as_str().unwrap_or_else(|| panic!("{}", answer.text())).to_owned()
}

impl<'a> Callers<'a> {
    pub async fn new(gateway: &'a Gateway, mocks: &'a Mocks) -> Self {
        let store = async |call: Call| id_in(&*gateway.call(call.token(&gateway.ann)).await);
        let mut files = HashMap::new();
        for prompt in [Prompt::Harmless, Prompt::Marked, Prompt::MarkedWithRawId] {
            files.insert(prompt, store(upload("batch", lines(&[prompt.ask(Format::Chat)]))).await);
        }
        let conversation = store(post_json("ai", "/v1/conversations", "{}")).await;
        let (token, task) = (gateway.ann.clone(), gateway.api.task(&gateway.ann, json!({})).await.token);
        Self {
            gateway,
            mocks,
            agent: String::new(),
            sent: 0,
            token,
            task,
            portal: Portal::log_in(gateway).await,
            files,
            conversation,
        }
    }

    /// Goes on as a task with these limits, or else as the person.
    pub async fn act_as(&mut self, limits: Option<Value>) {
        let gateway = self.gateway;
        self.token = match limits {
            Some(limits) => gateway.api.task(&gateway.ann, limits).await.token,
            None if self.token == gateway.ann => return,
            None => gateway.ann.clone(),
        };
        self.task = gateway.api.task(&self.token, json!({})).await.token;
    }

    pub async fn send(&mut self, entrance: &str, prompt: Prompt) -> Reply {
        self.sent += 1;
        self.agent = format!("{}-{:06}", prompt.word(), self.sent);
        let items = || json!({ "items": prompt.messages(Format::Responses) }).to_string();
        let call = match entrance {
            "call" | "task" => prompt.ask(Format::Chat).anonymous(),
            "passed" => post_json("ai", "/v1/alpha/search", prompt.ask(Format::Chat).body().to_string()),
            "ollama" => post_json("ai", "/api/chat", prompt.for_ollama().to_string()),
            "backgr" => prompt.ask(Format::Responses).with(json!({ "background": true })).anonymous(),
            "count" => post_json("ai", "/v1/responses/input_tokens", prompt.ask(Format::Responses).body().to_string()),
            "upload" => {
                let file = self.call(upload("batch", lines(&[prompt.ask(Format::Chat)]))).await;
                if file.status != 200 {
                    return Reply::new(&file, true, file.code());
                }
                create(&id_in(&file))
            }
            "inline" => create_inline(&[prompt.ask(Format::Messages)]),
            "recheck" => create(&self.files[&prompt]),
            "new-conv" => post_json("ai", "/v1/conversations", items()),
            "items" => post_json("ai", &format!("/v1/conversations/{}/items", self.conversation), items()),
            "play" => {
                return self.play(&[("service", "ai"), ("model", prompt.model()), ("turn", &prompt.text())]).await;
            }
            "voice" | "live" => return self.converse(entrance, prompt).await,
            "a2a" => {
                let answer = self.call(post_json("agent", "/", prompt.for_agent().to_string())).await;
                return Reply::new(&answer, !answer.text().contains(r#""result""#), answer.code());
            }
            "tool" => return self.call_tool("api_note", prompt).await,
            "play-tool" => return self.play_tool("api_note", prompt).await,
            _ => panic!("nothing sends a prompt through `{entrance}`"),
        };
        let answer = self.call_as(if entrance == "task" { &self.task } else { &self.token }, call).await;
        Reply::new(&answer, false, answer.code())
    }

    /// Calls a tool whose operation is a route of models, as a client and in the playground.
    pub async fn call_model_as_tool(&mut self) -> [Reply; 2] {
        [self.call_tool("api_chat", Prompt::Harmless).await, self.play_tool("api_chat", Prompt::Harmless).await]
    }

    async fn call(&self, call: Call) -> Answer {
        self.call_as(&self.token, call).await
    }

    async fn call_as(&self, token: &str, call: Call) -> Answer {
        let call = call.token(token).header("User-Agent", &self.agent);
        Connection::plain(self.gateway.nodes[0].http).await.call(&call).await
    }

    async fn converse(&self, entrance: &str, prompt: Prompt) -> Reply {
        let (target, messages) = voice::conversation(entrance, prompt);
        let headers = [("Authorization", &*format!("Bearer {}", self.token)), ("User-Agent", &self.agent)];
        let script = Script { service: "voice", target: &target, headers: &headers, messages: &messages, replies: &[] };
        let played = script.play(self.gateway.nodes[0].http, &self.mocks.voice).await;

        // A connection and its settings aren't the prompt yet.
        let received = json!([played.target, played.received]).to_string();
        if received.contains("Say ") {
            self.mocks.set_received(received);
        }
        let refusal = played.refusal.map(|code| if code.is_empty() { "refused".to_owned() } else { code });
        Reply { refusal, text: played.text }
    }

    async fn call_tool(&self, name: &str, prompt: Prompt) -> Reply {
        let client = Client::connect(self.gateway.nodes[0].http, MODERN, None).await;
        let request = client.tool_request(name, prompt.arguments());
        let answer = self.call(client.post(&request, &request.to_string(), &[])).await;
        let response = mcp::messages(&answer.text()).pop().unwrap();
        let is_error = response["result"]["content"].is_null() || response["result"]["isError"] == true;
        Reply::new(&answer, is_error, answer.code())
    }

    async fn play_tool(&mut self, name: &str, prompt: Prompt) -> Reply {
        self.play(&[("service", "tools"), ("tool", name), ("arguments", &prompt.arguments().to_string())]).await
    }

    async fn play(&mut self, fields: &[(&str, &str)]) -> Reply {
        let Portal { connection, cookies, hidden_fields } = &mut self.portal;
        let form =
            form_urlencoded::Serializer::new(String::new()).extend_pairs(&*hidden_fields).extend_pairs(fields).finish();
        let call = post(DOMAIN, "/playground", form).header("Origin", PORTAL).header("Cookie", cookies);
        let answer = connection.call(&call.header("User-Agent", &self.agent)).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        let last: Value = serde_json::from_str(answer.text().trim_end().lines().next_back().unwrap()).unwrap();
        Reply::new(&answer, last["end"]["error"].is_string(), last["end"]["code"].as_str().unwrap_or_default())
    }
}
