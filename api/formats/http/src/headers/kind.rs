//! The headers that an HTTP/1.1 engine itself acts on.

/// What a header is to the engine that sends or receives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is the header of its name")]
pub enum HeaderKind {
    /// All others.
    Other,
    Host,
    Expect,
    Upgrade,
    Connection,
    KeepAlive,
    ProxyConnection,
    ContentLength,
    TransferEncoding,
}

impl HeaderKind {
    /// Of a name in lower case.
    #[inline]
    pub(super) fn of(name: &[u8]) -> Self {
        match name.len() {
            4 if name == b"host" => Self::Host,
            6 if name == b"expect" => Self::Expect,
            7 if name == b"upgrade" => Self::Upgrade,
            10 if name == b"connection" => Self::Connection,
            10 if name == b"keep-alive" => Self::KeepAlive,
            14 if name == b"content-length" => Self::ContentLength,
            16 if name == b"proxy-connection" => Self::ProxyConnection,
            17 if name == b"transfer-encoding" => Self::TransferEncoding,
            _ => Self::Other,
        }
    }

    /// Whether it is about one connection, or about where one message ends: each engine makes its own (RFC 9110 §7.6.1).
    #[inline]
    pub fn is_per_connection(self) -> bool {
        !matches!(self, Self::Other | Self::Host | Self::Expect)
    }
}
