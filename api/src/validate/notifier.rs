//! Rules for Notifiers. What their Secrets hold is checked when a message is sent.

use std::collections::HashSet;

use super::{Report, url};
use crate::core::notifier::{
    Spec,
    spec::{Webhook, webhook::Type},
};

pub(super) fn check(spec: &Spec, report: &mut Report) {
    match &spec.webhook {
        Some(block) => webhook(block, report),
        None => report.add("spec.webhook", "missing: write `webhook: {url: https://…}`"),
    }
    let mut seen = HashSet::new();
    for (index, kind) in spec.events.iter().enumerate() {
        if *kind == 0 {
            report.add(&format!("spec.events[{index}]"), "must be a type of event, such as BUDGET_SPENT");
        } else if !seen.insert(kind) {
            report.add(&format!("spec.events[{index}]"), "is listed twice");
        }
    }
}

fn webhook(webhook: &Webhook, report: &mut Report) {
    match &webhook.r#type {
        Some(Type::Url(text)) => {
            if let Err(message) = url::webhook(text) {
                report.add("spec.webhook.url", message);
            }
        }
        Some(Type::FromSecret(name)) => report.owned_name("spec.webhook.fromSecret", name),
        None => report.add("spec.webhook", "needs `url`, or `fromSecret` with the name of a Secret that holds the URL"),
    }
    if let Some(secret) = &webhook.signing_secret {
        report.owned_name("spec.webhook.signingSecret.fromSecret", &secret.from_secret);
    }
}
