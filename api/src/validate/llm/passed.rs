//! The routes and betas that a provider's configuration passes.

use crate::{
    config,
    core::service::{
        Spec,
        spec::config::{
            Llm,
            llm::{Protocol, provider::Type, translation::Platform},
        },
    },
    llm::{
        self,
        passed::{self, PASSED_MAX, Route},
    },
    validate::Report,
};

/// `name` is that of the block's configuration.
pub(super) fn check(path: &str, block: &Llm, name: &str, spec: &Spec, report: &mut Report) {
    if report.count(&format!("{path}.passRoutes"), block.pass_routes.len(), PASSED_MAX) {
        for (index, route) in block.pass_routes.iter().enumerate() {
            if let Err(error) = route.parse::<Route>() {
                report.add(&format!("{path}.passRoutes[{index}]"), error.to_string());
            }
        }
    }

    let path = format!("{path}.passBetas");
    if block.pass_betas.is_empty() || !report.count(&path, block.pass_betas.len(), PASSED_MAX) {
        return;
    }
    for (index, _) in block.pass_betas.iter().enumerate().filter(|(_, beta)| !passed::is_beta(beta)) {
        report.add(&format!("{path}[{index}]"), "must be a name of `anthropic-beta`, like `timing-2026-09-09`");
    }
    if !config::effective(spec, name).as_ref().and_then(llm::block).is_some_and(is_at_cloud) {
        report.add(&path, "is for providers of the types BEDROCK and VERTEX; Anthropic's own API gets every beta");
    }
}

fn is_at_cloud(block: &Llm) -> bool {
    let translation = block.translation.unwrap_or_default();
    matches!(translation.provider(), Type::Bedrock | Type::Vertex)
        || translation.platform() == Platform::Vertex
        || translation.upstream_protocol() == Protocol::Bedrock
}
