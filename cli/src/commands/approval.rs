//! `approval`: lists, shows, approves and rejects the requests that wait for a person.

use std::time::SystemTime;

use clap::Subcommand;
use octelium_api::{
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
    output::{self, Format, plain},
    prompt,
    session::Cluster,
    table, time,
};

const COLUMNS: [&str; 7] = ["ID", "State", "User", "Service", "Request", "Age", "Expires In"];
/// Of a whole ID.
const ID_CHARACTERS: usize = 15;
const HEX_LINE_BYTES: usize = 16;
/// With its number, a line of content fits 80 columns.
const LINE_CHARACTERS: usize = 72;

/// The subcommand.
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

fn parse_id(text: &str) -> Result<String, String> {
    let id = text.rsplit('/').next().filter(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    id.map(str::to_ascii_lowercase).ok_or_else(|| "an ID has letters and digits; `approval list` shows them".to_owned())
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such approval, the Session can't decide it, or the person says no.
pub async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let (approval, decision, reason) = match &arguments.command {
        None => return list(cluster, false, arguments.out).await,
        Some(Command::List { all }) => return list(cluster, *all, arguments.out).await,
        Some(Command::Show(which)) => return print(&get(cluster, which).await?, arguments.out, details),
        Some(Command::Reject { which, reason }) => (get(cluster, which).await?, Decision::Reject, reason.clone()),
        Some(Command::Approve { which, yes }) => {
            let approval = get(cluster, which).await?;
            confirm(&approval, *yes, arguments.out.is_none())?;
            (approval, Decision::Approve, None)
        }
    };
    let request =
        DecideApprovalRequest { id: approval.id, decision: decision.into(), reason: reason.unwrap_or_default() };
    let decided = cluster.user(async |user| user.decide_approval(request.clone()).await).await?;
    print(&decided, arguments.out, |decided| match decided.state() {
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
        return Err(UsageError("there is no terminal to confirm it: read it with `show`, and pass --yes".into()).into());
    }
    // Beside the question, also if stdout is redirected.
    output::diagnostic(&details(approval));
    match prompt::confirmed("Let this request through, once?")? {
        true => Ok(()),
        false => Err(exit::Error::new(Exit::Failed, "it wasn't approved, and still waits").into()),
    }
}

async fn get(cluster: &mut Cluster, Which { id }: &Which) -> anyhow::Result<Approval> {
    let mut request = GetApprovalRequest { id: id.clone() };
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

async fn list(cluster: &mut Cluster, all: bool, out: Option<Format>) -> anyhow::Result<()> {
    let list = cluster.user(async |user| user.list_approval(ListApprovalRequest { all }).await).await?;
    if list.has_more {
        output::warning(&format!("only the newest {} are shown", list.items.len()));
    }
    Ok(output::result(&match out {
        Some(format) => output::document(&manifest::message_to_json(&list), format)?,
        None if list.items.is_empty() => {
            output::note("no request waits for you");
            String::new()
        }
        None => table::text(&COLUMNS, list.items.iter().map(cells).collect()),
    })?)
}

/// A caller's text on one line, with all its characters visible.
fn text(text: &str) -> String {
    octelium_openapi::visible(text).replace('\n', "\\n")
}

fn cells(approval: &Approval) -> Vec<String> {
    let (call, now) = (approval.call.clone().unwrap_or_default(), SystemTime::now());
    let what = match call.mcp_name.as_str() {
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
    let rule = if step.rule.is_empty() { "a rule".to_owned() } else { format!("the rule `{}`", step.rule) };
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
