//! The operator's certificates, from files and from [Secrets](super::secrets). Files are read at the start and again whenever
//! they change. A pair that can't be used changes nothing.

use std::{fs::File, io::Read, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use arc_swap::ArcSwap;
use aws_lc_rs::digest::{Digest, SHA256, digest};
use octelium_consensus::spawn::spawn_blocking;
use rustls::sign::CertifiedKey;
use tokio::{sync::Notify, time::Instant};
use zeroize::Zeroizing;

pub use super::certificate::Problems;
use super::{
    certificate::{Certificate, now, problems},
    index::InSecrets,
    is_api_host,
};
use crate::config::{CertificateFiles, Config};

/// How often the files are read again: programs that renew certificates replace them, or the links to them.
const RELOAD_EVERY: Duration = Duration::from_secs(5);
/// How often a warning about a certificate's expiry is repeated.
const LOG_EVERY: Duration = Duration::from_secs(24 * 60 * 60);
/// The largest file that is read: no chain and no key is larger.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// All certificates that the settings name, in their order, and those in Secrets.
#[derive(Debug)]
pub struct ConfiguredCertificates {
    files: Vec<CertificateFiles>,
    /// Whether the first file is `tlsCertificate`. Any other may be for the `hostnames` of Services alone.
    is_first_for_domain: bool,
    domain: String,
    in_files: ArcSwap<Vec<InFiles>>,
    in_secrets: ArcSwap<InSecrets>,
    reload_requested: Notify,
}

/// How the certificates from ACME are doing.
#[derive(Debug, Clone, Copy)]
pub struct AcmeHealth {
    /// When the first of them expires, in seconds since 1970.
    pub end: Option<i64>,
    /// Those in the last eighth of their life, or past it. Each should have been renewed before.
    pub expiring: usize,
    /// The orders whose last attempt failed.
    pub failing: usize,
}

/// A certificate from a pair of files.
#[derive(Debug, Clone)]
struct InFiles {
    certificate: Certificate,
    /// The hash of what the files held.
    version: Digest,
}

impl ConfiguredCertificates {
    /// Reads all files.
    ///
    /// # Errors
    /// The first file that can't be used, and how to fix it.
    pub fn read(config: &Config) -> Result<Self> {
        let Config { certificates: files, domain, .. } = config;
        let in_files = files.iter().map(InFiles::read).collect::<Result<Vec<_>>>()?;
        Ok(Self {
            files: files.clone(),
            is_first_for_domain: config.has_tls_certificate,
            domain: domain.clone(),
            in_files: ArcSwap::from_pointee(in_files),
            in_secrets: ArcSwap::default(),
            reload_requested: Notify::new(),
        })
    }

    pub(super) fn domain(&self) -> &str {
        &self.domain
    }

    pub(super) fn set_secrets(&self, in_secrets: InSecrets) {
        self.in_secrets.store(Arc::new(in_secrets));
    }

    pub(super) fn in_secrets(&self) -> Arc<InSecrets> {
        self.in_secrets.load_full()
    }

    pub(super) fn in_files(&self) -> Vec<Certificate> {
        self.in_files.load().iter().map(|one| one.certificate.clone()).collect()
    }

    /// Whether the operator has brought any certificate.
    pub(super) fn has_own(&self) -> bool {
        !self.files.is_empty() || !self.in_secrets.load().own.by_secret.is_empty()
    }

    /// The operator's first valid certificate for `host`, files before Secrets.
    fn own(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        let (in_files, in_secrets, now) = (self.in_files.load(), self.in_secrets.load(), now());
        let in_file = in_files.iter().map(|one| &one.certificate).find(|one| one.is_for(host) && one.is_valid(now));
        let in_secret = || in_secrets.own.covering(host).filter(|one| one.is_valid(now)).min_by_key(|one| &one.source);
        in_file.or_else(in_secret).map(|certificate| certificate.key.clone())
    }

    /// Whether `host` needs no certificate from ACME. It does shortly before the operator's ends, so that there is no gap.
    /// Other nodes may lack this one's files, so these don't replace a certificate that was ordered already.
    pub(super) fn is_covered(&self, host: &str) -> bool {
        let (in_secrets, now) = (self.in_secrets.load(), now());
        let lasts = |one: &Certificate| one.is_valid(now) && now.unix_timestamp() < one.after(29, 30);
        let in_file = || self.in_files.load().iter().any(|one| one.certificate.is_for(host) && lasts(&one.certificate));
        in_secrets.own.covering(host).any(lasts) || in_secrets.automatic.covering(host).next().is_none() && in_file()
    }

    /// The certificate for `host`: a valid one of the operator, or else one from ACME. `is_routed` tells whether a Service has
    /// the host, since the certificate of a removed name is kept for a while.
    ///
    /// If none is valid, a file's is returned anyway. A Secret's is not: it would cut administrators off from the API, through
    /// which they renew it.
    pub fn of(&self, host: &str, is_routed: impl FnOnce() -> bool) -> Option<Arc<CertifiedKey>> {
        let automatic = || {
            let latest = self.automatic(host)?;
            let is_shown = match is_api_host(host, &self.domain) {
                true => self.in_secrets.load().includes_api,
                false => octelium_api::name::is_within(host, &self.domain) || is_routed(),
            };
            is_shown.then_some(latest)
        };
        let invalid =
            || Some(self.in_files.load().iter().find(|one| one.certificate.is_for(host))?.certificate.key.clone());
        self.own(host).or_else(automatic).or_else(invalid)
    }

    /// The certificate for a client of the control API that doesn't know the cluster's CA, whatever `includeAPI` says.
    pub(super) fn public(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        self.own(host).or_else(|| self.automatic(host))
    }

    fn automatic(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        let in_secrets = self.in_secrets.load();
        let valid = in_secrets.automatic.covering(host).filter(|one| one.is_valid(now()));
        valid.max_by_key(|one| one.end).map(|latest| latest.key.clone())
    }

    /// The certificate for callers that send no host name: the first file's, or else the one for the domain.
    pub fn without_name(&self) -> Option<Arc<CertifiedKey>> {
        self.in_files.load().first().map(|one| one.certificate.key.clone()).or_else(|| self.of(&self.domain, || true))
    }

    /// When the first of the operator's certificates expires, in seconds since 1970. `None` if there is none.
    pub fn end(&self) -> Option<i64> {
        self.in_files().iter().chain(self.in_secrets().own.iter()).map(|one| one.end.unix_timestamp()).min()
    }

    pub fn acme_health(&self) -> AcmeHealth {
        let (in_secrets, now) = (self.in_secrets(), now().unix_timestamp());
        AcmeHealth {
            end: in_secrets.automatic.iter().map(|one| one.end.unix_timestamp()).min(),
            expiring: in_secrets.automatic.iter().filter(|one| one.after(7, 8) <= now).count(),
            failing: in_secrets.failing,
        }
    }

    /// Why callers reject the operator's certificates, now or soon.
    pub fn problems(&self) -> Problems {
        let (in_files, in_secrets) = (self.in_files(), self.in_secrets());
        let mut found =
            problems(&in_files.iter().chain(in_secrets.own.iter()).collect::<Vec<_>>(), &self.domain, now());
        found
            .errors
            .extend(in_files.first().filter(|_| self.is_first_for_domain).and_then(|one| one.foreign(&self.domain)));
        found
    }

    /// Reads the files again at once.
    pub fn reload(&self) {
        self.reload_requested.notify_one();
    }

    /// Follows the files, and warns daily of certificates that expire soon. Never returns.
    pub async fn watch(self: Arc<Self>) {
        let mut failures = vec![Failure::default(); self.files.len()];
        let mut logged = Instant::now();
        let period = if self.files.is_empty() { LOG_EVERY } else { RELOAD_EVERY };
        loop {
            let is_asked = tokio::time::timeout(period, self.reload_requested.notified()).await.is_ok();
            // Read on a thread that may block: disks may be slow or remote.
            let given = self.clone();
            let looked = spawn_blocking(move || {
                let has_changed = given.reload_changed(&mut failures, is_asked);
                (failures, has_changed)
            });
            let Ok((after, has_changed)) = looked.await else { return };
            failures = after;
            if has_changed || logged.elapsed() >= LOG_EVERY {
                self.log_problems();
                logged = Instant::now();
            }
        }
    }

    pub(super) fn log_problems(&self) {
        self.problems().log();
    }

    /// Reads the files again. Returns whether any certificate was replaced.
    fn reload_changed(&self, failures: &mut [Failure], is_asked: bool) -> bool {
        let mut in_files = Vec::clone(&self.in_files.load());
        let mut has_changed = false;
        for ((files, known), failure) in self.files.iter().zip(&mut in_files).zip(failures) {
            match InFiles::read_unless(files, &known.version) {
                Ok(None) => *failure = Failure::default(),
                Ok(Some(new)) => {
                    let (file, names) = (files.certificate.display(), new.certificate.names.join(","));
                    tracing::info!(%file, names, end = %new.certificate.end.date(), "a changed certificate was loaded");
                    *known = new;
                    *failure = Failure::default();
                    has_changed = true;
                }
                Err(error) => failure.log(format!("{error:#}"), is_asked),
            }
        }
        if has_changed {
            self.in_files.store(Arc::new(in_files));
        }
        has_changed
    }
}

/// A certificate and its key may be read while they are being replaced. So a failure is logged only if it lasts, or if
/// somebody asked to read the files again.
#[derive(Debug, Clone, Default)]
struct Failure {
    reason: String,
    is_logged: bool,
}

impl Failure {
    fn log(&mut self, reason: String, is_asked: bool) {
        let is_known = self.reason == reason;
        if is_asked || is_known && !self.is_logged {
            tracing::error!(reason, "a changed certificate can't be used; callers get the previous one");
            self.is_logged = true;
        } else if !is_known {
            self.is_logged = false;
        }
        self.reason = reason;
    }
}

impl InFiles {
    fn read(files: &CertificateFiles) -> Result<Self> {
        let (chain, key, version) = contents(files)?;
        Self::open(files, &chain, &key, version)
    }

    /// `None` if the files still hold `version`.
    fn read_unless(files: &CertificateFiles, version: &Digest) -> Result<Option<Self>> {
        let (chain, key, found) = contents(files)?;
        if found.as_ref() == version.as_ref() {
            return Ok(None);
        }
        Self::open(files, &chain, &key, found).map(Some)
    }

    fn open(files: &CertificateFiles, chain: &[u8], key: &[u8], version: Digest) -> Result<Self> {
        let source = format!("tlsCertificate: {}", files.certificate.display());
        Ok(Self { certificate: Certificate::open(source, (&files.certificate, chain), (&files.key, key))?, version })
    }
}

fn contents(files: &CertificateFiles) -> Result<(Vec<u8>, Zeroizing<Vec<u8>>, Digest)> {
    let chain = bytes(&files.certificate)
        .with_context(|| format!("tlsCertificate: reading {}", files.certificate.display()))?;
    let key = bytes(&files.key).with_context(|| format!("tlsKey: reading {}", files.key.display()))?;
    let key = Zeroizing::new(key);
    let both = Zeroizing::new([digest(&SHA256, &chain).as_ref(), &key].concat());
    let version = digest(&SHA256, &both);
    Ok((chain, key, version))
}

fn bytes(file: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(file)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        bail!("it is larger than {FILE_BYTES_MAX} bytes");
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::certificate::tests::certificate;

    #[test]
    fn the_first_valid_certificate_for_a_name_is_chosen() {
        let all = [
            certificate(&["*.a.com", "old.file.a.com"], -90, -1),
            certificate(&["*.prod.a.com", "x.a.com"], -90, 9),
            certificate(&["*.a.com"], -90, 9),
            certificate(&["old.secret.a.com"], -90, -1),
            certificate(&["*.a.com", "*.acme.a.com", "kept.org", "removed.org"], -90, 60),
        ];
        let settings = crate::config::Settings { domain: Some("a.com".to_owned()), ..Default::default() };
        let given = ConfiguredCertificates::read(&settings.check().unwrap()).unwrap();
        let in_files = |one: &Certificate| InFiles { certificate: one.clone(), version: digest(&SHA256, b"") };
        given.in_files.store(Arc::new(all[..2].iter().map(in_files).collect()));
        let mut in_secrets = InSecrets::default();
        for (secret, certificate) in ["a", "b", "crt-ns-acme-0123456789abcdef01234567"].into_iter().zip(&all[2..]) {
            in_secrets.set(secret, Some(certificate.clone()));
        }
        given.set_secrets(in_secrets);
        for (host, expected) in [
            ("y.a.com", Some(2)),
            ("api.prod.a.com", Some(1)),
            ("x.a.com", Some(1)),
            ("old.file.a.com", Some(0)),
            ("old.secret.a.com", None),
            ("a.com", None),
            ("b.com", None),
            ("x.acme.a.com", Some(4)),
            ("kept.org", Some(4)),
            ("removed.org", None),
        ] {
            let found = given
                .of(host, || host == "kept.org")
                .and_then(|found| all.iter().position(|one| Arc::ptr_eq(&one.key, &found)));
            assert_eq!(found, expected, "{host}");
        }
    }
}
