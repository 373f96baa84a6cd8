//! A server's command and environment, and the directories that keep its processes apart on disk.

use std::{
    collections::BTreeMap,
    env,
    ffi::{OsStr, OsString},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use tempfile::TempDir;
use tokio::process::Command;

use super::caller::Caller;
use crate::{
    commands::mcp::config::{self, Config, Program},
    output,
};

/// In an argument or variable: a directory that the User keeps.
const USER_DIR: &str = "{userDir}";
/// The same for one that ends with the process.
const TEMP_DIR: &str = "{tempDir}";

#[derive(Default)]
pub struct Launch {
    /// Empty for the server on the command line.
    name: String,
    words: Vec<OsString>,
    environment: BTreeMap<OsString, OsString>,
    directory: Option<PathBuf>,
    pub is_shared: bool,
}

impl Launch {
    pub fn new(words: &[OsString]) -> Self {
        // They hold the credentials of whoever runs the bridge, and some servers show callers their environment.
        let environment = env::vars_os().filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"OCTELIUM_"));
        Self { words: words.to_vec(), environment: environment.collect(), ..Self::default() }
    }

    /// The stdio servers of a file. Warns of those that can't be run.
    pub fn all_of(config: &Config) -> Vec<Self> {
        config.warnings.iter().for_each(|warning| output::warning(warning));
        let launches = config.servers.iter().filter(|server| server.url.is_none()).filter_map(|server| {
            let warn = |error: &anyhow::Error| output::warning(&format!("{}: left out; {error:#}", server.path));
            let Program { words, variables, directory } = Program::of(server, config).inspect_err(warn).ok()?;
            let mut launch = Self::new(&words.into_iter().map(OsString::from).collect::<Vec<_>>());
            for (name, value) in variables {
                match value {
                    Some(value) => launch.environment.insert(name.into(), value.into()),
                    None => launch.environment.remove(OsStr::new(&name)),
                };
            }
            Some(Self { name: server.name.clone(), directory: Some(directory), is_shared: server.is_shared, ..launch })
        });
        launches.collect()
    }

    /// The path of its endpoint.
    pub fn path(&self) -> String {
        if self.name.is_empty() { "/mcp".to_owned() } else { config::endpoint(&self.name) }
    }

    /// What messages call it.
    pub fn label(&self) -> String {
        if self.name.is_empty() { "the server".to_owned() } else { format!("the server `{}`", self.name) }
    }

    /// Changes the defaults of popular servers whose processes would all use the same files.
    pub fn separate_known_state(&mut self) {
        let line = self.words.join(OsStr::new(" ")).to_string_lossy().into_owned();
        let is_set = |name: &&str| {
            line.split([' ', '=']).any(|word| word == *name) || self.environment.contains_key(OsStr::new(name))
        };
        let profiles = ["--user-data-dir", "--userDataDir", "PLAYWRIGHT_MCP_USER_DATA_DIR"];
        let browsers = [
            "--extension",
            "--autoConnect",
            "--auto-connect",
            "--browserUrl",
            "--browser-url",
            "--wsEndpoint",
            "--ws-endpoint",
        ];
        let browser = profiles.into_iter().chain(browsers).find(is_set);
        if let Some(setting) = browser.or(Some("MEMORY_FILE_PATH").filter(is_set))
            && !self.mentions(USER_DIR)
            && !self.mentions(TEMP_DIR)
        {
            let label = self.label();
            output::warning(&format!(
                "with {setting}, callers of {label} share its state; remove it, or put {USER_DIR} in its path"
            ));
        }
        // Playwright's are set for all servers, since a script may hide which one it runs.
        let mut defaults = vec![("PLAYWRIGHT_MCP_OUTPUT_DIR", format!("{TEMP_DIR}/output"))];
        if browser.is_none() {
            defaults.push(("PLAYWRIGHT_MCP_ISOLATED", "true".to_owned()));
            if line.contains("chrome-devtools-mcp") && !line.contains("isolated") {
                self.words.push("--isolated".into());
            }
        }
        if line.contains("server-memory") {
            defaults.push(("MEMORY_FILE_PATH", format!("{USER_DIR}/memory.jsonl")));
        }
        for (name, value) in defaults {
            self.environment.entry(name.into()).or_insert(value.into());
        }
    }

    /// The command for a caller's process, and its temporary directory.
    pub fn command(&self, caller: Caller) -> Result<(Command, Option<TempDir>)> {
        let temporary = match temporary_directory() {
            Ok(directory) => Some(directory),
            // A container's file system may be read-only, and most servers write nothing.
            Err(_) if !self.words.iter().any(|word| has(word, TEMP_DIR)) && !self.mentions(USER_DIR) => None,
            Err(error) => return Err(error).context("can't create a temporary directory; set TMPDIR"),
        };
        let scratch = temporary.as_ref().map_or(Path::new("/dev/null"), TempDir::path);
        let name = if self.is_shared { Some(format!("shared/{}", self.name)) } else { caller.directory(&self.name) };
        let kept = name.filter(|_| self.mentions(USER_DIR)).map(|name| user_directory(&name)).transpose()?;
        let [kept, scratch] = [kept.as_deref().unwrap_or(scratch), scratch].map(Path::to_string_lossy);
        let fill = |text: &OsStr| match text.to_str() {
            Some(text) => OsString::from(text.replace(USER_DIR, &kept).replace(TEMP_DIR, &scratch)),
            None => text.to_owned(),
        };
        let (program, arguments) = self.words.split_first().context("there is no command")?;
        let mut command = Command::new(program);
        command.args(arguments.iter().map(|word| fill(word)));
        command.env_clear().envs(self.environment.iter().map(|(name, value)| (name, fill(value))));
        command.envs(temporary.as_ref().filter(|_| !self.is_shared).map(|directory| ("TMPDIR", directory.path())));
        if let Some(directory) = &self.directory {
            let directory = PathBuf::from(fill(directory.as_os_str()));
            anyhow::ensure!(directory.is_dir(), "its `cwd`, {}, is no directory", directory.display());
            command.current_dir(directory);
        }
        Ok((command, temporary))
    }

    fn mentions(&self, placeholder: &str) -> bool {
        let texts = self.words.iter().chain(self.environment.values()).map(OsString::as_os_str);
        texts.chain(self.directory.as_deref().map(Path::as_os_str)).any(|text| has(text, placeholder))
    }
}

fn has(text: &OsStr, placeholder: &str) -> bool {
    text.to_str().is_some_and(|text| text.contains(placeholder))
}

fn temporary_directory() -> std::io::Result<TempDir> {
    // Short, because browsers put sockets there, whose paths have about 100 bytes at most.
    octelium_platform::private_temporary_directory("mcp-")
}

fn user_directory(name: &str) -> Result<PathBuf> {
    let data = env::var_os("XDG_DATA_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let data = data.or_else(|| Some(env::home_dir()?.join(".local/share"))).context("set HOME or XDG_DATA_HOME")?;
    let path = data.join("octelium/mcp").join(name);
    octelium_platform::make_private_directory(&path).with_context(|| format!("can't create {}", path.display()))?;
    Ok(path)
}
