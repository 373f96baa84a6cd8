//! A Service's `http.openapi`, compiled.

use std::sync::Arc;

use http::Method;
use octelium_api::{core::service::Spec, openapi, validate::Violation};
use octelium_consensus::State;
use octelium_openapi::{Document, Miss, Operation};
use octelium_policy::{EvalError, OpenApiField, Value};

use super::{compile::Upstreams, configs};

/// The API that a Service's document describes.
pub struct Api {
    /// Shared by all Services that name its Config, for as long as that stays the same.
    pub document: Arc<Document>,
    /// What callers put before the document's paths, without a final slash.
    pub base_path: Box<str>,
    /// Whether mismatches are only recorded.
    pub is_shadow: bool,
    /// Whether requests without an operation are passed on.
    pub allows_unknown: bool,
}

impl Api {
    pub(super) fn compile(spec: &Spec, state: &State, upstreams: &Upstreams) -> Result<Option<Self>, Violation> {
        let Some(block) = openapi::block(spec) else { return Ok(None) };
        let field = (&*block.from_config, "spec.config.http.openapi.fromConfig");
        let document = configs::compile(field, (state, upstreams), Document::read)?;
        let base_path = if block.base_path.is_empty() { document.base_path() } else { &block.base_path };
        let base_path = base_path.trim_end_matches('/').into();
        Ok(Some(Self { base_path, document, is_shadow: block.is_shadow, allows_unknown: block.allow_unknown }))
    }

    /// A caller's path as the document has it. Case is ignored, as some upstreams ignore it.
    #[inline]
    pub fn relative<'p>(&self, path: &'p str) -> Option<&'p str> {
        let (base, rest) = path.split_at_checked(self.base_path.len())?;
        let rest = if rest.is_empty() { "/" } else { rest };
        (base.eq_ignore_ascii_case(&self.base_path) && rest.starts_with('/')).then_some(rest)
    }

    /// The number of the operation at a caller's escaped path.
    ///
    /// # Errors
    /// If there is none.
    #[inline]
    pub fn find(&self, method: &Method, path: &str) -> Result<usize, Miss> {
        self.document.find(method, self.relative(path).ok_or(Miss::Path)?)
    }
}

/// A member of `ctx.request.openapi`, as far as the operation alone tells it.
///
/// # Errors
/// [`EvalError::Unread`] for its parameters.
pub fn member(operation: &Operation, mcp_service: &str, field: OpenApiField) -> Result<Value, EvalError> {
    Ok(match field {
        OpenApiField::Operation => Value::String(operation.id.clone()),
        OpenApiField::Tags => Value::list(operation.tags.iter().cloned().map(Value::String).collect()),
        OpenApiField::Route => Value::String(operation.path.clone()),
        OpenApiField::McpService => Value::string(mcp_service),
        OpenApiField::Parameters => return Err(EvalError::Unread),
    })
}
