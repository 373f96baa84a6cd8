//! The catalog of providers and their models. It is data, which is read when it is first needed.

mod billing;
mod dialect;
mod dollars;
mod unknown;

use std::sync::LazyLock;

use serde::Deserialize;

pub use self::billing::Billing;
pub use self::dialect::{Dialect, EffortForm, Feature, ReasoningForm};
pub use self::dollars::{dollars, write_dollars};
pub use self::unknown::{Classified, Estimates, classified, estimates};

/// The models in LiteLLM's format, one on each line.
pub static MODELS: &str = include_str!("../models/models.json");
/// Patterns of the members that are kept of each model. One that begins with `!` excludes.
pub static MEMBERS: &str = include_str!("../models/members.txt");
/// The packages from which the models were taken, with their versions.
pub static SOURCES: &str = include_str!("../models/sources.txt");
/// The day on which LiteLLM's table was taken, like `2026-12-28`.
pub static DATE: &str = include_str!("../models/date.txt").trim_ascii();
/// What those packages lack or have wrong.
pub static CORRECTIONS: [&str; 2] =
    [include_str!("../corrections/prices.json"), include_str!("../corrections/parameters.json")];
/// What holds for more than one model. A loaded table may add to it, in its member `octelium_rules`.
pub static RULES: &str = include_str!("../rules.json");

/// The tokens of tiktoken's `cl100k_base` in the order of their IDs, each after a byte with its length.
pub static VOCABULARY: &[u8] = include_bytes!("../models/cl100k_base.bin");

/// An entry of `providers.json`.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Provider {
    /// Its `type` in lower case, with `-` for `_`.
    pub name: String,
    /// What people call it.
    pub title: String,
    /// Its scheme and host, unless each account has its own.
    pub origin: Option<String>,
    /// What an account's own URL looks like.
    pub example_url: String,
    /// What stands in place of the API's version, such as `/v1`; empty if nothing does.
    pub path: String,
    /// The path of Chat Completions, where that lacks the version that its other routes have.
    pub chat_path: Option<String>,
    /// The path of reranking, where that isn't below [`Self::path`].
    pub rerank_path: Option<String>,
    /// Whether it has OpenAI's routes without `/v1`.
    pub lacks_version: bool,
    /// [Patterns](matches) of the hosts by which it is recognized.
    pub hosts: Vec<String>,
    /// Its `upstreamProtocol`, unless that is `OPENAI`.
    pub protocol: Option<String>,
    /// The models that it serves through another API. The first that fits counts.
    pub families: Vec<Family>,
    /// The header of its key, unless that is a bearer token.
    pub key_header: Option<String>,
    /// The environment variables in which SDKs look for its key, the usual one first.
    pub key_variables: Vec<String>,
    /// [Patterns](matches) of its `litellm_provider` in tables of models. The first has precedence.
    pub tables: Vec<String>,
    /// Whether the names of some of its models begin with its own, like `groq/compound`.
    pub has_own_prefix: bool,
    /// Whether operators run it themselves, so that it needs no key and sends no bill.
    pub is_self_hosted: bool,
    /// How it departs from OpenAI's protocol, where it speaks that.
    pub dialect: Dialect,
    /// What budgets must know of it, beside its prices.
    pub billing: Billing,
}

/// Models that a cloud serves through another API than its usual one.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Family {
    /// A [pattern](matches) of their names.
    pub models: String,
    /// Their `upstreamProtocol`.
    pub protocol: String,
    /// What replaces [`Provider::path`].
    pub path: String,
    /// What replaces [`Provider::key_header`].
    pub key_header: Option<String>,
}

/// All providers.
pub fn providers() -> &'static [Provider] {
    static ALL: LazyLock<Vec<Provider>> =
        LazyLock::new(|| serde_json::from_str(include_str!("../providers.json")).expect("the catalog is valid"));
    &ALL
}

impl Provider {
    /// The provider of this name or `type`.
    pub fn named(name: &str) -> Option<&'static Self> {
        let name = name.to_ascii_lowercase().replace('_', "-");
        providers().iter().find(|provider| provider.name == name)
    }

    /// The provider that has this host, which is in lower case.
    pub fn at(host: &str) -> Option<&'static Self> {
        let host = host.trim_end_matches('.');
        providers().iter().find(|provider| provider.hosts.iter().any(|pattern| matches(pattern, host)))
    }

    /// Its `type` in a manifest.
    pub fn type_name(&self) -> String {
        self.name.to_ascii_uppercase().replace('-', "_")
    }
}

/// The scheme and host of Vertex AI for a location: `global`, a region, or a multi-region such as `eu`.
pub fn vertex_origin(location: &str) -> String {
    match location {
        "global" => "https://aiplatform.googleapis.com".to_owned(),
        region if region.contains('-') => format!("https://{region}-aiplatform.googleapis.com"),
        regions => format!("https://aiplatform.{regions}.rep.googleapis.com"),
    }
}

/// Whether `text` fits a pattern in which each `*` stands for any characters.
pub fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(start).and_then(|text| text.strip_suffix(end));
    inner.and_then(|text| middle.split('*').try_fold(text, |text, part| Some(text.split_once(part)?.1))).is_some()
}
