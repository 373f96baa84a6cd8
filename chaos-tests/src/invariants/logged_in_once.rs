//! A log-in's state and code give a cookie once, even if they reach two nodes at the same time.

/// A callback that gave a cookie.
#[derive(Debug, Clone, Copy)]
pub struct Redeemed {
    /// The number of the log-in.
    pub login: u64,
    pub node: usize,
}

/// What was broken, if anything.
pub fn broken(redeemed: &[Redeemed]) -> Option<String> {
    let mut all = redeemed.to_vec();
    all.sort_by_key(|one| one.login);
    let [first, second] = all.array_windows().find(|[first, second]| first.login == second.login)?;
    Some(format!("once: log-in {} worked at node {}, and again at node {}", first.login, first.node, second.node))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_use_is_seen_however_late() {
        let of = |logins: [u64; 3]| broken(&logins.map(|login| Redeemed { login, node: 0 }));
        assert!(of([1, 2, 3]).is_none() && of([1, 2, 1]).is_some());
    }
}
