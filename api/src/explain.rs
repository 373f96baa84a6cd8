//! Explains a member of a resource: its type, its comment in the `.proto` files, and whether this version supports it.

use std::{collections::HashMap, sync::OnceLock};

use prost_reflect::{EnumDescriptor, EnumValueDescriptor, FieldDescriptor, Kind as Type, MessageDescriptor};

use crate::{
    Kind,
    control::PolicyTest,
    descriptor,
    manifest::POLICY_TEST,
    suggest::did_you_mean,
    validate::{not_served, value_not_served},
};

/// `full.name<tab>comment`, generated from the `.proto` files.
static DOCS: &str = include_str!("../generated/docs.txt");

/// The explanation of a member of a resource, or of a kind as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explanation {
    /// The name of the kind that it belongs to.
    pub kind: &'static str,
    /// The path with the kind, e.g. `Service.spec.config.http`.
    pub path: String,
    /// The type, as in [`Member::type`]. A kind is an `object`.
    pub r#type: String,
    /// Its comment; empty if it has none.
    pub text: String,
    /// The members of its `oneof`, itself included; empty if it has no alternatives.
    pub one_of: Vec<String>,
    /// Why this version refuses it, if it does.
    pub unsupported: Option<String>,
    /// The values of an enum.
    pub values: Vec<EnumValue>,
    /// Its members, in declared order.
    pub members: Vec<Member>,
}

/// A member of what is explained.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// As written in a manifest.
    pub name: String,
    /// For example `string`, `list of object`, `map of string`, `Duration`.
    pub r#type: String,
    /// The first sentence of its comment.
    pub text: String,
    /// The members of its `oneof`, itself included; empty if it has no alternatives.
    pub one_of: Vec<String>,
    /// Why this version refuses it, if it does.
    pub unsupported: Option<String>,
    /// Whether it has members to explain. False for a recursive type, whose members were explained above.
    pub has_members: bool,
}

/// A value of an enum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnumValue {
    /// As written in a manifest.
    pub name: String,
    /// Its comment.
    pub text: String,
    /// Why this version refuses it, if it does.
    pub unsupported: Option<String>,
}

/// Explains `path`: a kind and members after it, e.g. `Service.spec.config`. Indexes are ignored: `rules[0]` is `rules`.
///
/// # Errors
/// A sentence, if there is no such kind or member.
pub fn explain(path: &str) -> Result<Explanation, String> {
    let mut steps = path.split('.');
    let name = steps.next().unwrap_or_default();
    let mut cursor = match name.parse::<Kind>() {
        Ok(kind) => Cursor::new(kind.name(), kind.descriptor()),
        Err(()) if name == POLICY_TEST => Cursor::new(POLICY_TEST, descriptor::message::<PolicyTest>()),
        Err(()) => {
            let hint = did_you_mean(name, Kind::ALL.iter().map(|kind| kind.name()));
            return Err(format!("there is no kind `{}`{hint}", name.escape_debug()));
        }
    };
    steps.try_for_each(|step| cursor.enter(step))?;
    Ok(cursor.explanation())
}

/// A position on the way along a path.
struct Cursor {
    kind: &'static str,
    path: String,
    /// The current member; `None` at the kind itself.
    field: Option<FieldDescriptor>,
    /// The types of the members on the path that have members. The last one belongs to the current member, if that has any.
    messages: Vec<MessageDescriptor>,
    /// Whether the current member has members.
    has_members: bool,
    /// Why this version refuses the current member or one above it.
    unsupported: Option<String>,
}

impl Cursor {
    fn new(kind: &'static str, descriptor: MessageDescriptor) -> Self {
        let (path, messages) = (kind.to_owned(), vec![descriptor]);
        Self { kind, path, field: None, messages, has_members: true, unsupported: None }
    }

    fn enter(&mut self, step: &str) -> Result<(), String> {
        // Paths in error messages have indexes.
        let name = step.split('[').next().unwrap_or_default();
        let Some(message) = self.messages.last().filter(|_| self.has_members) else {
            return Err(format!("{} has no members", self.path));
        };
        let Some(field) = message.get_field_by_name(name) else {
            let known: Vec<_> = message.fields().collect();
            let hint = did_you_mean(name, known.iter().map(FieldDescriptor::name));
            return Err(format!("{} has no member `{}`{hint}", self.path, name.escape_debug()));
        };
        self.path = format!("{}.{name}", self.path);
        if self.is_written() && self.unsupported.is_none() {
            self.unsupported = not_served(&field);
        }
        let inside = nested_message(&field);
        self.has_members = inside.is_some();
        self.messages.extend(inside);
        self.field = Some(field);
        Ok(())
    }

    /// Whether callers set this member. Only such members can be unsupported: the server sets the others.
    fn is_written(&self) -> bool {
        matches!(self.path.split('.').nth(1), Some("spec" | "data")) && self.path.matches('.').count() > 1
    }

    fn explanation(self) -> Explanation {
        let message = self.messages.last().filter(|_| self.has_members);
        let members = message.iter().flat_map(|message| message.fields()).map(|field| self.member(&field)).collect();
        let values = match self.field.as_ref().map(value_type) {
            Some(Type::Enum(choices)) => enum_values(&choices),
            _ => Vec::new(),
        };
        Explanation {
            kind: self.kind,
            r#type: self.field.as_ref().map_or_else(|| "object".to_owned(), type_of),
            text: self.field.as_ref().map_or_else(|| text(self.messages[0].full_name()), text_of).to_owned(),
            one_of: self.field.as_ref().map(alternatives).unwrap_or_default(),
            unsupported: self.unsupported,
            values,
            members,
            path: self.path,
        }
    }

    fn member(&self, field: &FieldDescriptor) -> Member {
        let is_written = matches!(self.path.split('.').nth(1), Some("spec" | "data"));
        let own = || is_written.then(|| not_served(field)).flatten();
        Member {
            name: field.name().to_owned(),
            r#type: type_of(field),
            text: first_sentence(text_of(field)).to_owned(),
            one_of: alternatives(field),
            unsupported: self.unsupported.clone().or_else(own),
            has_members: nested_message(field).is_some_and(|inside| !self.messages.contains(&inside)),
        }
    }
}

/// The full name and the comment of each declaration that has one.
pub fn comments() -> impl Iterator<Item = (&'static str, &'static str)> {
    DOCS.lines().filter_map(|line| line.split_once('\t'))
}

/// The comment of the declaration with this name.
fn text(full_name: &str) -> &'static str {
    static TABLE: OnceLock<HashMap<&str, &str>> = OnceLock::new();
    let table = TABLE.get_or_init(|| comments().collect());
    table.get(full_name).copied().unwrap_or_default()
}

/// The comment of a field, or else of its type.
fn text_of(field: &FieldDescriptor) -> &'static str {
    match (text(field.full_name()), value_type(field)) {
        ("", Type::Message(message)) => text(message.full_name()),
        ("", Type::Enum(choices)) => text(choices.full_name()),
        (text, _) => text,
    }
}

/// The first sentence of `text`.
fn first_sentence(text: &str) -> &str {
    let mut ends = text.match_indices(". ").map(|(index, _)| index + 1);
    // The full stop of `e.g.` ends no sentence.
    let end = ends.find(|end| !text[..*end].ends_with("e.g.") && !text[..*end].ends_with("i.e."));
    &text[..end.unwrap_or(text.len())]
}

/// The type of a list's or map's values, or of the field itself.
fn value_type(field: &FieldDescriptor) -> Type {
    match field.kind() {
        Type::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
        kind => kind,
    }
}

/// The message type of a field, if its members are written inside the field.
fn nested_message(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    match value_type(field) {
        Type::Message(message) if message.full_name().starts_with("octelium.") => Some(message),
        _ => None,
    }
}

fn type_of(field: &FieldDescriptor) -> String {
    let value = match value_type(field) {
        Type::Bool => "boolean",
        Type::String => "string",
        Type::Bytes => "bytes (base64)",
        Type::Double | Type::Float => "number",
        Type::Enum(_) => "enum",
        Type::Message(message) => match message.full_name() {
            "google.protobuf.Timestamp" => "time (RFC 3339)",
            "google.protobuf.ListValue" => "list of string",
            "google.protobuf.Struct" => "object (free-form)",
            // A nested message is used in one place only, so its name says nothing.
            _ if message.parent_message().is_some() => "object",
            _ => return of(field, message.name()),
        },
        _ => "integer",
    };
    of(field, value)
}

fn of(field: &FieldDescriptor, value: &str) -> String {
    match (field.is_list(), field.is_map()) {
        (true, _) => format!("list of {value}"),
        (_, true) => format!("map of {value}"),
        _ => value.to_owned(),
    }
}

/// The members of the field's `oneof`, itself included; empty if it has no alternatives.
pub fn alternatives(field: &FieldDescriptor) -> Vec<String> {
    let Some(one_of) = field.containing_oneof() else { return Vec::new() };
    // A `oneof` with one member has no alternatives. Protocol Buffers also declare one for each `optional` field.
    let names: Vec<_> = one_of.fields().map(|field| field.name().to_owned()).collect();
    if names.len() > 1 { names } else { Vec::new() }
}

/// The values of an enum, without those that only mean "not set".
fn enum_values(choices: &EnumDescriptor) -> Vec<EnumValue> {
    // The event PRICE_UNKNOWN is a real value.
    let is_unset = |value: &EnumValueDescriptor| {
        value.number() == 0 && (value.name().ends_with("UNSET") || value.name().contains("UNKNOWN"))
    };
    let values = choices.values().filter(|value| !is_unset(value)).map(|value| EnumValue {
        name: descriptor::value_name(&value).to_owned(),
        text: text(&format!("{}.{}", choices.full_name(), value.name())).to_owned(),
        unsupported: value_not_served(choices, value.number()),
    });
    values.collect()
}

#[cfg(test)]
mod tests;
