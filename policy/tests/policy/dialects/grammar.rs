//! Generates text from the grammar in `cases/dialects.txt`, which describes its syntax.

use std::collections::HashMap;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};

/// Deeper rules take their first alternative, which must lead to an end.
const DEPTH_MAX: usize = 9;

pub struct Grammar {
    rules: HashMap<&'static str, Vec<&'static str>>,
    state: u64,
    depth: usize,
}

impl Grammar {
    pub fn new(seed: u64) -> Self {
        let mut rules = HashMap::<_, Vec<_>>::new();
        let lines = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases/dialects.txt"))
            .unwrap()
            .leak()
            .lines();
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (name, alternatives) = line.split_once(" =").unwrap();
            rules.entry(name).or_default().extend(alternatives.trim_start().split(" | "));
        }
        Self { rules, state: seed, depth: 0 }
    }

    /// A number below `end`, from SplitMix64.
    pub fn below(&mut self, end: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }

    pub fn expand(&mut self, rule: &str) -> String {
        let count = self.rules.get(rule).unwrap_or_else(|| panic!("cases/dialects.txt has no rule `{rule}`")).len();
        let choice = if self.depth > DEPTH_MAX { 0 } else { self.below(count) };
        let mut parts = self.rules[rule][choice].split("@{");
        let mut text = parts.next().unwrap().to_owned();
        self.depth += 1;
        for part in parts {
            let (placeholder, plain) = part.split_once('}').unwrap();
            text += &self.placeholder(placeholder);
            text += plain;
        }
        self.depth -= 1;
        text
    }

    fn placeholder(&mut self, text: &str) -> String {
        if let Some(rule) = text.strip_suffix(['*', ',']) {
            let items: Vec<_> = (0..self.below(5)).map(|_| self.expand(rule)).collect();
            return items.join(if text.ends_with(',') { ", " } else { "" });
        }
        match text.split_at_checked(1) {
            None => String::new(),
            // OPA refuses a byte order mark within a module.
            Some(("\"", rule)) => serde_json::Value::from(self.expand(rule)).to_string().replace('\u{feff}', r"\ufeff"),
            Some(("^", rule)) => BASE64_URL_SAFE_NO_PAD.encode(self.expand(rule)),
            Some(("#", code)) => char::from_u32(u32::from_str_radix(code, 16).unwrap()).unwrap().into(),
            Some(_) => self.expand(text),
        }
    }

    /// The arguments of one call. Panics if the builtin has no rule.
    pub fn arguments(&mut self, builtin: &str) -> Vec<String> {
        let rules = self.expand(&format!("{builtin}()"));
        let mut argument = |rule| {
            let is_wild = self.below(12) == 0;
            self.expand(if is_wild { "any" } else { rule })
        };
        rules.split_whitespace().map(&mut argument).collect()
    }
}
