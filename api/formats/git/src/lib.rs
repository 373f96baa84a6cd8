//! Reads the requests of git's smart HTTP protocol (gitprotocol-http(5)), and writes the refusal of a push.
//!
//! People approve what is read here, so whatever a server might read in another way is an error.

mod commands;
mod history;
mod pack;
mod packet;

pub use commands::{Commands, Update};
pub use history::{Ancestry, Commit, History};
pub use pack::Pack;
pub use packet::FLUSH;

/// Why a request can't be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// More bytes may complete it.
    #[error("it ends too early")]
    Incomplete,
    /// Names the part.
    #[error("it has a malformed {0}")]
    Malformed(&'static str),
    /// Reading it would take too long.
    #[error("it has more than {} objects, or {} MiB uncompressed", pack::OBJECTS_MAX, pack::INFLATED_BYTES_MAX >> 20)]
    TooLarge,
}

/// Whether this is the body of a request to `git-upload-pack`, in any version of the protocol.
pub fn is_fetch(mut body: &[u8]) -> bool {
    const DELIMITER: &[u8] = b"0001";
    let mut has_request = body == FLUSH;
    while !body.is_empty() {
        body = body.strip_prefix(DELIMITER).unwrap_or(body);
        let Ok(line) = packet::line(&mut body) else { return false };
        has_request |= line.is_some_and(|line| line.starts_with("want ") || line.starts_with("command="));
    }
    has_request
}

/// Whether it is a SHA-1 or SHA-256 as git writes it.
fn is_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}
