//! TCP connections inside a tunnel, in user space and without privileges. Node and client use the same code.
//!
//! A [`Tunnel`] joins two hosts. Its IP packets travel in WireGuard datagrams of an [`Endpoint`], or, where UDP is
//! blocked, on a byte stream that its owner has authenticated. Each tunnel has an IP stack of its own, so a connection
//! belongs to the tunnel that it came through, whatever its packets claim.
//!
//! `gotatun` speaks WireGuard and `smoltcp` speaks TCP. Whichever thread has something to do, a datagram or a write,
//! takes the tunnel's lock and does all of it.

mod budget;
pub mod dns;
mod endpoint;
mod key;
mod packet;
pub mod proxy;
mod stack;
mod stream;
pub mod tls;
mod tunnel;
mod wireguard;

#[cfg(test)]
mod tests;

pub use budget::Budget;
pub use endpoint::Endpoint;
pub use key::{PrivateKey, PublicKey};
pub use packet::{Datagram, MTU};
pub use stream::{Stream, splice, splice_holding};
pub use tunnel::{End, Host, Path, Settings, Tunnel, WireGuard};

/// Metadata of the call `Connect`, by which a client says that it can have two tunnels. Its node sends it `deleteGateway`
/// before it stops. The client then opens the next tunnel, and keeps this one until the call ends.
pub const MOVES: &str = "tunnel-moves";

/// A client without a CA file adds this to its ALPN protocols, to get the control API's certificate from ACME. It is never selected.
pub const ALPN_PUBLIC_CA: &[u8] = b"octelium-public-ca";
