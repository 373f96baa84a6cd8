//! Changes that are tried at a cluster.

use std::fs;

use octelium_api::{
    control::{
        AccessLogFilter, ListRevisionsRequest, ReadAccessLogRequest, ReplayAccessLogRequest, TestPoliciesRequest,
        WaitForIndexRequest, impact::Effect,
    },
    core::credential_token::Type,
    manifest::{Limits, parse_all},
};
use serde_json::json;
use tonic::Code;

use super::{MANIFESTS, PASSED, TESTS, assert_has, folder};
use crate::{
    fixtures::nodes::three,
    support::{
        api::Api,
        cluster::Cluster,
        http::{Call, Connection, get},
        manifest::{self, inline, resource, rule, secret},
        shell::shell,
        until,
    },
};

/// Waits until the nodes keep so many records of `ci`.
async fn recorded(api: &Api, count: usize) {
    let filter = Some(AccessLogFilter { user: "ci".to_owned(), ..AccessLogFilter::default() });
    let request = ReadAccessLogRequest { filter, ..ReadAccessLogRequest::default() };
    until("the records", async || {
        let pages = api.control().read_access_log(request.clone()).await.unwrap().into_inner().pages;
        (pages.iter().map(|page| page.records.len()).sum::<usize>() == count).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_bad_change_is_caught_shown_applied_anyway_and_rolled_back() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let directory = folder(&MANIFESTS, TESTS);
    let shop = directory.path().join("shop");
    let run = async |arguments: &[&str]| shell.run(&[arguments, &[shop.to_str().unwrap()][..]].concat()).await;
    let write = |manifests: String| fs::write(shop.join("manifests.yaml"), manifests).unwrap();

    let refused = run(&["test"]).await;
    assert_eq!(refused.code, 2, "{refused:?}");
    assert_has(&refused.errors, &["manifests.yaml:60:", "there is no Secret `provider-key`"]);
    cluster.api.apply(&[secret("provider-key", "dummy")]).await;
    let versions = cluster.api.versions().await;
    assert_eq!(run(&["test"]).await.ok(), format!("{PASSED}the cluster with 8 resources planned\n"));
    assert_eq!(cluster.api.versions().await, versions, "nothing is applied");
    let applied = run(&["apply", "--prune", "--owner", "shop"]).await;
    assert_has(&applied.errors, &["note: 2 PolicyTests skipped"]);
    applied.ok();

    let token = cluster.api.caller("ci").await;
    // That has removed the User's annotation.
    run(&["apply", "--owner", "shop"]).await.ok();
    let status = async |call: Call| cluster.call(&call.token(&token)).await.status;
    for _ in 0..40 {
        assert_eq!(status(get("orders", "/items")).await, 200);
    }
    assert_eq!(status(Call::new("DELETE", "orders", "/items/7")).await, 403);
    assert_eq!(status(get("billing", "/").header("X-Team", "a")).await, 200);
    let Type::AccessToken(key) = cluster.api.generate("reports").await else { panic!("a key has an access token") };
    assert_eq!(cluster.call(&get("orders", "/reports").token(&key.access_token)).await.status, 200);
    recorded(&cluster.api, 43).await;
    // Recording the use gives the key a new version, which would conflict with a prune that has just listed it.
    until("the key's use", async || cluster.api.get_credential("reports").await.status?.last_used_at).await;

    let documents: Vec<_> = MANIFESTS.split("---\n").filter(|document| !document.contains("API_KEY")).collect();
    for without_key in [documents.join("---\n"), MANIFESTS.replace("API_KEY", "API_KEY\n  isDisabled: true")] {
        write(without_key);
        let shown = run(&["diff", "--impact", "--prune", "--owner", "shop"]).await;
        assert_has(&shown.out, &["- 1 request of `ci` to `orders` would now be denied", "with UNAUTHENTICATED"]);
    }
    // Only the copies in that Namespace are changed, and the tests must ask those.
    write(format!(
        "{}---\n{}",
        MANIFESTS.replace("[orders]", "[deny-all]"),
        resource("Namespace", "staging", json!({}))
    ));
    assert_has(&run(&["test", "-n", "staging"]).await.out, &["ci may GET orders.staging/items: it is denied by"]);

    let bad = MANIFESTS.replacen(r#""GET""#, r#""DELETE""#, 1);
    write(bad.clone());
    let report = directory.path().join("report.xml");
    let caught = run(&["test", "--junit", report.to_str().unwrap()]).await;
    assert_eq!(caught.code, 1, "{caught:?}");
    assert_has(&caught.out, &["tests.yaml:7:7: ci may GET orders/items: it is denied", r#"== "DELETE""#]);
    assert_has(&fs::read_to_string(report).unwrap(), &["<failure message=\"it is denied with NO_POLICY_MATCH\">"]);
    assert_eq!(run(&["test", "--live"]).await.ok(), format!("{PASSED}the cluster as it is\n"));

    // The rule of `billing` reads a header, but this change doesn't touch it.
    let shown = run(&["diff", "--impact", "--owner", "shop"]).await;
    assert_eq!(shown.code, 1, "{shown:?}");
    assert_has(
        &shown.out,
        &[
            "+++ manifest/policy/orders",
            " at 1 node, from ",
            "- 41 requests of `ci` to `orders` would now be denied\n    such as GET orders.octelium.test/items (decision ",
            "with NO_POLICY_MATCH; so far the rule `read` of Policy `orders` allows it",
            "+ 1 request of `ci` to `orders` would now be allowed\n    such as DELETE orders.octelium.test/items/7",
            "41 would now be denied, 1 would now be allowed, 0 can't be judged",
        ],
    );
    write(MANIFESTS.replace(r#"== "a""#, r#"== "b""#));
    let open = run(&["diff", "--impact", "--since", "1h", "--owner", "shop"]).await;
    assert_has(
        &open.out,
        &["? 1 request of `ci` to `billing` can't be judged: it depends on what records don't keep (headers)"],
    );

    write(bad);
    run(&["apply", "--owner", "shop"]).await.ok();
    assert_eq!(status(get("orders", "/items")).await, 403);
    assert_eq!(run(&["diff", "--impact", "--owner", "shop"]).await.ok(), "");
    assert_eq!(run(&["test", "--live"]).await.code, 1);
    let newest = ListRevisionsRequest { limit: 1, ..ListRevisionsRequest::default() };
    let revisions = cluster.api.control().list_revisions(newest).await.unwrap().into_inner().revisions;
    shell.run(&["rollback", &revisions[0].id]).await.ok();
    assert_eq!(status(get("orders", "/items")).await, 200);
    run(&["test", "--live"]).await.ok();

    let nothing = shell.run(&["test", &shell.path("all.yaml")]).await;
    assert_eq!(nothing.code, 2, "a run without tests is no pass: {nothing:?}");
    nobody_learns_more_than_they_may_read_or_apply(&cluster).await;
}

async fn nobody_learns_more_than_they_may_read_or_apply(cluster: &Cluster) {
    let with = async |name: &str, more: &str| {
        let condition = format!("ctx.request.grpc.method.matches('^(TestPolicies|ReplayAccessLog|{more})$')");
        let rights = json!({ "authorization": inline(&[rule("ALLOW", &condition)]) });
        cluster.api.with(&cluster.api.caller_of(name, rights).await).control()
    };
    let tests = parse_all("tests", TESTS, &Limits::default()).unwrap().tests;
    let live = TestPoliciesRequest { tests: tests.into_iter().map(|test| test.object).collect(), ..Default::default() };
    let planned = TestPoliciesRequest { changes: manifest::read(&MANIFESTS).unwrap(), ..live.clone() };
    let (mut prober, mut reader) = (with("prober", "Apply").await, with("reader", "Get.*|ReadAccessLog").await);
    for (refused, lacking) in [
        (prober.test_policies(live.clone()).await.unwrap_err(), "GetPolicy"),
        (prober.replay_access_log(ReplayAccessLogRequest::default()).await.unwrap_err(), "ReadAccessLog"),
        (reader.test_policies(planned).await.unwrap_err(), "Apply"),
        (reader.replay_access_log(ReplayAccessLogRequest::default()).await.unwrap_err(), "Apply"),
    ] {
        assert_eq!(refused.code(), Code::PermissionDenied, "{refused:?}");
        assert_has(refused.message(), &[lacking]);
    }
    assert!(reader.test_policies(live).await.unwrap().into_inner().results.iter().all(|result| result.has_passed));
    assert_eq!(reader.test_policies(TestPoliciesRequest::default()).await.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn the_records_of_all_nodes_are_replayed_and_a_silent_one_is_named() {
    let mut members = three(&[]).await;
    let api = members[0].api(&members[0]).await;
    api.apply(&[secret("provider-key", "dummy")]).await;
    api.apply_text(&MANIFESTS).await;
    let token = api.caller("ci").await;
    let index = api.apply(&[secret("last", "dummy")]).await.index;
    assert!(
        api.control()
            .wait_for_index(WaitForIndexRequest { index, timeout_milliseconds: 0 })
            .await
            .unwrap()
            .get_ref()
            .reached
    );
    // More than one page of records at the second node.
    let long = format!("/{}", "x".repeat(2000));
    for (member, requests) in members.iter().zip([1, 200, 1]) {
        let mut connection = Connection::plain(member.process().http).await;
        for _ in 0..requests {
            assert_eq!(connection.call(&get("orders", &long).token(&token)).await.status, 200);
        }
    }
    let changes = manifest::read(&MANIFESTS.replacen(r#""GET""#, r#""HEAD""#, 1)).unwrap();
    let request = ReplayAccessLogRequest { changes, ..ReplayAccessLogRequest::default() };
    let replay = async |nodes, requests| {
        let replay = api.control().replay_access_log(request.clone()).await.ok()?.into_inner();
        let denied: Vec<_> = replay.impacts.iter().map(|impact| (impact.effect(), impact.requests)).collect();
        (replay.nodes == nodes && denied == [(Effect::Denied, requests)]).then_some(replay)
    };
    let whole = until("the records of all nodes", async || replay(3, 202).await).await;
    assert!(whole.warnings.is_empty() && whole.unchanged == whole.requests - 202, "{whole:?}");
    members[2].process.take().unwrap().kill().await;
    let part = until("the records of two nodes", async || replay(2, 201).await).await;
    assert!(part.warnings.iter().any(|warning| warning.contains(&members[2].id())), "{part:?}");
}
