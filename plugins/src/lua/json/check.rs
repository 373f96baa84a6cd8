//! Checks a JSON text without building its value.

use std::{borrow::Cow, fmt};

use octelium_api::json::well_formed;
use serde::{
    Deserialize,
    de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor},
};

use crate::lua::library::TEXT_BYTES_MAX;

/// Checks that `text` is one JSON value, nests less than 128 deep and has no key twice: the upstream could read the
/// other one. Nothing of the text is in the error.
pub fn check(text: &[u8]) -> Result<(), String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("the JSON text is longer than {TEXT_BYTES_MAX} bytes"));
    }
    let text = well_formed(text);
    let text = std::str::from_utf8(&text).map_err(|error| format!("invalid JSON: {error}"))?;
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let checked = Checker { keys: Vec::with_capacity(32) }.deserialize(&mut deserializer);
    checked.and_then(|()| deserializer.end()).map_err(|error| format!("invalid JSON: {error}"))
}

#[derive(Deserialize)]
#[serde(transparent)]
struct Key<'t>(#[serde(borrow)] Cow<'t, str>);

struct Checker<'t> {
    /// The keys of all objects that are open.
    keys: Vec<Cow<'t, str>>,
}

impl<'t> DeserializeSeed<'t> for &mut Checker<'t> {
    type Value = ();

    fn deserialize<D: Deserializer<'t>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($method:ident($($type:ty)?)),*) => {
        $(fn $method<E: Error>(self $(, _: $type)?) -> Result<(), E> {
            Ok(())
        })*
    };
}

impl<'t> Visitor<'t> for &mut Checker<'t> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    scalars!(visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str));

    fn visit_seq<A: SeqAccess<'t>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(&mut *self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'t>>(self, mut members: A) -> Result<(), A::Error> {
        let first = self.keys.len();
        while let Some(Key(key)) = members.next_key()? {
            self.keys.push(key);
            members.next_value_seed(&mut *self)?;
        }
        let keys = &mut self.keys[first..];
        keys.sort_unstable_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
        if keys.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(Error::custom("a key stands twice in the object that ends"));
        }
        self.keys.truncate(first);
        Ok(())
    }
}
