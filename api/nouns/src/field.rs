//! One setting of a noun, and the values that somebody has entered.

use std::{collections::BTreeMap, fmt};

use octelium_api::{Kind, level::Level, suggest::did_you_mean};
use serde_json::{Value, json};

use crate::{Draft, Error, json};

/// The most values of a list, which bounds the work of comparing them.
const VALUES_MAX: usize = 1_000;

type Reader = fn(&Draft, &Field) -> Option<Vec<String>>;
type Writer = fn(&mut Draft, &Field, &[String]) -> Result<(), Error>;

pub(crate) const DESCRIPTION: Field =
    Field::new("description", "Description", "TEXT", "What it is for").at("metadata.description").rare();

pub(crate) const POLICIES: Field = Field::new("policy", "Policies", "POLICY", "The Policies that are attached to it")
    .of(Type::Name(Kind::Policy))
    .at("spec.authorization.policies")
    .list()
    .rare();

/// A flag of `create` and `set`, and an input of a form.
#[derive(Debug, Clone, Copy)]
pub struct Field {
    /// The flag without its hyphens.
    pub name: &'static str,
    /// What a form calls it.
    pub label: &'static str,
    /// The shape of a value, such as `PROVIDER/MODEL`.
    pub value_name: &'static str,
    /// Sentences that name no flags, without the last full stop.
    pub help: &'static str,
    /// What its values are.
    pub r#type: Type,
    /// Whether it takes several.
    pub is_list: bool,
    /// Whether commas may separate them.
    pub has_commas: bool,
    /// Whether it needs one.
    pub is_required: bool,
    /// Whether a form may fold it away.
    pub is_rare: bool,
    /// Whether a form offers it only at creation.
    pub is_fixed: bool,
    /// For a flag that a new one has unless it is turned off, the level that the cluster needs for that.
    pub default_since: Option<Level>,
    /// The fields that can't be given with it.
    pub conflicts: &'static [&'static str],
    /// Where it is stored, from the root of the resource or of the Service's item.
    pub(crate) path: &'static str,
    /// What ends the name of the Secret or Config that is made for it.
    pub(crate) suffix: &'static str,
    pub(crate) read: Reader,
    pub(crate) write: Writer,
}

/// What the values of a field are. Each is written as text.
#[derive(Debug, Clone, Copy)]
pub enum Type {
    /// Any other text.
    Text,
    /// `true`, or no value.
    Flag,
    /// One of these words.
    Choice(fn() -> Vec<String>),
    /// The name of a resource.
    Name(Kind),
    /// The name of a team.
    Team,
    /// The name of a model, which may end with `*`.
    Model,
    /// `PROVIDER/MODEL`
    Target,
    /// US dollars for a period, like `20/day`.
    Amount,
    /// A duration from now on, like `90d`. It reads as empty.
    Span,
    /// A date, or a time of RFC 3339.
    Time,
    /// `NAME=URL`, for an item of the noun with this name.
    Parts(&'static str),
    /// The name of a Secret or Config. Its content can be [uploaded](Input::upload) instead.
    Data(Kind),
}

impl Field {
    pub(crate) const fn new(
        name: &'static str,
        label: &'static str,
        value_name: &'static str,
        help: &'static str,
    ) -> Self {
        Self {
            name,
            label,
            value_name,
            help,
            r#type: Type::Text,
            is_list: false,
            has_commas: false,
            is_required: false,
            is_rare: false,
            is_fixed: false,
            default_since: None,
            conflicts: &[],
            path: "",
            suffix: "",
            read,
            write,
        }
    }

    pub(crate) const fn flag(name: &'static str, label: &'static str, help: &'static str) -> Self {
        Self::new(name, label, "", help).of(Type::Flag)
    }

    pub(crate) const fn data(self, kind: Kind, suffix: &'static str) -> Self {
        Self { suffix, ..self.of(Type::Data(kind)) }
    }

    pub(crate) const fn of(self, r#type: Type) -> Self {
        Self { r#type, ..self }
    }

    pub(crate) const fn at(self, path: &'static str) -> Self {
        Self { path, ..self }
    }

    pub(crate) const fn list(self) -> Self {
        Self { has_commas: true, ..self.repeated() }
    }

    /// A list whose values may contain commas.
    pub(crate) const fn repeated(self) -> Self {
        Self { is_list: true, ..self }
    }

    pub(crate) const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    pub(crate) const fn rare(self) -> Self {
        Self { is_rare: true, ..self }
    }

    pub(crate) const fn fixed(self) -> Self {
        Self { is_fixed: true, ..self }
    }

    pub(crate) const fn on_by_default(self, since: Level) -> Self {
        Self { default_since: Some(since), ..self }
    }

    pub(crate) const fn excludes(self, conflicts: &'static [&'static str]) -> Self {
        Self { conflicts, ..self }
    }

    pub(crate) const fn reads(self, read: Reader) -> Self {
        Self { read, ..self }
    }

    pub(crate) const fn writes(self, write: Writer) -> Self {
        Self { write, ..self }
    }

    /// The noun's `finish` writes it, together with others.
    pub(crate) const fn joint(self) -> Self {
        self.writes(|_, _, _| Ok(()))
    }

    pub(crate) fn invalid(&self, message: impl Into<String>) -> Error {
        Error::invalid(self.name, message)
    }

    /// Splits `NAME=VALUE`.
    pub(crate) fn pair<'t>(&self, text: &'t str) -> Result<(&'t str, &'t str), Error> {
        let pair = text.split_once('=').filter(|(name, value)| !name.is_empty() && !value.is_empty());
        pair.ok_or_else(|| self.invalid(format!("expected {}", self.value_name)))
    }

    /// The values as they would be read back, each once.
    ///
    /// # Errors
    /// If they are too many, or one doesn't fit the type.
    pub fn normalized(&self, values: &[String]) -> Result<Vec<String>, Error> {
        let values_max = if self.is_list { VALUES_MAX } else { 1 };
        if values.len() > values_max {
            return Err(self.invalid(format!("expected at most {values_max}")));
        }

        let mut all = Vec::new();
        for value in values {
            let value = match self.r#type {
                // It is usually a variable of the shell that has no value.
                _ if value.is_empty() => return Err(self.invalid("a value is empty")),
                Type::Flag if value == "false" => continue,
                Type::Flag if value != "true" => return Err(self.invalid("expected `true` or `false`")),
                Type::Choice(choices) => self.choice(word(value), &choices())?,
                Type::Name(Kind::Service) => short_service(value),
                _ => value.clone(),
            };
            if !all.contains(&value) {
                all.push(value);
            }
        }
        Ok(all)
    }

    fn choice(&self, word: String, choices: &[String]) -> Result<String, Error> {
        if choices.contains(&word) {
            return Ok(word);
        }
        Err(self.invalid(match did_you_mean(&word, choices.iter().map(String::as_str)) {
            hint if hint.is_empty() => format!("expected one of {}", choices.join(", ")),
            hint => format!("`{word}` is unknown{hint}"),
        }))
    }
}

/// An enumeration's value as people type it.
pub(crate) fn word(value: &str) -> String {
    value.to_ascii_lowercase().replace('_', "-")
}

pub(crate) fn words(values: &[&str]) -> Vec<String> {
    values.iter().copied().map(word).collect()
}

pub(crate) fn short_service(name: &str) -> String {
    name.strip_suffix(".default").unwrap_or(name).to_owned()
}

/// Reads a field that is stored as it is typed.
pub(crate) fn read(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let shown = |text: String| match field.r#type {
        Type::Choice(_) => word(&text),
        Type::Name(Kind::Service) => short_service(&text),
        _ => text,
    };
    Some(json::texts(draft.at(field.path)).into_iter().map(shown).collect())
}

/// Writes such a field.
pub(crate) fn write(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let stored = |text: &String| match field.r#type {
        Type::Flag => json!(true),
        Type::Choice(_) => json!(text.to_ascii_uppercase().replace('-', "_")),
        _ => json!(text),
    };
    put(draft, field, values.iter().map(stored).collect());
    Ok(())
}

/// Reads a flag that stands for a block, which may be empty.
pub(crate) fn read_block(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    Some(json::texts(&json!(draft.at(field.path).is_object())))
}

/// Writes such a flag. A block that is there keeps its settings.
pub(crate) fn write_block(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    if values.is_empty() {
        draft.put(field.path, Value::Null);
    } else if draft.at(field.path).is_null() {
        draft.put(field.path, json!({}));
    }
    Ok(())
}

pub(crate) fn write_lowercase(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    write(draft, field, &Vec::from_iter(values.iter().map(|value| value.to_lowercase())))
}

pub(crate) fn write_numbers(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let numbers: Result<Vec<_>, _> = values.iter().map(|text| text.parse::<u32>().map(Value::from)).collect();
    put(draft, field, numbers.map_err(|_| field.invalid("expected a whole number"))?);
    Ok(())
}

/// Writes a list that allows everything when it is empty.
pub(crate) fn write_limit(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    if values.is_empty() && !draft.at(field.path).is_null() {
        draft.lift(field.name, format!("an empty list allows every {}", field.name));
    }
    write(draft, field, values)
}

fn put(draft: &mut Draft, field: &Field, mut values: Vec<Value>) {
    draft.put(field.path, if field.is_list { values.into() } else { values.pop().unwrap_or_default() });
}

/// The fields that are to change.
#[derive(Clone, Default)]
pub struct Input {
    pub(crate) values: BTreeMap<&'static str, Vec<String>>,
    pub(crate) uploads: BTreeMap<&'static str, Vec<u8>>,
}

/// Uploads may be secret.
impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Input").field("values", &self.values).finish_non_exhaustive()
    }
}

impl Input {
    /// Replaces the values of a field. No values remove it.
    pub fn set(&mut self, field: &'static str, values: Vec<String>) {
        self.values.insert(field, values);
    }

    /// Gives a field of the type [`Type::Data`] a Secret or Config with this content.
    pub fn upload(&mut self, field: &'static str, content: Vec<u8>) {
        self.uploads.insert(field, content);
    }

    /// Leaves a field as it is stored, and returns the values that it was to get.
    pub fn take(&mut self, field: &str) -> Option<Vec<String>> {
        self.values.remove(field)
    }

    /// Whether a field is to change.
    pub fn changes(&self, field: &str) -> bool {
        self.values.contains_key(field)
    }

    /// The new values of a field.
    pub fn list(&self, field: &str) -> &[String] {
        self.values.get(field).map_or(&[], Vec::as_slice)
    }

    /// The first of them.
    pub fn one(&self, field: &str) -> Option<&str> {
        self.list(field).first().map(String::as_str)
    }

    /// Whether there is any.
    pub fn has(&self, field: &str) -> bool {
        self.one(field).is_some()
    }

    /// Whether a field gets a value or an upload.
    pub fn fills(&self, field: &str) -> bool {
        self.has(field) || self.uploads.contains_key(field)
    }

    /// Whether nothing is to change.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.uploads.is_empty()
    }
}
