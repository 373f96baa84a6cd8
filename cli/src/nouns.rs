//! The nouns that aren't kinds of resources. Each is a subcommand of its verbs, since it has flags of its own.

use std::ffi::OsString;

use clap::{Arg, Command};
use octelium_nouns::{ALL, Noun};

use crate::{keys, kinds};

/// Each noun, and what to do in place of a verb that it doesn't take.
const ADVICE: &[(&[&str], &str)] = &[
    (&["team", "teams"], "`get teams` lists teams, and `set team NAME` changes one; their kind is Namespace"),
    (&["member", "members"], "`get members` lists the people in a Group or team, and `create member` adds some"),
    (
        &["invitation", "invitations"],
        "`create member ADDRESS --team NAME` invites to a team, `get invitations` lists yours, and `join NAME` accepts one; `invite` is for a passkey",
    ),
    (
        &["exception", "exceptions"],
        "an exception is part of a Budget: `get budget NAME` lists them, and `create exception` gives or replaces one",
    ),
    (&["model", "models"], "a model is part of a Service: `get models` names it, and `set model NAME` changes it"),
    (
        &["route", "routes"],
        "a route is part of a Service: `describe service NAME` shows it, and `set route PATH` changes it",
    ),
    (
        &["server", "servers"],
        "an MCP server is part of a Service: `describe service NAME` shows it, and `set server NAME` changes it",
    ),
    (
        &["provider", "providers"],
        "a provider is part of a Service: `get providers` names it, and `set provider NAME` changes it",
    ),
    (
        &["requirement", "requirements"],
        "a requirement is part of a Service: `describe service NAME` shows it, and `set requirement NAME` changes it",
    ),
    (
        &["guard", "guards"],
        "a guard is part of a Service: `describe service NAME` shows it, and `set guard NAME` changes it",
    ),
    (&["usage"], "usage is a record, which `get usage` shows; `reset budget --help` says how to allow more"),
    (
        &["price", "prices"],
        "`get prices` shows prices; to change them, see `update prices --help` and `reset prices --help`",
    ),
    (&["batch", "batches"], "callers create and cancel batches at the model's API; `get batches` lists them"),
    (
        &["tool", "tools"],
        "tools come from a Service: `get tools SERVICE` lists them, and `edit service NAME` selects them",
    ),
    (&["connection", "connections"], "people connect their accounts in the portal; `get connections` lists them"),
    (
        &["approval", "approvals"],
        "Policies ask for approvals: `get approvals` lists them; see `approve --help` and `reject --help`",
    ),
    (&["task", "tasks"], "`run` and `token` start a task, `get tasks` lists them, and `delete task NAME` ends one"),
    (
        &["mark", "marks"],
        "rules set marks: `describe task NAME` shows them, and `delete marks --task NAME` clears them",
    ),
    (&["event", "events"], "an event ends with its cause; `describe events` says what to do"),
    (
        &["upstream", "upstreams"],
        "`get upstreams SERVICE` shows upstreams, and `set service NAME --upstream URL` changes them",
    ),
    (
        &["ratelimit", "ratelimits", "rate-limit", "rate-limits"],
        "`set service NAME --rate-limit` and `create ratelimit` set one; for their counters, see `get ratelimits` and `reset ratelimits --help`",
    ),
    (
        &["cache", "caches"],
        "`edit service NAME` sets up a cache; for its content, see `get cache` and `delete cache --help`",
    ),
    (
        &["certificate", "certificates", "cert", "certs"],
        "`get certificates` names the source of each certificate, and `create secret --cert` adds one",
    ),
    (&["node", "nodes"], "`get nodes` lists the nodes, and `octelium-node start --join` adds one"),
    (&["content"], "`logs --content TEXT` searches recorded prompts, and `why ID --content` shows those of one call"),
    (&["logs"], "`octeliumctl logs` shows the access records"),
    (&["revision", "revisions", "history"], "`octeliumctl history` lists the revisions"),
];

/// What can be done with this noun.
pub fn advice(noun: &str) -> Option<&'static str> {
    ADVICE.iter().find(|(words, _)| words.contains(&noun)).map(|(_, advice)| *advice)
}

/// All their spellings.
pub fn words<'a>() -> impl Iterator<Item = &'a str> {
    ADVICE.iter().flat_map(|(words, _)| words.iter().copied())
}

/// All spellings of the noun or kind with this name.
fn spellings(name: &str) -> &'static [&'static str] {
    let lists = ADVICE.iter().map(|(words, _)| *words).chain(kinds::NAMES.iter().map(|(_, words)| *words));
    lists.chain([&keys::WORDS[..]]).find(|words| words[0] == name).unwrap_or_default()
}

/// An empty subcommand for it.
pub fn command(name: &'static str) -> Command {
    Command::new(name).aliases(spellings(name).iter().skip(1))
}

/// The description of what this word stands for.
pub fn described(word: &str) -> Option<&'static Noun> {
    ALL.iter().copied().find(|noun| spellings(noun.name).iter().any(|known| known.eq_ignore_ascii_case(word)))
}

/// Lets these nouns be written as kinds can: after flags, in any case, and as `NOUN/NAME`.
///
/// A verb looks for a subcommand only in the word that follows it. Otherwise `delete user cache` wouldn't name a User.
pub fn after_verb(root: &Command, words: Vec<OsString>) -> Vec<OsString> {
    reordered(root, &words).unwrap_or(words)
}

fn reordered(root: &Command, words: &[OsString]) -> Option<Vec<OsString>> {
    let (verb, verb_at, noun_at) = locate(root, words)?;
    let word = words[noun_at].to_str()?;
    let (noun, name) = match word.split_once('/') {
        Some((noun, name))
            if !name.is_empty()
                && !name.starts_with('-')
                && (verb.get_name() == "set" || positional(words, noun_at + 1, &flags(root, verb)).is_none()) =>
        {
            (noun, Some(name))
        }
        _ => (word, None),
    };
    let noun = verb.find_subcommand(noun.to_ascii_lowercase())?.get_name();
    let mut words = words.to_vec();
    words.splice(noun_at..=noun_at, name.map(OsString::from));
    words.insert(verb_at + 1, noun.into());
    Some(words)
}

/// `root` for the line that a shell hands over. After a kind, clap would still offer the verb's nouns among the names.
pub fn for_completion(root: Command) -> Command {
    let words: Vec<_> = std::env::args_os().skip_while(|word| word != "--").skip(1).collect();
    if has_kind(&root, &words) != Some(true) {
        return root;
    }
    let verbs: [(&'static str, &[&'static str]); 4] =
        [("get", &[]), ("set", &[]), ("describe", &[]), ("delete", &["del", "rm"])];
    verbs.into_iter().fold(root, |root, (name, aliases)| {
        root.mut_subcommand(name, |verb| {
            Command::new(name).aliases(aliases.iter().copied()).args(verb.get_arguments().cloned())
        })
    })
}

/// Whether the verb is followed by a finished word that is none of its nouns.
fn has_kind(root: &Command, words: &[OsString]) -> Option<bool> {
    let (verb, _, noun_at) = locate(root, words)?;
    Some(noun_at + 1 < words.len() && verb.find_subcommand(&words[noun_at]).is_none())
}

/// A verb that takes such nouns, its index, and that of its first argument.
fn locate<'a>(root: &'a Command, words: &[OsString]) -> Option<(&'a Command, usize, usize)> {
    let verb_at = positional(words, 1, &root.get_arguments().collect::<Vec<_>>())?;
    let verb = root.find_subcommand(&words[verb_at]).filter(|verb| verb.is_args_conflicts_with_subcommands_set())?;
    Some((verb, verb_at, positional(words, verb_at + 1, &flags(root, verb))?))
}

fn flags<'a>(root: &'a Command, verb: &'a Command) -> Vec<&'a Arg> {
    [root, verb].into_iter().chain(verb.get_subcommands()).flat_map(Command::get_arguments).collect()
}

/// The index of the first word from `at` on that is neither a flag nor a flag's value.
fn positional(words: &[OsString], mut at: usize, flags: &[&Arg]) -> Option<usize> {
    let with_value = || flags.iter().filter(|flag| flag.get_action().takes_values() && !flag.is_require_equals_set());
    loop {
        let word = words.get(at)?.to_str().filter(|word| *word != "--")?;
        let value_follows = if let Some(long) = word.strip_prefix("--") {
            with_value().any(|flag| flag.get_long_and_visible_aliases().is_some_and(|names| names.contains(&long)))
        } else if let Some(letters) = word.strip_prefix('-') {
            let takes_value = |letter: char| with_value().any(|flag| flag.get_short() == Some(letter));
            letters.split_once(takes_value).is_some_and(|(_, value)| value.is_empty())
        } else {
            return Some(at);
        };
        at += 1 + usize::from(value_follows);
    }
}
