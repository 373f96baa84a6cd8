//! The `maxConcurrent`s of a resource as written, and which of them have no parts.

use std::time::Duration;

use octelium_api::{Object, llm};

use super::PART_ABOVE;

pub(super) fn smallest(object: &Object) -> Option<u32> {
    let Object::Service(service) = object else { return None };
    let limits = llm::written_blocks(service.spec.as_ref()?).flat_map(|(_, block)| {
        let of_targets = block.models.iter().flat_map(|model| &model.targets).map(|target| target.max_concurrent);
        of_targets.chain(block.callers.as_ref().map(|callers| callers.max_concurrent))
    });
    limits.filter(|max| *max > 0).min()
}

/// For a Service whose slots wouldn't serve for a long `viewAgeMax`.
pub fn warning(object: &Object, nodes: usize, age_max: Duration) -> Option<String> {
    let max = smallest(object).filter(|max| age_max > PART_ABOVE && (*max as usize) < nodes)?;
    Some(format!(
        "spec: a maxConcurrent of {max} can't be divided among {nodes} nodes, so its calls fail without a quorum"
    ))
}
