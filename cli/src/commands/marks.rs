//! `delete marks`: clears what rules remember of a task, a key or a Session.

use clap::builder::NonEmptyStringValueParser;
use octelium_api::control::ClearMarksRequest;

use crate::{
    output::{self, plain},
    session::Cluster,
};

/// Whose marks.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub struct Delete {
    /// Those of the task with this name or ID
    #[arg(long, value_name = "TASK", value_parser = NonEmptyStringValueParser::new())]
    task: Option<String>,
    /// Those of this API key
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Those of this Session
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    session: Option<String>,
}

/// Clears them.
///
/// # Errors
/// If the caller is no person, or may not clear these.
pub(crate) async fn delete(cluster: &mut Cluster, Delete { task, key, session }: &Delete) -> anyhow::Result<()> {
    let [task, key, session] = [task, key, session].map(|name| name.clone().unwrap_or_default());
    let request = ClearMarksRequest { task, key, session };
    let done = cluster.control(async |control| control.clear_marks(request.clone()).await).await?;
    output::result(&match done.marks.join(", ") {
        none if none.is_empty() => "No marks to delete\n".to_owned(),
        marks => format!("Marks deleted: {}\n", plain(&marks)),
    })?;
    Ok(())
}
