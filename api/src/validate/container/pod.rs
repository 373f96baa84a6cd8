//! The members of a managed container that say where and as whom Kubernetes runs its pods.

use super::{Report, each, object_name};
use crate::container::{Container, Toleration};

const NOT_A_KEY: &str = "expected a Kubernetes label key, like `kubernetes.io/arch`";
const NOT_A_VALUE: &str = "expected a Kubernetes label value: at most 63 letters, digits and inner `-`, `_` and `.`";

pub(super) fn check(path: &str, block: &Container, report: &mut Report) {
    if let (Some(request), Some(limit)) = (&block.resource_request, &block.resource_limit) {
        for (member, request, limit) in [
            ("cpu.millicores", request.cpu.map(|cpu| cpu.millicores), limit.cpu.map(|cpu| cpu.millicores)),
            ("memory.megabytes", request.memory.map(|it| it.megabytes), limit.memory.map(|it| it.megabytes)),
        ] {
            if let Some(limit) = limit.filter(|limit| *limit > 0 && request > Some(*limit)) {
                report.add(&format!("{path}.resourceRequest.{member}"), format!("is more than the limit of {limit}"));
            }
        }
    }
    if report.count(&format!("{path}.nodeSelector"), block.node_selector.len(), 32) {
        for (key, value) in &block.node_selector {
            if !is_label_key(key) {
                report.add(&format!("{path}.nodeSelector.{key}"), NOT_A_KEY);
            } else if !is_label_value(value) {
                report.add(&format!("{path}.nodeSelector.{key}"), NOT_A_VALUE);
            }
        }
    }
    each(&format!("{path}.tolerations"), &block.tolerations, 32, report, toleration);
    if !block.service_account_name.is_empty() {
        object_name(&format!("{path}.serviceAccountName"), &block.service_account_name, report);
    }
    each(&format!("{path}.imagePullSecrets"), &block.image_pull_secrets, 8, report, |path, secret, report| {
        object_name(&format!("{path}.name"), &secret.name, report);
    });
}

fn toleration(path: &str, toleration: &Toleration, report: &mut Report) {
    let Toleration { key, operator, value, effect, toleration_seconds } = toleration;
    let mut require = |holds: bool, member: &str, message: &str| {
        if !holds {
            report.add(&format!("{path}.{member}"), message);
        }
    };
    let matches_any = operator == "Exists";
    require(is_label_key(key) || key.is_empty() && matches_any, "key", NOT_A_KEY);
    require(["", "Equal", "Exists"].contains(&operator.as_str()), "operator", "expected `Equal` or `Exists`");
    require(is_label_value(value), "value", NOT_A_VALUE);
    require(value.is_empty() || !matches_any, "value", "can't be set with the operator `Exists`");
    let is_effect = ["", "NoSchedule", "PreferNoSchedule", "NoExecute"].contains(&effect.as_str());
    require(is_effect, "effect", "expected `NoSchedule`, `PreferNoSchedule` or `NoExecute`");
    require(toleration_seconds.is_none() || effect == "NoExecute", "tolerationSeconds", "needs the effect `NoExecute`");
}

fn is_label_key(key: &str) -> bool {
    let (prefix, name) = key.split_once('/').unwrap_or(("a", key));
    let is_part = |part: &str| {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        !part.is_empty() && part.trim_matches('-') == part && part.chars().all(is_allowed)
    };
    prefix.len() <= 253 && prefix.split('.').all(is_part) && !name.is_empty() && is_label_value(name)
}

fn is_label_value(value: &str) -> bool {
    const INNER: [char; 3] = ['-', '_', '.'];
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || INNER.contains(&c);
    value.len() <= 63 && value.trim_matches(INNER) == value && value.chars().all(is_allowed)
}
