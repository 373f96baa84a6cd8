//! Compiled health checks of gRPC endpoints.

use std::time::Duration;

use octelium_api::{
    core::service::spec::{Config, config::upstream},
    duration,
};

const INTERVAL_DEFAULT: Duration = Duration::from_secs(5);

/// The `grpcHealthCheck` block of a configuration.
#[derive(Debug, Clone)]
pub struct HealthCheck {
    /// The service that is asked about; empty for the server as a whole.
    pub service: String,
    /// The pause between two checks.
    pub interval: Duration,
}

impl HealthCheck {
    /// Compiles the block of a valid configuration, if it has one.
    pub fn of(config: &Config) -> Option<Self> {
        let upstream::Type::Loadbalance(balance) = config.upstream.as_ref()?.r#type.as_ref()? else { return None };
        let block = balance.grpc_health_check.as_ref()?;
        let interval = block.interval.as_ref().and_then(|interval| duration::checked(interval).ok());
        Some(Self { service: block.service.clone(), interval: interval.unwrap_or(INTERVAL_DEFAULT) })
    }
}
