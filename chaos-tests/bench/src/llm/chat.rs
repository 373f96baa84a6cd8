//! The requests of the benchmark, and what the provider's responses must still say after a gateway.

use std::{sync::LazyLock, time::Duration};

use anyhow::{Context, Result, ensure};

use super::turn;

pub const PATH: &str = "/v1/chat/completions";
pub const RESPONSES_PATH: &str = "/v1/responses";
pub const MESSAGES_PATH: &str = "/v1/messages";
/// The time between two events of [`Pace::Steady`].
pub const STEADY_GAP: Duration = Duration::from_millis(20);
/// The text of a response, piece by piece.
pub static PIECES: LazyLock<Vec<String>> = LazyLock::new(|| (0..20).map(|index| format!("piece{index:02} ")).collect());
pub const END: &str = "data: [DONE]\n\n";
/// Prose as it stands in JSON, with some escapes and characters beyond ASCII.
const SENTENCE: &str =
    r#"The customer wrote: \"My order from the café hasn't arrived yet.\"\nSummarize the case, and suggest a reply. "#;

/// How the provider responds. The prompt's first word tells it.
#[derive(Clone, Copy, PartialEq)]
pub enum Pace {
    /// One body, at once.
    Whole,
    /// An event for each piece, without delay.
    Streamed,
    /// The same with a pause after the first piece, so that the provider leaves the shared core to the caller.
    Pausing,
    /// The first piece, then an event each second until it is told to finish.
    Slow,
    /// No piece until it is told to finish, so that a gateway has to keep the prompt for a fallback.
    Late,
    /// The 500 events of a coding agent's [`turn`], without delay.
    Turn,
    /// The same, 6 ms apart, as providers send them.
    PacedTurn,
    /// The first piece, then an event every [`STEADY_GAP`] until it is told to finish.
    Steady,
}

impl Pace {
    pub const ALL: [Self; 8] =
        [Self::Whole, Self::Streamed, Self::Pausing, Self::Slow, Self::Late, Self::Turn, Self::PacedTurn, Self::Steady];

    pub fn word(self) -> &'static str {
        ["Whole.", "Streamed.", "Pausing.", "Slow.", "Late.", "Turn.", "Paced.", "Steady."][self as usize]
    }
}

#[derive(Clone, Copy)]
pub struct Chat {
    /// The size of the request's body.
    pub bytes: usize,
    pub pace: Pace,
    /// Whether its model speaks Anthropic's Messages.
    pub is_translated: bool,
    /// Whether it is a stream of Responses, whose IDs a node seals.
    pub is_responses: bool,
    /// Whether the caller speaks Messages.
    pub is_messages: bool,
}

impl Chat {
    pub fn small(pace: Pace) -> Self {
        Self { bytes: 1024, pace, is_translated: false, is_responses: false, is_messages: false }
    }

    pub fn turn() -> Self {
        Self { bytes: turn::BYTES, ..Self::small(Pace::Turn) }
    }

    pub fn body(self, model: &str) -> String {
        if matches!(self.pace, Pace::Turn | Pace::PacedTurn) {
            return turn::body(self.pace.word(), model, self.bytes);
        }
        let (word, stream) = (self.pace.word(), if self.pace == Pace::Whole { "" } else { r#","stream":true"# });
        let (list, max) = if self.is_responses { ("input", "max_output_tokens") } else { ("messages", "max_tokens") };
        let start = if self.is_messages {
            format!(r#"{{"system":"{word} Be brief.","messages":[{{"role":"user","content":""#)
        } else {
            format!(r#"{{"{list}":[{{"role":"system","content":"{word} Be brief."}},{{"role":"user","content":""#)
        };
        let end = format!(r#""}}],"model":"{model}","{max}":256{stream}}}"#);
        let room = self.bytes - start.len() - end.len();
        [start, SENTENCE.repeat(room / SENTENCE.len()), ".".repeat(room % SENTENCE.len()), end].concat()
    }
}

pub fn has_first_piece(body: &[u8]) -> bool {
    String::from_utf8_lossy(body).contains(&PIECES[0])
}

/// All pieces are there in order, and the response has its proper end.
pub fn check(status: u16, body: &[u8]) -> Result<()> {
    let text = str::from_utf8(body)?;
    ensure!(status == 200, "a request got status {status}: {text:.400}");
    let mut rest = text;
    for piece in &*PIECES {
        rest = rest.split_once(piece.as_str()).with_context(|| format!("a response lacks `{piece}`: {text:.400}"))?.1;
    }
    let has_end = if text.starts_with('{') { text.contains("\"total_tokens\"") } else { text.ends_with(END) };
    let has_reason = ["\"stop\"", ":\"tool_calls\""].into_iter().any(|reason| text.contains(reason));
    let is_complete = has_end && has_reason || rest.contains("response.completed") || is_whole_message(text);
    ensure!(is_complete, "a response ends with {rest:.800}");
    Ok(())
}

/// Whether this is a response of Messages with its proper end.
fn is_whole_message(text: &str) -> bool {
    let end = if text.starts_with('{') { "}" } else { "data: {\"type\":\"message_stop\"}\n\n" };
    text.ends_with(end)
        && [r#""type":"message""#, "\"end_turn\"", "\"output_tokens\""].iter().all(|part| text.contains(part))
}
