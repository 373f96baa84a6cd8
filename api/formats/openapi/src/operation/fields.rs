//! Makes a value of the texts of a parameter or form, with the types that its schema asks for.
//!
//! Keys in brackets nest, as in `items[0][price]=5` and `tags[]=a`. A text that can't be of the right type stays text, so that the
//! check names it.

use std::borrow::Cow;

use percent_encoding::percent_decode;
use serde_json::Number;
use smallvec::SmallVec;

use crate::{
    graph::{
        Checker, Id,
        types::{self, Types},
    },
    mismatch::Flaw,
    tape::{Item, Json, TWICE, Tape},
};

/// Keys in brackets that may follow each other.
pub(super) const KEYS_MAX: usize = 16;

/// A decoded text, and the keys that lead to it.
#[derive(Clone, Copy)]
pub(super) struct Field<'t> {
    pub keys: &'t str,
    pub text: &'t str,
}

/// The decoded names of a query or form, with their escaped values.
pub(crate) fn pairs(text: &str) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    let pairs = text.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    // A name that isn't UTF-8 is none of the declared ones, and stays as it is.
    pairs.filter(|(name, _)| !name.is_empty()).map(|(name, value)| (decode(name).unwrap_or(name.into()), value))
}

pub(crate) fn decode(text: &str) -> Result<Cow<'_, str>, Flaw> {
    if !text.bytes().any(|byte| matches!(byte, b'%' | b'+')) {
        return Ok(text.into());
    }
    let bytes = percent_decode(text.replace('+', " ").as_bytes()).collect();
    String::from_utf8(bytes).map(Cow::Owned).map_err(|_| Flaw::new("must be UTF-8"))
}

/// The first key of `a[b][c]` or `[a][b][c]`, and the rest.
pub(super) fn split_key(keys: &str) -> (&str, &str) {
    let split = match keys.strip_prefix('[') {
        Some(rest) => rest.split_once(']'),
        None => keys.find('[').map(|at| keys.split_at(at)),
    };
    split.filter(|_| keys.ends_with(']')).unwrap_or((keys, ""))
}

pub(super) struct Fields<'c, 'g, 't> {
    checker: &'c mut Checker<'g>,
    /// Whether spaces around an element mean nothing, as in a header.
    is_trimmed: bool,
    pub items: SmallVec<Item<'t>, 2>,
}

impl<'c, 'g, 't> Fields<'c, 'g, 't> {
    pub fn new(checker: &'c mut Checker<'g>, is_trimmed: bool) -> Self {
        Self { checker, is_trimmed, items: SmallVec::new() }
    }

    /// Appends the value of `fields`. It may fit any of `schemas`, and is an object if there are no fields.
    pub fn value(
        &mut self,
        schemas: &[Id],
        fields: &mut [Field<'t>],
        delimiter: Option<char>,
        depth: usize,
    ) -> Result<(), Flaw> {
        let possible = self.possible(schemas);
        let plain = fields.iter().filter(|field| field.keys.is_empty()).count();
        if depth > KEYS_MAX {
            return Err(Flaw::new(format!("nests deeper than {KEYS_MAX}")));
        }
        if plain == 0 {
            let is_index = |field: &Field<'_>| match split_key(field.keys).0 {
                "" => true,
                key => possible != types::ANY && key.parse::<u32>().is_ok(),
            };
            return match possible & types::ARRAY != 0 && !fields.is_empty() && fields.iter().all(is_index) {
                true => self.indexed(schemas, fields, depth),
                false => self.object(schemas, fields, &|_| None, depth),
            };
        }
        if plain < fields.len() || plain > 1 && possible & types::ARRAY == 0 {
            return Err(Flaw::new(TWICE));
        }
        if let [field] = fields
            && (possible & types::ARRAY == 0 || possible & types::SCALAR != 0)
        {
            let start = self.items.len();
            self.single(schemas, field.text);
            if possible & types::ARRAY == 0 || self.fits(schemas, start) {
                return Ok(());
            }
            self.items.truncate(start);
        }
        self.list(schemas, fields, delimiter);
        Ok(())
    }

    /// `delimiter` gives that of a member's list.
    pub fn object(
        &mut self,
        schemas: &[Id],
        fields: &mut [Field<'t>],
        delimiter: &dyn Fn(&str) -> Option<char>,
        depth: usize,
    ) -> Result<(), Flaw> {
        let graph = self.checker.graph;
        let parts = graph.possibilities(schemas);
        // A member may have brackets in its own name.
        let is_named =
            |name: &str| parts.iter().any(|id| graph[*id].members().is_some_and(|all| all.get(name).is_some()));
        let split = |keys: &'t str| {
            if keys.ends_with(']') && !is_named(keys) { split_key(keys) } else { (keys, "") }
        };
        fields.sort_by_cached_key(|field| split(field.keys).0);
        let (start, mut len) = (self.open(), 0);
        for group in fields.chunk_by_mut(|one, other| split(one.keys).0 == split(other.keys).0) {
            let key = split(group[0].keys).0;
            group.iter_mut().for_each(|field| field.keys = split(field.keys).1);
            self.items.push(Item::Text(key.into()));
            self.value(&graph.of_member(&parts, key), group, delimiter(key), depth + 1)
                .map_err(|flaw| flaw.within(key))?;
            len += 1;
        }
        self.items[start] = Item::Map { len, span: self.items.len() - start };
        Ok(())
    }

    /// A list from `[0]`, `[1]` or `[]`. Gaps are closed.
    fn indexed(&mut self, schemas: &[Id], fields: &mut [Field<'t>], depth: usize) -> Result<(), Flaw> {
        let graph = self.checker.graph;
        let parts = graph.possibilities(schemas);
        let index = |field: &Field<'_>| split_key(field.keys).0.parse::<u32>().ok();
        fields.sort_by_key(index);
        let (start, mut len) = (self.open(), 0);
        for group in fields.chunk_by_mut(|one, other| index(one).is_some() && index(one) == index(other)) {
            group.iter_mut().for_each(|field| field.keys = split_key(field.keys).1);
            let within = |flaw: Flaw| Flaw { path: format!("[{len}]{}", flaw.path), ..flaw };
            self.value(&graph.of_element(&parts, len), group, None, depth + 1).map_err(within)?;
            len += 1;
        }
        self.items[start] = Item::List { len, span: self.items.len() - start };
        Ok(())
    }

    fn list(&mut self, schemas: &[Id], fields: &[Field<'t>], delimiter: Option<char>) {
        let graph = self.checker.graph;
        let parts = graph.possibilities(schemas);
        let (start, mut len) = (self.open(), 0);
        for field in fields.iter().filter(|field| delimiter.is_none() || !field.text.is_empty()) {
            for text in field.text.split(|c| Some(c) == delimiter) {
                self.single(&graph.of_element(&parts, len), if self.is_trimmed { text.trim_ascii() } else { text });
                len += 1;
            }
        }
        self.items[start] = Item::List { len, span: self.items.len() - start };
    }

    /// One text: a scalar, or JSON where only an object or list will do.
    fn single(&mut self, schemas: &[Id], text: &'t str) {
        let possible = self.possible(schemas);
        if possible != types::ANY
            && possible & types::STRING == 0
            && text.starts_with(['{', '['])
            && let Ok(tape) = Tape::parse(text.as_bytes())
        {
            return self.items.extend(tape.items);
        }
        let mut readings = readings(possible, text).into_iter().flatten().peekable();
        let start = self.items.len();
        self.items.push(readings.next().unwrap_or(Item::Text(text.into())));
        // Only a union needs a look at the rest of its schema.
        if readings.peek().is_some() && !self.fits(schemas, start) {
            let fits =
                |item: &Item<'_>| schemas.iter().any(|id| self.checker.fits(*id, Json(std::slice::from_ref(item))));
            if let Some(item) = readings.find(fits) {
                self.items[start] = item;
            }
        }
    }

    fn open(&mut self) -> usize {
        self.items.push(Item::Null);
        self.items.len() - 1
    }

    fn possible(&self, schemas: &[Id]) -> Types {
        schemas.iter().map(|id| self.checker.graph[*id].possible).reduce(|one, other| one | other).unwrap_or(types::ANY)
    }

    /// Whether the value that begins at `start` and ends the tape fits.
    fn fits(&mut self, schemas: &[Id], start: usize) -> bool {
        schemas.is_empty() || schemas.iter().any(|id| self.checker.fits(*id, Json(&self.items[start..])))
    }
}

/// What a text can be among the possible types, in the order of preference. Without `type` it is preferably text.
fn readings(possible: Types, text: &str) -> [Option<Item<'_>>; 4] {
    let is_among = |words: [&str; 2]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    let number = (possible & types::NUMBER != 0).then(|| number(text, possible & types::FRACTION != 0)).flatten();
    let boolean = (possible & types::BOOLEAN != 0 && (is_among(["true", "1"]) || is_among(["false", "0"])))
        .then(|| Item::Bool(is_among(["true", "1"])));
    let string = (possible & types::STRING != 0).then(|| Item::Text(text.into()));
    let null = (possible & types::NULL != 0 && text == "null").then_some(Item::Null);
    if possible == types::ANY { [string, number, boolean, null] } else { [number, boolean, string, null] }
}

/// An integer has no exponent here, since many servers would read `1e3` as 1.
fn number(text: &str, allows_fraction: bool) -> Option<Item<'static>> {
    if let Ok(integer) = text.parse::<i64>().map(Number::from).or_else(|_| text.parse::<u64>().map(Number::from)) {
        return Some(Item::Number(integer));
    }
    let is_allowed =
        |byte: u8| matches!(byte, b'0'..=b'9' | b'.' | b'+' | b'-') || allows_fraction && byte | 0x20 == b'e';
    let float = text.parse().ok().filter(|_| text.bytes().all(is_allowed))?;
    Number::from_f64(float).map(Item::Number)
}
