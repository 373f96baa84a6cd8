//! git's settings in a sandbox, which sees neither the person's own nor their SSH keys.

use std::{
    fs, io,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use octelium_api::control::TaskEndpoint;

/// It runs outside, and the person's `PATH` may lead to a directory that an earlier sandbox has written.
const SYSTEM_PATH: &str = "/usr/local/bin:/usr/bin:/bin:/run/current-system/sw/bin";
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Gives git the person's name, and HTTPS for SSH remotes. As the system's settings, they yield to a repository's.
pub(super) async fn configure(command: &mut Command, endpoints: &[TaskEndpoint], directory: &Path) -> io::Result<()> {
    let mut lines = vec!["[include]\npath = /etc/gitconfig".to_owned()];
    // The person's own settings may let a new branch be pushed without an upstream.
    lines.push("[push]\ndefault = current".to_owned());

    lines.push("[user]".to_owned());
    for entry in author().await.unwrap_or_default().split('\0') {
        if let Some((key, value)) = entry.trim_start_matches("user.").split_once('\n') {
            lines.push(format!("{key} = {}", quoted(value)));
        }
    }

    for host in endpoints.iter().flat_map(|endpoint| &endpoint.egress) {
        lines.push(format!("[url {}]", quoted(&format!("https://{host}/"))));
        let remotes = [format!("git@{host}:"), format!("ssh://git@{host}/"), format!("ssh://git@{host}:22/")];
        lines.extend(remotes.map(|remote| format!("insteadOf = {}", quoted(&remote))));
    }

    let file = directory.join("gitconfig");
    fs::write(&file, lines.join("\n") + "\n")?;
    // Nobody should type a password into a sandbox.
    command.env("GIT_CONFIG_SYSTEM", file).env("GIT_TERMINAL_PROMPT", "0");
    Ok(())
}

/// Each entry is a key, a line break, a value and a zero byte.
async fn author() -> Option<String> {
    let mut git = tokio::process::Command::new("git");
    git.args(["config", "--global", "--includes", "--null", "--get-regexp", r"^user\.(name|email)$"]);
    git.env("PATH", SYSTEM_PATH).stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(READ_TIMEOUT, git.output()).await.ok()?.ok()?;
    String::from_utf8(output.stdout).ok()
}

fn quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"))
}
