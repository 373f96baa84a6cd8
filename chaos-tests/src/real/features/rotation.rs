//! Replaces the cluster's keys, all or one, again and again.

use std::{
    fs,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Result, ensure};
use octelium_api::control::{
    GetRotationRequest, PrepareRotationRequest, StartRotationRequest,
    rotation::{Key, Step},
};
use tokio::time::sleep;

use super::Features;
use crate::{
    invariants::rotated::{KeyFile, Rotated},
    real::patiently,
    sim::Random,
};

const ROTATED: &str = "rotations";
pub const DEEDS: [&str; 1] = [ROTATED];
pub const KEYS: [Key; 5] = [Key::Sealing, Key::Tokens, Key::NodesCa, Key::Gossip, Key::CallersCa];
/// The keys that a data directory has in files of their own.
const FILES: [(Key, &str); 2] = [(Key::Sealing, "sealing.key"), (Key::NodesCa, "cluster/ca.pem")];
/// A cluster keeps no more former CAs of callers, and refuses to replace another while they are in use.
const CALLERS_CAS_MAX: usize = 4;
pub const ENDS_WITHIN: Duration = Duration::from_secs(90);

pub async fn run(features: Arc<Features>, mut random: Random) {
    loop {
        while follow(&features, features.world.any(&mut random)).await.is_err() {
            sleep(Duration::from_millis(500)).await;
        }
        sleep(features.pace).await;
        let [others @ .., _callers_ca] = &KEYS;
        let all: &[Key] = if features.callers_cas.load(Relaxed) < CALLERS_CAS_MAX { &KEYS } else { others };
        let one = random.below(2 * all.len() as u64) as usize;
        let keys = all.get(one..=one).unwrap_or(all);
        // If it fails and has started all the same, the next one is refused until it has ended.
        start(&features, features.world.any(&mut random), keys).await.ok();
    }
}

/// # Errors
/// If the node refuses, or doesn't answer.
pub async fn start(features: &Features, node: usize, keys: &[Key]) -> Result<()> {
    let mut control = features.world.api(node).await?.control();
    let request = PrepareRotationRequest { keys: keys.iter().map(|key| *key as i32).collect(), ..Default::default() };
    let id = control.prepare_rotation(request).await?.into_inner().id;
    features.callers_cas.fetch_add(usize::from(keys.contains(&Key::CallersCa)), Relaxed);
    let files = files(features, keys);
    control.start_rotation(StartRotationRequest { id: id.clone() }).await?;
    features.world.history.inner.lock().rotations.push(Rotated { id, files, ..Rotated::default() });
    Ok(())
}

/// The files of these keys, as they are before a rotation.
pub fn files(features: &Features, keys: &[Key]) -> Vec<KeyFile> {
    let replaced = FILES.into_iter().filter(|(key, _)| keys.contains(key));
    replaced.map(|(_, name)| KeyFile { name, before: read(features, name), after: Vec::new() }).collect()
}

/// Notes that a rotation has ended, and what its files are now.
pub fn note_end(features: &Features, rotation: &mut Rotated) {
    rotation.is_done = true;
    rotation.files.iter_mut().for_each(|file| file.after = read(features, file.name));
}

fn read(features: &Features, name: &str) -> Vec<String> {
    features.data.iter().map(|data| fs::read_to_string(data.join(name)).unwrap_or_default()).collect()
}

/// Asks a node about the last rotation that was acknowledged. It is an error if that hasn't ended.
async fn follow(features: &Features, node: usize) -> Result<()> {
    let world = &features.world;
    if world.history.inner.lock().rotations.last().is_none_or(|last| last.is_done) {
        return Ok(());
    }
    let said = world.api(node).await?.control().get_rotation(GetRotationRequest {}).await?.into_inner();
    let inner = &mut *world.history.inner.lock();
    let Some(last) = inner.rotations.last_mut() else { return Ok(()) };
    last.progress = format!("{} is at {:?}, and waits for {:?}", said.id, said.step(), said.pending);
    ensure!(said.id == last.id && said.step() == Step::Done);
    note_end(features, last);
    inner.deeds.add(ROTATED, world.history.now());
    // Until now, the administrator has trusted only the CA from before the rotation.
    Ok(fs::write(&world.ca, said.ca_certificate)?)
}

pub async fn finish(features: &Features) {
    // The history says what came of it.
    patiently(ENDS_WITHIN, async || follow(features, 0).await).await.ok();
}
