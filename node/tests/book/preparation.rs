//! Reads `pages/PAGE.sh`, which provides what a page takes for granted. `README.md` describes the format.

use std::{collections::VecDeque, fs};

use super::page::manual;

const DEFAULT: &str = "start_cluster\n";

pub struct Preparation {
    pub text: String,
    /// Runs before the page.
    pub setup: String,
    /// The hooks that are still to come, in the order of the page.
    pub hooks: VecDeque<Hook>,
}

pub struct Hook {
    pub kind: Kind,
    /// A part of the heading, command or YAML block that the hook belongs to.
    pub target: String,
    pub code: String,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Before,
    Input,
    Fails,
    After,
}

impl Preparation {
    pub fn of(page: &str) -> Self {
        let path = manual().join("node/tests/book/pages").join(page).with_extension("sh");
        Self::parse(&if path.exists() { fs::read_to_string(path).unwrap() } else { DEFAULT.to_owned() })
    }

    pub fn parse(text: &str) -> Self {
        let kinds = [
            ("# before: ", Kind::Before),
            ("# input: ", Kind::Input),
            ("# fails: ", Kind::Fails),
            ("# after: ", Kind::After),
        ];
        let mut setup = String::new();
        let mut hooks = VecDeque::new();
        for line in text.lines() {
            match kinds.iter().find_map(|(prefix, kind)| Some((line.strip_prefix(prefix)?, *kind))) {
                Some((target, kind)) => hooks.push_back(Hook { kind, target: target.to_owned(), code: String::new() }),
                None => hooks.back_mut().map_or(&mut setup, |hook| &mut hook.code).extend([line, "\n"]),
            }
        }
        Self { text: text.to_owned(), setup, hooks }
    }

    /// Takes the next hook if it is of this kind and belongs to `text`.
    pub fn take(&mut self, kind: Kind, text: &str) -> Option<Hook> {
        let next = self.hooks.front()?;
        if next.kind == kind && text.contains(&next.target) { self.hooks.pop_front() } else { None }
    }
}
