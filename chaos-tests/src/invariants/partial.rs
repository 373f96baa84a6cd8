//! What must hold while a partial failure stays in place, and afterwards. This file has what a run observes, and each file beside
//! it judges one promise. All times count from the creation of the cluster.

pub mod agreed;
pub mod durable;
pub mod named;
pub mod quiet;
pub mod recovered;
pub mod survived;

use std::{collections::BTreeSet, time::Duration};

/// For so long after a fault, the cluster may neither work nor say why.
pub const WITHIN: Duration = Duration::from_secs(90);

/// What should become of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Fate {
    /// It serves keys and commits.
    #[default]
    Serves,
    /// It keeps running and counts as faulty, whether it serves or not.
    Runs,
    /// It serves, or exits and says why.
    ServesOrExits,
    /// It exits, says why, and doesn't start again.
    Exits,
    /// The run has killed it for good.
    Killed,
}

/// Whether events name a node that serves. One that doesn't must always be named.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mention {
    #[default]
    Forbidden,
    Allowed,
    Required,
}

/// The right result for one node. The default is that of a healthy one.
#[derive(Debug, Clone, Default)]
pub struct Expected {
    pub fate: Fate,
    pub mention: Mention,
    /// The name of its damaged file, which its event or its last message must have.
    pub file: Option<String>,
}

/// A request with a valid key, or a change.
#[derive(Debug, Clone)]
pub struct Attempt {
    pub ended: Duration,
    pub error: Option<String>,
}

/// How a node has ended by itself.
#[derive(Debug, Clone)]
pub struct Exit {
    pub at: Duration,
    pub message: String,
}

/// What `get nodes` has shown of a node.
#[derive(Debug, Clone)]
pub struct Health {
    /// The node that was asked.
    pub viewer: usize,
    pub text: String,
}

impl Health {
    pub fn is_ok(&self) -> bool {
        self.text.split([' ', ',']).next() == Some("ok")
    }
}

/// What a node serves.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    /// The keys that it accepts.
    pub keys: BTreeSet<&'static str>,
    /// What it lists, or `None` if it can't.
    pub resources: Option<BTreeSet<String>>,
}

/// All that was seen of one node.
#[derive(Debug, Clone, Default)]
pub struct Node {
    pub id: Option<String>,
    pub expected: Expected,
    pub requests: Vec<Attempt>,
    pub changes: Vec<Attempt>,
    /// When each request was sent that it has accepted with a revoked key.
    pub admissions: Vec<(&'static str, Duration)>,
    pub health: Vec<Health>,
    pub exit: Option<Exit>,
    /// What it served with the fault still in place.
    pub state: Option<State>,
    /// What it served after all nodes were restarted, or why it didn't. `None` if it wasn't started.
    pub restart: Option<Result<State, String>>,
}

impl Node {
    pub fn should_serve(&self) -> bool {
        match self.expected.fate {
            Fate::Serves => true,
            Fate::ServesOrExits => self.exit.is_none(),
            Fate::Runs | Fate::Exits | Fate::Killed => false,
        }
    }

    pub fn is_healthy(&self) -> bool {
        self.should_serve() && self.expected.mention == Mention::Forbidden && self.exit.is_none()
    }
}

/// The beginning of an event, as a Notifier's receiver has got it.
#[derive(Debug, Clone, Default)]
pub struct Event {
    pub at: Duration,
    pub kind: String,
    pub subject: String,
    pub title: String,
    /// The title and the detail.
    pub text: String,
}

impl Event {
    pub fn names(&self, node: &Node) -> bool {
        let has_id = |id: &String| self.subject == *id || self.text.contains(id);
        self.kind.starts_with("node.") && node.id.as_ref().is_some_and(has_id)
    }
}

/// The deletion of a key, which is tried until it is acknowledged.
#[derive(Debug, Clone)]
pub struct Revocation {
    pub key: &'static str,
    pub asked: Duration,
    pub acknowledged: Option<Duration>,
}

/// A change that takes long on the links between nodes.
#[derive(Debug, Clone)]
pub struct LargeChange {
    /// The time that its bytes need on their way to a majority.
    pub on_wire: Duration,
    pub answer: Option<Attempt>,
}

/// All that was seen of one cluster.
#[derive(Debug, Clone, Default)]
pub struct Run {
    /// When the fault was in place.
    pub began: Duration,
    /// For how long the callers went on from then.
    pub length: Duration,
    pub nodes: Vec<Node>,
    pub events: Vec<Event>,
    pub revocations: Vec<Revocation>,
    /// The resources whose creation was acknowledged.
    pub acknowledged: BTreeSet<String>,
    pub large_change: Option<LargeChange>,
}

impl Run {
    /// What was broken.
    pub fn broken(&self) -> Vec<String> {
        let judges = [recovered::broken, named::broken, agreed::broken, durable::broken, survived::broken];
        judges.iter().flat_map(|judge| judge(self)).collect()
    }

    /// Whole seconds since the fault.
    pub fn seconds(&self, at: Duration) -> u64 {
        at.saturating_sub(self.began).as_secs()
    }

    /// The events that came in time, and name this node.
    pub fn events_about<'a>(&'a self, node: &'a Node) -> impl Iterator<Item = &'a Event> {
        self.events.iter().filter(move |event| event.at <= self.began + WITHIN && event.names(node))
    }

    /// What the nodes served under the fault, and after their restart, each with words for that moment.
    fn states(&self) -> [(&'static str, Vec<(usize, &State)>); 2] {
        let nodes = self.nodes.iter().enumerate();
        let before = nodes.clone().filter_map(|(number, node)| Some((number, node.state.as_ref()?)));
        let after = nodes.filter_map(|(number, node)| Some((number, node.restart.as_ref()?.as_ref().ok()?)));
        [("under the fault", before.collect()), ("after the restart", after.collect())]
    }
}

/// Whether a text has a file's name, other than as the beginning of a longer word: `voters` doesn't name `vote`.
pub fn names_file(text: &str, file: &str) -> bool {
    text.match_indices(file).any(|(at, _)| !text[at + file.len()..].starts_with(char::is_alphanumeric))
}
