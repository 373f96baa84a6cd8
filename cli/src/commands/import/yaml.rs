//! Writes a manifest as people do: names first, and on one line what fits there. Members that are null are left out.

use serde_json::{Map, Value};

const LINE_BYTES_MAX: usize = 120;
/// These members come first, in this order. The others follow by name.
const ORDER: &str =
    "type name mode isPublic upstream routes allow authorization config model url providers models input output";

pub fn document(value: &Value) -> String {
    let mut out = String::new();
    block(&mut out, value, "");
    out
}

/// Writes a list or mapping. `lead` begins its first line, and as many spaces begin the others.
fn block(out: &mut String, value: &Value, lead: &str) {
    let indent = " ".repeat(lead.len());
    for item in value.as_array().into_iter().flatten() {
        if !line(out, &format!("{indent}-"), item) {
            block(out, item, &format!("{indent}- "));
        }
    }
    for (index, (key, member)) in value.as_object().into_iter().flat_map(members).enumerate() {
        let start = format!("{}{}:", if index == 0 { lead } else { &indent }, text(key));
        let is_table = member.get(0).is_some_and(Value::is_object);
        if is_table || !line(out, &start, member) {
            out.extend([&start, "\n"]);
            block(out, member, &if member.is_array() { indent.clone() } else { format!("{indent}  ") });
        }
    }
}

/// Writes the value on one line, unless it is too long and can be split.
fn line(out: &mut String, start: &str, value: &Value) -> bool {
    let flow = flow(value);
    let can_split = (value.is_object() || value.is_array()) && flow.len() > "{}".len();
    let fits = start.len() + flow.len() < LINE_BYTES_MAX || !can_split;
    if fits {
        out.extend([start, " ", &flow, "\n"]);
    }
    fits
}

fn flow(value: &Value) -> String {
    match value {
        Value::String(string) => text(string),
        Value::Array(items) => format!("[{}]", items.iter().map(flow).collect::<Vec<_>>().join(", ")),
        Value::Object(map) => {
            let members = members(map).into_iter().map(|(key, value)| format!("{}: {}", text(key), flow(value)));
            format!("{{{}}}", members.collect::<Vec<_>>().join(", "))
        }
        _ => value.to_string(),
    }
}

fn members(map: &Map<String, Value>) -> Vec<(&String, &Value)> {
    let mut members: Vec<_> = map.iter().filter(|(_, value)| !value.is_null()).collect();
    members.sort_by_cached_key(|(key, _)| ORDER.split(' ').position(|first| first == *key).unwrap_or(usize::MAX));
    members
}

fn text(text: &str) -> String {
    const WORDS: [&str; 11] = ["null", "true", "false", "yes", "no", "on", "off", "y", "n", "nan", "inf"];
    let is_plain = (text.starts_with(|first: char| first.is_ascii_alphabetic()) || text.ends_with('s'))
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte))
        && !WORDS.contains(&text.to_ascii_lowercase().as_str());
    if is_plain { text.to_owned() } else { crate::output::plain_json(&Value::from(text).to_string()).into_owned() }
}
