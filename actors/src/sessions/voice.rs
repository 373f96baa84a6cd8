//! A browser's token for voice is a task that can only converse. A key has room for few tasks, so this one ends soon after its token,
//! unless a conversation keeps renewing it.

use std::{sync::Arc, time::Duration};

use super::SessionEntry;

/// A conversation renews its task when so little is left, which outlasts an election.
pub const RENEW_BEFORE_SECONDS: i64 = 60;

/// What a caller asks for.
pub struct SecretRequest {
    /// The full name of the Service.
    pub service: String,
    /// The conversation's model, and perhaps one for transcription.
    pub models: Vec<String>,
    /// See [`SessionEntry::voice_session`].
    pub voice_session: String,
    /// How long the token opens conversations.
    pub life: Duration,
}

/// What it gets.
pub struct Secret {
    /// The new task.
    pub task: Arc<SessionEntry>,
    /// Its access token.
    pub token: String,
}

impl SessionEntry {
    /// If it is such a task: a JSON object with OpenAI's `session`, and perhaps an `endUser`.
    pub fn voice_session(&self) -> Option<&str> {
        self.tasks().last()?.voice_session.as_deref()
    }
}
