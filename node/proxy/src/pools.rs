//! Reads the pools of the request path for the metrics.

use octelium_http::{
    memory,
    occupancy::{Occupancy, WhenFull},
};

use crate::{
    Proxy,
    decision::{authorize, shadow},
    guard::{pace, verdicts},
    inbound::body,
    llm::{misses, prepared},
    observe::access_log::capture,
    playground,
    plugins::basic_auth,
    upstream::{
        forward::{probes, resolver},
        mirrors, outbound,
    },
};

/// Those that all workers share as statics.
pub fn of_process() -> Vec<Occupancy> {
    let windows = octelium_http2::grown_window_bytes();
    let mut all = vec![
        Occupancy::new("http2_window_bytes", WhenFull::Evict, windows, memory::WINDOWS.bytes()),
        octelium_plugins::compression::occupancy(),
        capture::occupancy(),
        mirrors::occupancy(),
        shadow::occupancy(),
        verdicts::occupancy(),
        pace::occupancy(),
        misses::memory::occupancy(),
    ];
    all.extend(body::occupancy());
    all.extend(resolver::RESOLVER.occupancy());
    all.extend(outbound::RESOLVER.occupancy());
    all
}

/// Those that only this worker's thread can read.
pub fn of_worker(proxy: &Proxy) -> Vec<Occupancy> {
    let forwarder = &proxy.forwarder;
    let mut all = vec![
        authorize::occupancy(),
        body::thread_occupancy(),
        playground::occupancy(),
        prepared::occupancy(),
        probes::occupancy(),
        proxy.generated_configs.occupancy(),
        forwarder.pool.occupancy(),
        forwarder.http2.occupancy(),
        forwarder.identity_tokens.occupancy(),
        forwarder.secrets.occupancy(),
        forwarder.upstream_tokens.occupancy(),
        forwarder.user_tokens.occupancy(),
        forwarder.user_tokens.exchanged.occupancy(),
    ];
    all.extend(basic_auth::occupancy());
    all.extend(forwarder.dialer.occupancy());
    all.extend(proxy.token_verifier.occupancy());
    all.extend(octelium_plugins::pools::occupancy());
    all
}
