//! A first look: a node or a small cluster, a demo upstream, the files of `docs/quickstart/`, and what to type next.

mod ai;
mod console;
mod demo_model;
mod demo_page;
mod demo_shop;
mod demo_tools;
mod login;
mod upstream;

use std::{
    fs,
    io::Write,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use clap::{Args, builder::BoolishValueParser};
use octelium_api::{
    Kind, Object,
    clients::octelium::{
        api::main::core::v1::main_service_client::MainServiceClient,
        control::v1::control_service_client::ControlServiceClient,
    },
    control::{ApplyRequest, Change, change},
    core::{GenerateCredentialTokenRequest, config::data as config_data, credential, credential_token, secret},
    manifest,
    meta::{GetOptions, ObjectReference},
};
use octelium_consensus::Stored;
use octelium_control::Caller;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    admin::socket::{Token, create_token},
    config::{Config, Settings, parse_filter},
    data_dir::{ROOT_TOKEN, write},
    node::Node,
};

/// Names below `localhost` are this machine, everywhere (RFC 6761 §6.3).
const DOMAIN: &str = "octelium.localhost";
const CREDENTIAL: &str = "build-bot-oauth2";
/// The distance from the ports for callers to those for other nodes.
const CLUSTER_PORTS: u16 = 100;
const JOIN_WITHIN: Duration = Duration::from_secs(60);
const UPSTREAM_HOST: &str = "demo-upstream.internal";
/// The most nodes that are started.
const NODES_MAX: u16 = 5;
/// A file in the client's home that is written last. If it exists, an earlier start has applied the files, and they
/// aren't applied again: the user may have changed the resources.
const CLIENT: &str = "build-bot.json";

/// A manifest in the client's home that sends all telemetry to a local collector.
const TELEMETRY: (&str, &str) = ("telemetry.yaml", include_str!("../../docs/observability/telemetry.yaml"));

/// A file in the client's home with the demo shop's OpenAPI document.
const SHOP_DOCUMENT: &str = "shop.openapi.yaml";

const FILES: [(&str, &str); 4] = [
    ("docs/quickstart/1-people.yaml", include_str!("../../docs/quickstart/1-people.yaml")),
    ("docs/quickstart/2-policy.yaml", include_str!("../../docs/quickstart/2-policy.yaml")),
    ("docs/quickstart/3-service.yaml", include_str!("../../docs/quickstart/3-service.yaml")),
    ("docs/quickstart/5-shop.yaml", include_str!("../../docs/quickstart/5-shop.yaml")),
];

/// Like `println!`, but a closed pipe doesn't stop the node.
macro_rules! say {
    ($($text:tt)*) => {
        drop(writeln!(std::io::stdout(), $($text)*))
    };
}

/// What can be set.
#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Port on 127.0.0.1
    #[arg(long, env = "OCTELIUM_NODE_QUICKSTART_PORT", default_value_t = 8443)]
    pub port: u16,
    /// Number of nodes, all in this process and on consecutive ports. Nodes from an earlier start are always started
    #[arg(long, env = "OCTELIUM_NODE_QUICKSTART_NODES", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    pub nodes: u16,
    /// Edition of a new cluster. Choose 2, which the manual describes; 1 keeps the laxer rules and keys of 0.5.0.
    /// Existing data keeps its own [default: 1]
    #[arg(long, env = "OCTELIUM_NODE_EDITION", value_name = "1|2")]
    pub edition: Option<u32>,
    /// Directory for all data
    #[arg(long, env = "OCTELIUM_NODE_DATA_DIR", default_value = "octelium-data", value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Level of the node's own log: `error`, `warn`, `info`, `debug` or a filter
    #[arg(long, env = "OCTELIUM_NODE_LOG", default_value = "warn", value_name = "FILTER", value_parser = parse_filter)]
    pub log: String,
    /// Also start an AI gateway: for each provider whose usual variable is set, such as OPENAI_API_KEY or
    /// GROQ_API_KEY, a local Ollama if one runs, a demo model and a demo MCP server
    #[arg(long, env = "OCTELIUM_NODE_QUICKSTART_AI", value_parser = BoolishValueParser::new())]
    pub ai: bool,
    /// URL of a local model server, such as Ollama, llama-server or vLLM, with or without /v1. Implies --ai
    #[arg(long, env = "OCTELIUM_NODE_QUICKSTART_AI_URL", value_name = "URL", value_parser = ai::local::parse_url)]
    pub ai_url: Option<String>,
    /// Port of the AI gateway on 127.0.0.1, without TLS
    #[arg(long, env = "OCTELIUM_NODE_QUICKSTART_AI_PORT", default_value_t = 4000, value_name = "PORT")]
    pub ai_port: u16,
    /// Port of the MCP gateway of --ai on 127.0.0.1, without TLS
    #[arg(long, env = "OCTELIUM_NODE_QUICKSTART_MCP_PORT", default_value_t = 4001, value_name = "PORT")]
    pub mcp_port: u16,
}

/// What a client needs, kept beside the data so that a second start can show it again.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Client {
    client_id: String,
    client_secret: String,
}

/// Starts, prepares and explains.
///
/// # Errors
/// What can't be started or applied.
pub fn run(options: Options) -> impl Future<Output = Result<Vec<Node>>> {
    octelium_consensus::spawn::boxed_local(start_and_explain(options))
}

async fn start_and_explain(mut options: Options) -> Result<Vec<Node>> {
    options.nodes = options.nodes.max(nodes_in(&options.data_dir));
    options.ai |= options.ai_url.is_some();
    let upstream = upstream::start(&token()?).context("starting the demo upstream")?;
    let config = config(&options, upstream, 0)?;
    config.telemetry.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    let nodes = start(&options, &config, upstream).await.map_err(|error| with_remedy(error, &options))?;
    let node = nodes.first().context("the quickstart has a node")?;
    let port = node.addresses.first().context("the quickstart listens somewhere")?.address.port();
    let home = config.data_dir.join("client");
    make_home(&home, &config.data_dir, node, port)?;
    let made = if home.join(CLIENT).exists() {
        None
    } else {
        Some(apply_files(node).await? + Box::pin(login::create(node, &home)).await.context("setting up the log-in")?)
    };
    let client = client(node, &home).await?;
    let login = login::explain(node, &home, port)
        + &login::offer_personal_keys(node)
        + &Box::pin(console::explain(node, &config.data_dir)).await;
    if options.ai {
        let screen = Box::pin(ai::start(node, &config, &home, options.ai_url.as_deref())).await?;
        explain_ai(&config, &home, &screen, &login, made.is_some());
    } else {
        explain(&config, &home, port, client.as_ref(), &login, made);
    }
    explain_nodes(&nodes);
    Ok(nodes)
}

/// How many nodes an earlier start has left there: fewer of them might find no majority.
fn nodes_in(data_dir: &Path) -> u16 {
    let is_member = |number: &u16| data_dir.join(format!("node-{number}/cluster/membership.json")).exists();
    (2..=NODES_MAX).rev().find(is_member).unwrap_or(1)
}

fn with_remedy(error: anyhow::Error, options: &Options) -> anyhow::Error {
    let is_taken = error.chain().any(|cause| {
        cause.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
    });
    if !is_taken {
        return error;
    }
    let is_named = |(_, port): &(&str, u16)| options.ai && format!("{error:#}").contains(&format!("127.0.0.1:{port}:"));
    let of_ai = [("--ai-port", options.ai_port), ("--mcp-port", options.mcp_port)];
    let (flag, port) = of_ai.into_iter().find(is_named).unwrap_or(("--port", options.port));
    let other = port.checked_add(1000).unwrap_or(8443);
    error.context(format!(
        "the port is taken: stop the quickstart that runs already, or choose another port with {flag} {other}"
    ))
}

/// The nodes, the first one first. Who is a member starts beside it, since a cluster needs most of its nodes; who isn't joins.
async fn start(options: &Options, first: &Config, upstream: SocketAddr) -> Result<Vec<Node>> {
    let mut members = vec![first.clone()];
    let mut new = Vec::new();
    for number in 1..options.nodes {
        let config = config(options, upstream, number)?;
        let is_member = config.data_dir.join("cluster/membership.json").exists();
        if is_member { &mut members } else { &mut new }.push(config);
    }
    let mut nodes =
        futures_util::future::try_join_all(members.iter().map(|config| Box::pin(Node::start(config)))).await?;
    for mut config in new {
        let Token { token, address } = create_token(&first.data_dir, JOIN_WITHIN).await?;
        if let Some(cluster) = &mut config.cluster {
            cluster.join = Some(Arc::new(format!("{}@{address}", *token).parse()?));
        }
        nodes.push(Box::pin(Node::start(&config)).await?);
    }
    Ok(nodes)
}

/// The first node has the directory itself, the others have one each below it.
fn config(options: &Options, upstream: SocketAddr, number: u16) -> Result<Config> {
    let port = |of_first: u16| {
        let port = of_first.checked_add(number);
        port.with_context(|| format!("port: {} leaves no room for {} nodes", options.port, options.nodes))
    };
    let own = |port: u16| if options.port == 0 { 0 } else { port };
    let data_dir = std::path::absolute(&options.data_dir)?;
    let data_dir = if number == 0 { data_dir } else { data_dir.join(format!("node-{}", number + 1)) };
    let https = own(port(options.port)?);
    let cluster = own(port(options.port.saturating_add(CLUSTER_PORTS))?);
    let mut listen = vec![format!("https://127.0.0.1:{https}")];
    if options.ai && number == 0 {
        listen.push(format!("http://127.0.0.1:{}?service={}", options.ai_port, ai::SERVICE));
        listen.push(format!("http://127.0.0.1:{}?service={}", options.mcp_port, ai::TOOLS));
    }
    let settings = Settings {
        domain: Some(DOMAIN.to_owned()),
        edition: options.edition.filter(|_| number == 0),
        access_log: Some(data_dir.join("access.log").display().to_string()),
        data_dir: Some(data_dir),
        listen: Some(listen),
        public_url: Some(format!("https://{DOMAIN}:{}", options.port)),
        workers: (options.nodes > 1).then_some(1),
        cluster_listen: (options.nodes > 1).then(|| format!("127.0.0.1:{cluster}")),
        drain_timeout: Some("5s".to_owned()),
        resolve: Some(
            [UPSTREAM_HOST, demo_model::HOST, demo_page::HOST, demo_shop::HOST, demo_tools::HOST]
                .map(|host| format!("{host}={upstream}"))
                .into(),
        ),
        log: Some(options.log.clone()),
        ..Settings::default()
    };
    // People import this CA into their browsers, and its key is on their disk.
    Ok(Config { ca_constraint: Some("localhost"), ..settings.check()? })
}

/// What to do with more nodes than one.
fn explain_nodes(nodes: &[Node]) {
    if nodes.len() < 2 {
        return;
    }
    let addresses: Vec<_> =
        nodes.iter().filter_map(|node| node.addresses.first()).map(|listen| listen.address.to_string()).collect();
    say!(
        r"
The cluster has {} nodes, on {}. Each serves all of this.
  octeliumctl get nodes
  octeliumctl --address {} get service",
        nodes.len(),
        addresses.join(", "),
        addresses.last().map_or("", String::as_str),
    );
}

/// The demo upstream's own token, as the file gives it to the gateway.
fn token() -> Result<String> {
    let token = objects()?.into_iter().find_map(|object| match &object {
        Object::Secret(secret) if let secret::data::Type::Value(value) = secret.data.as_ref()?.r#type.as_ref()? => {
            Some(value.clone())
        }
        _ => None,
    });
    token.context("docs/quickstart has no Secret")
}

fn shop_document() -> Result<String> {
    let document = objects()?.into_iter().find_map(|object| match &object {
        Object::Config(config) if let config_data::Type::Value(value) = config.data.as_ref()?.r#type.as_ref()? => {
            Some(value.clone())
        }
        _ => None,
    });
    document.context("docs/quickstart has no Config")
}

/// Those of the files.
fn objects() -> Result<Vec<Object>> {
    let mut objects = Vec::new();
    for (name, text) in FILES {
        objects.extend(parse(name, text)?.into_iter().map(|document| document.object));
    }
    Ok(objects)
}

fn parse(name: &str, text: &str) -> Result<Vec<manifest::Document>> {
    manifest::parse(name, text, &manifest::Limits::default())
        .map_err(|errors| anyhow::anyhow!(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")))
}

/// The quickstart is the administrator of what it has just made.
fn as_root<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.extensions_mut().insert(Caller {
        session_uid: String::new(),
        session_ref: ObjectReference::default(),
        user_uid: String::new(),
        user_name: "root".to_owned(),
    });
    request
        .metadata_mut()
        .insert(octelium_api::fields::MEANS, tonic::metadata::MetadataValue::from_static("the quickstart"));
    request
}

fn stored(node: &Node, kind: Kind, name: &str) -> Option<Arc<Stored>> {
    node.control.watch().borrow().by_name(kind, name).cloned()
}

/// Applies the files as one change; returns how many resources that made.
async fn apply_files(node: &Node) -> Result<usize> {
    apply(node, &objects()?).await.context("applying docs/quickstart")
}

/// Returns how many resources it made or changed.
async fn apply(node: &Node, objects: &[Object]) -> Result<usize> {
    let changes = objects.iter().map(|object| Change {
        kind: object.kind().name().to_owned(),
        change: Some(change::Change::Put(object.encode())),
        ..Change::default()
    });
    let request = as_root(ApplyRequest { changes: changes.collect(), ..ApplyRequest::default() });
    let answer = ControlServiceClient::new(node.control.grpc()).apply(request).await?;
    let unchanged = octelium_api::control::result::Operation::Unchanged;
    Ok(answer.into_inner().results.iter().filter(|result| result.operation() != unchanged).count())
}

/// The OAuth2 client of the demo's program: made once, then read, and made again where its Credential is another one. `None`: the
/// Credential is gone, or of another type.
async fn client(node: &Node, home: &Path) -> Result<Option<Client>> {
    let file = home.join(CLIENT);
    let mut core = MainServiceClient::new(node.control.grpc());
    let get = as_root(GetOptions { name: CREDENTIAL.to_owned(), ..GetOptions::default() });
    let credential = match core.get_credential(get).await {
        Ok(credential) => credential.into_inner(),
        Err(status) if status.code() == tonic::Code::NotFound => return Ok(None),
        Err(status) => return Err(status.into()),
    };
    if credential.spec.as_ref().is_none_or(|spec| spec.r#type() != credential::spec::Type::Oauth2) {
        return Ok(None);
    }
    if let Ok(text) = fs::read_to_string(&file) {
        let known: Client = serde_json::from_str(&text).with_context(|| format!("reading {}", file.display()))?;
        if credential.status.as_ref().is_some_and(|status| status.id == known.client_id && !status.token_id.is_empty())
        {
            return Ok(Some(known));
        }
    }
    let reference = Object::from(credential).reference();
    let generate = as_root(GenerateCredentialTokenRequest { credential_ref: Some(reference) });
    let token = core.generate_credential_token(generate).await?.into_inner();
    let Some(credential_token::Type::Oauth2Credentials(made)) = token.r#type else {
        bail!("the demo's Credential is not OAUTH2")
    };
    let client = Client { client_id: made.client_id, client_secret: made.client_secret };
    write_private(&file, &serde_json::to_string_pretty(&client)?)?;
    Ok(Some(client))
}

/// A home for `octeliumctl`: it finds domain, address, CA and token there.
fn make_home(home: &Path, data_dir: &Path, node: &Node, port: u16) -> Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(home)
        .with_context(|| format!("making {}", home.display()))?;
    let mut config = json!({
        "currentDomain": DOMAIN,
        "clusters": [{
            "domain": DOMAIN,
            "address": format!("127.0.0.1:{port}"),
            "caFile": node.ca_file,
            "authTokenFile": data_dir.join(ROOT_TOKEN),
        }],
    });
    // For `octeliumctl run`: many programs can't resolve names below `localhost`.
    for listen in &node.addresses {
        if let Some(service) = &listen.service {
            config["clusters"][0]["serviceURLs"][&**service] = format!("http://{}", listen.address).into();
        }
    }
    // JSON is YAML.
    write(&home.join("config.yaml"), serde_json::to_string_pretty(&config)?.as_bytes(), 0o600)?;
    for (name, text) in [(TELEMETRY.0, [TELEMETRY.1, login::SETTING].concat()), (SHOP_DOCUMENT, shop_document()?)] {
        // The user may have changed it.
        if !home.join(name).exists() {
            write_private(&home.join(name), &text)?;
        }
    }
    Ok(())
}

/// Writes a secret that only the owner may read.
///
/// # Errors
/// If the file can't be written.
pub fn write_private(path: &Path, text: &str) -> Result<()> {
    write(path, text.as_bytes(), 0o600)
}

fn explain(config: &Config, home: &Path, port: u16, client: Option<&Client>, login: &str, made: Option<usize>) {
    let made = match made {
        None => "Started with the existing data; no resource was changed.".to_owned(),
        Some(n) => {
            format!("Created a cluster in {} with {n} demo resources.", config.data_dir.display())
        }
    };
    let service = format!("https://demo.{DOMAIN}:{port}");
    let ca = config.data_dir.join("ca.pem");
    let ca = ca.display();
    say!(
        r#"{made}
The gateway listens on 127.0.0.1:{port}. Access log: {log}

Paste in another terminal, in this directory:
  export OCTELIUM_HOME={home}{program}
  # 401 without a credential, and 200 as the administrator
  curl -i --cacert {ca} {service}/
  curl -i --cacert {ca} -H "Authorization: Bearer $(octeliumctl token)" {service}/hello"#,
        log = config.access_log,
        home = home.display(),
        program = program(),
    );
    match client {
        Some(Client { client_id: id, client_secret: secret }) => say!(
            r#"  # get a token as a program would, with OAuth2 client credentials
  TOKEN=$(curl -s --cacert {ca} https://{DOMAIN}:{port}/oauth2/token -d grant_type=client_credentials \
    -d client_id={id} -d client_secret={secret} | sed 's/.*"access_token":"\([^"]*\)".*/\1/')
  # a policy denies DELETE with 403, and `why` shows the rule
  curl -i --cacert {ca} -H "Authorization: Bearer $TOKEN" -X DELETE {service}/hello
  octeliumctl why --as build-bot DELETE demo/hello"#
        ),
        None => say!("  # the OAuth2 Credential {CREDENTIAL} is gone, and with it the client that got tokens here"),
    }
    say!("\n{login}{}", last_line(config));
}

fn explain_ai(config: &Config, home: &Path, screen: &ai::Screen, login: &str, is_new: bool) {
    let ai::Screen { summary, commands } = screen;
    say!(
        "{made} {data}.
{summary}
Paste in another terminal, in this directory:
  export OCTELIUM_HOME={home}{program}
{commands}{login}{last}",
        last = last_line(config),
        made = if is_new { "Created a cluster in" } else { "Started with the existing data in" },
        data = config.data_dir.display(),
        home = home.display(),
        program = program(),
    );
}

/// Scripts wait for the start of this line.
fn last_line(config: &Config) -> String {
    let manual = match config.manual.as_deref().is_some_and(octelium_files::manual::is_in) {
        true => octelium_api::manual::link(&config.public_url, ""),
        false => "docs/src/SUMMARY.md in the source".to_owned(),
    };
    format!("Ctrl-C stops the node. The next start keeps your changes. Manual: {manual}")
}

/// Lines that make `octeliumctl` available, unless the PATH has it already.
fn program() -> String {
    let beside = std::env::current_exe().ok().map(|node| node.with_file_name("octeliumctl"));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let in_path = std::env::split_paths(&path).map(|folder| folder.join("octeliumctl")).find(|file| file.is_file());
    if in_path.is_some_and(|found| found.canonicalize().ok() == beside) {
        return String::new();
    }
    match beside.filter(|program| program.is_file()) {
        Some(program) => format!("\n  alias octeliumctl='{}'", program.display()),
        None if Path::new("cli/Cargo.toml").is_file() => "
  cargo build -p octelium-cli  # once, a minute or two
  alias octeliumctl='cargo run -q -p octelium-cli --'"
            .into(),
        None => String::new(),
    }
}
