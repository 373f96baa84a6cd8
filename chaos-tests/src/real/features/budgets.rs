//! Calls a model at all nodes, until one small ceiling after the other has run out.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use octelium_consensus::spawn::boxed;
use tokio::{task::JoinSet, time::sleep};

use super::{FIRST_MEMBER, Features};
use crate::{
    invariants::answered_budget::{End, ModelCall, Promise},
    real::models::{Callers, MODEL_NAMES},
    sim::Random,
};

/// The limit is that of `budgets.yaml`. The journal gets a second, because the other callers keep the machine busy.
pub const PROMISE: Promise = Promise { limit: 1_000, journaled_within: 1_000_000_000 };
const ANSWERED: &str = "answers of a model";
const RAN_OUT: &str = "budgets that ran out";
pub const DEEDS: [&str; 2] = [ANSWERED, RAN_OUT];

pub fn callers(features: &Features) -> Callers {
    let users = vec![(FIRST_MEMBER, features.member.clone()), (FIRST_MEMBER + 1, features.stranger.clone())];
    Callers { world: features.world.clone(), service: "ai", users, model_names: MODEL_NAMES }
}

pub fn begin(features: &Features, tasks: &mut JoinSet<()>, seed: u64) {
    for node in features.world.nodes() {
        let random = Random::new(seed ^ (0xb0d0 + node as u64));
        tasks.spawn(boxed(run(callers(features), node, features.newest_budget.clone(), random)));
    }
}

async fn run(callers: Callers, node: usize, newest: Arc<AtomicU64>, mut random: Random) {
    let history = &callers.world.history;
    loop {
        let present = newest.load(Relaxed);
        // The last budget has a little left, and those before must stay empty.
        let budget = match random.below(10) {
            0 => random.below(present + 1),
            1 | 2 => present.saturating_sub(1),
            _ => present,
        };
        let cost_max = 10 + random.below(90);
        let cost = if random.chance(50) { cost_max } else { 1 + random.below(cost_max) };
        // Answers take a while, so that faults meet calls in flight.
        let takes = Duration::from_millis(random.below(250));
        let call = ModelCall { output_tokens: cost, cost, cost_max, takes, ..ModelCall::default() };
        match callers.call(ModelCall { budget, is_ceiling: true, node, ..call }).await.0 {
            End::Answered => history.did(ANSWERED),
            End::Refused if newest.fetch_max(budget + 1, Relaxed) == budget => history.did(RAN_OUT),
            _ => {}
        }
        sleep(Duration::from_millis(100 + random.below(200))).await;
    }
}
