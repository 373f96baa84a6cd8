//! Judges the listeners of a Gateway and of its ListenerSets, and writes those that can serve.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::types::{Gateway, Listener};
use crate::{
    Key, Kind,
    context::{Context, is_hostname},
    draft::{self, set},
    names,
    object::{items, known, text},
    ports::{Local, NAMESPACE_MAX, TOTAL_MAX},
    status::Problem,
};

/// What one Service of the gateway may have.
const PORTS_MAX: usize = 64;
const LISTENERS_MAX: usize = 4096;
/// Of certificates, keys and authorities. With the listeners' names, that stays below the 12 MiB that the gateway stores for one
/// object. Another namespace than the Gateway's gets half of it.
const TLS_BYTES_MAX: usize = 8 << 20;

/// What was made of a listener.
pub(super) struct Judged<'w> {
    pub owner: &'w Key,
    pub listener: &'w Listener,
    /// Whether `refusal` is a conflict with another listener.
    pub is_conflicted: bool,
    /// Why it isn't accepted.
    pub refusal: Option<Problem>,
    /// The first of its references that doesn't resolve.
    pub unresolved: Option<Problem>,
    /// Whether it serves.
    pub is_valid: bool,
}

/// The listeners of one Gateway so far.
pub(super) struct Listeners<'c, 'w> {
    cx: &'c Context<'w>,
    key: &'w Key,
    gateway: &'w Gateway,
    /// The ports that some listener has claimed.
    pub ports: Local,
    is_tls: BTreeMap<u16, bool>,
    /// By port and host name: the listener in `spec.listeners`, and whether it serves.
    claims: BTreeMap<(u16, &'w str), (Value, bool)>,
    secrets: BTreeMap<String, Value>,
    /// By namespace: what counts for [`TLS_BYTES_MAX`].
    tls_bytes: BTreeMap<&'w str, usize>,
}

impl<'c, 'w> Listeners<'c, 'w> {
    pub(super) fn new(cx: &'c Context<'w>, key: &'w Key, gateway: &'w Gateway) -> Self {
        let (ports, is_tls, claims, secrets, tls_bytes) = Default::default();
        Self { cx, key, gateway, ports, is_tls, claims, secrets, tls_bytes }
    }

    /// Adds all listeners of one object. Those of earlier objects win a conflict; within an object, none does.
    pub(super) fn add(&mut self, owner: &'w Key, listeners: &'w [Listener]) -> Vec<Judged<'w>> {
        let conflicts: Vec<_> = listeners.iter().map(|listener| self.conflict(listener, listeners)).collect();
        let judge = |(listener, conflict): (&'w Listener, Option<Problem>)| {
            let unresolved = listener
                .invalid_kind()
                .map(|kind| Problem::new("InvalidRouteKinds", format!("it can't take routes of the kind `{kind}`")));
            let is_conflicted = conflict.is_some();
            let mut judged = Judged { owner, listener, is_conflicted, refusal: conflict, unresolved, is_valid: false };
            if !is_conflicted {
                judged.refusal = self.claim(&mut judged).err();
            }
            judged
        };
        listeners.iter().zip(conflicts).map(judge).collect()
    }

    fn conflict(&self, listener: &Listener, siblings: &[Listener]) -> Option<Problem> {
        let Listener { port, hostname, protocol, .. } = listener;
        let rivals = || {
            let others = siblings.iter().filter(|other| !std::ptr::eq(*other, listener) && other.port == *port);
            others.filter(|other| other.is_served() && listener.is_served())
        };
        let has_other_protocol = |is_tls: &bool| !listener.is_served() || *is_tls != listener.is_tls();
        if protocol == "UDP" {
            None
        } else if self.is_tls.get(port).is_some_and(has_other_protocol)
            || rivals().any(|other| other.protocol != *protocol)
        {
            Some(Problem::new("ProtocolConflict", format!("another listener has port {port} with another protocol")))
        } else if self.claims.contains_key(&(*port, hostname.as_str()))
            || rivals().any(|other| other.hostname == *hostname)
        {
            Some(Problem::new("HostnameConflict", format!("another listener has port {port} with the same host name")))
        } else {
            None
        }
    }

    /// Takes the listener's port and host name, even if it then can't serve: its requests must not go to another listener.
    fn claim(&mut self, judged: &mut Judged<'w>) -> Result<(), Problem> {
        let (owner, listener) = (judged.owner, judged.listener);
        if !listener.is_served() {
            let message = format!("the protocol `{}` isn't supported; HTTP and HTTPS are", listener.protocol);
            return Err(Problem::new("UnsupportedProtocol", message));
        }
        self.check_hostname(owner, &listener.hostname).map_err(Problem::unsupported)?;
        if self.claims.len() >= LISTENERS_MAX {
            return Err(Problem::new("TooManyListeners", format!("a Gateway has at most {LISTENERS_MAX} listeners")));
        }
        let port = listener.port;
        let has_room = port != 0 && (self.ports.len() < PORTS_MAX || self.ports.contains_key(&port));
        let Some(local_port) = has_room.then(|| self.cx.local_port(port)).flatten() else {
            let message = format!(
                "port {port} can't be opened; a Gateway has at most {PORTS_MAX} ports, a namespace {NAMESPACE_MAX}, and all \
                 together {TOTAL_MAX}"
            );
            return Err(Problem::new("PortUnavailable", message));
        };
        let mut written = json!({"port": port, "localPort": local_port});
        set(&mut written, "hostname", listener.hostname.as_str());
        set(&mut written, "isTLS", listener.is_tls());
        let mut result = known(&listener.unknown).map_err(Problem::unsupported);
        if listener.is_tls() {
            result = self.validate_clients(judged, &mut written).and(result).and_then(|()| check_tls(listener));
            let bytes = items(&written["clientValidation"]["trustedCAs"]).iter().map(|pem| text(pem).len()).sum();
            self.spend(owner, bytes).map_err(|why| Problem::new("TooManyListeners", why))?;
        }
        judged.is_valid = result.is_ok() && (!listener.is_tls() || self.add_certificates(judged, &mut written));
        // No route names a listener with that ending.
        written["name"] = (listener.stored_name(owner) + if judged.is_valid { "" } else { " (invalid)" }).into();
        self.ports.insert(port, local_port);
        self.is_tls.insert(port, listener.is_tls());
        self.claims.insert((port, &listener.hostname), (written, judged.is_valid));
        result
    }

    fn spend(&mut self, owner: &'w Key, bytes: usize) -> Result<(), String> {
        let share = if owner.namespace == self.key.namespace { TLS_BYTES_MAX } else { TLS_BYTES_MAX / 2 };
        let total: usize = self.tls_bytes.values().sum();
        let own = self.tls_bytes.entry(&*owner.namespace).or_default();
        if total + bytes > TLS_BYTES_MAX || *own + bytes > share {
            return Err(format!(
                "a Gateway holds at most {} MiB of certificates, and half of that for another namespace",
                TLS_BYTES_MAX >> 20
            ));
        }
        *own += bytes;
        Ok(())
    }

    fn check_hostname(&self, owner: &Key, hostname: &str) -> Result<(), String> {
        if hostname.is_empty() {
            return Ok(());
        }
        // A Gateway outside teams may listen for a team's hosts, which only that team's routes then serve.
        let checked = [self.key, owner]
            .into_iter()
            .filter(|key| self.cx.team(&key.namespace).is_some() || key.namespace != self.key.namespace);
        let mut refusals = checked.filter_map(|key| self.cx.host_refusal(&key.namespace, hostname));
        match refusals.next() {
            Some(why) => Err(why),
            None if is_hostname(hostname) => Ok(()),
            None => Err(format!("`{hostname}` isn't a host name")),
        }
    }

    fn validate_clients(&self, judged: &mut Judged<'w>, written: &mut Value) -> Result<(), Problem> {
        let Some(validation) = self.gateway.tls.validation(judged.listener.port) else { return Ok(()) };
        let mut trusted = Vec::new();
        for reference in &validation.ca_certificate_refs {
            let key = reference.resolve(self.cx, self.key, Kind::ConfigMap, "InvalidCACertificateKind");
            match key.and_then(|key| {
                let pem = self.cx.authorities(&key.namespace, &key.name);
                pem.map_err(|why| Problem::new("InvalidCACertificateRef", why))
            }) {
                Ok(pem) => trusted.push(pem),
                Err(problem) => _ = judged.unresolved.get_or_insert(problem),
            }
        }
        if trusted.is_empty() {
            return Err(Problem::new("NoValidCACertificate", "no authority is left to check callers' certificates"));
        }
        written["clientValidation"] = json!({"trustedCAs": trusted});
        set(&mut written["clientValidation"], "isOptional", validation.is_optional());
        Ok(())
    }

    /// Says whether all of them resolve.
    fn add_certificates(&mut self, judged: &mut Judged<'w>, written: &mut Value) -> bool {
        let invalid = |why: String| Problem::new("InvalidCertificateRef", why);
        let mut secrets = Vec::new();
        let mut problem = None;
        for reference in &judged.listener.tls.certificate_refs {
            let key = reference.resolve(self.cx, judged.owner, Kind::Secret, "InvalidCertificateRef");
            match key.and_then(|key| Ok((self.cx.key_pair(&key.namespace, &key.name).map_err(invalid)?, key))) {
                Ok((pair, key)) => secrets.push((names::secret(self.key, &key.label()), pair)),
                Err(found) => _ = problem.get_or_insert(found),
            }
        }
        if problem.is_some() || secrets.is_empty() {
            judged.unresolved = problem.or_else(|| Some(invalid("it has no `tls.certificateRefs`".to_owned())));
            return false;
        }
        let mut bytes = 0;
        for (name, pair) in &secrets {
            bytes += name.len() + if self.secrets.contains_key(name) { 0 } else { pair.bytes() };
        }
        if let Err(why) = self.spend(judged.owner, bytes) {
            judged.unresolved = Some(invalid(why));
            return false;
        }
        let mut seen = BTreeSet::new();
        for (name, pair) in secrets {
            if seen.insert(name.clone()) {
                draft::push(&mut written["certificates"], name.as_str().into());
                self.secrets.entry(name).or_insert_with_key(|name| pair.manifest(name));
            }
        }
        true
    }

    /// The ports and host names of the TLS listeners that serve a name that another one of their port stands for too.
    pub(super) fn overlapping(&self) -> BTreeSet<(u16, &'w str)> {
        let mut found = BTreeSet::new();
        let serving = self.claims.iter().filter(|((port, _), (_, is_valid))| *is_valid && self.is_tls[port]);
        let serving: BTreeSet<(u16, &'w str)> = serving.map(|(claim, _)| *claim).collect();
        let by_ending: BTreeMap<_, _> =
            serving.iter().map(|&(port, name)| ((port, name.trim_start_matches('*')), name)).collect();
        for &(port, name) in &serving {
            let endings = name.match_indices('.').map(|(place, _)| &name[place..]).chain([""]);
            for &wider in endings.filter_map(|ending| by_ending.get(&(port, ending))).filter(|wider| **wider != name) {
                found.extend([(port, name), (port, wider)]);
            }
        }
        found
    }

    /// The Secrets and the Service. A port at which no listener serves stays shut.
    pub(super) fn into_resources(self) -> Vec<Value> {
        let serving = self.claims.iter().filter(|(_, (_, is_valid))| *is_valid);
        let open: BTreeSet<u16> = serving.map(|((port, _), _)| *port).collect();
        let claims = self.claims.into_iter().filter(|((port, _), _)| open.contains(port));
        let written: Vec<_> = claims.map(|(_, (written, _))| written).collect();
        let name = names::service(self.cx, self.key, "");
        let service = (!written.is_empty()).then(|| draft::listeners(&name, written));
        self.secrets.into_values().chain(service).collect()
    }
}

fn check_tls(listener: &Listener) -> Result<(), Problem> {
    match listener.tls.mode.as_deref() {
        None | Some("Terminate") => known(&listener.tls.options).map_err(|why| format!("`tls.options`: {why}")),
        Some(mode) => Err(format!("`tls.mode: {mode}` isn't supported")),
    }
    .map_err(Problem::unsupported)
}
