//! The position of each member of a document.

/// A line and a column, both from 1. 0 is the text as a whole.
pub(super) type Mark = (u32, u32);

/// The position of a member and the source maps of its members. An item of a list has its index as name.
#[derive(Debug, Clone, Default)]
pub(super) struct SourceMap {
    pub at: Mark,
    /// Where the text begins, if the member is a literal block.
    pub block: Option<Mark>,
    children: Vec<(Box<str>, SourceMap)>,
}

impl SourceMap {
    pub fn new(at: Mark) -> Self {
        Self { at, block: None, children: Vec::new() }
    }

    pub fn add(&mut self, name: &str, child: Self) {
        self.children.push((name.into(), child));
    }

    /// The position of `path`, or of its closest known ancestor.
    pub fn find(&self, path: &str) -> Mark {
        self.closest(path).at
    }

    /// The position of a line, from 1, of the literal block at `path`.
    pub fn find_line(&self, path: &str, line: u32) -> Option<Mark> {
        let (first, column) = self.closest(path).block?;
        Some((first.checked_add(line.checked_sub(1)?)?, column))
    }

    fn closest(&self, path: &str) -> &Self {
        let mut here = self;
        for name in path.split(['.', '[']).map(|name| name.trim_end_matches(']')).filter(|name| !name.is_empty()) {
            match here.children.iter().find(|(known, _)| **known == *name) {
                Some((_, child)) => here = child,
                None => break,
            }
        }
        here
    }
}
