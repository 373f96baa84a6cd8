//! Takes credentials out of URLs, and email addresses out of texts, for what `diagnose` shows.

use octelium_api::name::is_address;

/// Stands for a text that is left out. It doesn't tell the length.
pub const OMITTED: &str = "…";

/// A URL's scheme, host and port. Any other text is left out.
pub fn origin(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return OMITTED.to_owned() };
    // A password may hold a slash, and a path an `@`, so neither side of an `@` is surely the host.
    let is_of_host = |character: char| character.is_ascii_alphanumeric() || ".-_:[]".contains(character);
    let end = if rest.contains('@') { 0 } else { rest.find(|character| !is_of_host(character)).unwrap_or(rest.len()) };
    let (host, tail) = rest.split_at(end);
    let is_punctuation = tail.chars().all(|character| character.is_ascii_punctuation());
    format!("{scheme}://{host}{}", if is_punctuation { tail } else { OMITTED })
}

/// A text on one line, with each URL cut to its [`origin`], and without email addresses.
pub fn urls(text: &str) -> String {
    let words = text.split(|character: char| character == ' ' || character.is_control());
    let shown = |word: &str| {
        let word = if word.contains("://") { origin(word) } else { word.to_owned() };
        if is_address(&word) { OMITTED.to_owned() } else { word }
    };
    words.map(shown).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_origin_of_a_url_is_left() {
        let text = "`https://a.test:1`: http://a.test/key?key\nhttp://ann:pass/word@a.test http://a.test/@key";
        assert_eq!(urls(text), "`https://a.test:1`: http://a.test… http://… http://…");
        assert_eq!(urls("no User has `ann@a.test` yet"), "no User has … yet");
    }
}
