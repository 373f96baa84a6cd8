//! Reads the headers of a form and of its parts. What servers may read in different ways gives `None`.

use crate::operation::body::is_known_charset;

/// RFC 2046 allows 70 bytes, and some clients use more.
pub(super) const BOUNDARY_BYTES_MAX: usize = 200;

pub(super) struct PartHead {
    pub name: String,
    /// Servers take a part with an empty one for a field.
    pub has_file_name: bool,
    /// Whether the content is in Base64, UTF-16 or the like.
    pub is_encoded: bool,
}

pub(super) fn boundary(content_type: &str) -> Option<&str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"'()+_-./:=?*".contains(&byte);
    // Some take the first or last `boundary=` wherever it stands.
    only(&parameters(content_type)?, "boundary")
        .filter(|_| content_type.to_ascii_lowercase().matches("boundary=").count() == 1)
        .filter(|text| (1..=BOUNDARY_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_plain))
}

pub(super) fn of_part(lines: &str) -> Option<PartHead> {
    let (mut disposition, mut is_encoded) = (None, false);
    for line in lines.split("\r\n") {
        let (name, value) = line.split_once(':').filter(|_| !line.contains(['\r', '\n', '\0']))?;
        let lower = value.trim().to_ascii_lowercase();
        match &*name.to_ascii_lowercase() {
            "content-disposition" if disposition.is_none() && lower.starts_with("form-data") => {
                disposition = Some(value)
            }
            // Some search all lines for this header.
            _ if line.to_ascii_lowercase().contains("content-disposition") || name.contains([' ', '\t']) => {
                return None;
            }
            "content-transfer-encoding" => is_encoded |= !["binary", "8bit", "7bit"].contains(&&*lower),
            "content-type" => {
                let is_foreign = |(key, value): &(&str, &str)| key.starts_with("charset") && !is_known_charset(value);
                is_encoded |= parameters(&lower)?.iter().any(is_foreign);
            }
            _ => {}
        }
    }
    let parameters = parameters(disposition?)?;
    let name = only(&parameters, "name")?;
    // Some servers trim a name, or undo escapes and encoded words in it.
    let is_plain = !name.is_empty() && name.trim() == name && !name.contains(['\\', '%', ';']) && !name.contains("=?");
    let mut file_names =
        parameters.iter().filter(|(key, _)| key.to_ascii_lowercase().starts_with("filename")).peekable();
    let has_file_name = file_names.peek().is_some_and(|(key, _)| key.eq_ignore_ascii_case("filename"))
        && file_names.all(|(_, value)| !value.is_empty());
    is_plain.then(|| PartHead { name: name.to_owned(), has_file_name, is_encoded })
}

/// A parameter's value, unless a server could find another: in a second one, in `name*`, or within quotes.
fn only<'t>(parameters: &[(&str, &'t str)], name: &str) -> Option<&'t str> {
    let is_like = |text: &str| text.trim_start().to_ascii_lowercase().starts_with(name);
    let hides = |value: &str| value.split([';', '"']).skip(1).any(|piece| is_like(piece) && piece.contains('='));
    let mut found = parameters.iter().filter(|(key, _)| is_like(key));
    let (key, value) = found.next()?;
    let is_alone = found.next().is_none() && !parameters.iter().any(|(_, value)| hides(value));
    (is_alone && key.eq_ignore_ascii_case(name)).then_some(*value)
}

/// What follows the first `;` of a header. Values lose their quotes, and keep their escapes.
fn parameters(header: &str) -> Option<Vec<(&str, &str)>> {
    let mut rest = header.find(';').map_or("", |at| &header[at..]);
    let mut found = Vec::new();
    while !matches!(rest.trim(), "" | ";") {
        let (key, after) = rest.trim_start().strip_prefix(';')?.split_once('=')?;
        let (value, after) = match after.strip_prefix('"') {
            Some(inner) => {
                let mut is_escaped = false;
                let end = inner.find(|sign: char| {
                    let is_end = sign == '"' && !is_escaped;
                    is_escaped = sign == '\\' && !is_escaped;
                    is_end
                })?;
                (&inner[..end], &inner[end + 1..])
            }
            None => {
                let (token, after) = after.split_at(after.find(';').unwrap_or(after.len()));
                let is_token = !token.trim_end().contains(['"', ' ', '\t', ',']) && !token.starts_with('\'');
                (is_token.then_some(token.trim_end())?, after)
            }
        };
        found.push((Some(key.trim_start()).filter(|key| !key.contains([';', '"']))?, value));
        rest = after;
    }
    Some(found)
}
