//! `create policy`.

use clap::ArgGroup;
use octelium_api::Kind;
use serde_json::{Value, json};

use super::change::{self, Options};
use crate::session::Cluster;

const HELP: &str = "\
A Policy applies where it is attached, for example by --policy of `octeliumctl create service`. To let a Group call a Service,
you need none: use --allow-group there.";

/// The Policy to create.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP, group(ArgGroup::new("rule").required(true).multiple(true).args(["allow", "deny"])))]
pub struct Arguments {
    /// The name of the Policy
    name: String,
    /// Allow the requests for which this CEL expression is true. Repeatable
    #[arg(long, value_name = "EXPRESSION")]
    allow: Vec<String>,
    /// Deny the requests for which this one is true, even if --allow matches. Repeatable
    #[arg(long, value_name = "EXPRESSION")]
    deny: Vec<String>,
    #[command(flatten)]
    options: Options,
}

/// Creates the Policy.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let rule = |effect: &str, expression: &str| json!({ "effect": effect, "condition": { "match": expression } });
    let denials = arguments.deny.iter().map(|expression| rule("DENY", expression));
    let rules: Value = denials.chain(arguments.allow.iter().map(|expression| rule("ALLOW", expression))).collect();
    let policy = change::create(Kind::Policy, &arguments.name, &json!({ "rules": rules }))?;
    arguments.options.commit(cluster, vec![policy]).await
}
