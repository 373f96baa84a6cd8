//! While a member runs the old version, no new feature is accepted, and each is refused with the reason. Afterwards each is accepted.

/// What the message of a refusal says.
const REASON: &str = "older version";

/// One try to use a feature at an upgraded node.
#[derive(Debug, Clone)]
pub struct Attempt {
    pub feature: &'static str,
    /// How many members still ran the old version.
    pub old: usize,
    pub refusal: Option<String>,
}

impl Attempt {
    /// Whether it got the answer that is due. Under a fault, a node may fail instead.
    pub fn is_conclusive(&self) -> bool {
        self.refusal.as_ref().map_or(self.old == 0, |why| self.old > 0 && why.contains(REASON))
    }
}

/// What was broken.
pub fn broken(attempts: &[Attempt]) -> Vec<String> {
    let mut all = attempts.to_vec();
    all.sort_by_key(|attempt| (attempt.feature, attempt.old));
    let wrong = |same: &[Attempt]| {
        let Attempt { feature, old, refusal } = same.last()?;
        if *old > 0 && same.iter().any(|attempt| attempt.refusal.is_none()) {
            return Some(format!("upgrade: {feature} was accepted with {old} old members"));
        }
        let why = refusal.as_ref().filter(|_| !same.iter().any(Attempt::is_conclusive))?;
        Some(format!("upgrade: with {old} old members, {feature} only got: {why}"))
    };
    all.chunk_by(|one, other| (one.feature, one.old) == (other.feature, other.old)).filter_map(wrong).collect()
}
