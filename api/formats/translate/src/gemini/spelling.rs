//! Google's APIs take each name in camel case and in snake case, and its SDKs mix the two.

use octelium_llm::json::Json;

use crate::out::is_filled;

pub fn spells(key: &[u8], name: &str) -> bool {
    let snake = |byte: u8| byte.is_ascii_uppercase().then_some(b'_').into_iter().chain([byte.to_ascii_lowercase()]);
    key == name.as_bytes() || name.bytes().flat_map(snake).eq(key.iter().copied())
}

/// The members of these names, which are in camel case. `other` gets the names of the rest, as far as they say anything.
pub fn pick<'a, const N: usize>(object: Json<'a>, names: [&str; N], mut other: impl FnMut(&str)) -> [Json<'a>; N] {
    let mut found = [Json::default(); N];
    for member in object.members().filter(|member| member.value.is_set()) {
        match names.iter().position(|name| spells(&member.key, name)) {
            Some(index) => found[index] = member.value,
            // An empty object switches a feature on, as in `"googleSearch": {}`.
            None if member.value.is_object() || is_filled(member.value) => other(&String::from_utf8_lossy(&member.key)),
            None => {}
        }
    }
    found
}
