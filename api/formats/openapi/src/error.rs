//! Why a document is refused, and what is only noted.

use crate::visible::shown;

/// Warnings beyond these are only counted.
const WARNINGS_MAX: usize = 100;

/// Why a text can't be used as a document.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The parser's sentence, with line and column.
    #[error("neither YAML nor JSON: {0}")]
    Syntax(String),
    /// It exceeds a bound.
    #[error("the document is too large: {0}")]
    TooLarge(String),
    /// The format before OpenAPI 3.
    #[error("this is Swagger 2; `octeliumctl import openapi FILE` converts it")]
    Swagger,
    /// Another version, or no OpenAPI at all.
    #[error("expected a document with `openapi: 3.0.x`, `3.1.x` or `3.2.x`")]
    Version,
    /// A `$ref` to a file or URL.
    #[error(
        "`$ref: {0}` points outside the document, and nothing is fetched; `octeliumctl import openapi FILE` bundles local files"
    )]
    Outside(String),
    /// Something that has no meaning.
    #[error("`{place}` {problem}")]
    Invalid {
        /// Such as `paths./orders.post.requestBody`.
        place: String,
        /// The rest of the sentence.
        problem: String,
    },
}

impl Error {
    pub(crate) fn invalid(place: &str, problem: impl Into<String>) -> Self {
        Self::Invalid { place: place.to_owned(), problem: problem.into() }
    }
}

/// The place of a member.
pub(crate) fn below(place: &str, key: &str) -> String {
    [place, ".", &shown(key, 120)].concat()
}

#[derive(Default)]
pub(crate) struct Warnings {
    list: Vec<String>,
    more: usize,
}

impl Warnings {
    pub fn add(&mut self, place: &str, problem: &str) {
        match self.list.len() < WARNINGS_MAX {
            true => self.list.push(format!("`{place}` {problem}")),
            false => self.more += 1,
        }
    }

    pub fn finish(mut self) -> Vec<String> {
        self.list.extend((self.more > 0).then(|| format!("and {} more warnings", self.more)));
        self.list
    }
}
