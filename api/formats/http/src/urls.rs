//! Finds the URLs in the values of headers. Each `in_` function replaces those for which `map` has another, keeps all other
//! bytes, and returns `None` if nothing has changed.

use std::ops::Range;

use crate::challenge;

/// Gives the URL that replaces one.
pub type Map<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A URL with a host, as it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parts<'a> {
    /// `None` for `//host/path`.
    pub scheme: Option<&'a str>,
    /// Not validated.
    pub authority: &'a str,
    /// The path, query and fragment.
    pub target: &'a str,
}

impl<'a> Parts<'a> {
    /// `None` for a reference without a host.
    pub fn of(url: &'a str) -> Option<Self> {
        let (scheme, rest) = url.split_once("//")?;
        let scheme = match scheme {
            "" => None,
            _ => Some(scheme.strip_suffix(':').filter(|scheme| !scheme.contains(['/', '?', '#']))?),
        };
        let (authority, target) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        Some(Self { scheme, authority, target })
    }
}

/// Whether browsers read this reference as an absolute path without a host. They drop tabs, and take `\` for `/`.
pub fn is_path(url: &str) -> bool {
    url.strip_prefix('/').is_some_and(|rest| !rest.starts_with(['/', '\\', '\t']))
}

/// A target's path, and its query and fragment.
pub fn split_path(target: &str) -> (&str, &str) {
    target.split_at(target.find(['?', '#']).unwrap_or(target.len()))
}

/// In `Refresh: 5; url=…`.
pub fn in_refresh(value: &str, map: Map<'_>) -> Option<String> {
    let start = value.to_ascii_lowercase().find("url=")? + "url=".len();
    let rest = &value[start..];
    let url = match rest.chars().next() {
        Some(quote @ ('"' | '\'')) => rest[1..].split(quote).next()?,
        _ => rest,
    };
    replace(value, [range_of(url, value)], map)
}

/// In the realm of a `Bearer` challenge, which names a registry's token server. Other realms are labels, and `Digest` hashes its own.
pub fn in_challenge(value: &str, map: Map<'_>) -> Option<String> {
    let (scheme, _) = value.split_once(' ')?;
    let realm = range_of(challenge::parameter(value.as_bytes(), "realm")?, value);
    let is_bearers =
        scheme.eq_ignore_ascii_case("bearer") && !value[..realm.start].to_ascii_lowercase().contains("digest ");
    replace(value, is_bearers.then_some(realm), map)
}

/// Between `<` and `>`: the targets of `Link` (RFC 8288 §3), and the resources of `If` (RFC 4918 §10.4.2). Quoted strings and the
/// lock tokens in parentheses stay.
pub fn in_brackets(value: &str, map: Map<'_>) -> Option<String> {
    let mut urls = Vec::new();
    let mut is_quoted = false;
    let mut is_in_list = false;

    let mut bytes = value.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' if is_quoted => _ = bytes.next(),
            _ if is_quoted => {}
            b'(' | b')' => is_in_list = byte == b'(',
            b'<' => {
                let end = bytes.find(|(_, byte)| *byte == b'>');
                urls.extend(end.filter(|_| !is_in_list).map(|(end, _)| at + 1..end));
            }
            _ => {}
        }
    }
    replace(value, urls, map)
}

fn range_of(part: &str, whole: &str) -> Range<usize> {
    let start = part.as_ptr().addr() - whole.as_ptr().addr();
    start..start + part.len()
}

fn replace(value: &str, urls: impl IntoIterator<Item = Range<usize>>, map: Map<'_>) -> Option<String> {
    let mut changed = String::new();
    let mut copied = 0;
    for range in urls {
        if let Some(url) = map(&value[range.clone()]) {
            changed.extend([&value[copied..range.start], url.as_str()]);
            copied = range.end;
        }
    }
    (copied > 0).then(|| changed + &value[copied..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_urls_are_replaced() {
        let map: Map<'_> = &|url| url.starts_with('/').then(|| url.to_uppercase());
        let check = |find: fn(&str, Map<'_>) -> Option<String>, expected: &str| {
            let value = expected.to_lowercase();
            assert_eq!(find(&value, map).as_deref(), Some(expected).filter(|it| *it != value));
        };

        check(in_brackets, r#"</A,(B>; title="\"</c>", <d>, </E>; rel=next, </f"#);
        check(in_brackets, r#"</A> (</token> ["</tag>)"]) </B> (not </token>)"#);
        check(in_refresh, "5; url='/A' b");
        check(in_refresh, "5;url=/A");
        check(in_refresh, "5; url='");
        check(in_challenge, r#"bearer service="/a",realm="/B", digest realm="/c""#);
        check(in_challenge, r#"bearer scope=a, digest realm="/c""#);
        check(in_challenge, r#"basic realm="/a""#);
    }
}
