//! Which strings are references. In these bodies, exactly those begin with `raw`.

use octelium_llm::references::{Elsewhere, Scanner, find, splice};

use crate::properties;

const WHOLE: [&str; 5] = [
    r#"{"id":"raw","metadata":{"id":"a"},"tools":[{"parameters":{"file_id":"a"}},{"container":{"file_ids":["raw","raw"]}}]}"#,
    r#"{"output":[{"\u0069d" : "raw","id":"raw","call_id":"a","arguments":{"file_id":"a"},"text":"\"id\":\"a\\"}],"id":"raw"}"#,
    r#"{"choices":[{"message":{"audio":{"id":"raw","data":"a"},"tool_calls":[{"id":"a"}]}}]}"#,
    r#"{"content":[{"id":"a","input":{"file_id":"a"},"signature":"a"},{"content":{"encrypted_stdout":"raw"}}]}"#,
    "{\n\n\"data\": [{\"encrypted_edit_state\": \"raw\"}]}",
];
const EVENTS: [&str; 10] = [
    r#"{"type":"content_block_delta","delta":{"partial_json":"{\"file_id\":\"a"}}"#,
    r#"{"type":"content_block_delta","delta":{"citation":{"encrypted_index":"raw"}}}"#,
    r#"{"delta":{"container":{"id":"raw"}}}"#,
    r#"{"broken":[{"a":"b"#,
    r#"{"item_id":"raw","delta":"a"}"#,
    r#"{"delta":"}","item_id": "raw"}"#,
    r#"{"item_id":"raw2","delta":"{"}"#,
    r#"{"item_id":"raw2","annotation":{"file_id":"raw"}}"#,
    "{\"item_id\":\"raw2\",\ndata: \"response_id\":\"raw\"}",
    r#"{"item_id":"raw2","response_id":"raw"}"#,
];

#[test]
fn a_response_has_its_references_replaced_wherever_it_is_cut() {
    let stream = EVENTS.map(|data| format!("event: e\ndata: {data}\n\n")).concat();
    for body in WHOLE.into_iter().chain([&*stream, &stream.replace('\n', "\r\n")]) {
        for size in 1..=body.len() {
            let mut scanner = Scanner::new(body.starts_with("event"));
            let pieces = body.as_bytes().chunks(size).flat_map(|piece| {
                scanner.push(piece, &mut |_, text| Some(format!("+{text}"))).unwrap_or_else(|| piece.to_vec())
            });
            assert_eq!(String::from_utf8(pieces.collect()).unwrap(), body.replace("raw", "+raw"), "{size}");
        }
        properties::all(body.as_bytes());
    }
}

#[test]
fn a_request_has_its_references_replaced_or_left_out() {
    let form = "--b\r\nContent-Disposition: form-data; name=\"encrypted_edit_state\"\r\n\r\nraw\r\n--b--\r\n";
    for (body, expected) in [
        (r#"{"thread":{"previous_message_\u0069d":"r\u0061w"}}"#, r#"{"thread":{"previous_message_\u0069d":"+raw"}}"#),
        (
            r#"{"messages":[{"content":[{"file":{"File_ID":"raw"}},{"input":{"file_id":"a"}}]},{"audio":{"id":"raw"}}]}"#,
            "",
        ),
        (r#"{"prompt":{"id":"raw","variables":{"id":"a","b":{"file_id":"raw"}}}}"#, ""),
        (
            r#"{"contents":[{"parts":[{"fileData":{"fileUri":"raw"}},{"fileData":{"fileUri":"https://example.com"}}]}]}"#,
            "",
        ),
        (form, ""),
        (
            r#"{"input":[{"id":"raw" ,"role":"user"},{"role":"user", "id":"raw"},{"type":"reasoning","id":"raw","encrypted_content":"raw"},{"type":"compaction","id":"raw"}]}"#,
            r#"{"input":[{"role":"user"},{"role":"user"}]}"#,
        ),
    ] {
        let mut changes = Vec::new();
        let found = find(body.as_bytes(), &mut |reference| {
            changes.push(match reference.elsewhere {
                Elsewhere::Fails | Elsewhere::Passes => (reference.range, Some("+raw")),
                Elsewhere::LosesId(range) | Elsewhere::LosesItem(range) | Elsewhere::LosesCompaction(range) => {
                    (range, None)
                }
            });
            if reference.text == "raw" { Ok(()) } else { Err(reference.text) }
        });
        let expected = if expected.is_empty() { &body.replace("raw", "+raw") } else { expected };
        assert_eq!((found, str::from_utf8(&splice(body.as_bytes(), changes))), (Ok(()), Ok(expected)));
    }
}
