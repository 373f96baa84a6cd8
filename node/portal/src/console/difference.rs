//! How a change alters a manifest, line by line.

use askama::Template;
use octelium_api::{control::RevisionChange, diff::Tag, revision::difference};

use super::text::{self, Room};

/// What a page has for differences.
pub const PAGE_BYTES_MAX: usize = 140 << 10;
const LINE_BYTES_MAX: usize = 1000;

#[derive(Template)]
#[template(
    ext = "html",
    source = r#"{% if !title.is_empty() || !lines.is_empty() %}<div class="diff">{% if !title.is_empty() %}<h3>{{ title }}</h3>{% endif %}
{%- if !lines.is_empty() %}<pre>{% for (class, text) in lines %}<span class="{{ class }}">{{ text }}</span>{% endfor %}</pre>{% endif %}</div>{% endif %}"#
)]
pub struct Difference {
    title: String,
    /// Classes and texts.
    lines: Vec<(&'static str, String)>,
    /// Whether it has more than is shown.
    pub is_cut: bool,
}

impl askama::filters::HtmlSafe for Difference {}

impl Difference {
    /// The title may be empty.
    pub fn of(title: &str, change: &RevisionChange, lines_max: usize, room: &mut Room) -> Self {
        let mut shown = Self { title: text::cut(title, 300), lines: Vec::new(), is_cut: false };
        for line in difference(change).into_iter().skip_while(|line| line.tag == Tag::Hunk) {
            let (class, whole) = match line.tag {
                Tag::Hunk => ("hunk", "⋯".to_owned()),
                Tag::Added => ("added", format!("+ {}", line.text)),
                Tag::Removed => ("removed", format!("- {}", line.text)),
                Tag::Same => ("same", format!("  {}", line.text)),
            };
            let text = text::cut(&whole, LINE_BYTES_MAX);
            if shown.lines.len() == lines_max || !room.takes(30, &[&text]) {
                shown.is_cut = true;
                break;
            }
            shown.is_cut |= line.tag != Tag::Same && text.len() < whole.len();
            shown.lines.push((class, text));
        }
        shown
    }
}
