//! How much the operator lets a model reason, whichever model that is.

use std::sync::Arc;

const LEVELS: [&str; 6] = ["minimal", "low", "medium", "high", "xhigh", "max"];
const EFFORT_BYTES_MAX: usize = 64;

/// An amount of reasoning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reasoning {
    /// None.
    Off,
    /// One of the efforts from `minimal` to `max`. A model gets its highest that doesn't exceed it.
    Level(&'static str),
    /// A budget, which isn't 0.
    Tokens(u64),
    /// A provider's own word, which needs no escaping.
    Effort(Arc<str>),
}

impl Reasoning {
    /// Reads the name of a level in any case, a number of tokens, or else an effort.
    pub fn parse(text: &str) -> Option<Self> {
        match LEVELS.into_iter().find(|level| level.eq_ignore_ascii_case(text)) {
            Some(level) => Some(Self::Level(level)),
            None if text.starts_with(|sign: char| !sign.is_ascii_alphabetic()) => {
                text.parse().ok().filter(|tokens| *tokens > 0).map(Self::Tokens)
            }
            None => Self::effort(text),
        }
    }

    /// An effort as it is written.
    pub fn effort(text: &str) -> Option<Self> {
        let is_word = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        (is_word && (1..=EFFORT_BYTES_MAX).contains(&text.len()))
            .then(|| if text.eq_ignore_ascii_case("none") { Self::Off } else { Self::Effort(text.into()) })
    }
}
