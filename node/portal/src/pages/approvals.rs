//! Requests that wait for a person's approval: their list, and the page on which one is decided.

mod content;

use askama::Template;
use octelium_api::{
    approval::is_push,
    user::{
        Approval,
        approval::{Call, State, Step},
    },
};
use octelium_control::{
    approvals::{Decision, DecisionError, Obstacle, PATH, Passkey, REASON_BYTES_MAX, Review},
    login::{Challenge, Reason},
};

use self::content::{Section, text};
use super::notice;
use crate::{
    Outcome,
    console::text::{Prose, prose},
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words,
};

const LIST: &str = "/approvals";

#[derive(Template)]
#[template(path = "approvals.html")]
struct List {
    frame: Frame,
    /// Headings, and the rows below each.
    groups: Vec<(&'static str, Vec<Row>)>,
    has_more: bool,
}

struct Row {
    url: String,
    what: String,
    service: String,
    user: String,
    /// Its state, and the class of its badge.
    badge: (&'static str, &'static str),
    asked: String,
    expires: String,
    is_repeated: bool,
}

#[derive(Template)]
#[template(path = "approval.html")]
struct Details {
    frame: Frame,
    row: Row,
    /// Labels and values.
    facts: Vec<(&'static str, String)>,
    /// The name of its task, and that task's page if this person may have one.
    task: Option<(String, Option<String>)>,
    /// The caller's, each with the request that set it.
    marks: Vec<Prose>,
    sections: Vec<Section>,
    /// Who is asked, by which rule, and who has agreed.
    steps: Vec<(String, String, String)>,
    /// When the same request was last let through.
    last_used: Option<String>,
    /// What has become of it, or why this person can't approve it.
    note: String,
    can_approve: bool,
    can_reject: bool,
    passkey: Option<Challenge>,
    lacks_passkey: bool,
}

/// The tool, or else the operation, or else the request line.
fn what(call: &Call) -> String {
    match (call.mcp_method.as_str(), call.operation.as_str()) {
        _ if is_push(call) => text(&format!("{}: {}", call.operation, call.summary)),
        ("tools/call", _) => text(&call.mcp_name),
        ("", "") => text(&format!("{} {}", call.method, call.target.split('?').next().unwrap_or_default())),
        ("", operation) => text(operation),
        (method, _) => text(method),
    }
}

fn row(approval: &Approval, now: i64) -> Row {
    let call = approval.call.clone().unwrap_or_default();
    Row {
        url: format!("{PATH}{}", approval.id),
        what: what(&call),
        service: words::service(&call.service).to_owned(),
        user: approval.user.clone(),
        badge: match approval.state() {
            State::Approved => ("Approved", "good"),
            State::Used => ("Let through", "good"),
            State::Rejected => ("Rejected", ""),
            State::Pending | State::Unset => ("Waiting", "warn"),
        },
        asked: words::when(approval.created_at.map(|at| at.seconds), now),
        expires: words::when(approval.expires_at.map(|at| at.seconds), now),
        is_repeated: approval.last_used_at.is_some() && approval.state() != State::Used,
    }
}

fn step(step: &Step, user: &str) -> (String, String, String) {
    let who = if step.group.is_empty() { user.to_owned() } else { format!("A member of {}", step.group) };
    let noun = if octelium_api::require::is_rule_name(&step.rule) { "requirement" } else { "rule" };
    let rule = if step.rule.is_empty() { "A rule".to_owned() } else { format!("The {noun} {}", step.rule) };
    let how = if step.require_passkey { ", with a passkey" } else { "" };
    (who + how, format!("{rule} of {}", step.policy.replace('`', "")), step.approved_by.clone())
}

fn facts(approval: &Approval, call: &Call) -> Vec<(&'static str, String)> {
    let name = if call.mcp_method == "tools/call" { "Tool" } else { "Name" };
    let all = [
        ("User", approval.user.as_str()),
        ("API key", &approval.key),
        ("Calls itself", &approval.client),
        ("Session", &approval.session),
        ("Address", &approval.address),
        ("Service", words::service(&call.service)),
        ("Through", if call.mcp_service == call.service { "" } else { words::service(&call.mcp_service) }),
        ("Method", if call.mcp_method == "tools/call" { "" } else { &call.mcp_method }),
        (name, &call.mcp_name),
        ("Operation", &call.operation),
        ("Summary", &call.summary),
    ];
    all.into_iter().filter(|(_, value)| !value.is_empty()).map(|(label, value)| (label, text(value))).collect()
}

fn note(approval: &Approval, obstacle: Option<&Obstacle>) -> String {
    match (approval.state(), obstacle) {
        (State::Approved, _) => "It is approved. The caller can now repeat it, once.".to_owned(),
        (State::Used, _) => "It was let through. Its content is no longer kept.".to_owned(),
        (State::Rejected, _) if approval.reason.is_empty() => format!("{} has rejected it.", approval.rejected_by),
        (State::Rejected, _) => format!("{} has rejected it: {}", approval.rejected_by, text(&approval.reason)),
        (_, None | Some(Obstacle::PasskeyNeeded)) => String::new(),
        (_, Some(obstacle)) => format!("You can't approve it: {}.", obstacle.to_string().replace('`', "")),
    }
}

pub(crate) async fn list(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to(LIST)) };
    let all = visit.logins.approvals(&session, true).await;
    let all = all.map_err(|status| Reason::Unavailable.because(status.message()))?;
    let mut groups = ["Waiting for you", "Waiting for others", "Decided"].map(|heading| (heading, Vec::new()));
    for approval in &all.items {
        let group = if approval.state() == State::Pending { usize::from(!approval.obstacle.is_empty()) } else { 2 };
        groups[group].1.push(row(approval, visit.logins.now_unix()));
    }
    let groups = groups.into_iter().filter(|(_, rows)| !rows.is_empty()).collect();
    Ok(page::show(visit, &List { frame: Frame::tab(visit, "Approvals", LIST), groups, has_more: all.has_more }))
}

fn id_of(visit: &Visit) -> String {
    visit.request.path.strip_prefix(PATH).unwrap_or_default().to_owned()
}

fn failure(visit: &mut Visit, error: DecisionError) -> Outcome {
    let DecisionError::Refused(refusal) = error else {
        let text = "It has expired, was asked for again, or is for somebody else. If the caller still needs it, it will send a new link.";
        return Ok(notice::missing(
            visit,
            "No such request waits for you",
            text,
            ("See all approvals", LIST.to_owned()),
        ));
    };
    Err(refusal)
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    visit.flow = Flow::to(&visit.request.path);
    let Some(session) = visit.member()? else { return visit.continue_with(&visit.flow) };
    let Review { mut approval, obstacle, challenge } = match visit.logins.review(&session, &id_of(visit)).await {
        Ok(review) => review,
        Err(error) => return failure(visit, error),
    };
    let now = visit.logins.now_unix();
    let (row, call) = (row(&approval, now), approval.call.take().unwrap_or_default());
    let title = if obstacle.is_none() { "Approve this request?" } else { "A request for approval" };
    let page = Details {
        frame: Frame::tab(visit, title, LIST),
        facts: facts(&approval, &call),
        task: approval.task_ref.as_ref().map(|task| {
            let own = (approval.user == session.user.reference.name).then(|| super::tasks::link(&task.uid));
            (text(&task.name), own.or_else(|| visit.has_console.then(|| crate::console::tasks::link(&task.uid))))
        }),
        marks: approval.marks.iter().map(|mark| prose(&text(mark))).collect(),
        sections: content::sections(&call),
        steps: approval.steps.iter().map(|one| step(one, &approval.user)).collect(),
        last_used: approval.last_used_at.filter(|_| row.is_repeated).map(|at| words::when(Some(at.seconds), now)),
        note: note(&approval, obstacle.as_ref()),
        can_approve: obstacle.is_none(),
        can_reject: matches!(approval.state(), State::Pending | State::Approved),
        passkey: challenge,
        lacks_passkey: obstacle == Some(Obstacle::PasskeyNeeded),
        row,
    };
    Ok(page::show(visit, &page))
}

pub(crate) async fn decide(visit: &mut Visit) -> Outcome {
    visit.flow = Flow::to(&visit.request.path);
    let Some(session) = visit.member()? else { return visit.continue_with(&visit.flow) };
    let [answer, state, response, reason] = ["answer", "state", "response", "reason"].map(|name| visit.field(name));
    let reason = reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].replace(char::is_control, " ");
    let decision = match answer.as_str() {
        "approve" => {
            Decision::Approve((!response.is_empty()).then_some(Passkey { state: &state, response: &response }))
        }
        "reject" => Decision::Reject(reason.trim()),
        _ => return Err(Reason::Invalid.because("the form neither approves nor rejects")),
    };
    // No redirect: the caller may have used it and asked again before the browser comes back.
    let (title, text) = match visit.logins.decide(&session, &id_of(visit), decision).await.map(|it| it.state()) {
        Ok(State::Rejected) => ("Rejected", "The request won't be let through."),
        Ok(State::Pending) => ("You have approved", "The request still waits for another approval."),
        Ok(_) => ("Approved", "The caller can now repeat this request, once. Tell it to go on."),
        // The page says why.
        Err(DecisionError::Obstacle(_) | DecisionError::Used) => return Ok(page::redirect(&visit.request.path)),
        Err(DecisionError::Refused(refusal)) if matches!(refusal.reason, Reason::PasskeyInvalid | Reason::Expired) => {
            visit.refusal = Some(refusal);
            return show(visit).await;
        }
        Err(error) => return failure(visit, error),
    };
    Ok(notice::done(visit, title, text, ("See all approvals", LIST.to_owned())))
}
