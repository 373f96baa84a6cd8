//! A model's Markdown becomes only elements that run and load nothing, each closed within its block, wherever the text is cut.

#![no_main]

use libfuzzer_sys::fuzz_target;
use octelium_markdown::{Block, DEPTH_MAX, Document, Element, Step, Update};
use url::Url;

const HARMLESS: [&str; 14] =
    ["p", "h2", "h3", "blockquote", "pre", "code", "ul", "li", "em", "strong", "del", "hr", "table", "tr"];

fuzz_target!(|text: &str| {
    let Some(whole) = Document::default().push(text).map(|update| update.blocks.to_vec()) else { return };
    whole.iter().for_each(check);

    let mut document = Document::default();
    let mut shown = Vec::new();
    let (start, end) = text.split_at(text.floor_char_boundary(text.len() / 2));
    // The first half may be too large even if the whole isn't.
    if apply(document.push(start), &mut shown) && apply(document.push(end), &mut shown) {
        assert_eq!(shown, whole);
    }
});

/// Returns whether there was an update.
fn apply(update: Option<Update<'_>>, shown: &mut Vec<Block>) -> bool {
    let Some(Update { kept, blocks, .. }) = update else { return false };
    blocks.iter().for_each(check);
    shown.truncate(kept);
    shown.extend_from_slice(blocks);
    true
}

fn check(block: &Block) {
    let mut depth = 0_usize;
    for step in block {
        match step {
            Step::Open(element) => {
                assert!(is_harmless(element) && depth < DEPTH_MAX, "{block:?}");
                depth += 1;
            }
            Step::Text(_) => assert!(depth > 0, "{block:?}"),
            Step::Close => depth = depth.checked_sub(1).expect("an element is open"),
        }
    }
    assert_eq!(depth, 0, "{block:?}");
}

fn is_harmless(element: &Element) -> bool {
    match element {
        Element::Plain(name) => HARMLESS.contains(name),
        Element::List(_) => true,
        Element::Cell { alignment, .. } => ["left", "center", "right"].contains(alignment),
        // This parser reads a URL as browsers do.
        Element::Link(url) => match Url::parse(url) {
            Ok(url) => ["http", "https"].contains(&url.scheme()),
            Err(error) => error != url::ParseError::RelativeUrlWithoutBase,
        },
    }
}
