//! `history`: shows who changed what.

use std::time::SystemTime;

use octelium_api::{
    Kind,
    control::{GetRevisionRequest, ListRevisionsRequest, ListRevisionsResponse, Revision, RevisionChange},
    revision::{difference, manifests, verb},
};
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::{
    UsageError, diff, kinds, names,
    output::{self, Colour, Format, paint, plain},
    period::{self, Moment},
    session::Cluster,
    table, time,
};

const COLUMNS: [&str; 4] = ["Revision", "Age", "Who", "What"];
const LIMIT_DEFAULT: u32 = 20;
/// The most revisions in one call.
const PAGE_MAX: usize = 1_000;

/// Which revisions.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Show only the changes of this kind, or one revision with its differences
    #[arg(value_name = "KIND|REVISION")]
    first: Option<String>,
    /// Show only the changes of this resource, with their differences
    name: Option<String>,
    /// Show the differences of all revisions
    #[arg(long)]
    diff: bool,
    /// Show the changes of the configuration since this long ago, such as 90d, or since this date or time
    #[arg(long, value_name = "TIME", value_parser = period::since)]
    since: Option<Moment>,
    /// The same until this long ago, or until this date or time
    #[arg(long, value_name = "TIME", value_parser = period::until)]
    until: Option<Moment>,
    /// In a period, also show routine changes such as invitations and keys, and more than five of each team
    #[arg(long)]
    all: bool,
    /// Show at most N revisions [default: 20, or all with --since]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Prints the revisions, the newest first.
///
/// # Errors
/// If there is no such kind or revision, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let now = SystemTime::now();
    period::check(arguments.since, arguments.until, now)?;
    let [since, until] = [arguments.since, arguments.until].map(|end| end.map(|end| Timestamp::from(end.at(now))));
    let has_period = since.or(until).is_some();
    let (revisions, has_diffs) = match arguments.first.as_deref().map(parse_id) {
        Some(Ok(_)) if arguments.name.is_some() => return Err(UsageError("a revision takes no name".into()).into()),
        Some(Ok(_)) if has_period => return Err(UsageError("a revision takes no period".into()).into()),
        Some(Ok(id)) => {
            let request = GetRevisionRequest { id };
            (vec![cluster.control(async |control| control.get_revision(request.clone()).await).await?], true)
        }
        _ => {
            let (kind, name) = selection(arguments.first.as_deref(), arguments.name.as_deref())?;
            let with_manifests = arguments.diff || !name.is_empty() || kind == Kind::ClusterConfig.name();
            let user = Some(name.clone()).filter(|name| kind == Kind::User.name() && !name.is_empty());
            let is_overview = has_period && kind.is_empty() && !arguments.all;
            let limit = arguments.limit.unwrap_or(if since.is_some() { u32::MAX } else { LIMIT_DEFAULT });
            let request = ListRevisionsRequest {
                kind,
                name,
                with_manifests,
                since,
                until,
                is_overview,
                ..ListRevisionsRequest::default()
            };
            let revisions = list(cluster, request, limit as usize).await?;
            if let Some(user) = user.filter(|_| revisions.is_empty()) {
                require_user(cluster, user).await?;
            }
            (revisions, with_manifests)
        }
    };
    let (now, coloured) = (SystemTime::now(), output::coloured());
    let cells = |it: &Revision| vec![it.id.clone(), time::age(it.created_at.as_ref(), now), it.who(), it.summary()];
    Ok(output::result(&match arguments.out {
        Some(format) => {
            output::document(&json!({ "revisions": revisions.iter().map(document).collect::<Value>() }), format)?
        }
        None if revisions.is_empty() => {
            output::note("the history has no such changes");
            String::new()
        }
        None if has_diffs => revisions.iter().map(|it| details(it, coloured)).collect::<Vec<_>>().join("\n"),
        None => table::text(&COLUMNS, revisions.iter().map(cells).collect()),
    })?)
}

/// Reads the id of a revision.
///
/// # Errors
/// A sentence, if `text` is none.
pub fn parse_id(text: &str) -> Result<String, String> {
    match matches!(text.len(), 8 | 16) && text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        true => Ok(text.to_ascii_lowercase()),
        false => {
            Err("a revision has 8 hexadecimal digits, or a team's 16; `octeliumctl history` lists them".to_owned())
        }
    }
}

/// The kind and the name of `[KIND [NAME]]` or `KIND/NAME`, as the server takes them.
///
/// # Errors
/// If there is no such kind.
pub fn selection(kind: Option<&str>, name: Option<&str>) -> Result<(String, String), UsageError> {
    let Some(kind) = kind else { return Ok(Default::default()) };
    let (kind, name) = name.map_or_else(|| kind.split_once('/').unwrap_or((kind, "")), |name| (kind, name));
    if ["approval", "approvals"].contains(&kind.to_ascii_lowercase().as_str()) {
        return Ok(("Approval".to_owned(), name.to_owned()));
    }
    let parsed = kinds::parse(kind).map_err(|why| UsageError(format!("`{}`: {why}", plain(kind))))?;
    Ok((parsed.name().to_owned(), name.to_owned()))
}

async fn list(cluster: &mut Cluster, mut request: ListRevisionsRequest, limit: usize) -> anyhow::Result<Vec<Revision>> {
    let mut revisions = Vec::new();
    while revisions.len() < limit {
        request.limit = (limit - revisions.len()).min(PAGE_MAX) as u32;
        let page = cluster.control(async |control| control.list_revisions(request.clone()).await).await;
        if page.as_ref().is_err_and(super::logs::is_unknown_field) {
            anyhow::bail!("this node can't select changes by their time; upgrade it, or use --limit");
        }
        let page = page?;
        if request.since.or(request.until).is_some() && request.page_token.is_empty() {
            tell_period(&page);
        }
        revisions.extend(page.revisions);
        if page.next_page_token.is_empty() {
            return Ok(revisions);
        }
        request.page_token = page.next_page_token;
    }
    output::note("there are older revisions; a higher --limit shows them");
    Ok(revisions)
}

/// Fails for a name that neither a User nor any revision has.
async fn require_user(cluster: &mut Cluster, name: String) -> anyhow::Result<()> {
    let request = ListRevisionsRequest { kind: Kind::User.name().to_owned(), name, limit: 1, ..Default::default() };
    if cluster.control(async |control| control.list_revisions(request.clone()).await).await?.revisions.is_empty() {
        names::find(cluster, Kind::User, &request.name).await?;
    }
    Ok(())
}

/// Says what the list covers.
fn tell_period(page: &ListRevisionsResponse) {
    if let Some((since, until)) = page.since.zip(page.until) {
        output::note(&format!("changes {}", period::text(since, until)));
        page.warnings.iter().for_each(|warning| output::warning(warning));
        if !page.omitted().is_empty() {
            output::note(&format!("--all also shows {}", page.omitted()));
        }
    }
}

fn details(revision: &Revision, coloured: bool) -> String {
    let at = Timestamp { nanos: 0, ..revision.created_at.unwrap_or_default() };
    let how = match (revision.rollback_of.as_str(), revision.method.as_str()) {
        ("", "") => String::new(),
        ("", method) => format!(" ({method})"),
        (undone, _) => format!(" (rollback of {undone})"),
    };
    let head = format!("revision {}, {at}, by {}{how}", revision.id, revision.who());
    format!("{}\n{}", paint(&plain(&head), Colour::Yellow, coloured), changes(revision, "", coloured))
}

/// A line for each change, with `would` before its verb, and below it the difference.
pub fn changes(revision: &Revision, would: &str, coloured: bool) -> String {
    let mut text = String::new();
    for change in &revision.changes {
        text.push_str(&plain(&format!("{} {} {would}{}\n", change.kind, change.name, change.what())));
        text.push_str(&diff::text(&difference(change), "  ", coloured));
    }
    if revision.total() > revision.changes.len() {
        text.push_str(&plain(&format!("(in all: {}; not every name was kept)\n", revision.summary())));
    }
    if revision.is_abridged {
        text.push_str("(this revision was too large to keep its manifests)\n");
    }
    text
}

/// A revision for programs.
pub fn document(revision: &Revision) -> Value {
    let change = |change: &RevisionChange| {
        let (before, after) = manifests(change);
        without_empty(json!({
            "kind": change.kind, "name": change.name, "operation": verb(change.operation()),
            "note": change.note, "obstacle": change.obstacle,
            "before": before.as_ref().map(output::object), "after": after.as_ref().map(output::object),
        }))
    };
    without_empty(json!({
        "id": revision.id, "createdAt": revision.created_at.map(|at| at.to_string()),
        "source": revision.source().as_str_name(), "author": revision.author,
        "session": revision.session, "method": revision.method, "rollbackOf": revision.rollback_of,
        "summary": revision.summary(), "total": revision.total(), "isAbridged": revision.is_abridged,
        "changes": revision.changes.iter().map(change).collect::<Value>(),
    }))
}

fn without_empty(mut value: Value) -> Value {
    if let Some(members) = value.as_object_mut() {
        members.retain(|_, member| !member.is_null() && member.as_str() != Some(""));
    }
    value
}
