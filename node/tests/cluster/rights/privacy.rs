//! What a team can learn of others, and what it can take from them.

use std::sync::{Arc, Mutex};

use octelium_api::control::{
    ExplainDecisionRequest, ExplainRequestRequest, GetRevisionRequest, GetTrafficRequest, ListServiceHealthRequest,
    ReadAccessLogRequest, SampleCaller, SampleRequest, SummarizeAccessLogRequest,
};
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::{
        ext_proc::{self, mock::Server},
        history::{change, roll_back, story},
        lua,
        teams::{Teams, denied, key, open_service, team, token},
    },
    support::{
        api::{Api, deletion},
        cluster::Cluster,
        http::{Call, Connection, full, get},
        llm::{Gateway, ask::chat, person},
        manifest::{inline, resource, rule, service},
        until,
        upstream::{Reply, Upstream, answer},
    },
};

/// The records that a caller may read, once one of them has this text.
async fn records(api: &Api, text: &str) -> Vec<Value> {
    until(text, async || {
        let request = ReadAccessLogRequest { newest: 1000, ..Default::default() };
        let lines = api.control().read_access_log(request).await.unwrap().into_inner().pages.remove(0).records;
        let has_text = lines.iter().any(|line| line.contains(text));
        has_text.then(|| lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect())
    })
    .await
}

fn id_of(record: &Value) -> &str {
    record["metadata"]["id"].as_str().unwrap()
}

async fn why(api: &Api, record: &Value) -> Result<String, Code> {
    let explained = api.control().explain_decision(ExplainDecisionRequest { id: id_of(record).to_owned() }).await;
    explained.map(|all| format!("{:?}", all.into_inner())).map_err(|status| status.code())
}

async fn requests(api: &Api) -> u64 {
    api.control().get_traffic(GetTrafficRequest::default()).await.unwrap().into_inner().total.unwrap().requests
}

#[tokio::test]
async fn a_new_team_reads_nothing_of_its_namesake_and_the_administrator_keeps_it() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, bea, .. } = &teams;
    let root = &cluster.api;
    root.apply(&[service("maps", &teams.search.url(), json!({}))]).await;
    teams.permit(json!({ "sharedServices": [{ "name": "maps" }] })).await;
    let published = change(ann, &[teams.orders(json!({}))]).await;
    let bot = key(ann, "bot.payments", json!({})).await.unwrap();
    for (host, path) in [("orders.payments", "/old-own"), ("maps", "/old-shared")] {
        assert_eq!(cluster.call(&get(host, path).token(&bot)).await.status, 200);
    }
    let old = records(ann, "/old-shared").await;
    assert!(old.len() == 2 && old.iter().all(|record| record["team"]["name"] == "payments"), "{old:?}");

    root.core().delete_service(deletion("orders.payments")).await.unwrap();
    root.core().delete_user(deletion("bot.payments")).await.unwrap();
    root.core().delete_namespace(deletion("payments")).await.unwrap();
    teams.permit(json!({ "owners": { "groups": ["search-leads"] } })).await;
    bea.apply(&[teams.orders(json!({}))]).await;
    assert_eq!(cluster.call(&get("orders.payments", "/new").token(&teams.tokens[2])).await.status, 200);

    let new = records(bea, "/new").await;
    assert!(new.len() == 1 && new[0]["team"]["uid"] != old[0]["team"]["uid"], "{new:?}");
    let top = bea.control().summarize_access_log(SummarizeAccessLogRequest::default()).await.unwrap().into_inner();
    assert!(!format!("{top:?}").contains("bot.payments"), "{top:?}");
    let explained = tokio::join!(why(bea, &old[0]), why(bea, &old[1]));
    assert_eq!(explained, (Err(Code::NotFound), Err(Code::NotFound)));
    why(root, &old[0]).await.unwrap();
    until("the figures", async || (requests(root).await == 3).then_some(())).await;
    assert_eq!(requests(bea).await, 1);
    // Events are made of the health that an administrator sees.
    let request = ListServiceHealthRequest { services: vec!["orders.payments".to_owned()] };
    assert_eq!(root.control().list_service_health(request).await.unwrap().into_inner().services[0].requests, 1);

    let own =
        ["root: Namespace search created", "root: Namespace payments created", "bea: Service orders.payments created"];
    assert_eq!(story(bea).await, own);
    let revision = GetRevisionRequest { id: published.clone() };
    assert_eq!(bea.control().get_revision(revision.clone()).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(roll_back(bea, &published).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(root.control().get_revision(revision).await.unwrap().into_inner().author, "ann");
    assert!(story(root).await.iter().any(|line| line == "ann: Service orders.payments created"));
}

#[tokio::test]
async fn a_lead_sees_what_members_do_for_the_team_and_cannot_act_as_them() {
    let gateway = Gateway::serving(json!({ "visibility": { "enableRequestBodyMap": true } })).await;
    let (root, upstream) = (&gateway.api, Upstream::ok().await);
    let lead = root.with(&person(root, "lea", &["support-leads"]).await);
    let settings =
        json!({ "members": { "users": ["bob"] }, "sharedServices": [{ "name": "ai", "models": ["gpt-*"] }] });
    gateway.apply(&[team("support", settings), service("payroll", &upstream.url(), json!({}))]).await;
    let other_work = [
        gateway.call(get("payroll", "/").token(&gateway.bob)).await,
        gateway.ask(&chat("unshared").max(50).by(&gateway.bob)).await,
        gateway.ask(&chat("gpt-ok").max(50).by(&gateway.ann)).await,
    ];
    for exchange in &other_work {
        assert_eq!(gateway.record(exchange).await["team"], Value::Null);
    }
    let whole = gateway.record(&gateway.ask(&chat("gpt-ok").max(50).by(&gateway.bob).saying("hush")).await).await;
    assert!(whole["team"]["name"] == "support" && whole.to_string().contains("hush"), "{whole}");

    let seen = records(&lead, id_of(&whole)).await;
    assert_eq!(seen.len(), 1, "{seen:?}");
    for text in [seen[0].to_string(), why(&lead, &whole).await.unwrap()] {
        assert!(text.contains("bob") && !text.contains("hush") && !text.contains("interns"), "{text}");
    }
    let why_as = async |user: &str| {
        let caller = Some(SampleCaller { user: user.to_owned(), ..Default::default() });
        let url = format!("https://{}/v1/chat/completions", full("ai"));
        let request = Some(SampleRequest { url, model: "gpt-ok".to_owned(), ..Default::default() });
        lead.control().explain_request(ExplainRequestRequest { caller, request }).await
    };
    why_as("lea").await.unwrap();
    denied(why_as("bob").await, "GetUser");
    assert!(key(&lead, "as-bob.support", json!({ "user": "bob" })).await.is_err());
    denied(token(&lead, "bob").await, "");
}

#[tokio::test]
async fn whatever_a_team_writes_sees_the_same_part_of_other_callers() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, bea, .. } = &teams;
    let processed = Arc::new(Mutex::new(String::new()));
    let last = processed.clone();
    let processor = Server::answering(move |message| {
        last.lock().unwrap().push_str(&String::from_utf8_lossy(&message.whole));
        message.pass()
    })
    .await;
    teams.permit(json!({ "upstreams": [teams.payments.address, processor.address] })).await;
    let subjects = "ctx.user, ctx.groups, ctx.session";
    let script = lua::on_request(&format!("req.setRequestHeader('X-Lua', json.encode({{{subjects}}}))"));
    let http = json!({
        "header": { "addRequestHeaders": [{ "key": "X-Cel", "eval": format!("json.marshal([{subjects}])") }] },
        "plugins": [ext_proc::plugin(&processor.address, json!({})), lua::plugin("show", &script, json!({}))],
    });
    let spy = |path: &str| {
        rule("DENY", &format!("ctx.request.http.path == '{path}' && json.marshal(ctx.user).contains('can' + 'ary')"))
    };
    let module = "package octelium.condition\nmatch if {\n input.ctx.request.http.path == \"/rego\"\n input.ctx.user.spec.session\n}";
    let rego = json!({ "effect": "DENY", "condition": { "opa": { "inline": module } } });
    let cel = rule("DENY", "ctx.request.http.path == '/cel' && has(ctx.user.spec.session)");
    let absent = rule("DENY", "ctx.user.spec.attrs.contractor == true");
    let group = rule("DENY", "ctx.request.http.path == '/group' && ctx.groups.exists(g, has(g.spec.authorization))");
    let rules = inline(&[spy("/team"), rego, cel, group, absent, rule("ALLOW", "true")]);
    ann.apply(&[teams.orders(json!({ "config": { "http": http }, "authorization": rules }))]).await;

    let hidden = inline(&[rule("DENY", "ctx.request.http.path == '/canary'")]);
    let spec = json!({
        "type": "HUMAN", "groups": ["payments"], "email": "vic@example.com", "attrs": { "floor": "seventh" },
        "authorization": hidden,
    });
    let documents = [
        resource("User", "vic", spec),
        resource("Group", "payments", json!({ "attrs": { "site": "oslo" }, "authorization": hidden })),
        resource("ClusterConfig", "default", json!({ "authorization": inline(&[spy("/cluster")]) })),
        team("search", json!({ "sharedServices": [{ "name": "orders.payments" }] })),
    ];
    cluster.api.apply(&documents).await;
    let bot = async |owner: &Api, name: &str| {
        let token = key(&cluster.api, name, json!({ "authorization": hidden })).await.unwrap();
        owner.apply(&[resource("User", name, json!({ "type": "WORKLOAD", "authorization": hidden }))]).await;
        token
    };
    for (token, needed, is_own) in [
        (teams.tokens[1].clone(), &["vic@example.com", "seventh", "oslo", "isBrowser"][..], false),
        (bot(bea, "bot.search").await, &["bot.search", "WORKLOAD", "credentialRef"], false),
        (bot(ann, "bot.payments").await, &["bot.payments"], true),
    ] {
        let status = async |path: &str| cluster.call(&get("orders.payments", path).token(&token)).await.status;
        assert_eq!([status("/cluster").await, status("/team").await], [403, if is_own { 403 } else { 200 }]);
        // A DENY rule on what is withheld fails closed.
        assert_eq!([status("/cel").await, status("/rego").await], [if is_own { 200 } else { 403 }; 2]);
        assert_eq!(status("/group").await, if token == teams.tokens[1] { 403 } else { 200 });
        assert_eq!(status("/").await, 200);
        let (seen, processed) = (teams.payments.seen().pop().unwrap(), std::mem::take(&mut *processed.lock().unwrap()));
        for text in [seen.header("x-cel").unwrap(), seen.header("x-lua").unwrap(), &processed] {
            assert!(needed.iter().all(|part| text.contains(part)), "{text}");
            assert_eq!([text.contains("canary"), text.contains("tokenID")], [is_own; 2], "{text}");
        }
    }
}

/// Sends requests that hang until one is refused.
async fn fill(cluster: &Cluster, upstream: &Upstream, call: &Call) -> Vec<Connection> {
    let mut held = Vec::new();
    loop {
        let (mut connection, before) = (cluster.connect().await, upstream.seen().len());
        connection.send(call.bytes()).await;
        tokio::select! {
            refused = connection.answer() => {
                assert_eq!(refused.short(), (503, "OVERLOADED"));
                return held;
            }
            () = until("the request", async || (upstream.seen().len() > before).then_some(())) => {}
        }
        held.push(connection);
    }
}

#[tokio::test]
async fn a_team_takes_no_more_of_a_pool_than_one_caller_at_one_service() {
    let settings = Settings { requests_max: Some(96), recent_records_bytes_max: Some(1 << 20), ..Settings::default() };
    let teams = Teams::on(Cluster::with(settings).await).await;
    let Teams { cluster, ann, bea, .. } = &teams;
    let upstream =
        Upstream::start(|seen| if seen.target == "/hang" { Reply::Hang } else { answer("200 OK", &[], "ok") }).await;
    teams.permit(json!({ "upstreams": [upstream.address] })).await;
    let names = ["a.payments", "b.payments", "c.payments", "d.payments"].map(|name| format!("app-{name}"));
    let mut keys = Vec::new();
    for name in &names {
        ann.apply(&[open_service(name, &upstream.url(), json!({}))]).await;
        keys.push(key(ann, name, json!({})).await.unwrap());
    }
    bea.apply(&[open_service("find.search", &teams.search.url(), json!({}))]).await;
    let find = async |path: &str, token: &str| cluster.call(&get("find.search", path).token(token)).await.status;

    // Refusals at the other team's own Service, which exceed the ring.
    assert_eq!(find("/only", &teams.tokens[2]).await, 200);
    assert_eq!(find("/first", &keys[0]).await, 403);
    for key in keys.iter().cycle().take(300) {
        assert_eq!(find(&"/long".repeat(400), key).await, 403);
    }
    assert_eq!(find("/last", &keys[0]).await, 403);
    let count = async |text: &str| {
        let request = ReadAccessLogRequest { newest: 1, text: text.to_owned(), ..Default::default() };
        bea.control().read_access_log(request).await.unwrap().into_inner().pages[0].records.len()
    };
    until("the last record", async || (count("/last").await == 1).then_some(())).await;
    assert_eq!([count("/only").await, count("/first").await], [1, 0]);

    let mut held = fill(cluster, &upstream, &get(&names[0], "/hang").token(&keys[0])).await;
    assert_eq!(held.len(), 87, "one program leaves a part of its team's share");
    for (name, key) in names.iter().flat_map(|name| keys.iter().map(move |key| (name, key))) {
        held.extend(fill(cluster, &upstream, &get(name, "/hang").token(key)).await);
    }
    assert_eq!(held.len(), 88, "a third of the reserve");
    assert_eq!(find("/", &teams.tokens[2]).await, 200);
}
