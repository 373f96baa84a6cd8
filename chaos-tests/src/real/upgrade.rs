//! Upgrades the nodes one at a time, with faults in between, while an administrator keeps trying what only the new version has.

use std::{path::Path, process::Command, sync::atomic::Ordering::Relaxed, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use octelium_api::level::Level;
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

/// A manifest for each level that 0.6.0 has added.
const AFTER_0_5: [&str; (Level::AGENTS.0 - Level::TASKS.0) as usize] = [
    include_str!("upgrade/requirements.yaml"),
    include_str!("upgrade/probes.yaml"),
    include_str!("upgrade/capacity.yaml"),
    include_str!("upgrade/imports.yaml"),
    include_str!("upgrade/applications.yaml"),
    include_str!("upgrade/egress.yaml"),
];

/// A manifest for each level that 0.6.0 lacks, like those in `upgrade/`. The length makes a new level add its own.
/// Level 26 adds nothing to manifests, and level 32 only to the ClusterConfig, which the workloads own.
const AFTER_0_6: [Option<&str>; (Level::CURRENT.0 - Level::AGENTS.0) as usize] = [
    None,
    Some(include_str!("upgrade/selectors.yaml")),
    Some(include_str!("upgrade/metering.yaml")),
    Some(include_str!("upgrade/estimates.yaml")),
    Some(include_str!("upgrade/caching.yaml")),
    Some(include_str!("upgrade/self_service.yaml")),
    None,
];

/// What an upgrade can begin with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    V0_2,
    V0_3,
    V0_4,
    V0_5,
    V0_6,
}

impl Release {
    /// # Errors
    /// If the program doesn't run, or is of another release.
    pub fn of(program: &Path) -> Result<Self> {
        let output = Command::new(program).arg("--version").output().with_context(|| program.display().to_string())?;
        match String::from_utf8_lossy(&output.stdout).split_whitespace().nth(1) {
            Some("0.2.0") => Ok(Self::V0_2),
            Some("0.3.0") => Ok(Self::V0_3),
            Some("0.4.0") => Ok(Self::V0_4),
            Some("0.5.0") => Ok(Self::V0_5),
            Some("0.6.0") => Ok(Self::V0_6),
            _ => bail!("{} is none of the releases 0.2.0 to 0.6.0", program.display()),
        }
    }
}

/// Takes about so long. The nodes must all run the release `from`. With `keeps_way_back`, nobody tries a new feature.
///
/// # Errors
/// If a fault can't be made or undone.
pub async fn run(
    features: &Features,
    nodes: &mut Nodes,
    faults: &mut Faults<'_>,
    from: Release,
    length: Duration,
    keeps_way_back: bool,
) -> Result<()> {
    if from >= Release::V0_5 {
        // This raises the cluster to the release's level, so that nodes use the newest forms that both versions know.
        let added = all(features, Release::V0_4);
        for feature in &added[..added.len() - all(features, from).len()] {
            patiently(PATIENCE, async || attempt(features, feature, 0, 0).await).await.context(feature.0)?;
        }
    }

    let all = if keeps_way_back { Vec::new() } else { all(features, from) };
    let count = nodes.len();
    for node in 0..count {
        let (old, until) = (count - node, Instant::now() + length / u32::try_from(count)?);
        tokio::select! {
            made = faults.until(nodes, until) => made?,
            // The first `node` nodes are upgraded. With nothing to try, this branch would end the faults at once.
            () = keep_trying(features, &all, node, old), if node > 0 && !all.is_empty() => {}
        }
        faults.make(nodes, Fault::Upgrade, node).await?;
        // Nothing is wrong now, so each answer must be the one that is due. The history says if it isn't.
        for feature in &all {
            let trying = async || attempt(features, feature, node, old - 1).await;
            patiently(PATIENCE, trying).await.ok();
        }
    }
    if nodes.is_old_excused {
        // What a killed node of 0.3.0 has left held may block the present budget for good. Callers also use the one before.
        features.newest_budget.fetch_add(2, Relaxed);
    }
    Ok(())
}

/// Returns the upgraded nodes to their release one at a time, in about so long. Faults also come before the first and after the last.
///
/// # Errors
/// As those of [`run`].
pub async fn go_back(nodes: &mut Nodes, faults: &mut Faults<'_>, length: Duration) -> Result<()> {
    let step = length / u32::try_from(nodes.len() + 1)?;
    for node in (0..nodes.len()).rev() {
        faults.until(nodes, Instant::now() + step).await?;
        faults.make(nodes, Fault::Downgrade, node).await?;
    }
    faults.until(nodes, Instant::now() + step).await
}

/// What the release `from` lacks. `after-0.3.0.yaml` and `after-0.4.0.yaml` have a feature of each level.
fn all(features: &Features, from: Release) -> Vec<Feature> {
    let later = (jiff::Timestamp::now() + Duration::from_hours(48)).to_string();
    // Each document's first line names it.
    let feature = |text: &'static str| {
        let name = text.lines().next().unwrap_or_default().trim_start_matches("# ");
        (name, Some(text.replace("%UPSTREAM%", &features.servers.upstream.to_string()).replace("%LATER%", &later)))
    };
    let mut all = Vec::new();
    if from == Release::V0_2 {
        all.extend(features.manifests().into_iter().map(|(name, text)| (name, Some(text))));
        all.extend(include_str!("upgrade/after-0.2.0.yaml").split("---\n").map(feature));
        all.push(("rotation", None));
    }
    if from <= Release::V0_3 {
        all.extend(include_str!("upgrade/after-0.3.0.yaml").split("---\n").map(feature));
    }
    if from <= Release::V0_4 {
        all.extend(include_str!("upgrade/after-0.4.0.yaml").split("---\n").map(feature));
    }
    if from <= Release::V0_5 {
        all.extend(AFTER_0_5.into_iter().flat_map(|text| text.split("---\n")).map(feature));
    }
    all.extend(AFTER_0_6.into_iter().flatten().flat_map(|text| text.split("---\n")).map(feature));
    all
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
        Some(text) => features.world.apply(node, text).await.map(drop),
        None => rotation::start(features, node, &rotation::KEYS).await,
    };
    let attempt = Attempt { feature, old, refusal: tried.err().map(|error| format!("{error:#}")) };
    let is_decided = attempt.is_conclusive() || attempt.refusal.is_none();
    features.world.history.inner.lock().attempts.push(attempt);
    ensure!(is_decided);
    Ok(())
}
