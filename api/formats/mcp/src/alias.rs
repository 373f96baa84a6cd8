//! The URI of a resource whose own URI leads to another server: `ui://page` of `maps` becomes `ui://maps.octelium/page`.
//!
//! It keeps the scheme, by which hosts know the pages of apps, and works for templates too.

use crate::{Change, Json, edited, string};

const SUFFIX: &str = ".octelium";
/// The members of a tool's `_meta` that name its page, beside `ui.resourceUri`.
const PAGES: [&str; 2] = ["ui/resourceUri", "openai/outputTemplate"];

/// The alias of a server's URI; `None` if that has no `://`.
pub fn of(server: &str, uri: &str) -> Option<String> {
    uri.split_once("://").map(|(scheme, rest)| format!("{scheme}://{server}{SUFFIX}/{rest}"))
}

/// The server and its own URI, if this has the form of an alias.
pub fn read(uri: &str) -> Option<(&str, String)> {
    let (scheme, rest) = uri.split_once("://")?;
    let (host, rest) = rest.split_once('/')?;
    Some((host.strip_suffix(SUFFIX)?, format!("{scheme}://{rest}")))
}

/// The values by which a tool with this `_meta` names its page.
pub(crate) fn pages(meta: Json<'_>) -> [Json<'_>; 3] {
    let [flat, of_openai] = meta.pick(PAGES);
    [meta.get("ui").get("resourceUri"), flat, of_openai]
}

/// A tool whose pages have the URIs that `rename` returns.
pub fn with_pages(tool: Json<'_>, rename: impl Fn(&str) -> Option<String>) -> String {
    let [nested, flat @ ..] = pages(tool.get("_meta")).map(|uri| Some(Change::Set(string(&rename(&uri.text()?)?))));
    let nested = nested.map(|change| ("ui", Change::Within(vec![("resourceUri", change)])));
    let flat = PAGES.into_iter().zip(flat).filter_map(|(name, change)| Some((name, change?)));
    edited(tool, &vec![("_meta", Change::Within(flat.chain(nested).collect()))])
}
