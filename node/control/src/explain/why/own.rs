//! Explains a request to its own caller, who may read no rules. It uses the abridged record, and what the caller's other views show.

use std::sync::Arc;

use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    Kind, Object,
    compose::key::given_name,
    control::{
        Balance, Explanation, ListBalancesRequest,
        balance::{Holder, State},
        explanation::{Cause, Verdict},
    },
    team::covers,
};
use octelium_http::Code;
use tonic::Status;

use super::{Recorded, call, find, parse, recorded::text, words};
use crate::{
    Inner,
    change::{rejection::Rejection, rights::Own},
    identity::login::Logins,
    reports::{
        access_log::{self, Reader},
        balances,
    },
};

impl Logins {
    /// `ExplainDecision` for the Session's own calls. Another User's is NOT_FOUND, like one that doesn't exist.
    pub async fn call(&self, of: &Arc<SessionEntry>, id: &str) -> Result<Explanation, Status> {
        let own = self.own(of)?;
        let record = find(&self.0, Reader::own(&own), id).await?;
        Ok(explain(&self.0, &record, Some(own)).await)
    }

    /// The same for the last one that has failed.
    pub async fn last_failed_call(&self, of: &Arc<SessionEntry>) -> Result<Explanation, Status> {
        let own = self.own(of)?;
        let (record, warnings) = last_failure(&self.0, &own).await?;
        let mut all = explain(&self.0, &record, Some(own)).await;
        all.notes.extend(caveats(warnings));
        Ok(all)
    }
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

/// `record` is as [`Reader::own`] gets it. `balances_of` is set if the caller may list its balances.
pub(super) async fn explain(inner: &Arc<Inner>, record: &Recorded, balances_of: Option<Own>) -> Explanation {
    let mut all = of_record(record);
    if let Some(stored) = inner.store.state().get(Kind::Credential, record.text("/key/uid"))
        && let Object::Credential(key) = &stored.object
    {
        all.notes.extend(given_name(key).map(|name| format!("It was made with your key `{name}`.")));
    }

    // The record names no budget, and the balances name only those that the caller may know.
    if let Some(own) = balances_of.filter(|_| record.text("/error/code") == Code::BudgetExceeded.text())
        && let Ok(listed) = Box::pin(balances::list(inner, own, ListBalancesRequest::default())).await
        && let Some(balance) = listed.balances.iter().find(|it| it.state() == State::UsedUp && binds(it, record))
    {
        all.summary = format!("{} Your budget `{}` is used up now.", all.summary, balance.name);
        if !balance.advice.is_empty() {
            all.advice.clone_from(&balance.advice);
        }
    }
    all
}

/// Whether such a request counts in it. A key isn't told the names of other holders, and has only balances that bind it.
fn binds(balance: &Balance, record: &Recorded) -> bool {
    let is_holder = match balance.holder() {
        _ if balance.holder_name.is_empty() => true,
        Holder::Key => balance.holder_name == record.text("/key/name"),
        Holder::Team => balance.holder_name == record.text("/team/name"),
        _ => true,
    };
    is_holder
        && covers(&balance.services, record.text("/entry/common/serviceRef/name"))
        && covers(&balance.models, record.text("/entry/info/llm/model/requested"))
}

fn of_record(record: &Recorded) -> Explanation {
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
    let is_denied_model = all.verdict() == Verdict::Denied && all.cause() != Cause::Approval && !all.model.is_empty();
    let lacks_model = is_denied_model || record.text("/error/code") == Code::ModelUnknown.text();
    let own_part = match all.cause() {
        cause if lacks_model && cause != Cause::Scope => {
            "`octeliumctl get models --mine` lists the models that you may use. "
        }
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
