//! What a record is written through, so that one function yields both its JSON line and its OTLP map.

use std::time::{Duration, SystemTime};

use octelium_actors::sessions::entry::Rendered;
use octelium_api::Reference;
use octelium_telemetry::{otlp::Attributes, truncate};
use serde_json::Value;

use super::timestamp;
use crate::{exchange::Id, memo::Memo};

/// Takes the members of an object. Keys have at most 28 bytes and need no escaping.
pub trait Members {
    /// Any text. It is [truncated](truncate).
    fn text(&mut self, key: &'static str, text: &str);
    /// ASCII that needs no escaping.
    fn plain(&mut self, key: &'static str, text: &[u8]);
    fn number(&mut self, key: &'static str, number: i64);
    fn boolean(&mut self, key: &'static str, is_so: bool);
    /// Nothing is written for `None`.
    fn reference(&mut self, key: &'static str, reference: Option<&Reference>);
    fn json(&mut self, key: &'static str, value: &Value);
    fn object(&mut self, key: &'static str, members: impl FnOnce(&mut Self));
    /// An object that is the same in many records, and so is written once and then copied.
    fn cached(&mut self, key: &'static str, cache: &Rendered, members: impl FnOnce(&mut Self));
    /// A list with an object for each item.
    fn objects<T>(&mut self, key: &'static str, items: &[T], members: impl Fn(&mut Self, &T));

    /// Members that are the same for the same `key`. A format may keep them in `memo`.
    #[inline(always)]
    fn remembered<K: PartialEq>(&mut self, _memo: &Memo<K, Vec<u8>>, _key: K, members: impl FnOnce(&mut Self)) {
        members(self);
    }

    /// Text that may not be UTF-8.
    #[inline(always)]
    fn bytes(&mut self, key: &'static str, bytes: &[u8]) {
        self.text(key, &std::str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Into::into));
    }

    #[inline(always)]
    fn size(&mut self, key: &'static str, bytes: u64) {
        self.number(key, bytes.try_into().unwrap_or(i64::MAX));
    }

    #[inline(always)]
    fn id(&mut self, key: &'static str, id: Id) {
        self.plain(key, id.digits().as_flattened());
    }

    #[inline(always)]
    fn time(&mut self, key: &'static str, time: SystemTime) {
        self.plain(key, &timestamp::text(time));
    }
}

impl Members for Attributes<'_> {
    #[inline(always)]
    fn text(&mut self, key: &'static str, text: &str) {
        Attributes::text(self, key, truncate(text));
    }

    #[inline(always)]
    fn plain(&mut self, key: &'static str, text: &[u8]) {
        self.utf8(key, text);
    }

    #[inline(always)]
    fn number(&mut self, key: &'static str, number: i64) {
        Attributes::number(self, key, number);
    }

    #[inline(always)]
    fn boolean(&mut self, key: &'static str, is_so: bool) {
        Attributes::boolean(self, key, is_so);
    }

    #[inline(always)]
    fn reference(&mut self, key: &'static str, reference: Option<&Reference>) {
        let Some(reference) = reference else { return };
        let encoded = reference.otlp(|to| {
            let members = [("apiVersion", &to.api_version), ("kind", &to.kind), ("uid", &to.uid), ("name", &to.name)];
            Attributes::encode_map(|map| members.iter().for_each(|(key, text)| map.text(key, text)))
        });
        self.encoded(key, encoded);
    }

    fn json(&mut self, key: &'static str, value: &Value) {
        Attributes::json(self, key, value);
    }

    #[inline(always)]
    fn object(&mut self, key: &'static str, members: impl FnOnce(&mut Self)) {
        self.map(key, members);
    }

    fn cached(&mut self, key: &'static str, cache: &Rendered, members: impl FnOnce(&mut Self)) {
        self.cached_map(key, &cache.otlp, members);
    }

    fn objects<T>(&mut self, key: &'static str, items: &[T], members: impl Fn(&mut Self, &T)) {
        self.maps(key, items, members);
    }
}

/// Writes it in milliseconds, rounded up.
pub(crate) fn duration(out: &mut impl Members, key: &'static str, duration: Option<Duration>) {
    if let Some(duration) = duration {
        out.object(key, |out| out.size("milliseconds", duration.as_micros().div_ceil(1000) as u64));
    }
}
