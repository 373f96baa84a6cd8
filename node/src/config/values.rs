//! Single values of settings: how they are written and within what bounds.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use anyhow::{Result, anyhow, bail};
use octelium_api::{amount, duration, name};
use octelium_proxy::inbound::client_address::Networks;
use serde::{Deserialize, Deserializer, de::Error};

use super::{CertificateFiles, Listen};

pub(super) fn is_domain(text: &str) -> bool {
    let label = |label: &str| {
        let bytes = label.as_bytes();
        (1..=63).contains(&bytes.len())
            && bytes.iter().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || *byte == b'-')
            && bytes[0] != b'-'
            && bytes[bytes.len() - 1] != b'-'
    };
    // 253 bytes are a DNS name's limit; a Service's labels come in front.
    text.len() <= 160 && text.split('.').all(label) && text.parse::<IpAddr>().is_err()
}

pub(super) fn parse_listen(text: &str) -> Result<Listen> {
    let (is_tls, rest) = match text.split_once("://") {
        Some(("https", rest)) => (true, rest),
        Some(("http", rest)) => (false, rest),
        _ => bail!("listen: `{text}` must start with https:// or http://"),
    };
    let (rest, options) = rest.split_once('?').map_or((rest, None), |(rest, options)| (rest, Some(options)));
    let (mut is_proxied, mut is_redirected, mut service) = (None, None, None);
    for option in options.into_iter().flat_map(|options| options.split('&')) {
        match option.split_once('=') {
            Some(("proxyProtocol", value @ ("true" | "false"))) if is_proxied.is_none() => {
                is_proxied = Some(value == "true");
            }
            Some(("redirect", value @ ("true" | "false"))) if is_redirected.is_none() => {
                is_redirected = Some(value == "true");
            }
            Some(("service", given)) if service.is_none() => {
                let full = name::canonical_service(given);
                if !name::is_service(given) || name::split_service(&full).1 == name::API_NAMESPACE {
                    bail!("listen: in `{text}`, `service` must name one of your Services, like ai or ai.default");
                }
                service = Some(full.into());
            }
            _ => {
                bail!("listen: `{text}` may end in ?proxyProtocol=true, ?redirect=true or ?service=NAME, joined by &")
            }
        }
    }
    let is_redirected = is_redirected.unwrap_or(false);
    if is_redirected && (is_tls || service.is_some()) {
        bail!("listen: in `{text}`, `redirect` needs http://, and excludes `service`");
    }
    let address = rest.trim_end_matches('/').parse();
    let address =
        address.map_err(|_| anyhow!("listen: `{text}` must end in ADDRESS:PORT, like https://0.0.0.0:443"))?;
    Ok(Listen { address, is_tls, is_proxied: is_proxied.unwrap_or(false), is_redirected, service })
}

/// Whether nobody can listen at both addresses.
pub(super) fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let is_all = |address: SocketAddr, of: SocketAddr| {
        address.ip().is_unspecified() && (address.is_ipv6() || of.is_ipv4()) // IPv6's takes callers over IPv4 as well
    };
    one.port() == other.port()
        && one.port() != 0
        && (one.ip() == other.ip() || is_all(one, other) || is_all(other, one))
}

pub(super) fn parse_networks(name: &str, found: Option<Vec<String>>) -> Result<Networks> {
    Networks::parse(&found.unwrap_or_default()).map_err(|error| anyhow!("{name}: {error}"))
}

pub(super) fn is_host_and_port(text: &str) -> bool {
    let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port != 0);
    text.len() <= 300 && text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && is_port(port))
}

pub(super) fn parse_resolve(text: &str) -> Result<(String, SocketAddr)> {
    let parts =
        text.split_once('=').and_then(|(host, address)| Some((host.to_ascii_lowercase(), address.parse().ok()?)));
    parts.ok_or_else(|| anyhow!("resolve: `{text}` must be HOST=ADDRESS:PORT or HOST:PORT=ADDRESS:PORT"))
}

pub(super) fn parse_certificate(text: &str) -> Result<CertificateFiles> {
    match text.split_once('=') {
        Some((certificate, key)) if !certificate.is_empty() && !key.is_empty() => {
            Ok(CertificateFiles { certificate: certificate.into(), key: key.into() })
        }
        _ => bail!("tlsCertificates: `{text}` must be CHAIN=KEY, like /etc/tls/a.pem=/etc/tls/a.key"),
    }
}

pub(super) fn set_duration(setting: &mut Duration, name: &str, text: Option<String>) -> Result<()> {
    if let Some(text) = text {
        *setting = parse_duration(&text)
            .ok_or_else(|| anyhow!("{name}: `{text}` is not a duration above 0, like 500ms, 10s, 1m30s or 1h"))?;
    }
    Ok(())
}

pub(super) fn set_number(
    setting: &mut usize,
    name: &str,
    found: Option<usize>,
    range: std::ops::RangeInclusive<usize>,
) -> Result<()> {
    match found {
        None => Ok(()),
        Some(found) if range.contains(&found) => {
            *setting = found;
            Ok(())
        }
        Some(found) => bail!("{name}: {found} is not between {} and {}", range.start(), range.end()),
    }
}

pub(super) fn set_u32(
    setting: &mut u32,
    name: &str,
    found: Option<usize>,
    range: std::ops::RangeInclusive<usize>,
) -> Result<()> {
    let mut number = usize::try_from(*setting)?;
    set_number(&mut number, name, found, range)?;
    *setting = u32::try_from(number)?;
    Ok(())
}

/// Reads the duration of a setting: `500ms`, `10s`, `1m30s`, `1h`. It is above 0 and at most a year.
pub fn parse_duration(text: &str) -> Option<Duration> {
    duration::parse(text).filter(|time| !time.is_zero() && *time <= Duration::from_secs(365 * 86_400))
}

/// Deserializes a duration setting into its text. It may also be written as in manifests, like `{minutes: 1}`.
pub(super) fn duration_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a duration like `90s`, `1m30s` or `{seconds: 90}`")]
    enum Spelling {
        Text(String),
        Number(f64),
        Units(BTreeMap<String, u32>),
    }
    Ok(Option::deserialize(deserializer)?.map(|spelling| match spelling {
        Spelling::Text(text) => text,
        // The check rejects it, with the name of the setting.
        Spelling::Number(number) => number.to_string(),
        Spelling::Units(units) => units.iter().map(|(unit, count)| format!("{count}{unit}")).collect(),
    }))
}

/// Reads the size of a setting: `65536`, `256MiB`, `1.5GB`.
pub(super) fn parse_size<T: TryFrom<u64>>(text: &str) -> Result<T> {
    let bytes = text.parse().ok().or_else(|| amount::bytes(text)).and_then(|bytes: u64| bytes.try_into().ok());
    bytes.ok_or_else(|| anyhow!("`{text}` is not a size like 65536, 256MiB or 1.5GB"))
}

/// Deserializes a size setting.
pub(super) fn size<'de, D: Deserializer<'de>, T: TryFrom<u64>>(deserializer: D) -> Result<Option<T>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a size like 65536, 256MiB or 1.5GB")]
    enum Spelling {
        Number(u64),
        Text(String),
    }
    let size = Option::deserialize(deserializer)?.map(|spelling| match spelling {
        Spelling::Number(bytes) => parse_size(&bytes.to_string()),
        Spelling::Text(text) => parse_size(&text),
    });
    size.transpose().map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_takes_each_option_once() {
        let read = |options: &str| parse_listen(&format!("http://127.0.0.1:80?{options}")).map(|one| one.to_string());
        assert_eq!(read("service=ai").unwrap(), "http://127.0.0.1:80?service=ai.default");
        let both = read("service=ai.prod&proxyProtocol=true").unwrap();
        assert_eq!(both, "http://127.0.0.1:80?proxyProtocol=true&service=ai.prod");
        let redirected = read("redirect=true&proxyProtocol=true").unwrap();
        assert_eq!(redirected, "http://127.0.0.1:80?proxyProtocol=true&redirect=true");
        assert!(read("redirect=true&service=ai").is_err() && read("redirect=1").is_err());
        for options in
            ["", "service=", "service=A", "service=a.b.c", "service=ai&service=ml", "service=auth.octelium-api"]
        {
            assert!(read(options).is_err(), "{options}");
        }
    }

    #[test]
    fn durations_have_units_and_may_have_several() {
        for (text, milliseconds) in [("500ms", 500), ("10s", 10_000), ("1m30s", 90_000), ("1h0m1s", 3_601_000)] {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(milliseconds)), "{text}");
        }
        for text in ["", "10", "0s", "1m30", "m", "1.5s", "-1s", "9000h", "99999999999999999999s"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
