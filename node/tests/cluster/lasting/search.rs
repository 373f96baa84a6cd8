//! Searching past records.

use std::{collections::HashSet, mem::discriminant, ops::ControlFlow};

use chrono::{Duration, SecondsFormat, Utc};
use octelium_api::control::{
    AccessLogFilter, ExplainDecisionRequest, Explanation, ReadAccessLogRequest, ReadAccessLogResponse,
    ReplayAccessLogRequest, access_log_filter::View,
};
use octelium_records::access::{Query, Settings, Share, Store, Term};
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::{
    fixtures::{
        llm::Ctl,
        teams::{key, open_service, team},
    },
    support::{
        api::{Api, deletion},
        http::{Connection, get},
        llm::{Gateway, ask::chat, model, person, with},
        manifest::{self, inline, only, resource, rule, service},
        until,
        upstream::{Reply, Seen, Upstream, answer},
    },
};

async fn page(api: &Api, filter: &AccessLogFilter, limit: u32, cursor: &str) -> Result<ReadAccessLogResponse, Status> {
    let request =
        ReadAccessLogRequest { filter: Some(filter.clone()), limit, cursor: cursor.to_owned(), ..Default::default() };
    Ok(api.control().read_access_log(request).await?.into_inner())
}

async fn why(api: &Api, id: &str) -> Result<Explanation, Status> {
    Ok(api.control().explain_decision(ExplainDecisionRequest { id: id.to_owned() }).await?.into_inner())
}

fn id_of(line: &str) -> String {
    line.parse::<Value>().unwrap()["metadata"]["id"].as_str().unwrap().to_owned()
}

fn of_user(user: &str) -> AccessLogFilter {
    AccessLogFilter { user: user.to_owned(), view: View::Traffic.into(), ..Default::default() }
}

#[tokio::test]
async fn pages_of_three_nodes_have_each_record_once_and_name_a_silent_node() {
    let mut gateway = Gateway::with(&["--cluster-listen", "127.0.0.1:0"], &[]).await;
    gateway.apply(&[gateway.service("ai", json!({}))]).await;
    let record = gateway.record(&gateway.ask(&chat("claude-ok")).await).await;
    let (id, common) = (record["metadata"]["id"].as_str().unwrap(), &record["entry"]["common"]);
    let line = gateway.nodes[0].read("access.log").lines().find(|line| line.contains(id)).unwrap().to_owned();

    // On each of 20 days, 40 calls end in the same microsecond. Each node has more than it sends at once.
    let now = Utc::now();
    let old_id = |number: i64| format!("{:032x}", 1000 - number);
    for node in 0..2 {
        let directory = tempfile::tempdir().unwrap();
        octelium_records::versioned::make_directory(&directory.path().join("data")).unwrap();
        let store = Store::new(Settings::new(directory.path().join("data/records")));
        for number in (0..800).rev().filter(|number| number % 2 == node) {
            let time = (now - Duration::hours(12 + number / 40 * 24)).to_rfc3339_opts(SecondsFormat::Micros, true);
            let mut old = line.replace(id, &old_id(number)) + "\n";
            for member in ["startedAt", "endedAt"] {
                old = old.replace(common[member].as_str().unwrap(), &time);
            }
            let old = if number % 4 == 0 { old.replace("claude-ok", "gpt-ok") } else { old };
            store.push(Share::default(), old.as_bytes());
        }
        store.close_now().unwrap();
        gateway.join(directory, &[]).await;
    }
    let expected: Vec<_> = [id.to_owned()].into_iter().chain((0..800).map(old_id)).collect();
    let apis = [gateway.api_at(1).await, gateway.api_at(2).await];
    for limit in [170, 1000] {
        let (mut found, mut last) = (Vec::new(), ReadAccessLogResponse::default());
        for api in apis.iter().cycle() {
            let next = until("the answers of all nodes", async || {
                let next = page(api, &of_user("ann"), limit, &last.cursor).await;
                println!("{:?}", next.as_ref().map(|next| &next.warnings));
                next.ok().filter(|next| next.warnings.is_empty() && next.pages.len() == 3)
            })
            .await;
            assert!(next.records.len() <= limit as usize && (last.since.is_none() || next.until == last.since));
            found.extend(next.records.iter().map(|line| id_of(line)));
            last = next;
            if last.cursor.is_empty() {
                break;
            }
        }
        assert_eq!(found, expected);
    }
    assert_eq!(page(&gateway.api, &of_user("ann"), 1, "x").await.unwrap_err().code(), Code::InvalidArgument);
    let as_before = gateway.api.control().read_access_log(ReadAccessLogRequest::default()).await.unwrap().into_inner();
    assert_eq!(as_before.pages.iter().flat_map(|page| &page.records).count(), 1);

    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let week = "--user ann --model claude-* --since 14d --until 7d";
    let expected: Vec<_> = (280..560).rev().filter(|number| number % 4 != 0).map(old_id).collect();
    until("the week's records", async || {
        (ctl.run(&format!("logs {week} -o json")).await.lines().map(id_of).eq(expected.clone())).then_some(())
    })
    .await;
    let top = until("the sums", async || {
        Some(ctl.json(&format!("top {week} -o json")).await).filter(|top| top["nodes"] == 3)
    });
    assert_eq!(top.await["users"][0]["requests"], 210);
    let oldest = until("the oldest call", async || why(&gateway.api, &old_id(799)).await.ok()).await;
    assert_eq!(oldest.time.unwrap().seconds, (now - Duration::hours(12 + 19 * 24)).timestamp());

    let silent = gateway.nodes[2].read("data/cluster/membership.json").parse::<Value>().unwrap()["nodeId"].take();
    gateway.nodes[2].process.take().unwrap().kill().await;
    let part = page(&gateway.api, &of_user("ann"), 5, "").await.unwrap();
    assert!(part.warnings.concat().contains(silent.as_str().unwrap()), "{:?}", part.warnings);
    assert_eq!(why(&gateway.api, &old_id(799)).await.unwrap_err().code(), Code::Unavailable);
}

/// Refuses each request, under the ID that the request names.
fn refusing(seen: &Seen) -> Reply {
    let headers = [("Content-Type", "application/json"), ("X-Request-Id", seen.header("x-id").unwrap_or("req_Late7"))];
    answer("400 Bad", &headers, json!({ "error": { "message": "Too warm." } }).to_string())
}

#[tokio::test]
async fn after_a_restart_everyone_finds_what_is_theirs_and_namesakes_nothing() {
    let (mut gateway, upstream) = (Gateway::start().await, Upstream::start(refusing).await);
    let mut ai = gateway.service("ai", json!({ "models": [model("smart", &["hidden-provider/hidden-model"])] }));
    ai["spec"]["dynamicConfig"]["configs"] =
        json!([{ "name": "hidden-provider", "upstream": { "url": upstream.url() } }]);
    let closed =
        |name| service(name, &upstream.url(), only(&[with(rule("DENY", "true"), json!({ "name": "hidden-rule" }))]));
    let shop = |owner| team("shop", json!({ "owners": { "groups": [owner] }, "upstreams": [upstream.address] }));
    let ann = resource("User", "ann", json!({ "type": "HUMAN", "groups": ["staff"], "email": "ann@example.com" }));
    gateway
        .apply(&[ai.clone(), closed("vault"), service("idle", &upstream.url(), json!({})), shop("staff"), ann])
        .await;
    gateway.api.with(&gateway.ann).apply(&[open_service("cart.shop", &upstream.url(), json!({}))]).await;

    let closing = [with(ai, json!({ "spec": { "authorization": { "policies": ["deny-all"] } } })), closed("idle")];
    let changes = manifest::read(&manifest::text(&closing)).unwrap();
    let replay = async |api: &Api| {
        let request = ReplayAccessLogRequest { changes: changes.clone(), ..Default::default() };
        api.control().replay_access_log(request).await.unwrap().into_inner()
    };
    assert!(replay(&gateway.api).await.untested[0].contains("the impact on traffic is unknown"));

    let mut connection = Connection::plain(gateway.nodes[0].http).await;
    let denied = connection.call(&get("vault", "/").token(&gateway.ann)).await.decision().to_owned();
    let of_bob = gateway.call(get("cart.shop", "/").token(&gateway.bob).header("X-Id", &denied)).await;
    assert_eq!(of_bob.status, 400);
    let failed = id_of(&gateway.record(&gateway.ask(&chat("smart")).await).await.to_string());
    // A search writes what is queued, for which a stop waits only briefly.
    for id in [&failed, &denied] {
        until("the record", async || why(&gateway.api, id).await.ok()).await;
    }
    gateway.nodes[0].process.take().unwrap().signal("TERM").await;
    gateway.nodes[0].restart().await;
    let root = gateway.api_at(0).await;
    let (ann, bob) = (root.with(&gateway.ann), root.with(&gateway.bob));

    until("all indexes", async || page(&root, &of_user("ann"), 100, "").await.ok().filter(|it| it.warnings.is_empty()))
        .await;
    assert_eq!(why(&root, "req_Late7").await.unwrap().decision_id, failed);
    assert!(why(&root, &denied).await.unwrap().summary.contains("hidden-rule"), "an upstream's ID hides none of ours");
    let replayed = replay(&root).await;
    assert_eq!((&*replayed.impacts[0].service, replayed.impacts[0].requests), ("ai.default", 1));
    assert_eq!(replayed.untested, ["no request of this period involves Service `idle.default`"]);
    let everything = AccessLogFilter { view: View::All.into(), ..Default::default() };
    let of_team = page(&ann, &everything, 100, "").await.unwrap().records.concat();
    assert!(of_team.contains("cart.shop") && !of_team.contains("hidden"), "{of_team}");

    // Without her role, she has only her own calls.
    root.core().delete_service(deletion("cart.shop")).await.unwrap();
    root.core().delete_namespace(deletion("shop")).await.unwrap();
    for (id, summary) in
        [(&*denied, "A rule denies it."), ("req_Late7", "The provider answered with the status 400: Too warm.")]
    {
        let own = why(&ann, id).await.unwrap();
        let all = format!("{own:?}");
        assert!(own.summary == summary && !all.contains("hidden") && !all.contains("allow-all"), "{all}");
    }
    let own = page(&ann, &everything, 100, "").await.unwrap();
    assert!(own.is_own && !own.records.concat().contains("hidden"), "{own:?}");
    let barred = inline(&[rule("DENY", "ctx.request.grpc.method == 'ReadAccessLog'")]);
    root.apply(&[resource("Group", "staff", json!({ "authorization": barred })), shop("interns")]).await;
    assert_eq!(why(&ann, &failed).await.unwrap_err().code(), Code::PermissionDenied);
    assert!(!page(&bob, &everything, 100, "").await.unwrap().records.concat().contains("cart.shop"));
    assert_eq!(why(&bob, &failed).await.unwrap_err().code(), Code::NotFound);

    root.core().delete_user(deletion("ann")).await.unwrap();
    let misspelt = AccessLogFilter { service: "valut".to_owned(), ..Default::default() };
    for unknown in [of_user("anne"), of_user("anne@example.com"), misspelt] {
        assert_eq!(page(&root, &unknown, 1, "").await.unwrap_err().code(), Code::NotFound, "{unknown:?}");
    }
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let touched = ctl.run("logs --user Ann@example.com --since 30d").await;
    assert!(["/Apply", "vault.default", "smart"].iter().all(|part| touched.contains(part)), "{touched}");
    assert_eq!(ctl.run("logs --user ann --until 1d").await, "", "a name that was recorded is no error");
    assert!(!ctl.run("logs").await.contains("/Apply") && ctl.run("logs --all").await.contains("/Apply"));
    assert!(ctl.run("logs --failed --model hidden-*").await.ends_with(&format!("Too warm.]  {failed}\n")));
    assert!(ctl.run("why req_Late7").await.contains(&format!("{failed}, at the upstream req_Late7")));

    let namesake = root.with(&person(&root, "ann", &[]).await);
    assert_eq!(why(&namesake, &failed).await.unwrap_err().code(), Code::PermissionDenied);
}

/// The terms that a record must be found by, as a parser of JSON reads them.
fn terms_of(record: &Value) -> Vec<Term<'_>> {
    let text = |pointer| record.pointer(pointer).and_then(Value::as_str);
    let has = |pointer| record.pointer(pointer).is_some();
    let is_administration = text("/entry/common/serviceRef/name").map(|name| name == "default.octelium-api");
    let status = record.pointer("/entry/info/http/response/code").and_then(Value::as_u64);
    let all = [
        text("/metadata/id").map(Term::Id),
        text("/upstreamRequestId").map(Term::Id),
        text("/entry/common/userRef/name").map(Term::User),
        text("/entry/common/serviceRef/name").map(Term::Service),
        text("/entry/common/namespaceRef/uid").map(Term::Team),
        text("/team/uid").map(Term::Team),
        text("/entry/info/llm/model/requested").map(Term::Model),
        text("/entry/info/llm/model/effective").map(Term::Model),
        text("/entry/info/llm/model/requested").map(|name| Term::ModelPrefix(&name[..4])),
        text("/task/id").map(Term::Task),
        text("/task/name").map(Term::Task),
        text("/task/parents/0/name").map(Term::Task),
        text("/key/name").map(Term::Key),
        has("/task/start").then_some(Term::TaskStart),
        (text("/entry/common/status") == Some("DENIED")).then_some(Term::Denied),
        (status >= Some(400)).then_some(Term::Failed),
        has("/shadow").then_some(Term::Shadow),
        is_administration.map(|is_so| if is_so { Term::Administration } else { Term::Ordinary }),
    ];
    all.into_iter().flatten().collect()
}

/// A search also reads the recent records in memory, which would hide an index that no longer understands their format.
#[tokio::test]
async fn the_index_finds_what_a_node_records_by_each_term() {
    let gateway = Gateway::start().await;
    let upstream = Upstream::start(refusing).await;
    let ai = gateway.service("ai", json!({ "models": [model("smart", &["oai/gpt-ok"])] }));
    let shadow = with(rule("DENY", "true"), json!({ "isShadow": true }));
    let rules = only(&[rule("ALLOW", "ctx.request.http.path == '/open'"), shadow]);
    gateway.apply(&[ai, service("shop", &upstream.url(), rules)]).await;
    let key = key(&gateway.api, "ci", json!({})).await.unwrap();
    let outer = gateway.api.task(&key, json!({ "name": "outer" })).await;
    let inner = gateway.api.task(&outer.token, json!({ "name": "inner" })).await;

    for (path, status) in [("/open", 400), ("/closed", 403)] {
        let exchange = gateway.call(get("shop", path).token(&inner.token)).await;
        assert_eq!(exchange.status, status);
    }
    gateway.record(&gateway.ask(&chat("smart")).await).await;
    let is_complete = |log: &String| ["/open", "/closed", r#""start":{"#].iter().all(|part| log.contains(part));
    let log = until("the records", async || Some(gateway.nodes[0].read("access.log")).filter(is_complete)).await;
    let lines: Vec<_> = log.split_inclusive('\n').filter(|line| line.ends_with('\n')).collect();

    let directory = tempfile::tempdir().unwrap();
    let store = Store::new(Settings::new(directory.path()));
    store.close_now().unwrap();
    lines.iter().for_each(|line| store.push(Share::default(), line.as_bytes()));
    store.close_now().unwrap();

    let records: Vec<Value> = lines.iter().map(|line| line.parse().unwrap()).collect();
    let mut kinds = HashSet::new();
    for (line, record) in lines.iter().zip(&records) {
        for term in terms_of(record) {
            let mut is_found = false;
            store.search(&Query { terms: vec![vec![term]], ..Query::default() }, &mut |_, found| {
                is_found |= found.trim_ascii_end() == line.trim_end().as_bytes();
                ControlFlow::Continue(())
            });
            assert!(is_found, "node/records/src/access/terms.rs must learn to find {term:?} in {line}");
            kinds.insert(discriminant(&term));
        }
    }
    assert_eq!(kinds.len(), 14, "a member has moved: change `terms_of` and node/records/src/access/terms.rs");
}
