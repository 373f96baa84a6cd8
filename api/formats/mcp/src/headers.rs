//! The headers that repeat parts of a body. Whatever routes by one must find the same in the other.

use std::borrow::Cow;

use base64::{Engine, prelude::BASE64_STANDARD};

use crate::{
    Fault, Kind, Message, Meta, Method, Version,
    fault::{HEADER_MISMATCH, INVALID_PARAMS, INVALID_REQUEST},
    meta,
};

/// The version of a request.
pub const VERSION: &str = "mcp-protocol-version";
/// Its method.
pub const METHOD: &str = "mcp-method";
/// Its tool, prompt, resource or task.
pub const NAME: &str = "mcp-name";
/// Its legacy session.
pub const SESSION: &str = "mcp-session-id";
/// The gateway's name for its caller. Only a server that has responded with the value `required` in it is sent that.
pub const CALLER: &str = "x-octelium-caller";
/// What the headers that repeat arguments begin with.
pub const PARAM: &str = "mcp-param-";

/// The values of these headers in a client's request.
#[derive(Debug, Clone, Copy, Default)]
#[allow(missing_docs, reason = "the constants above say it")]
pub struct Sent<'a> {
    pub version: Option<&'a [u8]>,
    pub method: Option<&'a [u8]>,
    pub name: Option<&'a [u8]>,
    pub session: Option<&'a [u8]>,
}

fn wrapped(value: &[u8]) -> Option<&[u8]> {
    value.strip_prefix(b"=?base64?")?.strip_suffix(b"?=")
}

fn is_printable(value: &[u8]) -> bool {
    value.iter().all(|byte| matches!(byte, b' '..=b'~'))
}

/// A text as the value of `Mcp-Name` or `Mcp-Param-*`.
pub fn encode(text: &str) -> Cow<'_, str> {
    let is_plain =
        is_printable(text.as_bytes()) && text.trim_matches(' ') == text && wrapped(text.as_bytes()).is_none();
    if is_plain { text.into() } else { format!("=?base64?{}?=", BASE64_STANDARD.encode(text)).into() }
}

/// The text in such a value; `None` if it is malformed.
pub fn decode(value: &[u8]) -> Option<Cow<'_, str>> {
    match wrapped(value) {
        Some(encoded) => String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok().map(Cow::Owned),
        None => str::from_utf8(value).ok().filter(|_| is_printable(value)).map(Cow::Borrowed),
    }
}

/// The error for a header that is missing, or says something else than the body.
pub fn mismatch(header: &str) -> Fault {
    Fault::new(HEADER_MISMATCH, format!("the header `{header}` is missing, or disagrees with the body"))
}

impl Sent<'_> {
    /// The version in the header, if there is one.
    ///
    /// # Errors
    /// If it isn't among `served`.
    pub fn version(&self, served: &[Version]) -> Result<Option<Version>, Fault> {
        let known = |name| Version::named(name).filter(|version| served.contains(version));
        self.version
            .map(|name| known(name).ok_or_else(|| Fault::unsupported(&String::from_utf8_lossy(name), served)))
            .transpose()
    }

    /// Compares the headers with the message, and finds its version. `None`: that of its session holds.
    ///
    /// # Errors
    /// If they disagree, something is missing, or the version isn't among `served`, which has the newest first.
    pub fn check(&self, message: &Message, served: &[Version]) -> Result<Option<Version>, Fault> {
        let Meta { version: claimed, capabilities, .. } = message.meta();
        let named = self.version.and_then(Version::named);
        let is_modern =
            named == Some(Version::MODERN) || claimed.is_set() && !(named.is_some() && self.session.is_some());
        let is_strict = is_modern && message.kind == Kind::Request;
        if is_strict && !(claimed.is_set() && capabilities.is_object()) {
            let message = format!("`params._meta` needs `{}` and `{}`", meta::VERSION, meta::CAPABILITIES);
            return Err(Fault::new(INVALID_PARAMS, message));
        }
        if is_modern
            && claimed.is_set()
            && (self.version.is_none() || claimed.text().as_deref().map(str::as_bytes) != self.version)
        {
            return Err(mismatch("MCP-Protocol-Version"));
        }
        if self.method.map_or(is_strict, |method| method != message.method_name().as_bytes()) {
            return Err(mismatch("Mcp-Method"));
        }
        let needs_name =
            is_strict && matches!(message.method, Method::CallTool | Method::GetPrompt | Method::ReadResource);
        if let Some(name) = message.subject().and_then(|(_, value)| value.text())
            && self.name.map_or(needs_name, |sent| decode(sent) != Some(name))
        {
            return Err(mismatch("Mcp-Name"));
        }
        if message.method == Method::Initialize && !is_modern {
            let asked = message.params().get("protocolVersion").text();
            let asked = asked.ok_or_else(|| Fault::new(INVALID_PARAMS, "`params.protocolVersion` must be a string"))?;
            let mut legacy = served.iter().copied().filter(|version| !version.is_modern());
            let agreed = legacy.clone().find(|version| version.name() == asked).or_else(|| legacy.next());
            return agreed.map(Some).ok_or_else(|| Fault::unsupported(&asked, served));
        }
        match self.version(served)? {
            Some(version) if is_modern && !version.is_modern() => Err(Fault::unsupported(version.name(), served)),
            _ if is_modern && message.kind == Kind::Response => {
                Err(Fault::new(INVALID_REQUEST, "clients of this version send no responses"))
            }
            version => Ok(version.filter(|_| is_modern)),
        }
    }
}
