//! Where one signal is sent, and how.

use std::{path::PathBuf, sync::Arc, time::Duration};

use http::{HeaderName, HeaderValue, Uri};
use octelium_actors::router::{Upstream, compile};
use octelium_api::{
    core::{
        cluster_config::spec::telemetry::{
            Receiver,
            receiver::{self, Compression, header},
        },
        service::spec::config::Tls,
    },
    duration,
    validate::telemetry::endpoint,
};
use octelium_telemetry::Signal;
use url::{Position, Url};

use super::CertificateFiles;

const TIMEOUT: Duration = Duration::from_secs(10);

/// One signal of one receiver.
#[derive(Debug, Clone, PartialEq)]
pub struct Destination {
    /// The receiver's name.
    pub receiver: String,
    /// What is sent.
    pub signal: Signal,
    /// The server, and whether it speaks gRPC.
    pub server: Upstream,
    /// The whole URL for gRPC; path and query for HTTP.
    pub target: Uri,
    /// The headers of each export.
    pub headers: Vec<(HeaderName, HeaderSource)>,
    /// The CAs to trust. Files are read for each connection, so that renewed ones take effect.
    pub ca_file: Option<PathBuf>,
    /// The client certificate.
    pub certificate: Option<CertificateFiles>,
    /// Whether exports are compressed.
    pub is_gzip: bool,
    /// Whether metrics are sent as changes.
    pub is_delta: bool,
    /// The time limit for one export.
    pub timeout: Duration,
}

/// The value of a header.
#[derive(Debug, Clone, PartialEq)]
pub enum HeaderSource {
    /// This one.
    Value(HeaderValue),
    /// What the Secret of this name holds at the time of the export.
    Secret(Arc<str>),
}

impl Destination {
    /// A destination with default settings. Over HTTP, `url` has the signal's path.
    ///
    /// # Errors
    /// What is wrong with the URL, in a sentence.
    pub fn new(receiver: &str, signal: Signal, url: &Url, is_grpc: bool, tls: &Tls) -> Result<Self, String> {
        let server = Upstream { is_grpc, is_http2: is_grpc, ..compile::upstream(url.as_str(), tls, is_grpc)? };
        let service = match signal {
            Signal::Logs | Signal::NodeLogs | Signal::Audit => "logs.v1.LogsService",
            Signal::Metrics => "metrics.v1.MetricsService",
            Signal::Traces | Signal::ModelTraces => "trace.v1.TraceService",
        };
        let target = match is_grpc {
            true => format!("{url}opentelemetry.proto.collector.{service}/Export"),
            false => url[Position::BeforePath..].to_owned(),
        };
        Ok(Self {
            receiver: receiver.to_owned(),
            signal,
            server,
            target: target.parse().map_err(|error| format!("not a URL: {error}"))?,
            headers: Vec::new(),
            ca_file: None,
            certificate: None,
            is_gzip: false,
            is_delta: false,
            timeout: TIMEOUT,
        })
    }

    /// One for each signal of a receiver of the ClusterConfig.
    pub(crate) fn of_receiver(receiver: &Receiver) -> Result<Vec<Self>, String> {
        let (base, is_grpc) = endpoint(&receiver.endpoint, receiver.protocol())?;
        let headers: Option<Vec<_>> = receiver.headers.iter().map(parse_header).collect();
        let (headers, tls) = (headers.ok_or("a header is invalid")?, receiver.tls.clone().unwrap_or_default());
        let names = [
            (Signal::Logs, receiver::Signal::Logs),
            (Signal::Metrics, receiver::Signal::Metrics),
            (Signal::Traces, receiver::Signal::Traces),
            (Signal::NodeLogs, receiver::Signal::NodeLogs),
            (Signal::Audit, receiver::Signal::Audit),
            (Signal::ModelTraces, receiver::Signal::ModelTraces),
        ];
        let is_listed = |name| receiver.signals().any(|one| one == name);
        let wanted = names.into_iter().filter(|(signal, name)| match receiver.signals.is_empty() {
            true => Signal::DEFAULT.contains(signal) || *signal == Signal::Audit,
            // A receiver of all traces would get those of models twice.
            false if *signal == Signal::ModelTraces && is_listed(receiver::Signal::Traces) => false,
            false => is_listed(*name),
        });
        wanted
            .map(|(signal, _)| {
                Ok(Self {
                    headers: headers.clone(),
                    is_gzip: receiver.compression() == Compression::Gzip,
                    is_delta: signal == Signal::Metrics && receiver.temporality() == receiver::Temporality::Delta,
                    timeout: receiver.timeout.as_ref().and_then(duration::to_std).unwrap_or(TIMEOUT),
                    ..Self::new(&receiver.name, signal, &signal_url(base.clone(), signal, is_grpc), is_grpc, &tls)?
                })
            })
            .collect()
    }
}

/// The URL of a signal at a receiver that takes all of them.
pub fn signal_url(mut base: Url, signal: Signal, is_grpc: bool) -> Url {
    if !is_grpc {
        base.set_path(&format!("{}/v1/{}", base.path().trim_end_matches('/'), signal.carrier().name()));
    }
    base
}

fn parse_header(header: &receiver::Header) -> Option<(HeaderName, HeaderSource)> {
    let source = match header.r#type.as_ref()? {
        header::Type::Value(value) => HeaderSource::Value(value.trim().parse().ok()?),
        header::Type::FromSecret(name) => HeaderSource::Secret(name.as_str().into()),
    };
    Some((header.key.parse().ok()?, source))
}
