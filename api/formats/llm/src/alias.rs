//! The other paths by which SDKs call a route. A request is rewritten to the standard path and body before anything reads it,
//! so that no alias gets around a rule.

use percent_encoding::percent_decode_str;

use crate::{
    Invalid, Protocol, Recognized,
    edit::{self, Change},
    form,
    json::{self, Json},
};

/// What SDKs put before a route, and the standard version that it stands for. The first that leaves a route counts.
const PREFIXES: [(&str, &str); 11] = [
    ("/openai/v1/", "v1"),
    ("/openai/", "v1"),
    ("/anthropic/v1/", "v1"),
    ("/api/v1/", "v1"),
    ("/v1/openai/", "v1"),
    ("/v1beta/openai/", "v1"),
    ("/v1/", "v1"),
    ("/v1alpha/", "v1beta"),
    ("/v1beta/", "v1beta"),
    ("/v1beta1/", "v1beta"),
    ("/", "v1"),
];

/// A request that came by another path than the standard one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alias {
    /// The standard path, escaped.
    path: String,
    /// A model that the alias has in its path, and the standard route in its body.
    model: Option<String>,
    /// Whether it is for Claude on Vertex AI, which has the API's version in the body instead of a header.
    pub is_raw_predict: bool,
}

impl Alias {
    /// What an escaped path stands for that is no route itself.
    pub fn of(method: &str, path: &str) -> Option<Self> {
        if (method, path) == ("POST", "/v2/rerank") {
            return Some(Self::to("/v1/rerank".to_owned()));
        }
        PREFIXES.iter().find_map(|(prefix, version)| Self::after_prefix(method, path.strip_prefix(prefix)?, version))
    }

    fn after_prefix(method: &str, rest: &str, version: &str) -> Option<Self> {
        let rest = without_project(rest)?;
        let alias = match rest.split_once('/') {
            Some(("deployments", rest)) => Self::of_deployment(rest)?,
            Some(("publishers", rest)) => Self::of_publisher(rest)?,
            Some(("endpoints", rest)) => Self::to(format!("/v1/{}", rest.strip_prefix("openapi/")?)),
            Some(("interactions", _)) => Self::to(format!("/{version}/{rest}")),
            Some(("models", _)) if method == "POST" => Self::to(format!("/v1beta/{rest}")),
            // Some of Gemini's clients leave out `models/` before a name with a slash.
            Some((first, _)) if method == "POST" && version == "v1beta" && !first.is_empty() => {
                Self::to(format!("/v1beta/models/{rest}"))
            }
            _ => Self::to(format!("/{version}/{rest}")),
        };
        Recognized::of(method, &alias.path, Protocol::OpenAi).map(|_| alias)
    }

    fn to(path: String) -> Self {
        Self { path, model: None, is_raw_predict: false }
    }

    /// Azure's `NAME/ROUTE`. Not every SDK escapes a slash in the name, so the route is found from the end.
    fn of_deployment(rest: &str) -> Option<Self> {
        [1, 0].into_iter().find_map(|inner_slashes| {
            let (name, route) = rest.split_at(rest.rmatch_indices('/').nth(inner_slashes)?.0);
            let path = format!("/v1{route}");
            Recognized::of("POST", &path, Protocol::OpenAi).filter(|route| route.protocol == Protocol::OpenAi)?;
            Some(Self { model: Some(decoded(name)), ..Self::to(path) })
        })
    }

    /// Vertex AI's `PUBLISHER/models/MODEL:METHOD`.
    fn of_publisher(rest: &str) -> Option<Self> {
        let (publisher, rest) = rest.split_once('/')?;
        if publisher == "google" {
            return Some(Self::to(format!("/v1beta/{rest}")));
        }
        let rest = rest.strip_prefix("models/")?;
        let (path, model) = match (publisher, rest.rsplit_once(':')) {
            ("anthropic", Some(("count-tokens", "rawPredict"))) => ("/v1/messages/count_tokens", None),
            ("anthropic", Some((model, "rawPredict" | "streamRawPredict"))) => ("/v1/messages", Some(decoded(model))),
            // Google's SDK takes what stands before a name's first slash for its publisher.
            _ => return Some(Self::to(format!("/v1beta/models/{publisher}/{rest}"))),
        };
        Some(Self { path: path.to_owned(), model, is_raw_predict: true })
    }

    /// The standard path with the caller's query, less the parameters that only the alias has.
    pub fn target(&self, query: Option<&str>) -> String {
        let is_of_alias = |pair: &str| pair.starts_with("api-version=") || self.is_raw_predict && pair == "alt=sse";
        let kept: Vec<_> =
            query.into_iter().flat_map(|query| query.split('&')).filter(|pair| !is_of_alias(pair)).collect();
        if kept.is_empty() { self.path.clone() } else { format!("{}?{}", self.path, kept.join("&")) }
    }

    /// The `anthropic-version` that a body for Vertex AI names, unless it is one of Vertex AI's own.
    pub fn anthropic_version(&self, body: &[u8]) -> Option<String> {
        let version = self.is_raw_predict.then(|| Json::new(body).get("anthropic_version").text())??;
        let is_date = version.len() == 10 && version.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
        is_date.then(|| version.into_owned())
    }

    /// The body for the standard route; `None` if it stays as it is. The path's model replaces the body's, as at Azure.
    ///
    /// # Errors
    /// If it has to change, and is neither a JSON object nor a form.
    pub fn body(&self, body: &[u8]) -> Result<Option<Vec<u8>>, Invalid> {
        if let Some(model) = self.model.as_deref().filter(|_| form::is_form(body)) {
            form::parts(body)?;
            return Ok(form::with_fields(body, &[("model", Some(model))]));
        }
        let object = Json::new(body);
        let model = self.model.as_deref().filter(|model| object.get("model").text().as_deref() != Some(model));
        let mut changes = Vec::from_iter(model.map(|model| ("model", Change::Set(json::string(model)))));
        changes.extend(self.is_raw_predict.then_some(("anthropic_version", Change::Remove)));
        if changes.is_empty() {
            return Ok(None);
        }
        json::check(body)?;
        if object.is_object() { Ok(Some(edit::apply(object, &changes))) } else { Err(Invalid::NoObject) }
    }
}

/// What follows Vertex AI's project and location, if the path has them. The target's URL chooses both, never the caller.
fn without_project(path: &str) -> Option<&str> {
    let Some(rest) = path.strip_prefix("projects/") else { return Some(path) };
    Some(rest.split_once('/')?.1.strip_prefix("locations/")?.split_once('/')?.1)
}

fn decoded(name: &str) -> String {
    percent_decode_str(name).decode_utf8_lossy().into_owned()
}
