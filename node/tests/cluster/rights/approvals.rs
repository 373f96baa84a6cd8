//! What an approval is bound to, when it is asked for and used, and whom it concerns. Also the rate limits of batches.

use futures_util::future::join_all;
use octelium_api::{
    control::{ListEventsRequest, ListRevisionsRequest},
    core::{GenerateCredentialTokenRequest, credential_token, event},
    meta::ObjectReference,
};
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    approvals::{approve, asked, asking, id_in, key, orders, pending, show},
    fixtures::{
        people::support::{Office, PORTAL},
        teams::{Teams, open_service},
    },
    support::{
        api::{Api, deletion},
        batches::{Account, calls},
        cluster::Cluster,
        http::{get, post},
        llm::{
            Gateway,
            ask::{Format, chat},
            budget, model, person, with,
        },
        manifest::{only, resource, rule, workload},
        mcp::{self, Client, MODERN, server::Server},
        until,
        upstream::Upstream,
    },
};

fn plugin(name: &str, condition: &str, block: Value) -> Value {
    with(json!({ "name": name, "condition": { "match": condition } }), block)
}

fn rate_limit(name: &str, condition: &str, limit: u64) -> Value {
    plugin(name, condition, json!({ "rateLimit": { "limit": limit, "window": { "days": 1 } } }))
}

/// The Service with rules that allow all, but what `condition` matches only after this `approval`.
fn with_approval(service: Value, condition: &str, approval: Value) -> Value {
    with(service, json!({ "spec": only(&[rule("ALLOW", "true"), asking(condition, approval)]) }))
}

async fn content(api: &Api, id: &str) -> String {
    String::from_utf8(show(api, id).await.unwrap().call.unwrap().content).unwrap()
}

#[tokio::test]
async fn a_repeat_is_decided_and_sent_as_the_approved_request() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let api = &cluster.api;
    let (fay, bot) = (api.with(&person(api, "fay", &["finance"]).await), api.caller("bot").await);
    let finance = || json!({ "group": "finance" });
    let serve = async |spec: Value| api.apply(&[with(orders(&upstream, finance()), json!({ "spec": spec }))]).await;
    let plugins = |all: &[Value]| json!({ "config": { "http": { "plugins": all } } });
    let form = |boundary: &str, amount: u32| {
        let body = format!(
            "--{boundary}\r\nContent-Disposition: form-data; name=\"amount\"\r\n\r\n{amount}\r\n--{boundary}--\r\n"
        );
        post("orders", "/", body)
            .header("Content-Type", &format!("multipart/form-data; boundary={boundary}"))
            .token(&bot)
    };
    let of_shop = "ctx.request.http.headers['x-account'] == 'shop'";
    serve(plugins(&[rate_limit("once", of_shop, 1)])).await;
    let first = form("first", 5).header("X-Account", "shop").header("X-Api-Token", "hush");
    let repeat = form("a-longer-one", 5)
        .header("X-Account", "mine")
        .header("X-Force", "yes")
        .header("Connection", "x-api-token");
    let id = asked(&cluster.call(&first).await);
    assert_eq!(asked(&cluster.call(&repeat).await), id);
    assert!(!format!("{:?}", show(&fay, &id).await).contains("hush"));
    let shown = content(&fay, &id).await;
    approve(&fay, &id).await.unwrap();
    assert_ne!(asked(&cluster.call(&form("first", 6)).await), id);
    assert_eq!(cluster.call(&repeat).await.status, 200);
    let seen = upstream.only();
    let sent = ["x-account", "x-api-token", "x-force", "content-type"].map(|name| seen.header(name));
    assert_eq!(sent, [Some("shop"), Some("hush"), None, Some("multipart/form-data; boundary=first")]);
    assert_eq!(seen.body, shown.as_bytes());

    // Limits and rules see the approved headers, and their refusals leave the approval.
    approve(&fay, &asked(&cluster.call(&first).await)).await.unwrap();
    assert_eq!(cluster.call(&repeat).await.short(), (429, "RATE_LIMITED"));
    serve(only(&[asking("true", finance()), rule("DENY", of_shop)])).await;
    assert_eq!(cluster.call(&repeat).await.short(), (403, "DENIED"));
    // An answer of the gateway's own uses it up.
    serve(plugins(&[plugin("own", "true", json!({ "direct": { "statusCode": 200 } }))])).await;
    assert_eq!(cluster.call(&repeat).await.status, 200);
    let id = asked(&cluster.call(&repeat).await);

    if cfg!(feature = "lua") {
        let witness = Upstream::ok().await;
        let script = format!("function onRequest(ctx) http.client():request():post('{}') end", witness.url());
        let lua = json!({ "lua": { "inline": script, "allowedDestinations": [witness.address] } });
        serve(plugins(&[plugin("acts", "true", lua)])).await;
        approve(&fay, &id).await.unwrap();
        join_all((0..8).map(|_| cluster.call(&repeat))).await;
        assert_eq!((witness.seen().len(), upstream.seen().len()), (1, 1));
    }

    let schema = json!({ "jsonSchema": { "inline": r#"{"required": ["order"]}"# } });
    serve(plugins(&[plugin("shape", "true", schema)])).await;
    let invalid = post("orders", "/", "{}").header("Content-Type", "application/json").token(&bot);
    assert_eq!(cluster.call(&invalid).await.code(), "BODY_MISMATCH");

    // A Group of the same name isn't the one that was asked.
    assert!(!pending(&fay).await.is_empty());
    api.apply(&[orders(&upstream, json!({})), resource("User", "fay", json!({ "type": "HUMAN" }))]).await;
    api.core().delete_group(deletion("finance")).await.unwrap();
    assert!(pending(&api.with(&person(api, "gus", &["finance"]).await)).await.is_empty());
}

#[tokio::test]
async fn guards_come_before_the_question_and_limits_before_the_use() {
    let gateway = Gateway::start().await;
    let (ann, bob) = (gateway.api.with(&gateway.ann), &gateway.bob);
    let patterns = json!([{ "regex": "swordfish" }, { "regex": "4111[0-9]+", "action": "REDACT" }]);
    let guard = plugin("cards", "true", json!({ "guardrail": { "patterns": patterns } }));
    let staff = || json!({ "group": "staff" });
    let serve = async |tokens: u64| {
        let mut slow = model("slow", &["oai/gpt-stalled"]);
        slow["targets"][0]["maxConcurrent"] = 1.into();
        let plugins = [guard.clone(), budget("all", json!({ "limit": tokens, "estimate": "BOUND" }))];
        let llm = json!({ "models": [slow, model("big", &["oai/gpt-ok"])], "plugins": plugins, "queue": { "timeout": "100ms" } });
        gateway.apply(&[with_approval(gateway.service("ai", llm), "ctx.request.llm.model == 'big'", staff())]).await;
    };
    serve(10).await;
    let say = async |text: &str| gateway.ask(&chat("big").saying(text).max(100).by(bob)).await;
    assert_eq!(say("swordfish").await.code(), "GUARD_DENIED");
    assert!(pending(&ann).await.is_empty());
    let id = asked(&*say("Pay 41112222").await);
    assert!(content(&ann, &id).await.contains("Pay [REDACTED"));
    approve(&ann, &id).await.unwrap();
    assert_eq!(say("Pay 41112222").await.code(), "BUDGET_EXCEEDED");
    serve(1_000_000).await;
    let mut running = gateway.open(&chat("slow").max(100).stream()).await;
    running.read_until(|text| text.contains("Hello")).await;
    assert_eq!(say("Pay 41112222").await.short(), (429, "QUEUE_TIMEOUT"));
    running.leave();
    let served = until("a slot", async || Some(say("Pay 41112222").await).filter(|it| it.status != 429)).await;
    assert_eq!((served.status, gateway.openai.calls()), (200, 2));
    let is_use = |record: &Value| record["approval"]["state"] == "USED";
    until("the record", async || gateway.nodes[0].records(&id).into_iter().find(is_use)).await;
    assert_ne!(asked(&*say("Pay 41112222").await), id);

    let (server, is_call) = (Server::start("alpha", MODERN).await, "ctx.request.mcp.method == 'tools/call'");
    let serve = async |limit: &str| {
        let tools = mcp::service(&[server.config()], json!({ "plugins": [guard, rate_limit(limit, is_call, 1)] }));
        gateway.apply(&[with_approval(tools, is_call, staff())]).await;
    };
    serve("first").await;
    let client = Client::connect(gateway.nodes[0].http, MODERN, Some(bob)).await;
    let call = async |text: &str| client.call("alpha_echo", json!({ "text": text })).await;
    assert_eq!(call("swordfish").await.code(), "GUARD_DENIED");
    for code in ["", "RATE_LIMITED"] {
        let id = id_in(&call("Pay 41112222").await.text());
        assert!(content(&ann, &id).await.contains("Pay [REDACTED"));
        approve(&ann, &id).await.unwrap();
        assert_eq!((call("Pay 41112222").await.code(), server.count("tools/call")), (code, 1));
    }
    serve("second").await;
    join_all((0..2).map(|_| call("Pay 41112222"))).await;
    assert_eq!(server.count("tools/call"), 2);
}

#[tokio::test]
async fn each_line_of_a_batch_counts_against_rate_limits() {
    let (gateway, account) = (Gateway::start().await, Account::start().await);
    let limits = [
        rate_limit("big", "ctx.request.llm.model == 'gpt-big'", 120),
        rate_limit("bob", "ctx.user.metadata.name == 'bob'", 3),
    ];
    gateway.apply(&[account.serve(gateway.service("ai", json!({ "plugins": limits })))]).await;
    let upload = async |model: &str, count: usize| {
        let asks: Vec<_> = (0..count).map(|_| chat(model)).collect();
        gateway.call(calls::upload("batch", calls::lines(&asks)).token(&gateway.ann)).await
    };
    let create =
        async |file: &Value| gateway.call(calls::create(file["id"].as_str().unwrap()).token(&gateway.ann)).await;
    let refused = upload("gpt-big", 121).await;
    assert!(refused.status == 429 && refused.text().contains("smaller batches"), "{}", refused.text());
    let fifty = upload("gpt-big", 50).await.json();
    assert_eq!([create(&fifty).await.status, create(&fifty).await.status], [200, 200]);
    let refused = create(&fifty).await;
    assert!(refused.short() == (429, "RATE_LIMITED") && refused.header("retry-after").is_some());
    // The refused batch has cost nothing.
    for (model, count, status) in [("gpt-big", 20, 200), ("gpt-big", 1, 429), ("gpt-small", 50, 200)] {
        assert_eq!(create(&upload(model, count).await.json()).await.status, status, "{model} {count}");
    }
    assert_eq!(gateway.ask(&chat("gpt-big")).await.status, 429);

    let three = [(); 3].map(|()| Format::Messages.ask("claude-ok"));
    for (asks, status) in [(&three[..], 200), (&three[..1], 429)] {
        assert_eq!(gateway.call(calls::create_inline(asks).token(&gateway.bob)).await.status, status);
    }
}

#[tokio::test]
async fn a_team_hears_of_its_rules_approvals_and_no_maker_of_the_key_gives_them() {
    let teams = Teams::start().await;
    let api = &teams.cluster.api;
    let max = api.with(&person(api, "max", &["payments-leads"]).await);
    let zoe = api.with(&person(api, "zoe", &["payments-leads"]).await);
    api.apply(&[open_service("shared", &teams.search.url(), json!({}))]).await;
    teams.permit(json!({ "sharedServices": [{ "name": "shared" }] })).await;
    teams.ann.apply(&[with_approval(workload("bot.payments"), "true", json!({ "group": "payments-leads" }))]).await;
    let old = key(&teams.ann, "key.payments", "bot.payments").await;
    let credential_ref = Some(ObjectReference { name: "key.payments".to_owned(), ..Default::default() });
    let mut rotation = tonic::Request::new(GenerateCredentialTokenRequest { credential_ref });
    rotation.metadata_mut().insert("overlap", "1h".parse().unwrap());
    let rotated = max.core().generate_credential_token(rotation).await.unwrap().into_inner().r#type;
    let Some(credential_token::Type::AccessToken(new)) = rotated else { panic!("{rotated:?}") };

    let events = async |api: &Api| {
        let all = api.control().list_events(ListEventsRequest::default()).await.unwrap().into_inner().events;
        all.into_iter().filter(|it| it.r#type() == event::Type::ApprovalPending).map(|it| it.team).collect::<Vec<_>>()
    };
    let mut ids = Vec::new();
    for token in [&old, &new.access_token] {
        ids.push(asked(&teams.cluster.call(&get("shared", "/").token(token)).await));
    }
    until("the events", async || (events(&teams.vic).await == ["payments"; 2]).then_some(())).await;
    assert_eq!((events(api).await.len(), events(&teams.bea).await.len()), (2, 0));
    for id in &ids {
        for maker in [&teams.ann, &max] {
            assert_eq!(approve(maker, id).await, Err(Code::PermissionDenied));
        }
        approve(&zoe, id).await.unwrap();
    }
    for (reader, count) in [(&teams.vic, 2), (&teams.bea, 0)] {
        let request = ListRevisionsRequest { kind: "Approval".to_owned(), ..Default::default() };
        assert_eq!(reader.control().list_revisions(request).await.unwrap().into_inner().revisions.len(), count);
    }

    // A key for the team sees nothing of its User's other work.
    api.apply(&[orders(&teams.search, json!({}))]).await;
    let own = asked(&teams.cluster.call(&post("orders", "/", "").token(&teams.tokens[0])).await);
    let confined =
        crate::fixtures::teams::key(api, "of-ann", json!({ "user": "ann", "team": "payments" })).await.unwrap();
    assert!(show(&teams.ann, &own).await.is_ok() && show(&api.with(&confined), &own).await.is_err());
}

#[tokio::test]
async fn a_person_approves_her_own_call_from_the_playground_in_the_same_browser() {
    let (office, server) = (Office::start().await, Server::start("alpha", MODERN).await);
    let tools = mcp::service(&[server.config()], json!({}));
    office.cluster.api.apply(&[with_approval(tools, "ctx.request.mcp.method == 'tools/call'", json!({}))]).await;
    let alice = office.logged_in("alice").await;
    let hidden = alice.open(&format!("{PORTAL}/sessions")).await.form("/logout").1;
    let fields = [("service", "tools"), ("tool", "alpha_echo"), ("arguments", r#"{"text": "hi"}"#)];
    let form = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(hidden).extend_pairs(fields).finish();
    let play = async || alice.post(PORTAL, &format!("{PORTAL}/playground"), &form).await.text();
    let id = id_in(&play().await);
    let path = format!("/approvals/{id}");
    let page = alice.submit(&alice.open(&format!("{PORTAL}{path}")).await, &path, &[]).await;
    assert!(page.text().contains("<h1>Approved</h1>"), "{page:?}");
    play().await;
    assert_ne!(id_in(&play().await), id);
    assert_eq!(server.count("tools/call"), 1);
}
