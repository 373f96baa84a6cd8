//! Hands a change, with the state before it, to whoever reports on its access.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use octelium_api::control::CompareAccessResponse;
use octelium_consensus::State;

use crate::change::plan::{Plan, Proposal};

pub type Comparison =
    Box<dyn FnOnce(Arc<State>, Proposal) -> BoxFuture<'static, Option<CompareAccessResponse>> + Send + Sync>;

/// The default reports nothing.
#[derive(Default)]
pub struct Report {
    comparison: Option<Comparison>,
    before: Option<Arc<State>>,
}

impl Report {
    pub fn by(comparison: Comparison) -> Self {
        Self { comparison: Some(comparison), before: None }
    }

    /// Notes the state on which the change is planned.
    pub fn begin(&mut self, plan: &Plan) {
        self.before = self.comparison.is_some().then(|| Arc::new(plan.state().clone()));
    }

    pub async fn finish(self, proposal: Proposal) -> Option<CompareAccessResponse> {
        let (compare, before) = self.comparison.zip(self.before)?;
        compare(before, proposal).await
    }
}
