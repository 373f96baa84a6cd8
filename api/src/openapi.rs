//! The `http.openapi` block of a Service.

use crate::core::service::{
    Spec,
    spec::config::{Type, http::OpenApi},
};

/// That of `spec.config`, the only one that counts.
pub fn block(spec: &Spec) -> Option<&OpenApi> {
    match &spec.config.as_ref()?.r#type {
        Some(Type::Http(http)) => http.openapi.as_ref(),
        _ => None,
    }
}
