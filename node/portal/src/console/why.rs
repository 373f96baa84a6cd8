//! Why a request was decided as it was.

use askama::Template;
use octelium_api::{
    control::{ExplainDecisionRequest, ExplainedPart, ExplainedRule, Explanation, Remedy, explanation::Verdict},
    why,
};

use super::{
    Console, Outcome, api, call,
    chart::Html,
    frame,
    overview::service_link,
    text::{self, Prose, Room},
    url,
};

const RULES_BYTES_MAX: usize = 120 << 10;
/// As many levels as the style sheet indents.
const DEPTH_MAX: u32 = 6;

#[derive(Template)]
#[template(path = "console/why.html")]
struct Why {
    id: String,
    answer: Option<Answer>,
}

#[derive(Template)]
#[template(path = "console/remedies.html")]
struct Remedies<'a> {
    /// Each text with its command.
    all: Vec<(Prose, &'a str)>,
}

pub(super) fn remedies(all: &[Remedy]) -> Html {
    Html::of(&Remedies { all: all.iter().map(|remedy| (text::prose(&remedy.text), remedy.command.as_str())).collect() })
}

struct Answer {
    tone: &'static str,
    verdict: &'static str,
    cause: &'static str,
    summary: Prose,
    advice: Prose,
    remedies: Html,
    facts: Vec<(&'static str, String)>,
    caveats: Vec<(&'static str, Prose)>,
    links: Vec<(&'static str, String)>,
    rules: Vec<Rule>,
    is_cut: bool,
}

struct Rule {
    effect: String,
    name: String,
    policy: Prose,
    priority: i32,
    /// Who must agree, if anybody.
    approval: Prose,
    outcome: String,
    is_deciding: bool,
    parts: Vec<Part>,
}

struct Part {
    depth: u32,
    /// `input`, `yes`, `no` or `open`.
    class: &'static str,
    text: String,
    value: String,
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let id = crate::records::pasted_id(&console.parameter("id"));
    let page = |answer| console.page_every(0, "Why", &Why { id: id.clone(), answer });
    if id.is_empty() {
        return Ok(page(None));
    }
    match console.call(api::EXPLAIN_DECISION, ExplainDecisionRequest { id: id.clone() }).await {
        Ok(explanation) => Ok(page(Some(Answer::of(console, &explanation)))),
        Err(failure) => {
            console.warn(failure.message.clone());
            Ok(frame::with_status(&failure, page(None)))
        }
    }
}

/// Its tone and its name.
pub fn verdict(verdict: Verdict) -> (&'static str, &'static str) {
    match verdict {
        Verdict::Allowed => ("good", "Allowed"),
        Verdict::NeedsApproval => ("warn", "Needs approval"),
        Verdict::Denied => ("warn", "Denied"),
        Verdict::Refused => ("warn", "Refused"),
        Verdict::Failed => ("bad", "Failed"),
        Verdict::Unknown => ("", "Unknown"),
    }
}

/// The pages about a request's Service and caller that the visitor may open.
pub fn links(console: &Console, of: &Explanation) -> Vec<(&'static str, String)> {
    let task = of.task_ref.clone().unwrap_or_default().uid;
    let links = [
        ("The task", "/console/tasks", &task, super::tasks::link(&task)),
        ("The Service", "/console/services", &of.service, service_link(&of.service)),
        ("This User's traffic", "/console/traffic", &of.user, url("/console/traffic", &[("user", &of.user)])),
        ("This key's traffic", "/console/traffic", &of.key, url("/console/traffic", &[("key", &of.key)])),
    ];
    let links = links.into_iter().filter(|(_, path, name, _)| !name.is_empty() && console.surroundings.has(path));
    let hides_service = of.withheld.iter().any(|method| method == "GetService");
    let links = links.filter(|(_, path, ..)| !hides_service || *path != "/console/services");
    links.map(|(label, .., link)| (label, link)).collect()
}

impl Answer {
    fn of(console: &Console, of: &Explanation) -> Self {
        let (tone, verdict) = verdict(of.verdict());
        let facts = why::facts(of).into_iter().filter(|(_, text)| !text.is_empty());
        let caveats = why::caveats(of).into_iter().chain(of.notes.iter().take(10).map(|note| ("Note", note.clone())));
        let own = ("This call's page", call::link(&of.decision_id));
        let manual = (!of.manual_url.is_empty()).then(|| ("This error in the manual", of.manual_url.clone()));
        let mut room = Room(RULES_BYTES_MAX);
        // The last rule decides, so it must not be the one that finds no room.
        let mut rules: Vec<_> = of.rules.iter().rev().map(|rule| Rule::of(rule, &mut room)).collect();
        rules.reverse();
        Self {
            tone,
            verdict,
            cause: of.cause().as_str_name(),
            summary: text::prose(&of.summary),
            advice: text::prose(if of.remedies.is_empty() { &of.advice } else { "" }),
            remedies: remedies(&of.remedies),
            facts: facts.map(|(label, text)| (label, text::cut(&text, 1500))).collect(),
            caveats: caveats
                .filter(|(_, text)| !text.is_empty())
                .map(|(label, it)| (label, text::sentence(&it)))
                .collect(),
            links: [own].into_iter().chain(links(console, of)).chain(manual).collect(),
            rules,
            is_cut: room.0 == 0,
        }
    }
}

impl Rule {
    fn of(rule: &ExplainedRule, room: &mut Room) -> Self {
        Self {
            effect: rule.effect.clone(),
            name: rule.name.clone(),
            policy: text::prose(&rule.policy),
            priority: rule.priority,
            approval: text::prose(&rule.approval),
            outcome: text::cut(&why::outcome(rule), 200),
            is_deciding: rule.is_deciding,
            parts: rule
                .parts
                .iter()
                .map(Part::of)
                .take_while(|part| room.takes(120, &[&part.text, &part.value]))
                .collect(),
        }
    }
}

impl Part {
    fn of(part: &ExplainedPart) -> Self {
        let class = match part.value.as_str() {
            _ if part.is_input => "input",
            "true" => "yes",
            "false" | "absent" => "no",
            _ => "open",
        };
        let (text, value) = (text::cut(&part.text, 1500), text::cut(&part.value, 500));
        Self { depth: part.depth.min(DEPTH_MAX), class, text, value }
    }
}
