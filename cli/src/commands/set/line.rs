//! The command lines of `set` and `unset`. A noun's subcommand only adds its flags to what every kind takes.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use clap_complete::{ArgValueCandidates, ArgValueCompleter};
use octelium_nouns::{ALL, Noun, SERVICE};

use super::cluster_config;
use crate::{
    commands::{
        apply::DryRun,
        create::{
            exception,
            fields::{self, Given},
            member,
            part::Holder,
            secret::Content,
        },
    },
    input::Source,
    kinds, lockout, names, nouns,
    output::Format,
    targets::Namespace,
};

const HELP: &str = "\
What you don't name stays as it is. A list's flag replaces the list, and FLAG+=ITEM or FLAG-=ITEM changes one item, with the flag's
name in place of FLAG. `octeliumctl unset` removes a value.";

/// What every noun and kind takes.
#[derive(Debug, clap::Args)]
pub struct Common {
    /// The name, which the ClusterConfig doesn't need, and then the fields. A field is a flag of `create` without its hyphens, or a
    /// path such as spec.routes[/admin].upstream. For `set`, write FIELD=VALUE, or for a list FIELD+=ITEM or FIELD-=ITEM
    #[arg(required = true, value_name = "NAME FIELD", add = ArgValueCompleter::new(names::complete))]
    pub rest: Vec<String>,
    #[command(flatten)]
    pub dry_run: DryRun,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    pub out: Option<Format>,
    #[command(flatten)]
    pub lockout: lockout::Force,
}

/// What to change.
#[derive(Debug)]
pub struct Line {
    /// The noun or kind, perhaps with `/NAME`.
    pub(super) first: String,
    pub(super) common: Common,
    pub(super) namespace: Namespace,
    pub(super) holder: Holder,
    pub(super) given: Given,
    pub(super) secret: Option<Content>,
    pub(super) config: Option<Source>,
    pub(super) settings: cluster_config::Flags,
}

impl Line {
    fn new(first: &str, matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self {
            first: first.to_owned(),
            common: Common::from_arg_matches(matches)?,
            namespace: Namespace { name: None },
            holder: Holder::default(),
            given: Given::default(),
            secret: None,
            config: None,
            settings: cluster_config::Flags::default(),
        })
    }

    fn of_subcommand(name: &str, matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut line = Self::new(name, matches)?;
        match Noun::named(name) {
            Some(noun) if noun.is_part() => line.holder = Holder::from_arg_matches(matches)?,
            Some(noun) if *noun == SERVICE => line.namespace = Namespace::from_arg_matches(matches)?,
            Some(_) => {}
            None if name == "secret" => line.secret = Some(Content::from_arg_matches(matches)?),
            None if name == "clusterconfig" => line.settings = cluster_config::Flags::from_arg_matches(matches)?,
            None => line.config = Some(Source::from_arg_matches(matches)?),
        }
        Ok(Self { given: Noun::named(name).map(|noun| Given::of(noun, matches)).unwrap_or_default(), ..line })
    }
}

impl Args for Line {
    fn augment_args(command: Command) -> Command {
        let help = "The noun or kind, such as service, model or clusterconfig; or a resource, such as service/orders";
        let first = Arg::new("first").value_name("KIND[/NAME]").required(true).help(help);
        let command = command.arg(first.add(ArgValueCandidates::new(kinds::candidates)));
        Common::augment_args(Holder::augment_args(Namespace::augment_args(command)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Line {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let line = Self::new(matches.get_one::<String>("first").map_or("", String::as_str), matches)?;
        Ok(Self {
            namespace: Namespace::from_arg_matches(matches)?,
            holder: Holder::from_arg_matches(matches)?,
            ..line
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

/// Those of `set`.
#[derive(Debug)]
pub enum Arguments {
    Fields(Box<Line>),
    Member(member::SetArguments),
    /// A person's own amount in a Budget.
    Exception(exception::Arguments),
}

fn subcommand(noun: &Noun) -> Command {
    let mut command = fields::add(nouns::command(noun.name), noun);
    let mut help = HELP.to_owned();
    if noun.is_part() {
        command = Holder::augment_args(command);
    } else if *noun == SERVICE {
        command = Namespace::augment_args(command);
        help.push_str(" Routes and MCP servers that you don't name stay, until `octeliumctl delete` removes them.");
    }

    let article = if noun.title.starts_with(['I', 'M']) { "an" } else { "a" };
    Common::augment_args(command).about(format!("Change {article} {}", noun.title)).after_help(help)
}

impl Args for Arguments {
    fn augment_args(command: Command) -> Command {
        let others = [
            member::SetArguments::augment_args(nouns::command("member"))
                .about("Give people one role in a team, in place of their others"),
            exception::Arguments::augment_args(nouns::command("exception"))
                .about("Give one person another amount in a Budget, as `create exception` does"),
            Common::augment_args(Content::augment_args(nouns::command("secret"))).about("Change a Secret or its value"),
            Common::augment_args(Source::augment_args(nouns::command("config"))).about("Change a Config or its data"),
            Common::augment_args(cluster_config::Flags::augment_args(nouns::command("clusterconfig")))
                .mut_arg("rest", |rest| rest.required(false).required_unless_present_any(cluster_config::NAMES))
                .about("Change the cluster's settings"),
        ];
        let command = Line::augment_args(command).args_conflicts_with_subcommands(true).subcommand_negates_reqs(true);
        command.subcommands(ALL.iter().copied().map(subcommand)).subcommands(others)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Arguments {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(match matches.subcommand() {
            Some(("member", matches)) => Self::Member(member::SetArguments::from_arg_matches(matches)?),
            Some(("exception", matches)) => Self::Exception(exception::Arguments::from_arg_matches(matches)?),
            Some((name, matches)) => Self::Fields(Box::new(Line::of_subcommand(name, matches)?)),
            None => Self::Fields(Box::new(Line::from_arg_matches(matches)?)),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}
