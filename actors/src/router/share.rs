//! Divides requests among endpoints by weight, with rendezvous hashing.
//!
//! Each endpoint draws a lot from a request's key and its own name, and the lowest lot wins. So all nodes agree without
//! talking, and a change moves only the keys that the changed endpoint wins or loses. Nodes of different versions must draw
//! the same lots.

use super::mcp::hash;

/// The part of the requests that an endpoint gets.
#[derive(Debug, Clone, Copy)]
pub struct Share {
    /// Relative to the others; never 0.
    pub weight: u32,
    /// Whether it gets requests only while no other endpoint can serve them.
    pub is_standby: bool,
    seed: u64,
}

impl Share {
    /// The share of the endpoint that `name` identifies.
    pub fn new(name: &str, weight: u32) -> Self {
        Self { weight, is_standby: false, seed: key(name) }
    }

    /// Names its endpoint, the same on every node.
    pub fn id(self) -> u64 {
        self.seed
    }

    /// Its lot for this key. Lots are exponentially distributed, so it wins as often as its weight says.
    pub fn lot(self, key: u64) -> u64 {
        let uniform = ((mix(key ^ self.seed) >> 11) + 1) as f64 / 2_f64.powi(53);
        // Positive floats are ordered as their bits are.
        (uniform.ln().abs() / f64::from(self.weight)).to_bits()
    }
}

/// The key of requests that have this text.
pub fn key(text: &str) -> u64 {
    hash(&[text.as_bytes()]) as u64
}

/// The finalizer of SplitMix64: each bit of the input changes half of the output.
pub fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn winners(endpoints: &[(&'static str, u32)]) -> Vec<&'static str> {
        let shares: Vec<_> = endpoints.iter().map(|(name, weight)| (*name, Share::new(name, *weight))).collect();
        let winner = |key| shares.iter().min_by_key(|(_, share)| share.lot(key)).unwrap().0;
        (0..10_000).map(|caller| winner(key(&caller.to_string()))).collect()
    }

    #[test]
    fn keys_divide_by_weight_and_move_only_to_the_endpoint_that_grows() {
        let before = winners(&[("a", 60), ("b", 35), ("c", 5)]);
        let after = winners(&[("c", 95), ("b", 35), ("a", 60)]);
        for (winners, expected) in [(&before, 500), (&after, 5000)] {
            let found = winners.iter().filter(|name| **name == "c").count();
            assert!(found.abs_diff(expected) < expected / 8, "{found}, not {expected}");
        }
        assert!(before.iter().zip(&after).all(|(before, after)| before == after || *after == "c"));
    }
}
