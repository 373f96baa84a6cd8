//! An A2A agent behind the gateway. `extended/a2a.rs` has the official SDKs.

mod cards;
mod controls;
mod marks;
mod ownership;
mod settings;
mod streams;

use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    fixtures::a2a::{agent, call, message, service},
    http::Answer,
    llm::person,
    routes,
    upstream::Upstream,
};

const HOST: &str = "travel";

/// One node with an agent, and the token of its caller.
struct Setup {
    cluster: Cluster,
    agent: Upstream,
    ann: String,
}

impl Setup {
    async fn start() -> Self {
        Self::before(agent().await).await
    }

    async fn before(agent: Upstream) -> Self {
        let cluster = routes::cluster().await;
        let setup = Self { ann: person(&cluster.api, "ann", &[]).await, cluster, agent };
        setup.serve(json!({})).await;
        setup
    }

    async fn serve(&self, more: Value) {
        self.cluster.api.apply(&[service(HOST, &self.agent.url(), more)]).await;
    }

    async fn call(&self, token: &str, method: &str, params: Value) -> Answer {
        self.cluster.call(&call(HOST, method, params).token(token)).await
    }

    /// The task of a message with the members of `more`.
    async fn send(&self, token: &str, more: Value) -> Value {
        result(&self.call(token, "SendMessage", message("hello", more)).await)["task"].take()
    }
}

/// The JSON-RPC responses in a body or a stream.
fn responses(answer: &Answer) -> Vec<Value> {
    if answer.header("content-type") != Some("text/event-stream") {
        return vec![answer.json()];
    }
    let text = answer.text();
    text.lines().filter_map(|line| line.strip_prefix("data:")).map(|data| serde_json::from_str(data).unwrap()).collect()
}

#[track_caller]
fn result(answer: &Answer) -> Value {
    let result = responses(answer)[0]["result"].take();
    assert!(result.is_object() && !answer.text().contains("raw."), "{}", answer.text());
    result
}

/// The status, and the number and the code of the last response's error.
fn error(answer: &Answer) -> String {
    let error = responses(answer).pop().unwrap()["error"].take();
    format!("{} {} {}", answer.status, error["code"], error["data"][0]["reason"].as_str().unwrap_or("-"))
}
