//! Recorded voice conversations and the official SDKs, on three nodes.

mod bills;
mod recordings;
mod sdks;

use std::time::Instant;

use serde_json::{Value, json};

use self::{
    recordings::{Recording, Side},
    sdks::Sdks,
};
use crate::support::{
    llm::Gateway,
    voice::{
        BINARY, LIVE, TEXT, connect,
        site::{Charge, Protocol, Site, new_agent},
    },
};

/// The gateway seals it.
const NEW_HANDLE: &str = "/sessionResumptionUpdate/newHandle";

/// The SDKs parse messages into their own types. These members must survive that.
const PARSED: [&str; 7] = [
    "/type",
    "/delta",
    "/response/usage/total_tokens",
    "/serverContent/outputTranscription/text",
    "/serverContent/turnComplete",
    "/toolCall/functionCalls",
    "/usageMetadata/totalTokenCount",
];

async fn site_for_recordings() -> Site {
    let site = Site::new(Gateway::three().await).await;
    site.gateway.apply(&recordings::services(&site)).await;
    site
}

#[tokio::test]
async fn every_recording_arrives_whole_and_costs_what_the_catalog_says() {
    let Some(recordings) = recordings::all() else { return };
    let site = site_for_recordings().await;
    for (index, recording) in recordings.iter().enumerate() {
        let began = Instant::now();
        let agent = replay(&site, index % 3, recording).await;
        bills::check(recording, site.charges(&agent).await, began.elapsed());
    }
}

async fn replay(site: &Site, node: usize, recording: &Recording) -> String {
    let agent = new_agent();
    let headers = [("Authorization", &*format!("Bearer {}", site.gateway.ann)), ("User-Agent", &agent)];
    let setup = recording.setup();
    let target = if setup.is_some() { LIVE.to_owned() } else { format!("/v1/realtime?model={}", recording.model()) };
    let mut caller = connect(site.gateway.nodes[node].http, recording.provider(), &target, &headers).await.unwrap();

    if let Some(setup) = &setup {
        caller.send(setup).await;
    }
    let (head, mut provider) = site.provider.accept().await;
    assert_eq!(head.target, recording.target());
    assert!(!format!("{head:?}").contains(&site.gateway.ann));
    if let Some(expected) = recording.setup_at_provider() {
        assert_eq!(provider.next().await, expected);
    }

    for interaction in recording.messages().skip(setup.iter().count()) {
        let (from, to, kind) = match interaction.direction {
            Side::Caller => (&mut caller, &mut provider, TEXT),
            Side::Provider => (&mut provider, &mut caller, if setup.is_some() { BINARY } else { TEXT }),
        };
        from.send_frame(kind, interaction.text().as_bytes()).await;
        let frame = to.frame().await.unwrap();
        assert_eq!(frame.kind, kind, "{}: {:?}", recording.name, caller.closed().await);
        if interaction.json().pointer(NEW_HANDLE).is_none() {
            assert_eq!(String::from_utf8(frame.payload).unwrap(), interaction.text(), "{}", recording.name);
        }
    }

    let close = recording.close();
    provider.close(close.0, &close.1).await;
    assert_eq!(caller.closed().await, close, "{}", recording.name);
    agent
}

#[tokio::test]
async fn the_official_sdks_hold_every_recorded_conversation() {
    let Some(recordings) = recordings::all() else { return };
    let site = site_for_recordings().await;
    let Some(mut sdks) = Sdks::start(&site).await else { return };

    for (index, recording) in recordings.iter().enumerate() {
        let began = Instant::now();
        let setup = recording.setup();
        let protocol = if setup.is_some() { Protocol::Gemini } else { Protocol::OpenAi };
        let url = sdks::url(&site, index % 3, recording.provider());
        let settings = setup.as_ref().map_or(&Value::Null, |setup| &setup["setup"]);
        let agent = new_agent();
        let arguments = json!([url, site.gateway.ann, agent, recording.model(), settings]);
        let mut provider = sdks.connect(&site, protocol, arguments).await;

        // Google's SDK has exchanged `setup` and `setupComplete` already.
        for interaction in recording.messages().skip(2 * setup.iter().count()) {
            let message = interaction.json();
            if interaction.direction == Side::Caller {
                assert_eq!(sdks.call(protocol, "send", json!([message])).await, Value::Null);
                // Versions of Google's SDK differ in this spelling.
                let spelled = |message: Value| message.to_string().replace("mime_type", "mimeType");
                assert_eq!(spelled(provider.next().await), spelled(message), "{}", recording.name);
            } else {
                provider.send(&message).await;
                let parsed = sdks.receive(protocol).await;
                assert_eq!(PARSED.map(|at| parsed.pointer(at)), PARSED.map(|at| message.pointer(at)), "{parsed}");
            }
        }

        let (_, close) = tokio::join!(sdks.call(protocol, "aclose", json!([])), provider.closed());
        assert_eq!(close.0, 1000);
        bills::check(recording, site.charges(&agent).await, began.elapsed());
    }
}

#[tokio::test]
async fn the_official_sdks_are_told_why_a_conversation_ends() {
    let site = Site::new(Gateway::three().await).await;
    let Some(mut sdks) = Sdks::start(&site).await else { return };

    // The stop comes last, because a change could fail during the election that may follow it.
    for (cause, status, code) in
        [("budget", "1008", "BUDGET_EXCEEDED"), ("lock", "1008", "ACCESS_WITHDRAWN"), ("stop", "1001", "NODE_STOPPING")]
    {
        let output = if cause == "budget" { 100_000 } else { 10 };
        let mut open = Vec::new();
        for (protocol, model) in [(Protocol::OpenAi, "voice"), (Protocol::Gemini, "live")] {
            let user = format!("{model}-{cause}");
            let token = site.person(&user, 1).await;
            let agent = new_agent();
            let arguments = json!([sdks::url(&site, 2, "ai"), token, agent, model, {}]);
            let mut provider = sdks.connect(&site, protocol, arguments).await;

            for message in [protocol.beginning("one"), vec![protocol.end("one", output)]].concat() {
                provider.send(&message).await;
                assert_eq!(sdks.receive(protocol).await.get("raised"), None);
            }
            if cause == "lock" {
                site.lock(&user).await;
            }
            open.push((protocol, provider, agent));
        }
        if cause == "stop" {
            site.gateway.nodes[2].process().send("TERM").await;
        }

        for (protocol, mut provider, agent) in open {
            let error = sdks.error(protocol).await;
            println!("{protocol:?}: {error}");
            assert!(error.contains(status) && error.contains(code), "{cause}");
            provider.closed().await;
            assert_eq!(site.charges(&agent).await, [Charge::Reported(protocol.cost(output))], "{cause}");
        }
    }
}
