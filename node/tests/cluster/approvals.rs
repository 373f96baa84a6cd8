//! A person approves a request: over HTTP and MCP, by the API, the command line and the portal, and on several nodes.

mod approvers;
mod mcp;
mod nodes;
mod portal;

use octelium_api::{
    control::ListRevisionsRequest,
    core::credential_token,
    user::{
        Approval, DecideApprovalRequest, GetApprovalRequest, ListApprovalRequest, approval::State,
        decide_approval_request::Decision,
    },
};
use serde_json::{Value, json};
use tonic::Code;

use crate::support::{
    api::Api,
    cluster::Cluster,
    http::{Answer, Call, post},
    json::JsonApi,
    llm::{person, with},
    manifest::{only, resource, rule, service},
    shell::shell,
    upstream::{Reply, Upstream, answer},
};

const REFUND: &str = r#"{"order": 7, "cents": 10000000000000000001}"#;

/// A rule that allows what `expression` matches after this `approval`.
pub(crate) fn asking(expression: &str, approval: Value) -> Value {
    json!({ "name": "ask", "effect": "ALLOW", "condition": { "match": expression }, "approval": approval })
}

/// The Service `orders`, whose POSTs need this `approval`.
pub(crate) fn orders(upstream: &Upstream, approval: Value) -> Value {
    let rules = [rule("ALLOW", "true"), asking(r#"ctx.request.http.method == "POST""#, approval)];
    service("orders", &upstream.url(), only(&rules))
}

fn refund(token: &str, body: &str) -> Call {
    post("orders", "/refunds?to=card", body).header("Content-Type", "application/json").token(token)
}

/// The ID in a text that has an approval's link or command.
#[track_caller]
pub(crate) fn id_in(text: &str) -> String {
    let rest = text.split_once("/approvals/").or(text.split_once("octeliumctl approve "));
    let Some((_, rest)) = rest else { panic!("nobody is asked: {text}") };
    rest.chars().take_while(char::is_ascii_alphanumeric).collect()
}

#[track_caller]
pub(crate) fn asked(answer: &Answer) -> String {
    assert_eq!(answer.short(), (403, "APPROVAL_REQUIRED"), "{}", answer.text());
    id_in(&answer.text())
}

pub(crate) async fn show(api: &Api, id: &str) -> Result<Approval, Code> {
    let shown = api.user().get_approval(GetApprovalRequest { id: id.to_owned() }).await;
    shown.map(tonic::Response::into_inner).map_err(|status| status.code())
}

async fn decide(api: &Api, id: &str, decision: Decision, reason: &str) -> Result<State, Code> {
    let request = DecideApprovalRequest { id: id.to_owned(), decision: decision.into(), reason: reason.to_owned() };
    api.user().decide_approval(request).await.map(|it| it.get_ref().state()).map_err(|status| status.code())
}

pub(crate) async fn approve(api: &Api, id: &str) -> Result<State, Code> {
    decide(api, id, Decision::Approve, "").await
}

pub(crate) async fn pending(api: &Api) -> Vec<Approval> {
    api.user().list_approval(ListApprovalRequest::default()).await.unwrap().into_inner().items
}

/// The token of a new API key.
pub(crate) async fn key(api: &Api, name: &str, user: &str) -> String {
    let in_a_day = prost_types::Timestamp::from(std::time::SystemTime::now() + std::time::Duration::from_secs(86_400));
    let spec = json!({ "type": "API_KEY", "user": user, "expiresAt": in_a_day.to_string() });
    api.apply(&[resource("Credential", name, spec)]).await;
    match api.generate(name).await {
        credential_token::Type::AccessToken(token) => token.access_token,
        other => panic!("{other:?}"),
    }
}

/// One node with [`orders`], and a person of the Group `finance` whose agent has a key.
struct Shop {
    cluster: Cluster,
    upstream: Upstream,
    /// The access token of her own log-in.
    token: String,
    ann: Api,
    agent: String,
}

impl Shop {
    async fn start(approval: Value) -> Self {
        let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
        let token = person(&cluster.api, "ann", &["finance"]).await;
        let agent = key(&cluster.api, "agent", "ann").await;
        cluster.api.apply(&[orders(&upstream, approval)]).await;
        Self { ann: cluster.api.with(&token), cluster, upstream, token, agent }
    }

    /// The agent sends a refund.
    async fn refund(&self, body: &str) -> Answer {
        self.cluster.call(&refund(&self.agent, body)).await
    }
}

#[tokio::test]
async fn an_approved_request_is_not_mirrored() {
    let (shop, mirror) = (Shop::start(json!({})).await, Upstream::ok().await);
    let spec = json!({
        "config": { "upstream": { "mirrors": [{ "config": "copy" }] } },
        "dynamicConfig": { "configs": [{ "name": "copy", "upstream": { "url": mirror.url() } }] },
    });
    shop.cluster.api.apply(&[with(orders(&shop.upstream, json!({})), json!({ "spec": spec }))]).await;
    approve(&shop.ann, &asked(&shop.refund(REFUND).await)).await.unwrap();
    assert_eq!(shop.refund(REFUND).await.status, 200);
    assert_eq!(shop.cluster.call(&Call::new("GET", "orders", "/").token(&shop.agent)).await.status, 200);
    crate::support::until("the GET", async || mirror.seen().into_iter().find(|seen| seen.method == "GET")).await;
    assert_eq!(mirror.seen().len(), 1);
}

#[tokio::test]
async fn an_approval_is_good_once_for_exactly_the_request_that_was_shown() {
    let shop = Shop::start(json!({})).await;
    let id = asked(&shop.refund(REFUND).await);
    assert_eq!(asked(&shop.refund(REFUND).await), id);
    let shown = show(&shop.ann, &id).await.unwrap();
    let call = shown.call.unwrap();
    assert_eq!((&*shown.user, &*shown.key, &*shown.url, &*shown.obstacle), ("ann", "agent", "", ""));
    assert_eq!(
        (&*call.service, &*call.target, &*call.content),
        ("orders.default", "/refunds?to=card", REFUND.as_bytes())
    );
    assert_eq!(approve(&shop.ann, &id).await, Ok(State::Approved));
    assert_eq!(approve(&shop.ann, &id).await, Ok(State::Approved));

    let mut elsewhere = refund(&shop.agent, REFUND);
    elsewhere.target = "/refunds?to=cash".to_owned();
    for other in [
        refund(&shop.agent, &REFUND.replace("01}", "02}")),
        elsewhere,
        refund(&shop.agent, REFUND).header("X-Amz-Target", "Orders.Delete"),
        refund(&key(&shop.cluster.api, "second", "ann").await, REFUND),
    ] {
        assert_ne!(asked(&shop.cluster.call(&other).await), id);
    }
    assert!(shop.upstream.seen().is_empty());

    let reordered = r#"{"cents":10000000000000000001,"order":7}"#;
    let passed = shop.refund(reordered).await;
    assert_eq!((passed.status, shop.upstream.only().body), (200, REFUND.into()));
    let record = shop.cluster.record("the approved request", |record| record["approval"]["state"] == "USED").await;
    assert_eq!((&record["approval"]["id"], &record["approval"]["approvers"]), (&json!(id), &json!("ann")));
    assert!(show(&shop.ann, &id).await.unwrap().call.unwrap().content.is_empty());
    assert_eq!(decide(&shop.ann, &id, Decision::Reject, "").await, Err(Code::FailedPrecondition));

    let again = asked(&shop.refund(REFUND).await);
    assert!(again != id && show(&shop.ann, &again).await.unwrap().last_used_at.is_some());
    assert_eq!(approve(&shop.ann, &id).await, Err(Code::NotFound));
    assert!(shop.upstream.seen().is_empty());
}

#[tokio::test]
async fn a_rejection_stands_and_the_history_has_all_decisions_without_arguments() {
    let shop = Shop::start(json!({})).await;
    let id = asked(&shop.refund(REFUND).await);
    approve(&shop.ann, &id).await.unwrap();
    for reason in ["a\nb", &"x".repeat(501)] {
        assert_eq!(decide(&shop.ann, &id, Decision::Reject, reason).await, Err(Code::InvalidArgument));
    }
    assert_eq!(decide(&shop.ann, &id, Decision::Reject, "too much").await, Ok(State::Rejected));
    assert_eq!(approve(&shop.ann, &id).await, Err(Code::FailedPrecondition));
    let refused = shop.refund(REFUND).await;
    assert!(refused.short() == (403, "APPROVAL_REJECTED") && refused.text().contains("too much"), "{refused:?}");
    let own = asked(&shop.refund("{}").await);
    assert_eq!(decide(&shop.cluster.api.with(&shop.agent), &own, Decision::Reject, "").await, Ok(State::Rejected));
    assert!(shop.upstream.seen().is_empty() && pending(&shop.ann).await.is_empty());

    let request = ListRevisionsRequest { kind: "Approval".to_owned(), ..Default::default() };
    let revisions = shop.cluster.api.control().list_revisions(request).await.unwrap().into_inner().revisions;
    assert_eq!(revisions.len(), 3);
    for (revision, (id, done)) in revisions.iter().zip([(&own, "cancelled"), (&id, "rejected"), (&id, "approved")]) {
        let summary = revision.summary();
        assert!(summary.starts_with(&format!("Approval {id}/ann/orders.default/POST/")) && summary.ends_with(done));
        assert_eq!(revision.who(), "ann");
    }
    let exported = shop.cluster.node.control.unsent_revisions().await.unwrap().revisions;
    assert!(revisions.iter().all(|revision| exported.contains(revision)));
    assert!(!format!("{exported:?}").contains("cents"));
}

#[tokio::test]
async fn rules_decide_again_when_the_request_is_repeated() {
    let shop = Shop::start(json!({})).await;
    let id = asked(&shop.refund(REFUND).await);
    approve(&shop.ann, &id).await.unwrap();
    let denying = service("orders", &shop.upstream.url(), only(&[asking("true", json!({})), rule("DENY", "true")]));
    shop.cluster.api.apply(&[denying]).await;
    assert_eq!(shop.refund(REFUND).await.short(), (403, "DENIED"));
    shop.cluster.api.apply(&[orders(&shop.upstream, json!({ "group": "finance" }))]).await;
    assert_ne!(asked(&shop.refund(REFUND).await), id);
    assert!(shop.upstream.seen().is_empty());
}

#[tokio::test]
async fn a_caller_is_told_what_to_do_if_nobody_can_be_asked_or_too_many_wait() {
    let shop = Shop::start(json!({})).await;
    let bot = shop.cluster.call(&refund(&shop.cluster.api.caller("bot").await, REFUND)).await;
    assert!(bot.short() == (403, "APPROVAL_UNAVAILABLE") && bot.text().contains("approval.group"), "{bot:?}");
    let mut ids = Vec::new();
    for number in 0..20 {
        ids.push(asked(&shop.refund(&number.to_string()).await));
    }
    let refused = shop.refund("20").await;
    assert!(
        refused.short() == (429, "APPROVAL_LIMIT") && refused.text().contains("octeliumctl get approvals"),
        "{refused:?}"
    );
    decide(&shop.ann, &ids[0], Decision::Reject, "").await.unwrap();
    asked(&shop.refund("20").await);

    // They end with their Session.
    shop.cluster.api.core().delete_credential(crate::support::api::deletion("agent")).await.unwrap();
    assert_eq!(approve(&shop.ann, &ids[1]).await, Err(Code::NotFound));
    shop.cluster.node.control.sweep().await.unwrap();
    assert_eq!(shop.cluster.node.control.watch().borrow().key_names("approval/").count(), 0);

    shop.cluster.api.apply(&[orders(&shop.upstream, json!({ "requirePasskey": true }))]).await;
    let without_portal = shop.cluster.call(&refund(&shop.token, REFUND)).await;
    assert_eq!(without_portal.short(), (403, "APPROVAL_UNAVAILABLE"));
}

#[tokio::test]
async fn a_person_without_policies_decides_by_the_json_api_and_on_the_command_line() {
    let shop = Shop::start(json!({})).await;
    let (id, mut api) = (asked(&shop.refund("1").await), JsonApi::connect(&shop.cluster).await);
    let path = |method: &str| format!("/octelium.api.main.user.v1.MainService/{method}");
    assert_eq!(api.call(&path("ListApproval"), &json!({}), &shop.token).await.1["items"][0]["id"], id);
    assert_eq!(api.call(&path("GetApproval"), &json!({ "id": id }), &shop.token).await.1["state"], "PENDING");
    let decision = json!({ "id": id, "decision": "APPROVE" });
    assert_eq!(api.call(&path("DecideApproval"), &decision, &shop.token).await.1["state"], "APPROVED");

    let Some(shell) = shell(&shop.cluster).await else { return };
    let body = "{\"note\": \"\\u001b[2J\u{202e}\u{200b}\\n  \\\"cents\\\": 1\", \"cents\": 10000000000000000001}";
    let (id, other) = (asked(&shop.refund(body).await), asked(&shop.refund("2").await));
    assert_eq!(shell.run(&["approval", "show", &id]).await.code, 3, "not even root sees it");
    let credential_token::Type::AuthenticationToken(token) = shop.cluster.api.generate("ann").await else { panic!() };
    let (home, token) = (shell.path("ann"), token.authentication_token);
    let ann =
        async |arguments: &[&str], input: &str| shell.run_with(arguments, &[("OCTELIUM_HOME", &home)], input).await;
    ann(&["login", "--auth-token", "-"], &token).await.ok();
    let list = ann(&["approval"], "").await.ok();
    assert!(list.lines().count() == 3 && list.contains(&id) && list.contains("POST /refunds?to=card"), "{list}");
    assert_eq!(ann(&["approval", "approve", &id], "y\n").await.code, 2, "only a terminal can say yes");
    let shown = ann(&["approval", "approve", &id[..8], "--yes"], "").await.ok();
    assert!(shown.contains("   2 |   \"cents\": 10000000000000000001,\n") && shown.contains("   4 | }\n"), "{shown}");
    assert!(!shown.contains(['\u{1b}', '\u{202e}', '\u{200b}']), "{shown}");
    assert_eq!(shop.refund(body).await.status, 200);
    let rejected = ann(&["approval", "reject", &other, "--reason", "no", "-o", "json"], "").await.ok();
    assert_eq!(serde_json::from_str::<Value>(&rejected).unwrap()["rejectedBy"], "ann");
    assert_eq!(shell.run(&["history", "approvals"]).await.ok().lines().count(), 4);
}

#[tokio::test]
async fn an_approval_counts_for_one_destination_and_is_never_sent_twice() {
    let shop = Shop::start(json!({})).await;
    let fragile = Upstream::start(|seen| match &*seen.method {
        "GET" => answer("200 OK", &[], ""),
        _ => Reply::Last(Vec::new()),
    })
    .await;
    let rules = only(&[rule("ALLOW", "true"), asking(r#"ctx.request.http.method == "DELETE""#, json!({}))]);
    let choice =
        json!({ "condition": { "match": "ctx.request.http.headers['user-agent'] == 'live'" }, "configName": "live" });
    let dynamic =
        json!({ "configs": [{ "name": "live", "upstream": { "url": shop.upstream.url() } }], "rules": [choice] });
    shop.cluster
        .api
        .apply(&[service("orders", &fragile.url(), with(rules, json!({ "dynamicConfig": dynamic })))])
        .await;

    let delete = || Call::new("DELETE", "orders", "/7").token(&shop.agent);
    let id = asked(&shop.cluster.call(&delete()).await);
    approve(&shop.ann, &id).await.unwrap();
    assert_ne!(asked(&shop.cluster.call(&delete().header("User-Agent", "live")).await), id);
    // It would be sent again over a new connection, as the kept one closes without an answer.
    let mut connection = shop.cluster.connect().await;
    assert_eq!(connection.call(&Call::new("GET", "orders", "/").token(&shop.agent)).await.status, 200);
    assert_eq!(connection.call(&delete()).await.status, 502);
    assert_eq!((fragile.seen().len(), shop.upstream.seen().len()), (2, 0));
}
