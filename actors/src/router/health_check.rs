//! Compiled health checks of endpoints.

use std::time::Duration;

use http::HeaderValue;
use octelium_api::{
    core::service::spec::{
        Config,
        config::{http::header::host, upstream},
    },
    duration, meta,
};

use super::compile::http_of;

const INTERVAL_DEFAULT: Duration = Duration::from_secs(5);
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);

/// The `healthCheck` or `grpcHealthCheck` block of a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthCheck {
    /// What is sent.
    pub probe: Probe,
    /// The pause between two checks.
    pub interval: Duration,
    /// The limit for one check, connecting included.
    pub timeout: Duration,
    /// The `Host` that the configuration sets for all requests, if it does.
    pub host: Option<HeaderValue>,
    /// Whether `Host` is the Service's name instead.
    pub preserves_host: bool,
}

/// The request of a health check.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Probe {
    /// A GET for this path and query.
    Http(String),
    /// gRPC's own check of this service; empty for the server as a whole.
    Grpc(String),
}

impl HealthCheck {
    /// Compiles the block of a valid configuration, if it has one.
    pub fn of(config: &Config) -> Option<Self> {
        let upstream = config.upstream.as_ref()?;
        let (probe, interval, timeout) = match (&upstream.health_check, &upstream.r#type) {
            (Some(block), _) => (Probe::Http(block.path.clone()), block.interval, block.timeout),
            (None, Some(upstream::Type::Loadbalance(balance))) => {
                let block = balance.grpc_health_check.as_ref()?;
                (Probe::Grpc(block.service.clone()), block.interval, None)
            }
            (None, _) => return None,
        };
        let time = |written: Option<meta::Duration>| duration::to_std(&written?);
        let rule = http_of(config).and_then(|http| http.header.as_ref()?.host.as_ref()?.r#type.as_ref());
        Some(Self {
            probe,
            interval: time(interval).unwrap_or(INTERVAL_DEFAULT),
            timeout: time(timeout).unwrap_or(TIMEOUT_DEFAULT),
            host: if let Some(host::Type::Value(text)) = rule { HeaderValue::from_str(text).ok() } else { None },
            preserves_host: matches!(rule, Some(host::Type::Preserve(true))),
        })
    }
}
