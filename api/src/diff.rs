//! The difference between two manifests, line by line, for a terminal or a page.

use std::time::Duration;

use similar::{ChangeTag, TextDiff};

/// Unchanged lines around a change.
const CONTEXT: usize = 3;
/// The search for the shortest diff takes quadratic time. After this long, a longer one will do.
const SEARCH_WITHIN: Duration = Duration::from_millis(200);

/// What a line of a diff is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tag {
    /// The head of a run of lines, like `@@ -2,7 +2,7 @@`.
    Hunk,
    /// Both texts have it.
    Same,
    /// Only the older text has it.
    Removed,
    /// Only the newer text has it.
    Added,
}

impl Tag {
    /// What a unified diff puts before such a line.
    pub fn sign(self) -> &'static str {
        match self {
            Self::Hunk => "",
            Self::Same => " ",
            Self::Removed => "-",
            Self::Added => "+",
        }
    }
}

/// One line of a diff.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// What it is.
    pub tag: Tag,
    /// Without sign and line break. Nothing in it is escaped.
    pub text: String,
}

/// The unified diff of two texts; empty if they are equal.
pub fn lines(before: &str, after: &str) -> Vec<Line> {
    let diff = TextDiff::configure().timeout(SEARCH_WITHIN).diff_lines(before, after);
    let mut lines = Vec::new();
    for hunk in diff.unified_diff().context_radius(CONTEXT).iter_hunks() {
        lines.push(Line { tag: Tag::Hunk, text: hunk.header().to_string() });
        for change in hunk.iter_changes() {
            let tag = match change.tag() {
                ChangeTag::Equal => Tag::Same,
                ChangeTag::Delete => Tag::Removed,
                ChangeTag::Insert => Tag::Added,
            };
            lines.push(Line { tag, text: change.value().trim_end_matches('\n').to_owned() });
        }
    }
    lines
}
