//! Reads and validates the tables that operators supply.

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
    io::Read,
};

use super::{
    Entry, MEMBERS, Rules, Source, Table, built_in, corrections::is_same, is_about_price, object, provider_of,
};
use crate::{
    catalog::{self, Provider},
    json::{self, Json, Malformed, Member},
    price::Price,
};

/// The largest table.
pub const BYTES_MAX: usize = 32 << 20;
const ENTRIES_MAX: usize = 100_000;
/// A worker parses an entry when a request first needs it.
const ENTRY_BYTES_MAX: usize = 32 << 10;
const PART_BYTES: usize = 16 << 10;
const KEY_BYTES_MAX: usize = 512;
/// The members of LiteLLM's file that aren't models.
const NO_MODELS: [&[u8]; 2] = [b"sample_spec", b"fallback_generalizations"];
/// The member that adds to the [`Rules`]. It is bounded like an entry, and older versions skip it as one without a provider.
pub(super) const RULES: &str = "octelium_rules";

/// Why a table is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say it")]
pub enum Invalid {
    #[error("it has more than {} MiB or {ENTRIES_MAX} entries", BYTES_MAX >> 20)]
    TooLarge,
    #[error("it is in UTF-16; save it as UTF-8")]
    Utf16,
    #[error("it is cut off or isn't valid JSON: {0}")]
    Malformed(#[from] Malformed),
    #[error("it must be a JSON object with a member for each model")]
    NoObject,
    #[error("the entry `{}` has more than {ENTRY_BYTES_MAX} bytes, or a key of more than {KEY_BYTES_MAX}", shown(.0))]
    EntryTooLarge(String),
    #[error("`{}` of `{}` must be a number, 0 or more", shown(.member), shown(.model))]
    NoPrice { model: String, member: String },
    #[error("it has no price at a known provider; each entry needs a `litellm_provider`, such as `openai`")]
    Empty,
    #[error("it changes the price of `{}` in a way that can't be held back", shown(.0))]
    Unheld(String),
}

/// A key is a stranger's text, which must not pass for a command in an event.
fn shown(key: &str) -> String {
    key.chars().map(|sign| if sign.is_ascii_graphic() && sign != '`' { sign } else { '?' }).take(100).collect()
}

impl Table {
    /// Reads the table of a Config, which stands alone.
    ///
    /// # Errors
    /// If it is no table, or a rate in it can't be a price.
    pub fn read(bytes: &[u8]) -> Result<Self, Invalid> {
        check_form(bytes)?;
        let entries = entries(bytes).map(|(key, entry)| {
            has_price(&key, entry)?;
            Ok(Entry::new(key.into(), entry.raw().to_vec().into(), None, Source::Config))
        });
        entries.collect::<Result<_, Invalid>>().map(Self::new)
    }

    /// Validates a table and lays it [over the built-in one](Self::over_built_in). Also returns how many entries it had.
    ///
    /// # Errors
    /// As [`Self::read`], or if it would price nothing.
    pub fn load(bytes: &[u8]) -> Result<(Self, usize), Invalid> {
        check_form(bytes)?;
        let (table, mut count, mut has_prices) = (Self::over_built_in(bytes), 0, false);
        for (model, entry) in entries(bytes).filter(|(key, _)| key != RULES) {
            if let Some(member) = entry.members().find(|member| is_negative(member.value, 4)) {
                return Err(Invalid::NoPrice { model, member: String::from_utf8_lossy(&member.key).into() });
            }
            if table.get(&model).is_some_and(|entry| entry.source == Source::Loaded) {
                has_prices |= has_price(&model, entry)?;
            }
            count += 1;
        }
        if has_prices { Ok((table, count)) } else { Err(Invalid::Empty) }
    }

    /// The built-in table with those entries of `file` whose provider is known. Nothing is validated, so that a stricter
    /// version still reads what an earlier one has stored.
    pub fn over_built_in(file: impl Read) -> Self {
        let mut kept = HashMap::new();
        let mut read = |key: String, entry: Json<'_>, provider: &'static Provider| {
            let original = built_in().get(&key).filter(|own| own.provider.is_some_and(|own| own.name == provider.name));
            let members = entry
                .members()
                .filter(|member| *kept.entry(member.key.to_vec()).or_insert_with_key(|key| is_kept(key)));
            let text = merged(members.map(|member| (member.key, member.value)).collect(), original);
            Entry::new(
                original.map_or(key.into(), |original| original.key().into()),
                text,
                Some(provider),
                Source::Loaded,
            )
        };
        let copy = |entry: &'static Entry| {
            Entry::new(entry.key().into(), entry.json().raw().into(), entry.provider, entry.source)
        };
        let mut aliases = Vec::new();
        let mut rules = None;
        let models = streamed(file).filter_map(|(key, text)| {
            let entry = Json::new(&text);
            if key == RULES {
                rules = Some(Box::new(Rules::over_built_in(entry)));
                return None;
            }
            let [named, alias] = entry.pick(["litellm_provider", "alias_of"]);
            if let Some(model) = alias.text() {
                aliases.push((key, text.clone(), model.into_owned()));
                return None;
            }
            let provider =
                provider_of(&key, entry).or_else(|| built_in().get(&key).filter(|_| !named.is_set())?.provider)?;
            Some(read(key, entry, provider))
        });
        let table = Self { entries: built_in().iter().map(copy).collect(), ..Self::default() }.with(models);
        let aliases = aliases
            .into_iter()
            .filter_map(|(key, text, model)| Some(read(key, Json::new(&text), table.get(&model)?.provider?)));
        let aliases: Vec<_> = aliases.collect();
        Self { rules, ..table.with(aliases) }
    }

    /// Replaces the entries of the same keys, and adds the others.
    fn with(mut self, entries: impl IntoIterator<Item = Entry>) -> Self {
        let mut added = Vec::new();
        for entry in entries {
            match self.position(entry.key()) {
                Some(index) => self.entries[index] = entry,
                None => added.push(entry),
            }
        }
        if added.is_empty() { self } else { Self::new(self.entries.into_iter().chain(added).collect()) }
    }
}

pub(super) fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

fn entries(bytes: &[u8]) -> impl Iterator<Item = (String, Json<'_>)> {
    Json::new(without_mark(bytes)).members().filter_map(|member| Some((model_of(&member)?, member.value)))
}

/// The same, without holding the whole file in memory.
fn streamed(mut file: impl Read) -> impl Iterator<Item = (String, Vec<u8>)> {
    let mut buffer = Vec::new();
    let parts = std::iter::from_fn(move || {
        let wanted = buffer.len().max(PART_BYTES) as u64;
        file.by_ref().take(wanted).read_to_end(&mut buffer).ok().filter(|count| *count > 0)?;
        let Some(start) = memchr::memchr(b'{', &buffer) else { return Some(Vec::new()) };
        let (mut found, mut end) = (Vec::new(), start + 1);
        // A number at the very end may go on in the next part.
        for member in Json::new(&buffer[start..]).members().take_while(|member| start + member.span.end < buffer.len())
        {
            found.extend(model_of(&member).map(|key| (key, member.value.raw().to_vec())));
            end = start + member.span.end;
        }
        buffer.splice(..end, *b"{");
        Some(found)
    });
    parts.flatten()
}

fn model_of(Member { key, value, .. }: &Member<'_>) -> Option<String> {
    (value.is_object() && !NO_MODELS.contains(&&**key)).then(|| String::from_utf8_lossy(key).into())
}

fn check_form(bytes: &[u8]) -> Result<(), Invalid> {
    match without_mark(bytes) {
        bytes if bytes.len() > BYTES_MAX => return Err(Invalid::TooLarge),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => return Err(Invalid::Utf16),
        bytes if !Json::new(bytes).is_object() => return Err(Invalid::NoObject),
        bytes => json::check(bytes)?,
    }
    entries(bytes).enumerate().try_for_each(|(index, (key, entry))| {
        if key.len() > KEY_BYTES_MAX || entry.raw().len() > ENTRY_BYTES_MAX {
            return Err(Invalid::EntryTooLarge(key.chars().take(100).collect()));
        }
        if index < ENTRIES_MAX { Ok(()) } else { Err(Invalid::TooLarge) }
    })
}

fn has_price(model: &str, entry: Json<'_>) -> Result<bool, Invalid> {
    let price = Price::read(entry).map_err(|member| Invalid::NoPrice { model: model.to_owned(), member })?;
    Ok(price.is_some())
}

/// Whether it has a number below 0 within so many levels.
fn is_negative(value: Json<'_>, depth: u8) -> bool {
    match value.raw().first() {
        Some(b'-') => value.number() < Some(0.0),
        Some(b'[' | b'{') if depth > 0 => {
            value.items().chain(value.members().map(|member| member.value)).any(|inner| is_negative(inner, depth - 1))
        }
        _ => false,
    }
}

/// Whether the gateway reads such a member. The first pattern that matches decides.
fn is_kept(key: &[u8]) -> bool {
    let key = String::from_utf8_lossy(key);
    let found = MEMBERS.lines().find(|pattern| catalog::matches(pattern.trim_start_matches('!'), &key));
    found.is_some_and(|pattern| !pattern.starts_with('!')) && !key.contains(['"', '\\'])
}

/// The text of a loaded entry. It inherits the members that it lacks, but a price only as a whole. If nothing differs, it
/// shares the built-in text.
fn merged<'a>(mut members: BTreeMap<Cow<'a, [u8]>, Json<'a>>, original: Option<&'static Entry>) -> Cow<'static, [u8]> {
    let Some(original) = original else { return object(members).into() };
    let original = if members.contains_key(&b"alias_of"[..]) { original } else { built_in().resolve(original) }.json();
    let has_price = members.keys().any(|key| is_about_price(key));
    let (mut count, mut differs) = (0, false);
    for member in original.members() {
        count += 1;
        match members.get(&*member.key) {
            Some(value) => differs |= !is_same(*value, member.value),
            None if has_price && is_about_price(&member.key) => differs = true,
            None => drop(members.insert(member.key, member.value)),
        }
    }
    if differs || count != members.len() { object(members).into() } else { original.raw().into() }
}
