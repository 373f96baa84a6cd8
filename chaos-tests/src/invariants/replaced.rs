//! Once `rotate --compromised` has ended, nothing that the old keys vouched for works at any node, and what is issued
//! afterwards works at all of them.

/// A node's answer to whether a token, a cookie or a CA works.
#[derive(Debug, Clone)]
pub struct Check {
    pub what: String,
    pub node: usize,
    /// Whether it is from before a rotation that has ended.
    pub is_old: bool,
    /// Or why the node couldn't tell.
    pub works: Result<bool, String>,
}

/// What was broken.
pub fn broken(checks: &[Check]) -> Vec<String> {
    let wrong = |Check { what, node, is_old, works }: &Check| match (works, is_old) {
        (Ok(true), true) => Some(format!("compromised: node {node} still takes {what}")),
        (Ok(false), false) => Some(format!("compromised: node {node} refuses {what}, which no rotation has ended")),
        (Err(why), _) => Some(format!("compromised: node {node} can't tell whether {what} works: {why}")),
        _ => None,
    };
    checks.iter().filter_map(wrong).take(5).collect()
}
