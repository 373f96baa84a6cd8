//! Checks what rules refer to: only to other rules, and never in a circle.

use std::collections::BTreeMap;

use super::{
    lower::{Path, RuleSet},
    syntax::{Position, Refusal},
};

/// The most rules and functions that wait for each other. The library gives up at about that depth.
const DEPTH_MAX: usize = 16;

pub(super) fn check(rules: &BTreeMap<Path, RuleSet>) -> Result<(), Refusal> {
    let mut search = Search { rules, stack: Vec::new(), heights: BTreeMap::new() };
    rules.keys().try_for_each(|path| search.height(path, Position::START).map(drop))
}

struct Search<'r> {
    rules: &'r BTreeMap<Path, RuleSet>,
    stack: Vec<&'r Path>,
    heights: BTreeMap<&'r Path, usize>,
}

impl<'r> Search<'r> {
    /// The length of the longest chain that begins with a rule. `at` is the reference that led to it.
    fn height(&mut self, rule: &'r Path, at: Position) -> Result<usize, Refusal> {
        if self.stack.contains(&rule) {
            return Err(Refusal::new(at, format!("`data.{}` is recursive", rule.join("."))));
        }
        let known = self.heights.get(rule).copied();
        if self.stack.len() + known.unwrap_or(1) > DEPTH_MAX {
            return Err(Refusal::new(at, format!("more than {DEPTH_MAX} rules and functions depend on each other")));
        }
        if let Some(height) = known {
            return Ok(height);
        }
        self.stack.push(rule);
        let (rules, mut height) = (self.rules, 1);
        for (path, at) in &rules[rule].references {
            let around = (0..path.len()).filter_map(|length| rules.get_key_value(&path[..length]));
            let within = rules.range(path.clone()..).take_while(|(rule, _)| rule.starts_with(path));
            let mut used = around.chain(within).peekable();
            if used.peek().is_none() {
                let message =
                    format!("`data.{}` is no rule of this module, and there is no other data", path.join("."));
                return Err(Refusal::new(*at, message));
            }
            for (used, _) in used {
                height = height.max(1 + self.height(used, *at)?);
            }
        }
        self.stack.pop();
        self.heights.insert(rule, height);
        Ok(height)
    }
}
