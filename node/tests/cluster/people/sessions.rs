//! How long a browser's Session lasts: through crashes and absences, until it is ended.

use octelium_api::{
    control::{ListTasksRequest, SetLockRequest, WaitForIndexRequest, node::Role},
    core::credential_token,
    meta::ObjectReference,
};
use octelium_tokens::browser::{HOST_COOKIE, LOGIN_COOKIE};
use serde_json::json;

use super::oauth_clients::ide::Ide;
use crate::{
    fixtures::{
        nodes::{Member, three, voters},
        people::support::{
            Office, PORTAL, WEBSOCKET, WIKI, application, browser::Browser, manifests, parameter, person,
            provider::Provider, sessions_of, sockets, web, who,
        },
    },
    nodes::clocks::has_faketime,
    support::{
        api::deletion,
        http::get,
        llm,
        manifest::{only, resource, rule},
        until,
        upstream::Reply,
    },
};

/// Cases 3 and 10.
#[tokio::test]
async fn a_log_out_ends_the_session_on_all_hosts_and_polling_stores_nothing() {
    const CHAT: &str = "https://chat.other.test";
    let office = Office::start().await;
    let sockets = sockets().await;
    office.cluster.api.apply(&[web("chat", &sockets, json!({ "hostnames": ["chat.other.test"] }))]).await;
    office.configure(json!({ "oidc": { "logOutAtProvider": true } })).await;
    let (browser, elsewhere) = (office.logged_in("alice").await, office.logged_in("alice").await);
    browser.open_until(CHAT, "/").await;
    let (page, mut socket) = browser.send("GET", CHAT, &[&WEBSOCKET[..], &[("Origin", CHAT)]].concat(), "").await;
    assert_eq!(page.status, 101, "{page:?}");

    let copy = browser.at(&[office.cluster.https]);
    let page = browser.open(&format!("{WIKI}/.octelium/logout")).await;
    assert_eq!(who(&browser).await, "alice", "only a POST logs out");
    let page = browser.submit(&page, "/logout", &[]).await;
    assert_eq!(page.text(), "logged out at the provider", "{page:?}");
    assert_eq!(parameter(page.url.as_str(), "id_token_hint").split('.').count(), 3);
    assert_eq!(parameter(page.url.as_str(), "client_id"), crate::fixtures::people::support::provider::CLIENT);
    // The second is Cognito's.
    for name in ["post_logout_redirect_uri", "logout_uri"] {
        assert_eq!(parameter(page.url.as_str(), name), format!("{PORTAL}/logout"));
    }
    socket.rest().await;
    for url in [WIKI, CHAT] {
        assert_eq!(copy.fetch(url, "GET", url).await.status, 401);
    }
    assert_eq!(copy.step(PORTAL).await.next().unwrap().path(), "/login");
    assert_eq!(browser.open(WIKI).await.url.path(), "/login", "the log-in waits for a click");
    assert_eq!(who(&elsewhere).await, "alice");

    let written = || office.cluster.written();
    let before = written();
    let mut connection = office.cluster.connect_tls("wiki").await;
    let cookie = format!("{HOST_COOKIE}={}", copy.cookies(WIKI)[HOST_COOKIE]);
    let poll = get("wiki", "/poll").header("Cookie", &cookie).header("Sec-Fetch-Mode", "cors");
    for _ in 0..1000 {
        let answer = connection.call(&poll).await;
        assert_eq!((answer.status, answer.header("set-cookie")), (401, None));
    }
    office.browser().open_until(WIKI, "/callback").await;
    assert_eq!(written(), before, "neither polls nor a log-in that has only begun");

    let third = office.logged_in("alice").await;
    let page = third.open(&format!("{PORTAL}/sessions")).await;
    third.submit(&page, "/sessions", &[]).await;
    assert!(sessions_of(&office.cluster.api, "alice").await.is_empty());
    assert_eq!(elsewhere.fetch(WIKI, "GET", WIKI).await.status, 401);
}

#[tokio::test]
async fn a_lock_or_the_providers_removal_stops_a_session_at_once() {
    let office = Office::start().await;
    let (browser, api) = (office.logged_in("alice").await, &office.cluster.api);
    let lock = async |kind: &str, name: &str, is_locked: bool| {
        let r#ref = Some(ObjectReference { name: name.to_owned(), ..ObjectReference::default() });
        api.control().set_lock(SetLockRequest { kind: kind.to_owned(), r#ref, is_locked }).await.unwrap();
    };
    lock("User", "alice", true).await;
    let page = browser.open(WIKI).await;
    assert!(page.status == 403 && page.text().contains("locked"), "{page:?}");
    assert_eq!(office.visit_as(person("alice")).await.1.reason(), "BLOCKED");
    lock("User", "alice", false).await;

    // With a second one, the cluster still offers a log-in.
    api.apply(&[office.provider.resource("second", json!({}))]).await;
    for is_locked in [true, false] {
        lock("IdentityProvider", "company", is_locked).await;
        assert_eq!(browser.fetch(WIKI, "GET", WIKI).await.status, if is_locked { 401 } else { 200 });
    }
    let waiting = office.browser();
    let callback = waiting.open_until(&format!("{PORTAL}/login/start?provider=company"), "/callback").await;
    office.configure(json!({ "isDisabled": true })).await;
    assert_eq!(browser.fetch(WIKI, "GET", WIKI).await.status, 401);
    assert_eq!(waiting.open(&callback).await.reason(), "NOT_OFFERED");
    api.core().delete_identity_provider(deletion("company")).await.unwrap();
    office.configure(json!({})).await;
    assert_eq!(browser.fetch(WIKI, "GET", WIKI).await.status, 401, "a provider of the same name is another one");
}

#[tokio::test]
async fn another_issuer_stops_the_sessions_and_groups_of_the_former() {
    let (office, other) = (Office::start().await, Provider::start().await);
    let for_staff = only(&[rule("ALLOW", r#""staff" in ctx.user.spec.groups"#)]);
    office.cluster.api.apply(&[web("wiki", &office.upstream, for_staff)]).await;
    let browser = office.logged_in("alice").await;
    let api = &office.cluster.api;
    api.apply(&[resource("Credential", "own", json!({ "type": "AUTH_TOKEN", "user": "alice" }))]).await;
    let credential_token::Type::AuthenticationToken(token) = api.generate("own").await else { panic!("another type") };
    let own = get("wiki", "/").token(&api.try_log_in(&token.authentication_token, &[]).await.unwrap().access_token);
    assert_eq!(office.cluster.call(&own).await.status, 200);

    office.configure(json!({ "oidc": { "issuerURL": other.url } })).await;
    assert_eq!(browser.fetch(WIKI, "GET", WIKI).await.status, 401);
    assert_eq!(office.cluster.call(&own).await.status, 403, "a Session by a Credential loses the Group");
    // The same subject is somebody else there.
    other.script().person = json!({ "sub": "id-of-alice", "email": "bob@example.com", "email_verified": true });
    let old = browser.at(&[office.cluster.https]);
    assert_eq!(browser.log_in(WIKI).await.text(), "hello");
    assert_eq!(who(&browser).await, "bob");
    other.script().person = person("alice");
    other.script().person["sub"] = json!("new");
    assert_eq!(office.browser().log_in(WIKI).await.text(), "hello");
    assert_eq!(office.cluster.call(&own).await.status, 200, "her address has led to a new link");
    assert_eq!(old.fetch(WIKI, "GET", WIKI).await.status, 401);
}

/// Case 25.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_survives_a_crash_while_its_provider_is_away() {
    let (provider, second, upstream) = (Provider::start().await, Provider::start().await, application().await);
    let mut node = Member::start(&[]).await;
    let mut all = manifests(&provider, &upstream);
    all[2]["spec"]["oidc"]["logOutAtProvider"] = json!(true);
    all.push(second.resource("second", json!({})));
    node.api(&node).await.apply(&all).await;
    let browser = Browser::new(&[node.process().https], &node.process().ca_file());
    assert_eq!(browser.log_in(WIKI).await.text(), "hello");
    let waiting = Browser::new(&[node.process().https], &node.process().ca_file());
    second.script().person = person("bob");
    let callback = waiting.open_until(waiting.open(WIKI).await.link("second").as_str(), "/callback").await;

    provider.script().intercept = Some(Box::new(|_| Some(Reply::Last(Vec::new()))));
    node.process.take().unwrap().kill().await;
    node.restart(&[]).await;
    let [browser, waiting] = [browser, waiting].map(|one| one.at(&[node.process().https]));
    assert_eq!(who(&browser).await, "alice");
    assert_eq!(waiting.open(&callback).await.text(), "hello", "a log-in goes on, and other providers work");
    let newcomer = Browser::new(&[node.process().https], &node.process().ca_file());
    assert_eq!(newcomer.log_in(WIKI).await.reason(), "PROVIDER_UNAVAILABLE");
    assert_eq!(browser.open(WIKI).await.text(), "hello");
    let page = browser.submit(&browser.open(&format!("{PORTAL}/logout")).await, "/logout", &[]).await;
    assert!(page.text().contains("You are logged out"), "{page:?}");
}

/// Case 6.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_step_may_reach_another_node_and_one_may_lag() {
    let (provider, upstream, members) = (Provider::start().await, application().await, three(&[]).await);
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let mut all = manifests(&provider, &upstream);
    all[3]["spec"]["authentication"] = json!({ "allowOAuthClients": true });
    let index = api.apply(&all).await.index;
    api.control().wait_for_index(WaitForIndexRequest { index, timeout_milliseconds: 20_000 }).await.unwrap();
    let (mut nodes, ca) =
        (members.iter().map(|one| one.process().https).collect::<Vec<_>>(), members[0].process().ca_file());
    for name in ["alice", "bob", "carol"] {
        provider.script().person = person(name);
        nodes.rotate_left(1);
        let browser = Browser::new(&nodes, &ca);
        let page = browser.open(WIKI).await;
        assert_eq!((page.text().as_str(), page.trail.len()), ("hello", 7), "no step is repeated: {page:?}");
    }
    let browser = Browser::new(&nodes, &ca);
    provider.script().person = person("dave");
    let tabs = futures_util::future::join_all((0..6).map(|_| browser.open(WIKI))).await;
    assert!(tabs.iter().all(|page| page.text() == "hello"), "{tabs:?}");
    assert_eq!(sessions_of(&api, "dave-*").await.len(), 1);

    let cluster = voters(&api, 3).await;
    let follows =
        |member: &&Member| cluster.nodes.iter().any(|node| node.id == member.id() && node.role() != Role::Leader);
    let lagging = members.iter().find(follows).unwrap().process();
    nodes.retain(|node| *node != lagging.https);
    let early = browser.at(&[lagging.https]);
    let (mut at_wiki, mut at_portal) =
        (early.send("GET", WIKI, &[], "").await.1, early.send("GET", PORTAL, &[], "").await.1);
    let mut of_client = early.send("GET", WIKI, &[], "").await.1;
    // This User's log-ins write what only upgraded nodes know, and must not ask the stopped one for its version.
    let spec = json!({ "type": "HUMAN", "email": "erin@example.com", "authentication": {} });
    api.apply(&[resource("User", "erin", spec)]).await;
    provider.script().person = person("erin");
    lagging.send("STOP").await;
    let browser = Browser::new(&nodes, &ca);
    assert_eq!(browser.open(WIKI).await.text(), "hello");
    let tokens = Ide::new(nodes[0], &ca, WIKI).approved(&browser).await;
    // The requests wait in its sockets, beside the entries that it lacks.
    of_client.send(get("wiki", "/").token(&tokens.access).bytes()).await;
    for (connection, url, name) in [(&mut at_wiki, WIKI, HOST_COOKIE), (&mut at_portal, PORTAL, LOGIN_COOKIE)] {
        let cookie = format!("{name}={}", browser.cookies(url)[name]);
        connection.send(get(&url["https://".len()..], "/").header("Cookie", &cookie).bytes()).await;
    }
    lagging.send("CONT").await;
    assert_eq!([at_wiki.answer().await.short(), at_portal.answer().await.short()], [(200, ""); 2]);
    assert_eq!(of_client.answer().await.short(), (200, ""));
}

#[tokio::test]
async fn at_the_limit_a_log_in_ends_another_session_instead_of_failing() {
    let office = Office::start().await;
    let limit = json!({ "session": { "human": { "maxPerUser": 1 } } });
    office.cluster.api.apply(&[json!({ "kind": "ClusterConfig", "spec": limit })]).await;
    let (first, _second) = (office.logged_in("alice").await, office.logged_in("alice").await);
    assert_eq!(first.fetch(WIKI, "GET", WIKI).await.status, 401);
    assert_eq!(sessions_of(&office.cluster.api, "alice").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_unused_session_meets_the_idle_timeout() {
    if !has_faketime() {
        return;
    }
    let (provider, upstream, node) =
        (Provider::start().await, application().await, Member::start_with_clock("+0").await);
    let (api, mut all) = (node.api(&node).await, manifests(&provider, &upstream));
    let idle = json!({ "session": { "human": { "idleTimeout": { "minutes": 10 } } } });
    all.push(json!({ "kind": "ClusterConfig", "spec": idle }));
    all[3]["spec"]["config"]["http"] = json!({ "header": { "identityToken": {} } });
    api.apply(&all).await;
    let [busy, unused] = [(); 2].map(|()| Browser::new(&[node.process().https], &node.process().ca_file()));
    for browser in [&unused, &busy] {
        assert_eq!(browser.open(WIKI).await.text(), "hello");
    }
    let identity = || upstream.seen().pop().unwrap().header("x-octelium-identity").unwrap().to_owned();
    let first = identity();

    let ann = llm::person(&api, "ann", &[]).await;
    let task = api.task(&ann, json!({})).await.token;
    let is_valid = async |token: &str| api.with(token).control().list_tasks(ListTasksRequest::default()).await.is_ok();

    node.set_clock("+400");
    assert!(is_valid(&task).await);
    assert_eq!(busy.open(WIKI).await.text(), "hello");
    assert_ne!(identity(), first, "the first identity token has expired");
    for user in ["alice", "ann"] {
        until("the use to be recorded", async || {
            let sessions = sessions_of(&api, user).await;
            sessions.into_iter().find_map(|session| session.status?.last_used_at)
        })
        .await;
    }
    node.set_clock("+800");
    until("the task's use to count for its root", async || {
        (is_valid(&ann).await && is_valid(&task).await).then_some(())
    })
    .await;
    assert_eq!(unused.fetch(WIKI, "GET", WIKI).await.status, 401);
    until("the views to know the use", async || (busy.fetch(WIKI, "GET", WIKI).await.status == 200).then_some(()))
        .await;
    provider.script().ahead = 800;
    assert_eq!(unused.open(WIKI).await.text(), "hello", "it logs in again");
}
