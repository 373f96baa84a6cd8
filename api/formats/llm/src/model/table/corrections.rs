//! What LiteLLM's table lacks or has wrong. It is applied when an entry is read, so it also holds for a loaded table.

use std::sync::LazyLock;

use super::{CORRECTIONS, built_in, object};
use crate::{catalog, json::Json};

struct Correction {
    /// Patterns of keys.
    models: Vec<&'static str>,
    set: Json<'static>,
}

static ALL: LazyLock<Vec<Correction>> = LazyLock::new(|| {
    let read = |item: Json<'static>| Correction {
        models: item.get("models").items().filter_map(|name| str::from_utf8(name.escaped()?).ok()).collect(),
        set: item.get("set"),
    };
    CORRECTIONS.iter().flat_map(|file| Json::new(file.as_bytes()).items()).map(read).collect()
});

/// The keys that are named without a wildcard, each with what is set for it.
pub(super) fn named() -> impl Iterator<Item = (&'static str, Json<'static>)> {
    ALL.iter().flat_map(|one| one.models.iter().map(|key| (*key, one.set))).filter(|(key, _)| !key.contains('*'))
}

/// The corrected entry, in which later corrections win; `None` if there are none for it.
pub(super) fn apply(key: &str, entry: Json<'_>) -> Option<Vec<u8>> {
    let mut own = ALL.iter().filter(|one| one.models.iter().any(|pattern| catalog::matches(pattern, key))).peekable();
    own.peek()?;
    let original = built_in().get(key).map(|entry| entry.json()).unwrap_or_default();
    let mut members: Vec<_> = entry.members().map(|member| (member.key, member.value)).collect();
    for correction in own.flat_map(|one| one.set.members()) {
        // A value that has changed since the built-in table is newer than its correction.
        let is_newer = entry != original && {
            let name = String::from_utf8_lossy(&correction.key);
            let [now, then] = [entry, original].map(|entry| entry.get(&name));
            // A token rate that a loaded price leaves out follows from its other rates.
            let is_token_rate = name.contains("token") && name.contains("cost");
            (now.is_set() || is_token_rate) && !is_same(now, then)
        };
        if !is_newer {
            members.retain(|(key, _)| *key != correction.key);
            members.push((correction.key, correction.value));
        }
    }
    Some(object(members))
}

/// Whether two values differ at most in their spacing, or in the notation of a number.
pub(super) fn is_same(one: Json<'_>, other: Json<'_>) -> bool {
    one == other
        || one.number().is_some_and(|number| Some(number) == other.number())
        || matches!(
            [one, other].map(|value| serde_json::from_slice::<serde_json::Value>(value.raw())),
            [Ok(one), Ok(other)] if one == other
        )
}
