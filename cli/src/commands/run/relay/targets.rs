//! What a sandbox can reach: the Service behind each host, without the gateway's own hosts and paths.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use anyhow::{Context, bail};
use hyper::header::HeaderValue;
use octelium_api::{
    control::TaskEndpoint,
    origin::{self, Origin},
};
use percent_encoding::percent_decode_str;

use super::{PROXY_PORT, gateway::Gateway};
use crate::{UsageError, channel, config::Settings, output};

const NAME_BYTES_MAX: usize = 253;

/// A name or address in lower case, with its port unless that is HTTP's or HTTPS's.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Host(String);

impl Host {
    /// Reads `host[:port]`.
    pub fn parse(authority: &str) -> Option<Self> {
        let (name, port) = origin::split_port(authority)?;
        let name = name.strip_suffix('.').unwrap_or(name);
        (name.len() <= NAME_BYTES_MAX && origin::is_host(name)).then(|| Self::new(name, port))
    }

    fn new(name: &str, port: Option<u16>) -> Self {
        let name = name.to_ascii_lowercase();
        Self(match port {
            None | Some(80 | 443) => name,
            Some(port) => format!("{name}:{port}"),
        })
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn without_port(&self) -> &str {
        origin::split_port(&self.0).map_or(self.as_str(), |(name, _)| name)
    }
}

/// Where the requests for one host go.
#[derive(Clone)]
pub struct Target {
    service: String,
    pub gateway: Arc<Gateway>,
    pub has_models: bool,
    /// The host, if the Service has it in `egress`.
    pub egress: Option<HeaderValue>,
    /// The origin at which the command calls a Service without `egress`.
    pub inner_origin: Option<String>,
}

#[derive(Default)]
pub struct Targets {
    by_host: HashMap<Host, Target>,
    /// The loopback port of each Service without `egress`.
    pub ports: BTreeMap<String, u16>,
}

impl Targets {
    pub fn new(endpoints: &[TaskEndpoint], settings: &Settings) -> anyhow::Result<Self> {
        let tls = channel::for_services(settings)?;
        let is_built_in = |name: &str| name == settings.domain || name == settings.host();

        let mut targets = Self::default();
        for endpoint in endpoints {
            let service = &endpoint.service;
            let invalid = || format!("the Service {service} has an invalid host");
            let public = Origin::parse(&endpoint.origin).with_context(invalid)?;
            if is_built_in(&public.host) {
                output::warning(&format!(
                    "the sandbox can't reach the Service {service}, which shares its host with the log-in; give it a host name"
                ));
                continue;
            }

            let target = Target {
                service: service.clone(),
                gateway: Arc::new(Gateway::new(service, &public, settings, &tls)?),
                has_models: !endpoint.protocols.is_empty(),
                egress: None,
                inner_origin: None,
            };
            for listed in &endpoint.egress {
                let host = Host::parse(listed).with_context(invalid)?;
                if !is_built_in(host.without_port()) {
                    targets.claim(host, Target { egress: Some(listed.parse()?), ..target.clone() })?;
                }
            }
            if endpoint.egress.is_empty() {
                targets.add_port(target.clone())?;
                let inner_origin = Some(endpoint.origin.clone());
                targets.claim(Host::new(&public.host, public.port), Target { inner_origin, ..target })?;
            }
        }
        Ok(targets)
    }

    fn add_port(&mut self, target: Target) -> anyhow::Result<()> {
        let port = u16::try_from(usize::from(PROXY_PORT) + 1 + self.ports.len())?;
        self.ports.insert(target.service.clone(), port);

        let host = Host::new("127.0.0.1", Some(port));
        let inner_origin = Some(format!("http://{}", host.0));
        self.claim(host, Target { inner_origin, ..target })
    }

    fn claim(&mut self, host: Host, target: Target) -> anyhow::Result<()> {
        if let Some(other) = self.get(&host).filter(|other| other.service != target.service) {
            bail!(UsageError(format!(
                "the Services {} and {} both serve {}; name only one of them with --service",
                other.service, target.service, host.0
            )));
        }
        self.by_host.entry(host).or_insert(target);
        Ok(())
    }

    pub fn get(&self, host: &Host) -> Option<&Target> {
        self.by_host.get(host)
    }
}

/// Whether the gateway might read a path as one below `/.octelium`, where it logs browsers in at every Service.
pub fn is_reserved(path: &str) -> bool {
    let mut has_dots = false;
    for (index, name) in segments(path).iter().enumerate() {
        if name == ".octelium" && (index == 0 || has_dots) {
            return true;
        }
        // After an empty or a dot segment, any other may turn out to be the first.
        has_dots |= name.is_empty();
    }
    false
}

/// Whether the gateway, or a provider behind an egress Service, might answer a path with a token for voice.
pub fn is_for_secret(path: &str) -> bool {
    let mut rest = segments(path).into_iter().skip_while(|name| !name.eq_ignore_ascii_case("realtime"));
    rest.any(|name| name.eq_ignore_ascii_case("client_secrets"))
}

/// As the most lenient server reads them.
fn segments(path: &str) -> Vec<String> {
    let once = percent_decode_str(path).decode_utf8_lossy();
    let twice = percent_decode_str(&once).decode_utf8_lossy();
    let name = |segment: &str| segment.split(';').next().unwrap_or_default().trim_end_matches(['.', ' ']).to_owned();
    twice.split(['/', '\\']).skip(1).map(name).collect()
}
