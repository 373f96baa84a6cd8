//! Parts of requests and responses.

#[path = "../../../../plugins/src/lua/library/target.rs"]
mod target;

use std::{
    pin::pin,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use http::{Method, StatusCode, header::IF_MATCH};
use octelium_api::core::service::spec::config::http::Path;
use octelium_http::{Body, Headers, Response, Sniffed, urls};
use octelium_plugins::{
    compression::KnownTags,
    path::{PathRewrite, rewrite},
};
use octelium_proxy::{inbound::canonicalize, upstream::forward::retry};
use percent_encoding::percent_decode_str;

/// No path leaves the prefix of its replacement. One that a script sets decodes to what the script wrote.
pub fn path(sent: &str, other: &str) {
    let is_path = sent.starts_with('/') && sent.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#".contains(&byte));
    let Some(canonical) = canonicalize::path(sent, false).ok().filter(|_| is_path) else { return };
    let decoded = |escaped: &str| percent_decode_str(escaped).decode_utf8_lossy().into_owned();
    let block = Path { regex: other.to_owned(), replace: "/public/$1$2".to_owned(), ..Path::default() };
    if let Some(path) =
        PathRewrite::compile(&block).ok().flatten().and_then(|rules| rewrite(&canonical.escaped, &rules))
    {
        assert!(path.starts_with("/public") && decoded(&path).split(['/', '\\']).all(|part| part != ".."), "{path}");
    }
    for new in [other.to_owned(), format!("{other}{}", canonical.path), format!("{}{other}", canonical.path)] {
        assert_eq!(decoded(&target::escape_path(new.as_bytes(), &canonical.escaped)), new);
    }
}

/// Replacing each URL in a header by itself changes no byte.
pub fn urls(value: &str) {
    for find in [urls::in_brackets, urls::in_challenge, urls::in_refresh] {
        assert!(find(value, &|url| Some(url.to_owned())).is_none_or(|same| same == value));
        assert_eq!(find(value, &|_| None), None);
    }
    if let Some(parts) = urls::Parts::of(value) {
        assert!(value.ends_with(&format!("//{}{}", parts.authority, parts.target)));
    }
}

/// A parameter that a script sets is the only one of its name, also for servers that split at semicolons.
pub fn query(query: &str, name: &str) {
    if name.is_empty() {
        return;
    }
    for value in [Some("a&b;c"), None] {
        let new = target::with_query_param(&format!("/?{query}"), name.as_bytes(), value.map(str::as_bytes));
        assert_eq!(target::query_param(&new, name.as_bytes()), value.unwrap_or_default());
        let split = new.split_once('?').unwrap_or_default().1.replace(';', "&");
        let found = url::form_urlencoded::parse(split.as_bytes()).filter(|(key, _)| key == name);
        assert!(found.map(|(_, value)| value).eq(value), "{new}");
    }
}

/// The upstream gets its own tag back.
pub fn entity_tags(tag: &str) {
    let mut headers = Headers::new();
    if !tag.contains("-octelium-") && headers.try_append(&IF_MATCH, format!("\"{tag}-octelium-gzip\"").as_bytes()) {
        KnownTags::default().decode(&Method::PUT, None, &mut headers);
        assert_eq!(headers.get("if-match"), Some(format!("\"{tag}\"").as_bytes()));
    }
}

/// Seconds count as they are written, and no pause makes a sum of times overflow.
pub fn retry_after(value: &[u8]) {
    let pause = retry::retry_after(value);
    assert!(pause <= Some(Duration::from_secs(u32::MAX.into())));
    if let Some(seconds) = str::from_utf8(value).ok().and_then(|text| text.parse::<u32>().ok()) {
        assert_eq!(pause, Some(Duration::from_secs(seconds.into())));
    }
}

/// Where the network cuts a body changes neither its type nor what the caller gets.
pub fn sniff(bytes: &[u8]) {
    // Beyond the limit, the cuts do decide how much is seen.
    let bytes = &bytes[..bytes.len().min(1024)];
    let read = |size: usize| {
        let pieces = bytes.chunks(size).rev().map(Bytes::copy_from_slice);
        let body = pieces.fold(Body::empty(), |rest, piece| Body::prefixed(piece, rest));
        let mut response = Response { body, ..Response::new(StatusCode::OK) };
        let reading = async {
            response.sniff_type(Sniffed::media_type).await;
            assert_eq!(response.body.collect(usize::MAX).await.ok().as_deref(), Some(bytes));
            response.headers.get("content-type").map(<[u8]>::to_vec)
        };
        let Poll::Ready(media_type) = pin!(reading).poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("it waits although the body is in memory")
        };
        media_type
    };
    assert_eq!(read(1 + bytes.len() / 32), read(usize::MAX));
}
