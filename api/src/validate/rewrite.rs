//! Where a request is sent instead: `http.path`, redirects, and the sign-in page of an authorization server.

use super::{Report, plugins, url};
use crate::{
    core::service::spec::config::http::{Path, response::Redirect},
    origin, subrequests,
};

const PATH_BYTES_MAX: usize = 1024;
const HOST_BYTES_MAX: usize = 253;
const LOCATION_BYTES_MAX: usize = 2048;
const STATUSES: [i32; 5] = [301, 302, 303, 307, 308];

/// `http.path`. Its `regex` is compiled where it is used.
pub(super) fn path(at: &str, block: &Path, report: &mut Report) {
    let Path { add_prefix, remove_prefix, replace, regex, add_query, remove_query, is_mount } = block;
    query(&format!("{at}.addQuery"), add_query, !regex.is_empty(), report);
    plugins::prefixes(at, add_prefix, remove_prefix, report);
    report.length(&format!("{at}.regex"), regex, PATH_BYTES_MAX);
    let at = format!("{at}.replace");
    if replace.is_empty() {
        if !regex.is_empty() {
            report.add(&at, "missing: the path for what `regex` finds");
        } else if !add_query.is_empty() || *remove_query {
            report.add(&at, "missing: the query changes only together with the whole path");
        }
        return;
    }
    if !add_prefix.is_empty() || !remove_prefix.is_empty() {
        report.add(&at, "can't be combined with `addPrefix` or `removePrefix`");
    }
    if *is_mount {
        report.add(&at, "can't be combined with `isMount`");
    }
    report.length(&at, replace, PATH_BYTES_MAX);
    let mut sample = replace.clone();
    if !regex.is_empty() {
        // A group may bring the first slash.
        let slash = if sample.starts_with('$') { "/" } else { "" };
        sample = (1..=9).fold(format!("{slash}{sample}"), |sample, group| sample.replace(&format!("${group}"), "x"));
        if sample.contains('$') {
            report.add(&at, "a `$` must be one of `$1` to `$9`; write `%24` for the character");
        }
    }
    url::canonical_path(&sample).unwrap_or_else(|message| report.add(&at, message));
}

fn query(at: &str, text: &str, has_regex: bool, report: &mut Report) {
    report.length(at, text, PATH_BYTES_MAX);
    let is_group = |rest: &str| has_regex && rest.starts_with(|first: char| ('1'..='9').contains(&first));
    if !text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#') {
        report.add(at, "expected escaped parameters like `a=1&b=2`");
    } else if !text.split('$').skip(1).all(is_group) {
        report.add(at, "a `$` must be one of `$1` to `$9` of `regex`; write `%24` for the character");
    }
}

/// `has_path`: whether its configuration has `http.path`.
pub(super) fn redirect(at: &str, block: &Redirect, has_path: bool, report: &mut Report) {
    let Redirect { status_code, scheme, hostname, port, url } = block;
    if *status_code != 0 && !STATUSES.contains(status_code) {
        report.add(&format!("{at}.statusCode"), format!("is {status_code}; expected 301, 302, 303, 307 or 308"));
    }
    if !matches!(scheme.as_str(), "" | "http" | "https") {
        report.add(&format!("{at}.scheme"), "expected `http` or `https`");
    }
    report.length(&format!("{at}.hostname"), hostname, HOST_BYTES_MAX);
    if !hostname.is_empty() && !origin::is_host(hostname) {
        report.add(&format!("{at}.hostname"), "not a host without a port, like `www.example.com`");
    }
    if *port > u32::from(u16::MAX) {
        report.add(&format!("{at}.port"), format!("{port} is out of range; 1 to 65535"));
    }
    if !url.is_empty() {
        let at = format!("{at}.url");
        if has_path || !scheme.is_empty() || !hostname.is_empty() || *port != 0 {
            report.add(&at, "can't be combined with `scheme`, `hostname`, `port` or `http.path`");
        }
        report.length(&at, url, LOCATION_BYTES_MAX);
        location(&at, url, report);
    }
}

/// `httpsRedirectCode`, if it is set.
pub(super) fn https_code(at: &str, code: i32, is_redirected: bool, report: &mut Report) {
    if !STATUSES.contains(&code) {
        report.add(at, format!("is {code}; expected 301, 302, 303, 307 or 308"));
    } else if !is_redirected {
        report.add(at, "needs `redirectToHTTPS: true`");
    }
}

/// The `signInURL` of the plugin `externalAuthorization`.
pub(super) fn sign_in(at: &str, text: &str, report: &mut Report) {
    report.length(at, text, LOCATION_BYTES_MAX);
    match subrequests::Variables::SAMPLE.sign_in_url(text, "") {
        None => report.add(at, subrequests::Variables::KNOWN),
        Some(sample) if sample.contains('#') => report.add(at, "can't have a fragment (`#…`)"),
        Some(sample) => location(at, &sample, report),
    }
}

pub(super) fn location(at: &str, text: &str, report: &mut Report) {
    let is_valid = match text.strip_prefix("https://").or_else(|| text.strip_prefix("http://")) {
        Some(rest) => {
            let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
            origin::split_port(authority).is_some_and(|(host, _)| origin::is_host(host))
        }
        None => text.starts_with('/') && !text.starts_with("//"),
    };
    if !is_valid || !text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\') {
        report.add(at, "expected an escaped URL with `http://` or `https://`, or a path that begins with one `/`");
    }
}
