//! Finds the references of a request, and copies it with these changed.

use std::{borrow::Cow, cmp::Reverse, ops::Range};

use super::{Kind, Layout, NOWHERE, Place, Scope};
use crate::{form, json::Json};

/// No protocol has a deeper reference. Each level reads the bytes below it once more.
const DEPTH_MAX: usize = 12;

/// A string that only its provider understands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference<'a> {
    /// What it is.
    pub kind: Kind,
    /// Without escapes.
    pub text: Cow<'a, str>,
    /// Where the body has it, without quotes.
    pub range: Range<usize>,
    /// What becomes of it at another account.
    pub elsewhere: Elsewhere,
}

/// What a request does without the account that a reference is from. The ranges are what is left out then.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Elsewhere {
    /// It can't be served.
    Fails,
    /// It keeps the reference, which is a hint or a part of an earlier answer.
    Passes,
    /// An item that has its content loses its ID.
    LosesId(Range<usize>),
    /// It loses reasoning, or the call of a tool that the provider has run.
    LosesItem(Range<usize>),
    /// It loses the summary of its earlier turns.
    LosesCompaction(Range<usize>),
}

/// Shows `visit` the references of a body that has been checked, in their order.
///
/// # Errors
/// The first of `visit`.
pub fn find<'a, E>(body: &'a [u8], visit: &mut dyn FnMut(Reference<'a>) -> Result<(), E>) -> Result<(), E> {
    find_in(Layout::Common, body, visit)
}

/// The same for any layout.
///
/// # Errors
/// The first of `visit`.
pub fn find_in<'a, E>(
    layout: Layout,
    body: &'a [u8],
    visit: &mut dyn FnMut(Reference<'a>) -> Result<(), E>,
) -> Result<(), E> {
    let mut walk = Walk { body, visit };
    if !form::is_form(body) {
        return walk.object(Json::new(body), layout.top(), &Elsewhere::Fails, 0);
    }
    let fields = form::parts(body).unwrap_or_default();
    fields.iter().filter(|field| !field.is_file).try_for_each(|field| {
        let (Some(kind), _) = Scope::Part.member(field.name.as_bytes()) else { return Ok(()) };
        let (text, range) = (String::from_utf8_lossy(field.value), walk.range(field.value));
        (walk.visit)(Reference { kind, text, range, elsewhere: Elsewhere::Fails })
    })
}

struct Walk<'a, 'v, E> {
    body: &'a [u8],
    visit: &'v mut dyn FnMut(Reference<'a>) -> Result<(), E>,
}

impl<'a, E> Walk<'a, '_, E> {
    fn range(&self, part: &[u8]) -> Range<usize> {
        let start = part.as_ptr().addr() - self.body.as_ptr().addr();
        start..start + part.len()
    }

    fn value(&mut self, value: Json<'a>, place: Place, elsewhere: &Elsewhere, depth: usize) -> Result<(), E> {
        match (place, value.escaped()) {
            _ if depth == DEPTH_MAX => Ok(()),
            (NOWHERE, _) | ((Some(Kind::Response | Kind::Message), _), Some(_)) => Ok(()),
            ((Some(kind), _), Some(escaped @ [_, ..])) => {
                let (text, range) = (value.text().unwrap_or_default(), self.range(escaped));
                (self.visit)(Reference { kind, text, range, elsewhere: elsewhere.clone() })
            }
            // Only an item of a list can be left out.
            ((_, Some(Scope::Item)), _) if value.is_object() => {
                self.object(value, Scope::Resource, elsewhere, depth + 1)
            }
            ((_, Some(scope)), _) if value.is_object() => self.object(value, scope, elsewhere, depth + 1),
            _ => value.items().try_for_each(|item| match place {
                (_, Some(scope)) if item.is_object() => self.object(item, scope, elsewhere, depth + 1),
                _ => self.value(item, place, elsewhere, depth + 1),
            }),
        }
    }

    fn object(&mut self, object: Json<'a>, scope: Scope, outer: &Elsewhere, depth: usize) -> Result<(), E> {
        let (elsewhere, has_content) = match scope {
            Scope::Item => self.classify(object),
            Scope::Message if object.get("role").text().as_deref() == Some("assistant") => (Elsewhere::Passes, false),
            _ => (outer.clone(), false),
        };
        let mut last_end = 0;
        for mut member in object.members() {
            let written = &object.raw()[std::mem::replace(&mut last_end, member.span.end)..member.span.end];
            // Servers in Go ignore case.
            if member.key.iter().any(u8::is_ascii_uppercase) {
                member.key.to_mut().make_ascii_lowercase();
            }
            let elsewhere = match &*member.key {
                b"id" if has_content => {
                    Elsewhere::LosesId(self.range(&written[memchr::memchr(b'"', written).unwrap_or(0)..]))
                }
                b"diagnostics" | b"prompt_cache_options" => Elsewhere::Passes,
                // A tool's own JSON.
                b"result" if scope == Scope::Step && member.value.is_object() && !member.value.get("type").is_set() => {
                    continue;
                }
                key if is_public(key, member.value) => continue,
                _ => elsewhere.clone(),
            };
            self.value(member.value, scope.member(&member.key), &elsewhere, depth)?;
        }
        Ok(())
    }

    /// What becomes of the references within an item, and whether it is complete without its ID.
    fn classify(&self, item: Json<'_>) -> (Elsewhere, bool) {
        let [kind, role, call] = item.pick(["type", "role", "call_id"]).map(Json::text);
        match (kind.as_deref(), role.as_deref()) {
            (Some("item_reference"), _) | (None, None) => (Elsewhere::Fails, false),
            (Some("agent_message"), _) => (Elsewhere::LosesItem(self.range(item.raw())), true),
            (_, Some("assistant")) => (Elsewhere::Passes, true),
            _ if role.is_some() || call.is_some() => (Elsewhere::Fails, true),
            (Some(kind), _) if kind.contains("compaction") => {
                (Elsewhere::LosesCompaction(self.range(item.raw())), false)
            }
            _ => (Elsewhere::LosesItem(self.range(item.raw())), false),
        }
    }
}

/// Whether a member names what belongs to no account: a page on the web, or one of the provider's own skills.
fn is_public(key: &[u8], value: Json<'_>) -> bool {
    let text = || value.text().unwrap_or_default().to_ascii_lowercase();
    match key {
        b"fileuri" | b"file_uri" | b"uri" => text().starts_with("http") && !text().contains("generativelanguage."),
        b"skill_id" => !text().starts_with("skill_"),
        _ => false,
    }
}

/// A body in which each range has another text. Without a text, the range is a member or an item that is left out.
pub fn splice(body: &[u8], mut changes: Vec<(Range<usize>, Option<&str>)>) -> Vec<u8> {
    changes.sort_by_key(|(range, _)| (range.start, Reverse(range.end)));
    let (mut out, mut copied) = (Vec::with_capacity(body.len()), 0);
    for (range, text) in changes {
        let Some(before) = body.get(copied..range.start) else { continue };
        out.extend_from_slice(before);
        copied = range.end;
        match (text, body[copied..].trim_ascii_start().strip_prefix(b",")) {
            (Some(text), _) if form::is_form(body) => out.extend_from_slice(text.as_bytes()),
            (Some(text), _) => {
                let quoted = crate::json::string(text);
                out.extend_from_slice(&quoted.as_bytes()[1..quoted.len() - 1]);
            }
            (None, Some(rest)) => copied = body.len() - rest.len(),
            (None, None) => out.truncate(out.trim_ascii_end().strip_suffix(b",").map_or(out.len(), <[u8]>::len)),
        }
    }
    out.extend_from_slice(&body[copied..]);
    out
}
