//! Lists, shows, approves and rejects the requests that wait for a person.

use std::time::SystemTime;

use clap::Subcommand;
use octelium_api::{
    approval::is_push,
    manifest,
    user::{
        Approval, DecideApprovalRequest, GetApprovalRequest, ListApprovalRequest,
        approval::{Call, State, Step},
        decide_approval_request::Decision,
    },
};
use octelium_mcp::canonical::pretty;

use crate::{
    UsageError,
    exit::{self, Exit},
    listing::{Listing, Out, Row, Verb, View},
    output::{self, Format, plain},
    prompt,
    session::Cluster,
    time,
};

const COLUMNS: [&str; 7] = ["ID", "State", "User", "Service", "Request", "Age", "Expires In"];
/// Of a whole ID.
const ID_CHARACTERS: usize = 15;
const HEX_LINE_BYTES: usize = 16;
/// With its number, a line of content fits 80 columns.
const LINE_CHARACTERS: usize = 72;

/// `octelium approval`, which is also the earlier spelling in `octeliumctl`.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT", global = true)]
    out: Option<Format>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List your own requests, and those that you may decide. This is the default
    #[command(alias = "get")]
    List {
        /// Also those that are decided, until they expire
        #[arg(long)]
        all: bool,
    },
    /// Show a request with all its arguments
    Show(Which),
    /// Show a request, and let it through once
    Approve {
        #[command(flatten)]
        which: Which,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
    },
    /// Refuse a request until its approval expires
    Reject {
        #[command(flatten)]
        which: Which,
        /// What the caller is told
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

#[derive(Debug, clap::Args)]
struct Which {
    /// The approval's ID, a beginning that no other has, or its link
    #[arg(value_parser = parse_id)]
    id: String,
}

/// Which requests to print.
#[derive(Debug, clap::Args)]
pub struct Get {
    /// An approval's ID, a beginning that no other has, or its link. Default: yours, and those that you may decide
    #[arg(value_parser = parse_id)]
    id: Option<String>,
    /// Also those that are decided, until they expire
    #[arg(long, conflicts_with = "id")]
    all: bool,
    #[command(flatten)]
    view: View,
}

/// Reads an ID, or the link that ends with it.
///
/// # Errors
/// If it is neither.
pub fn parse_id(text: &str) -> Result<String, String> {
    let id = text.rsplit('/').next().filter(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    id.map(str::to_ascii_lowercase)
        .ok_or_else(|| "an ID has letters and digits, as in the list of approvals".to_owned())
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such approval, the Session can't decide it, or the person says no.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let out = arguments.out;
    let view = View { out: out.map(Out::Document), no_headers: false };
    match &arguments.command {
        None => list(cluster, false, &view, Verb::Get).await,
        Some(Command::List { all }) => list(cluster, *all, &view, Verb::Get).await,
        Some(Command::Show(which)) => print(&find(cluster, &which.id).await?, out, details),
        Some(Command::Reject { which, reason }) => reject(cluster, &which.id, reason.as_deref(), out).await,
        Some(Command::Approve { which, yes }) => approve(cluster, &which.id, *yes, out).await,
    }
}

/// Prints one request, or a list.
///
/// # Errors
/// If there is no such approval, or the server refuses.
pub(crate) async fn get(cluster: &mut Cluster, Get { id, all, view }: &Get, verb: Verb) -> anyhow::Result<()> {
    let Some(id) = id else { return list(cluster, *all, view, verb).await };
    let approval = find(cluster, id).await?;
    let (rows, document) = (vec![row(&approval, verb)], manifest::message_to_json(&approval));
    view.print(verb, Listing { columns: &COLUMNS, rows, document, empty: "" })
}

/// Shows a request, and lets it through once.
///
/// # Errors
/// As [`run`].
pub(crate) async fn approve(cluster: &mut Cluster, id: &str, yes: bool, out: Option<Format>) -> anyhow::Result<()> {
    let approval = find(cluster, id).await?;
    confirm(&approval, yes, out.is_none())?;
    let request = DecideApprovalRequest { id: approval.id, decision: Decision::Approve.into(), reason: String::new() };
    decide(cluster, request, out).await
}

/// Refuses a request.
///
/// # Errors
/// As [`run`].
pub(crate) async fn reject(
    cluster: &mut Cluster,
    id: &str,
    reason: Option<&str>,
    out: Option<Format>,
) -> anyhow::Result<()> {
    let (id, reason) = (find(cluster, id).await?.id, reason.unwrap_or_default().to_owned());
    decide(cluster, DecideApprovalRequest { id, decision: Decision::Reject.into(), reason }, out).await
}

async fn decide(cluster: &mut Cluster, request: DecideApprovalRequest, out: Option<Format>) -> anyhow::Result<()> {
    let decided = cluster.user(async |user| user.decide_approval(request.clone()).await).await?;
    print(&decided, out, |decided| match decided.state() {
        State::Rejected => format!("Rejected {}\n", decided.id),
        State::Pending => format!("You have approved {}, but it still waits: {}\n", decided.id, obstacle(decided)),
        State::Used => format!("Approved {}, and it was let through\n", decided.id),
        _ => format!("Approved {}: the caller can now repeat the request, once\n", decided.id),
    })
}

fn print(approval: &Approval, out: Option<Format>, words: impl Fn(&Approval) -> String) -> anyhow::Result<()> {
    Ok(output::result(&match out {
        Some(format) => output::document(&manifest::message_to_json(approval), format)?,
        None => plain(&words(approval)).into_owned(),
    })?)
}

fn obstacle(approval: &Approval) -> String {
    match approval.steps.iter().any(|step| step.require_passkey && step.approved_at.is_none()) {
        true => format!("{}: {}", approval.obstacle, approval.url),
        false => approval.obstacle.clone(),
    }
}

/// Shows the request, and asks. The server answers for one that is decided already.
fn confirm(approval: &Approval, yes: bool, is_for_person: bool) -> anyhow::Result<()> {
    if approval.state() != State::Pending {
        return Ok(());
    }
    if !approval.obstacle.is_empty() {
        let text = format!("you can't approve {} here: {}", approval.id, obstacle(approval));
        return Err(exit::Error::new(Exit::Denied, text).into());
    }
    if yes {
        return if is_for_person { print(approval, None, details) } else { Ok(()) };
    }
    if !prompt::possible() {
        let show = if crate::program() == "octelium" { "approval show" } else { "describe approval" };
        let text = format!("there is no terminal to confirm it: read it with `{show}`, and pass --yes");
        return Err(UsageError(text).into());
    }
    // Beside the question, also if stdout is redirected.
    output::diagnostic(&details(approval));
    match prompt::confirmed("Let this request through, once?")? {
        true => Ok(()),
        false => Err(exit::Error::new(Exit::Failed, "it wasn't approved, and still waits").into()),
    }
}

async fn find(cluster: &mut Cluster, id: &str) -> anyhow::Result<Approval> {
    let mut request = GetApprovalRequest { id: id.to_owned() };
    if id.len() < ID_CHARACTERS {
        let all = cluster.user(async |user| user.list_approval(ListApprovalRequest { all: true }).await).await?;
        match all.items.iter().filter(|approval| approval.id.starts_with(id)).collect::<Vec<_>>()[..] {
            [] => {}
            [only] if !all.has_more => request.id.clone_from(&only.id),
            _ => return Err(UsageError(format!("several IDs may begin with `{id}`: give the whole one")).into()),
        }
    }
    cluster.user(async |user| user.get_approval(request.clone()).await).await
}

async fn list(cluster: &mut Cluster, all: bool, view: &View, verb: Verb) -> anyhow::Result<()> {
    let mut list = cluster.user(async |user| user.list_approval(ListApprovalRequest { all }).await).await?;
    if list.has_more {
        output::warning(&format!("only the newest {} are shown", list.items.len()));
    }
    if list.items.is_empty() && view.is_for_person() {
        output::note("no request waits for you");
    }
    if verb == Verb::Describe {
        // A list lacks the requests' content.
        for approval in &mut list.items {
            *approval = find(cluster, &approval.id).await?;
        }
    }
    let rows = list.items.iter().map(|approval| row(approval, verb)).collect();
    view.print(verb, Listing { columns: &COLUMNS, rows, document: manifest::message_to_json(&list), empty: "" })
}

fn row(approval: &Approval, verb: Verb) -> Row {
    match verb {
        Verb::Get => Row::new(&approval.id, cells(approval)),
        Verb::Describe => Row { details: details(approval), ..Row::new(&approval.id, Vec::new()) },
    }
}

/// A caller's text on one line, with all its characters visible.
fn text(text: &str) -> String {
    octelium_openapi::visible(text).replace('\n', "\\n")
}

fn cells(approval: &Approval) -> Vec<String> {
    let (call, now) = (approval.call.clone().unwrap_or_default(), SystemTime::now());
    let what = match call.mcp_name.as_str() {
        _ if is_push(&call) => format!("{}: {}", call.operation, call.summary),
        "" => format!("{}{} {}", call.mcp_method, call.method, call.target),
        name => name.to_owned(),
    };
    vec![
        approval.id.clone(),
        approval.state().as_str_name().to_owned(),
        approval.user.clone(),
        call.service,
        text(&what),
        time::age(approval.created_at.as_ref(), now),
        time::remaining(approval.expires_at.as_ref(), now),
    ]
}

fn step(step: &Step, user: &str) -> String {
    let who = if step.group.is_empty() { user.to_owned() } else { format!("a member of {}", step.group) };
    let how = if step.require_passkey { " with a passkey" } else { "" };
    let noun = if octelium_api::require::is_rule_name(&step.rule) { "requirement" } else { "rule" };
    let rule = if step.rule.is_empty() { "a rule".to_owned() } else { format!("the {noun} `{}`", step.rule) };
    let done = if step.approved_by.is_empty() { String::new() } else { format!(": approved by {}", step.approved_by) };
    format!("{who}{how}, by {rule} of {}{done}", step.policy)
}

/// Each line has its number, and a long one goes on without. So neither a line break nor the terminal's wrapping looks like another field.
fn content(content: &[u8]) -> String {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ");
    let (label, lines): (_, Vec<_>) = match pretty(content).or_else(|| String::from_utf8(content.to_vec()).ok()) {
        Some(whole) => ("Content", whole.split_terminator('\n').map(text).collect()),
        None => ("Content, in hexadecimal", content.chunks(HEX_LINE_BYTES).map(hex).collect()),
    };
    let mut shown = if lines.is_empty() { Vec::new() } else { vec![format!("{label}:\n")] };
    for (index, line) in lines.iter().enumerate() {
        let signs: Vec<char> = line.chars().collect();
        let parts: Vec<String> = signs.chunks(LINE_CHARACTERS).map(String::from_iter).collect();
        shown.push(format!("{:>4} | {}\n", index + 1, parts.join("\n     + ")));
    }
    shown.concat()
}

fn details(approval: &Approval) -> String {
    let (call, now): (Call, _) = (approval.call.clone().unwrap_or_default(), SystemTime::now());
    let last_use = approval.last_used_at.filter(|_| approval.state() != State::Used);
    let last_use = last_use.map(|at| format!("the same request was let through {} ago", time::age(Some(&at), now)));
    let facts = [
        ("ID", approval.id.clone()),
        ("State", approval.state().as_str_name().to_owned()),
        ("Rejected by", approval.rejected_by.clone()),
        ("Reason", approval.reason.clone()),
        ("Expires in", time::remaining(approval.expires_at.as_ref(), now)),
        ("Link", approval.url.clone()),
        ("User", approval.user.clone()),
        ("API key", approval.key.clone()),
        ("Calls itself", approval.client.clone()),
        ("Session", approval.session.clone()),
        ("Address", approval.address.clone()),
    ];
    let steps = approval.steps.iter().map(|one| ("Needs", step(one, &approval.user)));
    let steps = steps.chain(approval.marks.iter().map(|mark| ("Mark", mark.clone())));
    let of_call = [
        ("Duplicate", last_use.unwrap_or_default()),
        ("Through", if call.mcp_service == call.service { String::new() } else { call.mcp_service }),
        ("Service", call.service),
        ("MCP", format!("{} {}", call.mcp_method, call.mcp_name)),
        ("Operation", call.operation),
        ("Summary", call.summary),
        ("Request", format!("{} {}", call.method, call.target)),
    ];
    let all = facts.into_iter().chain(steps).chain(of_call).chain(call.headers.into_iter().map(|it| ("Header", it)));
    let lines = all.filter(|(_, value)| !value.trim().is_empty());
    let lines: Vec<_> = lines.map(|(label, value)| format!("{:<14}{}\n", format!("{label}:"), text(&value))).collect();
    lines.concat() + &content(&call.content)
}
