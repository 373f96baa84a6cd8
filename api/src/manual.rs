//! Links to the manual, which each node serves at the cluster's domain.

/// The path below which the pages are.
pub const PATH: &str = "/manual/";
/// The page with a section for each error code.
pub const ERRORS: &str = "errors.md";

/// The address of a page below `root`. Like a link in `docs/src`, `page` is a Markdown file with an optional anchor.
pub fn link_below(root: &str, page: &str) -> String {
    [root, &page.replacen(".md", ".html", 1)].concat()
}

/// The address of a page at the cluster with this origin. Without an origin, it is a path.
pub fn link(origin: &str, page: &str) -> String {
    link_below(&[origin, PATH].concat(), page)
}

/// The address of the section about an error code.
pub fn error_link(origin: &str, code: &str) -> String {
    link(origin, &[ERRORS, "#", &code.to_ascii_lowercase()].concat())
}
