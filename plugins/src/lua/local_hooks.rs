//! Makes a hook that is declared `local` take effect. If it were ignored, a guard would let every request through.

use regex::Regex;

use super::outline::{HOOKS, Outline, Variable};

/// The text to run in place of `text`, if that has such a hook. Its lines stay where they are.
pub fn repaired(text: &str) -> Option<String> {
    let outline = text.contains("local").then(|| Outline::of(text))??;
    let mut repaired: Option<String> = None;
    for hook in HOOKS.into_iter().filter_map(|name| outline.local_hook(name)) {
        let Some(global) = made_global(repaired.as_deref().unwrap_or(text), hook) else {
            let lines = "\n".repeat(hook.line.saturating_sub(1));
            return Some(format!("{lines}error('the hook `{}` is declared `local`; remove `local`')", hook.name));
        };
        repaired = Some(global);
    }
    repaired
}

/// `text` with `hook` as a global; `None` if its declaration has an unusual form.
pub fn made_global(text: &str, hook: &Variable) -> Option<String> {
    let declaration = Regex::new(&format!(r"(?-u)\blocal\s+(function\s+)?{}\b", hook.name)).ok()?;
    let is_before = |found: &regex::Match<'_>| text[..found.start()].matches('\n').count() < hook.line;
    let found = declaration.find_iter(text).take_while(is_before).last()?;
    let without_keyword = [&text[..found.start()], &text[found.start() + "local".len()..]].concat();
    // For a declaration without a value, which is assigned later.
    let renamed = [&text[..found.end()], "_", &text[found.end()..]].concat();
    [without_keyword, renamed].into_iter().find(|text| Outline::of(text).is_some_and(|new| new.has_global(&hook.name)))
}
