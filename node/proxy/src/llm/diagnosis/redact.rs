//! Takes credentials, and what it quotes of the prompt, out of a provider's message. Names of fields, models and tools stay.

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
    sync::{Arc, LazyLock},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use memchr::memmem;
use octelium_guard::{Action, Matcher, Patterns, Scanner};
use octelium_llm::json::{self, Json};

const GAP: &str = "…";
const MESSAGE_BYTES_MAX: usize = 512;
/// So much of a message is examined.
const EXAMINED_BYTES_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 96;
/// So many letters in a row that the prompt has too are a quotation. Fewer are, if they are a whole text or in quotation marks.
const RUN_LETTERS: usize = 16;
/// The prompt is searched for so many short quotations. Further ones are removed unseen.
const SEARCHES_MAX: usize = 32;
/// Of a prompt with more letters or a larger body, the rest counts as unknown.
const PROMPT_LETTERS_MAX: usize = 2 << 20;
const PROMPT_BYTES_MAX: usize = 16 << 20;
/// Members whose short values are an API's words, not the caller's.
const KEYWORDS: &str =
    "model role type required effort reasoning_effort tool_choice service_tier format media_type mime_type mimeType";
/// What precedes the input that Pydantic repeats.
const INPUTS: [&str; 4] = [", 'input': ", ", \"input\": ", ",\"input\":", "input_value="];

static SECRETS: LazyLock<Arc<Patterns>> = LazyLock::new(|| {
    Arc::new(Patterns::new(&[(Matcher::Secrets(&[]), Action::Replace)]).expect("only an expression can be invalid"))
});

/// Knows what was sent with one attempt.
pub(super) struct Redactor {
    credentials: Vec<String>,
    /// Of models and tools, which the record has anyway.
    names: Vec<Arc<str>>,
}

impl Redactor {
    /// `headers` are the values of those with a credential.
    pub fn new<'a>(headers: impl Iterator<Item = &'a [u8]>, names: Vec<Arc<str>>) -> Self {
        let mut credentials = Vec::new();
        for header in headers.map(String::from_utf8_lossy) {
            let pair = header.trim().strip_prefix("Basic ").and_then(|pair| BASE64_STANDARD.decode(pair).ok());
            credentials.extend(header.split_whitespace().next_back().map(str::to_owned));
            credentials.extend(pair.and_then(|pair| Some(String::from_utf8(pair).ok()?.split_once(':')?.1.to_owned())));
        }
        credentials.retain(|credential| credential.len() > 3);
        Self { credentials, names }
    }

    /// Only whole ones are sought. Otherwise a caller who has guesses echoed could learn a credential piece by piece.
    pub fn without_credentials(&self, text: &str) -> String {
        self.credentials.iter().fold(text.to_owned(), |text, credential| text.replace(credential, GAP))
    }

    /// An identifier as it is; empty for any other text.
    pub fn id(&self, text: &str) -> String {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.[]/=".contains(&byte));
        let is_id = is_plain && text.len() <= NAME_BYTES_MAX && self.without_credentials(text) == text;
        if is_id { text.to_owned() } else { String::new() }
    }

    /// The same, unless it looks like a key.
    pub fn name(&self, text: &str) -> String {
        let name = self.id(text);
        if spans(&name, is_of_key).any(|span| looks_like_key(&name[span])) { String::new() } else { name }
    }

    /// At most 512 bytes on one line. Without the `request`, all that could be a quotation goes.
    pub fn message(&self, message: &str, request: Option<&[u8]>) -> String {
        let text = cut(&without_inputs(&self.without_credentials(message)), EXAMINED_BYTES_MAX);
        let Ok(scanned) = Scanner::new(SECRETS.clone(), Arc::new([Arc::<str>::from(GAP)])).text(&text) else {
            return GAP.into();
        };
        let text = scanned.unwrap_or(text);
        let mut hidden = vec![false; text.len()];
        if !text.is_empty() {
            Prompt::of(request.unwrap_or_default()).hide_quotations(&text, &mut hidden);
        }
        // Escapes would hide a quotation from the search.
        let is_escaped = |word: &str| word.contains("\\u") || word.contains("\\x");
        let escaped = spans(&text, |sign| !sign.is_whitespace()).filter(|span| is_escaped(&text[span.clone()]));
        let keys = spans(&text, is_of_key).filter(|span| looks_like_key(&text[span.clone()]));
        keys.chain(escaped).for_each(|span| hidden[span].fill(true));
        for word in spans(&text, |sign| sign.is_ascii_alphanumeric()) {
            let is_touched = hidden[word.clone()].contains(&true);
            hidden[word].fill(is_touched);
        }
        for name in self.names.iter().filter(|name| name.len() > 1) {
            let found = text.match_indices(&**name).map(|(start, _)| start..start + name.len());
            found.filter(|span| is_whole(&text, span)).for_each(|span| hidden[span].fill(false));
        }
        cut(&shown(&text, &hidden), MESSAGE_BYTES_MAX)
    }
}

/// At most so many bytes, without a part of a word.
pub(super) fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let kept = &text[..text.floor_char_boundary(bytes_max - GAP.len())];
    [kept.trim_end_matches(|sign: char| sign.is_ascii_graphic()), GAP].concat()
}

/// The text with one gap for each hidden part, and without what steers a terminal or hides text.
fn shown(text: &str, hidden: &[bool]) -> String {
    let mut out = String::with_capacity(text.len());
    for (at, sign) in text.char_indices() {
        let is_invisible = matches!(
            u32::from(sign),
            0x61c | 0x200b..=0x200f | 0x202a..=0x202e | 0x2060..=0x206f | 0xfeff | 0xe0000..=0xe007f
        );
        if hidden[at..at + sign.len_utf8()].contains(&true) || sign == '…' {
            match out.trim_end().ends_with(GAP) {
                true => out.truncate(out.trim_end().len()),
                false => out.push_str(GAP),
            }
        } else if !(sign.is_whitespace() || sign.is_control() || is_invisible) {
            out.push(sign);
        } else if !out.ends_with(' ') {
            out.push(' ');
        }
    }
    out.trim().to_owned()
}

/// The longest runs of signs of a kind.
fn spans(text: &str, is_of_kind: fn(char) -> bool) -> impl Iterator<Item = Range<usize>> {
    text.split(move |sign| !is_of_kind(sign)).filter(|run| !run.is_empty()).map(move |run| {
        let start = run.as_ptr().addr() - text.as_ptr().addr();
        start..start + run.len()
    })
}

/// Whether a span begins and ends with words.
fn is_whole(text: &str, span: &Range<usize>) -> bool {
    let is_letter =
        |at: Option<usize>| at.and_then(|at| text.as_bytes().get(at)).is_some_and(u8::is_ascii_alphanumeric);
    !is_letter(span.start.checked_sub(1)) && !is_letter(Some(span.end))
}

fn is_of_key(sign: char) -> bool {
    sign.is_ascii_alphanumeric() || matches!(sign, '-' | '_' | '+' | '*')
}

/// A masked key counts too, since it shows some of its characters.
fn looks_like_key(word: &str) -> bool {
    let is_turn = |pair: &&[u8]| {
        pair.iter().all(u8::is_ascii_alphanumeric) && pair[0].is_ascii_digit() != pair[1].is_ascii_digit()
    };
    let is_random = |run: &str| run.len() >= 20 && run.contains(|sign: char| sign.is_ascii_digit());
    word.starts_with("sk-")
        || word.contains("***")
        || word.split(['-', '_', '+']).any(is_random)
        || word.len() >= 20 && word.as_bytes().windows(2).filter(is_turn).count() >= 6
}

/// Replaces the values that Pydantic repeats, so that the errors after them fit.
fn without_inputs(mut text: &str) -> String {
    let mut out = String::new();
    while out.len() < EXAMINED_BYTES_MAX
        && let Some((at, marker)) = INPUTS.iter().filter_map(|marker| Some((text.find(marker)?, marker))).min()
    {
        let (before, value) = text.split_at(at + marker.len());
        out.extend([before, GAP]);
        // This form leaves out the middle of a value, so its brackets needn't match.
        let end = if marker.ends_with('=') { value.find(", input_type=") } else { literal_end(value) };
        text = &value[end.unwrap_or(value.len())..];
    }
    out + text
}

/// The end of the literal of Python or JSON with which a text begins.
fn literal_end(text: &str) -> Option<usize> {
    let (mut depth, mut quote, mut is_escaped) = (0_usize, None, false);
    text.bytes().position(|byte| {
        match (quote, byte) {
            _ if std::mem::take(&mut is_escaped) => {}
            (Some(_), b'\\') => is_escaped = true,
            (Some(open), _) => quote = (open != byte).then_some(open),
            (None, b'\'' | b'"') => quote = Some(byte),
            (None, b'{' | b'[' | b'(') => depth += 1,
            (None, b',' | b'}' | b']' | b')') if depth == 0 => return true,
            (None, b'}' | b']' | b')') => depth -= 1,
            (None, _) => {}
        }
        false
    })
}

/// What stands within quotation marks. An apostrophe opens and closes none, and one that isn't closed lasts to the end.
fn quoted(text: &str) -> Vec<Range<usize>> {
    let (bytes, mut all, mut at) = (text.as_bytes(), Vec::new(), 0);
    let is_letter = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_alphanumeric);
    while at < bytes.len() {
        let mark = bytes[at];
        if matches!(mark, b'\'' | b'"' | b'`') && (at == 0 || !is_letter(at - 1)) {
            let closes = |end: &usize| bytes[*end] == mark && bytes[*end - 1] != b'\\' && !is_letter(*end + 1);
            let end = (at + 1..bytes.len()).find(closes).unwrap_or(bytes.len());
            all.push(at + 1..end);
            at = end;
        }
        at += 1;
    }
    all
}

/// The bytes of a text's letters and digits, with their places. Texts are compared by these, since servers escape the rest.
fn letters(text: &str) -> impl Iterator<Item = (usize, u8)> {
    let bytes = text.as_bytes();
    let is_escape = move |at: usize| matches!(bytes[at], b'n' | b'r' | b't') && at > 0 && bytes[at - 1] == b'\\';
    text.bytes().enumerate().filter(move |(at, byte)| (byte.is_ascii_alphanumeric() || *byte > 0x7f) && !is_escape(*at))
}

/// What a request says.
#[derive(Default)]
struct Prompt<'a> {
    /// The [`letters`] of its texts, each ended by a zero.
    letters: Vec<u8>,
    /// Its keys, and the values of [`KEYWORDS`].
    names: HashSet<&'a [u8]>,
    /// Whether that is all.
    is_known: bool,
}

impl<'a> Prompt<'a> {
    fn of(body: &'a [u8]) -> Self {
        let mut all = Self { is_known: Json::new(body).is_object(), ..Self::default() };
        let (mut at, mut key) = (0, &b""[..]);
        while all.is_known
            && let Some(start) = memchr::memchr(b'"', &body[at..]).map(|offset| at + offset)
            && let Some(end) = json::value_end(body, start)
        {
            let raw = &body[start + 1..end - 1];
            let is_word = raw.len() <= NAME_BYTES_MAX / 2 && !raw.contains(&b' ');
            let is_key = body[end..].trim_ascii_start().starts_with(b":");
            let is_base64 = |part: &[u8]| part.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+/".contains(byte));
            (at, key) = (end, if is_key { raw } else { key });
            if is_word && (is_key || KEYWORDS.split(' ').any(|word| word.as_bytes() == key)) {
                all.names.insert(raw);
            } else if !raw.get(64..4096).is_some_and(is_base64) {
                // An image is skipped, because any part of it looks like a key.
                let text = Json::new(&body[start..end]).text().unwrap_or_default();
                let room = PROMPT_LETTERS_MAX - all.letters.len();
                all.letters.extend(letters(&text).map(|(_, byte)| byte).chain([0]).take(room));
            }
            all.is_known = all.letters.len() < PROMPT_LETTERS_MAX && at < PROMPT_BYTES_MAX;
        }
        all
    }

    /// Whether it is a path like `messages[0].role`, or one step of it.
    fn is_name(&self, text: &str) -> bool {
        let mut steps = text.split(['.', '[', ']']).filter(|step| !step.is_empty());
        steps.all(|step| step.parse::<u8>().is_ok() || self.names.contains(step.as_bytes()))
    }

    /// Marks the bytes of a message that may be the prompt's.
    fn hide_quotations(&self, text: &str, hidden: &mut [bool]) {
        self.hide_runs(text, hidden);
        let mut searches = 0;
        let mut has = |part: &str| {
            let sought: Vec<_> = letters(part).map(|(_, byte)| byte).collect();
            searches += 1;
            !sought.is_empty()
                && (!self.is_known || searches > SEARCHES_MAX || memmem::find(&self.letters, &sought).is_some())
        };
        // Addresses and long numbers.
        for word in spans(text, |sign| !sign.is_whitespace()) {
            let part = &text[word.clone()];
            if (part.contains('@') || part.bytes().filter(u8::is_ascii_digit).count() >= 7) && has(part) {
                let signs = |rest: &str| part.len() - rest.len();
                let is_sign = |sign: char| sign.is_ascii_punctuation();
                let (before, after) = (signs(part.trim_start_matches(is_sign)), signs(part.trim_end_matches(is_sign)));
                hidden[word.start + before..word.end - after].fill(true);
            }
        }
        for span in quoted(text) {
            let part = &text[span.clone()];
            // A long quotation is often shortened in its middle.
            let mut pieces = part.split("...").flat_map(|piece| piece.split(GAP));
            let is_quotation = !self.is_name(part) && (hidden[span.clone()].contains(&true) || pieces.any(&mut has));
            hidden[span].fill(is_quotation);
        }
        let introduces = |at: &usize| !text[..*at].ends_with("Error") && !text[..*at].ends_with("Exception");
        if let Some(colon) = text.match_indices(": ").map(|(at, _)| at).find(introduces).filter(|_| !self.is_known) {
            hidden[colon + 2..].fill(true);
        }
    }

    /// Marks long runs of the prompt's letters, and its short texts. It reads the prompt once, whatever the message is.
    fn hide_runs(&self, text: &str, hidden: &mut [bool]) {
        let (places, own): (Vec<usize>, Vec<u8>) = letters(text).unzip();
        let span = |first: usize, count: usize| places[first]..places[first + count - 1] + 1;
        let slot = |run: &[u8]| {
            let start = u64::from_le_bytes(*run.first_chunk().expect("a run has more than 8 bytes"));
            (start.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48) as usize
        };
        let mut runs: HashMap<&[u8], bool> = own.windows(RUN_LETTERS).map(|run| (run, false)).collect();
        let mut filter = vec![false; 1 << 16];
        runs.keys().for_each(|run| filter[slot(run)] = true);
        for run in self.letters.windows(RUN_LETTERS).filter(|run| filter[slot(run)]) {
            runs.entry(run).and_modify(|is_quoted| *is_quoted = true);
        }
        for (first, _) in own.windows(RUN_LETTERS).enumerate().filter(|(_, run)| runs[*run]) {
            hidden[span(first, RUN_LETTERS)].fill(true);
        }
        let short: HashSet<&[u8]> =
            self.letters.split(|byte| *byte == 0).filter(|one| (4..RUN_LETTERS).contains(&one.len())).collect();
        for count in 4..RUN_LETTERS {
            for (first, run) in own.windows(count).enumerate() {
                let span = span(first, count);
                if is_whole(text, &span) && short.contains(run) && !self.names.contains(&text.as_bytes()[span.clone()])
                {
                    hidden[span].fill(true);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
