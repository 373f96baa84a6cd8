//! An [`Explanation`] as text for a terminal: the verdict and what decided first, then the facts, the call and the rules.

pub mod call;
pub mod content;
pub mod miss;

use crate::control::{
    ExplainedPart, ExplainedRule, Explanation, Remedy, explained_rule::Outcome, explanation::Verdict,
};

/// The `effect` of a requirement.
pub const REQUIRE: &str = "REQUIRE";
/// The width of the column of labels.
const LABEL_CHARS: usize = 10;

/// Whether a request can be looked up by this text: a decision ID, or what an upstream or a trusted proxy has called it.
pub fn is_request_id(text: &str) -> bool {
    (4..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\'))
}

/// The whole text, with a line end. Callers choose parts of it, so it has no other control characters.
pub fn text(explanation: &Explanation) -> String {
    let Explanation { summary, advice, rules, .. } = explanation;
    // Its name is wider than the column.
    let verdict = Some(explanation.verdict()).filter(|verdict| *verdict != Verdict::NeedsApproval);
    let mut head = rows([
        (verdict.map_or("APPROVAL", |verdict| verdict.as_str_name()), summary.clone()),
        ("To do", if explanation.remedies.is_empty() { advice.clone() } else { String::new() }),
    ]);
    head.extend(remedies(&explanation.remedies));
    let rules = rules.iter().flat_map(rule).collect();
    let notes = explanation.notes.iter().map(|note| ("Note", note.clone()));
    let manual = ("Manual", explanation.manual_url.clone());
    let course = rows(explanation.call.iter().flat_map(call::rows));
    let blocks = [
        head,
        rows(facts(explanation)),
        course,
        rules,
        rows(caveats(explanation).into_iter().chain(notes).chain([manual])),
    ];
    let block = |lines: &Vec<String>| lines.iter().map(|line| printable(line) + "\n").collect::<String>();
    blocks.iter().filter(|lines| !lines.is_empty()).map(block).collect::<Vec<_>>().join("\n")
}

/// Lines for a terminal. Each command has one to itself, so that it can be copied.
pub fn remedies(all: &[Remedy]) -> Vec<String> {
    let lines = all.iter().enumerate().flat_map(|(index, Remedy { text, command })| {
        [(if index == 0 { "To do" } else { "Or" }, printable(text)), ("", after(" ", &printable(command)))]
    });
    rows(lines)
}

/// The same as one text, for clients that know only `advice`.
pub fn advice(all: &[Remedy]) -> String {
    let sentence = |Remedy { text, command }: &Remedy| {
        if command.is_empty() { text.clone() } else { format!("{text} `{command}`.") }
    };
    all.iter().map(sentence).collect::<Vec<_>>().join(" Or: ")
}

/// What is known of the request, as labels and texts. A text may be empty.
pub fn facts(of: &Explanation) -> [(&'static str, String); 14] {
    let status = if of.status > 0 { of.status.to_string() } else { String::new() };
    let time = of.time.filter(|_| !of.decision_id.is_empty()).map(|time| prost_types::Timestamp { nanos: 0, ..time });
    let sent = [time.map(|time| time.to_string()).unwrap_or_default(), after("from", &of.address)];
    let caller = [
        after("User", &of.user),
        after("Groups", &of.groups.join(" ")),
        if of.key.is_empty() { after("Session", &of.session) } else { after("key", &of.key) },
        after("task", of.task_ref.as_ref().map_or("", |task| &task.name)),
        after("scopes", &of.scopes.join(" ")),
    ];
    let asked = [after("model", &of.model), of.mcp_method.clone(), of.mcp_name.clone()];
    let ids = format!("{}, at the upstream {}", of.decision_id, of.upstream_request_id);
    let target = joined(" ", &[of.method.clone(), format!("{}{}", of.host, of.path)]);
    [
        ("Request", joined(", ", &[target, joined(" ", &asked)])),
        ("Sent", joined(" ", &sent)),
        ("Caller", joined(", ", &caller)),
        ("Route", of.kubernetes_object.clone()),
        ("Service", of.service.clone()),
        ("Operation", of.operation.clone()),
        ("Approval", of.approval_id.clone()),
        ("Precheck", if of.gates == "open" { "passed".to_owned() } else { of.gates.clone() }),
        ("Config", of.config.clone()),
        ("Plugin", of.plugin.clone()),
        ("Upstream", of.upstreams.join(", ")),
        ("Response", joined(" ", &[status, of.code.clone()])),
        ("Detail", of.detail.clone()),
        ("ID", if of.upstream_request_id.is_empty() { String::new() } else { ids }),
    ]
}

/// What limits the explanation, in the same form.
pub fn caveats(of: &Explanation) -> [(&'static str, String); 3] {
    let is_record = !of.decision_id.is_empty();
    let now = match of.present() {
        _ if of.rules.is_empty() && of.gates.is_empty() => "",
        Verdict::Allowed => " Rules and values are the present ones, which allow it.",
        Verdict::NeedsApproval => " Rules and values are the present ones, by which it needs approval.",
        Verdict::Denied => " Rules and values are the present ones, by which it is denied.",
        _ => " Rules and values are the present ones.",
    };
    let changes = match of.changes.join(", ") {
        _ if of.is_unchanged => "none in the rules, the caller or the Service since then".to_owned(),
        changes if changes.is_empty() => changes,
        changes => format!("{changes}.{now}"),
    };
    let unknown =
        after(if is_record { "the record doesn't keep" } else { "the question leaves out" }, &of.unknown.join(", "));
    let withheld = after("what needs the methods", &of.withheld.join(", "));
    [("Unknown", unknown), ("Changes", changes), ("Withheld", withheld)]
}

/// What became of a rule, in words.
pub fn outcome(rule: &ExplainedRule) -> String {
    let is_requirement = rule.effect == REQUIRE;
    let outcome = match rule.outcome() {
        Outcome::Matched if is_requirement => "applies".to_owned(),
        Outcome::NotMatched if is_requirement => "doesn't apply".to_owned(),
        Outcome::Unknown if is_requirement => "may apply".to_owned(),
        Outcome::Matched => "matches".to_owned(),
        Outcome::NotMatched => "doesn't match".to_owned(),
        Outcome::Failed => format!("fails ({})", rule.error),
        Outcome::Unknown => "may match".to_owned(),
    };
    match () {
        () if rule.is_shadow => outcome + ", in shadow",
        () if rule.is_deciding => outcome + " and decides",
        () => outcome,
    }
}

fn rule(rule: &ExplainedRule) -> Vec<String> {
    let name = if rule.name.is_empty() { "a rule".to_owned() } else { format!("`{}`", rule.name) };
    let priority = if rule.priority == 0 { String::new() } else { format!(", priority {},", rule.priority) };
    let head = format!("{:LABEL_CHARS$}{name} of {}{priority} {}", rule.effect, rule.policy, outcome(rule));
    let approval = rows([("", after("with the approval of", &rule.approval))]);
    [head].into_iter().chain(approval).chain(rule.parts.iter().map(part)).collect()
}

fn part(ExplainedPart { depth, text, value, is_input }: &ExplainedPart) -> String {
    let indent = " ".repeat(LABEL_CHARS + 2 * (*depth).min(40) as usize + 2);
    match value.as_str() {
        "absent" | "unknown" | "withheld" if *is_input => format!("{indent}{text} is {value}"),
        _ if *is_input => format!("{indent}{text} = {value}"),
        "true" => format!("{indent}✓ {text}"),
        "false" => format!("{indent}✗ {text}"),
        "absent" => format!("{indent}✗ {text}  (absent counts as false)"),
        "unknown" | "withheld" => format!("{indent}? {text}"),
        failure => format!("{indent}! {text}  ({failure})"),
    }
}

fn rows(rows: impl IntoIterator<Item = (&'static str, String)>) -> Vec<String> {
    let filled = rows.into_iter().filter(|(_, text)| !text.is_empty());
    filled.map(|(label, text)| format!("{label:LABEL_CHARS$}{text}")).collect()
}

fn after(word: &str, text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("{word} {text}") }
}

fn joined(by: &str, texts: &[String]) -> String {
    texts.iter().filter(|text| !text.is_empty()).map(String::as_str).collect::<Vec<_>>().join(by)
}

/// Without what moves the cursor or turns the direction of writing.
fn printable(line: &str) -> String {
    line.replace(
        |sign: char| sign.is_control() || matches!(sign, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'),
        " ",
    )
}
