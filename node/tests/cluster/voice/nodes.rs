//! What happens at one node holds for the conversations at the others.

use serde_json::json;

use super::assert_spent;
use crate::support::{
    llm::{Gateway, ask::post_json, with},
    until,
    voice::{
        LIVE, REALTIME,
        events::setup,
        script::Script,
        site::{
            Charge::{Estimated, Reported},
            Protocol::{self, Gemini, OpenAi},
            Site,
        },
    },
};

#[tokio::test]
async fn conversations_obey_the_whole_cluster() {
    let mut site = Site::new(Gateway::three().await).await;
    a_spent_budget_closes_conversations(&site).await;
    a_new_budget_binds_an_open_conversation(&site).await;
    a_lock_closes_conversations(&site).await;
    a_browsers_token_works_at_another_node(&site).await;
    only_its_owner_resumes_a_conversation(&site).await;
    a_stopping_node_closes_conversations_and_charges_them(&mut site).await;
    a_conversation_goes_on_without_a_quorum(&mut site).await;
}

async fn a_spent_budget_closes_conversations(site: &Site) {
    let token = site.person("spender", 2).await;
    let mut first = site.open(OpenAi, 1, &token).await;
    let mut second = site.open(Gemini, 2, &token).await;

    first.respond("one", 40_000).await;
    first.assert_closed(1008, "BUDGET_EXCEEDED").await;
    assert_spent(site, "spender", OpenAi.cost(40_000)).await;

    // The other node may still have a share, which it gives up once it has heard.
    let headers = [("Authorization", &*format!("Bearer {token}"))];
    let script = Script { service: "ai", target: REALTIME, headers: &headers, ..Script::default() };
    let refusal = until("a refusal", async || script.play(site.gateway.nodes[2].http, &site.provider).await.refusal);
    assert_eq!(refusal.await, "BUDGET_EXCEEDED");

    // This response was reserved before.
    second.respond("one", 10).await;
    second.assert_closed(1008, "BUDGET_EXCEEDED").await;
    assert_spent(site, "spender", OpenAi.cost(40_000) + Gemini.cost(10)).await;
}

async fn a_new_budget_binds_an_open_conversation(site: &Site) {
    let token = site.person("early", 100).await;
    let mut it = site.open(OpenAi, 1, &token).await;
    it.begin("one").await;
    site.set_budget("late", "early", 1).await;
    it.end("one", 10).await;

    it.respond("two", 20_000).await;
    it.assert_closed(1008, "BUDGET_EXCEEDED").await;
    assert_spent(site, "late", OpenAi.cost(20_000)).await;
}

async fn a_lock_closes_conversations(site: &Site) {
    let token = site.person("leaver", 100).await;
    let silent = [site.open(OpenAi, 1, &token).await, site.open(Gemini, 2, &token).await];
    let mut other = site.open(OpenAi, 1, &site.gateway.ann).await;

    site.lock("leaver").await;
    for mut it in silent {
        it.assert_closed(1008, "ACCESS_WITHDRAWN").await;
        assert_eq!(site.charges(&it.agent).await, []);
    }
    other.respond("one", 10).await;
    other.hang_up().await;
}

async fn a_browsers_token_works_at_another_node(site: &Site) {
    let token = site.person("visitor", 100).await;
    let body = json!({ "session": { "type": "realtime", "model": "voice" } });
    let secret =
        site.gateway.call(post_json("ai", "/v1/realtime/client_secrets", body.to_string()).token(&token)).await;
    let offer = format!("realtime, openai-insecure-api-key.{}", secret.json()["value"].as_str().unwrap());

    let headers = [("Sec-WebSocket-Protocol", &*offer)];
    let replies = [OpenAi.beginning("one"), vec![OpenAi.end("one", 10)]].concat();
    let script = Script { service: "ai", target: REALTIME, headers: &headers, messages: &[], replies: &replies };
    let played = script.play(site.gateway.nodes[2].http, &site.provider).await;
    assert_eq!(played.refusal, None, "{played:?}");
    assert_spent(site, "visitor", OpenAi.cost(10)).await;
}

async fn only_its_owner_resumes_a_conversation(site: &Site) {
    const RAW: &str = "CiBoYW5kbGUtb2YtdGhlLXByb3ZpZGVy+/8=";
    let Gateway { ann, bob, nodes, .. } = &site.gateway;
    let mut it = site.open(Gemini, 1, ann).await;
    it.provider.send(&json!({ "sessionResumptionUpdate": { "newHandle": RAW, "resumable": true } })).await;
    let update = it.caller.next().await;
    let sealed = update["sessionResumptionUpdate"]["newHandle"].as_str().unwrap();
    it.hang_up().await;

    let resume = async |token: &str, handle: &str| {
        let headers = [("x-goog-api-key", token)];
        let messages = [with(setup("live"), json!({ "setup": { "sessionResumption": { "handle": handle } } }))];
        let script = Script { service: "ai", target: LIVE, headers: &headers, messages: &messages, replies: &[] };
        script.play(nodes[2].http, &site.provider).await
    };
    assert_eq!(resume(ann, sealed).await.received[0]["setup"]["sessionResumption"]["handle"], RAW);
    for (token, handle) in [(bob, sealed), (ann, RAW)] {
        let played = resume(token, handle).await;
        assert!(played.refusal.is_some() && played.target.is_none(), "{played:?}");
    }
}

async fn a_stopping_node_closes_conversations_and_charges_them(site: &mut Site) {
    let token = site.person("stayer", 100).await;
    let mut open = Vec::new();
    for protocol in Protocol::ALL {
        let mut it = site.open(protocol, 2, &token).await;
        it.respond("one", 10).await;
        it.begin("two").await;
        open.push(it);
    }

    let process = site.gateway.nodes[2].process.take().unwrap();
    process.send("TERM").await;
    for it in &mut open {
        it.assert_closed(1001, "NODE_STOPPING").await;
    }
    assert_eq!(process.ended().await.code, Some(0));

    let mut total = 0;
    for it in open {
        let charges = site.charges(&it.agent).await;
        let [Reported(first), Estimated(second @ 1..)] = charges[..] else { panic!("{charges:?}") };
        total += first + second;
    }
    assert_spent(site, "stayer", total).await;
}

/// The third node has stopped already.
async fn a_conversation_goes_on_without_a_quorum(site: &mut Site) {
    let mut it = site.open(OpenAi, 0, &site.gateway.ann).await;
    site.gateway.nodes[1].process.take().unwrap().kill().await;

    // The first was reserved while there was a quorum.
    it.respond("one", 10).await;
    it.respond("two", 10).await;
}
