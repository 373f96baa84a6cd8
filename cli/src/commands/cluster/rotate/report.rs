//! What `rotate cluster` says.

use std::{fmt::Write, path::Path, time::SystemTime};

use clap::ValueEnum;
use octelium_api::control::{Rotation, rotation::Step};

use super::{Key, ROOT_TOKEN, is_under_way};
use crate::{output::plain, table, time};

pub const ABANDONED: &str =
    "no key was replaced: the node that had the new sealing key was removed before it could pass it on; rotate again";

/// The step, and what holds it up.
pub fn progress(rotation: &Rotation) -> Vec<String> {
    let step = match rotation.step() {
        Step::Distribute if has(rotation, Key::Sealing) => "nodes store the new sealing key".to_owned(),
        Step::Distribute => "nodes confirm that they are there".to_owned(),
        Step::Introduce => "nodes accept the new keys".to_owned(),
        Step::Switch => "nodes switch to the new keys".to_owned(),
        Step::Revoke => format!("ending Sessions and tokens: {} left", rotation.remaining),
        Step::Reseal => format!("encrypting stored data again: {} left", rotation.remaining),
        Step::Compact => "nodes write snapshots".to_owned(),
        _ => "nodes drop the old keys".to_owned(),
    };
    let held = rotation.pending.iter().filter(|node| !node.obstacle.is_empty());
    let held = held.map(|node| format!("waiting for node {} ({}): {}", node.node, node.address, node.obstacle));
    [step].into_iter().chain(held).collect()
}

fn has(rotation: &Rotation, key: Key) -> bool {
    rotation.keys.contains(&key.number())
}

/// `saved`: the directory with what this program has stored of it.
pub fn text(rotation: &Rotation, saved: Option<&Path>) -> String {
    let keys = Key::value_variants().iter().filter(|key| has(rotation, **key)).filter_map(Key::to_possible_value);
    let keys = keys.map(|key| key.get_name().to_owned()).collect::<Vec<_>>().join(", ");
    let (id, now) = (&rotation.id, SystemTime::now());
    let mut lines = match rotation.step() {
        Step::Unset => vec!["No key has been rotated".to_owned()],
        Step::Abandoned => vec![format!("Rotation {id}: {ABANDONED}")],
        _ if is_under_way(rotation) => {
            [vec![format!("Rotation {id} is replacing: {keys}")], progress(rotation)].concat()
        }
        _ => vec![format!("Rotation {id} has replaced: {keys}")],
    };
    if rotation.step() == Step::Done {
        if rotation.is_compromised {
            let node = |(id, address): (&String, &String)| match address.is_empty() {
                true => id.clone(),
                false => format!("{id} ({address})"),
            };
            let nodes: Vec<_> = rotation.nodes.iter().map(node).collect();
            lines.push(format!("All earlier Sessions and tokens have ended. The nodes were: {}", nodes.join(", ")));
            lines.extend(saved.map(|at| format!("Root's new token is in {}", at.join(ROOT_TOKEN).display())));
        }
        if has(rotation, Key::Sealing) {
            lines.push("Replace your copies of sealing.key with the file in a node's data directory".to_owned());
        }
        if has(rotation, Key::CallersCa) {
            let file = saved
                .map_or("ca.pem of a node's data directory".to_owned(), |at| at.join("ca.pem").display().to_string());
            lines.push(format!("Give callers the new CA: {file}"));
        }
    }
    if let Some(end) = &rotation.former_ca_ends_at {
        lines.push(format!("Callers that trust an earlier CA work until {end} ({})", time::remaining(Some(end), now)));
    }
    let mut text: String = lines.iter().map(|line| plain(line).into_owned() + "\n").collect();
    if !rotation.exposed.is_empty() {
        let rows = rotation.exposed.iter().map(|it| vec![it.kind.clone(), it.name.clone(), it.advice.clone()]);
        text += "\nThe old keys have exposed these, or vouched for them:\n";
        text += &table::text(&["Kind", "Name", "What to do"], rows.collect());
    }
    if rotation.exposed_omitted > 0 {
        writeln!(text, "and {} more", rotation.exposed_omitted).ok(); // a String takes all
    }
    text
}
