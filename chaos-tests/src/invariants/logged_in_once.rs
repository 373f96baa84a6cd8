//! A log-in's state and code give a cookie once, even if they reach two nodes at the same time.

/// A callback that gave a cookie. Times are in nanoseconds.
#[derive(Debug, Clone, Copy, Default)]
pub struct Redeemed {
    /// The number of the log-in.
    pub login: u64,
    pub node: usize,
    pub sent: u64,
    pub answered: u64,
    /// Whether the person had never logged in before.
    pub is_first: bool,
    pub is_node_upgraded: bool,
}

impl Redeemed {
    /// Release 0.3.0 gives a new User another name than later versions do, so that their changes don't conflict
    /// (`docs/src/upgrading.md`).
    fn raced_another_version(&self, other: &Self) -> bool {
        let overlaps = self.sent <= other.answered && other.sent <= self.answered;
        self.is_first && overlaps && self.is_node_upgraded != other.is_node_upgraded
    }
}

/// What was broken, if anything.
pub fn broken(redeemed: &[Redeemed]) -> Option<String> {
    let mut all = redeemed.to_vec();
    all.sort_by_key(|one| one.login);
    all.chunk_by(|one, other| one.login == other.login).find_map(|same| match same {
        [first, second] if first.raced_another_version(second) => None,
        [first, .., last] => {
            Some(format!("once: log-in {} worked at node {}, and again at node {}", first.login, first.node, last.node))
        }
        _ => None,
    })
}
