//! Takes LiteLLM's members out of a body, in the pass that reads its prompt.

use std::ops::Range;

use super::{
    Options,
    table::{MEMBERS, Row},
};
use crate::{
    Endpoint, Invalid, Prompt, Protocol, Recognized, form,
    json::{self, Json, Member},
};

/// The most members that `extra_body` or a fallback adds, or that `additional_drop_params` removes.
pub(super) const ADDED_MAX: usize = 64;
/// The most members of LiteLLM in one body.
const OWN_MAX: usize = 256;
const TOO_MANY: &str = "is one too many: a request may have at most 256 of LiteLLM's members";

/// A request without LiteLLM's members.
#[derive(Debug)]
pub struct Standard {
    /// `None` if the body had none.
    pub body: Option<Vec<u8>>,
    /// What [`Prompt::read`] finds in that body.
    pub prompt: Prompt,
    /// What those members ask for; `None` without any.
    pub options: Option<Box<Options>>,
}

/// A part of a body, and what takes its place.
struct Splice {
    range: Range<usize>,
    text: Vec<u8>,
}

/// One of LiteLLM's members.
struct Own<'a> {
    row: &'static Row,
    value: Json<'a>,
}

/// Reads a body that may have LiteLLM's members. `user` is added to a request of OpenAI's that names no user.
///
/// # Errors
/// As [`Prompt::read`], and for a member that is refused or invalid.
pub fn read(route: &Recognized, body: &[u8], user: Option<&str>) -> Result<Standard, Invalid> {
    use Endpoint as E;
    match route.endpoint {
        E::Audio | E::Images | E::Rerank if form::is_form(body) => read_form(route, body),
        E::ChatCompletions | E::Completions | E::Embeddings | E::Responses => read_json(route, body, user, false),
        E::Compact
        | E::Moderations
        | E::Messages
        | E::CountTokens
        | E::GenerateContent
        | E::EmbedContent
        | E::Converse
        | E::Audio
        | E::Images
        | E::Rerank => read_json(route, body, None, false),
        // Here, names such as `ttl` and `metadata` are the provider's own.
        _ => Ok(Standard { body: None, prompt: Prompt::read(route, body)?, options: None }),
    }
}

/// In a body that `is_merged`, an `extra_body` has stood within another, and is Gemini's.
fn read_json(route: &Recognized, body: &[u8], user: Option<&str>, is_merged: bool) -> Result<Standard, Invalid> {
    let blanks = body.len() - body.trim_ascii_start().len();
    let mut own = Vec::new();
    let mut splices = Vec::new();
    let mut end = blanks + 1;
    let mut has_kept = false;
    let mut has_user = false;
    let mut prompt = Prompt::read_some(route, body, |member| {
        // From the end of the last value: a comma unless it is the first member, then the key.
        let start = std::mem::replace(&mut end, blanks + member.span.end);
        has_user |= *member.key == *b"user";
        let row = MEMBERS.find(&member.key).filter(|row| !is_merged || row.action != "extra-body");
        let row = row.filter(|_| own.len() <= OWN_MAX);
        own.extend(row.map(|row| Own { row, value: member.value }));

        let kept = row.and_then(|_| providers_part(route, member));
        if row.is_some() && kept.is_none() {
            splices.push(Splice { range: start..end, text: Vec::new() });
            return false;
        }
        if !std::mem::replace(&mut has_kept, true) && !splices.is_empty() {
            let comma = body.len() - body[start..].trim_ascii_start().len();
            splices.push(Splice { range: comma..comma + 1, text: Vec::new() });
        }
        let changed = kept.filter(|text| text != member.value.raw());
        splices.extend(changed.map(|text| Splice { range: blanks + member.span.start..end, text }));
        true
    })?;

    if let Some(Own { row, .. }) = own.get(OWN_MAX) {
        return Err(Invalid::Member(row.name, TOO_MANY));
    }
    if !is_merged && let Some(merged) = with_extra_body(body, &own)? {
        let standard = read_json(route, &merged, user, true)?;
        return Ok(Standard { body: standard.body.or(Some(merged)), ..standard });
    }

    let mut options = None::<Box<Options>>;
    own.iter().try_for_each(|Own { row, value }| options.get_or_insert_default().add(row, *value, &prompt.model))?;

    if let Some(user) = user.filter(|_| !has_user) {
        splices.push(Splice { range: end..end, text: format!(r#","user":{}"#, json::string(user)).into() });
        prompt.has_caller_id = true;
        prompt.end_user = Some(user.into());
    }
    let body = (!splices.is_empty()).then(|| spliced(body, &splices, &mut prompt));
    Ok(Standard { body, prompt, options })
}

/// What a provider gets of one of LiteLLM's members. Two APIs have `metadata` themselves, and refuse what they don't know in it.
fn providers_part(route: &Recognized, Member { key, value, .. }: &Member<'_>) -> Option<Vec<u8>> {
    let is_known: fn(&Member<'_>) -> bool = match route.protocol {
        _ if **key != *b"metadata" => return None,
        Protocol::Anthropic => |member| *member.key == *b"user_id",
        _ if route.is_of_responses() => |member| member.value.escaped().is_some(),
        _ => return None,
    };
    if value.is_object() && value.members().all(|member| is_known(&member)) {
        return Some(value.raw().to_vec());
    }
    Some(object(value.members().filter(is_known))).filter(|kept| kept != b"{}")
}

/// The body with these changes, which are in order. `prompt` then describes the new body.
fn spliced(body: &[u8], splices: &[Splice], prompt: &mut Prompt) -> Vec<u8> {
    let mut out = Vec::with_capacity(body.len() + splices.iter().map(|splice| splice.text.len()).sum::<usize>());
    let mut copied = 0;
    let sections = prompt.sections.clone();
    for Splice { range, text } in splices {
        out.extend_from_slice(&body[copied..range.start]);
        out.extend_from_slice(text);
        copied = range.end;

        for (old, new) in sections.iter().zip(&mut prompt.sections).filter(|(old, _)| old.start >= copied) {
            let start = out.len() + (old.start - copied);
            *new = start..start + old.len();
        }
    }
    out.extend_from_slice(&body[copied..]);

    prompt.bound = (prompt.bound + out.len() as u64).saturating_sub(body.len() as u64);
    out
}

/// The body with the members of its `extra_body`, and without its `additional_drop_params`. `None` if it has neither.
fn with_extra_body(body: &[u8], own: &[Own<'_>]) -> Result<Option<Vec<u8>>, Invalid> {
    let find = |action| own.iter().find(|it| it.row.action == action).map(|it| it.value).unwrap_or_default();
    let extra = find("extra-body");
    let dropped = find("drop-named");
    if !extra.is_set() && !dropped.is_set() {
        return Ok(None);
    }
    if extra.is_set() && !extra.is_object() || extra.members().count() > ADDED_MAX {
        return Err(Invalid::Member("extra_body", "must be an object of at most 64 members"));
    }
    if dropped.items().count() > ADDED_MAX {
        return Err(Invalid::Member("additional_drop_params", "may have at most 64 names"));
    }

    let dropped: Vec<_> = dropped.items().filter_map(Json::escaped).collect();
    let has_inner = extra.get("extra_body").is_set();
    Ok(Some(merged(Json::new(body), extra, |key| !dropped.contains(&key) && (has_inner || key != b"extra_body"))))
}

/// The members of both objects that `keeps` wants. `over` wins, and has at most [`ADDED_MAX`].
pub(super) fn merged(base: Json<'_>, over: Json<'_>, keeps: impl Fn(&[u8]) -> bool) -> Vec<u8> {
    let added: Vec<_> = over.members().collect();
    let others = base.members().filter(|member| added.iter().all(|new| new.key != member.key));
    object(others.chain(added.iter().cloned()).filter(|member| keeps(&member.key)))
}

fn object<'a>(members: impl Iterator<Item = Member<'a>>) -> Vec<u8> {
    let mut out = vec![b'{'];
    for Member { key, value, .. } in members {
        if out.len() > 1 {
            out.push(b',');
        }
        out.extend_from_slice(json::string(&String::from_utf8_lossy(&key)).as_bytes());
        out.push(b':');
        out.extend_from_slice(value.raw());
    }
    out.push(b'}');
    out
}

fn read_form(route: &Recognized, body: &[u8]) -> Result<Standard, Invalid> {
    let mut options = None::<Box<Options>>;
    let mut removed = Vec::new();
    for part in form::parts(body)? {
        let Some(row) = MEMBERS.find(part.name.trim_end_matches("[]").as_bytes()) else { continue };
        removed.push((part.name, None));
        // Only a body of JSON can be written again for another model.
        if !row.action.ends_with("fallbacks") {
            options.get_or_insert_default().add_text(row, part.value)?;
        }
    }

    let changed = if removed.is_empty() { None } else { form::with_fields(body, &removed) };
    let prompt = Prompt::read(route, changed.as_deref().unwrap_or(body))?;
    Ok(Standard { body: changed, prompt, options })
}
