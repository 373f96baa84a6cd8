//! `accessLog`: where records go.

use std::{fmt, path::PathBuf, str::FromStr};

/// Where records go.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Output {
    /// Standard output.
    #[default]
    Stdout,
    /// Appended to a file.
    File(PathBuf),
    /// Nowhere.
    Off,
}

impl FromStr for Output {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // YAML has many words for no. None of them is meant as the name of a file.
        Ok(match text.trim().to_ascii_lowercase().as_str() {
            "" | "stdout" | "on" | "yes" | "true" => Self::Stdout,
            "off" | "no" | "none" | "false" => Self::Off,
            _ => Self::File(text.into()),
        })
    }
}

/// As it is written in the settings.
impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stdout => f.write_str("stdout"),
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Off => f.write_str("off"),
        }
    }
}
