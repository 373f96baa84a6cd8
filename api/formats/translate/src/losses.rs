//! Keeps account of what a translation can't carry. Readers and writers go on after a fault, and the first one is reported.

use octelium_llm::json::Json;

use crate::{
    Refused, Unsupported,
    capabilities::Capabilities,
    out::{Text, is_filled},
};

/// The names go into a header and into the access record.
const NAMES_MAX: usize = 32;
const NAME_CHARACTERS_MAX: usize = 48;

/// Members in which some API or client has what the model is to read.
const CONTENT: [&str; 12] = [
    "audio",
    "attachments",
    "experimental_attachments",
    "files",
    "file_id",
    "file_ids",
    "file_url",
    "image",
    "images",
    "image_url",
    "tool_calls",
    "tools",
];

pub struct Losses {
    /// Tells readers which media would be lost.
    pub capabilities: Capabilities,
    unsupported: Unsupported,
    dropped: Vec<String>,
    refused: Option<Refused>,
}

/// A name may be the caller's own.
fn printable(name: &str) -> String {
    let safe = |sign: char| if sign.is_ascii_alphanumeric() || matches!(sign, '.' | '-') { sign } else { '_' };
    if name.is_empty() { "_".into() } else { name.chars().take(NAME_CHARACTERS_MAX).map(safe).collect() }
}

/// Adds a name to those of what was left out, unless it is there or they are too many. It is made fit for a header.
pub fn note_dropped(dropped: &mut Vec<String>, name: &str) {
    if dropped.len() < NAMES_MAX {
        let name = printable(name);
        if !dropped.contains(&name) {
            dropped.push(name);
        }
    }
}

impl Losses {
    pub fn new(unsupported: Unsupported) -> Self {
        Self { capabilities: Capabilities::default(), unsupported, dropped: Vec::new(), refused: None }
    }

    /// Something is left out without which the response is still what was asked for.
    pub fn hint(&mut self, name: &str) {
        self.leave_out(name, self.unsupported == Unsupported::Refuse);
    }

    /// The same if `value` is there.
    pub fn hint_if(&mut self, name: &str, value: Json<'_>) {
        if is_filled(value) {
            self.hint(name);
        }
    }

    /// A parameter is left out that the caller relies on.
    pub fn parameter(&mut self, name: &str) {
        self.leave_out(name, matches!(self.unsupported, Unsupported::Auto | Unsupported::Refuse));
    }

    /// The same where the model has other values for it.
    pub fn other_value(&mut self, name: &str, values: &str) {
        if matches!(self.unsupported, Unsupported::Auto | Unsupported::Refuse) {
            self.invalid(name, &format!("must be {values} for this model"));
        }
        self.parameter(name);
    }

    /// The route needs another kind of model.
    pub fn other_model(&mut self, kind: &str) {
        self.invalid("model", &format!("must be {kind}; if it is one, set its target's `baseModel`"));
    }

    /// Content is left out, or a setting that protects it.
    pub fn essential(&mut self, name: &str) {
        self.leave_out(name, self.unsupported != Unsupported::Drop);
    }

    /// An image is given by its URL to a provider that fetches none. Nor does the gateway.
    pub fn link(&mut self) {
        if self.unsupported != Unsupported::Drop {
            self.invalid("image_url", "isn't fetched for this model; send the image itself, in Base64");
        }
        self.essential("image_url");
    }

    fn leave_out(&mut self, name: &str, is_refused: bool) {
        if is_refused {
            self.invalid(name, "can't be translated for this model; leave it out, or use another model");
        } else {
            note_dropped(&mut self.dropped, name);
        }
    }

    /// The request is refused, whatever `unsupported` says.
    pub fn invalid(&mut self, name: &str, reason: &str) {
        self.refused.get_or_insert_with(|| {
            let param = printable(name);
            Refused { message: format!("`{param}` {reason}"), param }
        });
    }

    /// The members of a part of the conversation. Any other member is essential, unless it is among the `idle` ones, which say
    /// nothing to a model, or is switched off.
    pub fn members<'a, const N: usize>(&mut self, object: Json<'a>, names: [&str; N], idle: &[&str]) -> [Json<'a>; N] {
        pick(object, names, |name, value| match name {
            _ if idle.contains(&name) || matches!(value.raw(), b"false" | b"\"\"") => {}
            "cache_control" => self.hint(name),
            _ => self.essential(name),
        })
    }

    /// The same for a message or a part of one, in which applications also keep their own notes, such as a `timestamp`.
    pub fn annotated<'a, const N: usize>(
        &mut self,
        object: Json<'a>,
        names: [&str; N],
        idle: &[&str],
    ) -> [Json<'a>; N] {
        pick(object, names, |name, value| match name {
            _ if idle.contains(&name) || matches!(value.raw(), b"false" | b"\"\"") => {}
            _ if CONTENT.contains(&name) => self.essential(name),
            "parts" | "text" if !object.get("content").is_set() => self.essential(name),
            _ => self.setting(name, value),
        })
    }

    /// A setting is left out, which is a hint unless it protects.
    pub fn setting(&mut self, name: &str, value: Json<'_>) {
        if octelium_llm::filter::restricts(name, value) { self.essential(name) } else { self.hint(name) }
    }

    /// The members of an object of settings. Any other is [left out](Self::setting).
    pub fn settings<'a, const N: usize>(&mut self, object: Json<'a>, names: [&str; N]) -> [Json<'a>; N] {
        pick(object, names, |name, value| self.setting(name, value))
    }

    /// The text of a member that must be a string, if it is there.
    pub fn text<'a>(&mut self, name: &str, value: Json<'a>) -> Text<'a> {
        if value.is_set() && value.escaped().is_none() {
            self.invalid(name, "must be a string");
        }
        value.escaped().unwrap_or_default()
    }

    /// The items of a member that must be a list of objects, if it is there.
    pub fn objects<'a>(&mut self, name: &str, value: Json<'a>, mut read: impl FnMut(&mut Self, Json<'a>)) {
        let mut is_valid = value.is_array() || !value.is_set();
        for item in value.items() {
            is_valid &= item.is_object();
            read(self, item);
            // A refused request needn't be read to its end.
            if self.refused.is_some() {
                break;
            }
        }
        if !is_valid {
            self.refused = None;
            self.invalid(name, "must be a list of objects");
        }
    }

    /// What was dropped.
    pub fn finish(self) -> Result<Vec<String>, Refused> {
        self.refused.map_or(Ok(self.dropped), Err)
    }
}

/// The members of these names. `other` gets the rest, as far as they say anything.
pub fn pick<'a, const N: usize>(
    object: Json<'a>,
    names: [&str; N],
    mut other: impl FnMut(&str, Json<'a>),
) -> [Json<'a>; N] {
    let mut found = [Json::default(); N];
    for member in object.members() {
        match names.iter().position(|name| name.as_bytes() == &*member.key) {
            Some(index) => found[index] = member.value,
            None if is_filled(member.value) => other(&String::from_utf8_lossy(&member.key), member.value),
            None => {}
        }
    }
    found
}
