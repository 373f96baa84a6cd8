//! `get tools`: lists the tools that a caller would see at a Service.

use clap_complete::ArgValueCompleter;
use octelium_api::control::{PreviewToolsRequest, ToolPreview};
use serde_json::{Value, json};

use crate::{
    listing::{self, Listing, Row, Verb, View},
    names, output,
    session::Cluster,
    targets,
};

const COLUMNS: [&str; 4] = ["Name", "Server", "Hints", "Description"];
/// So many characters of a description stand in the table.
const DESCRIPTION_CHARS_MAX: usize = 80;

/// The subcommand.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The name of the Service
    #[arg(value_parser = targets::service_name, add = ArgValueCompleter::new(names::complete))]
    service: String,
    /// Only the tools with these names
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// List what this User would see, and ask the servers with that User's credentials
    #[arg(long = "as", value_name = "USER")]
    user: Option<String>,
    #[command(flatten)]
    view: View,
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such Service or User, no server of the Service responds, or the cluster refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments, verb: Verb) -> anyhow::Result<()> {
    let request = PreviewToolsRequest {
        service: arguments.service.clone(),
        user: arguments.user.clone().unwrap_or_default(),
        with_definitions: false,
    };
    let mut all = cluster.control(async |control| control.preview_tools(request.clone()).await).await?;
    all.warnings.iter().for_each(|warning| output::warning(&printable(warning)));
    listing::select("tool", &mut all.tools, &arguments.names, |tool| &tool.name)?;
    let document = json!({ "tools": all.tools.iter().map(document).collect::<Value>(), "warnings": all.warnings });
    let rows = all.tools.iter().map(|tool| Row::new(&tool.name, cells(tool, verb))).collect();
    if all.tools.is_empty() && arguments.view.is_for_person() {
        output::note("no tool found");
    }
    arguments.view.print(verb, Listing { columns: &COLUMNS, rows, document, empty: "\n" })
}

/// Servers choose these texts, and must not control the terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

fn cells(tool: &ToolPreview, verb: Verb) -> Vec<String> {
    let hints = match (tool.is_read_only, tool.is_destructive) {
        (true, _) => "read-only",
        (_, true) => "destructive",
        _ => "-",
    };
    let description = printable(tool.description.trim().lines().next().unwrap_or("-"));
    vec![
        printable(&tool.name),
        tool.server.clone(),
        hints.to_owned(),
        match verb {
            Verb::Get => description.chars().take(DESCRIPTION_CHARS_MAX).collect(),
            Verb::Describe => printable(tool.description.trim()),
        },
    ]
}

fn document(tool: &ToolPreview) -> Value {
    json!({
        "name": tool.name, "server": tool.server, "tool": tool.tool, "description": tool.description,
        "isReadOnly": tool.is_read_only, "isDestructive": tool.is_destructive,
    })
}
