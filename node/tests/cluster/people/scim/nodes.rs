//! SCIM on three nodes.

use futures_util::future::join_all;
use octelium_api::{control::WaitForIndexRequest, core::ListUserOptions, login};
use serde_json::{Value, json};

use super::members;
use crate::{
    fixtures::{
        nodes::Member,
        people::{
            scim::client::{Scim, account, enable, token},
            support::{
                WEBSOCKET, application, approved_client, browser::Browser, company, manifests, provider::Provider,
                sessions_of, sockets, web,
            },
        },
    },
    nodes::three_at,
    people::oauth_clients::ide::Ide,
    ports::free,
    support::until,
};

const CHAT: &str = "https://chat.octelium.test";

async fn client_of(member: &Member) -> Scim {
    Scim::at(member.process().https, &member.process().ca_file()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_lose_no_write_and_a_deactivation_ends_the_streams_on_all() {
    let (provider, places) = (Provider::start().await, [(); 3].map(|()| free().to_string()));
    let mut nodes = three_at(&places).await;
    let api = nodes[0].api(&nodes[0]).await;
    let mut all = manifests(&provider, &application().await);
    all[2] = company(&provider, enable(json!({})));
    all.extend([token(), web("chat", &sockets().await, json!({ "authentication": { "allowOAuthClients": true } }))]);
    let index = api.apply(&all).await.index;
    api.control().wait_for_index(WaitForIndexRequest { index, timeout_milliseconds: 20_000 }).await.unwrap();

    // Each call has a connection of its own, and they take the nodes in turn.
    let at_once = async |method: &str, path: &str, bodies: Vec<Value>| {
        let calls = bodies.iter().zip(nodes.iter().cycle());
        join_all(calls.map(|(body, node)| async move { client_of(node).await.send(method, path, body).await })).await
    };
    // Only the user name is shared.
    let twins = (0..6).map(
        |n| json!({ "userName": "twin", "displayName": "twin", "emails": account(&format!("twin{n}"))["emails"] }),
    );
    for collection in ["Users", "Groups"] {
        let mut statuses: Vec<_> =
            at_once("POST", collection, twins.clone().collect()).await.iter().map(|one| one.status).collect();
        statuses.sort_unstable();
        assert_eq!(statuses, [201, 409, 409, 409, 409, 409], "{collection}");
    }
    let created = at_once("POST", "Users", (0..9).map(|number| account(&format!("p{number}"))).collect()).await;
    let ids: Vec<String> = created.iter().map(|one| one.json()["id"].as_str().unwrap().to_owned()).collect();
    let mut scim = client_of(&nodes[1]).await;
    let group = format!("Groups/{}", scim.find("Groups", r#"displayName eq "twin""#).await[0]);
    let mut operations: Vec<_> = ids.iter().map(|id| members("add", &[id])).collect();
    operations.insert(4, json!({ "op": "replace", "path": "displayName", "value": "all" }));
    let patches = operations.iter().map(|one| json!({ "Operations": [one] })).collect();
    assert!(at_once("PATCH", &group, patches).await.iter().all(|one| one.status == 204));
    let address = |number| json!({ "Operations": [{ "op": "add", "path": "emails", "value": [{ "value": format!("{number}@other.test") }] }] });
    at_once("PATCH", &format!("Users/{}", ids[0]), (0..6).map(address).collect()).await;
    assert_eq!(scim.get(&format!("Users/{}", ids[0])).await["emails"].as_array().unwrap().len(), 7);
    let users = nodes[1].api(&nodes[0]).await.core().list_user(ListUserOptions::default()).await;
    let users = users.unwrap().into_inner().items;
    let copies = users.iter().flat_map(login::provisions).flat_map(|one| &one.groups);
    assert_eq!(copies.map(|copy| copy.display_name.as_str()).collect::<Vec<_>>(), ["all"; 9]);

    let (alice, ca) = (scim.create("Users", &account("alice")).await, nodes[0].process().ca_file());
    let [browser, terminal, editor] = [0, 1, 2].map(|node| Browser::new(&[nodes[node].process().https], &ca));
    let of_client = Ide::new(nodes[0].process().https, &ca, CHAT).approved(&browser).await.access;
    let of_terminal = approved_client(&api, &browser, Vec::new()).await.access_token;
    browser.open_until(CHAT, "/").await;
    let [of_terminal, of_client] = [of_terminal, of_client].map(|token| format!("Bearer {token}"));
    let callers = [
        (browser, ("Origin", CHAT)),
        (terminal, ("Authorization", &*of_terminal)),
        (editor, ("Authorization", &*of_client)),
    ];
    let mut streams = Vec::new();
    for (caller, header) in &callers {
        let headers = [&WEBSOCKET[..], &[*header]].concat();
        let open = async || Some(caller.send("GET", CHAT, &headers, "").await).filter(|(page, _)| page.status == 101);
        streams.push(until("the node to know the Session", open).await.1);
    }
    scim.set_active(&alice, false).await;
    for stream in &mut streams {
        stream.rest().await;
    }
    assert!(sessions_of(&api, "alice").await.is_empty());

    nodes[2].process.take().unwrap().kill().await;
    nodes[2].restart(&["--cluster-listen", &places[2]]).await;
    let mut scim = client_of(&nodes[2]).await;
    let path = format!("Users/{alice}");
    let read = async || Some(scim.send("GET", &path, &Value::Null).await).filter(|answer| answer.status == 200);
    assert_eq!(until("the node to be back", read).await.json()["active"], false);
    assert_eq!(scim.get(&group).await["members"].as_array().unwrap().len(), 9);
}
