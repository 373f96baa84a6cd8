//! What a starting node waits for, as `/readyz` and `octelium-node status` tell it.

use std::sync::Arc;

use parking_lot::Mutex;

/// What a node that starts waits for. Clones share it.
#[derive(Clone)]
pub struct StartupStage(Arc<Mutex<String>>);

impl Default for StartupStage {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Self::LOADING.to_owned())))
    }
}

impl StartupStage {
    /// The stage in which the node waits for nobody, and reads its snapshot and its log.
    pub const LOADING: &str = "it is starting";
    /// The stage between opening the log and serving.
    pub const WAITS_FOR_MAJORITY: &str = "it waits for a majority of its cluster, or catches up with it";

    /// Sets what the node waits for from now on.
    pub fn set(&self, what: impl Into<String>) {
        *self.0.lock() = what.into();
    }

    /// What the node waits for now.
    pub fn text(&self) -> String {
        self.0.lock().clone()
    }
}
