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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_use_is_seen_however_late() {
        let of = |logins: [u64; 3]| broken(&logins.map(|login| Redeemed { login, ..Redeemed::default() }));
        assert!(of([1, 2, 3]).is_none() && of([1, 2, 1]).is_some());
    }

    #[test]
    fn only_a_first_log_in_at_two_versions_at_once_is_excused() {
        let old = Redeemed { sent: 1, answered: 5, is_first: true, ..Redeemed::default() };
        let new = Redeemed { is_node_upgraded: true, ..old };
        assert!(broken(&[old, new]).is_none());
        let (later, known) = (Redeemed { sent: 6, answered: 9, ..new }, |one| Redeemed { is_first: false, ..one });
        for wrong in [&[old, old][..], &[new, new], &[old, later], &[known(old), known(new)], &[old, new, new]] {
            assert!(broken(wrong).is_some(), "{wrong:?}");
        }
    }
}
