//! Drives `node/tests/llm/voice.py`, which holds one conversation with each SDK.

use std::process::Stdio;

use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

use crate::support::{
    http::full,
    soon, tool,
    voice::{
        Peer,
        site::{Protocol, Site},
    },
};

pub struct Sdks {
    child: Child,
    results: Lines<BufReader<ChildStdout>>,
}

/// Google's SDK speaks only TLS.
pub fn url(site: &Site, node: usize, service: &str) -> String {
    format!("https://{}:{}", full(service), site.gateway.nodes[node].process().https.port())
}

impl Sdks {
    pub async fn start(site: &Site) -> Option<Self> {
        let node = &site.gateway.nodes[0];
        let mut command = Command::new(tool("llm/current/bin/python")?);
        command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/llm/voice.py"));
        command.env_clear().env("HOME", node.path("home")).env("SSL_CERT_FILE", node.process().ca_file());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();

        // On a busy machine, the imports take longer than a call may.
        let mut results = BufReader::new(child.stdout.take().unwrap()).lines();
        results.next_line().await.unwrap().expect("the script starts");
        Some(Self { child, results })
    }

    pub async fn call(&mut self, protocol: Protocol, method: &str, arguments: Value) -> Value {
        let line = format!("{}\n", json!([format!("{protocol:?}"), method, arguments]));
        self.child.stdin.as_mut().unwrap().write_all(line.as_bytes()).await.unwrap();
        serde_json::from_str(&soon(method, self.results.next_line()).await.unwrap().expect("the script runs")).unwrap()
    }

    /// Returns the provider's end.
    pub async fn connect(&mut self, site: &Site, protocol: Protocol, arguments: Value) -> Peer {
        let connect = async { assert_eq!(self.call(protocol, "connect", arguments).await, Value::Null) };
        let accept = async {
            let (_, mut provider) = site.provider.accept().await;
            if protocol == Protocol::Gemini {
                assert!(provider.next().await["setup"].is_object());
                provider.send(&json!({ "setupComplete": {} })).await;
            }
            provider
        };
        tokio::join!(connect, accept).1
    }

    pub async fn receive(&mut self, protocol: Protocol) -> Value {
        self.call(protocol, "receive", json!([])).await
    }

    /// The text of the exception with which the conversation ends.
    pub async fn error(&mut self, protocol: Protocol) -> String {
        if protocol == Protocol::OpenAi {
            let event = self.receive(protocol).await;
            assert!(event["type"] == "error" && event["error"]["message"].is_string(), "{event}");
        }
        let raised = self.receive(protocol).await["raised"].to_string();
        self.call(protocol, "aclose", json!([])).await;
        raised
    }
}
