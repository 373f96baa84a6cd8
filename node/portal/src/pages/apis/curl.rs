//! A request as a command for a POSIX shell. A document's author chooses its texts and the reader pastes it, so none of them may
//! run a command, name a file or hide from view.

use http::{Method, header};
use octelium_control::login::snippets::quoted;
use octelium_mcp::canonical::pretty;
use octelium_openapi::{Outgoing, visible};

/// A larger example is left to a file of the reader's.
const BODY_BYTES_MAX: usize = 16 << 10;
/// Longer JSON gets a line for each member.
const COMPACT_BYTES_MAX: usize = 60;

pub struct Line {
    pub text: String,
    /// Whether it works as it is.
    pub is_complete: bool,
}

impl Line {
    /// `url` stands before the request's target. With `has_key`, it sends the shell's variable `KEY`.
    pub fn of(url: &str, request: &Outgoing, has_key: bool) -> Self {
        let Outgoing { method, target, headers, body } = request;
        let url = [url, target].concat();
        let method = match *method {
            Method::GET if body.is_empty() => String::new(),
            Method::HEAD => " --head".to_owned(),
            _ => format!(" -X {method}"),
        };
        let no_globs = if url.contains(['[', ']', '{', '}']) { " --globoff" } else { "" };
        let mut parts = vec![format!("curl{method}{no_globs} {}", word(url.as_bytes()))];
        parts.extend(has_key.then(|| r#"-H "Authorization: Bearer $KEY""#.to_owned()));
        // With a `Host` of the author's choice, the key would go to another Service.
        for (name, value) in headers.iter().filter(|(name, _)| ![header::HOST, header::AUTHORIZATION].contains(name)) {
            // After a colon, an empty value would remove the header.
            let between = if value.is_empty() { ";" } else { ": " };
            parts.push(format!(
                "-H {}",
                word(&[name.as_str().as_bytes(), between.as_bytes(), value.as_bytes()].concat())
            ));
        }
        let is_json =
            headers.iter().any(|(name, value)| name == header::CONTENT_TYPE && value.as_bytes().ends_with(b"json"));
        let indented = (is_json && body.len() > COMPACT_BYTES_MAX).then(|| pretty(body)).flatten();
        let body = indented
            .as_ref()
            .filter(|text| text.len() <= BODY_BYTES_MAX)
            .map_or(&body[..], |text| text.trim_end().as_bytes());
        let is_complete = body.len() <= BODY_BYTES_MAX;
        match plain(body) {
            _ if body.is_empty() => {}
            _ if !is_complete => parts.push("--data-binary @body".to_owned()),
            // Unlike `--data`, it doesn't take `@` for the name of a file.
            Some(text) => parts.push(format!("--data-raw {}", quoted(text))),
            None => {
                parts[0].insert_str(0, &format!("{} |\n  ", printf(body)));
                parts.push("--data-binary @-".to_owned());
            }
        }
        Self { text: parts.join(" \\\n  "), is_complete }
    }
}

/// The bytes as text, if a page and a terminal would show them as they are.
fn plain(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains('\t') && visible(text) == *text)
}

fn word(bytes: &[u8]) -> String {
    plain(bytes).map_or_else(|| format!("\"$({})\"", printf(bytes)), quoted)
}

/// A command that prints the bytes.
fn printf(bytes: &[u8]) -> String {
    let escape = |(at, byte): (usize, &u8)| match byte {
        b'\r' => "\\r".to_owned(),
        b'\n' => "\\n".to_owned(),
        b' '..=b'~' if !b"%'\\".contains(byte) && (at, *byte) != (0, b'-') => char::from(*byte).to_string(),
        _ => format!("\\{byte:03o}"),
    };
    format!("printf '{}'", bytes.iter().enumerate().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use http::{HeaderName, HeaderValue};

    use super::*;

    /// The arguments that `curl` gets from the shell, and then its input.
    fn run(request: &Outgoing) -> Vec<Vec<u8>> {
        let line = Line::of("https://api.test", request, true).text;
        assert!(plain(line.as_bytes()).is_some(), "{line}");
        let script = format!("curl() {{ printf '%s\\1' \"$@\"; cat; }}\n{line}");
        let output = Command::new("/bin/sh").args(["-c", &script]).env("KEY", "k").output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{line}");
        output.stdout.split(|byte| *byte == 1).map(<[u8]>::to_vec).collect()
    }

    fn post(body: &[u8]) -> Outgoing {
        Outgoing { method: Method::POST, target: "/it's$(echo)".to_owned(), headers: Vec::new(), body: body.to_vec() }
    }

    #[test]
    fn a_shell_passes_every_text_on_as_it_is() {
        let start = ["-X", "POST", "https://api.test/it's$(echo)", "-H", "Authorization: Bearer k"].map(str::as_bytes);
        for text in ["'; echo ran; '", "$(echo ran) `echo ran` $KEY !!", r"a\'; echo ran \\ \", "@file", "two\nlines é"]
        {
            assert_eq!(
                run(&post(text.as_bytes())),
                [&start[..], &["--data-raw", text, ""].map(str::as_bytes)].concat()
            );
        }
        for bytes in [&b"--a\r\n100%s '\\n\r\n"[..], b"\x001\xff\t\x1b[201~", "a\u{202e}b".as_bytes()] {
            assert_eq!(run(&post(bytes)), [&start[..], &[&b"--data-binary"[..], b"@-", bytes]].concat());
        }
    }

    #[test]
    fn headers_stay_visible_and_never_move_the_key() {
        let headers = [("host", "other.test"), ("x-empty", ""), ("x-hidden", "a\u{202e}'$(echo ran)")];
        let header = |(name, value): (_, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).unwrap())
        };
        let arguments = run(&Outgoing { headers: headers.map(header).into(), ..post(b"") });
        assert_eq!(arguments[5..], ["-H", "x-empty;", "-H", "x-hidden: a\u{202e}'$(echo ran)", ""].map(str::as_bytes));
    }

    #[test]
    fn a_huge_example_is_left_to_a_file() {
        let line = Line::of("https://api.test", &post(&vec![b'a'; BODY_BYTES_MAX + 1]), false);
        assert!(!line.is_complete && line.text.ends_with("--data-binary @body"), "{}", line.text);
    }
}
