//! Lets the `jsonschema` library read a tape.

use std::borrow::Cow;

use jsonschema::{
    JsonType,
    json::{self, NodeIdentity},
};
use serde_json::{Number, Value};

use super::are_unique;
use crate::tape::{Elements, Item, Json, Members};

pub(crate) struct OnTape;

impl json::Json for OnTape {
    type Node<'a> = Json<'a>;
    type PreparedKey = Box<str>;
    type StringBuffer = ();

    /// A lookup is a pass over the members itself.
    const KEYS_PER_LOOKUP: usize = 1 << 16;

    fn prepare_key(key: &str) -> Box<str> {
        key.into()
    }

    fn with_string_node<T>((): &mut (), text: &str, look: impl FnOnce(Json<'_>) -> T) -> T {
        look(Json(&[Item::Text(text.into())]))
    }
}

impl<'a> json::Node<'a, OnTape> for Json<'a> {
    type Object = Self;
    type Array = Self;
    type Number = &'a Number;

    fn as_object(&self) -> Option<Self> {
        matches!(self.item(), Item::Map { .. }).then_some(*self)
    }

    fn as_array(&self) -> Option<Self> {
        matches!(self.item(), Item::List { .. }).then_some(*self)
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        self.text().map(Cow::Borrowed)
    }

    fn as_number(&self) -> Option<&'a Number> {
        if let Item::Number(number) = self.item() { Some(number) } else { None }
    }

    fn as_boolean(&self) -> Option<bool> {
        if let Item::Bool(value) = self.item() { Some(*value) } else { None }
    }

    fn is_null(&self) -> bool {
        matches!(self.item(), Item::Null)
    }

    fn json_type(&self) -> JsonType {
        match self.item() {
            Item::Null => JsonType::Null,
            Item::Bool(_) => JsonType::Boolean,
            Item::Number(_) => JsonType::Number,
            Item::Text(_) => JsonType::String,
            Item::List { .. } => JsonType::Array,
            Item::Map { .. } => JsonType::Object,
        }
    }

    fn equals_value(&self, expected: &Value) -> bool {
        self.equals(expected)
    }

    fn to_value(&self) -> Cow<'a, Value> {
        Cow::Owned(self.value())
    }

    fn identity(&self) -> Option<NodeIdentity> {
        Some(NodeIdentity::new(self.address()))
    }
}

impl<'a> json::Object<'a, OnTape> for Json<'a> {
    type Node = Self;
    type MemberName = &'a str;
    type MembersIter = Members<'a>;

    fn len(&self) -> usize {
        Json::len(*self)
    }

    fn get(&self, key: &Box<str>) -> Option<Self> {
        Json::get(*self, key)
    }

    fn members(&self) -> Members<'a> {
        Json::members(*self)
    }
}

impl<'a> json::Array<'a, OnTape> for Json<'a> {
    type Node = Self;
    type ElementsIter = Elements<'a>;

    fn len(&self) -> usize {
        Json::len(*self)
    }

    fn elements(&self) -> Elements<'a> {
        Json::elements(*self)
    }

    fn is_unique(&self) -> bool {
        are_unique(*self)
    }
}
