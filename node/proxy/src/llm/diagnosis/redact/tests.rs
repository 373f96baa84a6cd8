use proptest::prelude::*;
use serde_json::json;

use super::*;

const MODEL: &str = "claude-sonnet-4-5-20250929";

fn redactor() -> Redactor {
    Redactor::new([&b"Bearer opensesame"[..], b"Basic dTpzd29yZGZpc2g="].into_iter(), vec![MODEL.into()])
}

fn request(texts: &[&str]) -> Vec<u8> {
    let messages: Vec<_> = texts.iter().map(|text| json!({ "role": "developer", "content": text })).collect();
    json!({ "model": "fast", "max_tokens": 5, "messages": messages }).to_string().into_bytes()
}

#[test]
fn quotations_and_keys_go_and_names_stay() {
    let about_itself = format!("You are {MODEL}. Set max_tokens as the developer says.");
    let texts = ["We merge with Initech\non Monday, don't tell.", "my plan", "Mail ann@x.io", "我们下周一收购那家公司"];
    let request = request(&[&texts[..], &[about_itself.as_str()]].concat());
    let cases = [
        ("Bad input We merge with Initech\\non Monday here", "Bad input … here"),
        ("Invalid value: 'Initech'. Use 'auto'.", "Invalid value: '…'. Use 'auto'."),
        ("Got \"We mer...t tell.\" instead", "Got \"…\" instead"),
        ("It can't follow my plan, sorry", "It can't follow …, sorry"),
        ("No user ann@x.io found", "No user … found"),
        ("Refused: 下周一收购那家", "Refused: …"),
        ("Refused: \\u6211\\u4eec now", "Refused: … now"),
        ("[{'msg': 'Missing', 'input': {'a': 'b}', 'c': [1]}}, 2]", "[{'msg': 'Missing', 'input': …}, 2]"),
        ("Wrong [input_value={'a...b'}], input_type=dict]", "Wrong [input_value=…, input_type=dict]"),
        ("Keys opensesame, swordfish and sk-pr***abcd are wrong", "Keys …, … and … are wrong"),
        ("Key 3f2a9c1e-7b4d-4e8a-9c21-5d6f7a8b9c0d is unknown", "Key … is unknown"),
        ("a\u{1b}[2J\r\n\u{202e}b", "a [2J b"),
    ];
    for (message, expected) in cases {
        assert_eq!(redactor().message(message, Some(&request)), expected);
    }
    let of_model = format!("The model `{MODEL}` does not exist.");
    for kept in [
        "Unsupported value: 'messages[0].role' does not support 'developer' with this model.",
        "'max_tokens' is too large: the maximum context length is 128000 tokens.",
        of_model.as_str(),
    ] {
        assert_eq!(redactor().message(kept, Some(&request)), kept);
    }
}

#[test]
fn without_the_prompt_all_that_could_be_a_quotation_goes() {
    let late = redactor().message("lib.APIError: Tool 'x y' failed: it said so", None);
    assert_eq!(late, "lib.APIError: Tool '…' failed: …");
}

#[test]
fn a_name_is_an_identifier_and_no_key() {
    let names = ["input[3].file_data", "two words", "opensesame", "sk-abc"].map(|name| redactor().name(name));
    assert_eq!(names, ["input[3].file_data", "", "", ""]);
}

proptest! {
    #[test]
    fn any_message_is_bounded_and_printable(message in "(.|['\"`\\\\: \n]|, 'input': ){0,400}", text in ".{0,40}") {
        let shown = redactor().message(&[&*message, &text].concat(), Some(&request(&[&text])));
        prop_assert!(shown.len() <= MESSAGE_BYTES_MAX && !shown.contains(char::is_control));
    }
}
