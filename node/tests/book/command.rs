//! Splits an `sh` block into commands, and recognizes those that need more than to be run.

use std::process;

use super::page::Block;

pub struct Command {
    pub line: usize,
    pub text: String,
}

/// The commands of a block. Bash decides where each ends.
pub fn split(block: &Block) -> Vec<Command> {
    let mut commands = Vec::new();
    let mut open: Option<Command> = None;
    for (text, line) in block.text.lines().zip(block.line..) {
        if open.is_none() && (text.trim().is_empty() || text.trim_start().starts_with('#')) {
            continue;
        }
        let command = open.get_or_insert(Command { line, text: String::new() });
        command.text.extend([text, "\n"]);
        if !text.ends_with('\\') && is_complete(&command.text) {
            commands.extend(open.take());
        }
    }
    // An unfinished command fails when it runs, with the message of bash.
    commands.extend(open);
    commands
}

fn is_complete(text: &str) -> bool {
    let checked = process::Command::new("bash").args(["-n", "-c", text]).env("LC_ALL", "C").output().unwrap();
    // An open here-document is only a warning.
    checked.status.success() && checked.stderr.is_empty()
}

impl Command {
    fn words(&self) -> Vec<&str> {
        let lines = self.text.lines().map(|line| line.split(" #").next().unwrap_or(line));
        lines.flat_map(str::split_whitespace).collect()
    }

    /// Whether `program` is called with all of `arguments`.
    fn calls(&self, program: &str, arguments: &[&str]) -> bool {
        self.words().split(|word| matches!(*word, "|" | "&&" | "||")).any(|words| {
            let start = words.iter().position(|word| word.rsplit(['/', '(']).next() == Some(program));
            start.is_some_and(|start| arguments.iter().all(|argument| words[start..].contains(argument)))
        })
    }

    fn calls_any(&self, program: &str, choices: &[&str]) -> bool {
        choices.iter().any(|argument| self.calls(program, &[argument]))
    }

    pub fn ends_with_ampersand(&self) -> bool {
        self.words().last() == Some(&"&")
    }

    /// For a command that doesn't end: the function of `library.sh` that tells when it is ready.
    /// `octeliumctl top` isn't one: without a terminal, it prints once.
    pub fn readiness(&self) -> Option<&'static str> {
        let follows = self.calls("octeliumctl", &["logs"]) && self.calls_any("octeliumctl", &["-f", "--follow"]);
        if self.text.contains("<<") || self.words().contains(&"--help") {
            None
        } else if self.calls("octelium-node", &["start"]) {
            Some("node_is_ready")
        } else if self.calls("octelium-node", &["quickstart"]) {
            Some("quickstart_is_ready")
        } else if self.calls("octelium", &["connect"]) {
            Some("tunnel_is_ready")
        } else if follows {
            Some("is_connected")
        } else if self.calls("octeliumctl", &["--watch"]) {
            Some("has_printed")
        } else if self.ends_with_ampersand() && self.calls("octeliumctl", &["run", "--sandbox"]) {
            Some("needs_approval")
        } else if self.ends_with_ampersand() || self.calls("python3", &["http.server"]) {
            Some("is_listening")
        } else {
            None
        }
    }

    /// Whether it reads something that lags behind requests, such as access records or counters.
    pub fn observes(&self) -> bool {
        self.calls_any("octeliumctl", &["logs", "top", "traffic", "usage"])
            || ["cache", "events", "nodes", "ratelimits"]
                .into_iter()
                .any(|noun| self.calls("octeliumctl", &["get", noun]))
            || self.calls("octeliumctl", &["propose", "exceptions"])
            || self.calls("octelium-node", &["status"])
            || ["access.log", "/metrics"].iter().any(|source| self.text.contains(source))
    }

    /// Whether the end of its pipeline may stop reading, which fails the programs before it.
    pub fn closes_pipe_early(&self) -> bool {
        self.calls("head", &[]) || self.calls_any("grep", &["-q", "-m", "-m1"])
    }
}
