//! `import`: turns another program's configuration, or an OpenAPI document, into a manifest or the chart's values. It needs no cluster,
//! except for a whole [`installation`] of LiteLLM, and for keys.

mod ingress_nginx;
pub mod kubernetes;
mod litellm;
mod mcp;
pub mod names;
mod openapi;
mod secrets;
mod service;
mod yaml;

use std::{path::PathBuf, time::UNIX_EPOCH};

use anyhow::{anyhow, bail};
use clap::Subcommand;
use octelium_api::{Kind, Object, manifest, name, validate};
use serde_json::{Value, json};

pub use self::litellm::installation;
use self::{installation::Migration, secrets::Secrets, service::Callers};
use super::migrate;
use crate::{UsageError, output};

/// What to import.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    source: Source,
    /// The Namespace in the Service's name is a team's, so name its Secrets for that team. Default: ask the cluster, if logged in
    #[arg(long, global = true)]
    team: bool,
}

impl Arguments {
    /// The import, if it changes the cluster itself.
    pub fn migration(&self) -> Option<Migration<'_>> {
        let Source::Service(format) = &self.source else { return None };
        let Format::Litellm { file, name, callers, options, .. } = &**format else { return None };
        (options.url.is_some() || options.keys.is_some()).then_some(Migration {
            options,
            file: file.as_deref(),
            name,
            callers,
        })
    }

    /// The table of keys, if it imports one.
    pub fn keys(&self) -> Option<&migrate::keys::Arguments> {
        let Source::Keys(keys) = &self.source else { return None };
        (!self.team).then_some(keys.as_ref())
    }

    /// Whether it changes the cluster, and doesn't only print.
    pub fn needs_cluster(&self) -> bool {
        self.migration().is_some() || self.keys().is_some()
    }

    /// Whether it reads LiteLLM's file, whose manifest depends on the cluster's [`Features`].
    pub fn is_of_litellm(&self) -> bool {
        matches!(&self.source, Source::Service(format) if matches!(**format, Format::Litellm { .. }))
    }

    /// Whether the manifest would have `llm.dialect`, which nodes of 0.5.0 refuse.
    fn wants_dialect(&self) -> bool {
        matches!(&self.source, Source::Service(format) if matches!(**format, Format::Litellm { no_dialect: false, .. }))
    }

    /// The Service's Namespace, if only the cluster knows whether it is a team's.
    pub fn possible_team(&self) -> Option<&str> {
        self.namespace().filter(|_| !self.team)
    }

    /// The Service of which some settings are kept, if the cluster has it.
    pub fn updated_service(&self) -> Option<&str> {
        let Source::Service(format) = &self.source else { return None };
        match &**format {
            Format::Openapi { config_only: true, .. } => None,
            Format::Litellm { name, .. } | Format::Mcp { name, .. } | Format::Openapi { name, .. } => Some(name),
        }
    }

    fn namespace(&self) -> Option<&str> {
        let Source::Service(format) = &self.source else { return None };
        let (Format::Litellm { name, .. } | Format::Mcp { name, .. } | Format::Openapi { name, .. }) = &**format;
        name::suffix(name).filter(|namespace| *namespace != name::DEFAULT_NAMESPACE)
    }
}

#[derive(Debug, Subcommand)]
enum Source {
    #[command(flatten)]
    Service(Box<Format>),
    /// Print the chart's values that replace a cluster's ingress-nginx, from the output of `kubectl get`
    IngressNginx(ingress_nginx::Arguments),
    /// Import the API keys that another gateway has issued, from a CSV file
    Keys(Box<migrate::keys::Arguments>),
}

/// What becomes a Service.
#[derive(Debug, Subcommand)]
enum Format {
    /// Move a LiteLLM proxy's models, teams and keys into the cluster. With only a file, print a Service and change nothing
    Litellm {
        /// LiteLLM's config.yaml, or `-` for stdin
        #[arg(value_name = "PATH|-", value_hint = clap::ValueHint::FilePath, required_unless_present = "url")]
        file: Option<PathBuf>,
        #[command(flatten)]
        options: installation::Options,
        /// Don't serve LiteLLM's own parameters, headers and routes, which nodes of 0.5.0 can't
        #[arg(long, conflicts_with = "database")]
        no_dialect: bool,
        /// The name of the Service
        #[arg(long, default_value = "litellm", value_parser = |text: &str| parse_name(Kind::Service, text))]
        name: String,
        #[command(flatten)]
        callers: Callers,
    },
    /// Print a Service with the servers of an MCP client, and the commands for its Secrets
    Mcp {
        /// The client's mcp.json, or `-` for stdin
        #[arg(value_name = "PATH|-", value_hint = clap::ValueHint::FilePath)]
        file: PathBuf,
        /// The name of the Service
        #[arg(long, default_value = "mcp", value_parser = |text: &str| parse_name(Kind::Service, text))]
        name: String,
        #[command(flatten)]
        callers: Callers,
        /// Where the gateway reaches `octeliumctl mcp serve --config`
        #[arg(long, default_value = "http://127.0.0.1:9000", value_name = "URL", value_parser = validate::url::provider)]
        bridge: validate::url::Url,
    },
    /// Print a Config with an OpenAPI document, and a Service that checks requests against it
    Openapi {
        /// OpenAPI 3.0 to 3.2 or Swagger 2, in YAML or JSON, or `-` for stdin. Local files that it refers to are bundled
        #[arg(value_name = "PATH|-", value_hint = clap::ValueHint::FilePath)]
        file: PathBuf,
        /// The name of the Service
        #[arg(long, value_parser = |text: &str| parse_name(Kind::Service, text))]
        name: String,
        #[command(flatten)]
        callers: Callers,
        /// Where the API runs. A path in it replaces the document's base path. Default: the first `servers` entry
        #[arg(long, value_name = "URL", value_parser = validate::url::provider)]
        upstream: Option<validate::url::Url>,
        #[command(flatten)]
        checks: openapi::Checks,
        /// Print only the Config, which updates the document and leaves the Service as it is
        #[arg(long, conflicts_with_all = ["Callers", "upstream", "strict", "shadow", "public_docs"])]
        config_only: bool,
    },
}

fn parse_name(kind: Kind, text: &str) -> Result<String, &'static str> {
    name::violation(kind, text).map_or_else(|| Ok(text.to_owned()), Err)
}

/// What the cluster is new enough for.
#[derive(Debug, Clone, Copy)]
pub struct Features {
    /// LiteLLM's dialect.
    pub has_dialect: bool,
    /// `estimatePrices`.
    pub has_estimates: bool,
}

impl Features {
    /// Those of a cluster of this version.
    pub const ALL: Self = Self { has_dialect: true, has_estimates: true };
}

/// The result of a conversion.
struct Imported {
    /// The Service's `spec`, without who may call it. `None` if nothing could be carried.
    spec: Option<Value>,
    secrets: Secrets,
    /// What needs action.
    warnings: Vec<String>,
    notes: Vec<String>,
}

/// Prints the manifest to stdout, and the warnings and commands to stderr.
/// `is_team`: the cluster's answer about [`Arguments::possible_team`], if there is one. `current`: its [`Arguments::updated_service`].
///
/// # Errors
/// If a file can't be read, or gives no valid Service.
pub fn run(
    arguments: &Arguments,
    is_team: Option<bool>,
    current: Option<&Object>,
    features: Features,
) -> anyhow::Result<()> {
    let format = match &arguments.source {
        Source::Service(format) => &**format,
        Source::IngressNginx(_) if arguments.team => {
            return Err(UsageError("--team: classes belong to no team".into()).into());
        }
        Source::IngressNginx(arguments) => return ingress_nginx::run(arguments),
        Source::Keys(_) => return Err(UsageError("--team: end the names of a team's keys with .TEAM".into()).into()),
    };
    let (Format::Litellm { file: Some(file), name, callers, .. }
    | Format::Mcp { file, name, callers, .. }
    | Format::Openapi { file, name, callers, .. }) = format
    else {
        bail!("name LiteLLM's config.yaml")
    };
    if arguments.team && arguments.namespace().is_none() {
        return Err(UsageError("--team: say which team with --name NAME.TEAM".into()).into());
    }
    // Only a team's Secrets and Configs have a dot. Without an answer a Config keeps it and a Secret doesn't: scripts rely on both.
    let keeps_dot = arguments.team || is_team.unwrap_or(matches!(format, Format::Openapi { .. }));
    let stem = &if keeps_dot { name.clone() } else { name::Derived::new(name).with("") };
    let ((before, Imported { spec, secrets, warnings, notes }), subject) = match format {
        Format::Litellm { .. } => {
            let mut imported = litellm::import(file, stem, arguments.wants_dialect() && features.has_dialect)?;
            let is_new = service::updated(current).is_none();
            if let Some(spec) = imported.spec.as_mut().filter(|_| is_new && features.has_estimates) {
                spec["config"]["llm"]["estimatePrices"] = true.into();
            }
            ((String::new(), imported), "`model_list` with a model")
        }
        Format::Mcp { bridge, .. } => ((String::new(), mcp::import(file, stem, bridge)?), "server"),
        Format::Openapi { config_only: true, .. } => return openapi::print_config(file, stem),
        Format::Openapi { upstream, checks, .. } => {
            let upstream = match upstream {
                Some(url) => openapi::Upstream::Given(url),
                None if service::updated(current).is_some() => openapi::Upstream::Kept,
                None => openapi::Upstream::OfDocument,
            };
            let (config, mut imported) = openapi::import(file, stem, upstream)?;
            checks.set(&mut imported, current);
            ((config, imported), "API")
        }
    };
    warnings.iter().for_each(|warning| output::warning(warning));
    let Some(spec) = spec else { bail!("{} has no {subject} that can be imported", file.display()) };
    let spec = service::complete(spec, callers, current)?;
    output::result(&manifest(before, name, &spec)?)?;
    let (notes, differences) = notes.split_at(if matches!(format, Format::Litellm { .. }) { 0 } else { notes.len() });
    notes.iter().for_each(|note| output::note(note));
    if let (Some(namespace), None) = (arguments.possible_team(), is_team) {
        if keeps_dot {
            output::note(&format!("if Namespace `{namespace}` isn't a team's, log in and import again once it exists"));
        } else if !secrets.commands().is_empty() {
            output::note(&format!("if Namespace `{namespace}` is a team's, add --team to name the Secrets for it"));
        }
    }
    if service::updated(current).is_none() && spec["allow"].is_null() && spec["authorization"]["policies"].is_null() {
        output::note(
            "the Service is closed; say who may call it with --allow-group, --allow-user, --allow-team or --policy",
        );
    }
    if !secrets.commands().is_empty() {
        output::note("create the Secrets before you apply the manifest:");
        secrets.commands().iter().for_each(|command| output::diagnostic(command));
    }
    print_apart(differences);
    Ok(())
}

/// Prints what needs no action, after all that does.
pub fn print_apart(notes: &[String]) {
    if !notes.is_empty() {
        output::diagnostic("");
        output::note("the rest needs no action:");
        notes.iter().for_each(|note| output::note(note));
    }
}

/// The text of the Service after the manifests `before` it. All have passed the checks that `apply` makes without a cluster.
fn manifest(before: String, name: &str, spec: &Value) -> anyhow::Result<String> {
    let text = before + &yaml::document(&json!({"kind": "Service", "metadata": {"name": name}, "spec": spec}));
    let errors: Vec<_> = match manifest::parse("manifest", &text, &manifest::Limits::default()) {
        Ok(documents) => {
            let violations = documents.iter().flat_map(|document| validate::check(&document.object, UNIX_EPOCH));
            violations.map(|violation| format!("{}: {}", violation.path, violation.message)).collect()
        }
        Err(errors) => errors.iter().map(ToString::to_string).collect(),
    };
    if errors.is_empty() { Ok(text) } else { Err(anyhow!("the Service would be invalid:\n{}", errors.join("\n"))) }
}
