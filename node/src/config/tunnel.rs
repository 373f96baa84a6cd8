//! The settings of tunnels.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, anyhow, bail};
use octelium_tunnel::dns;

use super::{Settings, values::set_number};

/// The name servers that are asked one after the other.
const RESOLVERS_MAX: usize = 3;

/// How this node takes tunnels.
#[derive(Debug, Clone)]
pub struct TunnelSettings {
    /// Its UDP port.
    pub listen: TunnelListen,
    /// Where clients reach that. Port 0 stands for the one that is listened at.
    pub address: Option<SocketAddr>,
    /// `None`: the system's.
    pub resolvers: Option<Vec<SocketAddr>>,
    /// `None`: what the memory of this machine or container allows.
    pub buffer_bytes_max: Option<usize>,
}

/// Where WireGuard is received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TunnelListen {
    /// At the address and port of the first https listener, if they are free for UDP.
    LikeHttps,
    /// There, or the node doesn't start.
    At(SocketAddr),
    /// Nowhere.
    Off,
}

pub(super) fn check(settings: &Settings) -> Result<TunnelSettings> {
    let listen = match settings.tunnel_listen.as_deref() {
        None => TunnelListen::LikeHttps,
        // Some readers of YAML turn `off` into `false`.
        Some("off" | "false" | "no" | "none") => TunnelListen::Off,
        Some(text) => TunnelListen::At(
            text.parse()
                .map_err(|_| anyhow!("tunnelListen: `{text}` must be ADDRESS:PORT, like 0.0.0.0:53820, or `off`"))?,
        ),
    };
    let address = settings.tunnel_address.as_deref().map(|text| parse("tunnelAddress", text, 0)).transpose()?;
    if address.is_some() && listen == TunnelListen::Off {
        bail!("tunnelAddress: nothing listens there, since tunnelListen is `off`");
    }
    let resolvers = settings.tunnel_resolvers.as_ref();
    if resolvers.is_some_and(|resolvers| resolvers.len() > RESOLVERS_MAX) {
        bail!("tunnelResolvers: at most {RESOLVERS_MAX} are allowed");
    }
    let resolvers = resolvers.map(|all| all.iter().map(|text| parse("tunnelResolvers", text, dns::PORT)).collect());
    set_number(&mut 0, "tunnelBufferBytesMax", settings.tunnel_buffer_bytes_max, 1 << 20..=1 << 40)?;
    Ok(TunnelSettings {
        listen,
        address,
        resolvers: resolvers.transpose()?,
        buffer_bytes_max: settings.tunnel_buffer_bytes_max,
    })
}

fn parse(name: &str, text: &str, default_port: u16) -> Result<SocketAddr> {
    let address = text.parse().or_else(|_| text.parse::<IpAddr>().map(|ip| SocketAddr::new(ip, default_port)));
    let address = address.ok().filter(|address| !address.ip().is_unspecified());
    address.ok_or_else(|| anyhow!("{name}: `{text}` must be an IP address, with or without a port, like 203.0.113.7"))
}
