//! Upgrades the nodes one at a time, with faults in between, while an administrator keeps trying what only the new version has.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::{Instant, sleep};

use super::{
    faults::{Fault, Faults},
    features::{Features, PATIENCE, rotation},
    nodes::Nodes,
    patiently,
};
use crate::invariants::held_back::Attempt;

/// Its name, and the manifest that uses it. A rotation has none.
type Feature = (&'static str, Option<String>);

/// Takes about so long. The nodes must all run the old version.
///
/// # Errors
/// If a fault can't be made or undone.
pub async fn run(features: &Features, nodes: &mut Nodes, faults: &mut Faults<'_>, length: Duration) -> Result<()> {
    let (all, count) = (all(features), nodes.len());
    for node in 0..count {
        let (old, until) = (count - node, Instant::now() + length / u32::try_from(count)?);
        tokio::select! {
            made = faults.until(nodes, until) => made?,
            // The first `node` nodes are upgraded.
            () = keep_trying(features, &all, node, old), if node > 0 => {}
        }
        faults.make(nodes, Fault::Upgrade, node).await?;
        // Nothing is wrong now, so each answer must be the one that is due. The history says if it isn't.
        for feature in &all {
            let trying = async || attempt(features, feature, node, old - 1).await;
            patiently(PATIENCE, trying).await.ok();
        }
    }
    Ok(())
}

fn all(features: &Features) -> Vec<Feature> {
    let later = (jiff::Timestamp::now() + Duration::from_hours(48)).to_string();
    // Each document's first line names it.
    let others = include_str!("upgrade.yaml").split("---\n").map(|text| {
        let name = text.lines().next().unwrap_or_default().trim_start_matches("# ");
        (name, text.replace("%UPSTREAM%", &features.servers.upstream.to_string()).replace("%LATER%", &later))
    });
    let applied = features.manifests().into_iter().chain(others).map(|(name, text)| (name, Some(text)));
    applied.chain([("rotation", None)]).collect()
}

/// An old member that is down or cut off must hold features back too.
async fn keep_trying(features: &Features, all: &[Feature], upgraded: usize, old: usize) {
    for (turn, feature) in all.iter().cycle().enumerate() {
        attempt(features, feature, turn / all.len() % upgraded, old).await.ok();
        sleep(Duration::from_millis(200)).await;
    }
}

/// It is an error unless the answer decides about the feature.
async fn attempt(features: &Features, (feature, manifest): &Feature, node: usize, old: usize) -> Result<()> {
    let tried = match manifest {
        Some(text) => async { features.world.api(node).await?.apply(text).await.map(drop) }.await,
        None => rotation::start(features, node, &rotation::KEYS).await,
    };
    let attempt = Attempt { feature, old, refusal: tried.err().map(|error| format!("{error:#}")) };
    let is_decided = attempt.is_conclusive() || attempt.refusal.is_none();
    features.world.history.inner.lock().attempts.push(attempt);
    ensure!(is_decided);
    Ok(())
}
