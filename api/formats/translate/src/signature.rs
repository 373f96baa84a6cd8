//! Providers sign their reasoning, and want it back with the result of a tool call. Callers carry
//! signatures where their format has room, wrapped with the name of the signer. Only that signer gets them back.

use std::borrow::Cow;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use octelium_llm::Protocol;

use crate::{
    Target,
    gemini::write_request::is_vertex,
    out::{Text, escape, unescape},
};

/// What is wrapped follows this. It has only characters that Anthropic allows in the ID of a call.
pub const MARKER: &str = "__sig_";
/// No call follows more blocks of reasoning.
const WRAPPED_MAX: usize = 64;

/// Who takes a piece of reasoning back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum Signer {
    /// It has no signature, or one that is unknown or damaged.
    #[default]
    Nobody = b'n',
    /// Anthropic's models, on any platform.
    Claude = b'a',
    /// Other models on Bedrock.
    Bedrock = b'b',
    Gemini = b'g',
    /// Gemini on Vertex AI. It and the Gemini API refuse each other's signatures.
    Vertex = b'v',
    /// Servers of Chat. Only those that send `reasoning_details` sign anything.
    Chat = b'c',
    /// Servers of Responses.
    Responses = b'r',
}

impl Signer {
    /// Whether it signs calls, and not the reasoning before them.
    pub fn signs_calls(self) -> bool {
        matches!(self, Self::Gemini | Self::Vertex)
    }

    pub fn of(target: &Target<'_>) -> Self {
        match target.provider.protocol {
            Protocol::OpenAi => Self::Chat,
            Protocol::Anthropic => Self::Claude,
            Protocol::Gemini if is_vertex(target) => Self::Vertex,
            Protocol::Gemini => Self::Gemini,
            Protocol::Bedrock if target.provider.facts.parameters.is_claude || target.model.contains("claude") => {
                Self::Claude
            }
            Protocol::Bedrock => Self::Bedrock,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Signature<'a> {
    pub signer: Signer,
    /// Whether `data` is the reasoning itself, encrypted.
    pub is_redacted: bool,
    /// Escaped.
    pub data: Cow<'a, [u8]>,
}

/// The marker, then in Base64 a line for each signature and a checksum. Some clients cut IDs short.
pub fn wrap<'s>(signatures: impl IntoIterator<Item = &'s Signature<'s>>) -> Vec<u8> {
    let mut lines = Vec::new();
    for signature in signatures {
        let letter = signature.signer as u8;
        lines.push(if signature.is_redacted { letter.to_ascii_uppercase() } else { letter });
        lines.extend(unescape(&signature.data).into_iter().filter(|byte| *byte != b'\n').chain(*b"\n"));
    }
    lines.extend(crc32fast::hash(&lines).to_be_bytes());
    [MARKER.as_bytes(), BASE64_URL_SAFE_NO_PAD.encode(lines).as_bytes()].concat()
}

/// What stands before the marker, and what follows it.
pub fn split(text: Text<'_>) -> (Text<'_>, Option<Text<'_>>) {
    // After a backslash, the cut would be within an escape.
    let at = memchr::memmem::find(text, MARKER.as_bytes()).filter(|at| !text[..*at].ends_with(b"\\"));
    at.map_or((text, None), |at| (&text[..at], Some(&text[at + MARKER.len()..])))
}

/// The signatures that follow a marker. What is damaged is one signature of nobody.
pub fn unwrap(wrapped: Text<'_>) -> Vec<Signature<'static>> {
    let read = || {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(wrapped).ok()?;
        let (lines, sum) = bytes.split_last_chunk()?;
        let lines = str::from_utf8(lines).ok().filter(|_| crc32fast::hash(lines).to_be_bytes() == *sum)?;
        let signatures = lines.split_terminator('\n').take(WRAPPED_MAX).map(|line| {
            let (letter, data) = line.as_bytes().split_first()?;
            let mut signers =
                [Signer::Claude, Signer::Bedrock, Signer::Gemini, Signer::Vertex, Signer::Chat, Signer::Responses]
                    .into_iter();
            let signer = signers.find(|signer| *signer as u8 == letter.to_ascii_lowercase())?;
            Some(Signature { signer, is_redacted: letter.is_ascii_uppercase(), data: escape(data).into() })
        });
        signatures.collect::<Option<Vec<_>>>()
    };
    read().unwrap_or_else(|| vec![Signature::default()])
}

/// The signature in a member that holds one. Unless it is wrapped, it is of `native`.
pub fn read(text: Text<'_>, native: Signer, is_redacted: bool) -> Signature<'_> {
    match text.strip_prefix(MARKER.as_bytes()) {
        Some(wrapped) => unwrap(wrapped).pop().unwrap_or_default(),
        None if text.is_empty() => Signature::default(),
        None => Signature { signer: native, is_redacted, data: text.into() },
    }
}
