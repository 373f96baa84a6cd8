//! `create notifier`.

use octelium_api::{Kind, name::Derived};
use serde_json::json;

use super::{
    change::{self, Options},
    flags::SecretSource,
};
use crate::session::Cluster;

/// The Notifier to create.
#[derive(Debug, clap::Args)]
#[command(after_help = "The secret value is the URL of a webhook that anyone could post to, such as Slack's.")]
pub struct Arguments {
    /// The name of the Notifier
    name: String,
    /// The URL of the webhook, if it is no secret
    #[arg(long, conflicts_with_all = ["secret", "secret_file"])]
    url: Option<String>,
    #[command(flatten)]
    secret_url: SecretSource,
    /// Send only this event, such as BUDGET_SPENT. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',')]
    event: Vec<String>,
    /// Sign the messages with this existing Secret
    #[arg(long, value_name = "NAME")]
    signing_secret: Option<String>,
    #[command(flatten)]
    options: Options,
}

/// Creates the Notifier, and stores its URL.
///
/// # Errors
/// If the URL is missing, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { name, options, .. } = arguments;
    let (mut webhook, secret) = match &arguments.url {
        Some(url) => (json!({ "url": url }), None),
        None => {
            let name = Derived::of(name).with("webhook");
            let (name, secret) = arguments.secret_url.read(cluster, name, "webhook's URL").await?;
            (json!({ "fromSecret": name }), secret)
        }
    };
    if let Some(signing) = &arguments.signing_secret {
        webhook["signingSecret"] = json!({ "fromSecret": signing });
    }
    let events: Vec<_> = arguments.event.iter().map(|event| event.to_ascii_uppercase().replace('-', "_")).collect();
    let notifier = change::create(Kind::Notifier, name, &json!({ "webhook": webhook, "events": events }))?;
    options.commit(cluster, secret.into_iter().chain([notifier]).collect()).await?;
    options.line(&format!("Test it with `octeliumctl check notifier {name}`"))
}
