//! The settings of where a node listens, and under which name.

use std::net::SocketAddr;

use anyhow::{Result, anyhow, bail};

use super::{
    CertificateFiles, Listen, Settings,
    values::{overlap, parse_certificate, parse_listen},
};

pub(super) fn addresses(settings: &Settings) -> Result<Vec<Listen>> {
    let listen = settings.listen.clone().unwrap_or_else(|| vec!["https://0.0.0.0:443".into()]);
    let listen = listen.iter().map(|text| parse_listen(text)).collect::<Result<Vec<_>>>()?;
    if listen.is_empty() {
        bail!("listen: at least one address is needed");
    }
    if let Some(twice) = listen.iter().enumerate().find_map(|(at, one)| {
        let mut earlier = listen[..at].iter();
        earlier.any(|other| other.address == one.address && one.address.port() != 0).then_some(one.address)
    }) {
        bail!("listen: `{twice}` is there twice");
    }
    Ok(listen)
}

pub(super) fn public_url(settings: &Settings, domain: &str) -> Result<String> {
    let public_url = settings.public_url.clone().unwrap_or_else(|| format!("https://{domain}"));
    let parsed =
        url::Url::parse(&public_url).map_err(|error| anyhow!("publicUrl: `{public_url}` is not a URL: {error}"))?;
    if !parsed.username().is_empty() || parsed.password().is_some() {
        bail!("publicUrl: it contains a user or a password; it must be http(s)://HOST[:PORT] and nothing else");
    }
    let has_more = parsed.path() != "/" || parsed.query().is_some() || parsed.fragment().is_some();
    if !matches!(parsed.scheme(), "http" | "https") || has_more {
        bail!("publicUrl: `{public_url}` must be http(s)://HOST[:PORT] and nothing else");
    }
    Ok(public_url.trim_end_matches('/').to_owned())
}

pub(super) fn certificates(settings: &Settings) -> Result<Vec<CertificateFiles>> {
    let mut certificates = match (settings.tls_certificate.clone(), settings.tls_key.clone()) {
        (None, None) => Vec::new(),
        (Some(certificate), Some(key)) => vec![CertificateFiles { certificate, key }],
        _ => bail!("tlsCertificate and tlsKey must be set together"),
    };
    for pair in settings.tls_certificates.iter().flatten() {
        certificates.push(parse_certificate(pair)?);
    }
    Ok(certificates)
}

pub(super) fn metrics(settings: &Settings, listen: &[Listen]) -> Result<Option<SocketAddr>> {
    let metrics_listen = settings.metrics_listen.as_ref().map(|text| {
        text.parse().map_err(|_| anyhow!("metricsListen: `{text}` must be ADDRESS:PORT, like 127.0.0.1:9464"))
    });
    let metrics_listen = metrics_listen.transpose()?;
    if let Some(taken) = metrics_listen.filter(|address| listen.iter().any(|listen| overlap(listen.address, *address)))
    {
        bail!("metricsListen: `{taken}` is taken by `listen`: choose another port");
    }
    Ok(metrics_listen)
}
