//! WireGuard's keys.

use gotatun::x25519::{self, StaticSecret};
use zeroize::Zeroizing;

/// An X25519 public key.
pub type PublicKey = [u8; 32];

/// An X25519 private key. It can't be printed, and is erased when it is dropped.
#[derive(Clone)]
pub struct PrivateKey(pub(crate) StaticSecret);

impl PrivateKey {
    /// A random key.
    ///
    /// # Panics
    /// If the system has no random numbers.
    pub fn generate() -> Self {
        let mut bytes = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *bytes).expect("the system has random numbers");
        Self(StaticSecret::from(*bytes))
    }

    /// The key with these bytes; `None` if they aren't 32.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self(StaticSecret::from(<[u8; 32]>::try_from(bytes).ok()?)))
    }

    /// Its bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        self.0.as_bytes()
    }

    /// Its public half.
    pub fn public(&self) -> PublicKey {
        x25519::PublicKey::from(&self.0).to_bytes()
    }
}
