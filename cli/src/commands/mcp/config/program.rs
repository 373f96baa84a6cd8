//! A stdio server's command, with its variables expanded.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use anyhow::{Context, Result, ensure};

use super::{
    Config, Server,
    variables::{Part, parts},
};

/// The variables that describe the machine, and so belong to no single server.
const COMMON: [&str; 9] = ["HOME", "LANG", "LOGNAME", "PATH", "PWD", "SHELL", "TMPDIR", "TZ", "USER"];

pub struct Program {
    pub words: Vec<String>,
    /// What changes in the environment. `None` removes a variable.
    pub variables: BTreeMap<String, Option<String>>,
    pub directory: PathBuf,
}

impl Program {
    /// # Errors
    /// If a variable has no value, or a file can't be read.
    pub fn of(server: &Server, Config { servers, variables: known, unused, .. }: &Config) -> Result<Self> {
        // One server's key is none of another's business. `docker run -e NAME` names a variable without `$`.
        let own: BTreeSet<_> =
            references(server).chain(server.words.iter().map(String::as_str)).chain(COMMON).collect();
        let is_foreign = |name: &&str| !own.contains(name) && !name.to_ascii_uppercase().ends_with("_PROXY");
        let foreign = servers.iter().flat_map(references).chain(variables_in(unused.iter())).filter(is_foreign);
        let mut variables: BTreeMap<_, _> = foreign.map(|name| (name.to_owned(), None)).collect();
        if let Some(file) = &server.environment_file {
            variables.extend(dotenv(&known.read(&known.expand(file, &variables)?)?)?);
        }
        let inherited = variables.clone();
        for (name, value) in &server.environment {
            variables.insert(name.clone(), value.as_ref().map(|text| known.expand(text, &inherited)).transpose()?);
        }
        let expand = |text: &str| known.expand(text, &variables);
        let directory = match server.directory.as_deref().map(expand).transpose()? {
            // A placeholder becomes an absolute path.
            Some(path) if path.starts_with('{') => path.into(),
            path => known.workspace.join(path.unwrap_or_default()),
        };
        let mut words: Vec<_> = server.words.iter().map(String::as_str).collect();
        // Cursor takes a whole command line as `command`.
        if !directory.join(expand(words[0])?).exists() {
            ensure!(!words[0].contains(['"', '\'']), "`command` has quotes; move its arguments to `args`");
            words = words[0].split_whitespace().chain(words[1..].iter().copied()).collect();
        }
        if !octelium_platform::HAS_CMD && matches!(words[..], ["cmd" | "cmd.exe", "/c" | "/C", _, ..]) {
            words.drain(..2);
        }
        Ok(Self { words: words.into_iter().map(expand).collect::<Result<_>>()?, variables, directory })
    }
}

/// The variables of the environment that a server's settings use.
fn references(server: &Server) -> impl Iterator<Item = &str> {
    let values = server.environment.values().chain(server.headers.values()).chain([&server.url]).flatten();
    variables_in(values.chain(&server.words))
}

fn variables_in<'a>(settings: impl Iterator<Item = &'a String>) -> impl Iterator<Item = &'a str> {
    let parts = settings.flat_map(|text| parts(text.strip_prefix("Bearer ").unwrap_or(text)));
    parts.filter_map(|part| if let Part::Variable(name, _) = part { Some(name) } else { None })
}

fn dotenv(text: &str) -> Result<Vec<(String, Option<String>)>> {
    let assignment = |line: &str| {
        let (name, value) = line.strip_prefix("export ").unwrap_or(line).split_once('=')?;
        let value = match value.trim().split_at_checked(1) {
            Some(("'", rest)) => rest.split_once('\'')?.0.to_owned(),
            Some(("\"", rest)) => {
                let (end, _) = rest.match_indices('"').find(|(at, _)| !rest[..*at].ends_with('\\'))?;
                rest[..end].replace("\\n", "\n").replace("\\\"", "\"")
            }
            _ => value.split(" #").next()?.trim().to_owned(),
        };
        Some((name.trim().to_owned(), Some(value)))
    };
    let lines = text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|(line, number)| {
            assignment(line).with_context(|| format!("line {number} of its `envFile` isn't NAME=VALUE"))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_servers_that_are_left_out_reach_no_other() {
        let text = r#"{"mcpServers": {
            "on": {"command": "a"},
            "off": {"command": "a", "disabled": true, "env": {"KEY": "${OF_OFF}"}},
            "odd": {"args": ["$OF_ODD"]}
        }}"#;
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let config = Config::read(file.path()).unwrap();
        let removed = BTreeMap::from([("OF_ODD".to_owned(), None), ("OF_OFF".to_owned(), None)]);
        assert_eq!(Program::of(&config.servers[0], &config).unwrap().variables, removed);
    }
}
