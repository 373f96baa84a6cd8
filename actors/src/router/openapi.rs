//! A Service's `http.openapi`, compiled.

use std::{collections::BTreeMap, sync::Arc};

use http::Method;
use octelium_api::{
    config,
    core::service::{
        Spec,
        spec::{
            config::{
                Http,
                http::{OpenApi, auth, header::key_value},
            },
            dynamic_config::rule,
        },
    },
    login, openapi,
    validate::Violation,
};
use octelium_consensus::State;
use octelium_openapi::{Deployment, Document, Miss, Operation, Tolerance};
use octelium_policy::{EvalError, OpenApiField, Value};

use super::{
    compile::{Upstreams, http_of},
    configs,
};

/// The API that a Service's document describes.
pub struct Api {
    /// Shared by all Services that name its Config and serve it alike, for as long as that stays the same.
    pub document: Arc<Document>,
    /// What callers put before the document's paths, without a final slash.
    pub base_path: Box<str>,
    /// Whether mismatches are only recorded.
    pub is_shadow: bool,
    /// Whether requests without an operation are passed on.
    pub allows_unknown: bool,
    /// Whether everybody may read its documentation.
    pub is_public: bool,
    /// For operations without exceptions of their own.
    tolerance: Tolerance,
    /// For the others, by their numbers.
    tolerances: BTreeMap<usize, Tolerance>,
}

impl Api {
    pub(super) fn compile(spec: &Spec, state: &State, upstreams: &Upstreams) -> Result<Option<Self>, Violation> {
        let Some(block) = openapi::block(spec) else { return Ok(None) };
        let field = (&*block.from_config, "spec.config.http.openapi.fromConfig");
        let deployment = Deployment {
            base_path: (!block.base_path.is_empty()).then(|| block.base_path.trim_end_matches('/').to_owned()),
            multi_segment: block.multi_segment_parameters.clone(),
            supplied: supplied(spec),
        };
        let read = |text: &str| Document::read_with(text, &deployment);
        let document = configs::compile_with(field, &format!("{deployment:?}"), (state, upstreams), read)?;
        let base_path = document.root().into();
        let (tolerance, tolerances) = tolerances(block, &document);
        Ok(Some(Self {
            tolerance,
            tolerances,
            base_path,
            document,
            is_shadow: block.is_shadow,
            allows_unknown: block.allow_unknown,
            is_public: block.is_public,
        }))
    }

    /// What the operation of this number accepts beyond the document.
    #[inline]
    pub fn tolerance(&self, operation: usize) -> &Tolerance {
        self.tolerances.get(&operation).unwrap_or(&self.tolerance)
    }

    /// A caller's path as the document has it. Case is ignored, as some upstreams ignore it.
    #[inline]
    pub fn relative<'p>(&self, path: &'p str) -> Option<&'p str> {
        let (base, rest) = path.split_at_checked(self.base_path.len())?;
        let rest = if rest.is_empty() { "/" } else { rest };
        (base.eq_ignore_ascii_case(&self.base_path) && rest.starts_with('/')).then_some(rest)
    }

    /// The number of the first operation at a caller's escaped path.
    ///
    /// # Errors
    /// If there is none.
    #[inline]
    pub fn find(&self, method: &Method, path: &str) -> Result<usize, Miss> {
        self.document.find(method, self.relative(path).ok_or(Miss::Path)?)
    }
}

fn tolerances(block: &OpenApi, document: &Document) -> (Tolerance, BTreeMap<usize, Tolerance>) {
    let mut fields: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for exception in &block.exceptions {
        let spelled =
            |field: &String| if field.starts_with("header.") { field.to_ascii_lowercase() } else { field.clone() };
        fields.entry(&exception.operation).or_default().extend(exception.fields.iter().map(spelled));
    }
    let common = fields.remove("*").unwrap_or_default();
    let with = |own: &[String]| Tolerance { is_lenient: block.is_lenient, exceptions: [own, &common].concat() };
    let operations = document.operations().iter().enumerate();
    (
        with(&[]),
        operations.filter_map(|(number, operation)| Some((number, with(fields.get(&*operation.id)?)))).collect(),
    )
}

/// The parameters that the gateway sets, whichever configuration sends a request.
fn supplied(spec: &Spec) -> Vec<(&'static str, String)> {
    let rules = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.rules);
    let named = rules.filter_map(|rule| match &rule.r#type {
        Some(rule::Type::ConfigName(name)) => config::effective(spec, name),
        _ => None,
    });
    let sending = spec.config.clone().into_iter().chain(named).filter(|config| config.upstream.is_some());
    let each = sending.map(|config| http_of(&config).map(supplied_by).unwrap_or_default());
    let common = each.reduce(|all, own| all.into_iter().filter(|one| own.contains(one)).collect());
    let mut all = common.unwrap_or_default();
    all.push(("header", "x-request-id".to_owned()));
    all
}

fn supplied_by(http: &Http) -> Vec<(&'static str, String)> {
    let mut headers = match http.auth.as_ref().and_then(|auth| auth.r#type.as_ref()) {
        Some(auth::Type::Custom(custom)) => vec![custom.header.as_str()],
        Some(
            auth::Type::Sigv4(_)
            | auth::Type::WorkloadIdentity(auth::WorkloadIdentity {
                r#type: Some(auth::workload_identity::Type::Aws(_)),
            }),
        ) => vec!["x-amz-date", "x-amz-security-token", "x-amz-content-sha256"],
        _ => Vec::new(),
    };
    for added in http.header.iter().flat_map(|header| &header.add_request_headers) {
        // An expression may make it from the caller's own.
        let is_derived = matches!(&added.r#type, Some(key_value::Type::Eval(text) | key_value::Type::Opa(text))
            if text.contains("headers") && text.to_ascii_lowercase().contains(&added.key.to_ascii_lowercase()));
        headers.extend((!is_derived && !added.append).then_some(added.key.as_str()));
    }
    let token = http.header.as_ref().and_then(|header| header.identity_token.as_ref());
    headers.extend(token.map(|token| if token.header.is_empty() { login::IDENTITY_HEADER } else { &token.header }));
    let query = http.path.iter().flat_map(|path| path.add_query.split('&')).filter_map(|pair| pair.split_once('='));
    let query = query.map(|(name, _)| ("query", name.to_owned()));
    headers.into_iter().map(|name| ("header", name.to_ascii_lowercase())).chain(query).collect()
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
