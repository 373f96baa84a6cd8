//! The style sheets, the scripts and the icon, compiled in.

use std::sync::LazyLock;

use bytes::Bytes;
use http::{HeaderValue, header};

use crate::Response;

const ASSETS: [(&str, &str, &str); 11] = [
    (
        "/assets/portal.css",
        "text/css; charset=utf-8",
        concat!(
            include_str!("../assets/portal.css"),
            include_str!("../assets/developer.css"),
            include_str!("../assets/tasks.css")
        ),
    ),
    ("/assets/playground.css", "text/css; charset=utf-8", include_str!("../assets/playground.css")),
    (
        "/assets/playground.js",
        "text/javascript; charset=utf-8",
        concat!(include_str!("../assets/markdown.js"), include_str!("../assets/playground.js")),
    ),
    ("/assets/plot.css", "text/css; charset=utf-8", include_str!("../assets/plot.css")),
    ("/assets/start.css", "text/css; charset=utf-8", include_str!("../assets/start.css")),
    ("/assets/times.js", "text/javascript; charset=utf-8", include_str!("../assets/times.js")),
    ("/assets/portal.js", "text/javascript; charset=utf-8", include_str!("../assets/portal.js")),
    (
        "/assets/console.css",
        "text/css; charset=utf-8",
        concat!(
            include_str!("../assets/console.css"),
            include_str!("../assets/plot.css"),
            include_str!("../assets/charts.css"),
            include_str!("../assets/editor.css"),
            include_str!("../assets/forms.css"),
            include_str!("../assets/notifications.css"),
            include_str!("../assets/spending.css"),
            include_str!("../assets/call.css"),
            include_str!("../assets/tasks.css")
        ),
    ),
    (
        "/assets/console.js",
        "text/javascript; charset=utf-8",
        concat!(
            include_str!("../assets/times.js"),
            include_str!("../assets/console.js"),
            include_str!("../assets/picker.js")
        ),
    ),
    // By this name, its requests stay out of the traffic that the console shows.
    ("/assets/console.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
    ("/assets/icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];

/// Changes with the assets. Pages put it in the query, so that browsers may keep them.
pub static VERSION: LazyLock<String> = LazyLock::new(|| {
    let all: String = ASSETS.iter().map(|(_, _, text)| *text).collect();
    octelium_tokens::browser::derive("assets", all.as_bytes())[..8].to_owned()
});

pub fn asset(path: &str) -> Option<Response> {
    // Each request to a Service at the cluster's domain asks.
    if !path.starts_with("/assets/") {
        return None;
    }
    let (_, media_type, text) = ASSETS.iter().find(|(is, ..)| *is == path)?;
    let mut response = Response::new(Bytes::from_static(text.as_bytes()));
    response.headers_mut().extend([
        (header::CONTENT_TYPE, HeaderValue::from_static(media_type)),
        (header::CACHE_CONTROL, HeaderValue::from_static("public, max-age=3600")),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    ]);
    Some(response)
}
