//! Edits the path and the query of a request, and leaves the rest of them as the caller wrote it.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use url::form_urlencoded::{byte_serialize, parse};

/// The bytes that are escaped in a path (RFC 3986 §3.3).
const PATH: &AsciiSet = &{
    let set = CONTROLS.add(b' ').add(b'"').add(b'#').add(b'%').add(b'<').add(b'>').add(b'?');
    set.add(b'[').add(b'\\').add(b']').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}')
};

/// Segments that are searched for in a new path. Each search may read all of it.
const SEARCHES_MAX: usize = 32;

/// Escapes a decoded `path`. Whole segments that it has in common with `original`, an escaped path, are spelled as they are
/// there: decoded, `a%2Fb` can't be told from `a/b`.
pub fn escape_path(path: &[u8], original: &str) -> String {
    let escape = |path: &[u8]| percent_encode(path, PATH).to_string();
    // Each segment with its slash: as it was written, and as a script's copy of it is escaped.
    let segments = original.split('/').skip(1).map(|segment| {
        (format!("/{segment}"), format!("/{}", escape(percent_decode_str(segment).decode_utf8_lossy().as_bytes())))
    });
    let (mut segments, escaped) = (segments.collect::<Vec<_>>(), escape(path));
    let (mut head, mut rest, mut tail) = (String::new(), &*escaped, Vec::new());
    // The common end comes first, so that a prefix that the script adds is never taken for a part of the original.
    while let Some((written, copied)) = segments.pop_if(|(_, copied)| rest.ends_with(copied.as_str())) {
        rest = &rest[..rest.len() - copied.len()];
        tail.push(written);
    }
    for (written, copied) in segments.into_iter().filter(|(written, copied)| written != copied).take(SEARCHES_MAX) {
        // Of two places, one may be the script's own text.
        if let Some(start) = rest.find(&copied).filter(|start| rest.rfind(&copied) == Some(*start))
            && matches!(rest.as_bytes().get(start + copied.len()), None | Some(b'/'))
        {
            head.extend([&rest[..start], &written]);
            rest = &rest[start + copied.len()..];
        }
    }
    head.push_str(rest);
    head.extend(tail.into_iter().rev());
    head
}

/// The decoded name and value of `name=value`.
fn decoded(pair: &str) -> (Cow<'_, str>, Cow<'_, str>) {
    parse(pair.as_bytes()).next().unwrap_or_default()
}

/// The first value of a parameter of `target`, or an empty text.
pub fn query_param(target: &str, name: &[u8]) -> String {
    let (_, query) = target.split_once('?').unwrap_or_default();
    parse(query.as_bytes()).find(|(key, _)| key.as_bytes() == name).unwrap_or_default().1.into_owned()
}

/// `target` with `value` as the only one of a parameter, in the place of the first or else at the end. `None` removes it.
pub fn with_query_param(target: &str, name: &[u8], mut value: Option<&[u8]>) -> String {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let has_name = |pair: &str| decoded(pair).0.as_bytes() == name;
    let encode = |value: &[u8]| byte_serialize(name).chain(["="]).chain(byte_serialize(value)).collect::<String>();
    let mut pairs = Vec::new();
    for pair in query.split('&').filter(|_| !query.is_empty()) {
        if has_name(pair) {
            let is_same = |value: &[u8]| !pair.contains(';') && decoded(pair).1.as_bytes() == value;
            pairs.extend(value.take().map(|value| if is_same(value) { pair.to_owned() } else { encode(value) }));
        } else if pair.split(';').any(has_name) {
            // Some upstreams split at semicolons too, and would find the parameter inside another.
            pairs.push(pair.replace(';', "%3B"));
        } else {
            pairs.push(pair.to_owned());
        }
    }
    pairs.extend(value.map(encode));
    match (pairs.is_empty(), query.is_empty()) {
        (true, true) => target.to_owned(),
        (true, false) => path.to_owned(),
        (false, _) => format!("{path}?{}", pairs.join("&")),
    }
}
