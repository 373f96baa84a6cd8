//! What must hold in every run: each promise in a file of its own, each shown by a test to catch a bug. Those that
//! `real/history.rs` names judge real nodes by what their callers saw, the others see into simulated ones.

pub mod answered;
pub mod answered_budget;
pub mod answered_window;
pub mod approved_once;
pub(crate) mod budget;
pub mod certified;
pub mod charged_once;
pub mod concurrent;
pub mod confined;
mod credited_once;
pub(crate) mod equal_states;
pub mod happened;
pub mod held_back;
pub mod kept;
mod load_admitted;
pub mod log_time;
pub mod logged_in_once;
pub mod one_effect;
pub mod one_leadership;
pub mod partial;
pub mod queued;
pub mod register;
pub mod replaced;
pub mod revoked;
pub mod rotated;
mod sequential_client;
mod spent_of_granted;
pub(crate) mod stored_state;
pub mod tool_calls;
mod window;
mod within_part;
pub(crate) mod zones;

use octelium_consensus::{
    LeaseRequest, State,
    state::grants::{CounterDigest, Lease},
};

use crate::sim::Scenario;

/// A request that was admitted.
#[derive(Debug, Clone, Copy)]
pub struct Admitted {
    /// Real time, in nanoseconds.
    pub at: u64,
    /// Where.
    pub node: usize,
    /// The start of that node.
    pub incarnation: u64,
    /// The number of the limit.
    pub limit: usize,
}

/// Sentences about what was broken; after the first few of a sort nothing new comes.
#[derive(Debug, Default)]
pub struct Broken(pub Vec<String>);

impl Broken {
    fn add(&mut self, sentence: impl FnOnce() -> String) {
        if self.0.len() < 3 {
            self.0.push(sentence());
        }
    }
}

/// The leases of a node whose ids are above `after`, with their counters, in the order of their ids.
fn leases_of(state: &State, node: u64, after: u64) -> Vec<(CounterDigest, Lease)> {
    let counters = state.grants().counters();
    let all = counters.flat_map(|(id, counter)| counter.leases.iter().map(move |lease| (*id, *lease)));
    let mut leases: Vec<_> = all.filter(|(_, lease)| lease.node == node && lease.id > after).collect();
    leases.sort_unstable_by_key(|(_, lease)| lease.id);
    leases
}

/// All that watch a run.
pub(crate) struct Invariants {
    window: window::Window,
    within_part: within_part::WithinPart,
    spent_of_granted: spent_of_granted::SpentOfGranted,
    credited_once: credited_once::CreditedOnce,
    equal_states: equal_states::EqualStates,
    load_admitted: Option<load_admitted::LoadAdmitted>,
    sequential_client: Option<sequential_client::SequentialClient>,
    /// So many entries the furthest node has applied.
    furthest: usize,
}

impl Invariants {
    pub(crate) fn new(scenario: Scenario, limits: &[crate::sim::Limit], nodes: usize) -> Self {
        let load = || load_admitted::LoadAdmitted::new(limits[0].rule.limit, limits[0].window());
        let client = || sequential_client::SequentialClient::new(limits[0].rule.limit, limits[0].window());
        Self {
            window: window::Window::new(limits, nodes),
            within_part: within_part::WithinPart::new(&limits[0], nodes),
            spent_of_granted: spent_of_granted::SpentOfGranted::new(limits),
            credited_once: credited_once::CreditedOnce::default(),
            equal_states: equal_states::EqualStates::new(nodes),
            load_admitted: (scenario == Scenario::Load).then(load),
            sequential_client: (scenario == Scenario::Hop).then(client),
            furthest: 0,
        }
    }

    pub(crate) fn admitted(&mut self, admitted: Admitted) {
        self.window.admitted(admitted);
        self.spent_of_granted.admitted(admitted);
        if let Some(load) = &mut self.load_admitted {
            load.admitted(admitted.at);
        }
        if let Some(client) = &mut self.sequential_client {
            client.admitted(admitted.at);
        }
    }

    pub(crate) fn admitted_from_part(&mut self, admitted: Admitted) {
        self.window.admitted(admitted);
        self.within_part.admitted(admitted);
    }

    pub(crate) fn may_have_paid(&mut self, node: usize) {
        self.within_part.may_have_paid(node);
    }

    pub(crate) fn refused(&mut self, at: u64, limit: usize) {
        if limit != 0 {
            return;
        }
        if let Some(load) = &mut self.load_admitted {
            load.refused(at);
        }
        if let Some(client) = &mut self.sequential_client {
            client.refused(at);
        }
    }

    /// A node applied the entry after `index` others.
    pub(crate) fn applied(&mut self, node: usize, index: usize, request: Option<&LeaseRequest>, state: &State) {
        self.equal_states.applied(node, index, state);
        if index < self.furthest {
            return;
        }
        self.furthest = index + 1;
        if let Some(request) = request {
            self.spent_of_granted.applied(request, state);
            self.credited_once.applied(request, state);
        }
    }

    pub(crate) fn broken(self) -> Vec<String> {
        let all = [
            Some(self.window.broken),
            Some(self.within_part.broken),
            Some(self.spent_of_granted.broken),
            Some(self.credited_once.broken),
            Some(self.equal_states.broken),
            self.load_admitted.map(|load| load.broken),
            self.sequential_client.map(|client| client.broken),
        ];
        all.into_iter().flatten().flat_map(|broken| broken.0).collect()
    }
}
