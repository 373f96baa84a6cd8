//! Off-boarding on three nodes, whose leader changes.

use std::sync::atomic::{AtomicBool, Ordering};

use octelium_api::control::{GetClusterRequest, WaitForIndexRequest, node::Role};
use serde_json::{Value, json};

use super::{back_channel::report, is_out, often, refreshes, set_account, with};
use crate::{
    fixtures::{
        nodes::{Member, three, voters},
        people::support::{
            PORTAL, WEBSOCKET, application, approved_client, approved_device,
            browser::Browser,
            company, manifests, person,
            provider::{Provider, document},
            sessions_of, sockets, web,
        },
    },
    people::oauth_clients::ide::Ide,
    support::{api::Api, http::Connection, soon, until},
};

const CHAT: &str = "https://chat.octelium.test";

fn browser_at(member: &Member) -> Browser {
    Browser::new(&[member.process().https], &member.process().ca_file())
}

/// Logs in at a provider, and stays at the portal.
async fn logged_in(member: &Member, provider: &str) -> Browser {
    let browser = browser_at(member);
    let page = browser.open(&format!("{PORTAL}/login/start?provider={provider}")).await;
    assert_eq!((page.status, page.url.path()), (200, "/"), "{page:?}");
    browser
}

/// The WebSockets of a browser, and of the command line, device and OAuth client that it approves, across the nodes.
async fn open_streams(members: &[Member], api: &Api) -> Vec<Connection> {
    let browser = logged_in(&members[0], "company").await;
    let command_line = approved_client(api, &browser, Vec::new()).await.access_token;
    let poll = approved_device(&browser).await;
    let device = browser.post(PORTAL, &format!("{PORTAL}/oauth2/token"), &poll).await.json();
    let ide = Ide::new(members[1].process().https, &members[1].process().ca_file(), CHAT).approved(&browser).await;
    browser.open_until(CHAT, "/").await;

    let bearers =
        [&*command_line, device["access_token"].as_str().unwrap(), &ide.access].map(|token| format!("Bearer {token}"));
    let callers = [
        (browser, ("Origin", CHAT)),
        (browser_at(&members[1]), ("Authorization", &*bearers[0])),
        (browser_at(&members[2]), ("Authorization", &*bearers[1])),
        (browser_at(&members[2]), ("Authorization", &*bearers[2])),
    ];
    let mut streams = Vec::new();
    for (caller, header) in callers {
        let open = async || {
            let (page, stream) = caller.send("GET", CHAT, &[&WEBSOCKET[..], &[header]].concat(), "").await;
            (page.status == 101).then_some(stream)
        };
        streams.push(until("the node to know the Session", open).await);
    }
    streams
}

async fn leader<'m>(members: &'m [Member], api: &Api) -> &'m Member {
    let find = async || {
        let nodes = api.control().get_cluster(GetClusterRequest {}).await.ok()?.into_inner().nodes;
        members.iter().find(|member| nodes.iter().any(|node| node.id == member.id() && node.role() == Role::Leader))
    };
    until("a leader", find).await
}

/// Sends the node a signal while it waits for its next refresh. `fails`: that one gets 503, and rotates nothing.
async fn signal_within_a_recheck(provider: &Provider, member: &Member, signal: &'static str, fails: bool) {
    let (id, is_sent, (sender, mut sent)) =
        (member.process().id(), AtomicBool::new(false), tokio::sync::watch::channel(()));
    provider.script().intercept = Some(Box::new(move |path| {
        if path != "/token" || is_sent.swap(true, Ordering::SeqCst) {
            return None;
        }
        crate::support::process::send_to(id, signal);
        sender.send_replace(());
        fails.then(|| document("503 Service Unavailable", &json!({})))
    }));
    soon("a recheck", sent.changed()).await.unwrap();
}

/// Cases 28, 30 and 31.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_sessions_of_a_log_in_survive_new_leaders_and_end_together() {
    let (provider, second, members) = (Provider::start().await, Provider::start().await, three(&[]).await);
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let mut all = manifests(&provider, &application().await);
    all[2] = company(&provider, often(json!({})));
    all.extend([
        web("chat", &sockets().await, json!({ "authentication": { "allowOAuthClients": true } })),
        second.resource("second", often(json!({}))),
    ]);
    let index = api.apply(&all).await.index;
    api.control().wait_for_index(WaitForIndexRequest { index, timeout_milliseconds: 20_000 }).await.unwrap();

    provider.script().person = with("bob", json!({ "sid": "b" }));
    let of_bob = open_streams(&members, &api).await;
    provider.script().person = person("carol");
    let of_carol = open_streams(&members, &api).await;
    let token = provider.script().logout_token(&json!({ "sid": "b" }));
    assert_eq!(report(&browser_at(&members[2]), "company", &token).await.status, 200);
    set_account(&provider, "carol", Value::Null);
    for mut stream in of_bob.into_iter().chain(of_carol) {
        stream.rest().await;
    }
    is_out(&api, "bob").await;
    is_out(&api, "carol-*").await;

    provider.script().person = person("alice");
    open_streams(&members, &api).await;
    refreshes(&provider, "alice", 2).await;

    // While a former leader may still hold a rotated token, the next one doesn't send the old one.
    let first = leader(&members, &api).await;
    let other = members.iter().find(|member| member.id() != first.id()).unwrap();
    let at_other = other.api(&members[0]).await;
    signal_within_a_recheck(&provider, first, "STOP", true).await;
    let asked = provider.requests("/token").len();
    until("another leader", async || (leader(&members, &at_other).await.id() != first.id()).then_some(())).await;
    second.script().person = person("dave");
    logged_in(other, "second").await;
    refreshes(&second, "dave", 2).await;
    assert_eq!(provider.requests("/token").len(), asked);
    first.process().send("CONT").await;
    refreshes(&provider, "alice", 4).await;

    // A leader that stops stores its last round.
    voters(&at_other, 3).await;
    let next = leader(&members, &at_other).await;
    let at_rest = members.iter().find(|member| member.id() != next.id()).unwrap().api(&members[0]).await;
    signal_within_a_recheck(&provider, next, "TERM", false).await;
    refreshes(&provider, "alice", 4).await;
    assert_eq!((sessions_of(&at_rest, "alice").await.len(), provider.script().reuses), (4, 0));
}
