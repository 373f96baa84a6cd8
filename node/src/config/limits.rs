//! The settings that bound connections and requests.

use std::time::Duration;

use anyhow::Result;
use octelium_http1::{Limits, PoolLimits};
use octelium_proxy::inbound::admission::AdmissionLimits;

use super::{
    Settings,
    values::{set_duration, set_number, set_u32},
};

/// With the 5 s for which addresses are cached, and some time for Kubernetes, traffic follows a change within 30 s.
const UPSTREAM_AGE_MAX: Duration = Duration::from_secs(20);

/// The limits for callers, and those for upstreams.
pub(super) fn http1(settings: &Settings) -> Result<(Limits, PoolLimits)> {
    let mut limits = Limits::default();
    set_duration(&mut limits.head_timeout, "headTimeout", settings.head_timeout.clone())?;
    set_duration(&mut limits.idle_timeout, "idleTimeout", settings.idle_timeout.clone())?;
    set_duration(&mut limits.body_idle_timeout, "bodyIdleTimeout", settings.body_idle_timeout.clone())?;
    set_duration(&mut limits.half_closed_timeout, "halfClosedTimeout", settings.half_closed_timeout.clone())?;
    set_duration(&mut limits.upgraded_idle_timeout, "upgradedIdleTimeout", settings.upgraded_idle_timeout.clone())?;
    set_duration(&mut limits.write_timeout, "writeTimeout", settings.write_timeout.clone())?;
    set_number(
        &mut limits.request_line_bytes_max,
        "requestLineBytesMax",
        settings.request_line_bytes_max,
        64..=1 << 20,
    )?;
    set_number(&mut limits.head_bytes_max, "headBytesMax", settings.head_bytes_max, 256..=1 << 20)?;
    set_number(&mut limits.headers_max, "headersMax", settings.headers_max, 1..=1000)?;
    (limits.trailers_max, limits.trailer_bytes_max) = (limits.headers_max, limits.head_bytes_max);
    let mut pool = PoolLimits { age_max: UPSTREAM_AGE_MAX, ..PoolLimits::default() };
    set_duration(&mut pool.age_max, "upstreamAgeMax", settings.upstream_age_max.clone())?;
    set_duration(&mut pool.connect_timeout, "upstreamConnectTimeout", settings.upstream_connect_timeout.clone())?;
    set_duration(&mut pool.response_head_timeout, "upstreamHeadTimeout", settings.upstream_head_timeout.clone())?;
    set_duration(&mut pool.body_idle_timeout, "upstreamBodyIdleTimeout", settings.upstream_body_idle_timeout.clone())?;
    let event_streams = &mut pool.event_stream_idle_timeout;
    set_duration(event_streams, "eventStreamIdleTimeout", settings.event_stream_idle_timeout.clone())?;
    set_duration(&mut pool.idle_timeout, "upstreamIdleTimeout", settings.upstream_idle_timeout.clone())?;
    let per_upstream = settings.upstream_idle_per_upstream_max;
    set_number(&mut pool.idle_per_key_max, "upstreamIdlePerUpstreamMax", per_upstream, 0..=100_000)?;
    set_number(&mut pool.idle_max, "upstreamIdleMax", settings.upstream_idle_max, 0..=100_000)?;
    (pool.write_timeout, limits.live_idle_timeout) = (limits.write_timeout, pool.event_stream_idle_timeout);
    Ok((limits, pool))
}

/// The settings of HTTP/2 alone; the others are those of HTTP/1.1.
pub(super) fn http2(settings: &Settings, limits: &Limits) -> Result<octelium_http2::Limits> {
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
    set_u32(&mut checked.streams_max, "http2StreamsMax", settings.http2_streams_max, 1..=10_000)?;
    set_u32(
        &mut checked.header_list_bytes_max,
        "http2HeaderBytesMax",
        settings.http2_header_bytes_max,
        1024..=1 << 20,
    )?;
    // The protocol begins with windows of 65 535 bytes.
    let (stream, connection) = (settings.http2_stream_window_bytes, settings.http2_connection_window_bytes);
    set_u32(&mut checked.stream_window_bytes, "http2StreamWindowBytes", stream, 65_535..=WINDOW_BYTES_MAX)?;
    let window = &mut checked.connection_window_bytes;
    set_u32(window, "http2ConnectionWindowBytes", connection, 65_535..=WINDOW_BYTES_MAX)?;
    let mut resets_max = usize::try_from(checked.resets_max)?;
    set_number(&mut resets_max, "http2ResetsMax", settings.http2_resets_max, 1..=1_000_000)?;
    checked.resets_max = resets_max as u64;
    let frames = &mut checked.control_frames_per_second_max;
    set_u32(frames, "http2ControlFramesMax", settings.http2_control_frames_max, 10..=100_000)?;
    Ok(checked)
}

pub(super) fn admission(settings: &Settings) -> Result<AdmissionLimits> {
    let mut admission = AdmissionLimits::default();
    for (place, name, found) in [
        (&mut admission.connections_max, "connectionsMax", settings.connections_max),
        (&mut admission.connections_per_address_max, "connectionsPerAddressMax", settings.connections_per_address_max),
        (&mut admission.requests_max, "requestsMax", settings.requests_max),
        (&mut admission.requests_per_address_max, "requestsPerAddressMax", settings.requests_per_address_max),
    ] {
        set_number(place, name, found, 1..=10_000_000)?;
    }
    Ok(admission)
}
