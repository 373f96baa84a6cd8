//! `timeout` is a short form of `timeouts.responseHead`.

use std::borrow::Cow;

use crate::core::service::{Spec, spec::config::Type};

/// The member of a configuration that it becomes.
pub(super) const MEMBER: &str = ".http.timeouts.responseHead";

/// Whether `spec.config` has that member.
pub(crate) fn is_long(spec: &Spec) -> bool {
    let timeouts = match super::block(spec) {
        Some(Type::Http(block)) => block.timeouts,
        Some(Type::Llm(block)) => block.timeouts,
        Some(Type::Mcp(block)) => block.timeouts,
        _ => None,
    };
    timeouts.is_some_and(|timeouts| timeouts.response_head.is_some())
}

pub(super) fn expand(written: &Spec, long: &mut Cow<'_, Spec>) {
    let Some(time) = written.timeout else { return };

    let long = long.to_mut();
    long.timeout = None;
    let timeouts = match super::block_mut(long) {
        Type::Http(block) => &mut block.timeouts,
        Type::Llm(block) => &mut block.timeouts,
        Type::Mcp(block) => &mut block.timeouts,
        _ => return,
    };
    timeouts.get_or_insert_default().response_head = Some(time);
}

/// The written field, if this path stems from it.
pub(super) fn written_path(written: &Spec, path: &str) -> Option<String> {
    (written.timeout.is_some() && path.strip_prefix("spec.config") == Some(MEMBER)).then(|| "spec.timeout".to_owned())
}
