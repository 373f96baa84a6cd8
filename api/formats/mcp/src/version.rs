//! The versions of the protocol.

/// A version that is served, the oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names are the dates")]
pub enum Version {
    March2025,
    June2025,
    November2025,
    July2026,
}

impl Version {
    /// All of them, the newest first.
    pub const ALL: [Self; 4] = [Self::July2026, Self::November2025, Self::June2025, Self::March2025];
    /// The one without sessions.
    pub const MODERN: Self = Self::July2026;

    /// As the protocol writes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::March2025 => "2025-03-26",
            Self::June2025 => "2025-06-18",
            Self::November2025 => "2025-11-25",
            Self::July2026 => "2026-07-28",
        }
    }

    /// The one of this name.
    pub fn named(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|version| version.name().as_bytes() == name)
    }

    /// Whether it has neither `initialize` nor sessions.
    pub fn is_modern(self) -> bool {
        self == Self::MODERN
    }

    /// A JSON array of names.
    pub fn list(versions: &[Self]) -> String {
        serde_json::Value::from_iter(versions.iter().map(|version| version.name())).to_string()
    }
}
