//! `why`: explains the decision about a request that was sent, or about one that never is.

mod last_failure;

use std::path::Path;

use clap::ArgGroup;
use octelium_api::{
    control::{
        ExplainDecisionRequest, ExplainRequestRequest, ReadCallContentRequest, SampleCaller, SampleRequest,
        explanation::Verdict,
    },
    manifest, why,
};

use crate::{
    UsageError, input,
    output::{self, Colour, Format},
    period, rpc,
    session::Cluster,
};

const BODY_BYTES_MAX: u64 = 1 << 20;

/// The subcommand.
#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("caller").requires("words"))]
pub struct Arguments {
    /// A request's ID, the gateway's or the provider's. Or, with a caller, [METHOD] URL, where URL may be SERVICE/PATH.
    /// Default: your own last call that has failed
    #[arg(value_name = "ID | [METHOD] URL", num_args = 1..=2)]
    words: Vec<String>,
    /// In place of an ID: explain the last request that has failed at this Service
    #[arg(long, value_name = "NAME", conflicts_with_all = ["words", "caller"])]
    service: Option<String>,
    /// Print the recorded prompt and answer of a call to a model, in place of the explanation
    #[arg(long, conflicts_with = "caller")]
    content: bool,
    /// Ask about a request of this User, with a new Session
    #[arg(long = "as", value_name = "USER", group = "caller")]
    user: Option<String>,
    /// Ask about a request with this API key, given by its name
    #[arg(long, value_name = "NAME", group = "caller")]
    key: Option<String>,
    /// Ask about a request of this Session
    #[arg(long, value_name = "NAME", group = "caller")]
    session: Option<String>,
    /// Ask about a request without a credential
    #[arg(long, group = "caller")]
    anonymous: bool,
    /// A scope of that new Session. May be repeated
    #[arg(long, value_name = "SCOPE", requires = "user")]
    scope: Vec<String>,
    /// The claims of the caller's JWT, as a JSON object
    #[arg(long, value_name = "JSON", requires = "user")]
    claims: Option<String>,
    /// A mark to assume, in place of the caller's own. May be repeated
    #[arg(long, value_name = "NAME", requires = "caller", conflicts_with = "anonymous")]
    mark: Vec<String>,
    /// Ask about a new task of the caller, with this name
    #[arg(long, value_name = "NAME", requires = "caller", conflicts_with = "anonymous")]
    new_task: Option<String>,
    /// The caller's IP address
    #[arg(long, value_name = "IP", requires = "caller")]
    from: Option<std::net::IpAddr>,
    /// A header of the request. May be repeated
    #[arg(short = 'H', long, value_name = "NAME: VALUE", requires = "caller")]
    header: Vec<String>,
    /// Its body, or a tool's arguments. `@PATH` reads a file, and `@-` stdin
    #[arg(short, long, value_name = "TEXT", requires = "caller")]
    data: Option<String>,
    /// Ask about a short chat with this model
    #[arg(long, value_name = "NAME", requires = "caller", conflicts_with_all = ["data", "tool"])]
    model: Option<String>,
    /// Ask about a call of this MCP tool
    #[arg(long, value_name = "NAME", requires = "caller")]
    tool: Option<String>,
    /// The tool's annotations as a JSON object, in place of those that its server lists
    #[arg(long, value_name = "JSON", requires = "tool")]
    annotations: Option<String>,
    /// Decide as at this time, such as 2030-01-31T22:00:00Z, or so long from now
    #[arg(long, value_name = "TIME", value_parser = period::future, requires = "caller")]
    at: Option<prost_types::Timestamp>,
    /// Print the explanation in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

impl Arguments {
    fn question(&self) -> anyhow::Result<ExplainRequestRequest> {
        let text = |option: &Option<String>| option.clone().unwrap_or_default();
        let caller = SampleCaller {
            user: text(&self.user).to_lowercase(),
            key: text(&self.key),
            session: text(&self.session),
            scopes: self.scope.clone(),
            task: text(&self.new_task),
            marks: self.mark.clone(),
            claims: text(&self.claims),
            address: self.from.map(|address| address.to_string()).unwrap_or_default(),
        };
        if !self.anonymous && [&caller.user, &caller.key, &caller.session].iter().all(|name| name.is_empty()) {
            return Err(UsageError("the caller's name is empty".into()).into());
        }
        let request = SampleRequest {
            method: self.words.iter().rev().nth(1).cloned().unwrap_or_default(),
            url: self.words.last().cloned().unwrap_or_default(),
            headers: self.header.clone(),
            body: match self.data.as_deref().and_then(|data| data.strip_prefix('@')) {
                Some(path) => input::read(Path::new(path), BODY_BYTES_MAX)?,
                None => text(&self.data).into_bytes(),
            },
            model: text(&self.model),
            tool: text(&self.tool),
            annotations: text(&self.annotations),
            time: self.at,
        };
        Ok(ExplainRequestRequest { caller: Some(caller), request: Some(request) })
    }
}

/// Reads a decision ID, or an upstream's ID of a request.
///
/// # Errors
/// If it is none.
pub fn decision_id(text: &str) -> Result<String, String> {
    // Whoever forgets to name a caller gives a Service or a URL. An ID in Base64 may have a slash too.
    let is_target = text.split_once('/').is_some_and(|(host, _)| !host.bytes().any(|byte| byte.is_ascii_uppercase()))
        || text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'-' | b'.'));
    match is_decision_id(text) {
        true => Ok(text.to_ascii_lowercase()),
        false if why::is_request_id(text) && !is_target => Ok(text.to_owned()),
        false => {
            Err("an ID has 32 hexadecimal digits, as in the header X-Octelium-Request-Id, or is the provider's"
                .to_owned())
        }
    }
}

fn is_decision_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_invalid(error: &rpc::Error) -> bool {
    error.code() == tonic::Code::InvalidArgument
}

async fn print_content(cluster: &mut Cluster, id: &str, out: Option<Format>) -> anyhow::Result<()> {
    let request = ReadCallContentRequest { id: id.to_owned() };
    let content = cluster.control(async |control| control.read_call_content(request.clone()).await).await?;
    Ok(output::result(&match out {
        Some(format) => output::document(&manifest::message_to_json(&content), format)?,
        None => why::content::text(&content),
    })?)
}

/// Runs the subcommand. It succeeds whatever the verdict is.
///
/// # Errors
/// If no node has the record, the question is invalid, or the cluster refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { user, key, session, anonymous, words, .. } = arguments;
    let explanation = if *anonymous || user.is_some() || key.is_some() || session.is_some() {
        let request = arguments.question()?;
        cluster.control(async |control| control.explain_request(request.clone()).await).await?
    } else {
        let hint = "; to ask about a request, give --as USER, --key NAME, --session NAME or --anonymous; for a Service's last failure, --service NAME";
        let id = match &arguments.service {
            Some(service) => last_failure::id(cluster, service).await?,
            None if words.is_empty() => String::new(),
            None => decision_id(&words.join(" ")).map_err(|message| UsageError(message + hint))?,
        };
        if arguments.content && is_decision_id(&id) {
            return print_content(cluster, &id, arguments.out).await;
        }
        let request = ExplainDecisionRequest { id };
        match cluster.control(async |control| control.explain_decision(request.clone()).await).await {
            Err(error) if request.id.is_empty() && error.downcast_ref().is_some_and(is_invalid) => {
                anyhow::bail!(
                    "this node runs an older version, which needs an ID or --service: upgrade it, or ask another"
                )
            }
            explained => explained?,
        }
    };
    if arguments.content {
        return print_content(cluster, &explanation.decision_id, arguments.out).await;
    }
    if words.is_empty() && arguments.out.is_none() {
        output::note(&format!("the last failure is that of request {}", output::plain(&explanation.decision_id)));
    }
    let verdict = explanation.verdict();
    Ok(output::result(&match arguments.out {
        Some(format) => {
            let mut document = manifest::message_to_json(&explanation);
            // A default value is left out, but scripts ask for this one.
            document["verdict"] = verdict.as_str_name().into();
            output::document(&document, format)?
        }
        None => {
            let colour = match verdict {
                Verdict::Allowed => Colour::Green,
                Verdict::Unknown | Verdict::NeedsApproval => Colour::Yellow,
                _ => Colour::Red,
            };
            let text = why::text(&explanation);
            let word = text.split(' ').next().unwrap_or_default();
            text.replacen(word, &output::paint(word, colour, output::coloured()), 1)
        }
    })?)
}
