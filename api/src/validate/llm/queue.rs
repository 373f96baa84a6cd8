//! `maxConcurrent`, and the queue for it.

use std::{collections::HashMap, time::Duration};

use super::at_most;
use crate::{
    core::service::Spec,
    duration, llm,
    validate::{Report, access, plugins},
};

const SLOTS_MAX: u32 = 100_000;
const SIZE_MAX: u32 = 4096;
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);

pub(super) fn check(spec: &Spec, report: &mut Report) {
    let mut limits = HashMap::new();
    for (path, block) in llm::written_blocks(spec) {
        for (index, model) in block.models.iter().enumerate() {
            for (at, target) in model.targets.iter().enumerate().filter(|(_, target)| target.max_concurrent > 0) {
                let (path, own) =
                    (format!("{path}.models[{index}].targets[{at}].maxConcurrent"), target.max_concurrent);
                let other = *limits.entry(&target.config).or_insert(own);
                at_most(&path, own, SLOTS_MAX, report);
                if other != own {
                    let message = format!(
                        "the targets of `{}` share their slots, and another has {other}; write the number once, or give each its own \
                         configuration",
                        target.config
                    );
                    report.add(&path, message);
                }
            }
        }
    }
    let has_limit = !limits.is_empty() || llm::written_blocks(spec).any(|(_, block)| block.callers.is_some());
    for (path, block) in llm::written_blocks(spec) {
        if let Some(callers) = &block.callers {
            if !(1..=SLOTS_MAX).contains(&callers.max_concurrent) {
                report.add(&format!("{path}.callers.maxConcurrent"), format!("must be from 1 to {SLOTS_MAX}"));
            }
            plugins::key(&format!("{path}.callers"), callers.key.as_ref(), report);
        }
        let (Some(queue), path) = (&block.queue, format!("{path}.queue")) else { continue };
        if !has_limit {
            report.add(&path, "has no effect without `maxConcurrent`, in a target or in `callers`");
        }
        at_most(&format!("{path}.size"), queue.size.unwrap_or_default(), SIZE_MAX, report);
        let timeout = queue.timeout.as_ref().map(duration::to_std);
        if timeout.is_some_and(|time| time.is_none_or(|time| time.is_zero() || time > TIMEOUT_MAX)) {
            report.add(&format!("{path}.timeout"), "must be from 1 millisecond to 1 hour");
        }
        if !queue.priority.is_empty() {
            access::expression(&format!("{path}.priority"), &queue.priority, access::EXPRESSION_BYTES_MAX, report);
        }
    }
}
