//! Reads the parameters of a `WWW-Authenticate` header (RFC 9110 §11.2).

const SCOPE_BYTES_MAX: usize = 256;

/// The first value of this name, in any of the header's challenges. A quoted one keeps its escapes.
pub fn parameter<'a>(header: &'a [u8], name: &str) -> Option<&'a str> {
    let mut rest = str::from_utf8(header).ok()?;
    loop {
        let (before, after) = rest.split_once('=')?;
        let after = after.trim_start();
        let value;
        (value, rest) = match after.strip_prefix('"') {
            Some(quoted) => split_quoted(quoted)?,
            None => after.split_once([',', ' ']).unwrap_or((after, "")),
        };
        if before.trim_end().rsplit([',', ' ', '\t']).next()?.eq_ignore_ascii_case(name) {
            return Some(value);
        }
    }
}

/// What stands before and after the closing quote.
fn split_quoted(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|sign| {
        let is_end = sign == '"' && !is_escaped;
        is_escaped = sign == '\\' && !is_escaped;
        is_end
    })
}

/// Whether it is one scope (RFC 6749 §3.3).
pub fn is_scope(text: &str) -> bool {
    (1..=SCOPE_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(&byte))
}

/// The valid scopes in `scope` (RFC 6750 §3).
pub fn scopes(header: &[u8]) -> impl Iterator<Item = &str> {
    parameter(header, "scope").unwrap_or_default().split(' ').filter(|scope| is_scope(scope))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_found_in_any_spelling_but_not_within_another() {
        for (header, expected) in [
            (r#"Bearer scope="a b""#, Some("a b")),
            ("Negotiate YQ==, Bearer error=x,Scope = a, realm=b", Some("a")),
            (r#"Bearer error_description="no \" scope=\"x\" \\", scope="a""#, Some("a")),
            (r#"Bearer other_scope="a", scope="b"#, None),
        ] {
            assert_eq!(parameter(header.as_bytes(), "scope"), expected, "{header}");
        }
    }
}
