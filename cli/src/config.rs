//! Selects the cluster and how to reach it. Flags override the environment, which overrides `<home>/config.yaml`.

mod file;

use std::{
    collections::BTreeMap,
    env,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::{Context, bail};
use octelium_api::text;
use rustls_pki_types::ServerName;
use serde::{Deserialize, Serialize};

use crate::UsageError;
pub use file::{check, has_comments, read};

/// A configuration or token file is never larger, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The home that a container of our image gets, unless its user sets `HOME`.
const IMAGE_HOME: &str = "/home/octelium";

/// The content of `<home>/config.yaml`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", default)]
pub struct Document {
    /// The default cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current_domain: Option<String>,
    /// The known clusters.
    pub clusters: Vec<ClusterEntry>,
}

impl Document {
    /// The default domain: the selected one, or else the only one.
    pub fn current(&self) -> Option<&str> {
        match (&self.current_domain, self.clusters.as_slice()) {
            (Some(domain), _) => Some(domain),
            (None, [only]) => Some(&only.domain),
            (None, _) => None,
        }
    }
}

/// One known cluster.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct ClusterEntry {
    /// Its name. The default is its domain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its domain.
    pub domain: String,
    /// Where to connect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// PEM certificates of the authorities to trust.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// A file with an authentication token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_token_file: Option<PathBuf>,
    /// The origins at which this machine reaches Services, by their names, instead of the public ones.
    #[serde(rename = "serviceURLs", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub service_urls: BTreeMap<String, String>,
}

impl ClusterEntry {
    /// Its name, or else its domain.
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.domain)
    }
}

/// Where state is kept between runs.
#[derive(Debug, Clone, PartialEq)]
pub enum Home {
    /// Nowhere: it ends with the process.
    Memory,
    /// In this directory.
    Directory(PathBuf),
}

/// The flags that choose a cluster, each also settable by environment.
#[derive(Debug, Clone, Default)]
pub struct ClusterFlags {
    /// `--homedir`
    pub home: Option<String>,
    /// `--domain`
    pub domain: Option<String>,
    /// `--address`
    pub address: Option<String>,
    /// `--ca-file`
    pub ca_file: Option<PathBuf>,
}

/// How one cluster is reached.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// The cluster's domain, lower case.
    pub domain: String,
    /// Where to connect, `(host, port)`.
    pub address: (String, u16),
    /// PEM certificates of the only accepted authorities; absent: those of the system.
    pub ca_file: Option<PathBuf>,
    /// Whether the server's certificate goes unchecked.
    pub insecure: bool,
    /// A Unix socket whose owner adds who calls, instead of a connection and a Session of our own.
    pub proxy_socket: Option<PathBuf>,
    /// Where state is kept.
    pub home: Home,
    /// A file with an authentication token, for when there is no stored Session.
    pub auth_token_file: Option<PathBuf>,
    /// See [`ClusterEntry::service_urls`].
    pub service_urls: BTreeMap<String, String>,
}

impl Settings {
    /// The name of the cluster's API host, which its certificate must carry.
    pub fn host(&self) -> String {
        format!("octelium-api.{}", self.domain)
    }

    /// Combines the flags, the environment and the file.
    ///
    /// # Errors
    /// If the file can't be read or is invalid, or there is no domain.
    pub fn resolve(flags: &ClusterFlags) -> anyhow::Result<Self> {
        let home = home(flags.home.as_deref())?;
        let file = match &home {
            Home::Memory => Document::default(),
            Home::Directory(path) => read(&path.join("config.yaml"))?,
        };
        let domain =
            flags.domain.clone().filter(|domain| !domain.is_empty()).or_else(|| file.current().map(str::to_owned));
        let Some(domain) = domain else {
            return Err(UsageError(
                "no cluster is chosen: give --domain, set OCTELIUM_DOMAIN, or run `octeliumctl config use-cluster`"
                    .into(),
            )
            .into());
        };
        let domain = check_domain(&domain)?;
        let mut entry = ClusterEntry::default();
        for cluster in file.clusters {
            if check_domain(&cluster.domain)? == domain {
                if !entry.domain.is_empty() {
                    return Err(UsageError(format!("config.yaml: the cluster `{domain}` is listed twice")).into());
                }
                entry = cluster;
            }
        }
        // Paths in the file are relative to it, those of flags to the working directory.
        let beside = |path: PathBuf| match &home {
            Home::Directory(home) => home.join(path),
            Home::Memory => path,
        };
        let address = match flags.address.clone().filter(|address| !address.is_empty()).or(entry.address) {
            Some(address) => parse_address(&address)?,
            None => (format!("octelium-api.{domain}"), 443),
        };
        let ca_file = flags.ca_file.clone().filter(|path| !path.as_os_str().is_empty());
        Ok(Self {
            address,
            ca_file: ca_file.or_else(|| entry.ca_file.map(beside)),
            insecure: flag("OCTELIUM_INSECURE_TLS")?,
            proxy_socket: variable("OCTELIUM_AUTH_PROXY_SOCKET").map(PathBuf::from),
            auth_token_file: entry.auth_token_file.map(beside),
            service_urls: entry.service_urls,
            domain,
            home,
        })
    }
}

/// A variable of the environment that has a value.
pub fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// A variable of the environment that is true or false; absent is false.
///
/// # Errors
/// If it is neither: a guess could switch a check off.
pub fn flag(name: &str) -> anyhow::Result<bool> {
    match variable(name).as_deref() {
        None | Some("false" | "0") => Ok(false),
        Some("true" | "1") => Ok(true),
        Some(other) => Err(UsageError(format!("{name} is `{other}`; it can be true or false")).into()),
    }
}

/// Reads a token that nobody else on this machine may read.
///
/// # Errors
/// If the file can't be read, is readable by group or others, or is empty.
pub fn read_token(path: &Path) -> anyhow::Result<String> {
    let shown = path.display();
    let text = read_private(path).and_then(|bytes| Ok(text::decode(bytes)?));
    match text.with_context(|| format!("authentication token {shown}"))?.trim() {
        "" => bail!("authentication token {shown}: the file is empty"),
        token => Ok(token.to_owned()),
    }
}

/// Reads a file that nobody else on this machine may read.
///
/// # Errors
/// If it can't be read, or is readable by group or others.
pub fn read_private(path: &Path) -> anyhow::Result<Vec<u8>> {
    let file = File::open(path)?;
    if let Some(mode) = octelium_platform::shared_mode(&file.metadata()?.permissions()) {
        bail!("the file has mode {mode:04o}: others may read it; run `chmod 600` on it");
    }
    read_bounded(file)
}

/// # Errors
/// If it is too large for a setting or a token.
pub fn read_bounded(file: File) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        bail!("the file is larger than {FILE_BYTES_MAX} bytes");
    }
    Ok(bytes)
}

/// Where configuration and state are; `chosen` is the value of `--homedir`.
///
/// # Errors
/// If there is no home directory.
pub fn home(chosen: Option<&str>) -> anyhow::Result<Home> {
    let chosen = chosen.filter(|home| !home.is_empty());
    if matches!(chosen, Some("mem" | "memory")) {
        return Ok(Home::Memory);
    }
    let (profile, settings) = octelium_platform::SETTINGS;
    let path = match chosen {
        Some(path) => PathBuf::from(path),
        // The specification of these directories has relative paths ignored.
        None => match variable("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute()) {
            Some(path) => path.join("octelium"),
            None => match variable(profile) {
                Some(path) => persistent_home(path, variable("OCTELIUM_IMAGE_VOLUME")).join(settings).join("octelium"),
                None => {
                    return Err(UsageError("there is no home directory: give --homedir or OCTELIUM_HOME".into()).into());
                }
            },
        },
    };
    Ok(Home::Directory(path))
}

/// The image's own home ends with its container, so the volume takes its place. Only the image names a volume.
fn persistent_home(home: String, volume: Option<String>) -> PathBuf {
    PathBuf::from(volume.filter(|_| home == IMAGE_HOME).unwrap_or(home))
}

/// The domain in lower case, if it can be one.
///
/// # Errors
/// If it can't.
pub fn check_domain(text: &str) -> anyhow::Result<String> {
    let domain = text.to_ascii_lowercase();
    let wrong = || UsageError(format!("`{text}` is not a domain"));
    if domain.ends_with('.') || domain.starts_with('.') {
        return Err(wrong().into());
    }
    match ServerName::try_from(format!("octelium-api.{domain}")) {
        Ok(ServerName::DnsName(_)) => Ok(domain),
        _ => Err(wrong().into()),
    }
}

/// `host`, `host:port`, an IPv4 address with or without port, or an IPv6 address, in brackets if it has a port.
///
/// # Errors
/// If it is none of these.
pub fn parse_address(text: &str) -> anyhow::Result<(String, u16)> {
    let wrong = || UsageError(format!("`{text}` is not an address such as 10.0.0.1:8443"));
    if let Ok(ip) = text.parse::<std::net::IpAddr>() {
        return Ok((ip.to_string(), 443));
    }
    if let Ok(address) = text.parse::<std::net::SocketAddr>() {
        return Ok((address.ip().to_string(), address.port()));
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().map_err(|_| wrong())?),
        None => (text, 443),
    };
    match ServerName::try_from(host) {
        Ok(ServerName::DnsName(_)) if port != 0 => Ok((host.to_owned(), port)),
        _ => Err(wrong().into()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const FULL: &str = "\
currentDomain: octelium.localhost
clusters:
- domain: octelium.localhost
  address: 127.0.0.1:8443
  caFile: ca.pem
  authTokenFile: root.token
- domain: example.com
";

    fn settings(config: &str, flags: ClusterFlags) -> anyhow::Result<(tempfile::TempDir, Settings)> {
        let home = tempfile::tempdir()?;
        fs::write(home.path().join("config.yaml"), config)?;
        let flags = ClusterFlags { home: Some(home.path().display().to_string()), ..flags };
        let settings = Settings::resolve(&flags)?;
        Ok((home, settings))
    }

    #[test]
    fn the_image_keeps_the_log_in_on_its_volume_unless_home_is_set() {
        let in_image = |home: &str| persistent_home(home.to_owned(), Some("/volume".to_owned()));
        assert_eq!(in_image(IMAGE_HOME), Path::new("/volume"));
        assert_eq!(in_image("/work"), Path::new("/work"));
        assert_eq!(persistent_home(IMAGE_HOME.to_owned(), None), Path::new(IMAGE_HOME));
    }

    #[test]
    fn the_file_names_the_cluster_and_its_files() {
        let (home, settings) = settings(FULL, ClusterFlags::default()).unwrap();
        assert_eq!(
            settings,
            Settings {
                domain: "octelium.localhost".into(),
                address: ("127.0.0.1".into(), 8443),
                ca_file: Some(home.path().join("ca.pem")),
                insecure: false,
                proxy_socket: None,
                service_urls: BTreeMap::new(),
                auth_token_file: Some(home.path().join("root.token")),
                home: Home::Directory(home.path().to_owned()),
            }
        );
        assert_eq!(settings.host(), "octelium-api.octelium.localhost");
    }

    #[test]
    fn flags_come_before_the_file() {
        let flags = ClusterFlags {
            domain: Some("Example.COM".into()),
            address: Some("[::1]:9443".into()),
            ca_file: Some("here.pem".into()),
            home: None,
        };
        let (_home, settings) = settings(FULL, flags).unwrap();
        assert_eq!(settings.domain, "example.com");
        assert_eq!(settings.address, ("::1".into(), 9443));
        assert_eq!(settings.ca_file, Some("here.pem".into()));
        assert_eq!(settings.auth_token_file, None, "a token belongs to its own cluster");
    }

    #[test]
    fn what_is_not_known_is_refused() {
        for config in [
            "currentDomian: x.org\n",
            "currentDomain: x.org\nclusters:\n- domain: x.org\n  insecure: true\n",
            "currentDomain: x.org\nclusters:\n- address: 127.0.0.1:1\n",
            "currentDomain: x.org\ncurrentDomain: y.org\n",
            "currentDomain: x.org\nclusters:\n- domain: x.org\n- domain: X.org\n",
            "currentDomain: x.org\nclusters: {}\n",
            "currentDomain: x_y/z\n",
            "- a\n",
        ] {
            let error = settings(config, ClusterFlags::default()).unwrap_err();
            assert!(error.is::<UsageError>(), "{config}: {error:#}");
        }
    }

    #[test]
    fn no_domain_is_a_usage_error() {
        for config in ["", "# nothing\n\n", "clusters: []\n"] {
            let error = settings(config, ClusterFlags::default()).unwrap_err();
            assert!(error.is::<UsageError>(), "{config}: {error:#}");
        }
    }

    #[test]
    fn addresses_have_a_port_or_443() {
        for (text, host, port) in [
            ("10.0.0.1", "10.0.0.1", 443),
            ("10.0.0.1:8443", "10.0.0.1", 8443),
            ("::1", "::1", 443),
            ("[::1]:8443", "::1", 8443),
            ("api.example.com", "api.example.com", 443),
            ("localhost:8443", "localhost", 8443),
        ] {
            assert_eq!(parse_address(text).unwrap(), (host.to_owned(), port), "{text}");
        }
        for text in ["", ":1", "host:", "host:0", "host:70000", "https://host", "a b:1"] {
            assert!(parse_address(text).is_err(), "{text}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_token_that_others_may_read_is_refused() {
        use std::os::unix::fs::PermissionsExt;
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("root.token");
        fs::write(&path, "secret-token\n").unwrap();
        for (mode, accepted) in [(0o600, true), (0o400, true), (0o640, false), (0o604, false)] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(read_token(&path).is_ok(), accepted, "{mode:o}");
        }
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        assert_eq!(read_token(&path).unwrap(), "secret-token");
        fs::write(&path, "\n").unwrap();
        assert!(read_token(&path).is_err());
    }
}
