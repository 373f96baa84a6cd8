//! What an update changes, line by line.

use octelium_api::{
    Object,
    diff::{self, Line, Tag},
};

use crate::{
    output::{Colour, paint, plain},
    portable,
};

/// The changes from `before` to `after`, without what the server keeps itself; empty if there are none.
pub fn objects(before: &Object, after: &Object, coloured: bool) -> String {
    unified(&portable::yaml(before), &portable::yaml(after), "  ", coloured)
}

/// A unified diff with `indent` before each line.
pub fn unified(before: &str, after: &str, indent: &str, coloured: bool) -> String {
    text(&diff::lines(before, after), indent, coloured)
}

/// The lines of a diff, each after `indent`.
pub fn text(lines: &[Line], indent: &str, coloured: bool) -> String {
    let mut out = String::new();
    for Line { tag, text } in lines {
        let line = format!("{}{}", tag.sign(), plain(text));
        out.push_str(indent);
        out.push_str(&match tag {
            Tag::Hunk => paint(&line, Colour::Cyan, coloured),
            Tag::Same => line,
            Tag::Removed => paint(&line, Colour::Red, coloured),
            Tag::Added => paint(&line, Colour::Green, coloured),
        });
        out.push('\n');
    }
    out
}

#[cfg(test)]
mod tests {
    use octelium_api::{core, meta};

    use super::*;

    #[test]
    fn changes_are_shown_with_their_surroundings() {
        let before = "a\nb\nc\nd\ne\nf\ng\nh\n";
        let after = "a\nb\nc\nd\nE\nf\ng\nh\n";
        assert_eq!(
            unified(before, after, "  ", false),
            "  @@ -2,7 +2,7 @@\n   b\n   c\n   d\n  -e\n  +E\n   f\n   g\n   h\n"
        );
        assert_eq!(unified(before, before, "", false), "");
    }

    #[test]
    fn colours_mark_what_comes_and_goes() {
        let text = unified("a\n", "b\n", "", true);
        assert!(text.contains("\u{1b}[31m-a\u{1b}[0m\n") && text.contains("\u{1b}[32m+b\u{1b}[0m\n"), "{text:?}");
    }

    fn service(port: u32, version: &str) -> Object {
        core::Service {
            metadata: Some(meta::Metadata {
                name: "api.default".into(),
                resource_version: version.into(),
                ..Default::default()
            }),
            spec: Some(core::service::Spec { port, ..Default::default() }),
            ..Default::default()
        }
        .into()
    }

    #[test]
    fn what_the_server_keeps_is_no_change() {
        assert_eq!(objects(&service(80, "1"), &service(80, "2"), false), "");
        let text = objects(&service(80, "1"), &service(8080, "2"), false);
        assert!(text.contains("-  port: 80\n") && text.contains("+  port: 8080\n"), "{text}");
        assert!(!text.contains("resourceVersion"), "{text}");
    }
}
