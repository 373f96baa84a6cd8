//! A call as a person must see it: whole, and so that nothing in it can pose as something else.

use octelium_api::{approval::is_push, user::approval::Call};
use octelium_mcp::canonical::pretty;
use url::form_urlencoded;

const HEX_LINE_BYTES: usize = 16;

pub struct Section {
    pub title: &'static str,
    /// Each has a number on the page, so a value that wraps doesn't look like the next field.
    pub lines: Vec<Line>,
}

pub struct Line {
    /// The indentation, and the name of a field with what separates it from its value.
    pub name: String,
    pub value: String,
}

/// A caller's text on one line, with all its characters visible.
pub fn text(text: &str) -> String {
    octelium_openapi::visible(text).replace('\n', "\\n")
}

fn line(name: &str, value: &str) -> Line {
    Line { name: text(name), value: text(value) }
}

/// A line of [`pretty`] has a name if its first string is followed by a colon.
fn json_line(whole: &str) -> Line {
    let start = whole.len() - whole.trim_start_matches(' ').len();
    let mut strings = serde_json::Deserializer::from_str(&whole[start..]).into_iter::<String>();
    let end = strings.next().and_then(Result::ok).map(|_| start + strings.byte_offset());
    let (name, value) = whole.split_at(end.filter(|end| whole[*end..].starts_with(": ")).map_or(start, |end| end + 2));
    line(name, value)
}

fn body(content: &[u8]) -> Vec<Line> {
    if let Some(json) = pretty(content) {
        return json.split('\n').map(json_line).collect();
    }
    let hex = |bytes: &[u8]| line("", &bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" "));
    match str::from_utf8(content) {
        Ok(text) => text.split_terminator('\n').map(|one| line("", one)).collect(),
        Err(_) => content.chunks(HEX_LINE_BYTES).map(hex).collect(),
    }
}

fn decoded(form: &[u8]) -> Vec<Line> {
    form_urlencoded::parse(form).map(|(name, value)| line(&format!("{name} = "), &value)).collect()
}

fn header(whole: &str) -> Line {
    let (name, value) = whole.split_at(whole.find(": ").map_or(0, |at| at + 2));
    line(name, value)
}

fn push(content: &[u8]) -> Vec<Line> {
    String::from_utf8_lossy(content).lines().map(header).collect()
}

/// The parts that the call has.
pub fn sections(call: &Call) -> Vec<Section> {
    let request = (!call.method.is_empty()).then(|| line(&format!("{} ", call.method), &call.target));
    let query = call.target.split_once('?').map_or("", |(_, query)| query);
    let is_form =
        |header: &String| header.to_ascii_lowercase().starts_with("content-type: application/x-www-form-urlencoded");
    let title = match (call.method.is_empty(), str::from_utf8(&call.content).is_ok()) {
        _ if is_push(call) => "Push",
        (true, _) => "Arguments",
        (false, true) => "Body",
        (false, false) => "Body, in hexadecimal",
    };
    let all = [
        ("Request", request.into_iter().collect()),
        ("Query, decoded", decoded(query.as_bytes())),
        (title, if is_push(call) { push(&call.content) } else { body(&call.content) }),
        ("Body, decoded", if call.headers.iter().any(is_form) { decoded(&call.content) } else { Vec::new() }),
        ("Headers", call.headers.iter().map(|whole| header(whole)).collect()),
    ];
    all.into_iter().filter(|(_, lines)| !lines.is_empty()).map(|(title, lines)| Section { title, lines }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(content: &[u8]) -> Vec<String> {
        body(content).iter().map(|line| format!("{}|{}", line.name, line.value)).collect()
    }

    #[test]
    fn a_string_can_not_pose_as_a_field() {
        let json = br#"{"a\": \"b": "x\",\n  \"amount\": 1", "list": ["k\": 2"], "n": 10000000000000000001}"#;
        let expected = [
            "|{",
            r#"  "a\": \"b": |"x\",\n  \"amount\": 1","#,
            r#"  "list": |["#,
            r#"    |"k\": 2""#,
            "  |],",
            r#"  "n": |10000000000000000001"#,
            "|}",
        ];
        assert_eq!(shown(json), expected);
    }

    #[test]
    fn what_is_no_json_is_shown_as_it_is() {
        assert_eq!(shown(br#"{"a":1,"a":2}"#), [r#"|{"a":1,"a":2}"#]);
        assert_eq!(shown(b"one\ntwo\n"), ["|one", "|two"]);
        assert_eq!(shown(b"\xff\x00a"), ["|ff 00 61"]);
        assert!(shown("a\u{202e}b\u{200b}\r".as_bytes())[0].chars().all(|sign| !"\u{202e}\u{200b}\r".contains(sign)));
    }
}
