//! Guards, without I/O: finds secrets, personal data and an operator's own patterns in the texts of models and MCP servers.
//!
//! A [`Scanner`] applies compiled [`Patterns`] to one exchange: to a whole body, whose texts a [`Shape`] finds, or through a
//! [`stream::Sieve`] to the events of a stream. A [`Question`] holds the same texts for a moderation service, and an
//! [`Inquiry`] turns them into requests in the [`service`]'s format.

mod escapes;
mod expression;
mod imported;
mod inquiry;
mod leaves;
mod nested;
mod patterns;
mod question;
mod rules;
mod scanner;
pub mod service;
pub mod stream;
mod texts;
mod unreadable;
mod window;

pub use self::{
    inquiry::{Inquiry, Judged, Verdict},
    patterns::{Action, Matcher, Patterns},
    question::Question,
    rules::{Personal, secret_names},
    scanner::Scanner,
    texts::{Scopes, Shape, locate},
    unreadable::unreadable_option,
};

/// Why a text can't go on. It holds nothing of that text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A pattern whose action is [`Action::Deny`] has matched; this is the name of its rule.
    #[error("the rule `{0}` has matched")]
    Denied(&'static str),
    /// Nobody can tell whether a pattern matches, because of this.
    #[error("{0}")]
    Unreadable(&'static str),
}
