//! Explains a request to its own caller, who may read no rules. It uses the abridged record alone, and nothing of the state.

use octelium_api::control::{
    Explanation,
    explanation::{Cause, Verdict},
};

use super::{Recorded, call, recorded::text, words};

/// `record` is as [`Reader::own`](crate::reports::access_log::Reader::own) gets it.
pub(crate) fn explain(record: &Recorded) -> Explanation {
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
        Cause::Budget => "See what you have spent on the portal's page of usage. ",
        _ => "",
    };
    all.advice = format!("{own_part}If it should pass, give an administrator the ID {}.", all.decision_id);
    all
}
