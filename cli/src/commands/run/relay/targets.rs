//! What a sandbox can reach: the Service behind each host, without the gateway's own hosts.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use anyhow::{Context, bail};
use hyper::header::HeaderValue;
use octelium_api::{control::TaskEndpoint, origin::Origin};

use super::{PROXY_PORT, address::Host, gateway::Gateway};
use crate::{UsageError, channel, config::Settings, output};

/// Lower ports need a privilege that the sandbox lacks.
const PORT_MIN: u16 = 1024;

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
    /// The Services' hosts below `.localhost`. Programs dial them without the proxy, since `NO_PROXY` has `localhost`.
    pub local_names: Vec<String>,
    /// The ports of those hosts.
    pub local_ports: Vec<u16>,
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
                if let Some(port @ PORT_MIN..) = public.port.filter(|_| public.host.ends_with(".localhost")) {
                    targets.local_names.push(public.host.to_string());
                    targets.local_ports.push(port);
                }
            }
        }
        Ok(targets)
    }

    fn add_port(&mut self, target: Target) -> anyhow::Result<()> {
        let port = u16::try_from(usize::from(PROXY_PORT) + 1 + self.ports.len())?;
        self.ports.insert(target.service.clone(), port);

        let host = Host::new("127.0.0.1", Some(port));
        let inner_origin = Some(format!("http://{}", host.as_str()));
        self.claim(host, Target { inner_origin, ..target })
    }

    fn claim(&mut self, host: Host, target: Target) -> anyhow::Result<()> {
        if let Some(other) = self.get(&host).filter(|other| other.service != target.service) {
            bail!(UsageError(format!(
                "the Services {} and {} both serve {}; name only one of them with --service",
                other.service,
                target.service,
                host.as_str()
            )));
        }
        self.by_host.entry(host).or_insert(target);
        Ok(())
    }

    pub fn get(&self, host: &Host) -> Option<&Target> {
        self.by_host.get(host)
    }
}
