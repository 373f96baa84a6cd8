//! Sorts a caller's messages into audio, controls, and content that rules must see.

use std::{ops::Range, sync::Arc};

use super::{decoded_bytes, quoted, unsupported};
use crate::{
    Invalid, Prompt, Protocol, Recognized,
    json::{self, Json, Member, repeated, resembled},
    prompt::{
        pick,
        voice::{GEMINI_MESSAGES, Models, UPDATED, is_audio},
    },
};

/// OpenAI's limit.
const EVENT_ID_BYTES_MAX: usize = 512;

/// A caller's message.
#[derive(Debug)]
pub enum ClientEvent {
    /// Nothing but sound.
    Audio {
        /// Its decoded size.
        bytes: u64,
    },
    /// It gives the model nothing new, as a commit or a cancellation.
    Control,
    /// It needs a decision.
    Content(Box<Content>),
    /// No rule could tell what it does, so it must not reach the provider. The conversation goes on.
    Unknown(Box<Unknown>),
}

/// A message, or a member of one, that the gateway doesn't know.
#[derive(Debug)]
pub struct Unknown {
    /// The beginning of its name, escaped.
    pub name: String,
    /// The caller's ID of the event.
    pub event_id: Option<String>,
}

/// A message with settings or input.
#[derive(Debug)]
pub struct Content {
    /// What it is for.
    pub kind: ContentKind,
    /// Its `model` is empty if the message names none.
    pub prompt: Prompt,
    /// The model that is to transcribe the caller's speech.
    pub transcription: Option<Arc<str>>,
    /// The handle of the conversation that Gemini is to resume.
    pub handle: Option<String>,
    pub(super) asks_for_response: bool,
    /// Whether xAI's fee for a text applies.
    pub(super) is_text_message: bool,
}

/// What a message with content is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContentKind {
    /// `session.update` or `setup`.
    Session,
    /// Gemini's `contextUpdate`, which replaces the instructions or tools of its `setup`.
    Update,
    /// Text, images or the results of tools.
    Input,
    /// `response.create`.
    Response,
}

impl ClientEvent {
    /// Validates and reads a message.
    ///
    /// # Errors
    /// If it is ambiguous, or asks for something that would get around policies or budgets.
    pub fn read(route: &Recognized, message: &[u8]) -> Result<Self, Invalid> {
        if let Some(bytes) = usual_audio(route.protocol, message)? {
            return Ok(Self::Audio { bytes });
        }
        if !Json::new(message).is_object() {
            return Err(Invalid::NoObject);
        }

        match route.protocol {
            Protocol::Gemini => Self::of_gemini(route, message),
            _ => Self::of_openai(route, message),
        }
    }

    fn of_openai(route: &Recognized, message: &[u8]) -> Result<Self, Invalid> {
        let members = Json::new(message).members();
        let [name, audio, session, item] = pick(members, &["type", "audio", "session", "item"], Protocol::OpenAi)?;
        let name = name.text().ok_or(Invalid::Member("type", "must name an event"))?;
        let misplaced = Invalid::Member("session", "belongs to `session.update`");
        let without_session = |event| if session.is_set() { Err(misplaced.clone()) } else { Ok(event) };

        let kind = match &*name {
            "input_audio_buffer.append" => return without_session(Self::Audio { bytes: decoded_bytes(audio.raw()) }),
            "conversation.item.create" | "response.create" if session.is_set() => return Err(misplaced),
            "session.update" => ContentKind::Session,
            "conversation.item.create" => ContentKind::Input,
            "response.create" => ContentKind::Response,
            "input_audio_buffer.commit"
            | "input_audio_buffer.clear"
            | "output_audio_buffer.clear"
            | "conversation.item.delete"
            | "conversation.item.retrieve"
            | "conversation.item.truncate"
            | "response.cancel"
            | "pong" => return without_session(Self::Control),
            other => return Ok(Self::unknown(other.as_bytes(), Json::new(message).get("event_id"))),
        };

        let mut content = Content::read(kind, route, message)?;
        content.transcription = Models::of(session, Protocol::OpenAi)?.transcription()?;
        content.is_text_message = repeated(item.get("content")).any(|part| !part.get("audio").is_set());
        Ok(Self::Content(content))
    }

    fn of_gemini(route: &Recognized, message: &[u8]) -> Result<Self, Invalid> {
        if let Some(unknown) = Self::unknown_member(Json::new(message), GEMINI_MESSAGES) {
            return Ok(unknown);
        }

        let mut members = Json::new(message).members();
        let first = members.next().ok_or(Invalid::Member("setup", "or another message is missing"))?;
        if let Some(second) = members.next() {
            return Err(unsupported(&String::from_utf8_lossy(&second.key)));
        }

        let key = first.key.clone();
        let all @ [setup, turns, input, _, update] = pick(std::iter::once(first), GEMINI_MESSAGES, Protocol::Gemini)?;
        if !all.into_iter().any(Json::is_object) {
            return Err(unsupported(&String::from_utf8_lossy(&key)));
        }
        if input.is_set()
            && let Some(event) = Self::without_content(input)?
        {
            return Ok(event);
        }

        let [tools] = pick(update.members(), &["tools"], Protocol::Gemini)?;
        if let Some(unknown) = Self::unknown_member(update, UPDATED).or_else(|| Self::unknown_member(tools, &["tools"]))
        {
            return Ok(unknown);
        }

        let [resumption] = pick(setup.members(), &["sessionResumption"], Protocol::Gemini)?;
        let [handle] = pick(resumption.members(), &["handle"], Protocol::Gemini)?;
        if resumption.is_set() && !resumption.is_object() || handle.is_set() && handle.escaped().is_none() {
            return Err(Invalid::Member("sessionResumption", "must be an object, whose `handle` is a string"));
        }
        let [is_complete] = pick(turns.members(), &["turnComplete"], Protocol::Gemini)?;

        let kind = match () {
            () if setup.is_set() => ContentKind::Session,
            () if update.is_set() => ContentKind::Update,
            () => ContentKind::Input,
        };
        let mut content = Content::read(kind, route, message)?;
        content.handle = handle.text().filter(|handle| !handle.is_empty()).map(Into::into);
        content.asks_for_response = is_complete.raw() == b"true" || input.get("text").is_set();
        Ok(Self::Content(content))
    }

    fn unknown(name: &[u8], event_id: Json<'_>) -> Self {
        let event_id = event_id.text().filter(|id| id.len() <= EVENT_ID_BYTES_MAX).map(Into::into);
        Self::Unknown(Box::new(Unknown { name: quoted(&String::from_utf8_lossy(name)), event_id }))
    }

    /// The first member of an object that no server would take for one of `names`.
    fn unknown_member(object: Json<'_>, names: &[&str]) -> Option<Self> {
        let other = object.members().find(|member| resembled(&member.key, names.iter().copied()).is_none())?;
        Some(Self::unknown(&other.key, Json::default()))
    }

    /// What Gemini's `realtimeInput` is, unless it has text or images.
    fn without_content(input: Json<'_>) -> Result<Option<Self>, Invalid> {
        let mut bytes = 0;
        let mut has_content = false;
        for Member { key, value, .. } in input.members().filter(|member| member.value.is_set()) {
            match &*key {
                b"audio" | b"mediaChunks" | b"media_chunks" => {
                    for blob in repeated(value) {
                        let [kind, data] = pick(blob.members(), &["mimeType", "data"], Protocol::Gemini)?;
                        has_content |= !is_audio(kind);
                        bytes += decoded_bytes(data.raw());
                    }
                }
                b"text" | b"video" => has_content = true,
                b"activityStart" | b"activity_start" | b"activityEnd" | b"activity_end" | b"audioStreamEnd"
                | b"audio_stream_end" => {}
                other => return Ok(Some(Self::unknown(other, Json::default()))),
            }
        }
        Ok((!has_content).then_some(if bytes > 0 { Self::Audio { bytes } } else { Self::Control }))
    }
}

/// Validates any message, and in the same pass finds the size of its audio, if it has just the members that SDKs send.
///
/// Audio must be read to its end too, or a second `type` behind it could make it another event.
fn usual_audio(protocol: Protocol, message: &[u8]) -> Result<Option<u64>, Invalid> {
    const TOP: usize = 0;
    const INPUT: usize = 1;
    const BLOB: usize = 2;
    const TYPE: usize = 3;
    const DATA: usize = 4;
    const EVENT_ID: usize = 5;

    let is_gemini = protocol == Protocol::Gemini;
    let mut is_usual = true;
    let mut seen = [false; 6];
    let number_of = |object: usize, key: &[u8]| {
        let number = match (is_gemini, object, key) {
            (true, TOP, b"realtimeInput" | b"realtime_input") => Some(INPUT),
            (true, INPUT, b"audio") => Some(BLOB),
            (true, BLOB, b"mimeType" | b"mime_type") | (false, TOP, b"type") => Some(TYPE),
            (true, BLOB, b"data") | (false, TOP, b"audio") => Some(DATA),
            (false, TOP, b"event_id") => Some(EVENT_ID),
            _ => None,
        };
        is_usual &= number.is_some_and(|number| !std::mem::replace(&mut seen[number], true));
        number
    };
    let mut spans: [Range<u32>; 6] = Default::default();
    json::check_members(message, number_of, &mut spans)?;

    let value = |number: usize| Json::new(&message[spans[number].start as usize..spans[number].end as usize]);
    let has_audio =
        if is_gemini { is_audio(value(TYPE)) } else { value(TYPE).raw() == b"\"input_audio_buffer.append\"" };
    Ok((is_usual && has_audio).then(|| decoded_bytes(value(DATA).raw())))
}

impl Content {
    fn read(kind: ContentKind, route: &Recognized, message: &[u8]) -> Result<Box<Self>, Invalid> {
        Ok(Box::new(Self {
            kind,
            prompt: Prompt::read(route, message)?,
            transcription: None,
            handle: None,
            asks_for_response: kind == ContentKind::Response,
            is_text_message: false,
        }))
    }
}
