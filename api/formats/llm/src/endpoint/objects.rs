//! The routes of OpenAI's containers, and of Gemini's files and caches.

use super::{Endpoint, Protocol};

const COLLECTIONS: [(&str, Protocol, Endpoint); 7] = [
    ("/v1/containers", Protocol::OpenAi, Endpoint::Containers),
    ("/v1/files", Protocol::Gemini, Endpoint::GeminiFiles),
    ("/v1beta/files", Protocol::Gemini, Endpoint::GeminiFiles),
    ("/upload/v1/files", Protocol::Gemini, Endpoint::GeminiUpload),
    ("/upload/v1beta/files", Protocol::Gemini, Endpoint::GeminiUpload),
    ("/v1/cachedContents", Protocol::Gemini, Endpoint::Caches),
    ("/v1beta/cachedContents", Protocol::Gemini, Endpoint::Caches),
];

/// The collection that a path is in, whatever its case, and the rest of the path.
fn split(path: &str) -> Option<(Protocol, Endpoint, &str)> {
    COLLECTIONS.into_iter().find_map(|(start, protocol, endpoint)| {
        let (own, rest) = path.split_at_checked(start.len())?;
        let is_within = own.eq_ignore_ascii_case(start) && (rest.is_empty() || rest.starts_with(['/', ':']));
        is_within.then_some((protocol, endpoint, rest))
    })
}

impl Endpoint {
    /// The containers, or Gemini's files or caches, that a path may lead to at a provider, also if it is no route.
    pub fn of_collection(path: &str) -> Option<Self> {
        split(path).map(|(_, endpoint, _)| endpoint)
    }
}

/// One of these routes, with the first ID in it if it has one. Three protocols have `/v1/files`, so `hint` decides there.
pub(super) fn route<'a>(method: &str, path: &'a str, hint: Protocol) -> Option<(Protocol, Endpoint, &'a str)> {
    use Endpoint as E;
    let (protocol, collection, rest) =
        split(path).filter(|_| hint == Protocol::Gemini || !path.starts_with("/v1/files"))?;
    let segments: Vec<_> = rest.splitn(6, '/').skip(1).collect();
    let is_exact = COLLECTIONS.iter().any(|(start, ..)| path.starts_with(start));
    if !is_exact || rest.contains(':') || segments.contains(&"") {
        return None;
    }

    let endpoint = match (collection, method, &segments[..]) {
        (E::Containers, "POST", []) => E::NewContainer,
        (E::Caches, "POST", []) => E::NewCache,
        (E::Caches, "PATCH", [_]) => E::CacheLifetime,
        (E::GeminiUpload, "POST" | "PUT", []) => collection,
        (E::GeminiUpload, ..) => return None,
        (_, "GET", [] | [_])
        | (_, "DELETE", [_])
        | (E::Containers, "GET" | "POST", [_, "files"])
        | (E::Containers, "GET" | "DELETE", [_, "files", _])
        | (E::Containers, "GET", [_, "files", _, "content"]) => collection,
        _ => return None,
    };
    Some((protocol, endpoint, segments.first().copied().unwrap_or_default()))
}
