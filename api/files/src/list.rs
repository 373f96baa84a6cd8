//! Reads a JSON `List`, which `export -o json` writes.

use std::collections::BTreeMap;

use serde::{Deserialize, de::IgnoredAny};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct List {
    #[serde(rename = "apiVersion")]
    _api_version: Option<String>,
    kind: String,
    #[serde(rename = "items")]
    _items: Vec<BTreeMap<String, IgnoredAny>>,
}

/// The items as a stream of YAML documents, or `None` if `text` is no JSON `List`.
///
/// The items are copied and not serialised again, so that errors have the line numbers of the file.
pub fn items(text: &str) -> Option<String> {
    // Serde would also take an array for the struct.
    serde_json::from_str::<List>(text).ok().filter(|list| list.kind == "List" && text.trim_start().starts_with('{'))?;
    let mut stream = String::with_capacity(text.len());
    let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
    for character in text.chars() {
        // The list is at depth 1, and its items are the only objects in it.
        let was_in_item = depth > 1;
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => in_string = !in_string,
            '{' if !in_string => depth += 1,
            '}' if !in_string => depth -= 1,
            _ => {}
        }
        if depth > 1 && !was_in_item {
            stream.push_str(if stream.ends_with('}') { "\n--- " } else { "--- " });
        }
        if depth > 1 || was_in_item || character == '\n' {
            stream.push(character);
        }
    }
    Some(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_stay_on_their_lines() {
        let text = "{\"kind\": \"List\", \"items\": [\n  {\"a\": {}},\n  {\"b\":\n \"\\\"}\"}\n]}";
        assert_eq!(items(text).unwrap(), "\n--- {\"a\": {}}\n--- {\"b\":\n \"\\\"}\"}\n");
        assert_eq!(items(r#"{"items":[{},{}],"kind":"List"}"#).unwrap(), "--- {}\n--- {}");
    }

    #[test]
    fn other_texts_are_left_to_the_manifest_parser() {
        for text in ["kind: User", r#"{"kind":"UserList","items":[]}"#, r#"{"kind":"List","items":[1]}"#] {
            assert_eq!(items(text), None, "{text}");
        }
        assert_eq!(items(r#"["v1","List",[{"kind":"User"}]]"#), None);
    }
}
