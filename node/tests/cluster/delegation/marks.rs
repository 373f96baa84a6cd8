//! Rules remember what a task has read. `llm/entrances.txt` has the entrances of models and of tools from an API.

use futures_util::future::join_all;
use octelium_api::{
    control::{ClearMarksRequest, ExplainDecisionRequest, ExplainRequestRequest, SampleCaller, SampleRequest},
    user::{DecideApprovalRequest, ListApprovalRequest, decide_approval_request::Decision},
};
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::{
        issuers::Site,
        marks::{Lagging, asking, marking, rules, servers, tools},
        teams::{self, Teams},
    },
    support::{
        cluster::Cluster,
        http::{get, post},
        llm::{Gateway, ask::chat, exchange::Exchange, person, with},
        manifest::{at, inline, only, resource, rule, service},
        mcp::{self, Client, LEGACY, MODERN, notified, result},
        until,
        upstream::{Upstream, answer},
    },
};

const ASKS: &str = "APPROVAL_REQUIRED";

#[tokio::test]
async fn sending_needs_approval_once_a_task_has_read_both_until_a_person_clears_its_marks() {
    let (cluster, servers) = (Cluster::start().await, servers().await);
    let api = &cluster.api;
    let (ann, bob) = (person(api, "ann", &[]).await, person(api, "bob", &["leads"]).await);
    let mut rules = rules();
    rules[3]["approval"] = json!({ "group": "leads" });
    api.apply(&[tools(&servers, &rules)]).await;
    let client = Client::connect(cluster.http, MODERN, None).await;
    let call = async |token: &str, tool: &str| client.by(token).call(tool, json!({})).await;

    let (outer, other) = (api.task(&ann, json!({})).await, api.task(&ann, json!({})).await);
    let (reader, sender) = (api.task(&outer.token, json!({})).await, api.task(&outer.token, json!({})).await);
    let read = call(&reader.token, "web_echo").await;
    assert_eq!(call(&sender.token, "mail_send").await.code(), "");
    call(&reader.token, "crm_echo").await;
    api.with(&outer.token).end_task(&reader.id).await.unwrap();
    let refused = call(&sender.token, "mail_send").await;
    assert_eq!((refused.code(), servers[2].count("tools/call")), (ASKS, 1));

    let source = "`untrusted`, set by `tools/call web_echo` at `tools.default`";
    let read_id = read.header("x-octelium-request-id").unwrap();
    let names_source = |text: &String| text.contains(source) && text.contains(read_id);
    let mut approver = api.with(&bob).user();
    let asked = approver.list_approval(ListApprovalRequest::default()).await.unwrap().into_inner().items.remove(0);
    assert!(asked.marks.len() == 2 && names_source(&asked.marks[0]), "{asked:?}");
    let approval = DecideApprovalRequest { id: asked.id, decision: Decision::Approve.into(), reason: String::new() };
    approver.decide_approval(approval).await.unwrap();
    let late = api.task(&sender.token, json!({})).await;
    for (task, expected) in [(&sender, ""), (&sender, ASKS), (&outer, ASKS), (&late, ASKS), (&other, "")] {
        assert_eq!(call(&task.token, "mail_send").await.code(), expected);
    }

    let key = teams::key(api, "agent", json!({ "user": "ann" })).await.unwrap();
    assert_eq!(api.clear_marks(&outer.id).await, Err(Code::PermissionDenied), "root is no person");
    for (token, task, expected) in [
        (&outer.token, &outer, Err(Code::PermissionDenied)),
        (&key, &outer, Err(Code::PermissionDenied)),
        (&bob, &outer, Err(Code::NotFound)),
        (&ann, &sender, Err(Code::FailedPrecondition)),
        (&ann, &outer, Ok(2)),
    ] {
        assert_eq!(api.with(token).clear_marks(&task.id).await, expected);
    }
    assert_eq!(call(&late.token, "mail_send").await.code(), "");

    api.with(&ann).end_task(&outer.id).await.unwrap();
    let record = cluster.record("the read", |record| record["metadata"]["id"] == read_id).await;
    assert_eq!(record["marks"], json!([{ "name": "untrusted" }]));
    cluster.record_of(&refused).await;
    let question = ExplainDecisionRequest { id: refused.decision().to_owned() };
    let told = api.control().explain_decision(question).await.unwrap().into_inner();
    assert!(told.notes.iter().any(names_source), "{told:?}");

    // Without a task they are the Session's, which can't shed them.
    for token in [&ann, &key] {
        call(token, "web_echo").await;
        call(token, "crm_echo").await;
    }
    let heir = api.task(&ann, json!({})).await;
    assert_eq!(call(&heir.token, "mail_send").await.code(), ASKS);
    assert_eq!(api.with(&ann).clear_marks(&heir.id).await, Err(Code::PermissionDenied));
    let session = api.session_of(&cluster, &ann).await.metadata.unwrap().name;
    let own = api.with(&ann).control().clear_marks(ClearMarksRequest { session, ..Default::default() }).await;
    assert_eq!(own.unwrap_err().code(), Code::PermissionDenied);
    let key = teams::token(api, "agent").await.unwrap();
    assert_eq!(call(&key, "mail_send").await.code(), ASKS, "a rotation keeps them");
    api.with(&ann)
        .control()
        .clear_marks(ClearMarksRequest { key: "agent".into(), ..Default::default() })
        .await
        .unwrap();
    assert_eq!(call(&key, "mail_send").await.code(), "");

    let spec = json!({ "type": "HUMAN", "authorization": { "policies": ["octelium-api-full-access"] } });
    api.apply(&[resource("User", "bob", spec)]).await;
    assert_eq!(api.with(&bob).clear_marks(&heir.id).await, Ok(2));
}

#[tokio::test]
async fn all_that_reads_from_a_server_marks_and_is_not_cut_by_later_marks() {
    let (cluster, servers) = (Cluster::start().await, servers().await);
    let api = &cluster.api;
    let ann = person(api, "ann", &[]).await;
    let once = rule("DENY", "ctx.request.mcp.tool == 'slow' && size(ctx.session.status.marks) > 0");
    api.apply(&[tools(&servers, &[rules(), vec![once]].concat())]).await;
    for (method, params, expected) in [
        ("tools/list", json!({}), ""),
        ("prompts/get", json!({ "name": "web_greet" }), "untrusted"),
        ("resources/read", json!({ "uri": servers[1].uri() }), "private"),
        // No server lists it, so one after another is asked.
        ("resources/read", json!({ "uri": "test://crm/unlisted" }), "private untrusted"),
    ] {
        let task = api.task(&ann, json!({})).await;
        result(&Client::connect(cluster.http, LEGACY, Some(&task.token)).await.ask(method, params).await);
        assert_eq!(api.marks_of(&task.id).await, expected, "{method}");
    }

    let client = Client::connect(cluster.http, MODERN, Some(&ann)).await;
    let mut slow = client.open(&client.tool_request("web_slow", json!({}))).await;
    notified(&mut slow, "notifications/progress").await;
    client.text("crm_echo", json!({})).await;
    assert_eq!(client.call("web_slow", json!({})).await.code(), "DENIED");
    servers[0].release();
    assert_eq!(mcp::text(&slow.finish().await), "done");
}

#[tokio::test]
async fn every_matching_rule_marks_what_is_served_and_nothing_else_does() {
    let site = Site::start().await;
    let (cluster, api) = (&site.cluster, &site.cluster.api);
    let upstream = Upstream::start(|_| answer("200 OK", &[("Cache-Control", "public, max-age=600")], "text")).await;
    let ann = person(api, "ann", &[]).await;
    let path = |path: &str| format!("ctx.request.http.path == '{path}'");
    let rego = "package octelium.condition\nmatch if {\n input.ctx.request.http.path == \"/send\"\n \
                \"page\" in input.ctx.session.status.marks\n}";
    let rules = [
        at(-2, rule("ALLOW", &path("/page"))),
        rule("ALLOW", "true"),
        marking("page", &path("/page")),
        at(4, marking("weak", &path("/page"))),
        marking("failed", "int(ctx.request.http.queryParams.n) == 1"),
        marking("never", "ctx.request.http.path in ['/denied', '/asked']"),
        rule("DENY", &path("/denied")),
        asking(&path("/asked")),
        with(marking("shadow", "true"), json!({ "isShadow": true })),
        json!({ "effect": "DENY", "condition": { "opa": { "inline": rego } } }),
    ];
    let cache = json!({ "name": "cache", "condition": { "matchAny": true }, "cache": {} });
    let config = json!({ "config": { "upstream": { "url": upstream.url() }, "http": { "plugins": [cache] } } });
    let open = json!({ "isAnonymous": true, "authorization": { "enableAnonymous": true } });
    site.apply(&[
        site.service("api", with(only(&rules), config)),
        service("open", &upstream.url(), with(only(&[marking("page", "true")]), open)),
    ])
    .await;

    assert_eq!(cluster.call(&get("api", "/page").token(&site.token(json!({})))).await.short(), (403, "MARK_REFUSED"));
    assert_eq!(cluster.call(&get("open", "/")).await.short(), (403, "MARK_REFUSED"));
    assert!(upstream.seen().is_empty());

    let task = api.task(&ann, json!({})).await;
    let call = async |target: &str| cluster.call(&get("api", target).token(&task.token)).await.status;
    let session = api.session_of(cluster, &task.token).await.metadata.unwrap().name;
    let question = ExplainRequestRequest {
        caller: Some(SampleCaller { session, ..Default::default() }),
        request: Some(SampleRequest { url: "api/page".into(), ..Default::default() }),
    };
    let told = api.control().explain_request(question).await.unwrap().into_inner();
    assert!(told.notes.contains(&"It would set the mark `page`.".to_owned()), "{told:?}");
    for (target, status, marks) in [
        ("/denied", 403, ""),
        ("/asked", 403, ""),
        ("/send", 200, ""),
        ("/?n=x", 200, "failed"),
        ("/page", 200, "failed page weak"),
        ("/send", 403, "failed page weak"),
    ] {
        assert_eq!((call(target).await, &*api.marks_of(&task.id).await), (status, marks), "{target}");
    }
    let version = async || api.session_of(cluster, &task.token).await.metadata.unwrap().resource_version;
    let before = version().await;
    assert_eq!((call("/page").await, version().await), (200, before), "a mark is written once");

    until("a response from the cache", async || {
        api.with(&ann).clear_marks(&task.id).await.unwrap();
        let sent = upstream.seen().len();
        assert_eq!((call("/page").await, &*api.marks_of(&task.id).await), (200, "page weak"));
        (upstream.seen().len() == sent).then_some(())
    })
    .await;

    // The rest of a body could hold what was read meanwhile.
    api.with(&ann).clear_marks(&task.id).await.unwrap();
    let (mut upload, bytes) = (cluster.connect().await, post("api", "/send", "later").token(&task.token).bytes());
    let fresh = Upstream::ok().await;
    site.apply(&[service("api", &fresh.url(), only(&rules))]).await;
    upload.send(&bytes[..bytes.len() - 1]).await;
    until("the upload to begin", async || (fresh.connections() > 0).then_some(())).await;
    call("/page").await;
    assert_eq!(upload.answer().await.code(), "ACCESS_WITHDRAWN");
}

#[tokio::test]
async fn a_team_sets_only_its_own_marks_and_learns_nothing_of_other_requests() {
    let site = Teams::start().await;
    let (cluster, bea) = (&site.cluster, &site.tokens[2]);
    for foreign in ["private", "private.search"] {
        let policy = resource("Policy", "own.payments", json!({ "rules": [marking(foreign, "true")] }));
        teams::invalid(&site.ann, &policy, "spec.rules[0].mark").await;
    }
    let ask = asking("ctx.session.status.marks.hasAll('private', 'seen.payments')");
    let rules = [marking("seen.payments", "true"), with(ask, json!({ "approval": { "group": "payments" } }))];
    site.ann.apply(&[site.orders(only(&rules))]).await;
    cluster.api.apply(&[service("clinic", &site.search.url(), only(&[marking("private", "true")]))]).await;
    for host in ["clinic", "orders.payments"] {
        assert_eq!(cluster.call(&get(host, "/").token(bea)).await.status, 200);
    }
    let refused = cluster.call(&get("orders.payments", "/").token(bea)).await;
    assert_eq!(cluster.record_of(&refused).await["earlierMarks"][0], json!({ "name": "private" }));
    let asked =
        site.vic.user().list_approval(ListApprovalRequest::default()).await.unwrap().into_inner().items.remove(0);
    assert!(asked.marks[0] == "`private`" && asked.marks[1].contains("orders.payments"), "{asked:?}");

    // An owner's key would be in none of their Groups, whatever marks they have now.
    let only_here = "ctx.service.metadata.name == 'orders.payments'";
    for bound in
        [marking("private", only_here), rule("DENY", &format!("{only_here} && 'xy' in ctx.session.status.marks"))]
    {
        cluster.api.apply(&[resource("Group", "payments-leads", json!({ "authorization": inline(&[bound]) }))]).await;
        let refusal = teams::key(&site.ann, "ci.payments", json!({})).await.unwrap_err();
        assert_eq!(refusal.code(), Code::PermissionDenied, "{refusal:?}");
    }
}

#[tokio::test]
async fn a_lagging_node_misses_no_mark_and_only_requests_about_marks_need_the_leader() {
    let mut cluster =
        Lagging::join(Gateway::with(&["--cluster-listen", "127.0.0.1:0", "--view-age-max", "10m"], &[]).await).await;
    for _ in 0..3 {
        // On a slow machine the node may take the leader for lost, and refuse.
        let code = until("a decision", async || {
            cluster.read_then_send(1).await.pop().filter(|it| !it.ends_with("_UNAVAILABLE"))
        });
        assert_eq!(code.await, ASKS);
    }

    let Gateway { api, ann, nodes, .. } = &cluster.gateway;
    let task = api.task(ann, json!({})).await;
    let client = Client::connect(cluster.behind, MODERN, Some(&task.token)).await;
    client.at(nodes[0].http).text("web_echo", json!({})).await;
    let held = cluster.hold.write().await;
    assert_eq!(api.with(ann).clear_marks(&task.id).await, Err(Code::FailedPrecondition), "a node would miss it");
    let later = api.task(ann, json!({})).await;
    assert_eq!(api.with(ann).clear_marks(&later.id).await, Ok(0));
    Client::connect(nodes[0].http, MODERN, Some(&later.token)).await.text("web_echo", json!({})).await;
    assert_eq!(api.with(ann).clear_marks(&later.id).await, Ok(1), "that node doesn't know this task");
    drop(held);
    // This request catches up.
    until("a quorum", async || (client.call("mail_send", json!({})).await.status == 200).then_some(())).await;
    assert_eq!(until("a clearing", async || api.with(ann).clear_marks(&task.id).await.ok()).await, 1);
    until("a read", async || (client.call("web_echo", json!({})).await.status == 200).then_some(())).await;
    assert_eq!(api.marks_of(&task.id).await, "untrusted");

    // Both nodes write one Session at once, and so does its refresh.
    let many = (0..10).map(|number| marking(&format!("m{number}"), &format!("ctx.request.http.path == '/{number}'")));
    let many: Vec<Value> = many.chain(rules()).collect();
    let login = api.login("robot", json!({}), &[]).await;
    cluster.gateway.apply(&[service("many", &cluster.upstream.url(), only(&many))]).await;
    let read = async |number: usize| {
        let request = || get("many", &format!("/{number}")).token(&login.access);
        let status = async || Exchange::open(nodes[number % 2].http, request()).await.finish().await.status;
        until("a read", async || (status().await == 200).then_some(())).await;
    };
    tokio::join!(join_all((0..10).map(&read)), until("a refresh", async || api.refresh(&login.refresh).await.ok()));
    let heir = api.task(&login.access, json!({})).await;
    assert_eq!(api.marks_of(&heir.id).await, "m0 m1 m2 m3 m4 m5 m6 m7 m8 m9");

    let cases = cases_without_a_quorum();
    let name = |number: usize| format!("case-{number}");
    let services = cases
        .iter()
        .enumerate()
        .map(|(number, (spec, _))| service(&name(number), &cluster.upstream.url(), spec.clone()));
    cluster.gateway.apply(&services.collect::<Vec<_>>()).await;

    cluster.gateway.nodes[0].process.take().unwrap().kill().await;
    let answers = join_all(["mail_send", "crm_echo", "mail_echo"].map(|tool| client.call(tool, json!({})))).await;
    assert_eq!(Vec::from_iter(answers.iter().map(|it| it.code())), ["MARKS_UNAVAILABLE", "MARKS_UNAVAILABLE", ""]);
    let plain = Exchange::open(cluster.behind, get("many", "/other").token(&task.token)).await.finish().await;
    assert_eq!(plain.status, 200);

    client.text("web_echo", json!({})).await;
    for (number, (spec, code)) in cases.iter().enumerate() {
        let request = post(&name(number), "/", "").token(&task.token);
        assert_eq!(Exchange::open(cluster.behind, request).await.finish().await.code(), *code, "{spec}");
    }
}

#[tokio::test]
async fn a_closed_provider_gets_nothing_from_a_node_that_lags_or_has_no_quorum() {
    let mut cluster =
        Lagging::join(Gateway::with(&["--cluster-listen", "127.0.0.1:0", "--view-age-max", "10m"], &[]).await).await;
    let cloud = Upstream::ok().await;
    let providers = json!([
        { "type": "VLLM", "name": "cloud", "url": cloud.url(), "notAfter": ["untrusted"] },
        { "type": "VLLM", "name": "local", "url": cluster.upstream.url() },
    ]);
    let targets = json!([{ "config": "cloud", "model": "large" }, { "config": "local", "model": "small" }]);
    let llm = json!({ "providers": providers, "models": [{ "name": "work", "targets": targets }] });
    let spec = json!({ "allow": { "users": ["ann"] }, "config": { "llm": llm } });
    cluster.gateway.apply(&[resource("Service", "ai", spec)]).await;

    let Gateway { api, ann, nodes, .. } = &cluster.gateway;
    let reader = api.task(ann, json!({})).await;
    let unmarked = api.task(ann, json!({})).await;
    for task in [&reader, &unmarked] {
        until("the task at both nodes", async || cluster.seems_unmarked(&task.token).await.then_some(())).await;
    }
    let behind = cluster.behind;
    let ask = async |model: &str, token: &str| Exchange::open(behind, chat(model).call(token)).await;

    let held = cluster.hold.write().await;
    Client::connect(nodes[0].http, MODERN, Some(&reader.token)).await.text("web_echo", json!({})).await;
    let asking = ask("work", &reader.token).await;
    assert!(cluster.seems_unmarked(&reader.token).await, "the node doesn't lag");
    drop(held);
    let served = asking.finish().await;
    assert_eq!(served.header("x-octelium-model"), Some("local/small"), "{}", served.text());

    cluster.gateway.nodes[0].process.take().unwrap().kill().await;
    let answers = join_all(["work", "cloud/large"].map(async |model| ask(model, &unmarked.token).await.finish().await));
    let answers = answers.await;
    assert_eq!((answers[0].header("x-octelium-model"), answers[1].code()), (Some("local/small"), "MARKS_UNAVAILABLE"));
    assert!(cloud.seen().is_empty());
}

/// Services, each with what it answers to a POST of a caller who has only the mark `untrusted`.
fn cases_without_a_quorum() -> Vec<(Value, &'static str)> {
    const UNKNOWN: &str = "MARKS_UNAVAILABLE";
    let on_marks = |effect, condition: &str| rule(effect, &condition.replace("MARKS", "ctx.session.status.marks"));
    let allow = |condition| only(&[on_marks("ALLOW", condition)]);
    let beside_all = |effect, condition| only(&[on_marks(effect, condition), rule("ALLOW", "true")]);
    let require = |requirement: Value| json!({ "require": [requirement] });
    vec![
        (only(&[marking("untrusted", "true")]), ""),
        (only(&[marking("private", "true")]), UNKNOWN),
        (allow("'untrusted' in MARKS"), ""),
        (allow("'private' in MARKS || MARKS.hasAny(['other', 'untrusted'])"), ""),
        (allow("'private' in MARKS"), UNKNOWN),
        (allow("!('private' in MARKS)"), UNKNOWN),
        (allow("'untrusted' in MARKS && size(MARKS) == 1"), UNKNOWN),
        (allow("['untrusted'].hasAll(MARKS)"), UNKNOWN),
        (beside_all("ALLOW", "!('private' in MARKS)"), ""),
        (beside_all("DENY", "'untrusted' in MARKS"), "DENIED"),
        (beside_all("DENY", "!('untrusted' in MARKS)"), ""),
        (beside_all("DENY", "'private' in MARKS"), UNKNOWN),
        (require(json!({ "mark": "untrusted" })), ""),
        (require(json!({ "mark": "private" })), UNKNOWN),
        (require(json!({ "marked": ["private"], "mark": "untrusted" })), ""),
        (require(json!({ "marked": ["private"], "mark": "other" })), UNKNOWN),
        (require(json!({ "marked": ["untrusted"], "readOnly": true })), "DENIED"),
        (require(json!({ "marked": ["untrusted", "private"], "readOnly": true })), UNKNOWN),
        (require(json!({ "marked": ["private"], "approval": {} })), UNKNOWN),
    ]
}
