//! Chooses a body's media type among those of its operation, and checks JSON and forms.

use serde_json::value::RawValue;

use super::{
    Multipart, Operation, Style,
    fields::{Field, Fields, decode, pairs, split_key},
};
use crate::{
    Mismatch, MismatchKind, Tolerance,
    graph::{Checker, Id, types},
    mismatch::Flaw,
    tape::{Item, Json, Tape},
    tolerance::STRICT,
    visible::shown,
};

pub(super) const FIELDS_MAX: usize = 10_000;
/// A plan is the index of a media type times this, plus how the body is read.
const READINGS: usize = 4;
const AS_JSON: usize = 0;
const AS_FORM: usize = 1;
const AS_MULTIPART: usize = 2;
/// An item of a tape while that grows, or later with its copy and its place in a set.
const ITEM_BYTES: usize = 128;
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

pub(super) fn is_known_charset(name: &str) -> bool {
    CHARSETS.iter().any(|known| known.eq_ignore_ascii_case(name))
}

pub(super) fn of_media_type(problem: String) -> Mismatch {
    Flaw::new(problem).of("header.content-type", MismatchKind::MediaType)
}

impl Operation {
    /// What to do with a body: `Some` is for [`Self::check_body`], and with `None` it passes unchecked. So does one that the
    /// operation doesn't declare.
    ///
    /// # Errors
    /// If a required body is missing, its media type isn't listed, or it would be checked in the wrong character set.
    pub fn body_plan(&self, content_type: Option<&[u8]>, has_body: bool) -> Result<Option<usize>, Mismatch> {
        self.body_plan_with(content_type, has_body, &STRICT)
    }

    /// The same for a Service that accepts more.
    ///
    /// # Errors
    /// As there.
    pub fn body_plan_with(
        &self,
        content_type: Option<&[u8]>,
        has_body: bool,
        tolerance: &Tolerance,
    ) -> Result<Option<usize>, Mismatch> {
        let is_checked = |body: &&Body| (has_body || body.is_required) && !tolerance.in_body().any(str::is_empty);
        let Some(body) = self.body.as_deref().filter(is_checked) else {
            return Ok(None);
        };
        let (content_type, first) = (content_type.unwrap_or_default(), &body.media[0]);
        // Most requests end here.
        if has_body && first.kind == Kind::Json && first.schema.is_some() && content_type == first.name.as_bytes() {
            return Ok(Some(AS_JSON));
        }
        let mut pieces = content_type.split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
        let name = pieces.next().unwrap_or_default();
        let kind = Kind::of(name);
        // Servers differ in which of several types they take. No type at all fits `*/*`.
        let listed = body.media.iter().enumerate().filter(|(_, media)| !media.name.is_empty() && !name.contains(&b','));
        let found = listed.filter_map(|(index, media)| Some((media.likeness(name, kind)?, index))).max();
        // A form without fields is empty.
        if !has_body && (kind != Kind::Form || found.is_none()) {
            return Err(Flaw::new("is required").of_body());
        }
        let index = match found {
            Some((_, index)) => index,
            None if !name.contains(&b',') && tolerance.excepts("header", "content-type") => 0,
            None => {
                let names: Vec<_> = body.media.iter().take(SHOWN_MAX).map(|media| shown(&media.name, 100)).collect();
                return Err(of_media_type(format!("must be {}", names.join(" or "))));
            }
        };
        let Some(schema) = body.media[index].schema else { return Ok(None) };
        let has_fields = self.graph[schema].possible & types::OBJECT != 0 && !self.graph[schema].rules.is_empty();
        let reading = match (kind, body.media[index].kind) {
            (Kind::Form, _) => AS_FORM,
            (Kind::Multipart, _) if has_fields && name.eq_ignore_ascii_case(b"multipart/form-data") => AS_MULTIPART,
            // `*/*` with a schema stands for JSON, and many servers read that whatever the request calls it.
            (Kind::Json, _) | (_, Kind::Json) => AS_JSON,
            (_, Kind::Form) => AS_FORM,
            _ => return Ok(None),
        };
        let is_foreign = |piece: &[u8]| {
            let Some((name, value)) = str::from_utf8(piece).unwrap_or("charset=").split_once('=') else {
                return false;
            };
            name.trim().eq_ignore_ascii_case("charset") && !is_known_charset(value.trim().trim_matches('"'))
        };
        match pieces.any(is_foreign) {
            true => Err(of_media_type("must have the charset UTF-8".to_owned())),
            false => Ok(Some(READINGS * index + reading)),
        }
    }

    /// Whether a plan is for a [`Multipart`], which takes its boundary from the request and needn't have the body whole.
    #[inline]
    pub fn is_multipart(plan: usize) -> bool {
        plan % READINGS == AS_MULTIPART
    }

    pub(super) fn planned(&self, plan: usize) -> Result<(&Media, Id), Flaw> {
        let media = self.body.as_deref().and_then(|body| body.media.get(plan / READINGS));
        media
            .and_then(|media| Some((media, media.schema?)))
            .ok_or_else(|| Flaw::new("has no schema to be checked against"))
    }

    /// Whether a body fits, once its `Content-Encoding` is undone. `plan` is from [`Self::body_plan`].
    ///
    /// # Errors
    /// If it doesn't, has a key twice, or nests deeper than 64.
    pub fn check_body(&self, plan: usize, body: &[u8]) -> Result<(), Mismatch> {
        self.check_body_with(plan, body, &STRICT)
    }

    /// The same for a Service that accepts more.
    ///
    /// # Errors
    /// As there.
    pub fn check_body_with(&self, plan: usize, body: &[u8], tolerance: &Tolerance) -> Result<(), Mismatch> {
        let (media, schema) = self.planned(plan).map_err(Flaw::of_body)?;
        let is_required = || self.body.as_deref().is_some_and(|body| body.is_required);
        let mut checker = Checker::new(&self.graph, body.len());
        let verdict = match plan % READINGS {
            _ if body.is_empty() && !is_required() => Ok(()),
            AS_FORM => check_form(&mut checker, (media, schema), body, tolerance),
            _ if body.is_empty() => Err(Flaw::new("is required")),
            AS_MULTIPART => return Multipart::by_first_line(plan, body).check(self, tolerance, body),
            _ => Tape::parse(body).and_then(|tape| {
                let value = tape.root();
                checker.judge_with(schema, value, tolerance.is_lenient, tolerance.in_body()).or_else(|flaw| match value
                    .item()
                {
                    Item::Null if tolerance.is_lenient && !is_required() => Ok(()),
                    Item::List { .. } if self.takes_json_patch(media, schema, tolerance) => check_json_patch(value),
                    _ => Err(flaw),
                })
            }),
        };
        verdict.or_else(|flaw| if tolerance.in_body().any(str::is_empty) { Ok(()) } else { Err(flaw.of_body()) })
    }

    /// Swagger 2 has one schema for all kinds of patches, and that is an object. A list isn't held to the object's rules.
    fn takes_json_patch(&self, media: &Media, schema: Id, tolerance: &Tolerance) -> bool {
        let node = &self.graph[schema];
        self.method == http::Method::PATCH
            && media.name == "application/json-patch+json"
            && node.possible & types::ARRAY == 0
            && (node.rules.is_empty() || tolerance.is_lenient)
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

fn check_form(
    checker: &mut Checker<'_>,
    (media, schema): (&Media, Id),
    body: &[u8],
    tolerance: &Tolerance,
) -> Result<(), Flaw> {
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
    let fields = decoded.iter().map(|(keys, text)| Field { keys, text }).collect();
    check_fields(checker, (media, schema), fields, tolerance)
}

/// Whether an exception covers all of a form's field.
pub(super) fn is_excepted(name: &str, tolerance: &Tolerance) -> bool {
    tolerance.excepts("body", name) || tolerance.excepts("body", split_key(name).0)
}

/// Judges the decoded fields of either kind of form.
pub(super) fn check_fields(
    checker: &mut Checker<'_>,
    (media, schema): (&Media, Id),
    mut fields: Vec<Field<'_>>,
    tolerance: &Tolerance,
) -> Result<(), Flaw> {
    if !tolerance.exceptions.is_empty() {
        // These may also be repeated, which no value could show.
        fields.retain(|field| !is_excepted(field.keys, tolerance));
    }
    let delimiter = |name: &str| {
        let (style, is_exploded) = media.encoding(name);
        style.delimiter(is_exploded)
    };
    let mut reader = Fields::new(checker, false);
    reader.object(&[schema], &mut fields, &delimiter, 0)?;
    let items = reader.items;
    checker.judge_with(schema, Json(&items), tolerance.is_lenient, tolerance.in_body())
}

/// RFC 6902, section 4.
fn check_json_patch(patch: Json<'_>) -> Result<(), Flaw> {
    for (index, step) in patch.elements().enumerate() {
        let text = |name: &str| step.get(name).and_then(Json::text);
        let is_pointer = |name: &str| text(name).is_some_and(|text| text.is_empty() || text.starts_with('/'));
        let (name, problem) = match text("op") {
            _ if !is_pointer("path") => ("path", "must be a JSON Pointer"),
            Some("add" | "replace" | "test") if step.get("value").is_none() => ("value", "is required"),
            Some("move" | "copy") if !is_pointer("from") => ("from", "must be a JSON Pointer"),
            Some("add" | "replace" | "test" | "move" | "copy" | "remove") => continue,
            _ => ("op", "must be an operation of JSON Patch"),
        };
        return Err(Flaw { path: format!("[{index}].{name}"), problem: problem.to_owned() });
    }
    Ok(())
}
