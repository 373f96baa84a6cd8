//! Explains a request to its own caller, who may read no rules. It uses the abridged record alone, and nothing of the state.

use std::sync::Arc;

use octelium_actors::sessions::SessionEntry;
use octelium_api::control::{
    Explanation,
    explanation::{Cause, Verdict},
};
use tonic::Status;

use super::{Recorded, call, find, parse, recorded::text, words};
use crate::{
    Inner,
    change::{rejection::Rejection, rights::Own},
    identity::login::Logins,
    reports::access_log::{self, Reader},
};

impl Logins {
    /// `ExplainDecision` for the Session's own calls. Another User's is NOT_FOUND, like one that doesn't exist.
    pub async fn call(&self, of: &Arc<SessionEntry>, id: &str) -> Result<Explanation, Status> {
        Ok(by_id(&self.0, &self.own(of)?, id).await?)
    }

    /// The same for the last one that has failed.
    pub async fn last_failed_call(&self, of: &Arc<SessionEntry>) -> Result<Explanation, Status> {
        let (record, warnings) = last_failure(&self.0, &self.own(of)?).await?;
        let mut all = explain(&record);
        all.notes.extend(caveats(warnings));
        Ok(all)
    }
}

/// `id` is the gateway's or the upstream's.
pub(super) async fn by_id(inner: &Inner, own: &Own, id: &str) -> Result<Explanation, Rejection> {
    Ok(explain(&find(inner, Reader::own(own), id).await?))
}

/// As [`access_log::last_failure`].
pub(super) async fn last_failure(inner: &Inner, own: &Own) -> Result<(Recorded, Vec<String>), Rejection> {
    let (line, warnings) = Box::pin(access_log::last_failure(inner, &Reader::own(own))).await?;
    Ok((parse(&line)?, warnings))
}

/// The warnings of [`last_failure`] as notes.
pub(super) fn caveats(warnings: Vec<String>) -> impl Iterator<Item = String> {
    warnings.into_iter().map(|warning| format!("A later call may have failed too: {warning}."))
}

/// `record` is as [`Reader::own`] gets it.
pub(super) fn explain(record: &Recorded) -> Explanation {
    let (sent, mut call) = (&record.http()["request"], call::of(record));
    let refusal = call.attempts.pop().and_then(|attempt| attempt.error).map(|error| error.message);
    let mut all = Explanation {
        time: Some(record.time().into()),
        method: text(&sent["method"]).to_owned(),
        path: text(&sent["path"]).to_owned(),
        address: record.text("/clientAddress").to_owned(),
        model: record.text("/entry/info/llm/model/requested").to_owned(),
        mcp_method: record.text("/entry/info/mcp/method").to_owned(),
        mcp_name: record.text("/entry/info/mcp/name").to_owned(),
        call: Some(call),
        ..Explanation::default()
    };
    record.add_facts(&mut all);
    words::conclude(&mut all, &[], None, Some(record));
    if all.verdict() == Verdict::Allowed && all.status >= 400 {
        all.summary = format!("It was allowed, and answered with the status {}.", all.status);
        all.set_verdict(if all.status >= 500 { Verdict::Failed } else { Verdict::Refused });
    }
    if let Some(message) = refusal.filter(|message| !message.is_empty()) {
        all.set_cause(Cause::Upstream);
        all.summary = format!("The provider answered with the status {}: {message}", all.status);
    }
    let own_part = match all.cause() {
        _ if all.advice.is_empty() || record.refused_request().is_some() => return all,
        Cause::Approval | Cause::Request | Cause::Scope => return all,
        Cause::RateLimit => "Wait, and send it again. ",
        Cause::Budget => {
            "`octeliumctl get budgets --mine` and the portal's page of usage show what is left, and whom to ask for more. "
        }
        _ => "",
    };
    all.advice = format!("{own_part}If it should pass, give an administrator the ID {}.", all.decision_id);
    all
}
