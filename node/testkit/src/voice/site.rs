//! A gateway in front of the mock provider, and the records of its conversations.

use std::sync::atomic::{AtomicUsize, Ordering};

use octelium_api::{control::SetLockRequest, meta::ObjectReference};
use serde_json::{Value, json};

use super::{
    LIVE, Peer, Provider, REALTIME, connect,
    events::{create, created, delta, done, setup, turn_complete},
};
use crate::{
    fixtures::llm::count,
    llm::{Gateway, person},
    manifest::resource,
    until,
};

/// It has [`Provider::service`] as the Service `ai`.
pub struct Site {
    pub gateway: Gateway,
    pub provider: Provider,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Protocol {
    OpenAi,
    Gemini,
}

pub struct Conversation {
    pub caller: Peer,
    pub provider: Peer,
    pub agent: String,
    protocol: Protocol,
}

/// What one response or transcription has cost, in microdollars.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Charge {
    Reported(u64),
    Estimated(u64),
}

/// A `User-Agent` that no other conversation has, by which its records are found.
pub fn new_agent() -> String {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    format!("speaker-{:06}", COUNT.fetch_add(1, Ordering::Relaxed))
}

impl Protocol {
    pub const ALL: [Self; 2] = [Self::OpenAi, Self::Gemini];

    /// The provider's messages of a response, up to its first audio.
    pub fn beginning(self, id: &str) -> Vec<Value> {
        let part = json!({ "inlineData": { "mimeType": "audio/pcm;rate=24000", "data": "A".repeat(6400) } });
        match self {
            Self::OpenAi => vec![created(id), delta(id)],
            Self::Gemini => vec![json!({ "serverContent": { "modelTurn": { "parts": [part] } } })],
        }
    }

    /// The end of a response to 100 tokens of text, with so many of audio.
    pub fn end(self, id: &str, output: u64) -> Value {
        match self {
            Self::OpenAi => done(id, 100, output),
            Self::Gemini => turn_complete(100, output),
        }
    }

    /// What that costs at the listed prices, in microdollars.
    pub fn cost(self, output: u64) -> u64 {
        match self {
            Self::OpenAi => 400 + 64 * output,
            Self::Gemini => 50 + 12 * output,
        }
    }
}

impl Site {
    pub async fn new(gateway: Gateway) -> Self {
        let provider = Provider::start().await;
        gateway.apply(&[provider.service(&gateway, "ai", json!({}))]).await;
        Self { gateway, provider }
    }

    /// The token of a new User, who has a Budget of the same name.
    pub async fn person(&self, name: &str, dollars: u64) -> String {
        let token = person(&self.gateway.api, name, &[]).await;
        self.set_budget(name, name, dollars).await;
        token
    }

    pub async fn set_budget(&self, name: &str, user: &str, dollars: u64) {
        let spec = json!({ "for": { "user": user }, "every": "DAY", "total": dollars });
        self.gateway.apply(&[resource("Budget", name, spec)]).await;
    }

    pub async fn lock(&self, user: &str) {
        let reference = ObjectReference { name: user.to_owned(), ..ObjectReference::default() };
        let request = SetLockRequest { kind: "User".to_owned(), r#ref: Some(reference), is_locked: true };
        self.gateway.api.control().set_lock(request).await.unwrap();
    }

    pub async fn open(&self, protocol: Protocol, node: usize, token: &str) -> Conversation {
        let agent = new_agent();
        let headers = [("Authorization", &*format!("Bearer {token}")), ("User-Agent", &agent)];
        let target = if protocol == Protocol::OpenAi { REALTIME } else { LIVE };
        let mut caller = connect(self.gateway.nodes[node].http, "ai", target, &headers).await.unwrap();

        if protocol == Protocol::Gemini {
            caller.send(&setup("live")).await;
        }
        let mut provider = tokio::select! {
            (_, provider) = self.provider.accept() => provider,
            close = caller.closed() => panic!("{protocol:?} is refused: {close:?}"),
        };

        let greeting = match protocol {
            Protocol::OpenAi => json!({ "type": "session.created", "session": {} }),
            Protocol::Gemini => {
                assert!(provider.next().await["setup"].is_object());
                json!({ "setupComplete": {} })
            }
        };
        provider.pass(&greeting, &mut caller).await;
        Conversation { caller, provider, agent, protocol }
    }

    /// All charges of a conversation in their order, once it has ended.
    pub async fn charges(&self, agent: &str) -> Vec<Charge> {
        let is_outer = |info: &Value| info["http"]["response"]["code"] == 101;
        let infos = until("the last record of a conversation", async || {
            let records = self.gateway.nodes.iter().flat_map(|node| node.records(agent));
            let infos = records.map(|mut record| record["entry"]["info"]["llm"].take());
            let infos = Vec::from_iter(infos.filter(|info| info["type"] != "STREAM_START"));
            infos.iter().any(is_outer).then_some(infos)
        });

        let (outer, inner): (Vec<_>, Vec<_>) = infos.await.into_iter().partition(is_outer);
        assert!(outer.len() == 1 && count(&outer[0]["cost"]) == 0, "a connection has one free record: {outer:?}");
        let charge = |info: &Value| match info["usage"]["state"].as_str()? {
            "COMPLETE" => Some(Charge::Reported(count(&info["cost"]))),
            _ => Some(Charge::Estimated(count(&info["cost"]))),
        };
        inner.iter().filter_map(charge).collect()
    }
}

impl Conversation {
    /// Asks for a response, and hears its first audio.
    pub async fn begin(&mut self, id: &str) {
        let question = match self.protocol {
            Protocol::OpenAi => create(),
            Protocol::Gemini => json!({ "realtimeInput": { "text": "Hello" } }),
        };
        self.caller.pass(&question, &mut self.provider).await;
        for message in self.protocol.beginning(id) {
            self.provider.pass(&message, &mut self.caller).await;
        }
    }

    pub async fn end(&mut self, id: &str, output: u64) {
        self.provider.pass(&self.protocol.end(id, output), &mut self.caller).await;
    }

    /// A whole response.
    pub async fn respond(&mut self, id: &str, output: u64) {
        self.begin(id).await;
        self.end(id, output).await;
    }

    pub async fn hang_up(&mut self) {
        self.caller.close(1000, "Goodbye").await;
        assert_eq!(self.provider.closed().await, (1000, "Goodbye".to_owned()));
        assert_eq!(self.caller.closed().await.0, 1000);
    }

    /// Asserts that the gateway closes both sides, and tells the caller this status and code.
    pub async fn assert_closed(&mut self, status: u16, code: &str) {
        if self.protocol == Protocol::OpenAi {
            assert_eq!(self.caller.next().await["type"], "error");
        }
        let close = self.caller.closed().await;
        assert!(close.0 == status && close.1.starts_with(code), "{:?}: {close:?}", self.protocol);
        assert_ne!(self.provider.closed().await.0, 1006);
    }
}
