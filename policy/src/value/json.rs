//! JSON texts. A key that stands twice is refused: others could read another one of them.

use std::{collections::BTreeSet, fmt, sync::Arc};

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::{Map, Value};

/// So many keys are compared sooner than they are put into a set.
const FEW_KEYS: usize = 16;

impl Value {
    /// Parses a JSON object. Numbers are as in [`Value::from_json`].
    ///
    /// # Errors
    /// A sentence, if `text` isn't one JSON object, nests deeper than 128, or has a key twice.
    pub fn parse_object(text: &[u8]) -> Result<Self, String> {
        let mut deserializer = serde_json::Deserializer::from_slice(text);
        let value = Any.deserialize(&mut deserializer).map_err(|error| error.to_string())?;
        deserializer.end().map_err(|error| error.to_string())?;
        match value {
            Self::Map(_) => Ok(value),
            _ => Err("not a JSON object".to_owned()),
        }
    }
}

struct Any;

impl<'de> DeserializeSeed<'de> for Any {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Any {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        Ok(Value::Int(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        Ok(i64::try_from(value).map_or(Value::UInt(value), Value::Int))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(Value::Double(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        Ok(Value::String(Arc::from(value)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(Any)? {
            list.push(item);
        }
        Ok(Value::list(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut map: Vec<(Arc<str>, Value)> = Vec::new();
        let mut further_keys = BTreeSet::new();
        while let Some(Value::String(key)) = entries.next_key_seed(Any)? {
            let value = entries.next_value_seed(Any)?;
            let is_repeated = map.iter().take(FEW_KEYS).any(|(known, _)| *known == key)
                || map.len() >= FEW_KEYS && !further_keys.insert(key.clone());
            if is_repeated {
                // A text belongs in no log: a long key is cut.
                let shown: String = key.chars().take(64).collect();
                return Err(Error::custom(format!("the key {shown:?} appears twice")));
            }
            map.push((key, value));
        }

        map.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        Ok(Value::Map(Arc::new(Map(map.into()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_found_and_none_may_be_repeated() {
        let members: String = (0..2 * FEW_KEYS).rev().map(|number| format!(r#""{number}":true,"#)).collect();
        let ending_in = |key: &str| Value::parse_object(format!(r#"{{{members}"{key}":true}}"#).as_bytes());
        let Ok(Value::Map(map)) = ending_in("last") else { panic!("no map") };
        for key in (0..2 * FEW_KEYS).map(|number| number.to_string()) {
            assert!(map.get(&key).is_some() && ending_in(&key).is_err(), "{key}");
        }
    }
}
