//! Why a request doesn't fit.

use crate::visible::shown;

/// Characters of one key of the caller's that are shown.
const KEY_CHARS_MAX: usize = 64;
/// No further keys are added to a field of this length.
const FIELD_BYTES_MAX: usize = 256;

/// What is wrong with a request. It holds no value of the caller's, so it may be logged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` {problem}")]
pub struct Mismatch {
    /// Such as `body.items[2].price`, `query.limit`, `path.id`, `header.x-tenant`, `arguments.colour` or `body`.
    pub field: String,
    /// The rest of the sentence, such as `is required` or `must be at most 100`.
    pub problem: String,
    /// Which part of the request it is.
    pub kind: MismatchKind,
}

/// The part of a request that doesn't fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MismatchKind {
    /// The path, the query, a header, a cookie, or a tool's argument.
    Parameter,
    /// The body, or that there is none.
    Body,
    /// The body's `Content-Type`.
    MediaType,
}

/// What is wrong within a value whose name the finder doesn't know.
#[derive(Debug)]
pub(crate) struct Flaw {
    /// Empty, or such as `.items[2]`.
    pub path: String,
    pub problem: String,
}

impl Flaw {
    pub fn new(problem: impl Into<String>) -> Self {
        Self { path: String::new(), problem: problem.into() }
    }

    /// The same flaw, seen from the object that has the value as `key`.
    pub fn within(mut self, key: &str) -> Self {
        let mut path = String::new();
        push_key(&mut path, key);
        self.path.insert_str(0, &path);
        self
    }

    pub fn of(self, name: &str, kind: MismatchKind) -> Mismatch {
        let mut field = [name, &self.path].concat();
        if field.len() > FIELD_BYTES_MAX {
            field.truncate(field.floor_char_boundary(FIELD_BYTES_MAX));
            field.push('…');
        }
        Mismatch { field, problem: self.problem, kind }
    }

    pub fn of_body(self) -> Mismatch {
        self.of("body", MismatchKind::Body)
    }
}

pub(crate) fn push_key(path: &mut String, key: &str) {
    path.push('.');
    path.push_str(&shown(key, KEY_CHARS_MAX));
}
