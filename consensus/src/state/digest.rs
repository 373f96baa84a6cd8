//! What nodes compare of their states: a digest of one part, and the last request that each has applied.

use aws_lc_rs::digest::{Context, SHA256};
use octelium_api::Kind;

use super::{State, records};
use crate::form;

/// Names one of the parts into which a state is divided for a digest.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Sample {
    /// Counts up, so that each part has its turn.
    #[prost(uint32, tag = "1")]
    pub turn: u32,
    /// How many parts there are.
    #[prost(uint32, tag = "2")]
    pub parts: u32,
}

/// The last command with a request ID up to a log index. It tells two histories apart even if the log is purged.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LastRequest {
    #[prost(uint64, tag = "1")]
    as_of: u64,
    /// 0 if there was none.
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(string, tag = "3")]
    id: String,
}

impl State {
    /// Every part covers the numbers of resources and keys and the remembered requests, so another history shows in any of them.
    pub(crate) fn digest(&self, sample: Sample) -> Vec<u8> {
        let parts = sample.parts.max(1) as usize;
        let part = sample.turn as usize % parts;

        let mut context = Context::new(&SHA256);
        let mut add = |number: u64, bytes: &[u8]| {
            context.update(&number.to_be_bytes());
            context.update(&(bytes.len() as u64).to_be_bytes());
            context.update(bytes);
        };
        add(self.index, &self.level().0.to_be_bytes());
        for (index, request) in self.requests.iter() {
            add(index, request.id.as_bytes());
        }

        for kind in Kind::ALL {
            add(self.count(*kind) as u64, kind.name().as_bytes());
            for row in self.rows(*kind).skip(part).step_by(parts) {
                add(row.order.index, &row.encode());
                add(row.order.position.into(), row.sealed().map_or(&[], |sealed| sealed));
            }
        }

        add(self.keys.len() as u64, b"keys");
        for (name, sealed) in self.keys().skip(part).step_by(parts) {
            add(0, name.as_bytes());
            add(0, sealed);
        }

        // These can't be stepped through without decoding them all.
        if part == 0 {
            let blocks = self.usage.closed_blocks().map(|handle| form::Content::ClosedUsage(handle.head.clone()));
            for record in self.grants.records().chain(self.budgets.records()).chain(self.usage.records()).chain(blocks)
            {
                add(0, &records::encode(record));
            }
        }
        context.finish().as_ref().to_vec()
    }

    pub(crate) fn last_request(&self) -> LastRequest {
        let (index, id) = self.requests.last_upto(self.index).unwrap_or_default();
        LastRequest { as_of: self.index, index, id: id.to_owned() }
    }

    /// Whether this state is known to come from another history than the one that had this last request.
    pub(crate) fn contradicts(&self, other: &LastRequest) -> bool {
        let upto = self.index.min(other.as_of);
        other.index <= upto && self.requests.last_upto(upto).is_some_and(|own| own != (other.index, &other.id))
    }
}
