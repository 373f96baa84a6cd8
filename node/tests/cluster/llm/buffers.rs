//! Many large prompts at once.

use futures_util::future::join_all;
use serde_json::json;

use super::stopping::send_http2;
use crate::{
    fixtures::metrics::value,
    support::{
        http::{Connection, get},
        llm::{Gateway, ask::chat, exchange::Exchange, model},
        soon, until,
    },
};

/// A node on which one address has room for ten prompts of 100 KB.
async fn small() -> Gateway {
    let gateway = Gateway::with(&["--buffered-bytes-max", "2097152"], &[]).await;
    let models = [
        model("gpt-*", &["oai"]),
        model("renamed", &["oai/gpt-slow-20-ok"]),
        model("other", &["ant/claude-slow-20-ok"]),
    ];
    gateway.apply(&[gateway.service("ai", json!({ "models": models }))]).await;
    gateway
}

#[tokio::test]
async fn two_hundred_large_prompts_from_one_address_wait_for_their_first_token_together() {
    let gateway = Gateway::serving(json!({})).await;
    let call = chat("gpt-held-ok").saying(&"x".repeat(800_000)).call(&gateway.ann);
    let mut calls = Vec::new();
    for count in 1..=200 {
        calls.push(Exchange::open(gateway.nodes[0].http, call.clone()).await);
        if count % 20 == 0 {
            gateway.openai.called(count).await;
        }
    }
    gateway.openai.release(200);
    for call in calls {
        assert_eq!(call.finish().await.short(), (200, ""));
    }
}

#[tokio::test]
async fn prompts_and_their_copies_wait_for_room() {
    let gateway = small().await;
    let client = crate::fixtures::http2::plain(gateway.nodes[0].http).await;
    for model in ["gpt-slow-20-ok", "renamed", "other"] {
        let ask = chat(model).saying(&"x".repeat(100_000));
        let http2 =
            (0..8).map(async |_| send_http2(&client, &gateway.ann, &ask).await.await.unwrap().status().as_u16());
        let http1 = (0..24).map(async |_| gateway.ask(&ask).await.status);
        let statuses = tokio::join!(join_all(http1), soon("the responses", join_all(http2)));
        assert_eq!(statuses, (vec![200; 24], vec![200; 8]), "{model}");
    }
}

#[tokio::test]
async fn a_caller_waits_only_briefly_and_leaves_room_for_others() {
    let gateway = small().await;
    let ask = chat("gpt-held-ok").saying(&"x".repeat(100_000));
    let calls = (0..16).map(|_| Box::pin(gateway.ask(&ask)));
    let (refused, _, _others) = futures_util::future::select_all(calls).await;
    assert_eq!((refused.short(), refused.header("x-should-retry")), ((503, "OVERLOADED"), None));
    assert_eq!(gateway.ask(&chat("gpt-ok").saying(&"x".repeat(10_000)).by(&gateway.bob)).await.status, 200);
    assert!(gateway.calls() <= 12, "{}", gateway.calls());
}

#[tokio::test]
async fn a_call_that_was_sent_has_room_for_its_answer() {
    let gateway = small().await;
    let mut prompts = Vec::new();
    for count in 1..=7 {
        prompts.push(gateway.open(&chat("gpt-held-ok").saying(&"x".repeat(100_000))).await);
        gateway.openai.called(count).await;
    }
    let translated = async |bytes: usize| {
        let content = json!([{ "type": "text", "text": "y".repeat(bytes) }]);
        let usage = json!({ "input_tokens": 1, "output_tokens": 1 });
        gateway
            .anthropic
            .say(json!({ "type": "message", "content": content, "stop_reason": "end_turn", "usage": usage }));
        gateway.open(&chat("other")).await
    };
    let length = |answer: Exchange| {
        assert_eq!(answer.short(), (200, ""), "{}", answer.text());
        answer.json()["choices"][0]["message"]["content"].as_str().unwrap().len()
    };
    let kept_bytes = async || {
        let mut metrics = Connection::plain(gateway.nodes[0].process().metrics.unwrap()).await;
        let page = metrics.call(&get("metrics", "/metrics")).await.text();
        value(&page, r#"octelium_pool_used{octelium_pool="answer_bytes",octelium_when_full="wait"}"#)
    };

    // The prompts have left room for this answer, but not for its translation.
    assert_eq!(length(translated(240_000).await.finish().await), 240_000);
    until("its end", async || (kept_bytes().await == 0.0).then_some(())).await;

    // This one's translation fits only once they have gone.
    let waiting = translated(520_000).await;
    until("the answer", async || (kept_bytes().await > 0.0).then_some(())).await;
    gateway.openai.release(prompts.len());
    assert_eq!(length(waiting.finish().await), 520_000);
    for prompt in prompts {
        assert_eq!(prompt.finish().await.status, 200);
    }
}
