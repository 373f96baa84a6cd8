//! Code that calls a Service when it is pasted. It reads the key from `GW_KEY`. A provider chooses the names of models, so none of
//! them may become code.
//!
//! The settings of coding agents are those of `docs/src/coding-agents.md`.

use octelium_actors::router::{Access, Route};
use octelium_api::{
    control::{OfferedModel, offered_model::Mode as ModelMode},
    core::service::spec::Mode,
};
use octelium_mcp::{Version, meta};
use octelium_openapi::visible;
use serde_json::{Value, json};
use url::form_urlencoded::byte_serialize;

use super::{Address, Protocol};

const BEARER: &str = "Authorization: Bearer";

pub struct Snippet {
    pub id: &'static str,
    pub title: &'static str,
    /// What to do with it.
    pub hint: &'static str,
    pub code: String,
}

/// Whether a page shows the name as it is, so that what is copied is what was read.
pub fn can_name(model: &str) -> bool {
    !model.contains(['\n', '\t']) && visible(model) == model
}

/// One word of a shell, for a text without invisible characters.
pub fn quoted(text: &str) -> String {
    let mut word = String::from("'");
    let mut signs = text.chars().peekable();
    while let Some(sign) = signs.next() {
        match (sign, signs.peek()) {
            // To fish, such a backslash would be an escape even within quotes.
            ('\'', _) | ('\\', None | Some('\\' | '\'')) => word.extend(['\'', '\\', sign, '\'']),
            _ => word.push(sign),
        }
    }
    word + "'"
}

/// The model that is `asked` for, or else the first that is known to chat.
pub fn example<'a>(models: &'a [OfferedModel], asked: &str) -> Option<&'a OfferedModel> {
    let usable = models.iter().filter(|model| model.mode() != ModelMode::Other && can_name(&model.name));
    usable.min_by_key(|model| (model.name != asked, model.mode() == ModelMode::Embedding, model.price.is_none()))
}

/// A string of JSON, which Python, JavaScript and TOML read alike.
fn string(text: &str) -> String {
    Value::from(text).to_string()
}

fn pretty(json: &Value) -> String {
    format!("{json:#}")
}

/// `list` says whether they are for `models`, for `tools`, or else for an A2A agent or a plain API.
pub fn of(route: &Route, address: &Address, list: &str, model: Option<&OfferedModel>) -> Vec<Snippet> {
    let writer = Writer { route, address, has_key: route.access == Access::Session };
    match (list, &address.mcp, &address.api) {
        ("models", ..) => {
            let name = model.map_or("MODEL", |model| &model.name);
            let embeds = model.is_some_and(|model| model.mode() == ModelMode::Embedding);
            let agents = if embeds { Vec::new() } else { writer.agents(name) };
            writer.sdks(name, embeds).into_iter().chain(agents).collect()
        }
        (_, Some(url), _) => writer.mcp_clients(url),
        (.., Some(url)) if route.a2a.is_some() => writer.a2a_clients(url),
        (.., Some(url)) if route.mode != Mode::Grpc && route.openapi.is_none() => {
            vec![writer.curl(&format!("{url}/"), &[], None)]
        }
        _ => Vec::new(),
    }
}

struct Writer<'a> {
    route: &'a Route,
    address: &'a Address,
    has_key: bool,
}

impl Writer<'_> {
    /// Clients of models insist on a key, also where the Service needs none.
    fn key(&self, variable: &'static str) -> &'static str {
        if self.has_key { variable } else { r#""none""# }
    }

    fn speaks(&self, protocol: Protocol) -> bool {
        self.address.protocols.contains(&protocol)
    }

    fn curl(&self, url: &str, headers: &[&str], body: Option<Value>) -> Snippet {
        let mut parts = vec![format!("curl {}", quoted(url))];
        parts.extend(self.has_key.then(|| format!(r#"-H "{BEARER} $GW_KEY""#)));
        let of_body = body.as_ref().map(|_| &"Content-Type: application/json");
        parts.extend(headers.iter().chain(of_body).map(|header| format!("-H {}", quoted(header))));
        parts.extend(body.map(|body| format!("-d {}", quoted(&body.to_string()))));
        Snippet { id: "curl", title: "curl", hint: "", code: parts.join(" \\\n  ") }
    }

    fn curl_to_model(&self, protocol: Protocol, model: &str, embeds: bool) -> Snippet {
        let segment = byte_serialize(model.as_bytes()).collect::<String>().replace('+', "%20");
        let (messages, parts) = (json!([{ "role": "user", "content": "Hello" }]), json!([{ "text": "Hello" }]));
        let (path, body) = match (protocol, embeds) {
            (Protocol::OpenAi, false) => {
                ("/chat/completions".to_owned(), json!({ "model": model, "messages": messages }))
            }
            (Protocol::OpenAi, true) => ("/embeddings".to_owned(), json!({ "model": model, "input": "Hello" })),
            (Protocol::Anthropic, _) => (
                "/v1/messages".to_owned(),
                json!({ "model": model, "max_tokens": self.output_max(), "messages": messages }),
            ),
            (Protocol::Gemini, false) => (
                format!("/v1beta/models/{segment}:generateContent"),
                json!({ "contents": [{ "role": "user", "parts": parts }] }),
            ),
            (Protocol::Gemini, true) => {
                (format!("/v1beta/models/{segment}:embedContent"), json!({ "content": { "parts": parts } }))
            }
            (Protocol::Bedrock, false) => {
                (format!("/model/{segment}/converse"), json!({ "messages": [{ "role": "user", "content": parts }] }))
            }
            (Protocol::Bedrock, true) => (format!("/model/{segment}/invoke"), json!({ "inputText": "Hello" })),
        };
        let headers: &[&str] = if protocol == Protocol::Anthropic { &["Anthropic-Version: 2023-06-01"] } else { &[] };
        self.curl(&(self.address.base(protocol) + &path), headers, Some(body))
    }

    fn a2a_clients(&self, url: &str) -> Vec<Snippet> {
        let message = json!({ "messageId": "1", "role": "ROLE_USER", "parts": [{ "text": "Hello" }] });
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "SendMessage", "params": { "message": message } });
        let curl = self.curl(&format!("{url}/"), &["A2A-Version: 1.0"], Some(call));

        let headers =
            if self.has_key { r#", headers={"Authorization": "Bearer " + os.environ["GW_KEY"]}"# } else { "" };
        let code = format!(
            r#"import asyncio, os, uuid, httpx
from a2a.client import ClientConfig, create_client
from a2a.types import Message, Part, Role, SendMessageRequest

async def main():
    http = httpx.AsyncClient(timeout=300{headers})
    client = await create_client({url}, ClientConfig(httpx_client=http))
    message = Message(message_id=str(uuid.uuid4()), role=Role.ROLE_USER, parts=[Part(text="Hello")])
    async for event in client.send_message(SendMessageRequest(message=message)):
        print(event)

asyncio.run(main())"#,
            url = string(url),
        );
        vec![curl, Snippet { id: "a2a-python", title: "A2A SDK for Python", hint: "Needs: pip install a2a-sdk", code }]
    }

    fn output_max(&self) -> u64 {
        self.route.llm.as_ref().and_then(|service| service.output_max()).unwrap_or(u64::MAX).min(1024)
    }

    fn sdks(&self, name: &str, embeds: bool) -> Vec<Snippet> {
        let first = self.address.protocols.first();
        let mut all: Vec<_> = first.map(|protocol| self.curl_to_model(*protocol, name, embeds)).into_iter().collect();
        let (model, key) = (string(name), self.key(r#"os.environ["GW_KEY"]"#));
        if self.speaks(Protocol::OpenAi) {
            let url = string(&self.address.base(Protocol::OpenAi));
            let (method, python, javascript, result) = match embeds {
                true => ("embeddings", r#"input="Hello""#, r#"input: "Hello""#, "data[0].embedding"),
                false => (
                    "chat.completions",
                    r#"messages=[{"role": "user", "content": "Hello"}]"#,
                    r#"messages: [{ role: "user", content: "Hello" }]"#,
                    "choices[0].message.content",
                ),
            };
            let code = format!(
                "import os\nfrom openai import OpenAI\n\nclient = OpenAI(base_url={url}, api_key={key})\n\
                 answer = client.{method}.create(\n    model={model},\n    {python},\n)\nprint(answer.{result})"
            );
            all.push(Snippet {
                id: "openai-python",
                title: "OpenAI SDK for Python",
                hint: "Needs: pip install openai",
                code,
            });
            let code = format!(
                "import OpenAI from \"openai\";\n\nconst client = new OpenAI({{ baseURL: {url}, apiKey: {} }});\n\
                 const answer = await client.{method}.create({{\n  model: {model},\n  {javascript},\n}});\nconsole.log(answer.{result});",
                self.key("process.env.GW_KEY")
            );
            let hint = "Save it as hello.mjs. Needs: npm install openai";
            all.push(Snippet { id: "openai-javascript", title: "OpenAI SDK for JavaScript", hint, code });
        }
        if self.speaks(Protocol::Anthropic) && !embeds {
            let code = format!(
                r#"import os
from anthropic import Anthropic

client = Anthropic(base_url={url}, api_key={key})
answer = client.messages.create(
    model={model},
    max_tokens={output_max},
    messages=[{{"role": "user", "content": "Hello"}}],
)
print("".join(block.text for block in answer.content if block.type == "text"))"#,
                url = string(&self.address.base(Protocol::Anthropic)),
                output_max = self.output_max(),
            );
            let hint = "Needs: pip install anthropic";
            all.push(Snippet { id: "anthropic-python", title: "Anthropic SDK for Python", hint, code });
        }
        all
    }

    fn agents(&self, name: &str) -> Vec<Snippet> {
        // Agents take some names for options, and opencode would read the file in `{file:PATH}`.
        if name.starts_with('-') || !name.chars().all(|sign| sign.is_ascii_alphanumeric() || "._:/@-".contains(sign)) {
            return Vec::new();
        }
        let (origin, key) = (&self.address.origin, self.key("$GW_KEY"));
        // Claude Code sends both keys, and the other one would count.
        let claude = format!(
            "unset ANTHROPIC_API_KEY\nexport ANTHROPIC_BASE_URL={origin} ANTHROPIC_AUTH_TOKEN={key}\nANTHROPIC_DEFAULT_HAIKU_MODEL={name} claude --model {name}"
        );
        let variable = if self.has_key { r#",env_key="GW_KEY""# } else { "" };
        let provider = format!(r#"model_providers.gw={{name="gw",base_url="{origin}/v1"{variable}}}"#);
        let codex = format!("codex -m {name} -c model_provider=gw \\\n  -c {}", quoted(&provider));
        let gemini = format!("GOOGLE_GEMINI_BASE_URL={origin} GEMINI_API_KEY={key} gemini -m {name}");
        let gemini_hint =
            r#"First put {"security": {"auth": {"selectedType": "gemini-api-key"}}} into ~/.gemini/settings.json."#;
        // Beside an API, only the standard paths lead to the models.
        let version = if self.address.api.is_some() { "/v1" } else { "" };
        let options = json!({ "baseURL": format!("{origin}{version}"), "apiKey": if self.has_key { "{env:GW_KEY}" } else { "none" } });
        let provider = json!({ "npm": "@ai-sdk/anthropic", "options": options, "models": { name: {} } });
        let opencode = pretty(&json!({ "model": format!("gw/{name}"), "provider": { "gw": provider } }));
        let all = [
            (Protocol::Anthropic, "claude-code", "Claude Code", "", claude),
            (Protocol::OpenAi, "codex", "Codex", "", codex),
            (Protocol::Gemini, "gemini-cli", "Gemini CLI", gemini_hint, gemini),
            (Protocol::Anthropic, "opencode", "opencode", "Save it as ~/.config/opencode/opencode.json.", opencode),
        ];
        let usable = all.into_iter().filter(|(protocol, ..)| self.speaks(*protocol));
        usable.map(|(_, id, title, hint, code)| Snippet { id, title, hint, code }).collect()
    }

    fn mcp_clients(&self, url: &str) -> Vec<Snippet> {
        let service = &self.route.reference.name;
        let name = service.strip_suffix(".default").unwrap_or(service).replace('.', "-");
        let mut server = json!({ "type": "http", "url": url });
        let (mut option, mut headers) = (String::new(), "");
        if self.has_key {
            server["headers"] = json!({ "Authorization": "Bearer ${GW_KEY}" });
            option = format!(" \\\n  --header \"{BEARER} $GW_KEY\"");
            headers = r#""Authorization": "Bearer " + os.environ["GW_KEY"]"#;
        }
        let python = format!(
            r#"import asyncio
import os

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client


async def main():
    headers = {{{headers}}}
    async with httpx2.AsyncClient(headers=headers, timeout=60) as http:
        async with Client(streamable_http_client({url}, http_client=http)) as client:
            for tool in (await client.list_tools()).tools:
                print(tool.name)


asyncio.run(main())"#,
            url = string(url)
        );
        let command = format!("claude mcp add --transport http {name} {}{option}", quoted(url));
        let config = pretty(&json!({ "mcpServers": { name: server } }));
        let hint = "Save it as .mcp.json. Some clients have another way to name a variable.";
        let mut all = vec![
            Snippet { id: "claude-code", title: "Claude Code", hint: "", code: command },
            Snippet { id: "mcp-json", title: "A client's JSON configuration", hint, code: config },
            Snippet {
                id: "mcp-python",
                title: "MCP SDK for Python",
                hint: "Needs: pip install 'mcp>=2'",
                code: python,
            },
        ];
        // The other versions need a session, which one command can't keep.
        if self.route.mcp.as_ref().is_some_and(|service| service.versions.contains(&Version::MODERN)) {
            let version = Version::MODERN.name();
            let params = json!({ "_meta": { (meta::VERSION): version, (meta::CAPABILITIES): {} } });
            let body = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/list", "params": params });
            all.push(self.curl(
                url,
                &[&format!("MCP-Protocol-Version: {version}"), "Mcp-Method: tools/list"],
                Some(body),
            ));
        }
        all
    }
}
