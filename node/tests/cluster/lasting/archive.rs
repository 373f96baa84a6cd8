//! Scheduled backups, and uploads of records.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use octelium_api::{
    control::{RemoveNodeRequest, WaitForIndexRequest, node::Role},
    core::event::Type,
};
use octelium_testkit::{
    PATIENCE,
    cluster::DOMAIN,
    fixtures::{
        archive::{PASSPHRASE, backup_after, config, failure, restore, status},
        events::expect,
        history, metrics,
        nodes::{Member, has, three, voters},
    },
    http::{Connection, get},
    manifest::{inline, resource, rule, secret, text, workload},
    process::{Process, client_program},
    tool, until, until_within,
    upstream::{Reply, Upstream, answer},
};
use serde_json::json;
use tokio::process::Command;
use tonic::Code;

/// The URLs of the files in a directory's `backups`, by name.
fn files(root: &Path) -> Vec<String> {
    let entries = fs::read_dir(root.join("backups")).unwrap();
    let mut urls: Vec<_> = entries.map(|entry| url_of(&entry.unwrap().path())).collect();
    urls.sort();
    urls
}

fn url_of(path: &Path) -> String {
    format!("file://{}", path.display())
}

async fn cluster_status(member: &Member, token: &str) -> String {
    let (process, mut command) = (member.process(), Command::new(client_program("octeliumctl").unwrap()));
    command.args(["cluster", "status"]).env_clear().env("OCTELIUM_HOME", member.directory.path().join("client"));
    command.env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_ADDRESS", process.https.to_string());
    command.env("OCTELIUM_CA_FILE", process.ca_file()).env("OCTELIUM_ACCESS_TOKEN", token);
    String::from_utf8(command.output().await.unwrap().stdout).unwrap()
}

#[tokio::test]
async fn a_directory_keeps_the_newest_backups_in_order_whatever_the_clock_says() {
    let Some(_) = tool("faketime/libfaketimeMT.so.1") else { return };
    let (root, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (url, allowed) = (url_of(root.path()), ["--archive-directory", root.path().to_str().unwrap()]);
    let mut member = Member { directory: tempfile::tempdir().unwrap(), process: None };
    member.restart_with_clock_and("+0", &allowed).await;
    let api = member.api(&member).await;
    let passphrase = secret("backup", &format!("{PASSPHRASE}\n"));
    api.apply(&[workload("kept"), passphrase, config(&url_of(other.path()), json!({}))]).await;
    failure(&api, "set `archiveDirectory: ").await;
    assert_eq!(fs::read_dir(other.path()).unwrap().count(), 0);

    api.apply(&[config(&url, json!({ "backups": { "keep": 2 } }))]).await;
    let mut made = vec![backup_after(&api, "").await.last_url];
    let first = &made[0]["file://".len()..];
    assert_eq!(fs::metadata(first).unwrap().permissions().mode() & 0o777, 0o600);
    fs::write(format!("{first}.new"), "what a killed leader left").unwrap();
    let foreign = root.path().join("backups/20000101T000000Z-0123456789ab-00000000.backup");
    fs::write(&foreign, "another cluster's").unwrap();
    for offset in ["+3d", "+365d", "+3d", "+0"] {
        member.set_clock(offset);
        let logged = until("one more backup", async || {
            let log = fs::read_to_string(member.directory.path().join("errors")).unwrap();
            let line = log.lines().filter(|line| line.contains("a backup was archived")).nth(made.len())?;
            files(root.path()).into_iter().find(|url| line.contains(url.as_str()))
        });
        let url = logged.await;
        made.push(url);
    }
    // The burst is thinned out, and the backup from before it stays.
    made.remove(2);
    assert_eq!(files(root.path()), [vec![url_of(&foreign)], made.clone()].concat());
    let date_end = url.len() + "/backups/20270131".len();
    assert_ne!(&made[0][..date_end], &made[1][..date_end], "three days pass for an outage");
    assert!(!status(&api).await.backups.unwrap().is_overdue);

    // The schedule comes back too, to a node whose disk counts as full.
    let new = Member::start(&[&allowed[..], &["--access-log-free-bytes-min", "1000000000000000"]].concat()).await;
    let api = new.api(&new).await;
    restore(&api, fs::read(&made[3]["file://".len()..]).unwrap(), PASSPHRASE).await.unwrap();
    assert!(has(&api, "kept").await);
    failure(&api, "would be free on its disk").await;
    assert_eq!(files(root.path()).len(), 5);
}

#[tokio::test]
async fn a_bucket_that_refuses_is_reported_once_and_tried_again() {
    let is_refusing = Arc::new(AtomicBool::new(true));
    let refuses = is_refusing.clone();
    let bucket = Upstream::start(move |_| match refuses.load(SeqCst) {
        true => answer("403 Forbidden", &[], "<Error><Code>AccessDenied</Code><Token-0>a token</Token-0></Error>"),
        false => answer("200 OK", &[], ""),
    });
    let (bucket, member) = (bucket.await, Member::start(&["--metrics-listen", "127.0.0.1:0"]).await);
    let api = member.api(&member).await;
    let token = api.caller_of("reader", json!({ "authorization": { "policies": ["octelium-api-read-only"] } })).await;
    assert!(cluster_status(&member, &token).await.contains("\nBackups: none scheduled"));
    let often = config(&bucket.url(), json!({ "backups": { "every": "1s" } }));
    api.apply(&[secret("backup", PASSPHRASE), secret("bucket", "key"), often]).await;

    until("a second attempt", async || (bucket.seen().len() > 1).then_some(())).await;
    let events = expect(&api, Type::ArchiveFailing, &["No backup was made for"]).await;
    assert!(events[0].detail.contains("403 AccessDenied") && !events[0].detail.contains("a token"), "{events:?}");
    let shown = cluster_status(&member, &token).await;
    assert!(shown.contains("Backups: overdue, every 1s") && shown.contains("s3:PutObject"), "{shown}");
    let page = Connection::plain(member.process().metrics.unwrap()).await.call(&get("metrics", "/metrics")).await;
    assert_eq!(metrics::value(&page.text(), "octelium_backup_overdue"), 1.0);
    let log = fs::read_to_string(member.directory.path().join("errors")).unwrap();
    assert_eq!(log.matches("can't be archived").count(), 1, "{log}");

    is_refusing.store(false, SeqCst);
    api.apply(&[config(&bucket.url(), json!({}))]).await;
    let first = backup_after(&api, "").await;
    expect(&api, Type::ArchiveFailing, &[]).await;
    assert!(cluster_status(&member, &token).await.contains("Backups: ok, every 6h"));
    api.apply(&[secret("backup", "another passphrase")]).await;
    backup_after(&api, &first.last_url).await;
    assert!(bucket.seen().iter().all(|seen| seen.method == "PUT" && seen.target.starts_with("/backups/")));
}

#[tokio::test]
async fn the_next_leader_makes_an_interrupted_backup_and_a_node_uploads_its_records_before_its_removal() {
    let (is_first, takes_records) = (AtomicBool::new(true), Arc::new(AtomicBool::new(false)));
    let takes = takes_records.clone();
    let bucket = Upstream::start(move |seen| match seen.target.starts_with("/backups/") {
        true if is_first.swap(false, SeqCst) => Reply::Hang,
        false if !takes.load(SeqCst) => answer("503 Service Unavailable", &[], ""),
        _ => answer("200 OK", &[], ""),
    });
    let (bucket, mut members) = (bucket.await, three(&[]).await);
    let nodes = voters(&members[0].api(&members[0]).await, 3).await.nodes;
    let leader = nodes.iter().find(|node| node.role() == Role::Leader).unwrap();
    let leader = members.iter().position(|member| member.id() == leader.id).unwrap();
    let (api, leaver) = (members[(leader + 1) % 3].api(&members[0]).await, (leader + 2) % 3);
    let refused = Connection::plain(members[leaver].process().http).await.call(&get("nowhere", "/")).await;
    let archive = config(&bucket.url(), json!({ "records": true }));
    let index = api.apply(&[secret("backup", PASSPHRASE), secret("bucket", "key"), archive]).await.index;

    let cut =
        until("an upload", async || bucket.seen().into_iter().find(|it| it.target.starts_with("/backups/"))).await;
    members[leader].process.take().unwrap().kill().await;
    let wait = WaitForIndexRequest { index, timeout_milliseconds: 20_000 };
    assert!(api.control().wait_for_index(wait).await.unwrap().into_inner().reached, "a wait outlasts the election");
    failure(&api, "stopped or lost the lead during it, so the next one waits 10 s").await;
    let uploads = || bucket.seen().iter().filter(|it| it.target.starts_with("/backups/")).count();
    until_within(PATIENCE + Duration::from_secs(10), "another upload", async || (uploads() > 1).then_some(())).await;
    assert!(!backup_after(&api, "").await.last_url.ends_with(&cut.target));
    let remove = async |id| api.control().remove_node(RemoveNodeRequest { id, force: false }).await;
    until("the removal of the lost node", async || remove(members[leader].id()).await.ok()).await;

    let id = members[leaver].id();
    // An election may refuse it for another reason first.
    let reason = "records that aren't archived (the bucket answered 503";
    until(reason, async || remove(id.clone()).await.unwrap_err().message().contains(reason).then_some(())).await;
    assert!(status(&api).await.records.iter().any(|records| records.node == id && records.waiting_files > 0));
    let failed = bucket.seen().len();
    takes_records.store(true, SeqCst);
    until("the removal", async || remove(id.clone()).await.ok()).await;
    let mut own = bucket.seen().split_off(failed);
    own.retain(|seen| seen.target.starts_with("/records/date%3D") && seen.target.contains(&format!("/{id}-")));
    let lines: Vec<_> = own.iter().flat_map(|seen| zstd::decode_all(&seen.body[..]).unwrap()).collect();
    assert!(String::from_utf8(lines).unwrap().contains(refused.decision()));
}

#[tokio::test]
async fn the_nodes_identity_signs_only_for_a_listed_bucket() {
    let key = "<Credentials><AccessKeyId>ASIA1</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
               <SessionToken>session</SessionToken></Credentials>";
    let sts = Upstream::start(move |_| answer("200 OK", &[], key)).await;
    let (listed, other, home) = (Upstream::ok().await, Upstream::ok().await, tempfile::tempdir().unwrap());
    let (token, server) = (home.path().join("token"), sts.url());
    fs::write(&token, "the pod's").unwrap();
    let environment = [
        ("AWS_ENDPOINT_URL_STS", server.as_str()),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/gateway"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap()),
    ];
    let node = Process::start(home.path(), &["--workload-identity-hosts", &listed.url()], &environment).await.unwrap();
    let (api, aws) = (node.api().await, json!({ "aws": { "region": "eu-west-1", "service": "s3" } }));
    let identity = json!({ "auth": { "sigv4": null, "workloadIdentity": aws }, "records": true });
    api.apply(&[secret("backup", PASSPHRASE), config(&other.url(), identity.clone())]).await;
    failure(&api, "`workloadIdentityHosts` doesn't list").await;
    api.apply(&[config(&listed.url(), identity)]).await;
    backup_after(&api, "").await;
    let last = Connection::plain(node.http).await.call(&get("nowhere", "/")).await;
    // A stop waits only briefly, which a busy machine may miss.
    let has_given_up = node.signal("TERM").await.errors.contains("some records aren't archived");
    let lines: Vec<_> =
        listed.seen().iter().flat_map(|seen| zstd::decode_all(&seen.body[..]).unwrap_or_default()).collect();
    assert!(has_given_up || String::from_utf8(lines).unwrap().contains(last.decision()));
    assert!(other.seen().is_empty());
    for seen in listed.seen() {
        assert!(seen.header("authorization").unwrap().contains("Credential=ASIA1/"));
        assert_eq!(seen.header("x-amz-security-token"), Some("session"));
    }
}

#[tokio::test]
async fn only_who_may_create_a_backup_changes_the_archive_or_its_passphrase() {
    let member = Member::start(&[]).await;
    let (root, archive) = (member.api(&member).await, config("file:///not-allowed", json!({})));
    let rules = [rule(
        "ALLOW",
        r#"ctx.namespace.metadata.name == "octelium-api" && ctx.request.grpc.method != "CreateBackup""#,
    )];
    let deployer = root.with(&root.caller_of("deployer", json!({ "authorization": inline(&rules) })).await);
    let is_refused = |status: tonic::Status| {
        assert!(status.code() == Code::PermissionDenied && status.message().contains("CreateBackup"), "{status}");
    };
    let short = root.try_apply(&text(&[secret("backup", "short"), archive.clone()])).await.unwrap_err();
    assert!(short.message().contains("needs 12 to 1024 bytes"), "{short}");
    deployer.apply(&[secret("backup", PASSPHRASE)]).await;
    is_refused(deployer.try_apply(&archive.to_string()).await.unwrap_err());
    let revision = history::change(&root, std::slice::from_ref(&archive)).await;

    is_refused(history::roll_back(&deployer, &revision).await.unwrap_err());
    for document in [secret("backup", "one that I know"), secret("backup", PASSPHRASE), config("file:///b", json!({}))]
    {
        is_refused(deployer.try_apply(&document.to_string()).await.unwrap_err());
    }
    let mut stored =
        deployer.core().get_cluster_config(octelium_api::core::GetClusterConfigRequest {}).await.unwrap().into_inner();
    stored.spec.as_mut().unwrap().archive = None;
    is_refused(deployer.core().update_cluster_config(stored).await.unwrap_err());
    let mut beside = archive;
    beside["spec"]["session"] = json!({ "human": { "maxPerUser": 5 } });
    deployer.apply(&[beside, secret("other", "value")]).await;
}

#[tokio::test]
async fn a_backup_that_a_new_cluster_would_refuse_is_reported_and_stored_apart() {
    let (bucket, member) = (Upstream::ok().await, Member::start(&[]).await);
    let api = member.api(&member).await;
    // A Credential that its User couldn't get today is no reason.
    api.caller("bot").await;
    let person = resource("User", "bot", json!({ "type": "HUMAN" }));
    api.apply(&[person, secret("backup", PASSPHRASE), secret("bucket", "key"), config(&bucket.url(), json!({}))]).await;
    let passed = backup_after(&api, "").await;

    // A reference into a Namespace that has become a team's is one.
    let mut document = resource("Config", "orders", json!({}));
    document["data"] = json!({ "value": r#"{"openapi":"3.0.3","paths":{"/a":{"get":{}}}}"# });
    let orders = json!({ "http": { "openapi": { "fromConfig": "orders" } }, "upstream": { "url": bucket.url() } });
    let orders = resource("Service", "orders.store", json!({ "mode": "HTTP", "config": orders }));
    let mcp = json!({ "endpoint": "/mcp", "servers": [{ "service": "orders.store", "prefix": "orders" }] });
    let tools = resource("Service", "tools", json!({ "mode": "MCP", "config": { "mcp": mcp } }));
    api.apply(&[document, resource("Namespace", "store", json!({})), orders, tools]).await;
    api.apply(&[resource("Namespace", "store", json!({ "team": {} })), secret("backup", "another passphrase")]).await;
    let failing = failure(&api, "a new cluster couldn't restore it: Service `tools.default`").await;
    assert_eq!(failing.last_url, passed.last_url);
    assert!(bucket.seen().iter().any(|seen| seen.target.starts_with("/refused/")));
}
