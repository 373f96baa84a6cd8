//! A path with parameters, such as `/repos/{owner}/compare/{base}...{head}`.

use std::{borrow::Cow, ops::Range};

use percent_encoding::{percent_decode, percent_decode_str};
use smallvec::SmallVec;

const SEGMENTS_MAX: usize = 64;
const TEMPLATE_BYTES_MAX: usize = 2048;

/// A decoded segment. One of ordinary length takes no allocation.
pub(crate) type Decoded = SmallVec<u8, 256>;
/// The decoded values of a path's parameters, by their names.
pub(crate) type Captures<'t, 'p> = SmallVec<(&'t str, Cow<'p, [u8]>), 4>;

pub(crate) struct Template {
    pub segments: Vec<Segment>,
    pub has_final_slash: bool,
    /// The segment whose parameter may span slashes.
    pub multi: Option<usize>,
}

/// Decoded texts, with a parameter between each two.
pub(crate) struct Segment {
    pub texts: Vec<String>,
    pub names: Vec<String>,
}

impl Segment {
    /// Whether it is one parameter and nothing else.
    pub fn is_bare(&self) -> bool {
        self.names.len() == 1 && self.texts.iter().all(String::is_empty)
    }

    /// Whether it has a parameter and something else.
    pub fn is_mixed(&self) -> bool {
        !self.names.is_empty() && !self.is_bare()
    }
}

impl Template {
    /// Some documents tell two operations apart by a query or fragment, which is no part of the path.
    pub fn parse(prefix: &str, text: &str) -> Result<Self, &'static str> {
        let path = text.split(['?', '#']).next().unwrap_or_default();
        if !path.starts_with('/') {
            return Err("must begin with `/`");
        }
        let path = [prefix, path].concat();
        let (path, has_final_slash) = trim(&path);
        if text.len() > TEMPLATE_BYTES_MAX || path.matches('/').count() > SEGMENTS_MAX {
            return Err("has more than 2048 bytes or 64 segments");
        }
        let segment = |mut rest: &str| {
            let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
            let (mut texts, mut names) = (Vec::new(), Vec::new());
            while let Some((text, after)) = rest.split_once('{') {
                let (name, after) = after.split_once('}').ok_or("has a `{` without its `}`")?;
                texts.push(decoded(text));
                names.push(name.to_owned());
                rest = after;
            }
            texts.push(decoded(rest));
            Ok(Segment { texts, names })
        };
        let segments = path.split('/').skip(1).map(segment).collect::<Result<_, &str>>()?;
        Ok(Self { segments, has_final_slash, multi: None })
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.segments.iter().flat_map(|segment| &segment.names).map(String::as_str)
    }

    /// Each segment with its escaped part of `path`.
    fn align<'p>(&self, path: &'p str) -> impl Iterator<Item = (&Segment, &'p str)> {
        let mut rest = trim(path).0;
        self.segments.iter().enumerate().map_while(move |(index, segment)| {
            let after = rest.strip_prefix('/')?;
            let end = match (self.multi == Some(index), self.segments.len() - index - 1) {
                (false, _) => after.bytes().position(|byte| byte == b'/').unwrap_or(after.len()),
                (true, 0) => after.len(),
                (true, following) => after.rmatch_indices('/').nth(following - 1)?.0,
            };
            rest = &after[end..];
            Some((segment, &after[..end]))
        })
    }

    /// Whether a path that matches loosely also has the template's letter case and final slash.
    pub fn is_exact(&self, path: &str) -> bool {
        trim(path).1 == self.has_final_slash
            && self.align(path).all(|(segment, text)| match &segment.texts[..] {
                _ if segment.is_bare() => true,
                [literal] => percent_decode_str(text).eq(literal.bytes()),
                texts => split(texts, &percent_decode_str(text).collect::<Decoded>(), <[u8]>::eq, |_, _| {}),
            })
    }

    /// For a path that matches at least loosely.
    pub fn captures<'p>(&self, path: &'p str) -> Captures<'_, 'p> {
        let mut captures = Captures::new();
        for (segment, text) in self.align(path).filter(|(segment, _)| !segment.names.is_empty()) {
            let decoded: Cow<'p, [u8]> = percent_decode(text.as_bytes()).into();
            if segment.is_bare() {
                captures.push((&segment.names[0], decoded));
                continue;
            }
            let is_exact = split(&segment.texts, &decoded, <[u8]>::eq, |_, _| {});
            split(
                &segment.texts,
                &decoded,
                if is_exact { <[u8]>::eq } else { <[u8]>::eq_ignore_ascii_case },
                |at, range| {
                    captures.push((&segment.names[at], decoded[range].to_vec().into()));
                },
            );
        }
        captures
    }
}

/// A path without its final slash, and whether it had one. The root is empty, and has none.
pub(crate) fn trim(path: &str) -> (&str, bool) {
    path.strip_suffix('/').map_or((path, false), |rest| (rest, !rest.is_empty()))
}

/// Whether `segment` consists of two or more `texts` with something between each two. Earlier parameters take as much as they can,
/// as in a regular expression. `found` gets their indexes and places.
pub(crate) fn split(
    texts: &[String],
    segment: &[u8],
    same: fn(&[u8], &[u8]) -> bool,
    mut found: impl FnMut(usize, Range<usize>),
) -> bool {
    let [first, middle @ .., last] = texts else {
        return false;
    };
    let is_at =
        |text: &str, at: usize| segment.get(at..at + text.len()).is_some_and(|part| same(part, text.as_bytes()));
    let start = first.len();
    let Some(mut end) = segment.len().checked_sub(last.len()).filter(|end| *end > start) else {
        return false;
    };
    if !is_at(first, 0) || !is_at(last, end) {
        return false;
    }
    for (index, text) in middle.iter().enumerate().rev() {
        let Some(at) = (start + 1..end.saturating_sub(text.len())).rfind(|at| is_at(text, *at)) else {
            return false;
        };
        found(index + 1, at + text.len()..end);
        end = at;
    }
    found(0, start..end);
    true
}
