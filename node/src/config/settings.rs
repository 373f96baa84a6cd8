//! Every setting, as the file, the environment and flags give it.

use std::{fmt, path::PathBuf, str::FromStr};

use clap::Args;
use serde::Deserialize;

use super::values::{duration_text, parse_size, size};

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

            pub(super) fn given(&self) -> Vec<(&'static str, String)> {
                let all = [$((stringify!($field), self.$field.as_ref().map(|value| value as &dyn fmt::Debug))),*];
                all.into_iter().filter_map(|(name, value)| Some((name, format!("{:?}", value?)))).collect()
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
    /// Edition of a new cluster. Choose 2, which the manual describes; 1 keeps the laxer rules and keys of 0.5.0. An
    /// existing cluster keeps its own [default: 1]
    #[arg(long, env = "OCTELIUM_NODE_EDITION", value_name = "1|2")]
    pub edition: Option<u32>,
    /// Directory for the log, snapshots and the sealing key
    #[arg(long, env = "OCTELIUM_NODE_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The only directory that the ClusterConfig's `spec.archive` may name
    #[arg(long, env = "OCTELIUM_NODE_ARCHIVE_DIRECTORY", value_name = "DIR")]
    pub archive_directory: Option<PathBuf>,
    /// Program and arguments, comma-separated, that encrypt the sealing key from standard input to standard output, such as with a KMS
    #[arg(long, env = "OCTELIUM_NODE_SEALING_KEY_WRAP", value_delimiter = ',', value_name = "COMMAND", hide_env_values = true)]
    pub sealing_key_wrap: Option<Vec<String>>,
    /// Program and arguments that decrypt it again
    #[arg(long, env = "OCTELIUM_NODE_SEALING_KEY_UNWRAP", value_delimiter = ',', value_name = "COMMAND", hide_env_values = true)]
    pub sealing_key_unwrap: Option<Vec<String>>,
    /// Time between the regular probes of dependencies. With `off`, only the sealing key is probed [default: 15m]
    #[arg(long, env = "OCTELIUM_NODE_PROBE_INTERVAL", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub probe_interval: Option<String>,
    /// Addresses to listen on: `https://ADDRESS:PORT` or `http://ADDRESS:PORT`, comma-separated. Add `?proxyProtocol=true` behind a
    /// load balancer that uses the PROXY protocol, `?redirect=true` to redirect HTTP to HTTPS, or `?service=NAME` to serve only that
    /// Service, under any host name
    #[arg(long, env = "OCTELIUM_NODE_LISTEN", value_delimiter = ',', value_name = "URL")]
    pub listen: Option<Vec<String>>,
    /// URL at which clients reach the domain, if it is not `https://<domain>`
    #[arg(long, env = "OCTELIUM_NODE_PUBLIC_URL", value_name = "URL")]
    pub public_url: Option<String>,
    /// Folder of the manual, which everybody can read at `https://<domain>/manual/`, or `off` [default: the one installed with
    /// this program]
    #[arg(long, env = "OCTELIUM_NODE_MANUAL", value_name = "DIR")]
    pub manual: Option<String>,
    /// Worker threads of the data plane [default: one for each core]
    #[arg(long, env = "OCTELIUM_NODE_WORKERS", value_name = "N")]
    pub workers: Option<usize>,
    /// Where access-log records go: `stdout`, `off` or a file [default: stdout]
    #[arg(long, env = "OCTELIUM_NODE_ACCESS_LOG", value_name = "OUTPUT")]
    pub access_log: Option<String>,
    /// Free space that the access log leaves on the disk of the data directory. Below it, records are dropped and counted [default: 1
    /// GiB, or a tenth of a smaller disk]
    #[arg(long, env = "OCTELIUM_NODE_ACCESS_LOG_FREE_BYTES_MIN", value_name = "SIZE", value_parser = parse_size::<u64>)]
    #[serde(default, deserialize_with = "size")]
    pub access_log_free_bytes_min: Option<u64>,
    /// Level of the node's own log on standard error: `error`, `warn`, `info`, `debug` or a filter [default: info]
    #[arg(long, env = "OCTELIUM_NODE_LOG", value_name = "FILTER")]
    pub log: Option<String>,
    /// `ADDRESS:PORT` that serves `/metrics`, `/startupz`, `/livez` and `/readyz` over plain HTTP [default: none]
    #[arg(long, env = "OCTELIUM_NODE_METRICS_LISTEN", value_name = "ADDRESS")]
    pub metrics_listen: Option<String>,
    /// Bytes of recent access records that are kept for `octeliumctl logs` and `top` [default: 8MiB; 0 with accessLog off and no records on disk]
    #[arg(long, env = "OCTELIUM_NODE_RECENT_RECORDS_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub recent_records_bytes_max: Option<usize>,
    /// Time for which access records stay in the data directory [default: 30d]
    #[arg(long, env = "OCTELIUM_NODE_RECORDS_KEEP", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub records_keep: Option<String>,
    /// Disk space for them; 0 keeps none [default: a quarter of the disk, at least 2GiB; 0 with accessLog off, unless recordsKeep is set]
    #[arg(long, env = "OCTELIUM_NODE_RECORDS_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<u64>)]
    #[serde(default, deserialize_with = "size")]
    pub records_bytes_max: Option<u64>,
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
    /// Whether this node's own receiver gets the node's log too [default: false]
    #[arg(long, env = "OCTELIUM_NODE_OTLP_NODE_LOGS", value_name = "BOOL")]
    pub otlp_node_logs: Option<bool>,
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
    /// Longer time that model calls, tool calls and transfers get to finish when the node stops [default: 15m, or `drainTimeout` if that is set]
    #[arg(long, env = "OCTELIUM_NODE_MODEL_DRAIN_TIMEOUT", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub model_drain_timeout: Option<String>,
    /// Time for which a stopping node keeps serving while /readyz fails, so that load balancers can react [default: none]
    #[arg(long, env = "OCTELIUM_NODE_DRAIN_DELAY", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub drain_delay: Option<String>,
    /// Addresses of upstreams that override DNS: `HOST=ADDRESS:PORT` or `HOST:PORT=ADDRESS:PORT`, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_RESOLVE", value_delimiter = ',', value_name = "RULE")]
    pub resolve: Option<Vec<String>>,
    /// Forward proxy for upstreams, models, identity providers, ACME and OTLP: `http://[USER:PASSWORD@]HOST:PORT`, `socks5://…` or
    /// `off` [default: off]
    #[arg(long, env = "OCTELIUM_NODE_FORWARD_PROXY", value_name = "URL", hide_env_values = true)]
    pub forward_proxy: Option<Secret>,
    /// Domains, addresses and CIDR ranges that are reached without it, comma-separated [default: those of NO_PROXY]
    #[arg(long, env = "OCTELIUM_NODE_NO_PROXY", value_delimiter = ',', value_name = "HOST")]
    pub no_proxy: Option<Vec<String>>,
    /// Accept the terms of service of the ACME CA, and obtain certificates from it. The ClusterConfig's `spec.acme` replaces the
    /// `acme…` settings
    #[arg(long, env = "OCTELIUM_NODE_ACME_AGREE", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub acme_agree: Option<bool>,
    /// Address at which the ACME CA can reach you
    #[arg(long, env = "OCTELIUM_NODE_ACME_EMAIL", value_name = "ADDRESS")]
    pub acme_email: Option<String>,
    /// Directory of the ACME CA [default: that of Let's Encrypt]
    #[arg(long, env = "OCTELIUM_NODE_ACME_DIRECTORY", value_name = "URL")]
    pub acme_directory: Option<String>,
    /// PEM certificates of the CAs to trust for `acmeDirectory` [default: the system's]
    #[arg(long, env = "OCTELIUM_NODE_ACME_CA_FILE", value_name = "FILE")]
    pub acme_ca_file: Option<PathBuf>,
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
    /// Memory that the node may use. It sizes its pools by this, and sheds load when it gets near [default and maximum: the memory of
    /// the container or machine]
    #[arg(long, env = "OCTELIUM_NODE_MEMORY_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub memory_bytes_max: Option<usize>,
    /// Maximum total size of buffered request bodies [default: a third of the node's memory, or a quarter below 1 GiB]
    #[arg(long, env = "OCTELIUM_NODE_BUFFERED_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub buffered_bytes_max: Option<usize>,
    /// Maximum total size of the responses that cache plugins store [default: 128MiB, at most 1/16 of the node's memory]
    #[arg(long, env = "OCTELIUM_NODE_CACHE_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub cache_bytes_max: Option<usize>,
    /// Disk space for the stored responses of translated models; 0 stores none [default: 2GiB]
    #[arg(long, env = "OCTELIUM_NODE_CONVERSATION_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub conversation_bytes_max: Option<usize>,
    /// Time for which such a response is kept [default: 30d]
    #[arg(long, env = "OCTELIUM_NODE_CONVERSATION_RETENTION", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub conversation_retention: Option<String>,
    /// Memory for the prompts and answers of Services with recordContent; 0 records none [default: 64MiB, at most 1/32 of the node's memory]
    #[arg(long, env = "OCTELIUM_NODE_RECORDED_CONTENT_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub recorded_content_bytes_max: Option<usize>,
    /// Disk space for the prompts and answers of Services with keepContent; 0 keeps none [default: 1GiB]
    #[arg(long, env = "OCTELIUM_NODE_KEPT_CONTENT_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub kept_content_bytes_max: Option<usize>,
    /// Load balancers that may send PROXY headers: addresses or prefixes, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_PROXY_PROTOCOL_FROM", value_delimiter = ',', value_name = "CIDR")]
    pub proxy_protocol_from: Option<Vec<String>>,
    /// Proxies whose X-Forwarded-For is trusted: addresses or prefixes, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_TRUSTED_HOPS", value_delimiter = ',', value_name = "CIDR")]
    pub trusted_hops: Option<Vec<String>>,
    /// Upstreams that may get the node's own identity at a cloud (`workloadIdentity`), comma-separated
    #[arg(long, env = "OCTELIUM_NODE_WORKLOAD_IDENTITY_HOSTS", value_delimiter = ',', value_name = "HOST")]
    pub workload_identity_hosts: Option<Vec<String>>,
    /// The metadata server that gives the node's identity on GKE. Without it or GCE_METADATA_HOST, none is asked
    #[arg(long, env = "OCTELIUM_NODE_GOOGLE_METADATA_HOST", value_name = "HOST")]
    pub google_metadata_host: Option<String>,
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
    /// Maximum size of a request line [default: 32KiB]
    #[arg(long, env = "OCTELIUM_NODE_REQUEST_LINE_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub request_line_bytes_max: Option<usize>,
    /// Maximum size of the head of a request [default: 64KiB]
    #[arg(long, env = "OCTELIUM_NODE_HEAD_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub head_bytes_max: Option<usize>,
    /// Maximum number of headers in a request [default: 100]
    #[arg(long, env = "OCTELIUM_NODE_HEADERS_MAX", value_name = "N")]
    pub headers_max: Option<usize>,
    /// Maximum number of concurrent streams on an HTTP/2 connection [default: 1000]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_STREAMS_MAX", value_name = "N")]
    pub http2_streams_max: Option<usize>,
    /// Maximum size of the headers of an HTTP/2 request, counting 32 extra bytes for each [default: 64KiB]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_HEADER_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub http2_header_bytes_max: Option<usize>,
    /// Initial flow-control window of an HTTP/2 stream. It grows with the round-trip time [default: 64KiB]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_STREAM_WINDOW_BYTES", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub http2_stream_window_bytes: Option<usize>,
    /// Initial flow-control window of an HTTP/2 connection [default: 1MiB]
    #[arg(long, env = "OCTELIUM_NODE_HTTP2_CONNECTION_WINDOW_BYTES", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
    pub http2_connection_window_bytes: Option<usize>,
    /// Maximum number of streams that an HTTP/2 caller may reset right after opening them, in a minute [default: 1000]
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
    /// Maximum total size of the buffers of connections inside tunnels [default: 1GiB, at most 1/8 of the node's memory]
    #[arg(long, env = "OCTELIUM_NODE_TUNNEL_BUFFER_BYTES_MAX", value_name = "SIZE", value_parser = parse_size::<usize>)]
    #[serde(default, deserialize_with = "size")]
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
    /// The availability zone or rack of this node. Votes are spread over the zones [default: a pod's zone in Kubernetes]
    #[arg(long, env = "OCTELIUM_NODE_ZONE", value_name = "NAME")]
    pub zone: Option<String>,
    /// Maximum number of voters. Other nodes are learners, which serve requests too [default: 5]
    #[arg(long, env = "OCTELIUM_NODE_VOTERS_MAX", value_name = "N")]
    pub voters_max: Option<usize>,
    /// Time after which an unreachable voter is replaced by a learner [default: 1m]
    #[arg(long, env = "OCTELIUM_NODE_VOTER_GRACE", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub voter_grace: Option<String>,
    /// Time that a request waits near a strict rate limit or a budget. If it is unset, budgets wait 8s [default: 1s]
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
    /// Age after which a connection to an upstream gets no more requests, so that traffic follows changes [default: 20s]
    #[arg(long, env = "OCTELIUM_NODE_UPSTREAM_AGE_MAX", value_name = "DURATION")]
    #[serde(default, deserialize_with = "duration_text")]
    pub upstream_age_max: Option<String>,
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
    /// Whether Gateways and their routes in all namespaces are served [default: false]
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_GATEWAY_API", value_name = "BOOL")]
    #[serde(rename = "kubernetesGatewayAPI")]
    pub kubernetes_gateway_api: Option<bool>,
    /// Whether Ingresses in all namespaces are served [default: false]
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_INGRESS", value_name = "BOOL")]
    pub kubernetes_ingress: Option<bool>,
    /// Type of the Kubernetes Services of Gateways and Ingresses: `LoadBalancer`, `NodePort` or `ClusterIP` [default: LoadBalancer]
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_ROUTE_SERVICE_TYPE", value_name = "TYPE")]
    pub kubernetes_route_service_type: Option<String>,
    /// Kubernetes Secrets that no resource may refer to, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_PRIVATE_SECRETS", value_delimiter = ',', value_name = "NAME")]
    pub kubernetes_private_secrets: Option<Vec<String>>,
    /// Private networks that managed containers may reach, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_CONTAINER_EGRESS", value_delimiter = ',', value_name = "CIDR")]
    pub kubernetes_container_egress: Option<Vec<String>>,
    /// Namespaces whose Kubernetes Services can be upstreams, comma-separated
    #[arg(long, env = "OCTELIUM_NODE_KUBERNETES_UPSTREAM_NAMESPACES", value_delimiter = ',', value_name = "NAME")]
    pub kubernetes_upstream_namespaces: Option<Vec<String>>,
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

/// A setting whose value is never shown.
#[derive(Clone, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub(super) String);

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
