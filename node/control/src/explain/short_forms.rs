//! `allow`, `require` and a key's `grants` in words, for `why`, reviews and the console. Nobody has written the conditions of their
//! rules, or would know them.

use octelium_api::{
    core::{Requirement, service::spec::Allow},
    selector::Selects,
    source::{Source, Subject},
};
use octelium_policy::Origin;

use super::why::approvers;

/// What explanations and tests call a rule. That of a key's grants has the name of its field.
pub(super) fn rule_name<'n>(origin: &'n Origin, name: &'n str) -> &'n str {
    if *origin.source() == Source::Grants { origin.inline_name() } else { name }
}

/// What a review calls the rules of a short form. `None` for other rules.
pub(super) fn title(origin: &Origin) -> Option<String> {
    match origin.source() {
        Source::Allow { .. } | Source::Requirement(_) => Some(format!("the Service's {}", origin.inline_name())),
        Source::Grants => Some("the key's grant".to_owned()),
        Source::Written | Source::Shares | Source::Anonymous => None,
    }
}

/// A part of a Service, like `server crm`. `None` for the whole.
pub(super) fn part(subject: &Subject) -> Option<String> {
    match subject {
        Subject::Service => None,
        Subject::Route(path) => Some(format!("route {path}")),
        Subject::Provider(name) => Some(format!("provider {name}")),
        Subject::Model(name) => Some(format!("model {name}")),
        Subject::Server(name) => Some(format!("server {name}")),
        Subject::Recorded => Some("part".to_owned()),
    }
}

/// The condition of the ALLOW or DENY rule of an `allow`. `None` for any other source.
pub fn allow_condition(source: &Source, is_deny: bool) -> Option<String> {
    let Source::Allow { subject, callers } = source else { return None };
    let caller = format!("the caller {} listed ({})", if is_deny { "isn't" } else { "is" }, lists(callers));
    Some(match part(subject) {
        Some(part) => format!("the request is for the {part}, and {caller}"),
        None if is_deny => format!("no other allow, team's share or key's grant admits the request, and {caller}"),
        None => caller,
    })
}

fn lists(Allow { groups, users, teams, logged_in }: &Allow) -> String {
    if *logged_in {
        return "everybody who is logged in".to_owned();
    }
    let lists = [("Groups", groups), ("Users", users), ("teams", teams)].into_iter();
    let filled = lists.filter(|(_, names)| !names.is_empty());
    let texts: Vec<_> = filled.map(|(kind, names)| format!("{kind}: {}", names.join(", "))).collect();
    if texts.is_empty() { "it lists nobody".to_owned() } else { texts.join("; ") }
}

/// One term for each list of an `allow` that has names. A caller is listed if one of them holds.
pub(super) fn caller_terms(Allow { groups, users, teams, .. }: &Allow) -> impl Iterator<Item = String> {
    let lists = [("in Group", groups), ("User", users), ("in team", teams)].into_iter();
    let filled = lists.filter(|(_, names)| !names.is_empty());
    filled.map(|(noun, names)| format!("the caller is {noun} \"{}\"", names.join("\" or \"")))
}

/// The condition of the rule of a key's grants.
pub(super) fn grant_condition(services: &[String]) -> String {
    format!("the Service is granted to the key ({})", services.join(", "))
}

/// A requirement as a sentence, with names in backticks. `under` is the path of its route, and `shown_when` is as much of its `when`
/// as there is room for.
pub fn requirement(requirement: &Requirement, under: Option<&str>, shown_when: &str) -> String {
    let Requirement { when, marked, mark, approval, read_only, writes, name, .. } = requirement;
    let effects = [
        read_only.then(|| "may only read".to_owned()),
        approval.as_ref().map(|approval| format!("need the approval of {}", approvers(approval))),
        (!mark.is_empty()).then(|| format!("give their caller the mark `{mark}`")),
    ];
    let conditions = [
        (!requirement.selects_all()).then(|| requirement.words("`")),
        writes.then(|| "they may change something".to_owned()),
        (!marked.is_empty()).then(|| format!("the caller is marked `{}`", marked.join("` and `"))),
        (!when.is_empty()).then(|| format!("`{shown_when}`")),
    ];
    let joined = |parts: &[Option<String>]| parts.iter().flatten().cloned().collect::<Vec<_>>().join(" and ");

    let requests = under.map_or_else(|| "Requests".to_owned(), |path| format!("Requests under `{path}`"));
    let requests = if name.is_empty() { requests } else { format!("`{name}`: {requests}") };
    match joined(&conditions).as_str() {
        "" => format!("{requests} {}.", joined(&effects)),
        conditions => format!("{requests} {} if {conditions}.", joined(&effects)),
    }
}

/// When a requirement applies, like ` under /admin for writes when marked private`. Empty for always. `open_condition` is what a review
/// can't decide of its `when` and of its policy's enforcement rules.
pub(super) fn occasion(requirement: &Requirement, source: &Source, open_condition: Option<String>) -> String {
    let Requirement { marked, writes, .. } = requirement;
    let marked = (!marked.is_empty()).then(|| format!("marked {}", marked.join(" and ")));
    let conditions = Vec::from_iter(open_condition.into_iter().chain(marked));

    let mut text = String::new();
    if let Source::Requirement(Subject::Route(path)) = source {
        text += &format!(" under {path}");
    }
    if *writes {
        text += " for writes";
    }
    if !conditions.is_empty() {
        text += &format!(" when {}", conditions.join(" and "));
    }
    text
}
