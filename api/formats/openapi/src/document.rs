//! A document, compiled.

mod publish;
mod read;

use std::{fmt, sync::OnceLock};

use http::Method;
use serde_json::Value;

pub use self::publish::keep_reached;
pub(crate) use self::read::{best_media_type, operations_of};
use crate::{Deployment, Error, Miss, Operation, Tools, reference::Responses, routes::Routes, text};

/// An API's description. It never changes, and a request takes no lock on it.
pub struct Document {
    /// Parsed again for what only people ask for.
    text: Box<str>,
    about: About,
    operations: Vec<Operation>,
    pub(crate) routes: Routes,
    warnings: Vec<String>,
    tools: OnceLock<Tools>,
    pub(crate) responses: OnceLock<Responses>,
}

/// What the document says of the API as a whole.
struct About {
    title: String,
    version: String,
    description: String,
    server: Option<String>,
    base_path: String,
    root: String,
    /// The distinct prefixes of operations with `servers` of their own.
    own_prefixes: Vec<String>,
    deployment: Deployment,
    has_security: bool,
    /// The `in` and `name` of each scheme of the type `apiKey`.
    keys: Vec<(String, String)>,
}

impl About {
    fn served_base_path(&self) -> &str {
        self.deployment.base_path.as_deref().unwrap_or(&self.base_path)
    }

    fn is_key(&self, place: &str, name: &str) -> bool {
        self.keys.iter().any(|key| key.0 == place && key.1.eq_ignore_ascii_case(name))
    }
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Document({:?}, {} operations)", self.about.title, self.operations.len())
    }
}

impl Document {
    /// Reads OpenAPI 3.0 to 3.2, in YAML or JSON.
    ///
    /// # Errors
    /// If it is something else, refers outside itself, has a broken, circular or exploding reference in a request, or exceeds a
    /// bound.
    pub fn read(text: &str) -> Result<Self, Error> {
        Self::read_with(text, &Deployment::default())
    }

    /// The same for an API that is served in this way.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn read_with(text: &str, deployment: &Deployment) -> Result<Self, Error> {
        read::document(text, text::parse(text)?, deployment)
    }

    /// `info.title`.
    pub fn title(&self) -> &str {
        &self.about.title
    }

    /// `info.version`.
    pub fn version(&self) -> &str {
        &self.about.version
    }

    /// `info.description`.
    pub fn description(&self) -> &str {
        &self.about.description
    }

    /// The URL of the first `servers` entry with its variables' defaults, if it is absolute.
    pub fn server(&self) -> Option<&str> {
        self.about.server.as_deref()
    }

    /// The path of the first `servers` entry: empty, or such as `/v1`.
    pub fn base_path(&self) -> &str {
        &self.about.base_path
    }

    /// What callers put before the paths of all operations. The paths of requests here are without it.
    pub fn root(&self) -> &str {
        &self.about.root
    }

    /// Whether it has a security scheme.
    pub fn has_security(&self) -> bool {
        self.about.has_security
    }

    /// The headers of the security schemes of the type `apiKey`.
    pub fn key_headers(&self) -> impl Iterator<Item = &str> {
        self.about.keys.iter().filter(|(place, _)| place == "header").map(|(_, name)| name.as_str())
    }

    /// The query parameters in which its security schemes want an API key.
    pub fn key_parameters(&self) -> impl Iterator<Item = &str> {
        self.about.keys.iter().filter(|(place, _)| place == "query").map(|(_, name)| name.as_str())
    }

    /// Sorted by their paths.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// What isn't checked, and why. Each begins with its place.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The index of a request's operation. If none matches exactly, letter case and a final slash are ignored. Of several
    /// with one method and path it is the first; see [`Self::choose`].
    ///
    /// # Errors
    /// If there is none.
    pub fn find(&self, method: &Method, escaped_path: &str) -> Result<usize, Miss> {
        self.routes.find(&self.operations, method, escaped_path)
    }

    /// Whether a router that ignores letter case and a final slash, or takes `%2F` for a slash, would choose another operation than
    /// [`Self::find`] has `found`.
    pub fn rivals(&self, method: &Method, escaped_path: &str, found: Option<usize>) -> bool {
        self.routes.rivals(&self.operations, method, escaped_path, found.map(|found| self.first_variant(found)))
    }

    /// The operations as tools of MCP. The first call makes them.
    pub fn tools(&self) -> &Tools {
        self.tools.get_or_init(|| Tools::of(self))
    }

    /// The document for a consumer who calls `url` with a bearer token, with the operations whose indexes it `keeps`. Each call
    /// parses the text again.
    pub fn published(&self, url: &str, keeps: &dyn Fn(usize) -> bool) -> Value {
        publish::document(self, url, keeps)
    }

    pub(crate) fn source(&self) -> Value {
        let mut source = text::parse(&self.text).unwrap_or_default();
        crate::resolve_anchors(&mut source);
        source
    }

    /// The prefix of operations without `servers` of their own, and those of the others.
    pub(crate) fn prefixes(&self) -> (&str, &[String]) {
        (&self.about.served_base_path()[self.about.root.len()..], &self.about.own_prefixes)
    }

    pub(crate) fn deployment(&self) -> &Deployment {
        &self.about.deployment
    }

    /// Whether the name holds a credential, or changes the method.
    pub(crate) fn is_reserved_in_query(&self, name: &str) -> bool {
        self.is_always_reserved_in_query(name) || self.about.deployment.supplies("query", name)
    }

    /// The same, however the API is served.
    pub(crate) fn is_always_reserved_in_query(&self, name: &str) -> bool {
        self.about.is_key("query", name)
            || ["_method", "access_token"].iter().any(|other| other.eq_ignore_ascii_case(name))
    }
}
