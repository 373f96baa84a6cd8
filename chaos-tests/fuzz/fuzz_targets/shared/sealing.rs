//! What a sealed store needs from its node.

use std::path::Path;

use octelium_consensus::SealingKey;
use octelium_records::sealed::{Hash, Host, Options};
use zeroize::Zeroizing;

pub struct Node(pub SealingKey);

impl Host for Node {
    fn sealing_key_id(&self) -> [u8; 8] {
        self.0.id()
    }

    fn seal(&self, plain: &[u8]) -> Vec<u8> {
        self.0.seal(b"", plain)
    }

    fn open(&self, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        self.0.open(b"", sealed).ok()
    }

    fn has_room(&self) -> bool {
        true
    }

    fn ceiling(&self, _: u64) -> u64 {
        u64::MAX
    }

    fn erased_before(&self, _: Hash) -> u64 {
        0
    }
}

pub fn options(directory: &Path) -> Options {
    Options {
        directory: directory.into(),
        bytes_max: 1 << 20,
        memory_bytes_max: 1 << 20,
        retention_millis_max: 1,
        is_synced: false,
    }
}
