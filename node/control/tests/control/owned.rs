//! Resources that Kubernetes owns: what callers, backups and a rescue may do to them.

use std::sync::Arc;

use octelium_api::{
    Kind,
    control::{ApplyRequest, SetLockRequest, restore_backup_request::Begin},
    kubernetes, manifest,
};
use octelium_control::owned::{Change, Outcome, Owner, Refusal, routes};
use tonic::Code;

use crate::{
    backup::{backup, begin, restore},
    support::{Cluster, code, delete, deletion, put, reference, token_text, workload},
};

const ALICE: &str = "{kind: User, metadata: {name: alice}, spec: {type: WORKLOAD}}";
const CREDENTIAL: &str = "{kind: Credential, metadata: {name: key}, spec: {type: AUTH_TOKEN, user: alice}}";
const CONFIG: &str = "{kind: ClusterConfig, spec: {authorization: {policies: [deny-all]}}}";

fn change(cluster: &Cluster, text: &str, adopt: Option<&str>) -> Change {
    let object = manifest::parse("test.yaml", text, &manifest::Limits::default()).unwrap().remove(0).object;
    let owner = Owner { object: format!("git/{}", object.name()), source: "list".into(), adopt: adopt.map(Into::into) };
    Change::Put(Arc::new(cluster.control.check_owned(None, &[(object, owner)]).remove(0).unwrap()))
}

async fn own(cluster: &Cluster, text: &str, adopt: Option<&str>) -> Outcome {
    cluster.control.change_owned(None, vec![change(cluster, text, adopt)]).await.into_values().next().unwrap()
}

fn is_owned(cluster: &Cluster, kind: Kind, name: &str) -> bool {
    kubernetes::owner(&cluster.replica.state().by_name(kind, name).unwrap().object).is_some()
}

#[tokio::test]
async fn callers_are_refused_but_for_locks_and_tokens() {
    let cluster = Cluster::start().await;
    own(&cluster, ALICE, None).await.unwrap();
    own(&cluster, CREDENTIAL, None).await.unwrap();
    assert_eq!(code(cluster.apply_yaml(ALICE).await), Code::FailedPrecondition);
    assert_eq!(code(cluster.apply(vec![delete(Kind::Credential, "key")]).await), Code::FailedPrecondition);
    assert_eq!(code(cluster.core().update_user(workload("alice")).await), Code::FailedPrecondition);
    assert_eq!(code(cluster.core().delete_credential(deletion("key")).await), Code::FailedPrecondition);

    let token = token_text(&cluster.generate(reference("key")).await.unwrap());
    own(&cluster, CREDENTIAL, None).await.unwrap();
    cluster.log_in(&token).await.unwrap();
    let lock = SetLockRequest { kind: "User".into(), r#ref: Some(reference("alice")), is_locked: true };
    cluster.extra().set_lock(lock).await.unwrap();
    own(&cluster, ALICE, None).await.unwrap();
    cluster.log_in(&token).await.unwrap_err();

    let request = ApplyRequest { changes: vec![put(workload("alice"))], take_over: true, ..ApplyRequest::default() };
    cluster.apply_request(request).await.unwrap();
    assert!(!is_owned(&cluster, Kind::User, "alice"));
    let cascade = cluster.core().delete_user(deletion("alice")).await.unwrap_err();
    assert!(cascade.message().starts_with("Credential `key` is owned by Kubernetes"), "{cascade:?}");
}

#[tokio::test]
async fn a_refused_change_takes_no_other_with_it() {
    let cluster = Cluster::start().await;
    own(&cluster, "{kind: Group, metadata: {name: old}, spec: {}}", None).await.unwrap();
    let mut changes = vec![Change::Delete((Kind::Group, "old".into()))];
    for text in [
        "{kind: User, metadata: {name: alice}, spec: {type: HUMAN, email: a@example.com, groups: [old]}}",
        "{kind: User, metadata: {name: bob}, spec: {type: HUMAN, email: a@example.com}}",
        "{kind: Namespace, metadata: {name: default}, spec: {}}",
        CREDENTIAL,
    ] {
        changes.push(change(&cluster, text, Some("true")));
    }
    let index = cluster.replica.state().index();
    let outcomes = cluster.control.change_owned(None, changes).await;
    let of = |kind, name: &str| &outcomes[&(kind, name.to_owned())];
    assert!(of(Kind::Group, "old").is_ok() && of(Kind::User, "bob").is_ok(), "{outcomes:?}");
    assert!(matches!(of(Kind::User, "alice"), Err(Refusal::Missing(_))));
    assert!(matches!(of(Kind::Credential, "key"), Err(Refusal::Missing(_))));
    assert!(matches!(of(Kind::Namespace, "default"), Err(Refusal::Conflict(_))));
    assert_eq!(cluster.replica.state().index(), index + 1);
}

#[tokio::test]
async fn a_restore_leaves_owned_resources_alone_and_brings_owners_back() {
    let old = Cluster::start().await;
    own(&old, ALICE, None).await.unwrap();
    own(&old, "{kind: ClusterConfig, spec: {}}", None).await.unwrap();
    let file = backup(&old).await;
    own(&old, &ALICE.replace("WORKLOAD", "WORKLOAD, isDisabled: true"), None).await.unwrap();
    own(&old, CREDENTIAL, None).await.unwrap();
    let done = restore(&old, &file, Begin { prune: true, ..begin() }).await.unwrap();
    assert_eq!((done.updated, done.deleted), (0, 0));
    assert!(done.warnings[0].starts_with("Kubernetes owns 2"), "{done:?}");

    let new = Cluster::start().await;
    restore(&new, &file, begin()).await.unwrap();
    assert!(is_owned(&new, Kind::User, "alice") && is_owned(&new, Kind::ClusterConfig, "default"));
}

#[tokio::test]
async fn routes_are_neither_restored_nor_pruned() {
    const GATEWAY: &str = "{kind: Service, metadata: {name: web.octelium-routes}, spec: {mode: HTTP, isPublic: true, \
                           listeners: [{name: http, port: 80, localPort: 20000}]}}";
    let (old, new) = (Cluster::start().await, Cluster::start().await);
    let object = manifest::parse("test.yaml", GATEWAY, &manifest::Limits::default()).unwrap().remove(0).object;
    let owner = routes::Owner { kind: "Gateway".into(), object: "shop/web".into() };
    assert_eq!(
        old.control.change_routes(vec![routes::Set { owner, team: None, resources: vec![object] }]).await,
        [Ok(())]
    );
    let file = backup(&old).await;
    for (cluster, count) in [(&old, 1), (&new, 0)] {
        restore(cluster, &file, Begin { prune: true, ..begin() }).await.unwrap();
        assert_eq!(routes::owners(&cluster.replica.state()).len(), count);
    }
}

#[tokio::test]
async fn a_rescue_is_not_undone() {
    let cluster = Cluster::start().await;
    own(&cluster, CONFIG, Some("true")).await.unwrap();
    let rescued = cluster.control.rescue("a test", true).await.unwrap();
    assert!(rescued.changes.iter().any(|change| change.contains("no longer follows")), "{:?}", rescued.changes);
    assert!(matches!(own(&cluster, CONFIG, Some("true")).await, Err(Refusal::Conflict(_))));
    own(&cluster, CONFIG, Some("again")).await.unwrap();

    cluster.control.change_owned(None, vec![Change::Delete((Kind::ClusterConfig, "default".into()))]).await;
    assert!(!is_owned(&cluster, Kind::ClusterConfig, "default"));
    let state = cluster.replica.state();
    assert_eq!(state.by_name(Kind::ClusterConfig, "default").unwrap().object.attached_policies(), ["deny-all"]);
}

#[tokio::test]
async fn a_wrong_expiry_is_told_from_other_mistakes() {
    let cluster = Cluster::start().await;
    let refusal = |member: &str| {
        let text = CREDENTIAL.replace("user:", &format!("{member}, user:"));
        let object = manifest::parse("test.yaml", &text, &manifest::Limits::default()).unwrap().remove(0).object;
        let owner = Owner { object: "git/key".into(), source: "list".into(), adopt: None };
        cluster.control.check_owned(None, &[(object, owner)]).remove(0).err()
    };
    assert!(matches!(refusal("expiresAt: '2001-01-01T00:00:00Z'"), Some(Refusal::InvalidExpiry(_))));
    assert!(matches!(refusal("autoDelete: true"), Some(Refusal::Invalid(_))));
}
