//! Compiled CORS rules: what pages of other origins may do.

use std::collections::HashSet;

use http::HeaderValue;
use octelium_api::{
    core::service::spec::config::http as model,
    origin::{Origin, OriginPattern},
    validate::Violation,
};

/// The `cors` block of the default configuration.
#[derive(Debug, Default)]
pub struct Cors {
    /// Every origin is allowed.
    pub any_origin: bool,
    /// Origins that are allowed.
    pub origins: HashSet<Origin>,
    /// More of them.
    pub patterns: Box<[OriginPattern]>,
    /// The origin `null` is allowed.
    pub null_origin: bool,
    /// https origins under the cluster's domain are allowed, with credentials.
    pub cluster_services: bool,
    /// Pages of allowed origins may send cookies.
    pub credentials: bool,
    /// `Access-Control-Allow-Methods`, if it isn't what was asked for.
    pub methods: Option<HeaderValue>,
    /// `Access-Control-Allow-Headers`, if it isn't what was asked for.
    pub headers: Option<HeaderValue>,
    /// `Access-Control-Expose-Headers`
    pub expose: Option<HeaderValue>,
    /// `Access-Control-Max-Age`
    pub max_age: Option<HeaderValue>,
}

impl Cors {
    /// Whether it names this origin, or has a pattern for it.
    pub fn lists(&self, origin: &Origin) -> bool {
        self.origins.contains(origin) || self.patterns.iter().any(|pattern| pattern.matches(origin))
    }

    /// Compiles a block that stands at `path`; adds to `violations` what is wrong with it.
    pub fn compile(block: &model::Cors, path: &str, violations: &mut Vec<Violation>) -> Self {
        let mut problem = |member: &str, message: &str| {
            violations.push(Violation { path: format!("{path}.{member}"), message: message.to_owned() });
        };
        let mut origins = HashSet::new();
        let (mut any_origin, mut null_origin) = (false, false);
        for text in &block.allow_origin_string_match {
            match Origin::parse(text) {
                Some(origin) => drop(origins.insert(origin)),
                None if text == "*" => any_origin = true,
                None if text == "null" => null_origin = true,
                None => problem("allowOriginStringMatch", "not an origin, nor `*`"),
            }
        }
        let mut value = |member: &str, text: &str| {
            let made = HeaderValue::from_str(text);
            if made.is_err() {
                problem(member, "isn't valid in a header");
            }
            made.ok().filter(|value| !value.is_empty())
        };
        Self {
            any_origin,
            origins,
            patterns: block.allow_origin_patterns.iter().filter_map(|text| OriginPattern::parse(text)).collect(),
            null_origin,
            cluster_services: block.allow_cluster_services,
            credentials: block.allow_credentials,
            methods: value("allowMethods", &block.allow_methods).filter(|list| !has_any(list)),
            headers: value("allowHeaders", &block.allow_headers).filter(|list| !has_any(list)),
            expose: value("exposeHeaders", &block.expose_headers),
            max_age: value("maxAge", &block.max_age),
        }
    }
}

/// Whether `*` is in a list. To browsers it doesn't include `Authorization`, and with credentials it isn't a wildcard
/// at all. What the preflight asks for is repeated instead, which always works.
fn has_any(list: &HeaderValue) -> bool {
    list.as_bytes().split(|byte| *byte == b',').any(|item| item.trim_ascii() == b"*")
}
