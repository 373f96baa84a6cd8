//! Finds the earlier tasks whose conversation a command may resume, so that the new task starts with their marks.
//!
//! Only the agent knows which conversation it takes up, so every task counts that could have had it.

use std::{
    env,
    ffi::OsString,
    fs,
    io::{self, ErrorKind, Write},
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use uuid::{Uuid, fmt::Hyphenated};

use super::Arguments;
use crate::{commands::task, config::Home, session::Cluster};

/// As many as the server takes.
const RUNS_MAX: usize = 1_000;

/// Where an agent looks for the conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Search {
    Directory,
    Everywhere,
}

/// The content of a file that is named after its task's ID. With a file for each, simultaneous runs need no lock.
#[derive(Serialize, Deserialize)]
struct Run {
    directory: String,
    program: String,
}

impl Run {
    fn of(arguments: &Arguments) -> io::Result<Self> {
        Ok(Self { directory: env::current_dir()?.display().to_string(), program: arguments.program_name().to_owned() })
    }
}

/// The IDs of the tasks whose marks the new one gets.
pub(super) async fn earlier_tasks(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<Vec<String>> {
    let search = match arguments.resume.as_deref() {
        None => search_of(&arguments.words),
        Some([]) => search_of(&arguments.words).max(Some(Search::Directory)),
        Some(named) => return outermost_ids(cluster, named).await,
    };

    let mut ids = Vec::new();
    if let Some((search, folder)) = search.zip(folder(cluster)) {
        ids = matching(&folder, &Run::of(arguments)?, search)
            .with_context(|| format!("cannot read the earlier runs in {}", folder.display()))?;
    }
    ensure!(
        arguments.resume.is_none() || !ids.is_empty(),
        "no task is known to have run in this directory; name one with `--resume TASK`"
    );
    Ok(ids)
}

async fn outermost_ids(cluster: &mut Cluster, named: &[String]) -> anyhow::Result<Vec<String>> {
    // The Session that asks will start the task.
    cluster.stay(None);
    let mut ids = Vec::new();
    for name in named {
        let report = task::report(cluster, name, 0).await?;
        let outermost = report.parent_refs.into_iter().next().map(|parent| parent.uid);
        ids.extend(outermost.or(report.task.map(|task| task.id)));
    }
    Ok(ids)
}

fn matching(folder: &Path, own: &Run, search: Search) -> io::Result<Vec<String>> {
    let could_have_it =
        |run: Run| run.directory == own.directory || search == Search::Everywhere && run.program == own.program;
    let mut ids = newest_first(folder)?;
    // A file that can't be read may be of any run.
    ids.retain(|id| {
        fs::read(folder.join(id)).ok().and_then(|json| serde_json::from_slice(&json).ok()).is_none_or(could_have_it)
    });
    ids.truncate(RUNS_MAX);
    Ok(ids)
}

/// Notes a run before its command starts, because this process may be killed.
pub(super) fn note(cluster: &Cluster, arguments: &Arguments, id: &str) -> anyhow::Result<()> {
    let Some(folder) = folder(cluster).filter(|_| is_id(id)) else { return Ok(()) };
    octelium_platform::make_private_directory(&folder)?;
    let mut file = octelium_platform::private_file().write(true).create(true).truncate(true).open(folder.join(id))?;
    file.write_all(&serde_json::to_vec(&Run::of(arguments)?)?)?;

    for old in newest_first(&folder)?.iter().skip(RUNS_MAX) {
        // Another run may have been faster.
        fs::remove_file(folder.join(old)).ok();
    }
    Ok(())
}

fn folder(cluster: &Cluster) -> Option<PathBuf> {
    let Home::Directory(home) = &cluster.settings().home else { return None };
    Some(home.join("runs"))
}

fn is_id(text: &str) -> bool {
    text.len() == Hyphenated::LENGTH && Uuid::try_parse(text).is_ok()
}

fn newest_first(folder: &Path) -> io::Result<Vec<String>> {
    let mut files = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        files => files?.collect::<io::Result<Vec<_>>>()?,
    };
    files.sort_by_cached_key(|file| file.metadata().and_then(|metadata| metadata.modified()).ok());
    Ok(files.iter().rev().filter_map(|file| file.file_name().into_string().ok()).filter(|name| is_id(name)).collect())
}

/// `None` for a command that begins a new conversation.
fn search_of(command: &[OsString]) -> Option<Search> {
    let mut words = Vec::new();
    let mut is_script = false;
    for word in command.iter().filter_map(|word| word.to_str()) {
        // Elsewhere, a text with spaces is a prompt.
        words.extend(word.split(|sign: char| is_script && (sign.is_whitespace() || ";&|()'\"".contains(sign))));
        is_script |= matches!(program(word), "sh" | "bash" | "dash" | "zsh" | "fish" | "cmd" | "pwsh" | "powershell");
    }

    let mut agent = "";
    let mut widest = None;
    for word in &words {
        let has_short =
            |letter| word.strip_prefix('-').is_some_and(|all| !all.contains(['-', ' ']) && all.contains(letter));
        let search = match (agent, word.split('=').next().unwrap_or_default()) {
            ("codex", "resume" | "fork") if words.contains(&"--last") && !words.contains(&"--all") => {
                Some(Search::Directory)
            }
            (_, "--resume")
            | ("claude", "--from-pr")
            | ("codex", "resume" | "fork")
            | ("opencode", "-s" | "--session") => Some(Search::Everywhere),
            ("claude" | "gemini", _) if has_short('r') => Some(Search::Everywhere),
            ("claude" | "opencode", _) if has_short('c') => Some(Search::Directory),
            (_, "--continue") => Some(Search::Directory),
            _ => None,
        };
        widest = widest.max(search);

        if agent.is_empty() {
            agent = ["claude", "codex", "gemini", "opencode"]
                .into_iter()
                .find(|name| program(word).contains(name))
                .unwrap_or_default();
        }
    }
    widest
}

fn program(word: &str) -> &str {
    Path::new(word).file_stem().and_then(|name| name.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_resumes_by_its_agents_own_flags() {
        let cases: [(_, &[&str]); 3] = [
            (None, &["claude,-p,add --resume", "sh,-c,claude", "codex,-c,a=b", "python,-c,resume"]),
            (
                Some(Search::Directory),
                &["/bin/claude,-pc", "sh,-c,cd .;claude -c", "./a.sh,--continue", "codex,exec,resume,--last"],
            ),
            (Some(Search::Everywhere), &["claude,--resume=1", "npx,@openai/codex,fork", "gemini,-r", "opencode,-s,1"]),
        ];
        for (search, commands) in cases {
            for command in commands {
                assert_eq!(search_of(&Vec::from_iter(command.split(',').map(OsString::from))), search, "{command}");
            }
        }
    }
}
