//! Flags that are built from the description of a noun, and the way from their values to changes.

use std::{
    io::{self, IsTerminal},
    marker::PhantomData,
    path::{Path, PathBuf},
    time::SystemTime,
};

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, Command, FromArgMatches, ValueHint, value_parser};
use octelium_api::{Kind, control::Change};
use octelium_nouns::{Cause, Draft, Error, Field, Input, Noun, Outcome, Type, Write};
use prost_types::Timestamp;

use super::{change, config, flags, secret};
use crate::{
    exit::{self, Exit},
    input, keys, output, period,
    session::Cluster,
};

/// For `create`, an empty value of these is the same as none. Elsewhere it could allow more than was meant.
const MAY_BE_EMPTY: [&str; 6] = ["description", "email", "email-domain", "payer", "url", "zone"];

/// Adds a flag for each field. None is required, and a switch also takes `=false`.
pub fn add(mut command: Command, noun: &Noun) -> Command {
    for field in noun.fields() {
        command = command.arg(flag(field).short((noun.kind == Kind::User && field.name == "type").then_some('t')));
        if let Type::Data(kind) = field.r#type {
            let name: &'static str = file_flag(field).leak();
            let help =
                format!("{}. It is read from this file, or from stdin for `-`, and stored as a {kind}", field.help);
            let file = Arg::new(name).long(name).help(help).value_name("PATH|-").value_hint(ValueHint::FilePath);
            command = command.arg(file.value_parser(value_parser!(PathBuf)).conflicts_with(field.name));
        }
    }
    command
}

/// The same for `create`, with what a new one needs unless the flag `instead` is given.
pub fn add_for_new(command: Command, noun: &Noun, instead: Option<&'static str>) -> Command {
    let command = add(command, noun).mut_args(|flag| match (noun.field(flag.get_id().as_str()), instead) {
        (Some(field), Some(instead)) if field.is_required => flag.required_unless_present(instead),
        (Some(field), _) => flag.required(field.is_required).conflicts_with_all(field.conflicts),
        (None, _) => flag,
    });
    match noun.one_of {
        [] => command,
        names => command.group(ArgGroup::new("one-of").required(true).multiple(true).args(names).args(instead)),
    }
}

fn file_flag(field: &Field) -> String {
    format!("{}-file", field.name)
}

fn flag(field: &'static Field) -> Arg {
    let flag = Arg::new(field.name).long(field.name).value_name(field.value_name).help(field.help);
    let flag = flag.allow_hyphen_values(field.value_name == "PEM");
    match field.r#type {
        Type::Flag => flag.value_name("BOOL").num_args(0..=1).require_equals(true).default_missing_value("true"),
        Type::Data(kind) => flag.help(format!("Use this existing {kind} in place of --{}", file_flag(field))),
        Type::Span | Type::Time => flag.allow_hyphen_values(true).value_parser(move |text: &str| parse(field, text)),
        Type::Choice(_) if !field.is_list => flag.value_parser(move |text: &str| parse(field, text)),
        _ if field.has_commas => flag
            .action(ArgAction::Append)
            .value_delimiter(',')
            .help(format!("{}. Repeatable, or separated by commas", field.help)),
        _ if field.is_list => flag.action(ArgAction::Append).help(format!("{}. Repeatable", field.help)),
        _ => flag,
    }
}

/// Reads the spellings that only the command line has, such as `tomorrow`.
pub fn parse(field: &Field, text: &str) -> Result<String, String> {
    Ok(match field.r#type {
        Type::Span => format!("{}s", period::expiry(text)?.as_secs().max(1)),
        Type::Time => period::future(text)?.to_string(),
        Type::Choice(_) if text == "access" => "access-token".to_owned(),
        Type::Choice(_) => field.normalized(&[text.to_owned()]).map_err(|error| error.message)?.concat(),
        _ => text.to_owned(),
    })
}

/// What those flags say.
#[derive(Debug, Default)]
pub struct Given {
    /// Their values as they were typed.
    pub input: Input,
    files: Vec<(&'static Field, PathBuf)>,
}

impl Given {
    pub fn of(noun: &Noun, matches: &ArgMatches) -> Self {
        let mut given = Self::default();
        for field in noun.fields() {
            if let Some(values) = matches.get_many::<String>(field.name) {
                given.input.set(field.name, values.cloned().collect());
            }
            if matches!(field.r#type, Type::Data(_)) {
                given.files.extend(matches.get_one::<PathBuf>(&file_flag(field)).map(|path| (field, path.clone())));
            }
        }
        given
    }

    /// The same without the values that say nothing of a new one.
    pub fn for_new(noun: &Noun, matches: &ArgMatches) -> Self {
        let mut given = Self::of(noun, matches);
        for field in noun.fields() {
            let values = given.input.list(field.name);
            let is_off = matches!(field.r#type, Type::Flag) && values == ["false"] && field.default_since.is_none();
            if is_off || (MAY_BE_EMPTY.contains(&field.name) && values == [""]) {
                given.input.take(field.name);
            }
        }
        given
    }

    /// The values with the files' contents, and with Users' names in place of their addresses.
    pub async fn read(&self, cluster: &mut Cluster, noun: &Noun) -> anyhow::Result<Input> {
        let mut input = self.input.clone();
        for field in noun.fields().filter(|field| self.input.has(field.name)) {
            input.set(field.name, resolved(cluster, field, self.input.list(field.name)).await?);
        }

        for (field, path) in &self.files {
            let content = match field.r#type {
                Type::Data(Kind::Config) => input::read(path, config::VALUE_BYTES_MAX)?,
                _ if path == Path::new("-") && io::stdin().is_terminal() => ask(field)?,
                _ => input::read(path, secret::VALUE_BYTES_MAX)?,
            };
            input.upload(field.name, content);
        }
        Ok(input)
    }
}

/// The values as they would be stored.
pub async fn resolved(cluster: &mut Cluster, field: &Field, values: &[String]) -> anyhow::Result<Vec<String>> {
    let values = field.normalized(values).map_err(error)?;
    if matches!(field.r#type, Type::Name(Kind::User)) { flags::user_names(cluster, &values).await } else { Ok(values) }
}

/// Asks for a secret value at the terminal, which doesn't show it.
pub fn ask(field: &Field) -> anyhow::Result<Vec<u8>> {
    input::typed(&format!("{}: ", field.label), secret::VALUE_BYTES_MAX)
}

/// The arguments of a `create` that also makes a token, and has `--rotate`.
pub trait WithToken {
    fn noun() -> &'static Noun;
}

/// The flags of its noun, to be flattened into them.
#[derive(Debug)]
pub struct Flags<T>(pub Given, PhantomData<T>);

impl<T: WithToken> FromArgMatches for Flags<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(Given::for_new(T::noun(), matches), PhantomData))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl<T: WithToken> Args for Flags<T> {
    fn augment_args(command: Command) -> Command {
        add_for_new(command, T::noun(), Some("rotate"))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// Gives a draft the time, and the other resources that it needs for this input.
pub async fn prepare(cluster: &mut Cluster, draft: &mut Draft, input: &Input) -> anyhow::Result<()> {
    draft.context.now_unix = Timestamp::from(SystemTime::now()).seconds;
    for (kind, name) in draft.needs(input) {
        // Services and Namespaces are only read, so they may have the fields of a newer version.
        let found = match kind {
            Kind::Service | Kind::Namespace => keys::visible(cluster, kind, &name).await,
            _ => change::editable(cluster, kind, &name).await,
        };
        match found {
            Err(error) if exit::of(&error) == Exit::Denied => {}
            found => draft.context.related.extend(found?),
        }
    }
    Ok(())
}

pub fn changes(outcome: &Outcome) -> Vec<Change> {
    let change = |Write { stored, wanted }: &Write| match wanted {
        Some(wanted) => Some(change::put(stored.as_ref(), wanted)),
        None => stored.as_ref().map(change::delete),
    };
    outcome.writes.iter().filter_map(change).collect()
}

pub fn warn(outcome: &Outcome) {
    outcome.warnings.iter().for_each(|warning| output::warning(&warning.message));
}

/// A draft's error, with its flag and exit code.
pub fn error(Error { field, message, advice, cause }: Error) -> anyhow::Error {
    let exit = match cause {
        Cause::Invalid => Exit::Usage,
        Cause::Missing => Exit::NotFound,
        Cause::Taken => Exit::Conflict,
        Cause::Refused => Exit::Failed,
    };
    let flag = if field.is_empty() { String::new() } else { format!("--{field}: ") };
    let separator = if advice.is_empty() { "" } else { ": " };
    exit::Error::new(exit, format!("{flag}{message}{separator}{advice}")).into()
}
