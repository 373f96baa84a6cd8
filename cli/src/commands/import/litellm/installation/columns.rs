//! Looks names up in `columns.txt`.

use std::{collections::HashMap, sync::LazyLock};

use octelium_api::llm::catalog::matches;

/// The patterns of each class.
static CLASSES: LazyLock<HashMap<&str, Vec<&str>>> = LazyLock::new(|| {
    let mut classes: HashMap<_, Vec<_>> = HashMap::new();
    for line in include_str!("columns.txt").lines().filter(|line| !line.starts_with('#')) {
        if let Some((class, patterns)) = line.split_once(' ') {
            classes.entry(class).or_default().extend(patterns.split_whitespace());
        }
    }
    classes
});

pub fn is(class: &str, name: &str) -> bool {
    CLASSES[class].iter().any(|pattern| matches(pattern, name))
}

/// Whether LiteLLM had a column of this name when the list was written.
pub fn is_known(name: &str) -> bool {
    ["carried", "harmless", "uncarried"].iter().any(|class| is(class, name))
}
