//! Goes back to the time of a release's data, and compares what commands print with what they printed then.

use std::{env, fs, path::Path, process::Output};

use octelium_node::node::Node;
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

use crate::support::{cluster::DOMAIN, process::client_program, tool};

/// Runs this test again with the clock stopped at `time`, unless this is that run. Most of what was stored has expired since.
pub async fn is_at(time: i64) -> bool {
    if env::var_os("FAKETIME").is_some() {
        return true;
    }
    let Some(library) = tool("faketime/libfaketimeMT.so.1") else { return false };
    let mut again = Command::new(env::current_exe().unwrap());
    again.args(["--exact", std::thread::current().name().unwrap()]).kill_on_drop(true);
    again.env("LD_PRELOAD", library).env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    let output =
        again.env("FAKETIME", time.to_string()).env("FAKETIME_FMT", "%s").env("TZ", "UTC").output().await.unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(text.contains("test result: ok. 1 passed"), "{text}");
    false
}

/// A copy of the folder `raft` in a release's data directory.
pub fn copy_of_log(data: &Path, has_snapshot: bool) -> TempDir {
    let directory = TempDir::new().unwrap();
    let copying = std::process::Command::new("cp").arg("-r").arg(data.join("raft/.")).arg(directory.path()).status();
    assert!(copying.unwrap().success());
    if !has_snapshot {
        fs::remove_file(directory.path().join("snapshot")).unwrap();
    }
    directory
}

/// Runs `octeliumctl` with this process's clock.
pub async fn try_ctl(node: &Node, home: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(client_program("octeliumctl").unwrap());
    command.args(arguments).env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_HOME", home).env("NO_PROXY", "*");
    command.env("OCTELIUM_ADDRESS", node.addresses[1].address.to_string()).env("OCTELIUM_CA_FILE", &node.ca_file);
    command.env("OCTELIUM_BACKUP_PASSPHRASE", "correct horse battery staple").output().await.unwrap()
}

/// What `octeliumctl` prints. It must succeed.
pub async fn ctl(node: &Node, home: &Path, arguments: &[&str]) -> String {
    let output = try_ctl(node, home, arguments).await;
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The JSON that a command prints. Its words have no spaces.
pub async fn printed_by(node: &Node, home: &Path, command: &str) -> Value {
    serde_json::from_str(&ctl(node, home, &[command.split(' ').collect(), vec!["-o", "json"]].concat()).await).unwrap()
}

/// Runs those of the `recorded` commands that begin with `prefix`.
pub async fn assert_printed(node: &Node, home: &Path, recorded: &Value, prefix: &str) {
    for (command, then) in recorded.as_object().unwrap().iter().filter(|(command, _)| command.starts_with(prefix)) {
        let now = printed_by(node, home, command).await;
        assert!(holds(&now, then), "{command}: {now}");
    }
}

/// Later versions may add members, and items at the end of a list.
fn holds(whole: &Value, part: &Value) -> bool {
    match part {
        Value::Object(members) => members.iter().all(|(name, value)| holds(&whole[name], value)),
        Value::Array(items) => items.iter().enumerate().all(|(index, item)| holds(&whole[index], item)),
        _ => whole == part,
    }
}
