//! The models, tools and texts in a message of a voice conversation, or in the request for a browser's token.

use std::sync::Arc;

use super::{Invalid, Reader, model_name, named_members, pick};
use crate::{
    Protocol,
    json::{Json, Member, repeated, resembled, resembles},
    references::{self, Kind},
};

pub(crate) const GEMINI_MESSAGES: &[&str; 5] =
    &["setup", "clientContent", "realtimeInput", "toolResponse", "contextUpdate"];
/// The members of a `contextUpdate`.
pub(crate) const UPDATED: &[&str; 2] = &["systemInstruction", "tools"];
/// The members that limit a response: the current one, and that of OpenAI's beta.
pub(crate) const MAXIMA: [&str; 2] = ["max_output_tokens", "max_response_output_tokens"];
/// The settings that hold the caller's own JSON, in which `model` means nothing.
const OPAQUE: [&str; 7] = [
    "parameters",
    "input_schema",
    "functionDeclarations",
    "responseSchema",
    "responseJsonSchema",
    "metadata",
    "headers",
];
/// Each level reads the bytes below it once more.
const DEPTH_MAX: usize = 10;

/// The places where a session's settings may name a model.
#[derive(Default)]
pub(crate) struct Models<'a> {
    pub main: Json<'a>,
    /// Below `audio.input`, and in the place of OpenAI's beta.
    pub transcriptions: [Json<'a>; 2],
}

impl<'a> Models<'a> {
    pub fn of(session: Json<'a>, protocol: Protocol) -> Result<Self, Invalid> {
        if protocol == Protocol::Gemini {
            return Ok(Self { main: session.get("model"), ..Self::default() });
        }

        let [main, audio, beta] = pick(session.members(), &["model", "audio", "input_audio_transcription"], protocol)?;
        let [input] = pick(audio.members(), &["input"], protocol)?;
        let [current] = pick(input.members(), &["transcription"], protocol)?;
        // The provider's default would be a model that no rule has seen.
        if [current, beta].iter().any(|settings| settings.is_set() && !settings.get("model").is_set()) {
            return Err(Invalid::Member("transcription", "must name its `model`"));
        }
        Ok(Self { main, transcriptions: [current.get("model"), beta.get("model")] })
    }

    pub fn transcription(&self) -> Result<Option<Arc<str>>, Invalid> {
        let [current, beta] = self.transcriptions;
        if current.is_set() && beta.is_set() && current != beta {
            return Err(Invalid::Member("transcription", "must name only one model"));
        }
        let named = self.transcriptions.into_iter().find(|model| model.is_set());
        named.map(|model| model_name(&model.text().unwrap_or_default())).transpose()
    }

    /// Refuses a model at any other place within `value`.
    fn refuse_others(&self, value: Json<'_>, depth: usize) -> Result<(), Invalid> {
        if depth > DEPTH_MAX {
            return Err(Invalid::Member("session", "has too many levels of nesting"));
        }

        for Member { key, value, .. } in value.members().filter(|member| member.value.is_set()) {
            let mut known = self.transcriptions.iter().chain([&self.main]);
            if resembles(&key, "model") && !known.any(|model| std::ptr::eq(model.raw(), value.raw())) {
                return Err(Invalid::Member("model", "can be set only for the session and its transcription"));
            }
            if resembled(&key, OPAQUE).is_none() {
                self.refuse_others(value, depth + 1)?;
            }
        }
        value.items().try_for_each(|item| self.refuse_others(item, depth + 1))
    }
}

pub(crate) fn is_audio(mime_type: Json<'_>) -> bool {
    mime_type.raw().starts_with(b"\"audio")
}

/// IDs aren't sealed within a conversation, so nothing shows whose file one is.
fn refuse_stored(object: Json<'_>) -> Result<(), Invalid> {
    references::find(object.raw(), &mut |reference| match reference.kind {
        Kind::Resource | Kind::External => {
            Err(Invalid::Member("input", "and tools can't refer to stored files in a voice conversation"))
        }
        _ => Ok(()),
    })
}

impl<'a> Reader<'a, '_> {
    pub(super) fn voice(&mut self, message: Json<'a>) -> Result<(), Invalid> {
        match self.route.protocol {
            Protocol::Gemini => self.live_message(message),
            _ => self.realtime_event(message),
        }
    }

    fn realtime_event(&mut self, event: Json<'a>) -> Result<(), Invalid> {
        let names = &["session", "response", "item", "additional_instructions"];
        let [session, response, item, instructions] = pick(event.members(), names, Protocol::OpenAi)?;
        let models = Models::of(session, Protocol::OpenAi)?;
        models.refuse_others(event, 0)?;
        if models.main.is_set() {
            self.prompt.model = model_name(&models.main.text().unwrap_or_default())?;
        }

        self.realtime_settings("session", session)?;
        self.realtime_settings("response", response)?;
        self.content.add(instructions);
        self.voice_items(item)
    }

    fn realtime_settings(&mut self, place: &'static str, settings: Json<'a>) -> Result<(), Invalid> {
        const NAMES: &[&str] = &["type", "prompt", "agent", "instructions", "tools", "input", MAXIMA[0], MAXIMA[1]];
        if settings.is_set() && !settings.is_object() {
            return Err(Invalid::Member(place, "must be an object"));
        }

        for member in named_members(settings.members(), NAMES, Protocol::OpenAi) {
            let (name, value) = member?;
            match name {
                "type" if value.escaped() == Some(b"realtime") => {}
                "type" => return Err(Invalid::Member("session.type", "must be `realtime`")),
                // What the provider has stored may have tools that no rule has seen.
                "prompt" | "agent" => return Err(Invalid::Unsupported(name.to_owned())),
                "instructions" | "tools" | "input" => self.member(name, value)?,
                _ if value.escaped() == Some(b"inf") => self.is_unlimited = true,
                _ => self.maximum(name, value)?,
            }
        }
        refuse_stored(settings)
    }

    fn live_message(&mut self, message: Json<'a>) -> Result<(), Invalid> {
        let [setup, content, input, results, update] = pick(message.members(), GEMINI_MESSAGES, Protocol::Gemini)?;
        if setup.is_set() {
            self.live_setup(setup)?;
        }
        if update.is_set() {
            self.live_update(update)?;
        }

        let [turns] = pick(content.members(), &["turns"], Protocol::Gemini)?;
        let [results] = pick(results.members(), &["functionResponses"], Protocol::Gemini)?;
        let [text, media @ ..] = pick(input.members(), &["text", "audio", "video", "mediaChunks"], Protocol::Gemini)?;
        for blob in media.into_iter().flat_map(repeated) {
            let [kind] = pick(blob.members(), &["mimeType"], Protocol::Gemini)?;
            if !is_audio(kind) {
                self.content.image(blob);
            }
        }
        [turns, results, text].into_iter().try_for_each(|items| self.voice_items(items))
    }

    fn live_setup(&mut self, setup: Json<'a>) -> Result<(), Invalid> {
        let models = Models::of(setup, Protocol::Gemini)?;
        models.refuse_others(setup, 0)?;
        let resource = models.main.text().unwrap_or_default();
        let of_vertex = resource.split_once("publishers/google/models/").map(|(_, name)| name);
        self.prompt.model = model_name(resource.strip_prefix("models/").or(of_vertex).unwrap_or(&resource))?;

        self.settings(setup, &["systemInstruction", "tools", "generationConfig"])?;
        refuse_stored(setup)
    }

    fn live_update(&mut self, update: Json<'a>) -> Result<(), Invalid> {
        Models::default().refuse_others(update, 0)?;
        let [instruction, wrapper] = pick(update.members(), UPDATED, Protocol::Gemini)?;
        if wrapper.is_set() && !wrapper.is_object() {
            return Err(Invalid::Member("tools", "must be an object with a list of `tools`"));
        }

        if instruction.is_set() {
            self.member("systemInstruction", instruction)?;
        }
        self.settings(wrapper, &["tools"])?;
        refuse_stored(update)
    }

    fn voice_items(&mut self, items: Json<'a>) -> Result<(), Invalid> {
        for item in repeated(items) {
            if item.is_array() {
                return Err(Invalid::Member("input", "can't have a list within a list"));
            }
            refuse_stored(item)?;
            self.input(item);
        }
        Ok(())
    }
}
