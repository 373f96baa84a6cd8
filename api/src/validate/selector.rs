//! The names in a selector, wherever it is written. Whether a Service has them is checked with the change.

use super::{Report, budget::patterns, hostnames, short_form};
use crate::{
    selector::{List, Selects},
    suggest,
};

/// Those of RFC 9110, of WebDAV and its extensions, and of caches. No client would send a misspelt one.
const METHODS: [&str; 23] = [
    "GET",
    "HEAD",
    "POST",
    "PUT",
    "PATCH",
    "DELETE",
    "OPTIONS",
    "TRACE",
    "QUERY",
    "COPY",
    "LOCK",
    "MKCALENDAR",
    "MKCOL",
    "MOVE",
    "PROPFIND",
    "PROPPATCH",
    "REPORT",
    "SEARCH",
    "UNLOCK",
    "ACL",
    "LINK",
    "UNLINK",
    "PURGE",
];

/// `path` is that of the message that has the lists.
pub(super) fn check(path: &str, selector: &impl Selects, names_max: usize, report: &mut Report) {
    for (list, names) in selector.lists() {
        let path = format!("{path}.{}", list.field());
        if !report.count(&path, names.len(), names_max) {
            continue;
        }
        match list {
            List::Models => patterns(&path, names, "a model", report),
            List::Tools => patterns(&path, names, "a tool", report),
            List::Operations => patterns(&path, names, "an operation", report),
            List::Hosts => each(&path, names, hostnames::check_name, report),
            List::Paths => each(&path, names, short_form::check_path, report),
            List::Methods => each(&path, names, check_method, report),
        }
    }
}

fn each(path: &str, names: &[String], check: fn(&str) -> Result<(), String>, report: &mut Report) {
    for (index, name) in names.iter().enumerate() {
        if let Err(message) = check(name) {
            report.add(&format!("{path}[{index}]"), message);
        }
    }
}

fn check_method(name: &str) -> Result<(), String> {
    let upper = name.to_ascii_uppercase();
    match METHODS.contains(&upper.as_str()) {
        true if upper == name => Ok(()),
        true => Err(format!("write it as `{upper}`")),
        false => Err(format!("expected an HTTP method, such as `POST`{}", suggest::did_you_mean(&upper, METHODS))),
    }
}
