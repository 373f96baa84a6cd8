//! Servers disagree about other spellings of a member's name, so these are refused: one server would ignore a maximum in upper
//! case, and another would obey a second model.

use super::Invalid;
use crate::{
    Protocol,
    json::{Json, Member, resembled},
};

/// The members that have one of at most 64 `names` and aren't `null`. Where a protocol has two spellings, one may be used.
pub(super) fn named_members<'a>(
    members: impl Iterator<Item = Member<'a>>,
    names: &'static [&'static str],
    protocol: Protocol,
) -> impl Iterator<Item = Result<(&'static str, Json<'a>), Invalid>> {
    let mut seen = 0_u64;
    members.filter_map(move |member| {
        let key = &*member.key;
        let exact = names.iter().position(|name| name.as_bytes() == key);
        let index = exact.or_else(|| resembled(key, names.iter().copied()))?;
        let (name, is_second) = (names[index], seen & 1 << index != 0);
        seen |= 1 << index;
        match exact.is_some() || is_second_spelling(key, name, protocol) {
            false => Some(Err(Invalid::Member(name, "is spelled in another way"))),
            true if is_second => Some(Err(Invalid::Member(name, "is given in two spellings"))),
            true => member.value.is_set().then_some(Ok((name, member.value))),
        }
    })
}

/// The same as an array, in the order of `names`.
pub(crate) fn pick<'a, const N: usize>(
    members: impl Iterator<Item = Member<'a>>,
    names: &'static [&'static str; N],
    protocol: Protocol,
) -> Result<[Json<'a>; N], Invalid> {
    let mut found = [Json::default(); N];
    for member in named_members(members, names, protocol) {
        let (name, value) = member?;
        if let Some(index) = names.iter().position(|known| *known == name) {
            found[index] = value;
        }
    }
    Ok(found)
}

fn is_second_spelling(key: &[u8], name: &str, protocol: Protocol) -> bool {
    match protocol {
        Protocol::Gemini => is_snake_case(key, name),
        // AI21's models have it so.
        Protocol::Bedrock => key == b"maxTokens",
        Protocol::OpenAi | Protocol::Anthropic => false,
    }
}

fn is_snake_case(key: &[u8], name: &str) -> bool {
    let spelled = |byte: u8| [byte.is_ascii_uppercase().then_some(b'_'), Some(byte.to_ascii_lowercase())];
    name.bytes().flat_map(spelled).flatten().eq(key.iter().copied())
}
