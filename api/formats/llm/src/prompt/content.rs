//! Finds the texts and media in messages. The four protocols name them differently, but never with the same name for
//! different things, so one walk serves all.

use std::borrow::Cow;

use crate::json::{Json, repeated, weigh_characters};

/// What lies deeper counts as one text. A level may read the bytes below it once more.
const DEPTH_MAX: usize = 8;
/// A larger `source` has its data in it.
const FILE_SOURCE_BYTES_MAX: usize = 2048;
const TEXTS_MAX: usize = 1 << 18;

/// The APIs that are the exception, and give some names a meaning of their own.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Vocabulary {
    #[default]
    Common,
    Cohere,
    Interactions,
}

/// What some servers of Chat refuse in a message.
#[derive(Debug, Clone, Copy, Default)]
pub struct Unusual {
    /// The role `developer`.
    pub role: bool,
    /// An empty list of `tool_calls`.
    pub empty_calls: bool,
    /// Any member beyond content, calls and results.
    pub member: bool,
}

#[derive(Default)]
pub(super) struct Content<'a> {
    pub vocabulary: Vocabulary,
    /// The texts, if they are wanted.
    pub texts: Option<Vec<Cow<'a, str>>>,
    /// Those whose ends are known, in the order of the body.
    pub long_strings: Vec<&'a [u8]>,
    text_count: usize,
    /// A quarter of a token for an ASCII character, and half of one for any other.
    quarters: u64,
    pub images: u64,
    pub image_bytes: usize,
    pub has_audio: bool,
    pub has_references: bool,
    pub unusual: Unusual,
    /// Tools that messages add: one definition, or a list of them.
    pub tools: Vec<Json<'a>>,
    pub unbounded: Option<&'static str>,
    pub unsized_input: Option<&'static str>,
}

impl<'a> Content<'a> {
    pub fn new(texts: Option<Vec<Cow<'a, str>>>) -> Self {
        Self { texts, ..Self::default() }
    }

    pub fn tokens(&self) -> u64 {
        self.quarters.div_ceil(4)
    }

    pub fn has_too_many_texts(&self) -> bool {
        self.text_count > TEXTS_MAX
    }

    pub fn lacks_bound(&mut self, part: &'static str) {
        self.unbounded.get_or_insert(part);
    }

    pub fn lacks_size(&mut self, part: &'static str) {
        self.unsized_input.get_or_insert(part);
    }

    /// Counts text for the estimate.
    pub fn count(&mut self, text: &[u8]) {
        self.quarters += weigh_characters(text);
    }

    /// Adds a message, a part or a text.
    pub fn add(&mut self, value: Json<'a>) {
        self.walk(value, 0);
    }

    /// Adds the value that `rest` begins with, and returns its length.
    pub fn walk(&mut self, rest: Json<'a>, depth: usize) -> Option<usize> {
        let first = *rest.raw().first()?;
        if matches!(first, b'{' | b'[') && depth < DEPTH_MAX {
            return rest.walk(|key, inner| {
                // These hold most of a prompt, and need no look at their value as a whole.
                if first == b'[' || matches!(&*key, b"content" | b"parts" | b"text" | b"output") {
                    return self.walk(inner, depth + 1);
                }
                let value = self.alone(inner)?;
                self.member(rest, &key, value, depth + 1);
                Some(value.raw().len())
            });
        }
        let value = self.alone(rest)?;
        match first {
            b'"' => self.text(value),
            b'{' | b'[' => {
                self.has_references = true;
                self.text(value);
            }
            b'0'..=b'9' => self.quarters += 4,
            _ => {}
        }
        Some(value.raw().len())
    }

    /// Adds every string in the caller's own JSON, whatever its key.
    pub fn strings(&mut self, value: Json<'a>, depth: usize) {
        if depth >= DEPTH_MAX || !value.is_object() && !value.is_array() {
            return self.text(value);
        }
        for inner in value.items().chain(value.members().map(|member| member.value)) {
            self.strings(inner, depth + 1);
        }
    }

    /// Adds a member that means something else in this [`Vocabulary`], and returns whether it does.
    fn own_member(&mut self, object: Json<'a>, key: &[u8], value: Json<'a>, depth: usize) -> bool {
        use Vocabulary::{Cohere, Interactions};
        match (self.vocabulary, key) {
            (Cohere, b"document" | b"tool_output" | b"outputs" | b"parameters") => self.strings(value, depth),
            (Interactions, b"data" | b"uri") => match object.get("type").text().as_deref() {
                // A URI may lead to anything, whatever the caller calls it.
                Some("image") if key == b"uri" => {
                    self.image(value);
                    self.lacks_size("a file");
                }
                Some("image") => self.image(value),
                Some("audio") => self.audio(),
                Some("document" | "video") => self.lacks_size("a document or video"),
                _ => {
                    self.lacks_size("content of an unknown type");
                    self.strings(value, depth);
                }
            },
            (Interactions, b"result") if value.is_object() => self.strings(value, depth),
            (Interactions, b"result") => {
                // A search for tools has their definitions as its result.
                for item in repeated(value) {
                    match item.get("type").text().as_deref() {
                        Some("function") => self.tools.push(item),
                        Some(_) => _ = self.walk(item, depth + 1),
                        None => self.strings(item, depth + 1),
                    }
                }
            }
            (Interactions, b"added_tools" | b"addedTools") => self.tools.push(value),
            (Interactions, b"mime_type" | b"resolution") => {}
            _ => return false,
        }
        true
    }

    /// The value that `rest` begins with.
    fn alone(&self, rest: Json<'a>) -> Option<Json<'a>> {
        let known = self.long_strings.binary_search_by_key(&rest.raw().as_ptr(), |string| string.as_ptr());
        known.map_or_else(|_| rest.alone(), |index| Some(Json::new(self.long_strings[index])))
    }

    fn member(&mut self, object: Json<'a>, key: &[u8], value: Json<'a>, depth: usize) {
        let is_image = |kind: Json<'_>| kind.text().is_some_and(|kind| kind.starts_with("image"));
        self.has_references |= value.is_set()
            && match key {
                b"file" | b"file_id" | b"audio" => true,
                b"fileData" | b"file_data" => value.is_object(),
                b"source" => value.raw().len() <= FILE_SOURCE_BYTES_MAX && value.get("file_id").is_set(),
                key => key.starts_with(b"encrypted_"),
            };
        match key {
            _ if depth != 1 => {}
            b"role" => self.unusual.role |= value.raw() == b"\"developer\"",
            b"tool_calls" => {
                self.unusual.empty_calls |= value.raw().get(1..).is_some_and(|rest| rest.trim_ascii_start() == b"]")
            }
            key => self.unusual.member |= key != b"tool_call_id",
        }
        match key {
            _ if !value.is_set() => {}
            _ if self.vocabulary != Vocabulary::Common && self.own_member(object, key, value, depth) => {}
            b"type" if value.text().as_deref() == Some("item_reference") => self.lacks_size("an item by reference"),
            b"type" | b"role" | b"id" | b"call_id" | b"tool_call_id" | b"tool_use_id" | b"toolUseId" | b"status"
            | b"index" | b"detail" | b"cache_control" | b"cachePoint" | b"signature" | b"thoughtSignature"
            | b"thought_signature" | b"encrypted_content" => {}
            b"image_url" | b"image" => self.image(value),
            b"source" | b"result" if is_image(object.get("type")) => self.image(value),
            b"source" if value.is_object() => {
                self.lacks_size("a document");
                if value.get("type").text().as_deref().is_some_and(|kind| matches!(kind, "text" | "content")) {
                    self.walk(value, depth);
                }
            }
            b"inlineData" | b"inline_data" => match value.pick(["mimeType", "mime_type"]) {
                [kind, other] | [other, kind] if is_image(kind) && !other.is_set() => self.image(value),
                kinds if kinds.iter().any(|kind| kind.raw().starts_with(b"\"audio")) => self.audio(),
                _ => self.lacks_size("a document or video"),
            },
            b"input_audio" | b"audio_url" | b"audio" => self.audio(),
            b"file" | b"file_id" | b"file_url" | b"file_data" | b"fileData" => self.lacks_size("a file"),
            b"document" | b"video" | b"video_url" => self.lacks_size("a document or video"),
            b"tools" | b"definition" => self.tools.push(value),
            // Arguments and results of tools are the caller's own JSON, whose keys mean nothing here.
            b"input" | b"args" | b"arguments" | b"response" | b"json" => self.text(value),
            _ => _ = self.walk(value, depth),
        }
    }

    pub fn image(&mut self, value: Json<'_>) {
        self.images += 1;
        self.image_bytes += value.raw().len();
    }

    fn audio(&mut self) {
        self.has_audio = true;
        self.lacks_size("sound");
    }

    /// A string, or any other value as its JSON.
    fn text(&mut self, value: Json<'a>) {
        self.text_count += 1;
        self.count(value.escaped().unwrap_or(value.raw()));
        if let Some(texts) = &mut self.texts {
            texts.push(value.text().unwrap_or_else(|| String::from_utf8_lossy(value.raw())));
        }
    }
}
