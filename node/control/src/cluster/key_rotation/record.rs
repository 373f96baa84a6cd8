//! What the state holds of a rotation. All of it is among the keys of `nodes/`, which no backup has.

use std::collections::BTreeMap;

use octelium_api::control::rotation::{Key, Step};
use octelium_consensus::{SealingKey, State, seal::KeyId, state::keyspace};
use serde::{Deserialize, Serialize};

use super::put;
use crate::change::{keys::open_key, plan::Plan};

const NAME: &str = keyspace::ROTATION;
/// The mark that a start takes, so that of two at once one fails.
pub const FREE: &str = keyspace::ROTATION_FREE;
/// Begins the mark of the present step, which whoever enters the next one takes.
const TURN_PREFIX: &str = keyspace::ROTATION_TURNS;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub id: String,
    pub keys: Vec<i32>,
    pub is_compromised: bool,
    pub ca_overlap_seconds: u32,
    pub step: i32,
    pub started_unix: i64,
    pub ended_unix: i64,
    /// The members' addresses at the start.
    pub nodes: BTreeMap<u64, String>,
    /// The new sealing key, if there is one.
    pub sealing_key: Option<KeyId>,
    /// The uid of root's new Credential.
    pub root_credential: String,
    /// What was created up to this log index is revoked.
    pub revoked_until: u64,
}

/// Whether keys are being replaced. It opens nothing.
pub fn is_under_way(state: &State) -> bool {
    turn(state).is_some()
}

/// Differs from step to step.
pub fn turn(state: &State) -> Option<&str> {
    state.key_names(TURN_PREFIX).next()
}

impl Record {
    pub fn read(state: &State, sealing: &SealingKey) -> Option<Self> {
        serde_json::from_slice(&open_key(state, sealing, NAME)?).ok()
    }

    pub fn write(&self, plan: &mut Plan, sealing: &SealingKey) {
        plan.key(put(sealing, NAME, &serde_json::to_vec(self).expect("it has only texts and numbers")));
        if self.is_under_way() {
            plan.key(put(sealing, &self.turn(), b""));
        }
    }

    pub fn turn(&self) -> String {
        format!("{TURN_PREFIX}{}-{}", self.id, self.step)
    }

    pub fn has(&self, key: Key) -> bool {
        self.keys.contains(&key.into())
    }

    pub fn step(&self) -> Step {
        Step::try_from(self.step).unwrap_or_default()
    }

    pub fn is_under_way(&self) -> bool {
        (Step::Distribute..Step::Done).contains(&self.step())
    }

    /// The next step that has something to do.
    pub fn next(&self) -> Step {
        let steps = [
            (Step::Introduce, true),
            (Step::Switch, true),
            (Step::Revoke, self.is_compromised),
            (Step::Reseal, self.has(Key::Sealing)),
            // A start takes its certificate from the snapshot, before it can reach any other node.
            (Step::Compact, self.has(Key::Sealing) || self.has(Key::NodesCa)),
            (Step::Retire, true),
        ];
        steps.into_iter().find(|(step, is_due)| *is_due && *step > self.step()).map_or(Step::Done, |(step, _)| step)
    }
}
