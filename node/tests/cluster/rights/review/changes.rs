//! Who gains or loses access by a change.

use octelium_api::{control::CompareAccessRequest, review};
use serde_json::{Value, json};
use tonic::Status;

use super::{IN_STAFF, IS_GET, NOWHERE, allow, group, having, ruled, user};
use crate::{
    fixtures::teams::{key, team},
    support::{
        api::Api,
        cluster::Cluster,
        manifest::{read, resource, secret, service, text},
    },
};

/// The sentences without their rules, and without those about `root`.
pub async fn compare(api: &Api, documents: &[Value]) -> Result<Vec<String>, Status> {
    let request = CompareAccessRequest { changes: read(&text(documents)).unwrap(), take_over: false };
    let compared = api.control().compare_access(request).await?.into_inner();
    assert_eq!(compared.warnings, [""; 0]);
    let changes = compared.changes.iter().filter(|change| change.holders != ["root"]);
    Ok(changes.map(|change| review::change(change).rsplit_once(" (").unwrap().0.to_owned()).collect())
}

#[tokio::test]
async fn a_change_names_who_gains_or_loses_access_without_any_traffic() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let policy = |name, condition: &str| resource("Policy", name, json!({ "rules": [allow(condition)] }));
    let attached = |policy: &str| json!({ "authorization": { "policies": [policy] } });
    let (by_path, at_wiki) =
        ("ctx.user.spec.attrs.path == ctx.request.http.path", "ctx.service.metadata.name == 'wiki.default'");
    let staff = json!({ "groups": ["staff"] });
    api.apply(&[
        group("staff"),
        group("red-leads"),
        policy("wiki", IN_STAFF),
        policy("keys", at_wiki),
        service("wiki", NOWHERE, attached("wiki")),
        ruled("files", &[allow(by_path)]),
        user("ann", staff.clone()),
        user("bob", staff.clone()),
        user("cy", json!({ "groups": ["red-leads"], "attrs": { "path": "/a" } })),
    ])
    .await;
    key(api, "bot", attached("keys")).await.unwrap();
    let narrower = format!("{IN_STAFF} && {IS_GET}");
    let cases: [(Value, &[&str]); 12] = [
        (secret("any", "dummy"), &[]),
        (ruled("wiki", &[allow(IN_STAFF)]), &[]),
        (
            policy("wiki", "ctx.user.metadata.name == 'cy'"),
            &["cy gains access to wiki: always", "ann, bob lose access to wiki"],
        ),
        (policy("wiki", &narrower), &[&format!("ann, bob get different access to wiki: if {narrower}")]),
        (policy("keys", "false"), &["bot loses access to wiki through key bot"]),
        (user("bot", json!({ "type": "WORKLOAD", "groups": ["staff"] })), &["bot gains access to wiki: always"]),
        (user("dee", staff), &["dee gains access to wiki: always"]),
        (user("ann", json!({ "groups": ["staff"], "isDisabled": true })), &["ann loses access to wiki"]),
        (
            user("cy", json!({ "attrs": { "path": "/b" } })),
            &[&format!("cy gets different access to files: if {by_path}")],
        ),
        (
            resource("Group", "staff", having(&[allow("true")])),
            &["ann, bob gain access to (administration), files: always"],
        ),
        (
            service("home", NOWHERE, json!({ "isAnonymous": true, "authorization": null })),
            &["(anyone) gains access to home: always"],
        ),
        (
            team("red", json!({ "sharedServices": [{ "name": "wiki" }] })),
            &[
                "cy gains access to wiki: always",
                "cy gains access to (administration): if it is about the team's resources",
            ],
        ),
    ];
    for (document, expected) in cases {
        assert_eq!(compare(api, std::slice::from_ref(&document)).await.unwrap(), expected, "{document}");
    }
}
