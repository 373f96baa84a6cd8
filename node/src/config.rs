//! The node's settings: defaults, then the file, then the environment, then flags; an unknown key is an error.

mod access_log;
mod acme;
mod cluster;
pub mod destination;
mod egress;
mod environment;
mod filter;
pub(crate) mod key_commands;
mod kubernetes;
mod limits;
mod listeners;
mod manual;
mod mistakes;
mod pod;
mod probes;
mod records;
mod settings;
mod telemetry;
mod tunnel;
mod values;

use std::{
    fmt, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use octelium_api::{edition::Edition, text};
use octelium_consensus::seal::{KeyFile, Wrapper};
use octelium_http1::{Limits, PoolLimits};
use octelium_proxy::{
    inbound::{admission::AdmissionLimits, client_address::Networks},
    upstream::{forward::egress::Egress, tokens::Workload},
};

use self::values::{is_domain, parse_networks, set_duration, set_number};
pub use self::{
    access_log::Output,
    acme::AcmeSettings,
    cluster::Clustered,
    environment::unknown_variables,
    filter::parse_filter,
    kubernetes::Kubernetes,
    pod::{JoinProof, PodSettings},
    settings::{Secret, Settings},
    telemetry::TelemetrySettings,
    tunnel::{TunnelListen, TunnelSettings},
    values::parse_duration,
};

/// The lowest `viewAgeMax`. Less would refuse requests after a short disturbance.
const VIEW_AGE_LEAST: Duration = Duration::from_secs(2);

/// The default of `recentRecordsBytesMax`: about 5 000 records.
const RECENT_RECORDS_BYTES: usize = 8 << 20;

/// A certificate of the operator's own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// A PEM chain.
    pub certificate: PathBuf,
    /// Its PEM key.
    pub key: PathBuf,
}

/// One listening address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen {
    /// Address and port.
    pub address: SocketAddr,
    /// Whether callers speak TLS.
    pub is_tls: bool,
    /// Whether they come through a load balancer that speaks the PROXY protocol.
    pub is_proxied: bool,
    /// Whether it only answers challenges of ACME, and redirects all else to HTTPS.
    pub is_redirected: bool,
    /// The full name of the only Service that is served there, under any host name.
    pub service: Option<Arc<str>>,
}

/// As it is written in the settings.
impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, is_tls, is_proxied, is_redirected, service } = self;
        write!(f, "{}://{address}", if *is_tls { "https" } else { "http" })?;
        if *is_proxied {
            f.write_str("?proxyProtocol=true")?;
        }
        let separator = if *is_proxied { '&' } else { '?' };
        if *is_redirected {
            write!(f, "{separator}redirect=true")?;
        }
        service.iter().try_for_each(|service| write!(f, "{separator}service={service}"))
    }
}

/// Checked settings.
#[derive(Debug, Clone)]
pub struct Config {
    /// The settings that were given, each with its value in `Debug` form.
    pub given: Vec<(&'static str, String)>,
    pub domain: String,
    /// The edition that a new cluster gets.
    pub edition: Option<Edition>,
    /// The CA of a new cluster vouches only for this name and those below it. Only the quickstart sets it.
    pub ca_constraint: Option<&'static str>,
    pub data_dir: PathBuf,
    pub archive_directory: Option<PathBuf>,
    pub key_wrapper: Option<Arc<dyn Wrapper>>,
    pub probe_interval: Option<Duration>,
    pub listen: Vec<Listen>,
    pub public_url: String,
    /// The folder of the manual, unless that is turned off.
    pub manual: Option<PathBuf>,
    pub workers: usize,
    pub access_log: Output,
    pub access_log_free_bytes_min: Option<u64>,
    pub log: String,
    pub metrics_listen: Option<SocketAddr>,
    pub recent_records_bytes_max: usize,
    /// `None`: none are kept on disk.
    pub records: Option<octelium_records::access::Settings>,
    pub telemetry: TelemetrySettings,
    pub drain_timeout: Duration,
    pub model_drain_timeout: Duration,
    pub drain_delay: Duration,
    pub request_timeout: Option<Duration>,
    pub view_age_max: Duration,
    pub rate_limit_wait: Duration,
    pub budget_wait: Duration,
    pub egress: Egress,
    pub egress_warning: Option<&'static str>,
    pub certificates: Vec<CertificateFiles>,
    /// Whether the first of them is `tlsCertificate`.
    pub has_tls_certificate: bool,
    pub acme: Option<AcmeSettings>,
    pub admission: AdmissionLimits,
    /// `None`: what the memory of this machine or container allows.
    pub memory_bytes_max: Option<usize>,
    /// `None`: a part of that.
    pub buffered_bytes_max: Option<usize>,
    /// `None`: likewise.
    pub cache_bytes_max: Option<usize>,
    pub kept_content_bytes_max: usize,
    pub conversation_bytes_max: usize,
    pub conversation_retention: Duration,
    /// `None`: it depends on the memory.
    pub recorded_content_bytes_max: Option<usize>,
    pub proxy_protocol_from: Networks,
    pub trusted_hops: Networks,
    pub workload: Workload,
    pub handshake_timeout: Duration,
    pub limits: Limits,
    pub http2: octelium_http2::Limits,
    pub pool: PoolLimits,
    pub tunnel: TunnelSettings,
    pub new_cluster: bool,
    pub cluster: Option<Clustered>,
    pub kubernetes: Option<Kubernetes>,
    /// Whether Services with `listeners` get their ports. A state may have such Services although the settings have no routes.
    pub opens_route_ports: bool,
    /// More time for reports on access, with which tests get them whole on a busy machine. It has no setting.
    pub access_report_grace: Duration,
    pub pod: Option<PodSettings>,
    pub container_socket: Option<PathBuf>,
}

impl Config {
    /// The file with the sealing key.
    pub fn key_file(&self) -> KeyFile {
        KeyFile { path: self.data_dir.join(crate::data_dir::SEALING_KEY), wrapper: self.key_wrapper.clone() }
    }
}

impl Settings {
    /// Reads a file.
    ///
    /// # Errors
    /// With file, line and key.
    pub fn read(path: &Path) -> Result<Self> {
        let bytes = fs::read(path).with_context(|| format!("reading {}", path.display()))?;
        let text = text::decode_yaml(bytes).with_context(|| format!("reading {}", path.display()))?;
        // Templates often quote numbers and booleans.
        let options = serde_saphyr::options! { coerce_quoted_scalars: true };
        serde_saphyr::from_str_with_options(&text, options).map_err(|error| {
            match text::invisible_in_yaml(&text).next() {
                Some(unseen) => anyhow!("{}:{unseen} is invisible: delete it", path.display()),
                None => anyhow!(mistakes::explain(&path.display().to_string(), &text, &error)),
            }
        })
    }

    /// The data directory.
    pub fn data_dir(self) -> PathBuf {
        self.data_dir.unwrap_or_else(|| "octelium-data".into())
    }

    /// Checks everything.
    ///
    /// # Errors
    /// The first setting that is wrong, what was found and what is expected.
    pub fn check(self) -> Result<Config> {
        let given = self.given();
        let kubernetes = kubernetes::check(&self)?;
        let key_wrapper = key_commands::check(&self)?;
        let probe_interval = probes::interval(&self)?;
        let manual = manual::folder(&self)?;
        let pod = pod::check(&self)?;
        let (egress, egress_warning) = (egress::check(&self)?, egress::warning(&self));
        let tunnel = tunnel::check(&self)?;
        let telemetry = telemetry::of_process(&self)?;
        let domain = self
            .domain
            .clone()
            .ok_or_else(|| anyhow!("domain is not set: give --domain, OCTELIUM_NODE_DOMAIN or `domain` in the file"))?;
        if !is_domain(&domain) {
            bail!("domain: `{domain}` is not a domain in lower case, like `example.com`");
        }
        let edition = self
            .edition
            .map(|number| number.to_string().parse::<Edition>())
            .transpose()
            .map_err(|error| anyhow!("edition: {error}"))?;
        let listen = listeners::addresses(&self)?;
        let public_url = listeners::public_url(&self, &domain)?;
        let certificates = listeners::certificates(&self)?;
        let acme = acme::check(&self)?;
        let metrics_listen = listeners::metrics(&self, &listen)?;
        let (limits, pool) = limits::http1(&self)?;
        let http2 = limits::http2(&self, &limits)?;
        let admission = limits::admission(&self)?;
        let cluster = cluster::check(&self)?;
        let workers = match self.workers {
            None if !octelium_platform::BALANCES_SHARED_PORTS => 1,
            None => std::thread::available_parallelism().map_or(1, usize::from),
            Some(n) if (1..=1024).contains(&n) => n,
            Some(n) => bail!("workers: {n} is not between 1 and 1024"),
        };
        let request_timeout = match self.request_timeout {
            None => None,
            set => {
                let mut timeout = Duration::ZERO;
                set_duration(&mut timeout, "requestTimeout", set)?;
                Some(timeout)
            }
        };
        // A reservation lasts as long as its request to a model.
        let mut budget_wait = Duration::from_secs(8);
        set_duration(&mut budget_wait, "rateLimitWait", self.rate_limit_wait.clone())?;
        let mut rate_limit_wait = Duration::from_secs(1);
        set_duration(&mut rate_limit_wait, "rateLimitWait", self.rate_limit_wait)?;
        let mut view_age_max = Duration::from_secs(15);
        set_duration(&mut view_age_max, "viewAgeMax", self.view_age_max)?;
        if view_age_max < VIEW_AGE_LEAST {
            bail!("viewAgeMax: must be at least 2s, since the leader is contacted every 500 ms");
        }
        let mut drain_timeout = Duration::from_secs(30);
        set_duration(&mut drain_timeout, "drainTimeout", self.drain_timeout.clone())?;
        // Whoever sets `drainTimeout` has fitted it to the time after which the process is killed.
        let mut model_drain_timeout = self.drain_timeout.map_or(Duration::from_secs(15 * 60), |_| drain_timeout);
        set_duration(&mut model_drain_timeout, "modelDrainTimeout", self.model_drain_timeout)?;
        let mut drain_delay = Duration::ZERO;
        set_duration(&mut drain_delay, "drainDelay", self.drain_delay)?;
        let mut handshake_timeout = Duration::from_secs(10);
        set_duration(&mut handshake_timeout, "handshakeTimeout", self.handshake_timeout)?;
        set_number(&mut 0, "memoryBytesMax", self.memory_bytes_max, 64 << 20..=1 << 44)?;
        let buffered = self.buffered_bytes_max;
        set_number(&mut 0, "bufferedBytesMax", buffered, 1 << 20..=1 << 40)?;
        set_number(&mut 0, "cacheBytesMax", self.cache_bytes_max, 1 << 20..=1 << 40)?;
        let conversation_bytes_max = self.conversation_bytes_max;
        set_number(
            &mut 0,
            "conversationBytesMax",
            conversation_bytes_max.filter(|bytes| *bytes > 0),
            1 << 20..=1 << 40,
        )?;
        let kept_bytes_max = self.kept_content_bytes_max.filter(|bytes| *bytes > 0);
        set_number(&mut 0, "keptContentBytesMax", kept_bytes_max, 1 << 20..=1 << 40)?;
        let mut conversation_retention = Duration::from_secs(30 * 86_400);
        set_duration(&mut conversation_retention, "conversationRetention", self.conversation_retention)?;
        let content_bytes_max = self.recorded_content_bytes_max.filter(|bytes| *bytes > 0);
        set_number(&mut 0, "recordedContentBytesMax", content_bytes_max, 1 << 20..=1 << 40)?;
        let proxy_protocol_from = parse_networks("proxyProtocolFrom", self.proxy_protocol_from)?;
        if proxy_protocol_from.is_empty() && listen.iter().any(|listen| listen.is_proxied) {
            bail!("proxyProtocolFrom: name the load balancers of the listeners with proxyProtocol=true");
        }
        let trusted_hops = parse_networks("trustedHops", self.trusted_hops)?;
        if let Some(host) = &self.google_metadata_host {
            Workload::google_metadata_url(host).map_err(|fault| anyhow!("googleMetadataHost: {fault}"))?;
        }
        let variable = |name: &str| {
            self.google_metadata_host
                .clone()
                .filter(|_| name == "GCE_METADATA_HOST")
                .or_else(|| std::env::var(name).ok())
        };
        let workload = Workload::new(&self.workload_identity_hosts.unwrap_or_default(), variable)
            .map_err(|fault| anyhow!("workloadIdentityHosts: {fault}"))?;
        if self.archive_directory.as_ref().is_some_and(|path| path.is_relative()) {
            bail!("archiveDirectory: expected an absolute path, like /var/backups/octelium");
        }
        if self.container_socket.is_some() && (cluster.is_some() || kubernetes.is_some()) {
            bail!(
                "containerSocket: only this machine reaches its containers; leave out clusterListen and kubernetesRelease"
            );
        }
        let access_log = self.access_log.as_deref().unwrap_or("stdout").parse()?;
        let data_dir = self.data_dir.unwrap_or_else(|| "octelium-data".into());
        let records = records::check(
            &data_dir,
            &access_log,
            self.records_keep,
            self.records_bytes_max,
            self.access_log_free_bytes_min,
        )?;
        let recent_default = if access_log == Output::Off && records.is_none() { 0 } else { RECENT_RECORDS_BYTES };
        set_number(
            &mut 0,
            "recentRecordsBytesMax",
            self.recent_records_bytes_max.filter(|bytes| *bytes > 0),
            1 << 20..=256 << 20,
        )?;
        Ok(Config {
            given,
            domain,
            edition,
            ca_constraint: None,
            access_report_grace: Duration::ZERO,
            opens_route_ports: kubernetes.as_ref().is_some_and(Kubernetes::serves_routes),
            data_dir,
            records,
            key_wrapper,
            probe_interval,
            listen,
            public_url,
            manual,
            workers,
            access_log,
            recent_records_bytes_max: self.recent_records_bytes_max.unwrap_or(recent_default),
            telemetry,
            access_log_free_bytes_min: self.access_log_free_bytes_min,
            log: parse_filter(self.log.as_deref().unwrap_or_default())?,
            metrics_listen,
            drain_timeout,
            model_drain_timeout,
            drain_delay,
            request_timeout,
            view_age_max,
            rate_limit_wait,
            budget_wait,
            egress,
            egress_warning,
            certificates,
            has_tls_certificate: self.tls_certificate.is_some(),
            acme,
            admission,
            memory_bytes_max: self.memory_bytes_max,
            buffered_bytes_max: buffered,
            cache_bytes_max: self.cache_bytes_max,
            kept_content_bytes_max: self.kept_content_bytes_max.unwrap_or(1 << 30),
            conversation_bytes_max: conversation_bytes_max.unwrap_or(2 << 30),
            conversation_retention,
            recorded_content_bytes_max: self.recorded_content_bytes_max,
            proxy_protocol_from,
            trusted_hops,
            workload,
            handshake_timeout,
            limits,
            http2,
            pool,
            tunnel,
            new_cluster: self.new_cluster.unwrap_or(true),
            cluster,
            kubernetes,
            pod,
            archive_directory: self.archive_directory,
            container_socket: self.container_socket,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(yaml: &str) -> Result<Config> {
        serde_saphyr::from_str::<Settings>(yaml).map_err(|error| anyhow!("{error}"))?.check()
    }

    #[test]
    fn model_calls_drain_for_long_unless_a_timeout_is_set() {
        for (settings, expected) in
            [("", (30, 900)), ("drainTimeout: 5s", (5, 5)), ("drainTimeout: 5s\nmodelDrainTimeout: 1h", (5, 3600))]
        {
            let config = parse(&format!("domain: a.com\n{settings}")).unwrap();
            assert_eq!((config.drain_timeout.as_secs(), config.model_drain_timeout.as_secs()), expected);
        }
    }

    #[test]
    fn a_file_is_read_however_it_was_saved_with_durations_in_both_spellings() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let windows = "\u{feff}domain: a.com \r\n\r\ndrainTimeout: {minutes: 2}\r\ndrainDelay: 1m30s";
        for saved in [windows.as_bytes().to_vec(), windows.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
            fs::write(file.path(), saved).unwrap();
            let config = Settings::read(file.path()).unwrap().check().unwrap();
            let read = (&*config.domain, config.drain_timeout.as_secs(), config.drain_delay.as_secs());
            assert_eq!(read, ("a.com", 120, 90));
        }
    }

    #[test]
    fn a_file_may_quote_numbers_as_templates_do() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "domain: a.com\nworkers: '3'").unwrap();
        assert_eq!(Settings::read(file.path()).unwrap().workers, Some(3));
    }

    #[test]
    fn every_size_takes_a_unit_in_the_file_and_as_a_flag() {
        let command = <Settings as clap::Args>::augment_args(clap::Command::new("node"));
        let flags = command.get_arguments().filter_map(clap::Arg::get_long);
        for flag in flags.filter(|flag| flag.contains("bytes")) {
            command.clone().try_get_matches_from(["node", &format!("--{flag}=1MiB")]).unwrap();
            let mut words = flag.split('-');
            let first = words.next().unwrap().to_owned();
            let key = words.fold(first, |key, word| key + &word[..1].to_uppercase() + &word[1..]);
            let size = if key == "memoryBytesMax" { "1GiB" } else { "1MiB" };
            parse(&format!("domain: a.com\n{key}: {size}")).unwrap();
        }
        assert_eq!(parse("domain: a.com\ncacheBytesMax: 256MiB").unwrap().cache_bytes_max, Some(256 << 20));
    }

    #[test]
    fn a_minimal_file_has_safe_defaults() {
        let config = parse("domain: example.com\n").expect("the domain is enough");
        assert_eq!(config.public_url, "https://example.com");
        let address = "0.0.0.0:443".parse().expect("an address");
        assert_eq!(
            config.listen,
            [Listen { address, is_tls: true, is_proxied: false, is_redirected: false, service: None }]
        );
        assert_eq!(config.limits.head_bytes_max, 64 << 10);
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (yaml, expected) in [
            ("{}", "domain is not set"),
            ("domain: Example.com", "domain: `Example.com`"),
            ("domain: 127.0.0.1", "domain: `127.0.0.1`"),
            ("domain: example.com\nlisten: [':443']", "listen: `:443` must start with"),
            ("domain: example.com\nlisten: ['https://localhost:443']", "must end in ADDRESS:PORT"),
            ("domain: example.com\nlisten: ['http://127.0.0.1:80?a=b']", "may end in ?proxyProtocol=true"),
            ("domain: example.com\nlisten: ['http://127.0.0.1:80?proxyProtocol=true']", "proxyProtocolFrom: name the"),
            ("domain: example.com\nproxyProtocolFrom: [a]", "proxyProtocolFrom: `a` is neither"),
            ("domain: example.com\ntrustedHops: ['10.0.0.0/33']", "trustedHops: `10.0.0.0/33` is neither"),
            ("domain: example.com\nhttp2StreamsMax: 0", "http2StreamsMax: 0 is not between"),
            ("domain: example.com\nhttp2StreamWindowBytes: 100", "http2StreamWindowBytes: 100 is not between"),
            ("domain: example.com\nbufferedBytesMax: 0", "bufferedBytesMax: 0 is not between 1048576 and"),
            ("domain: example.com\nmemoryBytesMax: 512", "memoryBytesMax: 512 is not between 67108864 and"),
            ("domain: example.com\nrequestsMax: 0", "requestsMax: 0 is not between"),
            ("domain: example.com\njoin: a@b:1", "join: it needs clusterListen"),
            ("domain: example.com\nclusterListen: ':1'", "clusterListen: `:1` must be ADDRESS:PORT"),
            ("domain: example.com\nclusterListen: 0.0.0.0:1", "clusterAddress: set the address"),
            ("domain: example.com\nclusterListen: 127.0.0.1:1\nclusterAddress: a", "clusterAddress: `a` must be"),
            ("domain: example.com\nclusterListen: 127.0.0.1:1\ngossipSeeds: [a]", "gossipSeeds: `a` must be HOST:PORT"),
            ("domain: example.com\ngossipSeeds: ['a:1']", "gossipSeeds: it needs clusterListen"),
            ("domain: example.com\nclusterListen: 127.0.0.1:1\nvotersMax: 4", "votersMax: 4 is even"),
            ("domain: example.com\nclusterListen: 127.0.0.1:1\nzone: a b", "zone: `a b` must be"),
            ("domain: example.com\nzone: a", "zone: it needs clusterListen"),
            ("domain: example.com\nclusterListen: 127.0.0.1:1\njoin: a@b:1", "join: the token can't be used"),
            ("domain: example.com\nmetricsListen: ':9464'", "metricsListen: `:9464` must be ADDRESS:PORT"),
            ("domain: example.com\nlisten: ['http://[::]:80', 'https://[::]:80']", "listen: `[::]:80` is there twice"),
            (
                "domain: example.com\nmetricsListen: 127.0.0.1:443",
                "metricsListen: `127.0.0.1:443` is taken by `listen`",
            ),
            ("domain: example.com\nedition: 3", "edition: there is no edition `3`"),
            ("domain: example.com\nworkers: 0", "workers: 0 is not between"),
            ("domain: example.com\nheadTimeout: 10", "headTimeout"),
            ("domain: example.com\nheadTimeout: 10 S", "headTimeout: `10 S` is not a duration"),
            ("domain: example.com\nresolve: ['a']", "resolve: `a` must be"),
            ("domain: example.com\ntlsKey: k.pem", "must be set together"),
            ("domain: example.com\npublicUrl: 'https://x/y'", "publicUrl:"),
            ("domain: example.com\npublicUrl: 'https://u:p@x'", "publicUrl: it contains a user"),
            ("domain: example.com\npublicUrl: 'https://x/#y'", "publicUrl:"),
            ("domain: example.com\nlog: verbose", "log: `verbose` isn't a log level: choose off, error, warn"),
            ("domain: example.com\ntlsCertificates: [a.pem]", "tlsCertificates: `a.pem` must be CHAIN=KEY"),
            ("domain: example.com\nlisten: ['https://[::]:443?redirect=true']", "needs http://"),
            ("domain: example.com\nacmeEmail: ops@example.com", "acmeAgree: read the CA's terms"),
            ("domain: example.com\nacmeAgree: true\nacmeEmail: ops", "acmeEmail: expected one address"),
            ("domain: example.com\nacmeAgree: true\nacmeDirectory: http://ca.test", "acmeDirectory: must begin"),
            ("domian: example.com", "domian"),
        ] {
            let error = parse(yaml).expect_err(yaml).to_string();
            assert!(error.contains(expected), "{yaml}: {error}");
        }
    }

    #[test]
    fn a_file_that_can_not_be_read_is_explained() {
        for (yaml, expected) in [
            ("domain: a.com\ndomian: a.com", "2:1: domian: unknown setting; did you mean `domain`?"),
            ("data_dir: /x", "1:1: data_dir: unknown setting; did you mean `dataDir`?"),
            ("listen: https://0.0.0.0:1 # all", "1:9: listen: expected a list, like `[https://0.0.0.0:1]`"),
            ("log: info\ncacheBytesMax: big", "2:16: cacheBytesMax: `big` is not a size like 65536, 256MiB or 1.5GB"),
            ("workers: two", "1:10: workers: expected a whole number, found `two`"),
            ("domain: a.com\nworkers: 2\nworkers: 3", "3:1: workers: is given twice, first in line 2"),
            (
                "domain: a.com\n---\nworkers: 3",
                "3:1: a second document begins here: settings must be one document, without `---`",
            ),
            ("newCluster: maybe", "1:13: newCluster: expected `true` or `false`, found `maybe`"),
            ("domain: [a]", "1:9: domain: expected text"),
            ("domain", "1:1: expected settings, like `domain: example.com`"),
        ] {
            let error = serde_saphyr::from_str::<Settings>(yaml).expect_err(yaml);
            assert_eq!(mistakes::explain("f", yaml, &error), format!("f:{expected}"));
        }
    }

    #[test]
    fn flags_win_over_the_file() {
        let file = Settings { domain: Some("file.com".into()), workers: Some(2), ..Settings::default() };
        let flags = Settings { domain: Some("flag.com".into()), ..Settings::default() };
        let config = flags.over(file).check().expect("both are valid");
        assert_eq!((config.domain.as_str(), config.workers), ("flag.com", 2));
    }
}
