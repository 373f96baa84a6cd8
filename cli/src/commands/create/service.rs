//! `create service`: a Service in the short form.

use clap::{ArgGroup, builder::NonEmptyStringValueParser};
use octelium_api::{Kind, control::GetLoginPageRequest, manifest, name, origin::Origin};
use serde_json::{Value, json};

use super::{
    change::{self, Options},
    flags::{self, Audience},
};
use crate::{output, session::Cluster, targets::Namespace};

const HELP: &str = "\
The Service gets a URL in the cluster's domain, and callers need a log-in or a key. To change it later, run
`octeliumctl set service` or `octeliumctl edit service`. For language models, run `octeliumctl create provider`.";

/// The Service to create.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
#[command(group(ArgGroup::new("destination").required(true).multiple(true).args(["upstream", "route", "mcp_server"])))]
pub struct Arguments {
    /// The name of the Service, which begins its host name
    name: String,
    /// Send requests to this URL, which may have a path. With --route, it gets all other requests
    #[arg(long, value_name = "URL", value_parser = NonEmptyStringValueParser::new())]
    upstream: Option<String>,
    /// Send the requests under a path to a URL. If the URL has a path, even `/`, that replaces the prefix. Repeatable
    #[arg(long, value_name = "/PATH=URL", value_parser = flags::pair)]
    route: Vec<(String, String)>,
    /// The upstream is a web application, which people open in a browser
    #[arg(long)]
    web: bool,
    /// The upstream is an MCP server
    #[arg(long, conflicts_with_all = ["web", "route"])]
    mcp: bool,
    /// Serve this MCP server beside others, with NAME_ before the names of its tools. Repeatable
    #[arg(long, value_name = "NAME=URL", value_parser = flags::pair, conflicts_with_all = ["web", "route", "upstream"])]
    mcp_server: Vec<(String, String)>,
    #[command(flatten)]
    audience: Audience,
    /// Attach this Policy. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',')]
    policy: Vec<String>,
    /// Also serve this host name of your own. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',')]
    hostname: Vec<String>,
    #[command(flatten)]
    namespace: Namespace,
    #[command(flatten)]
    options: Options,
}

/// Creates the Service, and prints its URL.
///
/// # Errors
/// If it exists already, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let name = arguments.namespace.service(&arguments.name)?;
    let (mut spec, allow) = (spec(arguments), arguments.audience.allow(cluster).await?);
    if let Some(allow) = &allow {
        spec["allow"] = manifest::message_to_json(allow);
    }
    arguments.options.commit(cluster, vec![change::create(Kind::Service, &name, &spec)?]).await?;
    if allow.is_none() && arguments.policy.is_empty() && !arguments.options.dry_run.is_set() {
        output::note(&format!("to let a Group in, run `octeliumctl set service {name} spec.allow.groups+=GROUP`"));
    }
    if arguments.web && cluster.login_page().await.is_ok_and(|page| page.is_none()) {
        output::note("browsers can't log in yet; `octeliumctl create identityprovider` sets up single sign-on");
    }
    let path = if arguments.mcp || !arguments.mcp_server.is_empty() { "/mcp" } else { "" };
    arguments.options.line(&format!("URL: {}{path}", url(cluster, &name).await))
}

fn spec(arguments: &Arguments) -> Value {
    let Arguments { route, mcp_server, .. } = arguments;
    let mut spec = json!({ "hostnames": arguments.hostname });
    if let Some(upstream) = &arguments.upstream {
        spec["upstream"] = json!(upstream);
    }
    if !route.is_empty() {
        spec["routes"] = route.iter().map(|(path, url)| json!({ "path": path, "upstream": url })).collect();
    }
    if !mcp_server.is_empty() {
        // Without an upstream of its own, it is `allow` that makes the short form. But that would bound the Policies.
        if arguments.policy.is_empty() {
            spec["allow"] = json!({});
        } else {
            spec["mode"] = json!("MCP");
            spec["isPublic"] = json!(true);
        }
        spec["config"]["mcp"]["servers"] = mcp_server.iter().map(|(name, _)| json!({ "config": name })).collect();
        spec["dynamicConfig"]["configs"] =
            mcp_server.iter().map(|(name, url)| json!({ "name": name, "upstream": { "url": url } })).collect();
    } else if arguments.mcp {
        spec["mode"] = json!("MCP");
    } else if arguments.web {
        spec["mode"] = json!("WEB");
    }
    if !arguments.policy.is_empty() {
        spec["authorization"] = json!({ "policies": arguments.policy });
    }
    spec
}

/// The origin at which callers reach a public Service.
pub(crate) async fn url(cluster: &Cluster, service: &str) -> String {
    origin(cluster, &name::hosts(service, cluster.domain()).public_fqdn).await
}

/// The origin of one of the cluster's hosts. A node that doesn't tell its public port is taken to use the API's.
pub(crate) async fn origin(cluster: &Cluster, host: &str) -> String {
    let page = Box::pin(cluster.logins(async |logins| logins.get_login_page(GetLoginPageRequest {}).await)).await;
    let port = page.ok().and_then(|page| Origin::parse(&page.public_url)?.effective_port());
    match port.unwrap_or(cluster.settings().address.1) {
        443 => format!("https://{host}"),
        port => format!("https://{host}:{port}"),
    }
}
