//! `mcp tools`: lists the tools that a caller would see at a Service.

use octelium_api::control::{PreviewToolsRequest, ToolPreview};
use serde_json::{Value, json};

use crate::{
    output::{self, Format},
    session::Cluster,
    table, targets,
};

const COLUMNS: [&str; 4] = ["Name", "Server", "Hints", "Description"];
/// So many characters of a description stand in the table.
const DESCRIPTION_CHARS_MAX: usize = 80;

/// The subcommand.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The name of the Service
    #[arg(value_parser = targets::service_name)]
    service: String,
    /// List what this User would see, and ask the servers with that User's credentials
    #[arg(long = "as", value_name = "USER")]
    user: Option<String>,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such Service or User, no server of the Service responds, or the cluster refuses.
pub async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let request = PreviewToolsRequest {
        service: arguments.service.clone(),
        user: arguments.user.clone().unwrap_or_default(),
        with_definitions: false,
    };
    let all = cluster.control(async |control| control.preview_tools(request.clone()).await).await?;
    all.warnings.iter().for_each(|warning| output::warning(&printable(warning)));
    Ok(output::result(&match arguments.out {
        Some(format) => {
            let tools: Value = all.tools.iter().map(document).collect();
            output::document(&json!({ "tools": tools, "warnings": all.warnings }), format)?
        }
        None => table::text(&COLUMNS, all.tools.iter().map(cells).collect()),
    })?)
}

/// Servers choose these texts, and must not control the terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

fn cells(tool: &ToolPreview) -> Vec<String> {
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
        description.chars().take(DESCRIPTION_CHARS_MAX).collect(),
    ]
}

fn document(tool: &ToolPreview) -> Value {
    json!({
        "name": tool.name, "server": tool.server, "tool": tool.tool, "description": tool.description,
        "isReadOnly": tool.is_read_only, "isDestructive": tool.is_destructive,
    })
}
