//! Time limits that know where they were set, so that a timeout can tell what to change.

use std::{fmt, num::NonZeroU32, time::Duration};

/// A field of a configuration, or a setting of the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is the field or setting of its name")]
pub enum LimitName {
    Connect,
    ResponseHead,
    Idle,
    Total,
    UpstreamConnectTimeout,
    UpstreamHeadTimeout,
    UpstreamBodyIdleTimeout,
    EventStreamIdleTimeout,
    RequestTimeout,
}

/// A time limit. Displays as `timeouts.connect (500ms)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeLimit {
    name: LimitName,
    millis: u64,
}

impl TimeLimit {
    /// The limit of this name, in whole milliseconds.
    #[inline]
    pub fn new(name: LimitName, time: Duration) -> Self {
        Self { name, millis: u64::try_from(time.as_millis()).unwrap_or(u64::MAX) }
    }

    /// Its length.
    #[inline]
    pub fn time(self) -> Duration {
        Duration::from_millis(self.millis)
    }
}

impl fmt::Display for TimeLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self.name {
            LimitName::Connect => "timeouts.connect",
            LimitName::ResponseHead => "timeouts.responseHead",
            LimitName::Idle => "timeouts.idle",
            LimitName::Total => "timeouts.total",
            LimitName::UpstreamConnectTimeout => "upstreamConnectTimeout",
            LimitName::UpstreamHeadTimeout => "upstreamHeadTimeout",
            LimitName::UpstreamBodyIdleTimeout => "upstreamBodyIdleTimeout",
            LimitName::EventStreamIdleTimeout => "eventStreamIdleTimeout",
            LimitName::RequestTimeout => "requestTimeout",
        };
        match self.millis % 1000 {
            0 => write!(f, "{name} ({}s)", self.millis / 1000),
            _ => write!(f, "{name} ({}ms)", self.millis),
        }
    }
}

/// The limits that a configuration sets for each attempt. They are milliseconds, since each request copies them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Timeouts {
    connect: Option<NonZeroU32>,
    response_head: Option<NonZeroU32>,
    idle: Option<NonZeroU32>,
}

impl Timeouts {
    /// `None` leaves a limit to the node.
    pub fn new(connect: Option<Duration>, response_head: Option<Duration>, idle: Option<Duration>) -> Self {
        let millis = |time: Option<Duration>| NonZeroU32::new(u32::try_from(time?.as_millis()).unwrap_or(u32::MAX));
        Self { connect: millis(connect), response_head: millis(response_head), idle: millis(idle) }
    }

    /// For dialling, with DNS and TLS.
    pub fn connect(self) -> Option<TimeLimit> {
        limit(LimitName::Connect, self.connect)
    }

    /// From the end of the request to the end of the response's head.
    #[inline]
    pub fn response_head(self) -> Option<TimeLimit> {
        limit(LimitName::ResponseHead, self.response_head)
    }

    /// For silence after that.
    #[inline]
    pub fn idle(self) -> Option<TimeLimit> {
        limit(LimitName::Idle, self.idle)
    }
}

#[inline]
fn limit(name: LimitName, millis: Option<NonZeroU32>) -> Option<TimeLimit> {
    millis.map(|millis| TimeLimit { name, millis: millis.get().into() })
}
