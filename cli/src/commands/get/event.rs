//! `get events`: what needs attention now, which is also what Notifiers send.

use octelium_api::{
    control::ListEventsRequest,
    core::{Event, event::Type},
    manifest,
};
use serde_json::{Value, json};

use crate::{
    listing::{Listing, Out, Row, Verb, View},
    output,
    session::Cluster,
};

const COLUMNS: [&str; 7] = ["Severity", "Type", "Team", "Subject", "Title", "Detail", "URL"];
/// The other columns are for `describe` and `-o wide`.
const NARROW_COLUMNS: usize = 5;
/// The server returns no more.
const EVENTS_MAX: u32 = 1_000;

/// Which events.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Only those whose subject, title or detail contains this text
    text: Option<String>,
    /// Only those of these types, such as BUDGET_SPENT
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', value_parser = parse_type)]
    types: Vec<Type>,
    /// Only those of this team
    #[arg(long, value_name = "NAME")]
    team: Option<String>,
    #[command(flatten)]
    view: View,
}

fn parse_type(text: &str) -> Result<Type, String> {
    let known = || (1..=i32::MAX).map_while(|number| Type::try_from(number).ok());
    known().find(|one| one.as_str_name().eq_ignore_ascii_case(&text.replace('-', "_"))).ok_or_else(|| {
        format!("expected one of {}", known().map(|one| one.as_str_name()).collect::<Vec<_>>().join(", "))
    })
}

/// Prints them, the critical ones first.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments, verb: Verb) -> anyhow::Result<()> {
    let request = ListEventsRequest {
        types: arguments.types.iter().copied().map(i32::from).collect(),
        team: arguments.team.clone().unwrap_or_default(),
        text: arguments.text.clone().unwrap_or_default(),
        limit: EVENTS_MAX,
        ..Default::default()
    };
    let found = cluster.control(async |control| control.list_events(request.clone()).await).await?;
    if found.total > EVENTS_MAX {
        output::warning(&format!(
            "these are {EVENTS_MAX} of {} events; select some with --type or --team",
            found.total
        ));
    }
    let incomplete: Vec<_> = found.incomplete_types().map(|one| one.as_str_name()).collect();
    if !incomplete.is_empty() {
        output::warning(&format!("events of these types may be missing: {}", incomplete.join(", ")));
    }
    if found.is_filtered {
        output::note("only the events that you may see are listed");
    }
    let is_wide = verb == Verb::Describe || matches!(arguments.view.out, Some(Out::Wide));
    let columns = if is_wide { &COLUMNS[..] } else { &COLUMNS[..NARROW_COLUMNS] };
    let rows = found.events.iter().map(|event| row(event, columns.len())).collect();
    let items: Value = found.events.iter().map(manifest::message_to_json).collect();
    let document = json!({ "items": items, "total": found.total, "incompleteTypes": incomplete });
    arguments.view.print(verb, Listing { columns, rows, document, empty: "no event found\n" })
}

fn row(event: &Event, columns: usize) -> Row {
    let Event { key, team, subject, title, detail, url, .. } = event;
    let cells = [event.severity().as_str_name(), event.r#type().as_str_name(), team, subject, title, detail, url];
    Row::new(key, cells.into_iter().take(columns).map(str::to_owned).collect())
}
