//! One spelling for equal JSON values, so that they can be compared by their hashes. Unlike RFC 8785, it keeps the digits of
//! numbers: rounding would make different amounts equal.

use crate::{Json, string};

const DEPTH_MAX: usize = 64;

/// The text without blanks, with sorted keys and plain escapes. `None` if it isn't JSON, nests deeper than 64, or has a key twice.
pub fn compact(text: &[u8]) -> Option<String> {
    spell(text, None)
}

/// The same with a line for each member and item.
pub fn pretty(text: &[u8]) -> Option<String> {
    spell(text, Some("  "))
}

fn spell(text: &[u8], indent: Option<&str>) -> Option<String> {
    octelium_json::check(text).ok()?;
    let mut out = String::with_capacity(text.len());
    write(Json::new(text.trim_ascii()), 0, indent, &mut out)?;
    Some(out)
}

fn write(value: Json<'_>, depth: usize, indent: Option<&str>, out: &mut String) -> Option<()> {
    let (brackets, children): (_, Vec<_>) = match value.raw().first()? {
        b'{' | b'[' if depth == DEPTH_MAX => return None,
        b'{' => {
            let members =
                value.members().map(|member| Some((Some(String::from_utf8(member.key.into()).ok()?), member.value)));
            let mut members: Vec<_> = members.collect::<Option<_>>()?;
            members.sort_by(|one, other| one.0.cmp(&other.0));
            (['{', '}'], members.windows(2).all(|pair| pair[0].0 != pair[1].0).then_some(members)?)
        }
        b'[' => (['[', ']'], value.items().map(|item| (None, item)).collect()),
        _ => {
            // Half of a surrogate pair is read as U+FFFD, and keeps its own spelling.
            match value.text().filter(|text| !text.contains(char::REPLACEMENT_CHARACTER)) {
                Some(text) => out.push_str(&string(&text)),
                None => out.push_str(str::from_utf8(value.raw()).ok()?),
            }
            return Some(());
        }
    };
    let new_line = |out: &mut String, depth| out.extend(indent.map(|indent| format!("\n{}", indent.repeat(depth))));
    out.push(brackets[0]);
    for (index, (key, child)) in children.iter().enumerate() {
        out.extend((index > 0).then_some(','));
        new_line(out, depth + 1);
        if let Some(key) = key {
            out.extend([&*string(key), if indent.is_some() { ": " } else { ":" }]);
        }
        write(*child, depth + 1, indent, out)?;
    }
    if !children.is_empty() {
        new_line(out, depth);
    }
    out.push(brackets[1]);
    Some(())
}
