//! Nodes keep running and can start again. One that must not go on exits, says what to do, and stays down.

use super::{Fate, Health, Node, Run, names_file};

/// What was broken.
pub fn broken(run: &Run) -> Vec<String> {
    let mut broken = Vec::new();
    for (number, node) in run.nodes.iter().enumerate() {
        let mistakes = [wrong_exit(run, node), wrong_restart(node)];
        broken.extend(mistakes.into_iter().flatten().map(|mistake| format!("survived: node {number} {mistake}")));
    }
    broken
}

fn wrong_exit(run: &Run, node: &Node) -> Option<String> {
    let Some(exit) = &node.exit else {
        return (node.expected.fate == Fate::Exits).then(|| "has another history, but keeps running".to_owned());
    };

    let message = &exit.message;
    match (node.expected.fate, &node.expected.file) {
        (Fate::Killed, _) => None,
        (Fate::Serves | Fate::Runs, _) => Some(format!("exited after {} s: {message:.200}", run.seconds(exit.at))),
        (Fate::ServesOrExits | Fate::Exits, Some(file)) => {
            (!names_file(message, file)).then(|| format!("exited without naming `{file}`: {message:.200}"))
        }
        (Fate::ServesOrExits | Fate::Exits, None) => {
            (!message.contains("join")).then(|| format!("exited without saying how to rejoin: {message:.200}"))
        }
    }
}

fn wrong_restart(node: &Node) -> Option<String> {
    match (node.expected.fate, node.restart.as_ref()?) {
        (Fate::Exits, Ok(_)) => Some("serves again from a directory with another history".to_owned()),
        (Fate::Exits, Err(_)) | (_, Ok(_)) => None,
        // It never claimed to be well.
        (Fate::ServesOrExits, Err(_)) if !node.health.iter().any(Health::is_ok) => None,
        (_, Err(error)) => Some(format!("doesn't serve after the restart: {error:.200}")),
    }
}
