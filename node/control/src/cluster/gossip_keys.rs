//! The keys that gossip is sealed with: made by the cluster, replaced after a while, known to all its nodes.

use std::time::Duration;

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use octelium_consensus::{SealingKey, State, Write, state::keyspace};
use octelium_tokens::{KeyError, seal};
use zeroize::Zeroizing;

use crate::{
    Control, Error,
    change::{
        plan::{Actor, Plan},
        rejection::Rejection,
    },
};

/// In the state: this, and the number of the key with eight hexadecimal digits.
const PREFIX: &str = keyspace::GOSSIP_KEYS;
/// A key is replaced after this time.
const REPLACED_AFTER: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// A new key is used to seal after this time, when all nodes have it.
const USED_AFTER: Duration = Duration::from_secs(60);
/// Clocks differ by less, in seconds.
const SKEW: i64 = 3_600;
/// How many of the newest keys are kept, so that what was sealed before a change can still be opened.
const KEPT: usize = 2;

/// One of them.
#[derive(Debug, Clone)]
pub struct GossipKey {
    /// Its number; newer ones are higher.
    pub id: u32,
    /// When it was made, in seconds since 1970.
    pub made_unix: i64,
    /// Its bytes.
    pub secret: Zeroizing<[u8; 32]>,
}

/// What is to be done with the keys.
#[derive(Debug, PartialEq, Eq)]
struct RotationPlan {
    /// The number of a new one.
    make: Option<u32>,
    remove: Vec<u32>,
}

/// `keys`: numbers and the times when they were made, oldest first.
fn plan_rotation(keys: &[(u32, i64)], now_unix: i64) -> RotationPlan {
    let seconds = i64::try_from(REPLACED_AFTER.as_secs()).unwrap_or(i64::MAX);
    let make = match keys.last() {
        None => Some(1),
        // One from the future was made by a node whose clock was wrong: it would never be used.
        Some((id, made)) if now_unix.saturating_sub(*made) >= seconds || made.saturating_sub(now_unix) > SKEW => {
            Some(id.wrapping_add(1))
        }
        Some(_) => None,
    };
    let kept = KEPT - usize::from(make.is_some()).min(KEPT);
    let remove = keys[..keys.len().saturating_sub(kept.max(1))].iter().map(|(id, _)| *id).collect();
    RotationPlan { make, remove }
}

/// The number of the key to seal with: the newest that all nodes have surely.
pub fn sealing(keys: &[GossipKey], now_unix: i64) -> Option<u32> {
    let seconds = i64::try_from(USED_AFTER.as_secs()).unwrap_or(i64::MAX);
    let known = keys.iter().rev().find(|key| now_unix.saturating_sub(key.made_unix) >= seconds);
    known.or(keys.first()).map(|key| key.id)
}

fn name(id: u32) -> String {
    format!("{PREFIX}{id:08x}")
}

fn random() -> Result<Zeroizing<[u8; 32]>, KeyError> {
    let mut secret = Zeroizing::new([0; 32]);
    SystemRandom::new().fill(&mut *secret).map_err(|_| KeyError::Random)?;
    Ok(secret)
}

fn read(state: &State, sealing: &SealingKey) -> Vec<GossipKey> {
    let keys = state.keys_with(PREFIX).filter_map(|(name, sealed)| {
        let opened = seal::open_key(sealing, name, sealed)?;
        let (made, secret) = opened.split_first_chunk::<8>()?;
        let secret = Zeroizing::new(<[u8; 32]>::try_from(secret).ok()?);
        let id = u32::from_str_radix(&name[PREFIX.len()..], 16).ok()?;
        Some(GossipKey { id, made_unix: i64::from_be_bytes(*made), secret })
    });
    keys.collect()
}

fn write(sealing: &SealingKey, key: &GossipKey) -> Write {
    let (name, stored) = (name(key.id), Zeroizing::new([&key.made_unix.to_be_bytes()[..], &key.secret[..]].concat()));
    Write::PutKey { sealed: seal::seal_key(sealing, &name, &stored), name }
}

fn newest(state: &State) -> Option<u32> {
    u32::from_str_radix(&state.key_names(PREFIX).last()?[PREFIX.len()..], 16).ok()
}

/// Adds a key before its time, if the cluster has gossip.
pub(crate) fn add(plan: &mut Plan, sealing: &SealingKey) -> Result<(), KeyError> {
    if let Some(last) = newest(plan.state()) {
        plan.key(write(
            sealing,
            &GossipKey { id: last.wrapping_add(1), made_unix: plan.now().unix(), secret: random()? },
        ));
    }
    Ok(())
}

/// Has nodes seal with the newest key at once: all of them are known to have it.
pub(crate) fn use_newest(plan: &mut Plan, sealing: &SealingKey) {
    if let Some(key) = read(plan.state(), sealing).pop() {
        plan.key(write(sealing, &GossipKey { made_unix: plan.now().unix() - SKEW, ..key }));
    }
}

pub(crate) fn drop_older(plan: &mut Plan) {
    let kept = newest(plan.state()).map(name);
    plan.delete_keys(PREFIX, |name| Some(name) != kept.as_deref());
}

impl Control {
    /// The keys of the cluster's gossip, oldest first; what can't be opened is left out.
    pub fn gossip_keys(&self) -> Vec<GossipKey> {
        read(&self.inner.store.state(), &self.inner.store.sealing)
    }

    /// Makes the first key, or a new one when its time has come, and removes old ones. One node does it.
    ///
    /// # Errors
    /// If the change can't be committed.
    pub async fn renew_gossip_keys(&self) -> Result<(), Error> {
        let known: Vec<_> = self.gossip_keys().iter().map(|key| (key.id, key.made_unix)).collect();
        let now = self.inner.store.now().unix();
        let RotationPlan { make, remove } = plan_rotation(&known, now);
        if make.is_none() && remove.is_empty() {
            return Ok(());
        }
        let secret = random()?;
        let store = &self.inner.store;
        let actor = Actor { operation: "renewGossipKeys".to_owned(), ..Actor::default() };
        let done = store.change(&actor, |plan| {
            // Two nodes may do this at once; the first one's key counts.
            if let Some(id) = make.filter(|id| plan.state().key(&name(*id)).is_none()) {
                plan.key(write(
                    &store.sealing,
                    &GossipKey { id, made_unix: plan.now().unix(), secret: secret.clone() },
                ));
            }
            for id in &remove {
                plan.key(Write::DeleteKey { name: name(*id) });
            }
            Ok::<_, Rejection>(())
        });
        done.await.map(drop).map_err(|rejection| Error::Rejected(rejection.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEEK: i64 = 7 * 24 * 60 * 60;

    #[test]
    fn a_key_is_replaced_after_a_week_and_the_one_before_stays_a_while() {
        let due = |keys: &[(u32, i64)], now| {
            let RotationPlan { make, remove } = plan_rotation(keys, now);
            (make, remove)
        };
        assert_eq!(due(&[], 0), (Some(1), vec![]));
        assert_eq!(due(&[(1, 0)], WEEK - 1), (None, vec![]));
        assert_eq!(due(&[(1, 0)], WEEK), (Some(2), vec![]));
        assert_eq!(due(&[(1, 0), (2, WEEK)], WEEK + 5), (None, vec![]));
        assert_eq!(due(&[(1, 0), (2, WEEK)], 2 * WEEK), (Some(3), vec![1]));
        assert_eq!(due(&[(1, 0), (2, WEEK), (3, 2 * WEEK)], 2 * WEEK + 1), (None, vec![1]));
        assert_eq!(due(&[(1, SKEW)], 0), (None, vec![]), "clocks differ a little");
        assert_eq!(due(&[(1, WEEK)], 0), (Some(2), vec![]), "made by a clock that was wrong");
    }

    #[test]
    fn a_new_key_is_used_when_all_have_it() {
        let key = |id, made_unix| GossipKey { id, made_unix, secret: [0; 32].into() };
        assert_eq!(sealing(&[], 0), None);
        assert_eq!(sealing(&[key(1, 100)], 100), Some(1), "there is no other");
        assert_eq!(sealing(&[key(1, 0), key(2, 100)], 159), Some(1));
        assert_eq!(sealing(&[key(1, 0), key(2, 100)], 160), Some(2));
    }
}
