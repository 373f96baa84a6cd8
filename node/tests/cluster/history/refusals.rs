//! What a rollback brings back, and what it refuses to.

use std::{fmt::Debug, sync::Arc};

use octelium_api::{
    control::{RollbackRequest, SetLockRequest},
    manifest::{Limits, parse},
    meta::ObjectReference,
};
use octelium_control::owned::{Change, Owner};
use serde_json::json;
use tonic::{Code, Request, Status};

use crate::{
    fixtures::history::{change, group, newest, roll_back, story},
    support::{
        api::{Api, by_name, deletion},
        cluster::Cluster,
        manifest::{resource, secret, workload},
    },
};

#[track_caller]
pub fn says<T: Debug>(result: Result<T, Status>, code: Code, part: &str) {
    let status = result.unwrap_err();
    assert!(status.code() == code && status.message().contains(part), "{part}: {status:?}");
}

/// Returns the revision.
pub async fn lock(api: &Api, user: &str) -> String {
    let r#ref = Some(ObjectReference { name: user.to_owned(), ..Default::default() });
    api.control().set_lock(SetLockRequest { kind: "User".into(), r#ref, is_locked: true }).await.unwrap();
    newest(api).await
}

async fn is_locked(api: &Api, user: &str) -> bool {
    api.core().get_user(by_name(user)).await.unwrap().into_inner().status.is_some_and(|status| status.is_locked)
}

async fn refused(api: &Api, id: &str, part: &str) {
    let before = api.versions().await;
    says(roll_back(api, id).await, Code::FailedPrecondition, part);
    assert_eq!(api.versions().await, before, "nothing of it is made");
}

#[tokio::test]
async fn later_work_and_what_cannot_come_back_are_refused() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let first = change(api, &[group("ops", "a"), group("dev", "a")]).await;
    let second = change(api, &[group("ops", "b")]).await;
    refused(api, &first, &format!("Group `ops` was changed since, by root in revision {second}")).await;
    roll_back(api, &second).await.unwrap();
    let member = change(api, &[resource("User", "ann", json!({ "type": "WORKLOAD", "groups": ["dev"] }))]).await;
    says(roll_back(api, &first).await, Code::InvalidArgument, "Group `dev` is still used by User `ann`");
    roll_back(api, &member).await.unwrap();
    roll_back(api, &first).await.unwrap();

    let made = change(api, &[secret("key", "one")]).await;
    let replaced = change(api, &[secret("key", "two"), group("ops", "c")]).await;
    refused(api, &replaced, "its earlier data isn't kept; add KIND").await;
    refused(api, &made, "Secret `key` was changed since").await;
    api.core().delete_secret(deletion("key")).await.unwrap();
    refused(api, &newest(api).await, "its data isn't kept").await;

    let user = change(api, &[workload("ci")]).await;
    let token = api.caller("ci").await;
    refused(api, &newest(api).await, "its earlier token can't come back").await;
    refused(api, &user, "User `ci` has a Credential that would be deleted with it").await;
    let session = api.session_of(&cluster, &token).await.metadata.unwrap().name;
    api.core().delete_session(deletion(&session)).await.unwrap();
    assert_eq!(story(api).await.pop().unwrap(), format!("root: Session {session} deleted"));
    refused(api, &newest(api).await, "a Session is made by logging in").await;

    let locking = lock(api, "ci").await;
    roll_back(api, &locking).await.unwrap();
    assert!(!is_locked(api, "ci").await);
    api.generate("ci-key").await;
    lock(api, "ci").await;
    api.core().delete_user(deletion("ci")).await.unwrap();
    assert_eq!(story(api).await.pop().unwrap(), "root: User ci deleted, Credential ci-key deleted");
    let id = newest(api).await;
    refused(api, &id, "its token can't come back").await;
    api.control().rollback(RollbackRequest { id, kind: "User".into(), ..Default::default() }).await.unwrap();
    assert!(is_locked(api, "ci").await, "a lock outlasts the deletion");
}

#[tokio::test]
async fn a_rollback_overrides_neither_kubernetes_nor_the_lockout_check() {
    let cluster = Cluster::start().await;
    let (api, control) = (&cluster.api, &cluster.node.control);
    let by_hand = change(api, &[group("ops", "a")]).await;
    for team in ["a", "b"] {
        let object = parse("git.yaml", &group("ops", team).to_string(), &Limits::default()).unwrap().remove(0).object;
        let owner = Owner { object: "git/ops".into(), source: "list".into(), adopt: Some("true".into()) };
        let document = control.check_owned(None, &[(object, owner)]).remove(0).unwrap();
        assert!(control.change_owned(None, vec![Change::Put(Arc::new(document))]).await.values().all(Result::is_ok));
        refused(api, &newest(api).await, "owned by Kubernetes").await;
        if team == "a" {
            refused(api, &by_hand, "Group `ops` is owned by Kubernetes").await;
        }
    }
    assert_eq!(story(api).await[1..], ["Kubernetes: Group ops adopted", "Kubernetes: Group ops updated"]);

    let deputy = api.with(&api.caller("deputy").await);
    let full = json!({ "type": "WORKLOAD", "authorization": { "policies": ["octelium-api-full-access"] } });
    let id = change(api, &[resource("User", "deputy", full)]).await;
    says(roll_back(&deputy, &id).await, Code::PermissionDenied, "this would shut you out");
    let mut forced = Request::new(RollbackRequest { id, ..Default::default() });
    forced.metadata_mut().insert("allow-lockout", "true".parse().unwrap());
    deputy.control().rollback(forced).await.unwrap();
    says(deputy.core().get_user(by_name("root")).await, Code::PermissionDenied, "");
}
