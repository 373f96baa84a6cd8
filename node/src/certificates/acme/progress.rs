//! What an order has come to, and when to try it again. It is a sealed key of the cluster, from the order's start until the
//! certificate is stored.

use std::time::Duration;

use octelium_api::backoff::Backoff;
use octelium_consensus::state::keyspace;
use octelium_control::Control;
use serde::{Deserialize, Serialize};

use super::{
    challenge::Method,
    failure::{Cause, Failure},
};

/// The key for failures that concern all orders: of the directory, and of the account.
pub const CA_KEY: &str = keyspace::ACME_CA;

const HOUR: Duration = Duration::from_hours(1);
/// The longest `Retry-After` that is honoured. Let's Encrypt has weekly limits.
const HOLD_MAX: Duration = Duration::from_hours(7 * 24);
/// After so many failures, about a day's, the pauses grow to a day.
const PERSISTENT_FAILURES: u32 = 30;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The digest of the CA's URL. For another CA, all of this is void.
    pub directory: String,
    /// The version of the settings at the last failure.
    pub version: String,
    /// Failed attempts in a row.
    pub failures: u32,
    pub error: String,
    pub retry_at: i64,
    /// The part of the pause that the CA asked for. New settings don't end it.
    pub held_until: i64,
    /// The challenge of the open order, or of the next one.
    pub method: Option<Method>,
    pub order: Option<OpenOrder>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OpenOrder {
    pub url: String,
    /// The certificate's private key, in PEM.
    pub key: String,
    /// The key authorization that listeners answer the challenge with.
    pub answer: Option<String>,
    /// The TXT records that may have been added.
    pub records: Vec<Txt>,
}

/// A TXT record, as the webhook gets it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Txt {
    /// With a final dot.
    pub fqdn: String,
    pub value: String,
}

impl Progress {
    pub fn read(control: &Control, key: &str) -> Option<Self> {
        serde_json::from_slice(&control.open_key(key)?).ok()
    }

    /// When the next attempt is due under the settings of this `version`, in Unix time.
    pub fn due(&self, version: &str, now: i64) -> i64 {
        let due = if self.version == version { self.retry_at } else { self.held_until };
        // Only a leader whose clock was ahead writes a later time.
        if due > now + HOLD_MAX.as_secs().cast_signed() + 1 { now } else { due }
    }

    /// Notes a failure, and sets the pause.
    pub fn fail(&mut self, failure: &Failure, version: &str, now: i64) {
        if self.version != version {
            (self.version, self.failures) = (version.to_owned(), 0);
        }
        self.failures = self.failures.saturating_add(1);
        self.error.clone_from(&failure.reason);
        let first = match failure.cause {
            Cause::Unavailable | Cause::NoAccount | Cause::Local => Duration::from_secs(2),
            Cause::Limited if failure.retry_after.is_some() => Duration::from_secs(2),
            // CAs allow few failed validations in an hour.
            Cause::Limited | Cause::Unproven | Cause::Refused => Duration::from_mins(4),
        };
        let longest = if self.failures > PERSISTENT_FAILURES && first.as_secs() > 2 { 24 * HOUR } else { HOUR };
        let mut backoff = Backoff::jittered(first, longest);
        let pause = (0..self.failures.min(PERSISTENT_FAILURES)).map(|_| backoff.pause()).last().unwrap_or(first);
        // `now` is rounded down.
        let after = |pause: Duration| now + pause.as_secs().cast_signed() + 1;
        self.held_until = failure.retry_after.map_or(0, |asked| after(asked.min(HOLD_MAX)));
        self.retry_at = after(pause).max(self.held_until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pause_after(failures: u32, cause: Cause) -> i64 {
        let mut progress = Progress::default();
        (0..failures).for_each(|_| progress.fail(&Failure::new(cause, "no"), "v1", 0));
        progress.due("v1", 0) - 1
    }

    #[test]
    fn what_0_3_0_stored_of_an_order_is_read_whole() {
        let order =
            serde_json::json!({ "url": "u", "key": "k", "answer": "a", "records": [{ "fqdn": "f.", "value": "v" }] });
        let stored = serde_json::json!({
            "directory": "d", "version": "1", "failures": 2, "error": "no", "retry_at": 3, "held_until": 4, "method": "TlsAlpn", "order": order,
        });
        assert_eq!(serde_json::to_value(Progress::deserialize(&stored).unwrap()).unwrap(), stored);
    }

    #[test]
    fn pauses_grow_and_those_after_a_refusal_are_long() {
        for (failures, cause, expected) in [
            (1, Cause::Unavailable, 1..=2),
            (5, Cause::Unavailable, 16..=32),
            (1000, Cause::Unavailable, 1800..=3600),
            (1, Cause::Unproven, 120..=240),
            (1, Cause::Limited, 120..=240),
            (30, Cause::Unproven, 1800..=3600),
            (31, Cause::Unproven, 43_200..=86_400),
        ] {
            assert!(expected.contains(&pause_after(failures, cause)), "{failures} times {cause:?}");
        }
    }

    #[test]
    fn new_settings_end_a_pause_unless_the_ca_asked_for_it() {
        let mut progress = Progress::default();
        progress.fail(&Failure::new(Cause::Refused, "no"), "v1", 1000);
        assert!(progress.due("v1", 1000) > 1000 && progress.due("v2", 1000) <= 1000);
        let limited = |retry_after| Failure { retry_after: Some(retry_after), ..Failure::new(Cause::Limited, "no") };
        progress.fail(&limited(HOUR), "v1", 1000);
        assert_eq!(["v1", "v2"].map(|version| progress.due(version, 1000)), [4601; 2]);
        progress.fail(&limited(Duration::MAX), "v1", 1_000_000);
        assert_eq!(progress.due("v1", 1_000_000), 1_604_801);
        assert_eq!(progress.due("v1", 1000), 1000, "the clock was set back");
    }
}
