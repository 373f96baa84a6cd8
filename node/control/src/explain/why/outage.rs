//! Explains requests while the cluster has no quorum.
//!
//! For `viewAgeMax`, the node's last state counts as for any request. After that, the caller may have lost its rights unnoticed, so it
//! learns nothing of callers, Services or rules.

use octelium_api::control::{
    Explanation,
    explanation::{Cause, Verdict},
};
use octelium_http::Code;

use super::Recorded;
use crate::change::{rejection::Rejection, store::Store};

const ADVICE: &str = "`octeliumctl get nodes` tells which nodes are missing. Bring them back, or use another node.";

/// In the extensions of a call that was admitted by views which are older than `viewAgeMax`.
#[derive(Clone, Copy)]
pub struct OldViews;

/// Waits for the latest changes. Without a quorum, it returns the note that says so.
pub(super) async fn catch_up(store: &Store) -> Result<Option<String>, Rejection> {
    let has_peers = store.replica.known_members().len() > 1;
    let caught_up = tokio::select! {
        biased;
        () = store.views.freshness.quorum_lost(), if has_peers => false,
        result = store.catch_up_views() => result.map(|()| true)?,
    };
    let note = "This node reaches no quorum, so these are the rules and values that it has last heard of.";
    Ok((!caught_up).then(|| note.to_owned()))
}

/// Explains a request that the outage itself has ended. `record` is one that the caller may read by the last view.
pub(super) fn explain(record: Option<Recorded>) -> Result<Explanation, Rejection> {
    let too_old = Code::ViewTooOld.text();
    // A write that may have reached its upstream has another code, and this one in its cause.
    let is_of_outage =
        |record: &Recorded| record.text("/error/code") == too_old || record.text("/error/cause").starts_with(too_old);
    let Some(record) = record.filter(is_of_outage) else {
        let message = format!(
            "this node has not heard from the cluster's leader for too long, so it explains only refusals with {too_old} that you \
             may read. {ADVICE}"
        );
        return Err(Rejection::new(tonic::Code::Unavailable, message));
    };

    Ok(Explanation {
        decision_id: record.text("/metadata/id").to_owned(),
        time: Some(record.time().into()),
        verdict: Verdict::Failed.into(),
        cause: Cause::Gateway.into(),
        code: record.text("/error/code").to_owned(),
        summary: Code::ViewTooOld.sentence().to_owned(),
        advice: ADVICE.to_owned(),
        notes: vec!["The rest of the record is withheld until this node hears a leader again.".to_owned()],
        ..Explanation::default()
    })
}
