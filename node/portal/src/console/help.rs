//! Which page answers which question, and where to read more.

use askama::Template;

use super::{Console, Outcome, sections::Section};

#[derive(Template)]
#[template(path = "console/help.html")]
struct Help<'a> {
    sections: &'a [&'static Section],
    version: &'static str,
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let page = Help { sections: &console.surroundings.sections, version: env!("CARGO_PKG_VERSION") };
    Ok(console.page_every(0, "Help", &page))
}
