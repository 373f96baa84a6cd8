//! Finds members that were indented too far, and so became part of a free-form object or of a text. That may be intended, so it
//! is a note and no error. But a policy rule that is lost this way may let everybody in.

use prost_reflect::{FieldDescriptor, MessageDescriptor};

use super::{
    source_map::Mark,
    tree::{Content, Entry, Node},
};
use crate::text;

/// Members that decide about access. Only these are looked for in texts, since a script may have lines of any kind.
const MEMBERS: [&str; 12] = [
    "allow",
    "authorization",
    "condition",
    "effect",
    "enforcementRules",
    "inlinePolicies",
    "isAnonymous",
    "isDisabled",
    "isPublic",
    "policies",
    "priority",
    "rules",
];

/// The most notes on one free-form member.
const FOUND_MAX: usize = 10;

/// Whether another protocol names the keys of this free-form member. A body has its own `model`, and a JWT its own `groups`.
pub(super) fn is_foreign(field: &FieldDescriptor) -> bool {
    let of_test = field.full_name().strip_prefix("octelium.control.v1.PolicyTest.");
    matches!(of_test, Some("Request.json" | "Request.arguments" | "Caller.claims"))
}

/// Finds keys in `free`, the value of a free-form member of `owner`, that are names of members of `owner` and missing in `given`.
pub(super) fn in_free_form(owner: &MessageDescriptor, given: &[Entry<'_>], free: &Node<'_>) -> Vec<(Mark, String)> {
    let known: Vec<FieldDescriptor> = owner.fields().collect();
    let lost = |key: &str| known.iter().any(|field| field.name() == key) && !given.iter().any(|entry| entry.key == key);
    let mut found = Vec::new();
    search(free, &lost, &mut found);
    found
}

fn search(node: &Node<'_>, lost: &dyn Fn(&str) -> bool, found: &mut Vec<(Mark, String)>) {
    if found.len() >= FOUND_MAX {
        return;
    }
    // The recursion is bounded by the limit on nesting.
    match &node.content {
        Content::Mapping(entries) => {
            for entry in entries {
                if lost(&entry.key) {
                    let text = format!("`{}` is free data here; if the member is meant, indent it less", entry.key);
                    found.push((entry.at, text));
                }
                search(&entry.value, lost, found);
            }
        }
        Content::List(items) => items.iter().for_each(|item| search(item, lost, found)),
        Content::Plain(_) | Content::Text(_) => {}
    }
}

/// Finds the first line of a text that looks like one of [`MEMBERS`].
pub(super) fn in_text(node: &Node<'_>) -> Option<(Mark, String)> {
    let (Content::Text(text) | Content::Plain(text)) = &node.content else { return None };
    let mut lines = text.lines();
    // The first line can't be indented too far.
    lines.next()?;
    let key = lines.find_map(|line| {
        let line = line.trim_start().trim_start_matches("- ");
        let (key, rest) = line.split_once(':')?;
        (MEMBERS.contains(&key) && (rest.is_empty() || rest.starts_with(' '))).then_some(key)
    })?;
    Some((node.at, format!("a line of this text begins with `{key}:`; if the member is meant, indent it less")))
}

/// Finds invisible characters in a Secret's text. Pasted from a web page or a chat, they make a valid token invalid.
pub(super) fn invisible(node: &Node<'_>) -> Option<(Mark, String)> {
    let (Content::Text(text) | Content::Plain(text)) = &node.content else { return None };
    Some((node.at, text::invisible_warning(text)?))
}
