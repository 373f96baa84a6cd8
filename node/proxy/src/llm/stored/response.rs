//! Seals the IDs and the encrypted content in a provider's response, and takes raw IDs out of its errors.

use std::collections::HashMap;

use bytes::Bytes;
use http::{HeaderMap, header};
use octelium_http::{BodyError, Response, Transform};
use octelium_llm::{
    Endpoint, Prompt, Recognized,
    references::{Kind, Layout, Scanner},
};
use octelium_plugins::Reservation;
use octelium_tokens::owned::split;

use super::{Home, Owner, References, conversation, leads_to_route, request::REPEATED_BYTES_MAX};
use crate::{
    inbound::body,
    llm::{attempts::receive::has_type, failed::ERROR_BYTES_MAX},
    respond::{Code, Rejection},
};

/// So many IDs of a response are sealed only once.
const KEPT_MAX: usize = 256;
/// The largest encrypted content.
const HELD_BYTES_MAX: usize = 32 << 20;
/// So much is held without counting it against the node's memory for bodies.
const UNCOUNTED_BYTES_MAX: usize = 32 << 10;
/// The beginnings of what is taken for an ID in an error.
pub(super) const PREFIXES: [&str; 19] = [
    conversation::PREFIX,
    "resp_",
    "msg_",
    "rs_",
    "fc_",
    "ctc_",
    "ws_",
    "fs_",
    "ci_",
    "ig_",
    "mcp_",
    "cmp_",
    "cntr_",
    "cfile_",
    "container_",
    "file-",
    "file_",
    "batch_",
    "msgbatch_",
];
const ID_CHARS_MIN: usize = 20;

/// How one response is sealed.
pub(crate) struct Sealing {
    owner: Owner,
    layout: Layout,
    home: Home,
    /// Whether the response's own ID leads to something.
    is_stored: bool,
    pub(super) is_inherited: bool,
    /// What the request has named comes back as it was sent. Otherwise a caller could have any raw ID sealed.
    sent: Vec<(String, String)>,
    sealed: HashMap<String, String>,
}

impl Sealing {
    /// Whether a response on this route of a provider may have references that the caller gets.
    pub fn is_needed(route: &Recognized, prompt: &Prompt, is_translated: bool) -> bool {
        // Only tools that the provider runs, compaction and sound leave something behind, and none of these has a bound.
        let may_store = prompt.is_stored || prompt.unbounded.is_some();
        let has_some = matches!(route.endpoint, Endpoint::Messages | Endpoint::ChatCompletions);
        // An unknown route may list the objects of others, and sealing would make them the caller's.
        let has_references = prompt.has_references && route.endpoint != Endpoint::Other;
        route.is_of_responses() || !is_translated && (has_some && may_store || has_references)
    }

    pub fn new(owner: Owner, home: Home, is_stored: bool, of_request: Option<&References>) -> Self {
        let (sent, is_inherited) = of_request.map(|found| (found.sent.clone(), found.is_inherited)).unwrap_or_default();
        Self { owner, layout: Layout::Common, home, is_stored, is_inherited, sent, sealed: HashMap::new() }
    }

    /// The same for a response in this layout.
    pub fn in_layout(self, layout: Layout) -> Self {
        Self { owner: self.owner.of_responses(layout), layout, ..self }
    }

    /// Notes an ID of the request's path or query.
    pub(super) fn add(&mut self, raw: &str, sent: &str) {
        self.sealed.insert(raw.to_owned(), sent.to_owned());
    }

    fn known(&self, raw: &str) -> Option<String> {
        let sent =
            self.sent.binary_search_by(|(known, _)| known.as_str().cmp(raw)).ok().map(|index| &self.sent[index].1);
        sent.or_else(|| (raw.len() <= REPEATED_BYTES_MAX).then(|| self.sealed.get(raw))?).cloned()
    }

    fn replace(&mut self, kind: Kind, raw: &str) -> Option<String> {
        let replacement = match kind {
            Kind::External => None,
            Kind::Response if !self.is_stored && !raw.starts_with("resp_") => None,
            Kind::Message => String::from_utf8(hide(raw.as_bytes(), &|raw| self.known(raw))).ok(),
            _ => self.known(raw).or_else(|| {
                let is_inherited = match kind {
                    Kind::Response | Kind::Conversation => self.is_inherited,
                    Kind::Previous => self.is_inherited || raw.starts_with(conversation::PREFIX),
                    // A list of input items repeats what a caller has written. That must not lead to a response or another route.
                    _ => leads_to_route(raw),
                };
                let sealed = self.owner.keys.seal(&self.owner.binding, &self.owner.stamp, self.home, raw, is_inherited);
                if raw.len() <= REPEATED_BYTES_MAX && self.sealed.len() < KEPT_MAX {
                    self.add(raw, &sealed);
                }
                Some(sealed)
            }),
        };
        replacement.filter(|replacement| replacement != raw)
    }

    pub fn apply(self, response: &mut Response, reserver: &body::Reserver) {
        // Bedrock's events have lengths and checksums, and Bedrock stores nothing.
        if ["application/vnd.amazon.", "audio/", "image/"]
            .iter()
            .any(|start| has_type(&response.headers, start.as_bytes()))
        {
            return;
        }
        let (body, is_sse) = (std::mem::take(&mut response.body), has_type(&response.headers, b"text/event-stream"));
        response.headers.remove(header::CONTENT_LENGTH);
        response.body = match response.status.is_success() {
            true => body.transform(Success {
                scanner: Scanner::with_layout(self.layout, is_sse),
                sealing: self,
                reservation: reserver.reserve_answer(),
            }),
            false => body.transform(Failure { sealing: self, held: Vec::new() }),
        };
    }
}

impl Owner {
    /// Seals the answer in a line of a batch's results. `is_inherited`: whether its request may build on something without an owner.
    pub fn seal_json(&self, home: Home, json: &[u8], is_inherited: bool) -> Result<Vec<u8>, Rejection> {
        let mut sealing = Sealing { is_inherited, ..Sealing::new(self.clone(), home, false, None) };
        let mut scanner = Scanner::new(false);
        let sealed = scanner.push(json, &mut |kind, raw| sealing.replace(kind, raw));
        match scanner.held_bytes() {
            0 => Ok(sealed.unwrap_or_else(|| json.to_vec())),
            _ => Err(Rejection::new(Code::UpstreamMalformed, "the provider's JSON ends within a string")),
        }
    }
}

struct Success {
    sealing: Sealing,
    scanner: Scanner,
    reservation: Box<dyn Reservation>,
}

impl Transform for Success {
    fn piece(&mut self, piece: Bytes, _is_last: bool) -> Result<Bytes, BodyError> {
        let before = self.scanner.held_bytes();
        let sealed = self.scanner.push(&piece, &mut |kind, raw| self.sealing.replace(kind, raw));
        let held = self.scanner.held_bytes();
        if held > HELD_BYTES_MAX || held != before && !self.reservation.resize(held.saturating_sub(UNCOUNTED_BYTES_MAX))
        {
            return Err(BodyError::Plugin(Code::Overloaded, "no memory is left for the response's encrypted content"));
        }
        Ok(sealed.map_or(piece, Bytes::from))
    }
}

/// An error has no fixed form, so all of it counts as text.
struct Failure {
    sealing: Sealing,
    held: Vec<u8>,
}

impl Transform for Failure {
    fn piece(&mut self, piece: Bytes, _is_last: bool) -> Result<Bytes, BodyError> {
        if self.held.len() + piece.len() > ERROR_BYTES_MAX {
            return Err(BodyError::Plugin(Code::UpstreamMalformed, "the provider's error is too large"));
        }
        self.held.extend_from_slice(&piece);
        Ok(Bytes::new())
    }

    fn end(&mut self, _trailers: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
        Ok(hide(&self.held, &|raw| self.sealing.known(raw)).into())
    }
}

/// An error's text with the `known` IDs replaced, and without other IDs or encrypted content. These aren't sealed, since errors
/// repeat whatever a caller sends.
pub(crate) fn hide(text: &[u8], known: &dyn Fn(&str) -> Option<String>) -> Vec<u8> {
    let of_id = |word: &str| {
        let is_random =
            |rest: &str| rest.len() >= ID_CHARS_MIN && rest.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let unknown = split(word).filter(|(prefix, rest)| PREFIXES.contains(prefix) && is_random(rest));
        known(word).or_else(|| unknown.map(|(prefix, _)| format!("{prefix}...")))
    };
    replace_words(text, b"_-+/=:", &|word| match word.len() > REPEATED_BYTES_MAX {
        true => Some("...".to_owned()),
        false => known(word).or_else(|| String::from_utf8(replace_words(word.as_bytes(), b"_-", &of_id)).ok()),
    })
}

/// Words consist of letters, digits and `signs`. JSON's escapes stand between them.
fn replace_words(mut text: &[u8], signs: &[u8], replace: &dyn Fn(&str) -> Option<String>) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    while !text.is_empty() {
        let (word, rest) =
            text.split_at(text.iter().take_while(|byte| byte.is_ascii_alphanumeric() || signs.contains(byte)).count());
        let replacement = str::from_utf8(word).ok().filter(|word| !word.is_empty()).and_then(replace);
        out.extend_from_slice(replacement.as_ref().map_or(word, String::as_bytes));
        let between = match rest {
            [b'\\', b'u', ..] => 6,
            [b'\\', ..] => 2,
            _ => 1,
        };
        let (between, rest) = rest.split_at(rest.len().min(between));
        out.extend_from_slice(between);
        text = rest;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_keeps_no_raw_id() {
        let known = |raw: &str| ["rs_1", "a+b="].contains(&raw).then(|| "OWNED".to_owned());
        let text = format!(
            r"\u0027rs_1\u0027\nrs_1 /v1/rs_1/x rs_12 a+b= fc_{0} req_{0} file_id {1}.\",
            "0".repeat(48),
            "A".repeat(300)
        );
        let hidden =
            format!(r"\u0027OWNED\u0027\nOWNED /v1/OWNED/x rs_12 OWNED fc_... req_{} file_id ....\", "0".repeat(48));
        assert_eq!(String::from_utf8(hide(text.as_bytes(), &known)).unwrap(), hidden);
    }
}
