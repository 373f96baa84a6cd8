//! The headers that the engine itself acts on, collected in one pass over a head.

use http::Version;

use octelium_http::{HeaderKind, Headers};

/// A header that a message may have only once.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SingleHeader<'a> {
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) is_repeated: bool,
    /// Whether the repeated values differ.
    differs: bool,
}

impl<'a> SingleHeader<'a> {
    fn set(&mut self, value: &'a [u8]) {
        if let Some(before) = self.value {
            self.is_repeated = true;
            self.differs |= !before.eq_ignore_ascii_case(value);
        }
        self.value = Some(value);
    }

    /// Counts equal values as one, whether they are on several lines or in one list.
    #[inline]
    fn deduplicate(&mut self) {
        self.is_repeated = self.differs;
        let Some(list) = self.value.filter(|value| value.contains(&b',')) else { return };
        let mut parts = list.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
        let first = parts.next().unwrap_or_default();
        if parts.all(|part| part.eq_ignore_ascii_case(first)) {
            self.value = Some(first);
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct KnownHeaders<'a> {
    pub(crate) host: SingleHeader<'a>,
    pub(crate) content_length: SingleHeader<'a>,
    pub(crate) transfer_encoding: SingleHeader<'a>,
    pub(crate) expect: SingleHeader<'a>,
    pub(crate) upgrade: SingleHeader<'a>,
    /// The options that `Connection` lists.
    close: bool,
    keep_alive: bool,
    pub(crate) names_upgrade: bool,
}

impl<'a> KnownHeaders<'a> {
    #[inline(always)]
    pub(crate) fn of(headers: &'a Headers) -> Self {
        let mut known = Self::default();
        for (kind, value) in headers.kinds() {
            match kind {
                HeaderKind::Host => known.host.set(value),
                HeaderKind::Expect => known.expect.set(value),
                HeaderKind::Upgrade => known.upgrade.set(value),
                HeaderKind::Connection => known.connection(value),
                HeaderKind::ContentLength => known.content_length.set(value),
                HeaderKind::TransferEncoding => known.transfer_encoding.set(value),
                HeaderKind::KeepAlive | HeaderKind::ProxyConnection | HeaderKind::Other => {}
            }
        }
        known
    }

    /// For responses: equal values of `Content-Length` or `Transfer-Encoding` may be repeated, because frameworks that
    /// copy another response's headers send them twice.
    #[inline]
    pub(crate) fn of_response(headers: &'a Headers) -> Self {
        let mut known = Self::of(headers);
        known.content_length.deduplicate();
        known.transfer_encoding.deduplicate();
        known
    }

    fn connection(&mut self, value: &[u8]) {
        // The usual value needs no search.
        if value == b"keep-alive" {
            self.keep_alive = true;
            return;
        }
        for token in value.split(|byte| *byte == b',') {
            let token = token.trim_ascii();
            self.close |= token.eq_ignore_ascii_case(b"close");
            self.keep_alive |= token.eq_ignore_ascii_case(b"keep-alive");
            self.names_upgrade |= token.eq_ignore_ascii_case(b"upgrade");
        }
    }

    /// Whether the connection stays open after this message, as far as its sender is concerned (RFC 9112 §9.3).
    pub(crate) fn keeps_alive(&self, version: Version) -> bool {
        !self.close && (self.keep_alive || version == Version::HTTP_11)
    }
}
