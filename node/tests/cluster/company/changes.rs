//! Changes among many people: a manifest in parts, and reports that review only those who can be affected.

use octelium_api::{
    Kind,
    control::{ApplyRequest, ApplyResponse, Change, CompareAccessRequest, change, result::Operation},
    fields::BRIEF,
    meta::ObjectReference,
};
use serde_json::{Value, json};
use tonic::{Request, Status};

use crate::{
    fixtures::{
        memory::large_configs,
        teams::{key, team},
    },
    support::{
        api::Api,
        cluster::Cluster,
        manifest::{inline, merge, read, resource, rule, text, workload},
    },
};

/// With a Credential and a Budget each, they need two parts.
const PEOPLE: usize = 335;

fn changes(documents: &[Value]) -> Vec<Change> {
    read(&text(documents)).unwrap()
}

fn user(name: &str, groups: &[&str]) -> Value {
    resource("User", name, json!({ "type": "HUMAN", "email": format!("{name}@example.com"), "groups": groups }))
}

fn person(number: usize) -> [Value; 3] {
    let name = &format!("p-{number}");
    [
        resource("Budget", name, json!({ "for": { "key": name }, "every": "DAY", "total": 5, "autoDelete": true })),
        resource("Credential", name, json!({ "type": "AUTH_TOKEN", "user": name })),
        user(name, &["staff"]),
    ]
}

fn deletion(kind: &str, name: &str) -> Change {
    let reference = ObjectReference { name: name.to_owned(), ..Default::default() };
    Change { kind: kind.to_owned(), change: Some(change::Change::Delete(reference)), ..Change::default() }
}

async fn apply(api: &Api, file: &str, changes: &[&[Change]]) -> Result<ApplyResponse, Status> {
    let changes = changes.concat();
    let files = vec![file.to_owned(); changes.len()];
    let request_id = file.to_owned();
    let mut request = Request::new(ApplyRequest { request_id, changes, files, may_divide: true, ..Default::default() });
    request.metadata_mut().insert(BRIEF, "true".parse().unwrap());
    Ok(api.control().apply(request).await?.into_inner())
}

#[tokio::test]
async fn a_companys_manifest_is_checked_whole_and_made_in_parts() {
    let cluster = Cluster::for_large_calls().await;
    let api = &cluster.api;
    let state = || cluster.node.control.watch().borrow().clone();
    let group = resource("Group", "staff", json!({}));
    let mut people = changes(&Vec::from_iter((0..PEOPLE).flat_map(person).chain([group])));
    let ballast = large_configs(0..6, "", b'a');

    let denial = resource("ClusterConfig", "default", json!({ "authorization": inline(&[rule("DENY", "true")]) }));
    for (mistake, part) in [(user("p-7", &[]), "changed twice"), (denial, "shut you out")] {
        let refusal = apply(api, "wrong.yaml", &[&people, &ballast, &changes(&[mistake])]).await.unwrap_err();
        assert!(refusal.message().contains(part) && state().count(Kind::Group) == 0, "{refusal:?}");
    }

    // The Budget has gone with its key before its own part comes.
    api.apply(&[&person(PEOPLE)[..2], &[user("p-335", &[])]].concat()).await;
    let pruned = ["Budget", "Credential", "User"].map(|kind| deletion(kind, "p-335"));
    let results = apply(api, "first.yaml", &[&pruned, &people, &ballast]).await.unwrap().results;
    assert!(results[..3].iter().all(|result| result.operation() == Operation::Deleted));
    for (result, change) in results[3..].iter().zip(&people) {
        assert!(result.operation() == Operation::Created && result.kind == change.kind, "{result:?}");
        assert!(result.after.is_empty() && result.warnings.is_empty(), "{result:?}");
    }
    assert_eq!(state().count(Kind::Budget), PEOPLE);
    assert!(state().key_names("history/writers/").count() < 50, "they share their records");

    // What is unchanged is set aside, so two Users swap their addresses however far apart they are.
    for (number, other) in [(0, PEOPLE - 1), (PEOPLE - 1, 0)] {
        let mut moved = user(&format!("p-{other}"), &[]);
        moved["metadata"]["name"] = json!(format!("p-{number}"));
        people[3 * number + 2] = changes(&[moved]).remove(0);
    }
    for _ in 0..2 {
        let results = apply(api, "second.yaml", &[&people]).await.unwrap().results;
        let changed = results.iter().filter(|result| result.operation() != Operation::Unchanged);
        let told: Vec<_> = changed.map(|result| (&*result.name, &*result.removals[0].file)).collect();
        assert_eq!((results.len(), told), (people.len(), vec![("p-0", "first.yaml"), ("p-334", "first.yaml")]));
    }

    people[5] = deletion("User", "p-1");
    let refusal = apply(api, "third.yaml", &[&people]).await.unwrap_err();
    assert!(refusal.message().contains("Credential `p-1` is deleted together with"), "{refusal:?}");
}

#[tokio::test]
async fn changes_that_are_only_valid_together_are_not_divided() {
    let cluster = Cluster::for_large_calls().await;
    let api = &cluster.api;
    api.apply(&[user("giver", &[])]).await;

    let mut taker = user("giver", &[]);
    taker["metadata"]["name"] = json!("taker");
    let between = (0..1_000).map(|number| workload(&format!("w-{number}")));
    let users = Vec::from_iter([taker].into_iter().chain(between).chain([resource(
        "User",
        "giver",
        json!({ "type": "HUMAN" }),
    )]));
    apply(api, "all.yaml", &[&changes(&users), &large_configs(0..7, "", b'a')]).await.unwrap();
}

#[tokio::test]
async fn a_report_on_a_service_finds_each_kind_of_caller() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let wiki = |more: Value| {
        let mut spec = json!({ "upstream": "http://127.0.0.1:8", "allow": { "groups": ["staff"] } });
        merge(&mut spec, more);
        resource("Service", "wiki", spec)
    };
    let by_port = inline(&[rule("ALLOW", "ctx.service.status.port == 8")]);
    api.apply(&[
        resource("Group", "staff", json!({})),
        resource("Group", "red-leads", json!({})),
        resource("Group", "blue-leads", json!({})),
        resource("Group", "operators", json!({ "authorization": by_port })),
        team("red", json!({ "sharedServices": [{ "name": "wiki" }] })),
        team("blue", json!({})),
        wiki(json!({})),
        user("listed", &["staff"]),
        user("sharing", &["red-leads"]),
        user("member", &["blue-leads"]),
        user("ruled", &["operators"]),
        user("other", &[]),
    ])
    .await;
    key(api, "granted", json!({ "grants": ["wiki"] })).await.unwrap();

    let to_all = inline(&[rule("ALLOW", "ctx.user.spec.type == 'HUMAN'")]);
    for (edit, expected) in [
        (json!({ "upstream": "http://127.0.0.2:8" }), ""),
        (json!({ "upstream": "http://127.0.0.1:9" }), "ruled"),
        (json!({ "allow": { "users": ["Other@example.com"] } }), "other"),
        (json!({ "allow": { "groups": [], "teams": ["blue"] } }), "listed member"),
        (json!({ "isDisabled": true }), "granted listed ruled sharing"),
        (json!({ "authorization": to_all }), "member other"),
    ] {
        let request = CompareAccessRequest { changes: changes(&[wiki(edit.clone())]), take_over: false };
        let compared = api.control().compare_access(request).await.unwrap().into_inner();
        let mut holders: Vec<_> = compared.changes.into_iter().flat_map(|change| change.holders).collect();
        holders.retain(|holder| holder != "root");
        holders.sort();
        assert_eq!(holders.join(" "), expected, "{edit}");
    }
}
