//! Reads the usage in the results of a batch. Of a line that is too long to hold, it reads the beginning and the end.

use memchr::{memchr, memmem};

use crate::{
    Endpoint, Reading,
    json::{self, Json},
};

/// What is kept of a line's beginning, and of its end.
const HEAD_BYTES: usize = 1 << 20;
const TAIL_BYTES: usize = 64 << 10;

/// What became of one request.
#[derive(Debug)]
pub struct Outcome {
    /// The caller's name for it.
    pub custom_id: String,
    /// `None` if it has failed, expired or was cancelled, which costs nothing.
    pub reading: Option<Reading>,
}

/// The results of OpenAI or Anthropic, as they arrive.
pub struct Results {
    endpoint: Endpoint,
    line: Vec<u8>,
    is_cut: bool,
}

impl Results {
    /// For requests to this route.
    pub fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, line: Vec::new(), is_cut: false }
    }

    /// Calls `each` for every line that these bytes end.
    pub fn push(&mut self, mut bytes: &[u8], mut each: impl FnMut(Outcome)) {
        while let Some(end) = memchr(b'\n', bytes) {
            self.hold(&bytes[..end]);
            let outcome = if std::mem::take(&mut self.is_cut) { self.read_ends() } else { self.read_whole() };
            outcome.into_iter().for_each(&mut each);
            self.line.clear();
            bytes = &bytes[end + 1..];
        }
        self.hold(bytes);
    }

    fn hold(&mut self, bytes: &[u8]) {
        self.line.extend_from_slice(bytes);
        if self.line.len() > HEAD_BYTES + 2 * TAIL_BYTES {
            self.line.drain(HEAD_BYTES..self.line.len() - TAIL_BYTES);
            self.is_cut = true;
        }
    }

    fn read_whole(&self) -> Option<Outcome> {
        let line = self.line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.line);
        let [custom_id, response, result] = Json::new(line).pick(["custom_id", "response", "result"]);
        let [status, body] = response.pick(["status_code", "body"]);
        let body = if result.is_object() { result.get("message") } else { body };
        let is_billed = body.is_object() && status.count().is_none_or(|status| status < 400);
        let reading = is_billed.then(|| Reading::of_whole(self.endpoint, body.raw()));
        Some(Outcome { custom_id: custom_id.text()?.into_owned(), reading })
    }

    /// Providers write `custom_id` before the content and `usage` after it. Within a string, their quotes would be escaped.
    fn read_ends(&self) -> Option<Outcome> {
        let value = |after_key: usize| {
            let rest = self.line[after_key..].trim_ascii_start().strip_prefix(b":")?.trim_ascii_start();
            rest.get(..json::value_end(rest, 0)?).map(Json::new)
        };
        let (id_key, usage_key) = (b"\"custom_id\"", b"\"usage\"");
        let custom_id = value(memmem::find(&self.line, id_key)? + id_key.len())?.text()?.into_owned();
        // The caller's `metadata` may follow with the same key, but only with a string.
        let places = memmem::rfind_iter(&self.line[HEAD_BYTES..], usage_key).take(64);
        let usage = places.filter_map(|at| value(HEAD_BYTES + at + usage_key.len())).find(|usage| usage.is_object());
        let mut reading = Reading::default();
        reading.add_tail(self.endpoint, &[&b"\"usage\":"[..], usage.map_or(&b"null"[..], Json::raw), b"}"].concat());
        Some(Outcome { custom_id, reading: Some(reading) })
    }
}
