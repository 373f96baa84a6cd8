//! One operation, and whether a request fits it.
//!
//! `parameter` and `body` read a request's parts, `fields` gives their texts the schemas' types, and `encode` and `outgoing` go the other way.

mod body;
mod encode;
mod fields;
mod multipart;
mod outgoing;
mod parameter;
pub(crate) mod upload;

use std::{fmt, sync::Arc};

use http::Method;
use serde_json::{Map, Value};

use self::parameter::Request;
pub(crate) use self::{
    body::{Body, Kind, Media},
    fields::{decode, pairs},
    outgoing::Input,
    parameter::{Parameter, Place, Style},
};
pub use self::{multipart::Multipart, outgoing::Outgoing};
use crate::{
    Mismatch, Tolerance,
    graph::{Checker, Graph},
    template::Template,
    tolerance::STRICT,
    variants::Variant,
};

/// A method at a path.
pub struct Operation {
    /// Its `operationId`. Without one, or if an earlier operation has the same, its method and path: `GET /orders/{id}`.
    pub id: Arc<str>,
    /// Its method.
    pub method: Method,
    /// Its path as the document has it, without the base path.
    pub path: Arc<str>,
    /// What stands between [`crate::Document::root`] and its path. Empty unless operations have `servers` of their own.
    pub prefix: Box<str>,
    /// Its tags.
    pub tags: Box<[Arc<str>]>,
    /// As its author wrote it; see [`crate::visible`].
    pub summary: String,
    /// As its author wrote it.
    pub description: String,
    /// Whether it is marked so.
    pub is_deprecated: bool,
    /// Its `x-sunset` as written, or empty.
    pub sunset: String,
    pub(crate) template: Template,
    /// In the order of their places.
    pub(crate) parameters: Vec<Arc<Parameter>>,
    pub(crate) body: Option<Arc<Body>>,
    /// The media type that a request made here asks for.
    pub(crate) accept: Option<http::HeaderValue>,
    /// Whether an earlier operation takes all of its requests.
    pub(crate) is_shadowed: bool,
    /// Set if other operations have its method and path.
    pub(crate) variant: Option<Variant>,
    pub(crate) graph: Arc<Graph>,
}

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Operation({})", self.id)
    }
}

/// A request without its body.
pub struct Head<'a> {
    /// Escaped, and without the base path.
    pub path: &'a str,
    /// Escaped, and without `?`.
    pub query: Option<&'a str>,
    /// All values of the header with this name in lower case. It is asked only for declared parameters.
    pub headers: &'a dyn Fn(&str) -> Vec<&'a [u8]>,
}

impl Operation {
    /// Whether the declared parameters fit. Others pass.
    ///
    /// # Errors
    /// For the first that is missing, can't be decoded, is given twice or doesn't fit its schema.
    pub fn check_head(&self, head: &Head<'_>) -> Result<(), Mismatch> {
        self.check_head_with(head, &STRICT)
    }

    /// The same for a Service that accepts more.
    ///
    /// # Errors
    /// As there.
    pub fn check_head_with(&self, head: &Head<'_>, tolerance: &Tolerance) -> Result<(), Mismatch> {
        if self.parameters.is_empty() {
            return Ok(());
        }
        let request = Request::of(self, head);
        let mut checker = Checker::new(&self.graph, request.bytes);
        for parameter in &self.parameters {
            parameter.check(&request, &mut checker, tolerance).map_err(|flaw| parameter.mismatch(flaw))?;
        }
        Ok(())
    }

    /// The declared parameters with their types, and the defaults of those that are absent. A value that has another type stays
    /// text. Of equal names the path's counts, then the query's, a header's and a cookie's. Headers are named in lower case.
    ///
    /// # Errors
    /// If one can't be decoded, or is given twice.
    pub fn parameters(&self, head: &Head<'_>) -> Result<Map<String, Value>, Mismatch> {
        let request = Request::of(self, head);
        let (mut checker, mut all) = (Checker::new(&self.graph, request.bytes), Map::new());
        for (index, parameter) in self.parameters.iter().enumerate() {
            let given = parameter.value(&request, &mut checker);
            let default = || self.graph.note(&self.graph.parts(&[parameter.schema]), |notes| notes.default.as_ref());
            let value = given.map_err(|flaw| parameter.mismatch(flaw))?.or_else(|| default().cloned());
            // Also if that one is absent: a header mustn't pose as a parameter of the query.
            let is_taken = self.parameters[..index].iter().any(|earlier| earlier.key == parameter.key);
            all.extend(value.filter(|_| !is_taken).map(|value| (parameter.key.clone(), value)));
        }
        Ok(all)
    }
}
