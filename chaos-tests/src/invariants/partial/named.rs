//! Events and `get nodes` name each node that is at fault, and no healthy one.

use super::{Event, Mention, Node, Run, WITHIN, names_file};

/// What was broken.
pub fn broken(run: &Run) -> Vec<String> {
    let mut broken = Vec::new();
    for (number, node) in run.nodes.iter().enumerate() {
        let mistakes = match node.is_healthy() {
            true => [false_event(run, node), false_health(run, node)],
            false => [missing_event(run, node), false_ok(node)],
        };
        broken.extend(mistakes.into_iter().flatten().map(|mistake| format!("named: node {number} {mistake}")));
    }
    broken
}

fn false_event(run: &Run, node: &Node) -> Option<String> {
    // An event about another node may say who has noticed its fault.
    let is_about_another =
        |event: &Event| run.nodes.iter().any(|other| other.id != node.id && other.id.as_ref() == Some(&event.subject));
    let event = run.events.iter().find(|event| event.names(node) && !is_about_another(event))?;
    Some(format!("is healthy, but an event after {} s says: {}", run.seconds(event.at), event.title))
}

fn false_health(run: &Run, node: &Node) -> Option<String> {
    // A faulty node can't tell who is at fault.
    let health = node.health.iter().find(|health| !health.is_ok() && run.nodes[health.viewer].should_serve())?;
    Some(format!("is healthy, but `get nodes` at node {} says: {}", health.viewer, health.text))
}

fn missing_event(run: &Run, node: &Node) -> Option<String> {
    if node.should_serve() && node.expected.mention != Mention::Required {
        return None;
    }
    if run.events_about(node).next().is_none() {
        return Some(format!("is at fault, but no event names it within {WITHIN:?}"));
    }

    // A node that exits names the file in its last message instead.
    let file = node.expected.file.as_ref().filter(|_| node.exit.is_none())?;
    let is_named = run.events_about(node).any(|event| names_file(&event.text, file));
    (!is_named).then(|| format!("has an event, but none names its file `{file}`"))
}

fn false_ok(node: &Node) -> Option<String> {
    // A node that serves may have repaired itself by now. Its restart shows whether it has.
    let health = node.health.iter().find(|health| health.is_ok() && !node.should_serve())?;
    Some(format!("is at fault, but `get nodes` at node {} says ok", health.viewer))
}
