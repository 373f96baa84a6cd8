//! Chooses a body's media type among those of its operation, and checks JSON and forms.

use serde_json::value::RawValue;

use super::{
    Operation, Style,
    fields::{Field, Fields, decode, pairs},
};
use crate::{
    Mismatch, MismatchKind,
    graph::{Checker, Id},
    mismatch::Flaw,
    tape::{Json, Tape},
    visible::shown,
};

const FIELDS_MAX: usize = 10_000;
/// An item of a tape while that grows, or later with its place in a set.
const ITEM_BYTES: usize = 96;
/// Media types that a refusal lists.
const SHOWN_MAX: usize = 8;
/// Those in which ASCII is ASCII, and nothing else is. In UTF-7 or UTF-16 the upstream would read another body.
const CHARSETS: [&str; 5] = ["utf-8", "utf8", "us-ascii", "iso-8859-1", "windows-1252"];

pub(crate) struct Body {
    pub is_required: bool,
    pub description: String,
    /// Not empty. The one that requests made here use comes first.
    pub media: Vec<Media>,
}

pub(crate) struct Media {
    /// In lower case and without parameters. It may have a `*`.
    pub name: String,
    pub kind: Kind,
    /// `None` also for a file.
    pub schema: Option<Id>,
    /// A form's `encoding`: names with their `style` and `explode`.
    pub encodings: Vec<(String, Style, bool)>,
    pub example: Option<Box<RawValue>>,
}

/// In the order of preference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Json,
    Form,
    Text,
    Binary,
    Multipart,
}

impl Kind {
    /// Of a media type without parameters, in any case.
    pub fn of(name: &[u8]) -> Self {
        let starts =
            |text: &str| name.get(..text.len()).is_some_and(|start| start.eq_ignore_ascii_case(text.as_bytes()));
        if ends(name, "/json") || ends(name, "+json") {
            Self::Json
        } else if name.eq_ignore_ascii_case(b"application/x-www-form-urlencoded") {
            Self::Form
        } else if starts("multipart/") {
            Self::Multipart
        } else if starts("text/") || ["xml", "yaml", "ndjson", "/jsonl", "/graphql"].iter().any(|end| ends(name, end)) {
            Self::Text
        } else {
            Self::Binary
        }
    }
}

fn ends(name: &[u8], text: &str) -> bool {
    name.len().checked_sub(text.len()).is_some_and(|at| name[at..].eq_ignore_ascii_case(text.as_bytes()))
}

impl Media {
    /// How well it stands for the media type `name`. More is better.
    fn likeness(&self, name: &[u8], kind: Kind) -> Option<usize> {
        if name.eq_ignore_ascii_case(self.name.as_bytes()) {
            return Some(usize::MAX);
        }
        // Servers read `application/vnd.api+json` as JSON. That comes between `application/*` and `application/*+json`.
        if self.name == "application/json" && kind == Kind::Json && ends(name, "+json") {
            return Some("application/*".len());
        }
        let (start, end) = if self.name == "*/*" { ("", "") } else { self.name.split_once('*')? };
        let matches = name.get(..start.len())?.eq_ignore_ascii_case(start.as_bytes()) && ends(name, end);
        matches.then_some(start.len() + end.len())
    }

    pub fn encoding(&self, name: &str) -> (Style, bool) {
        let at = self.encodings.binary_search_by(|(other, ..)| other.as_str().cmp(name));
        at.map_or((Style::Form, true), |at| (self.encodings[at].1, self.encodings[at].2))
    }
}

fn of_media_type(problem: String) -> Mismatch {
    Flaw::new(problem).of("header.content-type", MismatchKind::MediaType)
}

impl Operation {
    /// What to do with a body: `Some` is for [`Self::check_body`], and with `None` it passes unchecked. So does one that the
    /// operation doesn't declare.
    ///
    /// # Errors
    /// If a required body is missing, its media type isn't listed, or it would be checked in the wrong character set.
    pub fn body_plan(&self, content_type: Option<&[u8]>, has_body: bool) -> Result<Option<usize>, Mismatch> {
        let Some(body) = self.body.as_deref().filter(|body| has_body || body.is_required) else {
            return Ok(None);
        };
        let mut pieces = content_type.unwrap_or_default().split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
        let name = pieces.next().unwrap_or_default();
        let kind = Kind::of(name);
        // Servers differ in which of several types they take.
        let listed = body.media.iter().enumerate().filter(|_| !name.is_empty() && !name.contains(&b','));
        let found = listed.filter_map(|(index, media)| Some((media.likeness(name, kind)?, index))).max();
        // A form without fields is empty.
        if !has_body && (kind != Kind::Form || found.is_none()) {
            return Err(Flaw::new("is required").of_body());
        }
        let Some((_, index)) = found else {
            let names: Vec<_> = body.media.iter().take(SHOWN_MAX).map(|media| shown(&media.name, 100)).collect();
            return Err(of_media_type(format!("must be {}", names.join(" or "))));
        };
        // `*/*` with a schema stands for JSON, and many servers read that whatever the request calls it.
        if body.media[index].schema.is_none() || kind > Kind::Form && body.media[index].kind != Kind::Json {
            return Ok(None);
        }
        let is_foreign = |piece: &[u8]| {
            let Some((name, value)) = str::from_utf8(piece).unwrap_or("charset=").split_once('=') else {
                return false;
            };
            let is_known = |known: &&str| known.eq_ignore_ascii_case(value.trim().trim_matches('"'));
            name.trim().eq_ignore_ascii_case("charset") && !CHARSETS.iter().any(is_known)
        };
        match pieces.any(is_foreign) {
            true => Err(of_media_type("must have the charset UTF-8".to_owned())),
            false => Ok(Some(2 * index + usize::from(kind == Kind::Form))),
        }
    }

    /// Whether a body fits, once its `Content-Encoding` is undone. `plan` is from [`Self::body_plan`].
    ///
    /// # Errors
    /// If it doesn't, has a key twice, or nests deeper than 64.
    pub fn check_body(&self, plan: usize, body: &[u8]) -> Result<(), Mismatch> {
        let planned = self.body.as_deref().and_then(|declared| {
            let media = declared.media.get(plan / 2)?;
            Some((declared.is_required, media, media.schema?))
        });
        let mut checker = Checker::new(&self.graph, body.len());
        match planned {
            None => Err(Flaw::new("has no schema to be checked against")),
            Some((false, ..)) if body.is_empty() => Ok(()),
            Some((_, media, schema)) if plan % 2 == 1 => check_form(&mut checker, media, schema, body),
            Some(_) if body.is_empty() => Err(Flaw::new("is required")),
            Some((.., schema)) => Tape::parse(body).and_then(|tape| checker.judge(schema, tape.root())),
        }
        .map_err(Flaw::of_body)
    }

    /// The most bytes that [`Self::check_body`] or [`crate::Schema::check_json`] allocates for a body.
    pub fn memory_for(body: &[u8]) -> usize {
        // Each item of JSON follows one of the first signs. A form's field takes up to three times as much.
        let of_json = |byte: &u8| u8::from(matches!(byte, b',' | b':' | b'[' | b'{'));
        let of_form = |byte: &u8| u8::from(matches!(byte, b'&' | b'%' | b'+' | b'|' | b'['));
        // Sums that fit a byte are made with vector instructions.
        let of_chunk = |chunk: &[u8]| {
            let (json, form) =
                chunk.iter().fold((0, 0), |(json, form), byte| (json + of_json(byte), form + of_form(byte)));
            usize::from(json) + 3 * usize::from(form)
        };
        let items = 4 + body.chunks(224).map(of_chunk).sum::<usize>();
        1024 + items * ITEM_BYTES + 8 * body.len() + Checker::memory_for(items)
    }
}

fn check_form(checker: &mut Checker<'_>, media: &Media, schema: Id, body: &[u8]) -> Result<(), Flaw> {
    let text = str::from_utf8(body).map_err(|_| Flaw::new("must be UTF-8"))?;
    // `memory_for` doesn't count them.
    if media.encodings.iter().any(|(_, style, _)| *style == Style::Space) && text.contains(' ') {
        return Err(Flaw::new("must have its spaces escaped"));
    }
    let mut decoded = Vec::new();
    for (name, value) in pairs(text) {
        if decoded.len() == FIELDS_MAX {
            return Err(Flaw::new(format!("has more than {FIELDS_MAX} fields")));
        }
        let value = decode(value).map_err(|flaw| flaw.within(&name))?;
        decoded.push((name, value));
    }
    let mut fields: Vec<_> = decoded.iter().map(|(keys, text)| Field { keys, text }).collect();
    let delimiter = |name: &str| {
        let (style, is_exploded) = media.encoding(name);
        style.delimiter(is_exploded)
    };
    let mut reader = Fields::new(checker, false);
    reader.object(&[schema], &mut fields, &delimiter, 0)?;
    let items = reader.items;
    checker.judge(schema, Json(&items))
}
