//! The settings for outgoing connections.

use std::{collections::HashMap, sync::Arc};

use anyhow::{Result, bail};
use octelium_proxy::upstream::forward::egress::Egress;
use octelium_tunnel::proxy::{Proxy, variable};

use super::{Settings, values::parse_resolve};

pub(super) fn check(settings: &Settings) -> Result<Egress> {
    let mut resolve = HashMap::<_, Vec<_>>::new();
    for rule in settings.resolve.iter().flatten() {
        let (host, address) = parse_resolve(rule)?;
        resolve.entry(host).or_default().push(address);
    }
    let proxy = match settings.forward_proxy.as_ref().map(|url| url.0.trim()) {
        None if settings.no_proxy.is_some() => bail!("noProxy: has no effect without forwardProxy"),
        None | Some("" | "off") => None,
        Some(url) => Some(Arc::new(Proxy::named(url, "forwardProxy")?)),
    };
    let no_proxy = settings.no_proxy.as_ref().map(|hosts| hosts.join(",")).or_else(|| variable("NO_PROXY"));
    Ok(Egress { resolve: Arc::new(resolve), proxy, no_proxy: no_proxy.unwrap_or_default().into() })
}

/// The variable alone changes nothing, since a node that has it may have upstreams that its proxy can't reach.
pub(super) fn warning(settings: &Settings) -> Option<&'static str> {
    (settings.forward_proxy.is_none() && variable("HTTPS_PROXY").is_some()).then_some(
        "HTTPS_PROXY applies only to OTLP; for upstreams, identity providers and ACME, set forwardProxy to its URL, or to `off`",
    )
}
