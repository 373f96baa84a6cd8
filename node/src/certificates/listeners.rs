//! The certificates at the ports of Gateways. A Secret is opened when a handshake first needs it, and again after it has changed.

use std::{
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use moka::{policy::EvictionPolicy, sync::Cache};
use octelium_actors::router::Routes;
use octelium_consensus::Stored;
use rustls::{
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

use super::{
    Certificates,
    certificate::{Certificate, now},
    secrets::open_stored,
};

/// The most Secrets that are kept open.
const OPENED_MAX: u64 = 16_384;
/// A key that no handshake needs is forgotten after this time. Its Secret may be gone.
const OPENED_IDLE: Duration = Duration::from_secs(60 * 60);

/// What all ports of a node share.
pub struct ListenerCertificates {
    /// The node's own, for listeners that name none.
    own: Arc<Certificates>,
    /// By the names of their Secrets.
    opened: Cache<Arc<str>, Opened>,
}

#[derive(Clone)]
struct Opened {
    /// The version of the Secret. It keeps the address from being used again.
    of: Weak<Stored>,
    /// `None` if that version is broken.
    certificate: Option<Arc<Certificate>>,
}

impl ListenerCertificates {
    pub fn new(own: Arc<Certificates>) -> Self {
        let builder = Cache::builder().max_capacity(OPENED_MAX).eviction_policy(EvictionPolicy::lru());
        Self { own, opened: builder.time_to_idle(OPENED_IDLE).build() }
    }

    /// Chooses among the listeners that this port has at the time of a handshake.
    pub fn resolver(self: &Arc<Self>, local_port: u16) -> Arc<dyn ResolvesServerCert> {
        Arc::new(Resolver { all: self.clone(), local_port })
    }

    fn open(&self, routes: &Routes, secret: &Arc<str>) -> Option<Arc<Certificate>> {
        let stored = routes.secrets.get(secret)?;
        if let Some(opened) = self.opened.get(secret).filter(|opened| opened.of.as_ptr() == Arc::as_ptr(stored)) {
            return opened.certificate;
        }
        let certificate = open_stored(&self.own.control, stored).inspect_err(|error| {
            tracing::error!(secret = &**secret, reason = format!("{error:#}"), "a Gateway's certificate can't be used");
        });
        let certificate = certificate.ok().map(Arc::new);
        self.opened.insert(secret.clone(), Opened { of: Arc::downgrade(stored), certificate: certificate.clone() });
        certificate
    }

    /// The operator's certificate for the host, or else what callers without a name get. None is signed for the host, or strangers
    /// could cause that work with names that they make up.
    fn fallback(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        let configured = &self.own.configured;
        let without_name = || configured.without_name().or_else(|| self.own.leaf(configured.domain()));
        configured.of(host, || false).or_else(without_name)
    }
}

struct Resolver {
    all: Arc<ListenerCertificates>,
    local_port: u16,
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").field("local_port", &self.local_port).finish_non_exhaustive()
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello.server_name().unwrap_or_default().to_ascii_lowercase();
        let routes = self.all.own.routes.load();
        let listener = routes.ports.get(self.local_port)?.listener(&host)?;
        if listener.certificates.is_empty() {
            return self.all.fallback(&host);
        }
        let usable = listener.certificates.iter().filter_map(|secret| self.all.open(&routes, secret));
        let usable = usable.filter(|one| one.key.key.choose_scheme(hello.signature_schemes()).is_some());
        let (now, mut misfits) = (now(), Vec::new());
        for one in usable {
            if one.is_for(&host) && one.is_valid(now) {
                return Some(one.key.clone());
            }
            misfits.push(one);
        }
        // A caller may accept one anyway, or else can tell its user what is wrong.
        misfits.iter().min_by_key(|one| !one.is_for(&host)).map(|one| one.key.clone())
    }
}
