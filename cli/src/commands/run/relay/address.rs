//! Reads the host and the path that a sandboxed command asks for.

use octelium_api::origin;
use percent_encoding::percent_decode_str;

const NAME_BYTES_MAX: usize = 253;

/// A name or address in lower case, with its port unless that is HTTP's or HTTPS's.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Host(String);

impl Host {
    /// Reads `host[:port]`.
    pub fn parse(authority: &str) -> Option<Self> {
        let (name, port) = origin::split_port(authority)?;
        let name = name.strip_suffix('.').unwrap_or(name);
        (name.len() <= NAME_BYTES_MAX && origin::is_host(name)).then(|| Self::new(name, port))
    }

    pub fn new(name: &str, port: Option<u16>) -> Self {
        let name = name.to_ascii_lowercase();
        Self(match port {
            None | Some(80 | 443) => name,
            Some(port) => format!("{name}:{port}"),
        })
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn without_port(&self) -> &str {
        origin::split_port(&self.0).map_or(self.as_str(), |(name, _)| name)
    }
}

/// Whether the gateway might read a path as one below `/.octelium`, where it logs browsers in at every Service.
pub fn is_reserved(path: &str) -> bool {
    let mut has_dots = false;
    for (index, name) in segments(path).iter().enumerate() {
        if name == ".octelium" && (index == 0 || has_dots) {
            return true;
        }
        // After an empty or a dot segment, any other may turn out to be the first.
        has_dots |= name.is_empty();
    }
    false
}

/// Whether the gateway, or a provider behind an egress Service, might answer a path with a token for voice.
pub fn is_for_secret(path: &str) -> bool {
    let mut rest = segments(path).into_iter().skip_while(|name| !name.eq_ignore_ascii_case("realtime"));
    rest.any(|name| name.eq_ignore_ascii_case("client_secrets"))
}

/// As the most lenient server reads them.
fn segments(path: &str) -> Vec<String> {
    let once = percent_decode_str(path).decode_utf8_lossy();
    let twice = percent_decode_str(&once).decode_utf8_lossy();
    let name = |segment: &str| segment.split(';').next().unwrap_or_default().trim_end_matches(['.', ' ']).to_owned();
    twice.split(['/', '\\']).skip(1).map(name).collect()
}
