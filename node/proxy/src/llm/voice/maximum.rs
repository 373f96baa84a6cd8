//! Keeps the maximum of output in the provider's session within the rules. It holds for each response that names none.

use bytes::Bytes;
use octelium_llm::{Protocol, voice};

use super::decide::Decider;
use crate::{
    exchange::Exchange,
    respond::{Code, Rejection},
};

/// OpenAI refuses settings with a higher number, which would leave a session without any maximum.
pub(super) const OUTPUT_MAX: u64 = 4096;

pub(super) struct SessionMaximum {
    protocol: Protocol,
    /// The beta API, which Azure's dated ones follow, has another name for it.
    is_beta: bool,
    /// The last one that the rules have set.
    imposed: Option<u64>,
    /// The last one in the caller's settings, which an update must not raise.
    asked: Option<u64>,
    /// What the provider has yet to be told.
    unsent: Option<u64>,
}

impl SessionMaximum {
    pub fn new(decider: &Decider, outer: &Exchange, imposed: Option<u64>) -> Self {
        let asks_for_beta = |value: &[u8]| memchr::memmem::find(value, b"realtime=v1").is_some();
        let is_beta = decider.candidate.target.api_version.is_some()
            || outer.request.headers.get_all("openai-beta").any(asks_for_beta);

        // OpenAI may begin a response before the caller has sent any settings.
        let protocol = decider.call.protocol;
        Self { protocol, is_beta, imposed, asked: None, unsent: imposed.filter(|_| protocol == Protocol::OpenAi) }
    }

    /// Follows the decision about a caller's settings, which alone can raise it.
    pub fn on_settings(&mut self, asked: Option<u64>, imposed: Option<u64>) -> Result<(), Rejection> {
        self.asked = asked.or(self.asked);
        // Gemini's `setup` is edited instead.
        if self.protocol == Protocol::OpenAi {
            self.lower(imposed)?;
        }
        // A number that passes says nothing of the rules' own.
        if asked.is_none() || imposed.is_some() {
            self.imposed = imposed;
        }
        Ok(())
    }

    /// Follows any other decision.
    pub fn lower(&mut self, imposed: Option<u64>) -> Result<(), Rejection> {
        let Some(max) = imposed.filter(|max| self.imposed.is_none_or(|earlier| *max < earlier)) else { return Ok(()) };
        self.imposed = imposed;

        let own = self.asked.filter(|asked| (1..=max).contains(asked));
        if self.protocol == Protocol::OpenAi {
            // The provider may have refused the caller's own.
            self.unsent = own.or(imposed);
        } else if own.is_none() {
            let cause = format!("a response may now have at most {max} tokens; connect again");
            return Err(Rejection::new(Code::LimitExceeded, cause));
        }
        Ok(())
    }

    /// The message that tells the provider of a change.
    pub fn take_update(&mut self) -> Option<Bytes> {
        let max = self.unsent.take()?.min(OUTPUT_MAX);
        let session = match self.is_beta {
            true => format!(r#"{{"max_response_output_tokens":{max}}}"#),
            false => format!(r#"{{"type":"realtime","max_output_tokens":{max}}}"#),
        };
        Some(voice::session_update(session.as_bytes()).into())
    }
}
