//! The check for a text whose values will be built. Like `serde_json`, it also refuses 128 levels of nesting and numbers beyond
//! `f64`. Half of a surrogate pair passes, as U+FFFD.

use std::fmt;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::{
    Json,
    check::{Fault, Malformed, run},
    value_end,
};

/// What a text holds, at all levels.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// The depth of nested arrays and objects.
    pub depth: usize,
    /// Values of any type.
    pub values: usize,
    /// Those that are objects.
    pub objects: usize,
    /// The members of these.
    pub members: usize,
}

/// Why a text is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// In the words of `serde_json`, which quote nothing.
    #[error("{0}")]
    Syntax(String),
    /// An object and those around it have more than so many keys.
    #[error("more than {0} keys at {1}")]
    TooManyKeys(usize, Position),
    /// An object has a key twice.
    #[error("the key {key:?} appears twice at {at}")]
    RepeatedKey {
        /// Its first 64 characters, as the text of a body belongs in no log.
        key: String,
        /// Before the second one's colon.
        at: Position,
        /// The object's closing bracket.
        object_end: Position,
    },
}

/// A place in a text, as `serde_json` counts it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    line: usize,
    column: usize,
}

impl Position {
    fn at_end(text: &[u8]) -> Self {
        let line_start = memchr::memrchr(b'\n', text).map_or(0, |at| at + 1);
        Self { line: 1 + memchr::memchr_iter(b'\n', text).count(), column: text.len() - line_start }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {} column {}", self.line, self.column)
    }
}

/// Checks that `text` is one JSON value, in which an object and those around it have at most `keys_max` keys.
///
/// # Errors
/// One of its faults.
pub fn check(text: &[u8], keys_max: usize) -> Result<Counts, Error> {
    let found = run::<true>(text, keys_max, |_, _| None, &mut []);
    found.map(|found| found.counts).map_err(|malformed| explain(text, malformed))
}

fn explain(text: &[u8], malformed: Malformed) -> Error {
    let Malformed { fault, at } = malformed;
    match fault {
        Fault::TooManyKeys(keys_max) => Error::TooManyKeys(keys_max, Position::at_end(&text[..at])),
        Fault::RepeatedKey(index) if let Some(member) = Json(&text[at..]).members().nth(index) => {
            let colon = text[..at + member.span.start].trim_ascii_end().len() - 1;
            Error::RepeatedKey {
                key: String::from_utf8_lossy(&member.key).chars().take(64).collect(),
                at: Position::at_end(&text[..colon]),
                object_end: Position::at_end(&text[..value_end(text, at).unwrap_or(at)]),
            }
        }
        // A fault reads the same whether a text is only checked or also parsed.
        _ => Error::Syntax(match serde_json::from_slice(text) {
            Ok(Discarded) => malformed.to_string(),
            Err(error) => error.to_string(),
        }),
    }
}

/// Any value. For `IgnoredAny`, `serde_json` checks neither depth, numbers nor UTF-8.
struct Discarded;

impl<'de> Deserialize<'de> for Discarded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

macro_rules! scalars {
    ($($method:ident($($type:ty)?)),*) => {
        $(fn $method<E: de::Error>(self $(, _: $type)?) -> Result<Self, E> {
            Ok(self)
        })*
    };
}

impl<'de> Visitor<'de> for Discarded {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    scalars!(visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str));

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self, A::Error> {
        while members.next_entry::<Self, Self>()?.is_some() {}
        Ok(self)
    }
}
