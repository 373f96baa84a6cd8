//! Names that the gateway or its tools make up for a resource that goes with another.

use super::{DEFAULT_NAMESPACE, PLAIN_BYTES_MAX, suffix};

/// The makings of a name that fits, and that stays in the other resource's team.
#[derive(Debug, Clone)]
pub struct Derived {
    stem: String,
    /// Empty, or a dot and the team's name.
    ending: String,
}

impl Derived {
    /// Begins like this name, and is in its team: `ann.red` leads to `ann-key.red`.
    pub fn of(name: &str) -> Self {
        Self::new(name.rsplit_once('.').map_or(name, |(own, _)| own)).beside(name)
    }

    /// Begins with this text, and is in no team.
    pub fn new(stem: &str) -> Self {
        Self { stem: stem.replace('.', "-"), ending: String::new() }
    }

    /// The same in the team of the resource with this name.
    #[must_use]
    pub fn beside(self, name: &str) -> Self {
        let team = suffix(name).filter(|namespace| *namespace != DEFAULT_NAMESPACE);
        Self { ending: team.map(|team| format!(".{team}")).unwrap_or_default(), ..self }
    }

    /// The name, with `tail` after as much of its beginning as fits. `tail` may be empty.
    pub fn with(&self, tail: &str) -> String {
        let hyphen = if tail.is_empty() { "" } else { "-" };
        let room = self.stem.floor_char_boundary(PLAIN_BYTES_MAX.saturating_sub(hyphen.len() + tail.len()));
        [self.stem[..room].trim_end_matches('-'), hyphen, tail, &self.ending].concat()
    }
}
