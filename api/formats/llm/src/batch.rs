//! The requests of a batch: the lines of OpenAI's JSONL file, or the items of Anthropic's `requests`.

mod results;
mod splitter;

pub use self::{
    results::{Outcome, Results},
    splitter::Splitter,
};
use crate::{
    Protocol,
    json::{self, Json, Malformed},
};

const BOM: &[u8] = b"\xef\xbb\xbf";
/// The members of a line. There may be no others, as a provider might take one for these.
const OPENAI_MEMBERS: &[&str] = &["custom_id", "method", "url", "body"];
const ANTHROPIC_MEMBERS: &[&str] = &["custom_id", "params"];

/// Why a batch can't be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say it")]
pub enum Error {
    #[error("the text is in UTF-16 or UTF-32; save it as UTF-8")]
    Encoding,
    #[error("it has more than {0} bytes")]
    TooLarge(usize),
    #[error("the body must be a JSON object with only `requests`, a list of objects")]
    NoRequests,
    #[error("it must be one whole JSON object, but has {0}")]
    Json(#[from] Malformed),
    #[error("it must be a JSON object with `{}`, and nothing else", .0.join("`, `"))]
    Members(&'static [&'static str]),
    #[error("`method` must be POST")]
    Method,
}

/// One request.
#[derive(Debug, Clone)]
pub struct Line<'a> {
    /// The [standard path](standard_path) of its route.
    pub path: String,
    /// What the same call would have as its body.
    pub body: Json<'a>,
}

impl<'a> Line<'a> {
    /// # Errors
    /// If it is no request, or an ambiguous one.
    pub fn read(protocol: Protocol, bytes: &'a [u8]) -> Result<Self, Error> {
        json::check(bytes)?;
        let (names, path) =
            if protocol == Protocol::Anthropic { (ANTHROPIC_MEMBERS, "/v1/messages") } else { (OPENAI_MEMBERS, "") };
        let mut line = Self { path: path.to_owned(), body: Json::default() };
        for member in Json::new(bytes).members() {
            match *names.iter().find(|name| name.as_bytes() == &*member.key).ok_or(Error::Members(names))? {
                "method" if member.value.text().as_deref() != Some("POST") => return Err(Error::Method),
                "url" => line.path = standard_path(&member.value.text().unwrap_or_default()),
                "body" | "params" => line.body = member.value,
                _ => {}
            }
        }
        if line.body.is_object() && !line.path.is_empty() { Ok(line) } else { Err(Error::Members(names)) }
    }
}

/// A line's `url` or a batch's `endpoint` with its version, which Azure's users leave out.
pub fn standard_path(url: &str) -> String {
    format!("/v1{}", url.strip_prefix("/v1").unwrap_or(url))
}

/// Whether a text that begins so has two or four bytes for each ASCII character.
pub fn is_wide(start: &[u8]) -> bool {
    matches!(start, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, ..] | [_, 0, ..])
}

/// Whether a file that begins so is meant for a batch.
pub fn is_input(start: &[u8]) -> bool {
    let start = start.strip_prefix(BOM).unwrap_or(start).trim_ascii_start();
    let line = start.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let has = |name: &str| Json::new(line).get(name).is_set();
    // `start` may end within a long body, which may come before the ID.
    let is_cut = line.starts_with(b"{") && line.len() == start.len() && json::value_end(line, 0).is_none();
    if is_cut {
        has("custom_id") || has("method") || line.starts_with(b"{\"body\"")
    } else {
        has("custom_id") && has("body")
    }
}

/// `whole` with `new` in place of `part`, which lies within it.
pub fn replaced(whole: &[u8], part: &[u8], new: &[u8]) -> Vec<u8> {
    let start = part.as_ptr().addr() - whole.as_ptr().addr();
    [&whole[..start], new, &whole[start + part.len()..]].concat()
}
