//! Ollama's API, as another spelling of OpenAI's. A [`Request`] becomes a standard one before anything else reads it, and a
//! [`Reply`] or [`Stream`] converts the standard response last. So it needs no pairing with each provider's format.

mod history;
mod reply;
mod request;
mod stream;
pub mod upstream;

pub use self::{
    reply::{Reply, error},
    request::{Error, Operation, Request},
    stream::Stream,
};

/// A route of Ollama's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "named after their paths")]
pub enum Route {
    Chat,
    Generate,
    Embed,
    /// The older form of `Embed`, for one text.
    Embeddings,
    Show,
    Tags,
    Ps,
    Version,
    /// It administers a server or an account, and isn't served.
    Closed,
}

impl Route {
    /// The route of a canonical path.
    pub fn of(method: &str, path: &str) -> Option<Self> {
        Some(match (method, path.strip_prefix("/api/")?) {
            ("POST", "chat") => Self::Chat,
            ("POST", "generate") => Self::Generate,
            ("POST", "embed") => Self::Embed,
            ("POST", "embeddings") => Self::Embeddings,
            ("POST", "show") => Self::Show,
            ("GET" | "HEAD", "tags") => Self::Tags,
            ("GET", "ps") => Self::Ps,
            ("GET" | "HEAD", "version") => Self::Version,
            (_, "pull" | "push" | "create" | "copy" | "delete" | "me" | "signout") => Self::Closed,
            (_, rest) if rest.starts_with("blobs/") => Self::Closed,
            _ => return None,
        })
    }

    /// What it stands for, until its body tells more.
    pub fn operation(self) -> Option<Operation> {
        match self {
            Self::Chat | Self::Generate => Some(Operation::Chat),
            Self::Embed | Self::Embeddings => Some(Operation::Embeddings),
            Self::Show | Self::Tags | Self::Ps | Self::Version => Some(Operation::Models),
            Self::Closed => None,
        }
    }
}
