//! The messages that the gateway changes, or writes itself.

use crate::{
    Protocol,
    edit::{self, Change, Changes},
    json::{self, Json, resembles},
    prompt::voice::{MAXIMA, Models},
};

/// What the provider gets in place of the caller's values. Models and the handle are replaced only where a message has them.
#[derive(Debug, Default)]
pub struct Edits<'a> {
    /// The conversation's model.
    pub model: Option<&'a str>,
    /// The model for transcription.
    pub transcription: Option<&'a str>,
    /// The handle that Gemini resumes from.
    pub handle: Option<&'a str>,
    /// Replaces a higher maximum, and is added to a `setup` that has none.
    pub output_max: Option<u64>,
}

impl Edits<'_> {
    /// Edits a message that [`ClientEvent::read`](super::ClientEvent::read) has accepted; `None` if it stays as it is.
    pub fn apply(&self, protocol: Protocol, message: &[u8]) -> Option<Vec<u8>> {
        let message = Json::new(message);
        let [setup, session, response] = message.pick(["setup", "session", "response"]);
        let mut changes = Changes::new();
        if protocol == Protocol::Gemini {
            changes.extend(setup.is_object().then(|| ("setup", Change::Within(self.of_setup(setup)))));
        } else {
            changes.extend(session.is_object().then(|| ("session", Change::Within(self.of_session(session)))));
            changes.extend(response.is_object().then(|| ("response", Change::Within(self.maxima(response)))));
        }
        (!changes.is_empty()).then(|| edit::apply(message, &changes)).filter(|edited| edited != message.raw())
    }

    fn of_session(&self, session: Json<'_>) -> Changes {
        let Models { main, transcriptions: [current, beta] } =
            Models::of(session, Protocol::OpenAi).unwrap_or_default();
        let mut changes = self.maxima(session);
        changes.extend(replaced(&[], "model", self.model.filter(|_| main.is_set())));
        changes.extend(replaced(
            &["audio", "input", "transcription"],
            "model",
            self.transcription.filter(|_| current.is_set()),
        ));
        changes.extend(replaced(&["input_audio_transcription"], "model", self.transcription.filter(|_| beta.is_set())));
        changes
    }

    fn of_setup(&self, setup: Json<'_>) -> Changes {
        let asked = in_any_spelling(in_any_spelling(setup, "generationConfig"), "maxOutputTokens");
        let maximum = self.lowered(asked).map(|change| nested(&["generationConfig"], "maxOutputTokens", change));
        let model = replaced(&[], "model", self.model);
        let handle = replaced(&["sessionResumption"], "handle", self.handle);
        [maximum, model, handle].into_iter().flatten().collect()
    }

    /// Lowers those that are there. A `null` counts, since it may lift the session's.
    fn maxima(&self, settings: Json<'_>) -> Changes {
        let present = MAXIMA.into_iter().zip(settings.pick(MAXIMA)).filter(|(_, asked)| !asked.raw().is_empty());
        present.filter_map(|(name, asked)| Some((name, self.lowered(asked)?))).collect()
    }

    fn lowered(&self, asked: Json<'_>) -> Option<Change> {
        let max = self.output_max?;
        let is_within = asked.count().is_some_and(|asked| (1..=max).contains(&asked));
        (!is_within).then(|| Change::Set(max.to_string()))
    }
}

fn in_any_spelling<'a>(object: Json<'a>, name: &str) -> Json<'a> {
    object.members().find(|member| resembles(&member.key, name)).map(|member| member.value).unwrap_or_default()
}

fn nested(parents: &[&'static str], name: &'static str, change: Change) -> (&'static str, Change) {
    parents.iter().rfold((name, change), |inner, parent| (*parent, Change::Within(vec![inner])))
}

fn replaced(parents: &[&'static str], name: &'static str, text: Option<&str>) -> Option<(&'static str, Change)> {
    Some(nested(parents, name, Change::Replace(json::string(text?))))
}

/// A message that has caused an [`Event::Handle`](super::Event::Handle), with another handle.
pub fn with_new_handle(message: &[u8], sealed: &str) -> Vec<u8> {
    edit::apply(
        Json::new(message),
        &Changes::from_iter(replaced(&["sessionResumptionUpdate"], "newHandle", Some(sealed))),
    )
}

/// The event that applies these settings, which must be one JSON value.
pub fn session_update(session: &[u8]) -> Vec<u8> {
    [br#"{"type":"session.update","session":"#, session, b"}"].concat()
}

/// An `error` event of OpenAI's protocol. `cause` is the ID of the caller's event that it is about.
pub fn error_event(code: &str, message: &str, event_id: &str, cause: Option<&str>) -> Vec<u8> {
    let error =
        serde_json::json!({ "type": "invalid_request_error", "code": code, "message": message, "event_id": cause });
    serde_json::json!({ "type": "error", "event_id": event_id, "error": error }).to_string().into_bytes()
}
