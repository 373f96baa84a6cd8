//! What Responses expects its server to remember, for translated models. The gateway stores the responses; this module names
//! them, and puts their content back into later requests.

pub mod compaction;
mod listing;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use bytes::Bytes;
use octelium_llm::json::Json;

pub use self::listing::{Page, list_items};
use crate::{
    out::{end, put, text},
    replay::copy_except,
};

/// Stands between an ID's prefix and its key.
const MARK: &str = "_gw";

/// The random part of the IDs of one response and its items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub u128);

/// As it follows a prefix such as `resp`.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{MARK}{:032x}", self.0)
    }
}

/// An ID that the gateway gave to a translated response, or to an item of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Id {
    /// That of the response.
    pub key: Key,
    /// Whether it names the response itself.
    pub is_response: bool,
}

impl Id {
    /// `None` for any other text.
    pub fn parse(id: &[u8]) -> Option<Self> {
        let is_plain = id.len() <= 64 && id.iter().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
        let (prefix, rest) = str::from_utf8(id).ok().filter(|_| is_plain)?.split_once(MARK)?;
        let (digits, item) = rest.split_at_checked(32)?;
        let (key, is_response) = (Key(u128::from_str_radix(digits, 16).ok()?), prefix == "resp" && item.is_empty());
        (is_response || item.starts_with('_')).then_some(Self { key, is_response })
    }
}

/// The stored responses that a request needs.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct References {
    /// All of them.
    pub keys: BTreeSet<Key>,
    /// The one that it continues.
    pub previous: Option<Key>,
}

/// A stored response.
#[derive(Debug, Clone, Default)]
pub struct Stored {
    /// As its caller got it.
    pub json: Bytes,
    /// All items before it. Only a response that is continued needs them.
    pub input: Vec<Bytes>,
}

/// Why a request can't be expanded. The first two have OpenAI's words, which some clients look for.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExpandError {
    /// Its `previous_response_id` isn't stored.
    #[error("Previous response with id '{0}' not found.")]
    Previous(String),
    /// An item that it names isn't.
    #[error("Item with id '{0}' not found.")]
    Item(String),
    /// A summary can't be opened.
    #[error("The content of a compaction item was not found. It is damaged, or another User's.")]
    Compaction,
    /// It would exceed this size.
    #[error(
        "with its stored history, the request has more than {0} bytes; compact the conversation, or begin a new one"
    )]
    TooLarge(usize),
}

/// Whether [`references`] is worth calling.
pub fn may_refer(body: &[u8]) -> bool {
    memchr::memmem::find(body, MARK.as_bytes()).is_some()
}

/// `None` if the request needs no [`expand`].
pub fn references(body: &[u8]) -> Option<References> {
    let [previous, input] = Json::new(body).pick(["previous_response_id", "input"]);
    let previous = Id::parse(text(previous)).map(|id| id.key);
    let keys: BTreeSet<_> = input.items().filter_map(reference).map(|(_, key)| key).chain(previous).collect();
    let is_needed = !keys.is_empty() || input.items().any(|item| compaction::sealed_summary(item).is_some());
    is_needed.then_some(References { keys, previous })
}

/// The ID of an item that its server must fill in. The type `item_reference` is optional.
fn reference(item: Json<'_>) -> Option<(&[u8], Key)> {
    let [id, kind, role, encrypted] = item.pick(["id", "type", "role", "encrypted_content"]);
    let is_reference = match text(kind) {
        b"" => !role.is_set(),
        b"reasoning" => !encrypted.is_set(),
        kind => kind == b"item_reference",
    };
    Id::parse(text(id)).filter(|_| is_reference).map(|parsed| (text(id), parsed.key))
}

/// The items of a request's `input`, which may also be one text.
pub fn input_items(body: &[u8]) -> impl Iterator<Item = Cow<'_, [u8]>> {
    let input = Json::new(body).get("input");
    let message = (input.is_set() && !input.is_array()).then(|| {
        let mut message = Vec::new();
        put!(&mut message, r#"{"role":"user","content":$}"#, input);
        message.into()
    });
    message.into_iter().chain(input.items().map(|item| item.raw().into()))
}

/// The request as if its caller had sent the whole conversation. `open` decrypts the summary of a compaction.
///
/// # Errors
/// If something is missing, or the result exceeds `bytes_max`.
pub fn expand(
    body: &[u8],
    stored: &BTreeMap<Key, Stored>,
    open: &dyn Fn(&[u8]) -> Option<String>,
    bytes_max: usize,
) -> Result<Vec<u8>, ExpandError> {
    let name = |id: &[u8]| String::from_utf8_lossy(id).into_owned();
    let previous_id = text(Json::new(body).get("previous_response_id"));
    let find = |id: Id| stored.get(&id.key).filter(|_| id.is_response).ok_or(ExpandError::Previous(name(previous_id)));
    let previous = Id::parse(previous_id).map(find).transpose()?;
    let mut writer = Expansion { out: b"{".into(), open, bytes_max };
    let replaced: &[_] = if previous.is_some() { &["input", "previous_response_id"] } else { &["input"] };
    copy_except(&mut writer.out, Json::new(body), replaced);
    put!(&mut writer.out, r#""input":["#);
    let mut last_output = BTreeSet::new();
    if let Some(previous) = previous {
        previous.input.iter().for_each(|item| put!(&mut writer.out, "$,", &item[..]));
        for item in previous.output() {
            last_output.insert(identity(item));
            writer.add(item)?;
        }
    }
    let by_id: BTreeMap<_, _> =
        stored.values().flat_map(Stored::output).map(|item| (text(item.get("id")), item)).collect();
    let mut named = BTreeSet::new();
    for sent in input_items(body) {
        let mut item = Json::new(&sent);
        if let Some((id, _)) = reference(item) {
            match by_id.get_key_value(id) {
                Some((id, _)) if !named.insert(*id) => continue,
                Some((_, found)) => item = *found,
                // A conversation can go on without the signature.
                None if text(item.get("type")) == b"reasoning" => {}
                None => return Err(ExpandError::Item(name(id))),
            }
        }
        // Vercel's SDK repeats the output of the response that it continues.
        if !last_output.contains(identity(item)) {
            writer.add(item)?;
        }
    }
    end(&mut writer.out, "]}");
    writer.check_size()?;
    Ok(writer.out)
}

impl Stored {
    fn output(&self) -> impl Iterator<Item = Json<'_>> {
        Json::new(&self.json).get("output").items()
    }
}

/// What a repeated item of output still has.
fn identity(item: Json<'_>) -> &[u8] {
    let [kind, id, call_id] = item.pick(["type", "id", "call_id"]).map(text);
    if kind.ends_with(b"_call") { call_id } else { id }
}

struct Expansion<'a> {
    out: Vec<u8>,
    open: &'a dyn Fn(&[u8]) -> Option<String>,
    bytes_max: usize,
}

impl Expansion<'_> {
    fn add(&mut self, item: Json<'_>) -> Result<(), ExpandError> {
        if let Some(sealed) = compaction::sealed_summary(item) {
            compaction::write_summary(&mut self.out, &(self.open)(sealed).ok_or(ExpandError::Compaction)?);
        } else if Id::parse(text(item.get("id"))).is_some() {
            // A provider of Responses would look for the ID in its own store.
            put!(&mut self.out, "{");
            copy_except(&mut self.out, item, &["id"]);
            end(&mut self.out, "},");
        } else {
            put!(&mut self.out, "$,", item);
        }
        self.check_size()
    }

    fn check_size(&self) -> Result<(), ExpandError> {
        if self.out.len() > self.bytes_max { Err(ExpandError::TooLarge(self.bytes_max)) } else { Ok(()) }
    }
}

/// A translated response or its events with another key, so that each response from a cache has its own. `None` for any other.
pub fn with_key(response: &[u8], key: impl FnOnce() -> Key) -> Option<Vec<u8>> {
    let response = str::from_utf8(response).ok()?;
    let (id, _) = response.split_once(r#""id":""#)?.1.split_once('"')?;
    Some(response.replace(&Id::parse(id.as_bytes())?.key.to_string(), &key().to_string()).into())
}
