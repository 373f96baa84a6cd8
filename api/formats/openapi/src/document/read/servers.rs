//! Finds the base path of each operation in `servers`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Parts, Source};
use crate::{
    Error,
    document::About,
    error::below,
    text::{items, members, text_of, weight},
};

/// A request at the usual base path is tried at so many others.
const OWN_PREFIXES_MAX: usize = 8;
const URL_BYTES_MAX: usize = 2048;
pub(super) const NO_BASE_PATH: &str = "gives no base path: it is too long, or a variable has no default";

/// An entry's URL with its variables' defaults, and its path if that is usable.
pub(super) fn url_and_path(server: &Value) -> (String, Option<String>) {
    let mut url = text_of(&server["url"]);
    for (name, variable) in members(&server["variables"]) {
        let default = text_of(&variable["default"]);
        if url.len().max(default.len()) <= URL_BYTES_MAX {
            url = url.replace(&format!("{{{name}}}"), &default);
        }
    }
    let path = Some(path_of(&url)).filter(|path| !path.contains(['{', '}']) && url.len() <= URL_BYTES_MAX);
    (url, path)
}

/// What callers put before the path of each operation. `about.root` becomes the part that all have in common.
pub(super) fn base_paths(
    sources: &[Source<'_>],
    about: &mut About,
    parts: &mut Parts<'_>,
) -> Result<Vec<String>, Error> {
    let usual = about.served_base_path().to_owned();
    let mut all = Vec::new();
    for source in sources {
        all.push(match own_base_path(source, about, parts)? {
            Some(own) if usual == about.base_path => own,
            Some(own) => [&usual, after(&own, &about.base_path).unwrap_or_default()].concat(),
            None => usual.clone(),
        });
    }
    about.root.clone_from(&usual);
    for base in &all {
        while after(base, &about.root).is_none() && !about.root.is_empty() {
            about.root.truncate(about.root.rfind('/').unwrap_or(0));
        }
    }
    let own: BTreeSet<_> = all.iter().filter(|base| **base != usual).map(|base| &base[about.root.len()..]).collect();
    about.own_prefixes = own.into_iter().take(OWN_PREFIXES_MAX).map(str::to_owned).collect();
    Ok(all)
}

/// `None` if the operation is at the document's base path.
fn own_base_path(source: &Source<'_>, about: &About, parts: &mut Parts<'_>) -> Result<Option<String>, Error> {
    let lists = [source.operation.get("servers"), source.shared.get("servers").copied()];
    let Some(servers) = lists.into_iter().flatten().find(|list| !items(list).is_empty()) else { return Ok(None) };
    parts.charge(weight(servers))?;
    let place = below(&below("paths", source.path), source.method);
    let mut all = items(servers).iter().map(url_and_path);
    let usual = all.find(|(_, path)| path.as_ref() == Some(&about.base_path));
    let (url, path) = usual.unwrap_or_else(|| url_and_path(&servers[0]));
    if host_of(&url).is_some_and(|host| Some(host) != about.server.as_deref().and_then(host_of)) {
        parts.warn(&place, "has another host in its `servers`; send it there with a rule in `dynamicConfig`");
    }
    if path.is_none() {
        parts.warn(&below(&place, "servers[0].url"), NO_BASE_PATH);
    }
    Ok(path.filter(|path| *path != about.base_path))
}

/// The rest of a path that begins with these whole segments.
fn after<'p>(path: &'p str, start: &str) -> Option<&'p str> {
    path.strip_prefix(start).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn host_of(url: &str) -> Option<&str> {
    url.split_once("://")?.1.split('/').next()
}

/// Authors also write `api.example.com/v1`, `{{baseUrl}}/v1`, `./v1` and `v1`.
fn path_of(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default().trim();
    let after_scheme = url.split_once("://").map(|(_, rest)| rest).or(url.strip_prefix("//"));
    let rest = after_scheme.unwrap_or(url);
    let (first, _) = rest.split_once('/').unwrap_or((rest, ""));
    let is_version = first.strip_prefix('v').is_some_and(|number| number.starts_with(|c: char| c.is_ascii_digit()));
    let is_host = after_scheme.is_some() || first == "localhost" || first.contains(['.', ':', '{']) && !is_version;
    rest.split('/')
        .skip(usize::from(is_host))
        .filter(|segment| !segment.is_empty())
        .flat_map(|segment| ["/", segment])
        .collect()
}
