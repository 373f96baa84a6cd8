//! The addresses inside tunnels. They lie in the range that RFC 6598 keeps off the Internet and out of private networks.

use std::net::Ipv4Addr;

/// A range of addresses: the first one, and the length of the prefix.
pub type Range = (Ipv4Addr, u8);

/// The gateway and the Services: what a client routes into its tunnel.
pub const SERVICES: Range = (Ipv4Addr::new(100, 64, 0, 0), 11);
/// Clients.
pub const CLIENTS: Range = (Ipv4Addr::new(100, 96, 0, 0), 11);
/// The name server, and the address from which a gateway connects to what a client serves.
pub const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 1);

/// The addresses that the Service of this name (`service.namespace`) may have, the preferred one first.
pub fn service_addresses(name: &str) -> impl Iterator<Item = Ipv4Addr> {
    addresses(SERVICES, name)
}

/// The same for the client of the Session with this uid.
pub fn client_addresses(uid: &str) -> impl Iterator<Item = Ipv4Addr> {
    addresses(CLIENTS, uid)
}

/// All usable addresses of a range, from the one that `name` hashes to. The hash is FNV-1a and must stay: nodes of
/// different versions have to agree.
fn addresses((first, prefix): Range, name: &str) -> impl Iterator<Item = Ipv4Addr> + use<> {
    let hash = name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    let size = 1 << (32 - prefix);
    let all = (0..size).map(move |step| Ipv4Addr::from_bits(first.to_bits() + hash.wrapping_add(step) % size));
    // Some systems take an address that ends in 0 or 255 for a network or a broadcast.
    all.filter(|address| *address != GATEWAY && !matches!(address.octets()[3], 0 | 255))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_keeps_its_address_in_every_version() {
        // FNV-1a of "a" is 0xe40c292c.
        let first: Vec<_> = service_addresses("a").take(2).map(|address| address.to_string()).collect();
        assert_eq!(first, ["100.76.41.44", "100.76.41.45"]);
        assert_eq!(client_addresses("a").next(), Some(Ipv4Addr::new(100, 108, 41, 44)));
    }
}
