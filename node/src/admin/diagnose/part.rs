//! What a node tells of itself.

use std::io::{self, Read};

use flate2::{
    Compression,
    bufread::{GzDecoder, GzEncoder},
};
use octelium_api::{duration, level::Level};
use octelium_telemetry::metrics::prometheus::{self, Format};
use prost::Message;
use serde_json::{Value, json};

use super::tar::Archive;
use crate::{
    served::Served,
    telemetry::{metrics::Sources, recent_log::RecentLog, redact::OMITTED},
};

const SERIES_PER_METRIC_MAX: usize = 200;
const BYTES_MAX: u64 = 32 << 20;
/// The settings that are shown although they aren't numbers, booleans or durations.
const SETTINGS: &str = "access_log cluster_address cluster_listen data_dir domain gossip_seeds kubernetes_class kubernetes_pod \
                        kubernetes_release kubernetes_route_service_type kubernetes_upstream_namespaces listen log manual metrics_listen \
                        no_proxy otlp_compression otlp_protocol proxy_protocol_from public_url resolve trusted_hops tunnel_address \
                        tunnel_listen tunnel_resolvers";

/// The texts of a node's files.
#[derive(Clone, PartialEq, Message)]
pub struct Part {
    #[prost(string, tag = "1")]
    node: String,
    #[prost(string, tag = "2")]
    settings: String,
    #[prost(string, tag = "3")]
    metrics: String,
    #[prost(string, tag = "4")]
    log: String,
}

/// This node's part, compressed for another node.
pub fn answer(served: &Served) -> Option<Vec<u8>> {
    let part = Part::of(served).encode_to_vec();
    let mut answer = Vec::new();
    GzEncoder::new(&part[..], Compression::fast()).read_to_end(&mut answer).ok()?;
    Some(answer)
}

impl Part {
    pub fn of(served: &Served) -> Self {
        let sources = served.sources.get();
        let node = json!({
            "version": env!("CARGO_PKG_VERSION"),
            "gitCommit": option_env!("OCTELIUM_GIT_COMMIT"),
            "level": Level::CURRENT.0,
            "os": std::env::consts::OS,
            "architecture": std::env::consts::ARCH,
            "kernel": octelium_platform::kernel_release().unwrap_or_default(),
            "cores": std::thread::available_parallelism().map_or(0, usize::from),
            "waitsFor": sources.map_or_else(|| served.startup.text(), |it| it.unready().unwrap_or_default().to_owned()),
            "appliedIndex": served.replica.get().map(|replica| replica.state().index()),
        });
        let settings: Value = served.settings.iter().map(|(name, value)| setting(name, value)).collect();
        Self {
            node: format!("{node:#}\n"),
            settings: format!("{settings:#}\n"),
            metrics: sources.map(metrics).unwrap_or_default(),
            log: RecentLog::text(),
        }
    }

    /// The inverse of [`answer`].
    pub fn read(answer: &[u8]) -> Option<Self> {
        let mut bytes = Vec::new();
        GzDecoder::new(answer).take(BYTES_MAX).read_to_end(&mut bytes).ok()?;
        Self::decode(&bytes[..]).ok().filter(|part| !part.node.is_empty())
    }

    pub fn write(&self, id: &str, archive: &mut Archive) -> io::Result<()> {
        let Self { node, settings, metrics, log } = self;
        let files = [("node.json", node), ("settings.json", settings), ("metrics.txt", metrics), ("log.txt", log)];
        files.into_iter().try_for_each(|(name, text)| archive.add(&format!("nodes/{id}/{name}"), text))
    }
}

/// A setting under the name of its flag. The `Debug` form of a plain value is JSON.
fn setting(name: &str, debug: &str) -> (String, Value) {
    let value = serde_json::from_str::<Value>(debug).ok().filter(|value| {
        let is_plain = value.is_number() || value.is_boolean() || value.as_str().and_then(duration::parse).is_some();
        is_plain || SETTINGS.split(' ').any(|listed| listed == name)
    });
    (name.replace('_', "-"), value.unwrap_or_else(|| OMITTED.into()))
}

fn metrics(sources: &Sources) -> String {
    let (mut families, mut left_out) = (sources.collect(), 0);
    for family in &mut families {
        left_out += family.points.len().saturating_sub(SERIES_PER_METRIC_MAX);
        family.points.truncate(SERIES_PER_METRIC_MAX);
    }
    format!("{}# {left_out} series are left out\n", prometheus::text(&families, Format::Text))
}
