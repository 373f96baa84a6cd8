//! `create` for the nouns that need nothing but their description.

use std::io::{self, IsTerminal};

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, Subcommand, error::ErrorKind};
use octelium_api::{
    Kind, Object,
    core::{Service, service::spec::Mode},
    long_form,
};
use octelium_nouns::{Cause, Draft, Input, Noun, Outcome, SERVICE, Type};

use super::{
    change::{self, Options},
    fields::{self, Given},
    part::{self, Holder},
    service,
};
use crate::{UsageError, nouns, output, session::Cluster, targets::Namespace};

/// What the help says of a noun, besides its fields.
struct Help {
    noun: &'static str,
    about: &'static str,
    name: &'static str,
    after: &'static str,
}

const HELP: [Help; 16] = [
    Help {
        noun: "service",
        about: "Publish an API, a web application or MCP servers, or allow hosts for sandboxes",
        name: "The name of the Service, which begins its host name",
        after: "The Service gets a URL in the cluster's domain, and callers need a log-in or a key. `octeliumctl set service` \
                changes it later. For language models, run `octeliumctl create provider`.",
    },
    Help {
        noun: "route",
        about: "Give a path of a Service its own upstream, callers, limits, headers or price",
        name: "The path, such as /admin. It covers all that is under it",
        after: "With any of the --allow flags, only those callers may use the route. Otherwise the Service's callers may.",
    },
    Help {
        noun: "server",
        about: "Add an MCP server to a Service",
        name: "The name of the server, which begins the names of its tools",
        after: "With any of the --allow flags, only those callers may use the server. Otherwise the Service's callers may.",
    },
    Help {
        noun: "provider",
        about: "Add a provider of language models, with its API key",
        name: "The name of the provider, such as openai, anthropic, gemini or ollama",
        after: "A missing API key is asked for. Callers ask for NAME/MODEL, or for a name such as gpt-5.5 that no other provider \
                has. With any of the --allow flags, only those callers may use the provider. Otherwise the Service's callers may.",
    },
    Help {
        noun: "model",
        about: "Add a model that callers can ask for, with its fallbacks",
        name: "The name that callers ask for",
        after: "Add the providers first, with `octeliumctl create provider`. With any of the --allow flags, only those callers \
                may use the model. Otherwise the Service's callers may, and the keys of `octeliumctl create key --model`.",
    },
    Help {
        noun: "requirement",
        about: "Ask for an approval, set a mark or deny writes, for some of a Service's requests",
        name: "The name of the requirement",
        after: "It binds whoever may use the Service, and admits nobody. Without a flag that selects requests, it binds all.",
    },
    Help {
        noun: "guard",
        about: "Keep secrets and personal data from a Service's models or tools",
        name: "The name of the guard, which refused callers are told",
        after: "Without --model or --tool, it inspects all calls.",
    },
    Help {
        noun: "ratelimit",
        about: "Limit how often each User sends some of a Service's requests",
        name: "The name of the rate limit",
        after: "All the selected requests count together, over all nodes.",
    },
    Help {
        noun: "budget",
        about: "Limit the spending on models",
        name: "The name of the Budget",
        after: "Without --group, --user, --key or --team, the Budget is for everyone.",
    },
    Help { noun: "user", about: "Create a User", name: "The name of the User", after: "" },
    Help { noun: "group", about: "Create a Group", name: "The name of the Group", after: "" },
    Help {
        noun: "team",
        about: "Create a team, whose owners manage its resources",
        name: "The name of the team. The names of its resources end with .NAME",
        after: "`octeliumctl create member` adds people later.",
    },
    Help {
        noun: "identityprovider",
        about: "Set up single sign-on",
        name: "The name of the IdentityProvider",
        after: "First register a web application at the provider, with the redirect URI https://DOMAIN/callback. A missing client \
                secret is asked for. Each person gets a User at their first log-in. For SCIM, CI tokens or client certificates, \
                apply a manifest: `octeliumctl explain identityprovider.spec` lists the fields.",
    },
    Help {
        noun: "policy",
        about: "Create a Policy from expressions",
        name: "The name of the Policy",
        after: "A Policy applies where it is attached, for example by --policy of `octeliumctl create service`. To let a Group \
                call a Service, you need none: use --allow-group there.",
    },
    Help {
        noun: "namespace",
        about: "Create a Namespace",
        name: "The name of the Namespace",
        after: "Its rate limit, CORS and headers are defaults for its Services. Those for models, MCP, A2A and sandboxes get no headers.",
    },
    Help {
        noun: "notifier",
        about: "Send notifications to Slack or another webhook",
        name: "The name of the Notifier",
        after: "A missing URL is asked for.",
    },
];

/// What to create.
#[derive(Debug)]
pub struct Arguments {
    noun: &'static Noun,
    name: String,
    given: Given,
    namespace: Option<Namespace>,
    holder: Option<Holder>,
    options: Options,
}

fn command(help: &Help) -> Option<Command> {
    let noun = Noun::named(help.noun)?;
    let name = Arg::new("name").value_name("NAME").required(true).help(help.name);
    let mut command = fields::add_for_new(nouns::command(noun.name).arg(name), noun, None);
    if noun.is_part() {
        command = Holder::augment_args(command);
    } else if *noun == SERVICE {
        command = Namespace::augment_args(command);
    }

    let command = Options::augment_args(command).about(help.about);
    Some(if help.after.is_empty() { command } else { command.after_help(help.after) })
}

impl Subcommand for Arguments {
    fn augment_subcommands(create: Command) -> Command {
        create.subcommands(HELP.iter().filter_map(command))
    }

    fn augment_subcommands_for_update(create: Command) -> Command {
        Self::augment_subcommands(create)
    }

    fn has_subcommand(name: &str) -> bool {
        HELP.iter().any(|help| help.noun == name)
    }
}

impl FromArgMatches for Arguments {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let found = matches.subcommand().and_then(|(name, matches)| Some((Noun::named(name)?, matches)));
        let (noun, matches) = found.ok_or_else(|| clap::Error::new(ErrorKind::MissingSubcommand))?;
        Ok(Self {
            noun,
            name: matches.get_one::<String>("name").cloned().unwrap_or_default(),
            given: Given::for_new(noun, matches),
            namespace: (*noun == SERVICE).then(|| Namespace::from_arg_matches(matches)).transpose()?,
            holder: noun.is_part().then(|| Holder::from_arg_matches(matches)).transpose()?,
            options: Options::from_arg_matches(matches)?,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

/// Creates it, together with the Secrets and the Budget that its flags ask for.
///
/// # Errors
/// If a value is wrong, the name is taken, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { noun, name, options, .. } = arguments;
    let resource = match (&arguments.holder, &arguments.namespace) {
        (Some(holder), _) => holder.name(cluster, noun).await?,
        (_, Some(namespace)) => namespace.service(name)?,
        _ => name.clone(),
    };
    let mut input = arguments.given.read(cluster, noun).await?;

    let mut retries = 0;
    loop {
        let outcome = Box::pin(plan(cluster, arguments, &resource, &mut input)).await?;
        if matches!(noun.name, "user" | "group" | "namespace") {
            return Box::pin(super::alone(cluster, outcome.own(), options)).await;
        }

        match change::send_for(cluster, Some(noun), fields::changes(&outcome), options.dry_run.is_set()).await {
            Err(error) if noun.is_part() && change::may_retry(&error, retries) => retries += 1,
            results => {
                let title = noun.title[..1].to_uppercase() + &noun.title[1..];
                options.report(
                    &results?,
                    noun.is_part().then(|| format!("{title} `{name}` added to Service `{resource}`")),
                )?;
                fields::warn(&outcome);
                if matches!(noun.name, "requirement" | "guard" | "ratelimit") {
                    return Ok(());
                }
                return Box::pin(next_steps(cluster, arguments, outcome.own())).await;
            }
        }
    }
}

/// Asks for a missing secret value only once the name is known to be free.
async fn plan(
    cluster: &mut Cluster,
    arguments: &Arguments,
    resource: &str,
    input: &mut Input,
) -> anyhow::Result<Outcome> {
    let Arguments { noun, name, .. } = arguments;
    let mut empty = match noun.is_part() {
        true => Draft::new_part(noun, resource, part::service(cluster, resource).await?.as_ref(), name)
            .map_err(fields::error)?,
        false => Draft::new(noun, resource),
    };
    if matches!(noun.name, "provider" | "model") {
        empty.context.level = Box::pin(crate::keys::usable_level(cluster)).await?;
    }

    loop {
        let mut draft = empty.clone();
        Box::pin(fields::prepare(cluster, &mut draft, input)).await?;
        let error = match draft.write(input) {
            Ok(outcome) => return Ok(outcome),
            Err(error) => error,
        };

        let missing = noun.field(error.field).filter(|_| error.cause == Cause::Missing);
        let Some(field) = missing.filter(|field| matches!(field.r#type, Type::Data(Kind::Secret))) else {
            return Err(fields::error(error));
        };
        if !io::stdin().is_terminal() {
            return Err(UsageError(format!(
                "{error}: pass --secret-file PATH, --secret-file - for stdin, or --secret NAME"
            ))
            .into());
        }
        input.upload(field.name, fields::ask(field)?);
    }
}

/// Says where it is, and how to test it.
async fn next_steps(cluster: &mut Cluster, arguments: &Arguments, created: &Object) -> anyhow::Result<()> {
    let Arguments { noun, options, .. } = arguments;
    let name = created.name();
    if let Object::Service(Service { spec: Some(spec), .. }) = created {
        let is_closed = spec.allow.as_ref().is_none_or(|allow| *allow == Default::default())
            && !arguments.given.input.has("policy");
        if noun.name == "service" && is_closed && !options.dry_run.is_set() {
            output::note(&format!("to let a Group in, run `octeliumctl set service {name} --allow-group GROUP`"));
        }
        if arguments.given.input.has("web") && cluster.login_page().await.is_ok_and(|page| page.is_none()) {
            output::note("browsers can't log in yet; `octeliumctl create identityprovider` sets up single sign-on");
        }
        if noun.name == "service" && !spec.egress.is_empty() {
            options.line(&format!("Hosts: {}", spec.egress.join(", ")))?;
            if spec.upstream_auth.is_some() {
                let mut receivers = spec.egress.clone();
                receivers.retain(|host| long_form::egress::inherits_credential(spec, host));
                options.line(&format!("Its credential goes to: {}", receivers.join(", ")))?;
            }
            let name = name.strip_suffix(".default").unwrap_or(name);
            return options
                .line(&format!("Whoever has access can try `octeliumctl run --sandbox --service {name} -- bash`"));
        }

        let url = service::url(cluster, name).await;
        let long = long_form::expanded(spec);
        let endpoint = long.config.as_ref().and_then(octelium_api::mcp::block).map(|block| block.endpoint.as_str());
        options.line(&match noun.name {
            "model" | "provider" => format!("Base URL: {url}/v1"),
            "route" => format!("URL: {url}{}", arguments.name),
            "service" if long_form::mode(spec) != Mode::Mcp => format!("URL: {url}"),
            _ => format!("URL: {url}{}", endpoint.filter(|path| !path.is_empty()).unwrap_or("/mcp")),
        })?;
    }

    if noun.kind == Kind::IdentityProvider {
        options.line(&format!("Redirect URI: {}/callback", service::origin(cluster, cluster.domain()).await))?;
    }
    match noun.name {
        "service"
            if !arguments.given.input.has("mcp")
                && !arguments.given.input.has("mcp-server")
                && !options.dry_run.is_set() =>
        {
            output::note(&format!("test it with `octeliumctl check service {name}`"));
            Ok(())
        }
        "provider" => options.line(&format!("Test it with `octeliumctl check models {name}`")),
        "identityprovider" | "notifier" => {
            options.line(&format!("Test it with `octeliumctl check {} {name}`", noun.name))
        }
        _ => Ok(()),
    }
}
