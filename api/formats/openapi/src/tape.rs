//! JSON as one flat list, in the order of its text. Parsing allocates that list, and the strings that have escapes.

use std::{borrow::Cow, cmp::Ordering, fmt};

use hashbrown::HashSet;
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde_json::{Number, Value};

use crate::mismatch::{Flaw, push_key};

/// Values nest no deeper.
pub(crate) const DEPTH_MAX: usize = 64;
/// An object's first keys are compared with each other as they come. More need a set.
const KEYS_SCANNED_MAX: usize = 64;
/// Room for so many items is made before any is read.
const ITEMS_RESERVED_MAX: usize = 512;
pub(crate) const TWICE: &str = "is given twice";

/// A list is followed by its elements, and a map by a `Text` and a value for each member. `span` counts all that and itself.
#[derive(Debug)]
pub(crate) enum Item<'a> {
    Null,
    Bool(bool),
    Number(Number),
    Text(Cow<'a, str>),
    List { len: usize, span: usize },
    Map { len: usize, span: usize },
}

/// The items of exactly one value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Json<'a>(pub &'a [Item<'a>]);

impl<'a> Json<'a> {
    pub fn item(self) -> &'a Item<'a> {
        &self.0[0]
    }

    /// Identifies the value while its tape lives. Later values have greater addresses.
    pub fn address(self) -> usize {
        self.0.as_ptr().addr()
    }

    pub fn text(self) -> Option<&'a str> {
        if let Item::Text(text) = self.item() { Some(text) } else { None }
    }

    /// The number of elements or members.
    pub fn len(self) -> usize {
        if let Item::List { len, .. } | Item::Map { len, .. } = self.item() { *len } else { 0 }
    }

    pub fn elements(self) -> Elements<'a> {
        Elements(if let Item::List { .. } = self.item() { &self.0[1..] } else { &[] })
    }

    pub fn members(self) -> Members<'a> {
        Members(Elements(if let Item::Map { .. } = self.item() { &self.0[1..] } else { &[] }))
    }

    pub fn get(self, name: &str) -> Option<Self> {
        self.members().find(|(key, _)| *key == name).map(|(_, value)| value)
    }

    /// 1 and 1.0 are equal.
    pub fn equals(self, other: &Value) -> bool {
        match (self.item(), other) {
            (Item::Null, Value::Null) => true,
            (Item::Bool(one), Value::Bool(other)) => one == other,
            (Item::Number(one), Value::Number(other)) => compare(one, other).is_eq(),
            (Item::Text(one), Value::String(other)) => one == other,
            (Item::List { len, .. }, Value::Array(others)) => {
                *len == others.len() && self.elements().zip(others).all(|(one, other)| one.equals(other))
            }
            (Item::Map { len, .. }, Value::Object(others)) => {
                *len == others.len()
                    && self.members().all(|(key, one)| others.get(key).is_some_and(|other| one.equals(other)))
            }
            _ => false,
        }
    }

    pub fn value(self) -> Value {
        match self.item() {
            Item::Null => Value::Null,
            Item::Bool(value) => Value::Bool(*value),
            Item::Number(number) => Value::Number(number.clone()),
            Item::Text(text) => Value::from(&**text),
            Item::List { .. } => self.elements().map(Self::value).collect(),
            Item::Map { .. } => self.members().map(|(key, member)| (key, member.value())).collect(),
        }
    }

    /// The way from here to the value at `address`, such as `.items[2].price`.
    pub fn path_to(mut self, address: usize) -> String {
        let holds = |value: Self| (value.address()..value.0.as_ptr_range().end.addr()).contains(&address);
        let mut path = String::new();
        loop {
            if let Some((key, member)) = self.members().find(|(_, member)| holds(*member)) {
                push_key(&mut path, key);
                self = member;
            } else if let Some((index, element)) = self.elements().enumerate().find(|(_, element)| holds(*element)) {
                path.push_str(&format!("[{index}]"));
                self = element;
            } else {
                return path;
            }
        }
    }
}

pub(crate) struct Elements<'a>(&'a [Item<'a>]);

impl<'a> Iterator for Elements<'a> {
    type Item = Json<'a>;

    #[inline]
    fn next(&mut self) -> Option<Json<'a>> {
        let span = if let Item::List { span, .. } | Item::Map { span, .. } = self.0.first()? { *span } else { 1 };
        let (value, rest) = self.0.split_at(span);
        self.0 = rest;
        Some(Json(value))
    }
}

pub(crate) struct Members<'a>(Elements<'a>);

impl<'a> Iterator for Members<'a> {
    type Item = (&'a str, Json<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (Item::Text(key), rest) = self.0.0.split_first()? else {
            return None;
        };
        self.0.0 = rest;
        Some((key, self.0.next()?))
    }
}

/// Integers are compared exactly, also with a float that is whole.
pub(crate) fn compare(one: &Number, other: &Number) -> Ordering {
    match (whole(one), whole(other)) {
        (Some(one), Some(other)) => one.cmp(&other),
        _ => one.as_f64().partial_cmp(&other.as_f64()).unwrap_or(Ordering::Equal),
    }
}

/// 1 and 1.0 are the same number.
pub(crate) fn whole(number: &Number) -> Option<i128> {
    const WHOLE_MAX: f64 = 1e30;
    let of_float = || number.as_f64().filter(|float| float.fract() == 0.0 && float.abs() < WHOLE_MAX);
    number.as_i128().or_else(|| of_float().map(|float| float as i128))
}

/// One parsed value.
#[derive(Default)]
pub(crate) struct Tape<'a> {
    pub items: Vec<Item<'a>>,
    /// How deep it nests.
    pub depth: usize,
    /// The index of the first value whose key its object had before.
    repeated: Option<usize>,
}

impl<'a> Tape<'a> {
    /// Refuses a key that an object has twice, since readers differ in which they take.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Flaw> {
        let text = str::from_utf8(bytes).map_err(|_| Flaw::new("must be UTF-8"))?;
        let items = Vec::with_capacity((text.len() / 6).min(ITEMS_RESERVED_MAX) + 1);
        let mut tape = Self { items, depth: 0, repeated: None };
        let mut parser = serde_json::Deserializer::from_str(text);
        let parsed = Writer { tape: &mut tape, depth: 0 }.deserialize(&mut parser).and_then(|()| parser.end());
        match (parsed, tape.repeated) {
            (Err(_), _) if tape.depth > DEPTH_MAX => Err(Flaw::new(format!("nests deeper than {DEPTH_MAX}"))),
            (Err(error), _) => {
                Err(Flaw::new(format!("must be JSON, and isn't at line {}, column {}", error.line(), error.column())))
            }
            (Ok(()), Some(index)) => {
                let path = tape.root().path_to(Json(&tape.items[index..]).address());
                Err(Flaw { path, problem: TWICE.to_owned() })
            }
            (Ok(()), None) => Ok(tape),
        }
    }

    pub fn of(value: &'a Value) -> Option<Self> {
        let mut tape = Self::default();
        Writer { tape: &mut tape, depth: 0 }.deserialize(value).ok().map(|()| tape)
    }

    pub fn root(&self) -> Json<'_> {
        Json(&self.items)
    }

    /// Looks for a repeated key among the members that begin at `start` and end the tape.
    #[cold]
    fn look_through(&mut self, start: usize, len: usize) {
        let mut members = Members(Elements(&self.items[start..]));
        let mut seen = HashSet::with_capacity(len);
        let found = members.find(|(key, _)| !seen.insert(*key));
        let index = found.map(|(_, value)| self.items.len() - members.0.0.len() - value.0.len());
        self.repeated = self.repeated.or(index);
    }
}

/// Appends one value to a tape.
struct Writer<'t, 'a> {
    tape: &'t mut Tape<'a>,
    depth: usize,
}

impl<'a> Writer<'_, 'a> {
    #[inline]
    fn push<E>(self, item: Item<'a>) -> Result<(), E> {
        self.tape.items.push(item);
        Ok(())
    }

    /// Holds the place of a list or map, and returns its index.
    #[inline]
    fn open<E: de::Error>(&mut self) -> Result<usize, E> {
        self.depth += 1;
        self.tape.depth = self.tape.depth.max(self.depth);
        self.tape.items.push(Item::Null);
        if self.depth > DEPTH_MAX { Err(E::custom("too deep")) } else { Ok(self.tape.items.len() - 1) }
    }

    #[inline]
    fn inner(&mut self) -> Writer<'_, 'a> {
        Writer { tape: self.tape, depth: self.depth }
    }
}

impl<'a> DeserializeSeed<'a> for Writer<'_, 'a> {
    type Value = ();

    #[inline]
    fn deserialize<D: de::Deserializer<'a>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'a> Visitor<'a> for Writer<'_, 'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.push(Item::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        self.push(Item::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.push(Item::Number(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        self.push(Item::Number(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        self.push(Number::from_f64(value).map_or(Item::Null, Item::Number))
    }

    fn visit_borrowed_str<E>(self, text: &'a str) -> Result<(), E> {
        self.push(Item::Text(Cow::Borrowed(text)))
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.push(Item::Text(Cow::Owned(text.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<(), A::Error> {
        let (start, mut len) = (self.open()?, 0);
        while elements.next_element_seed(self.inner())?.is_some() {
            len += 1;
        }
        self.tape.items[start] = Item::List { len, span: self.tape.items.len() - start };
        Ok(())
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut members: A) -> Result<(), A::Error> {
        let (start, mut len) = (self.open()?, 0);
        // A bit for each key so far. Only a key whose bit is set is compared with the others.
        let mut marks = [0_u64; 4];
        while members.next_key_seed(self.inner())?.is_some() {
            len += 1;
            if let (..=KEYS_SCANNED_MAX, [earlier @ .., Item::Text(key)]) = (len, &self.tape.items[start + 1..]) {
                let mark = mark(key.as_bytes());
                let (word, bit) = (&mut marks[usize::from(mark >> 6)], 1 << (mark & 63));
                if *word & bit != 0 && Members(Elements(earlier)).any(|(other, _)| other == key) {
                    self.tape.repeated.get_or_insert(self.tape.items.len());
                }
                *word |= bit;
            }
            members.next_value_seed(self.inner())?;
        }
        if len > KEYS_SCANNED_MAX {
            self.tape.look_through(start + 1, len);
        }
        self.tape.items[start] = Item::Map { len, span: self.tape.items.len() - start };
        Ok(())
    }
}

#[inline]
fn mark(key: &[u8]) -> u8 {
    let at = |index: usize| key.get(index).copied().unwrap_or(0);
    let len = key.len();
    let sample = u32::from_le_bytes([at(0), at(len / 2), at(len.wrapping_sub(2)), at(len.wrapping_sub(1))]);
    (sample.wrapping_add(len as u32).wrapping_mul(0x9e37_79b1) >> 24) as u8
}
