//! Reads the conversation of a request of `generateContent`.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use octelium_llm::json::{Json, repeated};

use super::{spelling::pick, thought_signature};
use crate::{
    arena::Arena,
    losses::Losses,
    out::{Text, escape, text, word},
    request::{Arguments, Call, MADE_ID, Part, Request, Role, tool_name},
    signature::Signature,
};

pub struct Contents<'a, 'r> {
    request: &'r mut Request<'a>,
    arena: &'a Arena,
    losses: &'r mut Losses,
    /// The model's last text, and its last thought. SDKs keep a streamed response in the pieces in which it came.
    said: Cow<'a, [u8]>,
    thought: Vec<u8>,
    /// The IDs of the calls that have no result yet.
    open: BTreeSet<Text<'a>>,
    /// The IDs of the last turn's calls by function, in their order.
    by_name: BTreeMap<Text<'a>, VecDeque<Text<'a>>>,
    calls: usize,
}

impl<'a, 'r> Contents<'a, 'r> {
    pub fn new(request: &'r mut Request<'a>, arena: &'a Arena, losses: &'r mut Losses) -> Self {
        let (said, thought, open, by_name) = Default::default();
        Self { request, arena, losses, said, thought, open, by_name, calls: 0 }
    }

    pub fn read(mut self, system: Json<'a>, contents: Json<'a>) {
        self.push(Role::System, Part::Text(text(system)));
        repeated(system.get("parts")).for_each(|part| self.part(Role::System, part));
        let mut last = Role::User;
        for content in repeated(contents) {
            let [role, parts] = self.losses.members(content, ["role", "parts"], &[]);
            let role = match &*word(role).to_ascii_lowercase() {
                _ if !content.is_object() => return self.losses.invalid("contents", "must be a list of objects"),
                "user" | "function" | "tool" | "" => Role::User,
                "model" => Role::Model,
                _ => return self.losses.invalid("role", "must be user or model"),
            };
            if std::mem::replace(&mut last, role) == Role::User && role == Role::Model {
                self.open.clear();
                self.by_name.clear();
            }
            repeated(parts).for_each(|part| self.part(role, part));
        }
        self.end_text();
    }

    fn push(&mut self, role: Role, part: Part<'a>) {
        self.request.push(role, part.unmarked(), self.losses);
    }

    fn end_text(&mut self) {
        let said = match std::mem::replace(&mut self.said, Cow::Borrowed(b"")) {
            Cow::Borrowed(said) => said,
            Cow::Owned(said) => self.arena.keep(said),
        };
        self.push(Role::Model, Part::Text(said));
    }

    fn end_thought(&mut self, signature: Signature<'a>) {
        let text = self.arena.keep(std::mem::take(&mut self.thought));
        self.push(Role::Model, Part::Reasoning { text, signature });
    }

    fn part(&mut self, role: Role, part: Json<'a>) {
        if !part.is_object() {
            return self.losses.invalid("parts", "must be a list of objects");
        }
        let names =
            ["text", "thought", "thoughtSignature", "functionCall", "functionResponse", "inlineData", "fileData"];
        let [words, is_thought, signature, call, result, inline, linked] = pick(part, names, |name| match name {
            "mediaResolution" | "media_resolution" | "partMetadata" | "part_metadata" => self.losses.hint(name),
            _ => self.losses.essential(name),
        });
        let (words, mut signatures) = (self.losses.text("text", words), thought_signature::read(signature));
        if is_thought.raw() == b"true" && role == Role::Model && !call.is_set() {
            self.end_text();
            self.thought.extend_from_slice(words);
            return signatures.pop().into_iter().for_each(|signature| self.end_thought(signature));
        }
        if !self.thought.is_empty() {
            self.end_thought(Signature::default());
        }
        // The reasoning that a call carries came before the text.
        signatures.into_iter().for_each(|signature| self.push(role, Part::Reasoning { text: b"", signature }));
        if role != Role::Model {
            self.end_text();
            self.push(role, Part::Text(words));
        } else if self.said.is_empty() {
            self.said = words.into();
        } else if !words.is_empty() {
            self.said.to_mut().extend_from_slice(words);
        }
        if call.is_set() {
            self.end_text();
            self.call(role, call);
        } else if result.is_set() {
            self.end_text();
            self.result(result);
        } else if let Some(file) = self.file(inline, linked) {
            self.push(role, file);
        }
    }

    fn call(&mut self, role: Role, call: Json<'a>) {
        let [id, name, arguments] = self.losses.members(call, ["id", "name", "args"], &[]);
        if arguments.is_set() && !arguments.is_object() {
            return self.losses.invalid("args", "must be an object");
        }
        self.calls += 1;
        let id = Some(text(id)).filter(|id| !id.is_empty() && !self.open.contains(id));
        let id = id.unwrap_or_else(|| self.arena.keep(format!("{MADE_ID}{}", self.calls).into()));
        self.open.insert(id);
        self.by_name.entry(text(name)).or_default().push_back(id);
        let arguments = Arguments::Object(if arguments.is_set() { arguments } else { Json::new(b"{}") });
        let call = Call { id: Cow::default(), name: tool_name(b"", name, self.losses), arguments, signature: None };
        self.request.push_call(role, id, call, self.losses);
    }

    fn result(&mut self, result: Json<'a>) {
        let [id, name, response, parts] = self.losses.settings(result, ["id", "name", "response", "parts"]);
        // Without the ID of a call, it answers the first open call of its function.
        let named = std::iter::from_fn(|| self.by_name.get_mut(text(name))?.pop_front());
        let Some(id) = std::iter::once(text(id)).chain(named).find(|id| self.open.remove(id)) else {
            return self.losses.invalid("functionResponse", "must follow a `functionCall` of its name");
        };
        let [output, error] = response.pick(["output", "error"]);
        let only = [output, error].into_iter().find(|value| value.is_set() && response.members().count() == 1);
        let value = only.unwrap_or(response);
        let said = value.escaped().unwrap_or_else(|| self.arena.keep(escape(value.raw())));
        let mut blocks = vec![Part::Text(said).unmarked()];
        for part in repeated(parts) {
            let [inline, linked] = pick(part, ["inlineData", "fileData"], |name| self.losses.essential(name));
            blocks.extend(self.file(inline, linked).map(Part::unmarked));
        }
        self.request.push_result(id, blocks, only.is_some() && error.is_set(), self.losses);
    }

    fn file(&mut self, inline: Json<'a>, linked: Json<'a>) -> Option<Part<'a>> {
        let file = [inline, linked].into_iter().find(|file| file.is_set())?;
        let [media_type, data, uri] = pick(file, ["mimeType", "data", "fileUri"], |name| self.losses.hint(name));
        if inline.is_set() {
            let mut data = self.losses.text("data", data);
            // Google's SDK for Python uses the alphabet for URLs, which other providers refuse.
            if memchr::memchr2(b'-', b'_', data).is_some() {
                let standard = data.iter().map(|byte| match byte {
                    b'-' => b'+',
                    b'_' => b'/',
                    other => *other,
                });
                data = self.arena.keep(standard.collect());
            }
            return Part::file(&word(media_type), data, "inlineData", self.losses);
        }
        let url = word(uri);
        let is_public = url.starts_with("http") && !url.starts_with("https://generativelanguage.googleapis.com/");
        if is_public && word(media_type).starts_with("image/") {
            return Part::url(uri, "fileData", self.losses);
        }
        self.losses.essential("fileData");
        None
    }
}
