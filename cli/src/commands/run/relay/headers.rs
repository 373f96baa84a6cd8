//! Makes each request the task's, and keeps the task's token out of responses.

use hyper::{
    HeaderMap,
    header::{CONNECTION, CONTENT_LENGTH, HOST, HeaderValue, TRANSFER_ENCODING, UPGRADE},
};

use super::{PLACEHOLDER, targets::Target};

/// hyper itself handles `Transfer-Encoding` and `Expect`, and sends no trailers without `Trailer`.
const HOP_BY_HOP: [&str; 8] =
    ["connection", "expect", "keep-alive", "proxy-authorization", "proxy-connection", "te", "trailer", "upgrade"];
/// A provider with `fromCaller` would get these, and bill their owner beyond the task's budget.
const PROVIDER_KEYS: [&str; 4] = ["authorization", "x-api-key", "x-goog-api-key", "api-key"];
/// The gateway may trust this machine to tell it who calls.
const TRUSTED_PREFIXES: [&str; 3] = ["x-octelium-", "x-forwarded-", "forwarded"];
const UPLOAD_URL: &str = "x-goog-upload-url";

/// Beside `X-Octelium-Auth`, the gateway accepts no credential in another header, a cookie or the query, and removes those that
/// it finds. Only it can tell an imported key from an upstream's.
pub fn edit_request(headers: &mut HeaderMap, target: &Target, token: &HeaderValue) {
    remove_hop_by_hop(headers);
    remove_if(headers, |name, value| {
        let name = name.replace('_', "-");
        let is_trusted = TRUSTED_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        let is_provider_key = target.has_models && PROVIDER_KEYS.contains(&name.as_str());
        let is_list = matches!(name.as_str(), "cookie" | "sec-websocket-protocol");
        is_trusted || is_provider_key || !is_list && contains(value, PLACEHOLDER.as_bytes())
    });

    headers.insert(HOST, target.gateway.host.clone());
    headers.insert("x-octelium-auth", token.clone());
    if let Some(host) = &target.egress {
        headers.insert("x-octelium-egress", host.clone());
    }
}

pub fn edit_response(headers: &mut HeaderMap, target: &Target, token: &HeaderValue) {
    remove_hop_by_hop(headers);
    remove_if(headers, |_, value| contains(value, token.as_bytes()));

    let Some(inner_origin) = &target.inner_origin else { return };
    // The URL of an upload to Gemini ends with the token, sealed.
    replace(headers, UPLOAD_URL, |url| Some(url.split_once("&upload_token=")?.0.to_owned()));
    for name in ["location", "content-location", UPLOAD_URL] {
        replace(headers, name, |url| {
            let rest = url.strip_prefix(&target.gateway.origin)?;
            (rest.is_empty() || rest.starts_with(['/', '?'])).then(|| format!("{inner_origin}{rest}"))
        });
    }
}

/// Leaves only an upgrade to WebSocket. Others, such as `h2c`, would carry requests that nobody sees.
fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let lines = headers.get_all(CONNECTION).iter().filter_map(|line| line.to_str().ok());
    let options: Vec<_> = lines.flat_map(|line| line.split(',')).map(|name| name.trim().to_ascii_lowercase()).collect();
    let upgrade = headers.remove(UPGRADE).filter(|protocol| {
        protocol.as_bytes().eq_ignore_ascii_case(b"websocket") && options.iter().any(|name| name == "upgrade")
    });

    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }
    for name in options.iter().map(String::as_str).chain(HOP_BY_HOP) {
        headers.remove(name);
    }
    if let Some(protocol) = upgrade {
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, protocol);
    }
}

fn remove_if(headers: &mut HeaderMap, is_unwanted: impl Fn(&str, &HeaderValue) -> bool) {
    let unwanted = headers.iter().filter(|(name, value)| is_unwanted(name.as_str(), value));
    let names: Vec<_> = unwanted.map(|(name, _)| name.clone()).collect();
    for name in names {
        headers.remove(name);
    }
}

fn replace(headers: &mut HeaderMap, name: &'static str, edit: impl Fn(&str) -> Option<String>) {
    if let Some(edited) = headers.get(name).and_then(|value| edit(value.to_str().ok()?)?.parse().ok()) {
        headers.insert(name, edited);
    }
}

fn contains(value: &HeaderValue, part: &[u8]) -> bool {
    value.as_bytes().windows(part.len()).any(|window| window == part)
}
