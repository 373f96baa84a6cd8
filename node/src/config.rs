//! The node's settings: defaults, then the file, then the environment, then flags; an unknown key is an error.

mod access_log;
pub mod destination;
mod environment;
mod filter;
mod kubernetes;
mod mistakes;
mod pod;
mod telemetry;
mod tunnel;
mod values;

use std::{
    collections::HashMap,
    fmt, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use octelium_api::text;
use octelium_http1::{Limits, PoolLimits};
use octelium_proxy::{admission::AdmissionLimits, client_address::Networks, forward::connect::Overrides};
use serde::Deserialize;

use self::values::{
    duration_text, is_domain, is_host_and_port, overlap, parse_certificate, parse_listen, parse_networks,
    parse_resolve, set_duration, set_number, set_u32,
};
pub use self::{
    access_log::Output,
    environment::unknown_variables,
    filter::parse_filter,
    kubernetes::Kubernetes,
    pod::{JoinProof, PodSettings},
    telemetry::TelemetrySettings,
    tunnel::{TunnelListen, TunnelSettings},
    values::parse_duration,
};
use crate::join_token::Invitation;

/// Makes the struct and its `over`, so that no setting can be left out of it.
macro_rules! layered {
    ($(#[$of:meta])* pub struct $name:ident { $($(#[$meta:meta])* pub $field:ident: Option<$type:ty>,)* }) => {
        $(#[$of])*
        pub struct $name { $($(#[$meta])* pub $field: Option<$type>,)* }

        impl $name {
            /// What is set here, and where nothing is, what is set in `under`.
            pub fn over(self, under: Self) -> Self {
                Self { $($field: self.$field.or(under.$field)),* }
            }
        }
    };
}

layered! {
/// Settings as the file, the environment and flags give them; what is absent has its default.
#[derive(Debug, Clone, Default, Args, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Settings {
    /// Domain of the cluster. Services are served at `<service>.<domain>`
    #[arg(long, env = "OCTELIUM_NODE_DOMAIN")]
    pub domain: Option<String>,
    /// Directory for the log, snapshots and the sealing key
    #[arg(long, env = "OCTELIUM_NODE_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Addresses to listen on: `https://ADDRESS:PORT` or `http://ADDRESS:PORT`, comma-separated. Add `?proxyProtocol=true` behind a
    /// load balancer that uses the PROXY protocol
    #[arg(long, env = "OCTELIUM_NODE_LISTEN", value_delimiter = ',', value_name = "URL")]
    pub listen: Option<Vec<String>>,
    /// URL at which clients reach the domain, if it is not `https://<domain>`
    #[arg(long, env = "OCTELIUM_NODE_PUBLIC_URL", value_name = "URL")]
    pub public_url: Option<String>,
    /// Worker threads of the data plane [default: one for each core]
    #[arg(long, env = "OCTELIUM_NODE_WORKERS", value_name = "N")]
    pub workers: Option<usize>,
    /// Where access-log records go: `stdout`, `off` or a file [default: stdout]
    #[arg(long, env = "OCTELIUM_NODE_ACCESS_LOG", value_name = "OUTPUT")]
    pub access_log: Option<String>,
    /// Free space that the access log leaves on the disk of the data directory. Below it, records are dropped and counted [default: 1
    /// GiB, or a tenth of a smaller disk]
    #[arg(long, env = "OCTELIUM_NODE_ACCESS_LOG_FREE_BYTES_MIN", value_name = "N")]
    pub access_log_free_bytes_min: Option<u64>,
    /// Level of the node's own log on standard error: `error`, `warn`, `info`, `debug` or a filter [default: info]
    #[arg(long, env = "OCTELIUM_NODE_LOG", value_name = "FILTER")]
    pub log: Option<String>,
    /// `ADDRESS:PORT` that serves `/metrics`, `/startupz`, `/livez` and `/readyz` over plain HTTP [default: none]
    #[arg(long, env = "OCTELIUM_NODE_METRICS_LISTEN", value_name = "ADDRESS")]
    pub metrics_listen: Option<String>,
    /// Bytes of recent access records that are kept for `octeliumctl logs` and `top` [default: 8388608; 0 with accessLog off]
    #[arg(long, env = "OCTELIUM_NODE_RECENT_RECORDS_BYTES_MAX", value_name = "N")]
    pub recent_records_bytes_max: Option<usize>,
    /// Whether metrics also count requests by User [default: from the ClusterConfig]
    #[arg(long, env = "OCTELIUM_NODE_METRICS_BY_USER", value_name = "BOOL")]
    pub metrics_by_user: Option<bool>,
    /// Share of new traces that is sampled, from 0 to 1 [default: from the ClusterConfig]
    #[arg(long, env = "OCTELIUM_NODE_TRACE_RATIO", value_name = "RATIO")]
    pub trace_ratio: Option<f64>,
    /// OTLP receiver for logs, metrics and traces, in addition to those in the ClusterConfig: `http://collector:4318`
    #[arg(long, env = "OCTELIUM_NODE_OTLP_ENDPOINT", value_name = "URL")]
    pub otlp_endpoint: Option<String>,
    /// `grpc` or `http/protobuf` [default: grpc on port 4317, otherwise http/protobuf]
    #[arg(long, env = "OCTELIUM_NODE_OTLP_PROTOCOL", value_name = "PROTOCOL")]
    pub otlp_protocol: Option<String>,
    /// Headers of each export, comma-separated, with percent-encoded values
    #[arg(long, env = "OCTELIUM_NODE_OTLP_HEADERS", value_name = "KEY=VALUE", hide_env_values = true)]
    pub otlp_headers: Option<Secret>,
    /// `gzip` or `none` [default: none]
    #[arg(long, env = "OCTELIUM_NODE_OTLP_COMPRESSION", value_name = "NAME")]
    pub otlp_compression: Option<String>,
    /// PEM certificates of the CAs to trust for `otlpEndpoint` [default: the system's]
    #[arg(long, env = "OCTELIUM_NODE_OTLP_CA_FILE", value_name = "FILE")]
    pub otlp_ca_file: Option<PathBuf>,
    /// PEM chain for mutual TLS with `otlpEndpoint`
    #[arg(long, env = "OCTELIUM_NODE_OTLP_CLIENT_CERTIFICATE", value_name = "FILE")]
    pub otlp_client_certificate: Option<PathBuf>,
    /// PEM key of `otlpClientCertificate`
    #[arg(long, env = "OCTELIUM_NODE_OTLP_CLIENT_KEY", value_name = "FILE")]
    pub otlp_client_key: Option<PathBuf>,
    /// Time that requests in flight get to finish when the node stops [default: 30s]
    #[arg(long, env = "OCTELIUM_NODE_DRAIN_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub drain_timeout: Option<String>,
    /// Time for which a stopping node keeps serving while /readyz fails, so that load balancers can react [default: none]
    #[arg(long, env = "OCTELIUM_NODE_DRAIN_DELAY", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub drain_delay: Option<String>,
    /// Addresses of upstreams that override DNS: `HOST=ADDRESS:PORT` or `HOST:PORT=ADDRESS:PORT`, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_RESOLVE", value_delimiter = ',', value_name = "RULE")]
    pub resolve: Option<Vec<String>>,
    /// PEM certificate chain for callers. It replaces the cluster's own certificate for the names that it covers
    #[arg(long, env = "OCTELIUM_NODE_TLS_CERTIFICATE", value_name = "FILE")]
    pub tls_certificate: Option<PathBuf>,
    /// PEM key of `tlsCertificate`
    #[arg(long, env = "OCTELIUM_NODE_TLS_KEY", value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// More certificates, each as `CHAIN=KEY`, comma-separated. A caller gets the one for the name that it requests
    #[arg(long, env = "OCTELIUM_NODE_TLS_CERTIFICATES", value_delimiter = ',', value_name = "FILE=FILE")]
    pub tls_certificates: Option<Vec<String>>,
    /// Maximum number of connections from callers [default: 20000]
    #[arg(long, env = "OCTELIUM_NODE_CONNECTIONS_MAX", value_name = "N")]
    pub connections_max: Option<usize>,
    /// Maximum number of connections from one address [default: 2000]
    #[arg(long, env = "OCTELIUM_NODE_CONNECTIONS_PER_ADDRESS_MAX", value_name = "N")]
    pub connections_per_address_max: Option<usize>,
    /// Maximum number of requests in flight [default: 20000]
    #[arg(long, env = "OCTELIUM_NODE_REQUESTS_MAX", value_name = "N")]
    pub requests_max: Option<usize>,
    /// Maximum number of requests in flight from one address [default: 2000]
    #[arg(long, env = "OCTELIUM_NODE_REQUESTS_PER_ADDRESS_MAX", value_name = "N")]
    pub requests_per_address_max: Option<usize>,
    /// Maximum total size of buffered request bodies [default: 268435456, or a quarter of the container's memory if that is less]
    #[arg(long, env = "OCTELIUM_NODE_BUFFERED_BYTES_MAX", value_name = "N")]
    pub buffered_bytes_max: Option<usize>,
    /// Maximum total size of the responses that cache plugins store [default: 134217728, or an eighth of the container's memory if that
    /// is less]
    #[arg(long, env = "OCTELIUM_NODE_CACHE_BYTES_MAX", value_name = "N")]
    pub cache_bytes_max: Option<usize>,
    /// Load balancers that may send PROXY headers: addresses or prefixes, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_PROXY_PROTOCOL_FROM", value_delimiter = ',', value_name = "CIDR")]
    pub proxy_protocol_from: Option<Vec<String>>,
    /// Proxies whose X-Forwarded-For is trusted: addresses or prefixes, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_TRUSTED_HOPS", value_delimiter = ',', value_name = "CIDR")]
    pub trusted_hops: Option<Vec<String>>,
    /// Timeout for the TLS handshake, and for a PROXY header [default: 10s]
    #[arg(long, env = "OCTELIUM_NODE_HANDSHAKE_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub handshake_timeout: Option<String>,
    /// Timeout for receiving the head of a request [default: 10s]
    #[arg(long, env = "OCTELIUM_NODE_HEAD_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub head_timeout: Option<String>,
    /// Idle timeout between two requests on a connection. It should be longer than that of a load balancer in front [default: 650s]
    #[arg(long, env = "OCTELIUM_NODE_IDLE_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub idle_timeout: Option<String>,
    /// Idle timeout within a request body [default: 60s]
    #[arg(long, env = "OCTELIUM_NODE_BODY_IDLE_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub body_idle_timeout: Option<String>,
    /// Idle timeout of a response after the caller has closed its side of an HTTP/1.1 connection [default: 5s]
    #[arg(long, env = "OCTELIUM_NODE_HALF_CLOSED_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub half_closed_timeout: Option<String>,
    /// Idle timeout of a WebSocket connection [default: 1h]
    #[arg(long, env = "OCTELIUM_NODE_UPGRADED_IDLE_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub upgraded_idle_timeout: Option<String>,
    /// Timeout for a write to a caller or an upstream that makes no progress [default: 60s]
    #[arg(long, env = "OCTELIUM_NODE_WRITE_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub write_timeout: Option<String>,
    /// Timeout for a whole request, from its head to the end of the response. It does not apply to WebSocket [default: no limit]
    #[arg(long, env = "OCTELIUM_NODE_REQUEST_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub request_timeout: Option<String>,
    /// Time without contact with a leader after which this node rejects requests that need a Session. At least 2s [default: 15s]
    #[arg(long, env = "OCTELIUM_NODE_VIEW_AGE_MAX", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub view_age_max: Option<String>,
    /// Maximum size of a request line [default: 32768]
    #[arg(long, env = "OCTELIUM_NODE_REQUEST_LINE_BYTES_MAX", value_name = "N")]
    pub request_line_bytes_max: Option<usize>,
    /// Maximum size of the head of a request [default: 65536]
    #[arg(long, env = "OCTELIUM_NODE_HEAD_BYTES_MAX", value_name = "N")]
    pub head_bytes_max: Option<usize>,
    /// Maximum number of headers in a request [default: 100]
    #[arg(long, env = "OCTELIUM_NODE_HEADERS_MAX", value_name = "N")]
    pub headers_max: Option<usize>,
    /// Maximum number of concurrent streams on an HTTP/2 connection [default: 1000]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_STREAMS_MAX", value_name = "N")]
    pub http2_streams_max: Option<usize>,
    /// Maximum size of the headers of an HTTP/2 request, counting 32 extra bytes for each [default: 65536]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_HEADER_BYTES_MAX", value_name = "N")]
    pub http2_header_bytes_max: Option<usize>,
    /// Initial flow-control window of an HTTP/2 stream. It grows with the round-trip time [default: 65536]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_STREAM_WINDOW_BYTES", value_name = "N")]
    pub http2_stream_window_bytes: Option<usize>,
    /// Initial flow-control window of an HTTP/2 connection [default: 1048576]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_CONNECTION_WINDOW_BYTES", value_name = "N")]
    pub http2_connection_window_bytes: Option<usize>,
    /// Maximum number of streams that an HTTP/2 caller may reset, beyond the number of responses that it got [default: 1000]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_RESETS_MAX", value_name = "N")]
    pub http2_resets_max: Option<usize>,
    /// Maximum number of SETTINGS and PING frames per second on an HTTP/2 connection. The same limit applies to empty frames [default:
    /// 100]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_CONTROL_FRAMES_MAX", value_name = "N")]
    pub http2_control_frames_max: Option<usize>,
    /// Timeout for connecting to an upstream, including TLS [default: 10s]
    #[arg(long, env = "OCTELIUM_NODE_UPSTREAM_CONNECT_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub upstream_connect_timeout: Option<String>,
    /// Timeout from sending a request to receiving the head of the upstream's response [default: 60s]
    #[arg(long, env = "OCTELIUM_NODE_UPSTREAM_HEAD_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub upstream_head_timeout: Option<String>,
    /// Idle timeout within the body of an upstream's response [default: 60s]
    #[arg(long, env = "OCTELIUM_NODE_UPSTREAM_BODY_IDLE_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub upstream_body_idle_timeout: Option<String>,
    /// Idle timeout within a live stream, such as server-sent events or a gRPC call [default: 1h]
    #[arg(long, env = "OCTELIUM_NODE_EVENT_STREAM_IDLE_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub event_stream_idle_timeout: Option<String>,
    /// UDP address for the WireGuard traffic of `octelium connect`: `ADDRESS:PORT` or `off` [default: that of the first https listener]
    #[arg(long, env = "OCTELIUM_NODE_TUNNEL_LISTEN", value_name = "ADDRESS")]
    pub tunnel_listen: Option<String>,
    /// Public address of this node's UDP port, if the node is behind NAT or a load balancer: `IP` or `IP:PORT` [default: the address at
    /// which each client reached the API]
    #[arg(long, env = "OCTELIUM_NODE_TUNNEL_ADDRESS", value_name = "ADDRESS")]
    pub tunnel_address: Option<String>,
    /// Name servers for clients' queries outside the cluster's domain: `IP` or `IP:PORT`, comma-separated [default: those of
    /// /etc/resolv.conf]
    #[arg(long, env = "OCTELIUM_NODE_TUNNEL_RESOLVERS", value_delimiter = ',', value_name = "ADDRESS")]
    pub tunnel_resolvers: Option<Vec<String>>,
    /// Maximum total size of the buffers of connections inside tunnels [default: 1073741824, or a quarter of the container's memory if
    /// that is less]
    #[arg(long, env = "OCTELIUM_NODE_TUNNEL_BUFFER_BYTES_MAX", value_name = "N")]
    pub tunnel_buffer_bytes_max: Option<usize>,
    /// `ADDRESS:PORT` on which other nodes of the cluster connect. Without it, this node runs alone
    #[arg(long, env = "OCTELIUM_NODE_CLUSTER_LISTEN", value_name = "ADDRESS")]
    pub cluster_listen: Option<String>,
    /// `HOST:PORT` at which other nodes reach this one [default: clusterListen]
    #[arg(long, env = "OCTELIUM_NODE_CLUSTER_ADDRESS", value_name = "ADDRESS")]
    pub cluster_address: Option<String>,
    /// More places to look for other nodes: `HOST:PORT` of their clusterListen, comma-separated. A name may resolve to several nodes,
    /// like a headless Service of Kubernetes
    #[arg(long, env = "OCTELIUM_NODE_GOSSIP_SEEDS", value_delimiter = ',', value_name = "ADDRESS")]
    pub gossip_seeds: Option<Vec<String>>,
    /// Join a cluster with `TOKEN@HOST:PORT` from `octelium-node token create`. A node that has joined ignores it
    #[arg(long, env = "OCTELIUM_NODE_JOIN", value_name = "TOKEN@HOST:PORT", hide_env_values = true)]
    pub join: Option<Secret>,
    /// Whether a node with an empty data directory creates a new cluster if it finds none. With `false`, it waits for its data
    /// [default: true]
    #[arg(long, env = "OCTELIUM_NODE_NEW_CLUSTER", value_name = "BOOL")]
    pub new_cluster: Option<bool>,
    /// Maximum number of voters. Other nodes are learners, which serve requests too [default: 5]
    #[arg(long, env = "OCTELIUM_NODE_VOTERS_MAX", value_name = "N")]
    pub voters_max: Option<usize>,
    /// Time after which an unreachable voter is replaced by a learner [default: 1m]
    #[arg(long, env = "OCTELIUM_NODE_VOTER_GRACE", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub voter_grace: Option<String>,
    /// Time that a request near a strict rate limit waits for the cluster's decision [default: 1s]
    #[arg(long, env = "OCTELIUM_NODE_RATE_LIMIT_WAIT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub rate_limit_wait: Option<String>,
    /// Maximum number of idle connections that a worker keeps to one upstream [default: 512]
    #[arg(long, env = "OCTELIUM_NODE_UPSTREAM_IDLE_PER_UPSTREAM_MAX", value_name = "N")]
    pub upstream_idle_per_upstream_max: Option<usize>,
    /// Maximum number of idle connections that a worker keeps to all upstreams [default: 1024]
    #[arg(long, env = "OCTELIUM_NODE_UPSTREAM_IDLE_MAX", value_name = "N")]
    pub upstream_idle_max: Option<usize>,
    /// Time for which an idle connection to an upstream is kept [default: 90s]
    #[arg(long, env = "OCTELIUM_NODE_UPSTREAM_IDLE_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub upstream_idle_timeout: Option<String>,
    /// Name of the StatefulSet that this node belongs to. Without it, the node does not use Kubernetes
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_RELEASE", value_name = "NAME")]
    pub kubernetes_release: Option<String>,
    /// Kubeconfig file with the API server and the namespace [default: the pod's ServiceAccount]
    #[arg(long, env = "OCTELIUM_NODE_KUBECONFIG", value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// Whether managed containers run as Deployments [default: true]
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_CONTAINERS", value_name = "BOOL")]
    pub kubernetes_containers: Option<bool>,
    /// Whether the objects of `octelium.com/v1` in the namespace are applied [default: true]
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_RESOURCES", value_name = "BOOL")]
    pub kubernetes_resources: Option<bool>,
    /// Only objects whose label `octelium.com/class` has this value are applied [default: objects without the label]
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_CLASS", value_name = "NAME")]
    pub kubernetes_class: Option<String>,
    /// Kubernetes Secrets that no resource may refer to, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_PRIVATE_SECRETS", value_delimiter = ',', value_name = "NAME")]
    pub kubernetes_private_secrets: Option<Vec<String>>,
    /// Private networks that managed containers may reach, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_CONTAINER_EGRESS", value_delimiter = ',', value_name = "CIDR")]
    pub kubernetes_container_egress: Option<Vec<String>>,
    /// Name of this pod. With it, the node creates, joins and leaves its cluster automatically
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_POD", value_name = "NAME")]
    pub kubernetes_pod: Option<String>,
    /// The pod's projected ServiceAccount token for the audience `octelium-nodes` [default: /var/run/secrets/octelium/token]
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_JOIN_TOKEN", value_name = "FILE")]
    pub kubernetes_join_token: Option<PathBuf>,
    /// File with a secret that all pods share. They join with it where TokenReviews are not allowed
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_JOIN_SECRET", value_name = "FILE")]
    pub kubernetes_join_secret: Option<PathBuf>,
    /// Time that a stopping pod waits for the other voters to form a healthy majority [default: 1m]
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_STOP_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub kubernetes_stop_timeout: Option<String>,
    /// Unix socket of Docker or Podman, which then runs the managed containers of a single node
    #[arg(long, env = "OCTELIUM_NODE_CONTAINER_SOCKET", value_name = "FILE")]
    pub container_socket: Option<PathBuf>,
}
}

/// The lowest `viewAgeMax`. Less would refuse requests after a short disturbance.
const VIEW_AGE_LEAST: Duration = Duration::from_secs(2);

/// The default of `recentRecordsBytesMax`: about 5 000 records.
const RECENT_RECORDS_BYTES: usize = 8 << 20;

/// The most `gossipSeeds`. More are a mistake.
const SEEDS_MAX: usize = 32;

/// A setting whose value is never shown.
#[derive(Clone, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl FromStr for Secret {
    type Err = std::convert::Infallible;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("…")
    }
}

/// The settings of a node that is one of several.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "each is explained in Settings")]
pub struct Clustered {
    pub listen: SocketAddr,
    /// `None`: where it listens.
    pub address: Option<String>,
    pub voters_max: usize,
    pub voter_grace: Duration,
    pub gossip_seeds: Vec<String>,
    pub join: Option<Arc<Invitation>>,
}

/// A certificate of the operator's own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// A PEM chain.
    pub certificate: PathBuf,
    /// Its PEM key.
    pub key: PathBuf,
}

/// One listening address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listen {
    /// Address and port.
    pub address: SocketAddr,
    /// Whether callers speak TLS.
    pub is_tls: bool,
    /// Whether they come through a load balancer that speaks the PROXY protocol.
    pub is_proxied: bool,
}

/// As it is written in the settings.
impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, is_tls, is_proxied } = self;
        let (scheme, proxied) =
            (if *is_tls { "https" } else { "http" }, if *is_proxied { "?proxyProtocol=true" } else { "" });
        write!(f, "{scheme}://{address}{proxied}")
    }
}

/// Checked settings.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "each is explained in Settings")]
pub struct Config {
    pub domain: String,
    pub data_dir: PathBuf,
    pub listen: Vec<Listen>,
    pub public_url: String,
    pub workers: usize,
    pub access_log: Output,
    pub access_log_free_bytes_min: Option<u64>,
    pub log: String,
    pub metrics_listen: Option<SocketAddr>,
    pub recent_records_bytes_max: usize,
    pub telemetry: TelemetrySettings,
    pub drain_timeout: Duration,
    pub drain_delay: Duration,
    pub request_timeout: Option<Duration>,
    pub view_age_max: Duration,
    pub rate_limit_wait: Duration,
    pub resolve: Overrides,
    pub certificates: Vec<CertificateFiles>,
    pub admission: AdmissionLimits,
    /// `None`: what the memory of this machine or container allows.
    pub buffered_bytes_max: Option<usize>,
    /// `None`: likewise.
    pub cache_bytes_max: Option<usize>,
    pub proxy_protocol_from: Networks,
    pub trusted_hops: Networks,
    pub handshake_timeout: Duration,
    pub limits: Limits,
    pub http2: octelium_http2::Limits,
    pub pool: PoolLimits,
    pub tunnel: TunnelSettings,
    pub new_cluster: bool,
    pub cluster: Option<Clustered>,
    pub kubernetes: Option<Kubernetes>,
    pub pod: Option<PodSettings>,
    pub container_socket: Option<PathBuf>,
}

impl Settings {
    /// Reads a file.
    ///
    /// # Errors
    /// With file, line and key.
    pub fn read(path: &Path) -> Result<Self> {
        let bytes = fs::read(path).with_context(|| format!("reading {}", path.display()))?;
        let text = text::decode(bytes).with_context(|| format!("reading {}", path.display()))?;
        serde_saphyr::from_str(&text).map_err(|error| match text::invisible_in_yaml(&text).next() {
            Some(unseen) => anyhow!("{}:{unseen} stands where nobody sees it: delete it", path.display()),
            None => anyhow!(mistakes::explain(&path.display().to_string(), &text, &error)),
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
        let kubernetes = kubernetes::check(&self)?;
        let pod = pod::check(&self)?;
        let tunnel = tunnel::check(&self)?;
        let telemetry = telemetry::check(&self, &|name| std::env::var(name).ok())?;
        let domain = self
            .domain
            .ok_or_else(|| anyhow!("domain is not set: give --domain, OCTELIUM_NODE_DOMAIN or `domain` in the file"))?;
        if !is_domain(&domain) {
            bail!("domain: `{domain}` is not a domain in lower case, like `example.com`");
        }
        let listen = self.listen.unwrap_or_else(|| vec!["https://0.0.0.0:443".into()]);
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
        let public_url = self.public_url.unwrap_or_else(|| format!("https://{domain}"));
        let parsed =
            url::Url::parse(&public_url).map_err(|error| anyhow!("publicUrl: `{public_url}` is not a URL: {error}"))?;
        if !parsed.username().is_empty() || parsed.password().is_some() {
            bail!("publicUrl: a user or a password stands in it; it must be http(s)://HOST[:PORT] and nothing else");
        }
        let has_more = parsed.path() != "/" || parsed.query().is_some() || parsed.fragment().is_some();
        if !matches!(parsed.scheme(), "http" | "https") || has_more {
            bail!("publicUrl: `{public_url}` must be http(s)://HOST[:PORT] and nothing else");
        }
        let workers = match self.workers {
            None => std::thread::available_parallelism().map_or(1, usize::from),
            Some(n) if (1..=1024).contains(&n) => n,
            Some(n) => bail!("workers: {n} is not between 1 and 1024"),
        };
        let mut certificates = match (self.tls_certificate, self.tls_key) {
            (None, None) => Vec::new(),
            (Some(certificate), Some(key)) => vec![CertificateFiles { certificate, key }],
            _ => bail!("tlsCertificate and tlsKey belong together"),
        };
        for pair in self.tls_certificates.unwrap_or_default() {
            certificates.push(parse_certificate(&pair)?);
        }
        let mut limits = Limits::default();
        set_duration(&mut limits.head_timeout, "headTimeout", self.head_timeout)?;
        set_duration(&mut limits.idle_timeout, "idleTimeout", self.idle_timeout)?;
        set_duration(&mut limits.body_idle_timeout, "bodyIdleTimeout", self.body_idle_timeout)?;
        set_duration(&mut limits.half_closed_timeout, "halfClosedTimeout", self.half_closed_timeout)?;
        set_duration(&mut limits.upgraded_idle_timeout, "upgradedIdleTimeout", self.upgraded_idle_timeout)?;
        set_duration(&mut limits.write_timeout, "writeTimeout", self.write_timeout)?;
        set_number(
            &mut limits.request_line_bytes_max,
            "requestLineBytesMax",
            self.request_line_bytes_max,
            64..=1 << 20,
        )?;
        set_number(&mut limits.head_bytes_max, "headBytesMax", self.head_bytes_max, 256..=1 << 20)?;
        set_number(&mut limits.headers_max, "headersMax", self.headers_max, 1..=1000)?;
        (limits.trailers_max, limits.trailer_bytes_max) = (limits.headers_max, limits.head_bytes_max);
        let mut pool = PoolLimits::default();
        set_duration(&mut pool.connect_timeout, "upstreamConnectTimeout", self.upstream_connect_timeout)?;
        set_duration(&mut pool.response_head_timeout, "upstreamHeadTimeout", self.upstream_head_timeout)?;
        set_duration(&mut pool.body_idle_timeout, "upstreamBodyIdleTimeout", self.upstream_body_idle_timeout)?;
        let event_streams = &mut pool.event_stream_idle_timeout;
        set_duration(event_streams, "eventStreamIdleTimeout", self.event_stream_idle_timeout)?;
        set_duration(&mut pool.idle_timeout, "upstreamIdleTimeout", self.upstream_idle_timeout)?;
        let per_upstream = self.upstream_idle_per_upstream_max;
        set_number(&mut pool.idle_per_key_max, "upstreamIdlePerUpstreamMax", per_upstream, 0..=100_000)?;
        set_number(&mut pool.idle_max, "upstreamIdleMax", self.upstream_idle_max, 0..=100_000)?;
        (pool.write_timeout, limits.live_idle_timeout) = (limits.write_timeout, pool.event_stream_idle_timeout);
        let request_timeout = match self.request_timeout {
            None => None,
            set => {
                let mut timeout = Duration::ZERO;
                set_duration(&mut timeout, "requestTimeout", set)?;
                Some(timeout)
            }
        };
        let mut rate_limit_wait = Duration::from_secs(1);
        set_duration(&mut rate_limit_wait, "rateLimitWait", self.rate_limit_wait)?;
        let mut view_age_max = Duration::from_secs(15);
        set_duration(&mut view_age_max, "viewAgeMax", self.view_age_max)?;
        if view_age_max < VIEW_AGE_LEAST {
            bail!("viewAgeMax: must be at least 2s, since a leader is heard each half second");
        }
        let metrics_listen = self.metrics_listen.map(|text| {
            text.parse().map_err(|_| anyhow!("metricsListen: `{text}` must be ADDRESS:PORT, like 127.0.0.1:9464"))
        });
        let metrics_listen = metrics_listen.transpose()?;
        if let Some(taken) =
            metrics_listen.filter(|address| listen.iter().any(|listen| overlap(listen.address, *address)))
        {
            bail!("metricsListen: `{taken}` is taken by `listen`: choose another port");
        }
        let mut drain_timeout = Duration::from_secs(30);
        set_duration(&mut drain_timeout, "drainTimeout", self.drain_timeout)?;
        let mut drain_delay = Duration::ZERO;
        set_duration(&mut drain_delay, "drainDelay", self.drain_delay)?;
        let mut handshake_timeout = Duration::from_secs(10);
        set_duration(&mut handshake_timeout, "handshakeTimeout", self.handshake_timeout)?;
        let mut admission = AdmissionLimits::default();
        for (place, name, found) in [
            (&mut admission.connections_max, "connectionsMax", self.connections_max),
            (&mut admission.connections_per_address_max, "connectionsPerAddressMax", self.connections_per_address_max),
            (&mut admission.requests_max, "requestsMax", self.requests_max),
            (&mut admission.requests_per_address_max, "requestsPerAddressMax", self.requests_per_address_max),
        ] {
            set_number(place, name, found, 1..=10_000_000)?;
        }
        let buffered = self.buffered_bytes_max;
        set_number(&mut 0, "bufferedBytesMax", buffered, 1 << 20..=1 << 40)?;
        set_number(&mut 0, "cacheBytesMax", self.cache_bytes_max, 1 << 20..=1 << 40)?;
        let proxy_protocol_from = parse_networks("proxyProtocolFrom", self.proxy_protocol_from)?;
        if proxy_protocol_from.is_empty() && listen.iter().any(|listen| listen.is_proxied) {
            bail!("proxyProtocolFrom: name the load balancers of the listeners with proxyProtocol=true");
        }
        let trusted_hops = parse_networks("trustedHops", self.trusted_hops)?;
        let cluster = Cluster {
            listen: self.cluster_listen,
            address: self.cluster_address,
            join: self.join,
            voters_max: self.voters_max,
            voter_grace: self.voter_grace,
            gossip_seeds: self.gossip_seeds,
        };
        let cluster = cluster.check()?;
        if self.container_socket.is_some() && (cluster.is_some() || kubernetes.is_some()) {
            bail!(
                "containerSocket: only this machine reaches its containers; leave out clusterListen and kubernetesRelease"
            );
        }
        let http2 = Http2 {
            streams_max: self.http2_streams_max,
            header_bytes_max: self.http2_header_bytes_max,
            stream_window_bytes: self.http2_stream_window_bytes,
            connection_window_bytes: self.http2_connection_window_bytes,
            resets_max: self.http2_resets_max,
            control_frames_max: self.http2_control_frames_max,
        };
        let http2 = http2.check(&limits)?;
        let mut resolve: HashMap<String, Vec<SocketAddr>> = HashMap::new();
        for rule in self.resolve.unwrap_or_default() {
            let (host, address) = parse_resolve(&rule)?;
            resolve.entry(host).or_default().push(address);
        }
        let access_log = self.access_log.as_deref().unwrap_or("stdout").parse()?;
        let recent_default = if access_log == Output::Off { 0 } else { RECENT_RECORDS_BYTES };
        set_number(
            &mut 0,
            "recentRecordsBytesMax",
            self.recent_records_bytes_max.filter(|bytes| *bytes > 0),
            1 << 20..=256 << 20,
        )?;
        Ok(Config {
            domain,
            data_dir: self.data_dir.unwrap_or_else(|| "octelium-data".into()),
            listen,
            public_url: public_url.trim_end_matches('/').to_owned(),
            workers,
            access_log,
            recent_records_bytes_max: self.recent_records_bytes_max.unwrap_or(recent_default),
            telemetry,
            access_log_free_bytes_min: self.access_log_free_bytes_min,
            log: parse_filter(self.log.as_deref().unwrap_or_default())?,
            metrics_listen,
            drain_timeout,
            drain_delay,
            request_timeout,
            view_age_max,
            rate_limit_wait,
            resolve: Arc::new(resolve),
            certificates,
            admission,
            buffered_bytes_max: buffered,
            cache_bytes_max: self.cache_bytes_max,
            proxy_protocol_from,
            trusted_hops,
            handshake_timeout,
            limits,
            http2,
            pool,
            tunnel,
            new_cluster: self.new_cluster.unwrap_or(true),
            cluster,
            kubernetes,
            pod,
            container_socket: self.container_socket,
        })
    }
}

/// The settings of HTTP/2 alone; the others are those of HTTP/1.1.
struct Http2 {
    streams_max: Option<usize>,
    header_bytes_max: Option<usize>,
    stream_window_bytes: Option<usize>,
    connection_window_bytes: Option<usize>,
    resets_max: Option<usize>,
    control_frames_max: Option<usize>,
}

impl Http2 {
    fn check(self, limits: &Limits) -> Result<octelium_http2::Limits> {
        let mut checked = octelium_http2::Limits {
            headers_max: limits.headers_max,
            target_bytes_max: limits.request_line_bytes_max,
            trailers_max: limits.trailers_max,
            head_timeout: limits.head_timeout,
            idle_timeout: limits.idle_timeout,
            body_idle_timeout: limits.body_idle_timeout,
            live_idle_timeout: limits.live_idle_timeout,
            write_timeout: limits.write_timeout,
            ..octelium_http2::Limits::default()
        };
        const WINDOW_BYTES_MAX: usize = 64 << 20;
        set_u32(&mut checked.streams_max, "http2StreamsMax", self.streams_max, 1..=10_000)?;
        set_u32(&mut checked.header_list_bytes_max, "http2HeaderBytesMax", self.header_bytes_max, 1024..=1 << 20)?;
        // The protocol begins with windows of 65 535 bytes.
        let (stream, connection) = (self.stream_window_bytes, self.connection_window_bytes);
        set_u32(&mut checked.stream_window_bytes, "http2StreamWindowBytes", stream, 65_535..=WINDOW_BYTES_MAX)?;
        let window = &mut checked.connection_window_bytes;
        set_u32(window, "http2ConnectionWindowBytes", connection, 65_535..=WINDOW_BYTES_MAX)?;
        let mut resets_max = usize::try_from(checked.resets_max)?;
        set_number(&mut resets_max, "http2ResetsMax", self.resets_max, 1..=1_000_000)?;
        checked.resets_max = resets_max as u64;
        let frames = &mut checked.control_frames_per_second_max;
        set_u32(frames, "http2ControlFramesMax", self.control_frames_max, 10..=100_000)?;
        Ok(checked)
    }
}

/// The settings of a node among others.
struct Cluster {
    listen: Option<String>,
    address: Option<String>,
    join: Option<Secret>,
    voters_max: Option<usize>,
    voter_grace: Option<String>,
    gossip_seeds: Option<Vec<String>>,
}

impl Cluster {
    fn check(self) -> Result<Option<Clustered>> {
        let Some(listen) = self.listen else {
            let others = [
                ("clusterAddress", self.address.is_some()),
                ("join", self.join.is_some()),
                ("votersMax", self.voters_max.is_some()),
                ("voterGrace", self.voter_grace.is_some()),
                ("gossipSeeds", self.gossip_seeds.is_some()),
            ];
            match others.iter().find(|(_, is_set)| *is_set) {
                Some((name, _)) => {
                    bail!("{name}: it needs clusterListen, where other nodes connect, like 0.0.0.0:7443")
                }
                None => return Ok(None),
            }
        };
        let listen: SocketAddr =
            listen.parse().map_err(|_| anyhow!("clusterListen: `{listen}` must be ADDRESS:PORT, like 0.0.0.0:7443"))?;
        if let Some(address) = &self.address {
            if !is_host_and_port(address) {
                bail!("clusterAddress: `{address}` must be HOST:PORT, like node-1.example.com:7443");
            }
        } else if listen.ip().is_unspecified() {
            bail!("clusterAddress: say where other nodes reach this one, since clusterListen is any address");
        }
        let mut voters_max = 5;
        set_number(&mut voters_max, "votersMax", self.voters_max, 1..=9)?;
        if voters_max % 2 == 0 {
            bail!("votersMax: {voters_max} is even: one voter less survives as many failures");
        }
        let mut voter_grace = Duration::from_secs(60);
        set_duration(&mut voter_grace, "voterGrace", self.voter_grace)?;
        let gossip_seeds = self.gossip_seeds.unwrap_or_default();
        if let Some(wrong) = gossip_seeds.iter().find(|seed| !is_host_and_port(seed)) {
            bail!("gossipSeeds: `{wrong}` must be HOST:PORT, like nodes.example.com:7443");
        }
        if gossip_seeds.len() > SEEDS_MAX {
            bail!("gossipSeeds: {} are more than {SEEDS_MAX}", gossip_seeds.len());
        }
        let join = self.join.map(|join| join.0.parse().map(Arc::new)).transpose()?;
        Ok(Some(Clustered { listen, address: self.address, voters_max, voter_grace, gossip_seeds, join }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(yaml: &str) -> Result<Config> {
        serde_saphyr::from_str::<Settings>(yaml).map_err(|error| anyhow!("{error}"))?.check()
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
    fn a_minimal_file_has_safe_defaults() {
        let config = parse("domain: example.com\n").expect("the domain is enough");
        assert_eq!(config.public_url, "https://example.com");
        let address = "0.0.0.0:443".parse().expect("an address");
        assert_eq!(config.listen, [Listen { address, is_tls: true, is_proxied: false }]);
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
            ("domain: example.com\nrequestsMax: 0", "requestsMax: 0 is not between"),
            ("domain: example.com\njoin: a@b:1", "join: it needs clusterListen"),
            ("domain: example.com\nclusterListen: ':1'", "clusterListen: `:1` must be ADDRESS:PORT"),
            ("domain: example.com\nclusterListen: 0.0.0.0:1", "clusterAddress: say where"),
            ("domain: example.com\nclusterListen: 127.0.0.1:1\nclusterAddress: a", "clusterAddress: `a` must be"),
            ("domain: example.com\nclusterListen: 127.0.0.1:1\ngossipSeeds: [a]", "gossipSeeds: `a` must be HOST:PORT"),
            ("domain: example.com\ngossipSeeds: ['a:1']", "gossipSeeds: it needs clusterListen"),
            ("domain: example.com\nclusterListen: 127.0.0.1:1\nvotersMax: 4", "votersMax: 4 is even"),
            ("domain: example.com\nclusterListen: 127.0.0.1:1\njoin: a@b:1", "join: the token can't be used"),
            ("domain: example.com\nmetricsListen: ':9464'", "metricsListen: `:9464` must be ADDRESS:PORT"),
            ("domain: example.com\nlisten: ['http://[::]:80', 'https://[::]:80']", "listen: `[::]:80` is there twice"),
            (
                "domain: example.com\nmetricsListen: 127.0.0.1:443",
                "metricsListen: `127.0.0.1:443` is taken by `listen`",
            ),
            ("domain: example.com\nworkers: 0", "workers: 0 is not between"),
            ("domain: example.com\nheadTimeout: 10", "headTimeout"),
            ("domain: example.com\nheadTimeout: 10 S", "headTimeout: `10 S` is not a duration"),
            ("domain: example.com\nresolve: ['a']", "resolve: `a` must be"),
            ("domain: example.com\ntlsKey: k.pem", "belong together"),
            ("domain: example.com\npublicUrl: 'https://x/y'", "publicUrl:"),
            ("domain: example.com\npublicUrl: 'https://u:p@x'", "publicUrl: a user"),
            ("domain: example.com\npublicUrl: 'https://x/#y'", "publicUrl:"),
            ("domain: example.com\nlog: verbose", "log: `verbose` is no level: choose off, error, warn"),
            ("domain: example.com\ntlsCertificates: [a.pem]", "tlsCertificates: `a.pem` must be CHAIN=KEY"),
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
            ("workers: two", "1:10: workers: expected a whole number, found `two`"),
            ("domain: a.com\nworkers: 2\nworkers: 3", "3:1: workers: is given twice, first in line 2"),
            (
                "domain: a.com\n---\nworkers: 3",
                "3:1: a second document begins here: settings are one, without `---` within",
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
