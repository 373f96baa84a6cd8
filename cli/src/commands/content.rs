//! `delete content`: erases a User's prompts, answers and stored conversations.

use clap::{Subcommand, builder::NonEmptyStringValueParser};
use octelium_api::{control::EraseContentRequest, manifest};

use super::apply::count;
use crate::{
    output::{self, Format, plain},
    session::Cluster,
};

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Erase a User's recorded prompts, answers and stored conversations on all nodes, for good. Access records stay
    Erase(Delete),
}

/// Whose content.
#[derive(Debug, clap::Args)]
pub struct Delete {
    /// The name or email address of the User, which may be deleted
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    user: String,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Runs the subcommand.
///
/// # Errors
/// If the User is unknown, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Command::Erase(arguments) = &arguments.command;
    delete(cluster, arguments).await
}

/// Erases the content.
///
/// # Errors
/// As [`run`].
pub(crate) async fn delete(cluster: &mut Cluster, Delete { user, out }: &Delete) -> anyhow::Result<()> {
    let request = EraseContentRequest { user: user.clone() };
    let done = cluster.control(async |control| control.erase_content(request.clone()).await).await?;
    let (user, erased) = (plain(&done.user), done.erased_nodes.len());
    let nodes = count(erased + done.pending_nodes.len(), "node");
    output::result(&match out {
        Some(format) => output::document(&manifest::message_to_json(&done), *format)?,
        None => format!("Content of User {user} erased on {erased} of {nodes}\n"),
    })?;
    for node in &done.pending_nodes {
        output::warning(&format!(
            "node {node} is pending, and erases what it holds as soon as it can; run this again to check"
        ));
    }
    Ok(())
}
