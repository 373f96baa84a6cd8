//! The help of `octeliumctl`: its commands by task, and the examples and the manual's page of each.

pub(crate) mod manual;

use clap::Command;

use self::manual::Manual;
use crate::kinds;

/// The book's test runs these against a node.
const EXAMPLES: &str = include_str!("examples.sh");
/// A command without examples of its own shows the first of so many of its subcommands.
const BORROWED_MAX: usize = 4;

const COMMANDS: &str = "\
Resources:
  get, describe             Show services, keys, teams, budgets, models, usage, events and more
  create, delete            Add or remove them
  set, unset, edit, update  Change a field, a whole resource, or a Secret's value

Manifests:
  apply, diff, test         Apply files, or see first what they would do
  export, import, propose   Write them from the cluster, other programs' files, or traffic
  explain                   Show the documentation of a field
  history, rollback         See and undo changes

People and access:
  run                       Run an agent as a task, with narrower rights and its own budget
  invite, offboard          Let a person in, or clean up after one
  join, leave               Accept a team's invitation, or leave a team
  approve, reject           Decide a request that waits
  lock, unlock, revoke      Suspend or end access
  why, auth                 Explain a decision, or ask who may do what

Operations:
  logs, top, traffic        Show requests and their statistics
  check, diagnose           Test dependencies, models or a bill, or write a bug report
  reset, release            Clear budgets and rate limits
  backup, restore, rotate   Save the configuration, or replace keys
  drain, undrain, finish    Prepare a node for maintenance, or finish an upgrade or sandbox
  mcp                       Serve stdio MCP servers, or pin tools

This machine:
  login, logout, whoami, token, console, config, completion, version

Run `octeliumctl COMMAND --help` for its flags and examples.";

struct Example {
    /// The names of the command that it calls, and of those above it.
    path: Vec<String>,
    /// Indented, and with its caption.
    text: String,
}

fn examples(root: &Command) -> Vec<Example> {
    let mut all = Vec::new();
    for (before, line) in EXAMPLES.lines().zip(EXAMPLES.lines().skip(1)).filter(|(_, line)| !line.starts_with('#')) {
        let Some((_, words)) = line.split_once("octeliumctl ") else { continue };
        let (mut command, mut path) = (root, Vec::new());
        for word in words.split([' ', ')']) {
            let Some(below) = command.find_subcommand(word) else { break };
            path.push(below.get_name().to_owned());
            command = below;
        }
        let caption = if before.starts_with('#') { format!("  {before}\n") } else { String::new() };
        all.push(Example { path, text: format!("{caption}  {line}") });
    }
    all
}

/// Adds what only the help needs, which a command that runs shouldn't wait for.
pub fn add(root: Command) -> Command {
    let examples = examples(&root);
    let template = ["{about}\n\n{usage-heading} {usage}\n\n", COMMANDS, "\n\nGlobal options:\n{options}{after-help}"];
    let manual = Manual::find();
    root.help_template(template.concat() + &manual.line(&[]))
        .mut_subcommands(|verb| with_examples(with_kinds(verb), &[], &examples, &manual))
}

fn with_kinds(verb: Command) -> Command {
    if !verb.is_args_conflicts_with_subcommands_set() {
        return verb;
    }
    let help =
        format!("A resource, such as service/orders, or a kind: {}", kinds::all().collect::<Vec<_>>().join(", "));
    verb.subcommand_help_heading("Nouns")
        .subcommand_value_name("NOUN")
        .disable_help_subcommand(true)
        .mut_args(|argument| if argument.get_id() == "first" { argument.help(&help) } else { argument })
}

fn with_examples(mut command: Command, above: &[String], examples: &[Example], manual: &Manual) -> Command {
    let path = [above, &[command.get_name().to_owned()]].concat();
    let mut shown: Vec<_> = examples.iter().filter(|example| example.path == path).collect();
    if shown.is_empty() {
        let first = |below: &Command| {
            let path = [&path[..], &[below.get_name().to_owned()]].concat();
            examples.iter().find(|example| example.path.starts_with(&path))
        };
        shown.extend(command.get_subcommands().filter_map(first).take(BORROWED_MAX));
    }
    let mut template = "{about}\n\n{usage-heading} {usage}\n\n{all-args}{after-help}".to_owned();
    if !shown.is_empty() {
        let prose = command.get_after_help().map(|prose| unwrapped(&prose.to_string())).unwrap_or_default();
        let lines: Vec<_> = shown.iter().map(|example| example.text.as_str()).collect();
        // In the template, lines aren't wrapped, so they can be copied.
        template.extend(["\n", &lines.join("\n")]);
        command = command.after_help(prose + "Examples:");
    }
    command
        .help_template(template + &manual.line(&path))
        .mut_subcommands(|below| with_examples(below, &path, examples, manual))
}

/// Each paragraph on one line, which is wrapped to fit the terminal. Indented lists keep their lines.
fn unwrapped(prose: &str) -> String {
    let paragraph = |text: &str| if text.contains("\n ") { text.to_owned() } else { text.replace('\n', " ") };
    prose.split("\n\n").map(|text| paragraph(text) + "\n\n").collect()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::commands::Arguments;

    fn visible(command: &Command) -> impl Iterator<Item = &Command> {
        command.get_subcommands().filter(|below| !below.is_hide_set())
    }

    #[test]
    fn the_overview_has_every_command_once() {
        let rows = COMMANDS.lines().filter_map(|line| line.strip_prefix("  ")?.split("  ").next());
        let mut listed: Vec<_> = rows.flat_map(|names| names.split(", ")).collect();
        let root = Arguments::command();
        let mut commands: Vec<_> = visible(&root).map(Command::get_name).collect();
        listed.sort_unstable();
        commands.sort_unstable();
        assert_eq!(listed, commands);
    }

    #[test]
    fn every_command_has_an_example() {
        let root = Arguments::command();
        let (examples, mut open) = (examples(&root), vec![(Vec::<String>::new(), &root)]);
        while let Some((path, command)) = open.pop() {
            assert!(examples.iter().any(|example| example.path.starts_with(&path)), "examples.sh lacks {path:?}");
            open.extend(visible(command).map(|below| ([&path[..], &[below.get_name().to_owned()]].concat(), below)));
        }
    }
}
