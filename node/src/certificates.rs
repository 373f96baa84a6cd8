//! The cluster's certificate authority and the certificates that listeners show.
//!
//! The authority's key is sealed and replicated; certificates are made from it when a name is first asked for, and anew at
//! half of their life. Certificates of the operator's own, and then those from ACME, take precedence for the names that they cover.

pub mod acme;
pub mod authority;
mod certificate;
pub mod client;
pub mod configured;
mod index;
pub mod lint;
pub mod list;
pub mod listeners;
pub(crate) mod pem;
pub mod secrets;

use std::{ops::Range, path::PathBuf, sync::Arc};

use anyhow::{Context, Result};
use arc_swap::ArcSwap;
use moka::{policy::EvictionPolicy, sync::Cache};
use octelium_actors::{router::Routes, view::View};
use octelium_consensus::{State, spawn::spawn_blocking};
use octelium_control::{Control, callers_ca};
use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::Mutex;
use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose};
use rustls::{
    pki_types::PrivateKeyDer,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

use self::{authority::Signer, configured::ConfiguredCertificates};
use crate::data_dir::write;

const DAY_SECONDS: i64 = 24 * 60 * 60;
const LEAF_DAYS: i64 = 30;
/// Certificates kept at most: one for each Namespace, and one for each of the Services' `hostnames`.
const LEAVES_MAX: u64 = 65_536;

/// Whether `host` is that of the control API.
pub fn is_api_host(host: &str, domain: &str) -> bool {
    host.strip_prefix("octelium-api.").is_some_and(|rest| rest == domain)
}

/// Whether `host` is a name of the cluster or of a Service.
pub fn is_served(host: &str, routes: &Routes) -> bool {
    host == &*routes.domain || is_api_host(host, &routes.domain) || routes.route(host).is_some()
}

pub(crate) fn name(common: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common);
    name
}

pub(crate) fn now_unix() -> i64 {
    certificate::now().unix_timestamp()
}

fn date(unix: i64) -> time::OffsetDateTime {
    time::OffsetDateTime::from_unix_timestamp(unix).unwrap_or_else(|_| certificate::now())
}

/// Ends `days` after `from_unix`. It begins long ago, so that one made by a clock that is ahead is valid at once.
pub(crate) fn valid_until(params: &mut CertificateParams, from_unix: i64, days: i64) {
    params.not_before = rcgen::date_time_ymd(2000, 1, 1);
    params.not_after = date(from_unix + days * DAY_SECONDS);
}

/// Makes and finds certificates.
pub struct Certificates {
    signing: ArcSwap<Signing>,
    /// The sealed keys that `signing` was made from.
    sources: Mutex<Vec<Arc<[u8]>>>,
    ca_file: PathBuf,
    routes: Arc<View<Routes>>,
    configured: Arc<ConfiguredCertificates>,
    control: Control,
}

struct Signing {
    /// The oldest first.
    signers: Vec<Signer>,
    leaves: Cache<String, Leaf>,
}

impl Signing {
    fn new(signers: Vec<Signer>) -> Self {
        Self {
            signers,
            leaves: Cache::builder().max_capacity(LEAVES_MAX).eviction_policy(EvictionPolicy::lru()).build(),
        }
    }
}

fn sources(state: &State) -> impl Iterator<Item = &Arc<[u8]>> {
    state.keys_with(callers_ca::PREFIX).map(|(_, sealed)| sealed)
}

#[derive(Clone)]
struct Leaf {
    key: Arc<CertifiedKey>,
    /// While the wall clock is in this span of Unix time, it needn't be made anew.
    fresh: Range<i64>,
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certificates").finish_non_exhaustive()
    }
}

impl Certificates {
    /// From the authority in the state, whose certificate is written to `ca_file`.
    ///
    /// # Errors
    /// As those of [`Self::reload`].
    pub fn open(
        ca_file: PathBuf,
        configured: Arc<ConfiguredCertificates>,
        routes: Arc<View<Routes>>,
        control: Control,
    ) -> Result<Self> {
        let signing = ArcSwap::from_pointee(Signing::new(Vec::new()));
        let this = Self { signing, sources: Mutex::default(), ca_file, routes, configured, control };
        this.reload().map(|()| this)
    }

    /// Takes the authority that the state has now, if that is another one. It blocks.
    ///
    /// # Errors
    /// If the authority can't be read, or its file can't be written.
    pub fn reload(&self) -> Result<()> {
        let mut known = self.sources.lock();
        let state = self.control.watch().borrow().clone();
        if sources(&state).eq(known.iter()) {
            return Ok(());
        }
        let signers = authority::signers(&self.control.callers_authorities(&state))?;
        self.signing.store(Arc::new(Signing::new(signers)));
        let certificate =
            self.control.open_key_in(&state, callers_ca::CERTIFICATE).context("the cluster's CA can't be opened")?;
        write(&self.ca_file, &certificate, 0o644)?;
        *known = sources(&state).cloned().collect();
        Ok(())
    }

    /// Reloads whenever a rotation or a restore changes the authority.
    pub async fn follow(self: Arc<Self>) {
        let (mut feed, mut seen) = (self.control.watch(), Vec::<Arc<[u8]>>::new());
        loop {
            let changed = feed.wait_for(|state| sources(state).ne(seen.iter()));
            let Ok(present) = changed.await.map(|state| sources(&state).cloned().collect::<Vec<_>>()) else { return };
            seen = present;
            let this = self.clone();
            if let Ok(Err(error)) = spawn_blocking(move || this.reload()).await {
                tracing::error!(error = %format!("{error:#}"), "the cluster's new CA can't be used");
            }
        }
    }

    /// The settings for a handshake that answers an open challenge of ACME.
    pub fn challenge(&self, host: &str) -> Option<Arc<rustls::ServerConfig>> {
        acme::challenge::tls(&self.control, host)
    }

    fn leaf(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        let routes = self.routes.load();
        let domain = &routes.domain;
        // Certificates are signed only for names of Services, so that strangers can't cause any work by made-up names.
        if !is_served(host, &routes) {
            return None;
        }
        // The neighbours of a name outside the domain aren't ours, so it gets no wildcard.
        let is_wildcard = octelium_api::name::is_within(host, domain);
        let parent = if host == &**domain || !is_wildcard { host } else { host.split_once('.')?.1 };
        let signing = self.signing.load();
        if let Some(leaf) = signing.leaves.get(parent).filter(|leaf| leaf.fresh.contains(&now_unix())) {
            return Some(leaf.key);
        }
        match self.sign(&signing.signers, parent, is_wildcard) {
            Ok(leaf) => {
                if self.configured.has_own() {
                    tracing::warn!("no valid certificate covers {host}: callers get one from the cluster's own CA");
                }
                signing.leaves.insert(parent.to_owned(), leaf.clone());
                Some(leaf.key)
            }
            Err(error) => {
                tracing::error!(%error, parent, "a certificate can't be made");
                None
            }
        }
    }

    /// For `parent`, and if `is_wildcard` for all names one label below it.
    fn sign(&self, signers: &[Signer], parent: &str, is_wildcard: bool) -> Result<Leaf> {
        let key = KeyPair::generate()?;
        let names: Vec<_> = [parent.to_owned()].into_iter().chain(is_wildcard.then(|| format!("*.{parent}"))).collect();
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = name(parent);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        // Callers accept it whether this node's clock is right or the cluster's counted time is.
        let (now, (earliest, latest)) = (now_unix(), self.control.time_span_unix());
        params.not_before = date(earliest - 60 * 60);
        params.not_after = date(latest + LEAF_DAYS * DAY_SECONDS);
        let signer = signers.iter().find(|signer| now < signer.until_unix).context("the cluster has no CA")?;
        let leaf = params.signed_by(&key, &signer.issuer)?;
        let key = PrivateKeyDer::try_from(key.serialize_der()).map_err(anyhow::Error::msg)?;
        let signing = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key)?;
        let key = Arc::new(CertifiedKey::new([std::slice::from_ref(leaf.der()), &signer.chain].concat(), signing));
        Ok(Leaf { key, fresh: now - 60..signer.until_unix.min(now + LEAF_DAYS * DAY_SECONDS / 2) })
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        Occupancy::new(
            "issued_certificates",
            WhenFull::Evict,
            self.signing.load().leaves.entry_count() as usize,
            LEAVES_MAX as usize,
        )
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // A client that connects by address sends no name. Health checks of load balancers do that.
        let Some(host) = hello.server_name() else {
            return self.configured.without_name().or_else(|| self.leaf(self.configured.domain()));
        };
        let host = host.to_ascii_lowercase();
        if is_api_host(&host, self.configured.domain())
            && hello.alpn().is_some_and(|mut offered| offered.any(|one| one == octelium_tunnel::ALPN_PUBLIC_CA))
            && let Some(key) = self.configured.public(&host)
        {
            return Some(key);
        }
        self.configured.of(&host, || self.routes.load().route(&host).is_some()).or_else(|| self.leaf(&host))
    }
}
