//! Where a Notifier's messages go.

use crate::{
    core::{
        Notifier,
        notifier::spec::{Webhook, webhook::Type},
    },
    validate::url::{self, Url},
};

/// `spec.webhook`.
pub fn webhook(notifier: &Notifier) -> Option<&Webhook> {
    notifier.spec.as_ref()?.webhook.as_ref()
}

/// The receiver's URL, if it is valid and stands in the resource itself.
pub fn written_url(notifier: &Notifier) -> Option<Url> {
    let Type::Url(text) = webhook(notifier)?.r#type.as_ref()? else { return None };
    url::webhook(text).ok()
}

/// The name of the Secret that holds the URL, if one does.
pub fn url_secret(notifier: &Notifier) -> Option<&str> {
    let Type::FromSecret(name) = webhook(notifier)?.r#type.as_ref()? else { return None };
    Some(name)
}

/// Whether the URL is that of one of Slack's incoming webhooks.
pub fn is_slack(url: &Url) -> bool {
    matches!(url.host_str(), Some("hooks.slack.com" | "hooks.slack-gov.com"))
}
