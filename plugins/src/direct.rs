//! Answers without an upstream.

use std::sync::Arc;

use http::StatusCode;
use octelium_api::{
    core::service::spec::config::http::plugin::{self, direct},
    validate::Violation,
};
use octelium_http::{FixedResponse, Rejection};

use crate::{
    Call, Host, Source, Verdict,
    compile::fixed_response,
    step::{InDoubt, PluginType},
};

/// A fixed answer.
pub struct Direct(Arc<FixedResponse>);

impl PluginType for Direct {
    type Block = plugin::Direct;
    type Input = ();

    const IN_DOUBT: InDoubt = InDoubt::Run;

    fn compile(block: &plugin::Direct, Source { path, .. }: Source<'_>) -> Result<Self, Vec<Violation>> {
        Ok(Self(Arc::new(fixed_response!(block, direct, StatusCode::OK, path)?)))
    }

    async fn request<H: Host>(&self, (): (), _: &mut Call<'_, H>) -> Result<Verdict, Rejection> {
        Ok(Verdict::Fixed(self.0.clone()))
    }
}
