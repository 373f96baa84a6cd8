//! Where the person's own credentials are. A sandbox hides them, and without one `run` names them.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{TEMPORARY_PREFIX, environment::has_token};
use crate::{
    config::{self, Home},
    output,
    session::Cluster,
};

/// An agent's shell reads these, and so gets back what `run` has removed from the environment.
const SHELL_FILES: [&str; 7] =
    [".bashrc", ".bash_profile", ".profile", ".zshrc", ".zshenv", ".zprofile", ".config/fish/config.fish"];
const SECRET_ENDINGS: [&str; 5] = ["_TOKEN", "_API_KEY", "_ACCESS_KEY", "_PASSWORD", "SSH_AUTH_SOCK"];
const VARIABLES_SHOWN_MAX: usize = 5;

/// The files and directories with which someone could log in to any known cluster.
pub fn paths(cluster: &Cluster) -> Vec<PathBuf> {
    let settings = cluster.settings();
    let mut paths = Vec::new();
    let other_homes = [config::home(None), config::home(config::variable("OCTELIUM_HOME").as_deref())];
    for home in other_homes.into_iter().flatten().chain([settings.home.clone()]) {
        let Home::Directory(home) = home else { continue };
        let clusters = config::read(&home.join("config.yaml")).unwrap_or_default().clusters;
        paths.extend(clusters.into_iter().filter_map(|entry| Some(home.join(entry.auth_token_file?))));
        paths.push(home);
    }
    paths.extend(settings.proxy_socket.clone());
    paths.extend(cluster.assertion_file());

    paths.retain(|path| path.exists());
    paths.sort();
    paths.dedup();
    paths
}

/// Tells what a command outside a sandbox could use instead of its task.
pub fn tell_reachable(cluster: &Cluster, command: &Command) {
    // The outer `run` has told it.
    if matches!(&cluster.settings().home, Home::Directory(home) if is_of_task(home)) {
        return;
    }

    let mut files = paths(cluster);
    let shell_files = env::home_dir().into_iter().flat_map(|home| SHELL_FILES.map(|name| home.join(name)));
    files.extend(shell_files.filter(|file| fs::read_to_string(file).is_ok_and(|text| has_token(&text))));
    let mut places: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();

    let inherited = env::vars_os().filter(|(name, _)| command.get_envs().all(|(changed, _)| changed != name));
    let names = inherited.filter_map(|(name, _)| name.into_string().ok());
    let secrets = names.filter(|name| SECRET_ENDINGS.iter().any(|ending| name.ends_with(ending)));
    places.extend(secrets.take(VARIABLES_SHOWN_MAX).map(|name| format!("${name}")));

    if !places.is_empty() {
        let remedy = if cfg!(target_os = "linux") { "--sandbox" } else { "on Linux, --sandbox" };
        output::note(&format!(
            "the command can bypass its task with your credentials, such as those in {}; {remedy} prevents that",
            places.join(", ")
        ));
    }
}

fn is_of_task(home: &Path) -> bool {
    home.file_name().is_some_and(|name| name.to_string_lossy().starts_with(TEMPORARY_PREFIX))
}
