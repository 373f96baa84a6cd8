//! Decides which addresses an outbound request may dial.

use std::{
    hash::{Hash, Hasher},
    net::{IpAddr, SocketAddr},
    sync::LazyLock,
};

use ipnet::IpNet;
use url::Host;

/// Addresses that lead to this machine or to its cloud's metadata service, or that embed an IPv4 address which may.
static RESTRICTED: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    networks(
        "0.0.0.0/8 127.0.0.0/8 169.254.0.0/16 100.100.100.200/32 168.63.129.16/32 192.0.0.0/24 224.0.0.0/4 \
         255.255.255.255/32 ::/64 64:ff9b::/96 64:ff9b:1::/48 2001::/32 2002::/16 fd00:ec2::/32 fd20:ce::254/128 \
         fd00:c1::a9fe:a9fe/128 fe80::/10 ff00::/8",
    )
});

/// The other addresses that aren't routed on the internet. Of IPv6 only 2000::/3 is.
static PRIVATE: LazyLock<Vec<IpNet>> = LazyLock::new(|| {
    networks(
        "10.0.0.0/8 100.64.0.0/10 172.16.0.0/12 192.0.2.0/24 192.88.99.0/24 192.168.0.0/16 198.18.0.0/15 \
         198.51.100.0/24 203.0.113.0/24 240.0.0.0/4 ::/3 4000::/2 8000::/1 2001::/23 2001:db8::/32 3fff::/20",
    )
});

/// The names of Kubernetes services end so.
const SERVICE_SUFFIXES: [&str; 2] = [".svc", ".svc.cluster.local"];

fn networks(list: &str) -> Vec<IpNet> {
    list.split(' ').map(|network| network.parse().expect("the list has networks")).collect()
}

/// The addresses that a list such as `allowedDestinations` names, and usually all public ones. Those with equal keys are equal.
#[derive(Debug)]
pub struct Destinations {
    entries: Vec<(Pattern, Option<u16>)>,
    key: String,
    /// Whether the names of Kubernetes services count as named.
    has_services: bool,
    has_public: bool,
    /// For a team's list, the cluster's domain.
    own_domain: Option<String>,
    /// The uid of the team whose share of connections and lookups they use.
    holder: Option<String>,
}

#[derive(Debug)]
enum Pattern {
    Name(String),
    /// With its first dot.
    Suffix(String),
    Address(IpAddr),
    Network(IpNet),
}

impl Destinations {
    /// Reads names, suffixes, addresses and networks.
    ///
    /// # Errors
    /// The index of an entry that can't be read.
    pub fn parse(list: &[String]) -> Result<Self, usize> {
        let entries = list.iter().enumerate().map(|(index, text)| parse_entry(text).ok_or(index));
        Ok(Self {
            entries: entries.collect::<Result<_, _>>()?,
            key: list.join(","),
            has_services: true,
            ..Self::public()
        })
    }

    /// Only what a team's list names, where `*` stands for all public addresses. A name within `own_domain` needs an entry of its
    /// own, and an address of this machine one with its port.
    ///
    /// # Errors
    /// The index of an entry that can't be read, or that lacks that port.
    pub fn of_team(list: &[String], own_domain: &str) -> Result<Self, usize> {
        let is_usable = |entry: &(Pattern, Option<u16>)| match entry {
            (Pattern::Address(ip), None) => !is_in(&RESTRICTED, *ip),
            (Pattern::Name(name), None) => name != "localhost",
            _ => true,
        };
        let named = list.iter().enumerate().filter(|(_, text)| *text != "*");
        let entries = named.map(|(index, text)| parse_entry(text).filter(is_usable).ok_or(index));
        Ok(Self {
            entries: entries.collect::<Result<_, _>>()?,
            key: format!("only from {}", list.join(",")),
            has_services: false,
            has_public: list.iter().any(|text| text == "*"),
            own_domain: Some(own_domain.to_owned()),
            holder: None,
        })
    }

    /// The same for the team with this uid, which then shares no connection with a team that has the same list.
    #[must_use]
    pub fn held_by(self, team: &str) -> Self {
        Self { key: format!("{} for {team}", self.key), holder: Some(team.to_owned()), ..self }
    }

    /// See [`Self::held_by`].
    pub fn holder(&self) -> Option<&str> {
        self.holder.as_deref()
    }

    /// Public addresses alone, for a URL that a caller has chosen.
    pub fn public() -> Self {
        // No list has this key: an entry can't contain a space.
        Self {
            entries: Vec::new(),
            key: "only public".to_owned(),
            has_services: false,
            has_public: true,
            own_domain: None,
            holder: None,
        }
    }

    /// Wherever `host` leads, except to this machine and to restricted addresses.
    pub fn all_but_local(host: &str) -> Self {
        let name = (host != "localhost" && host.parse::<IpAddr>().is_err()).then(|| Pattern::Name(host.to_owned()));
        let patterns = networks("0.0.0.0/0 ::/0").into_iter().map(Pattern::Network).chain(name);
        Self {
            entries: patterns.map(|pattern| (pattern, None)).collect(),
            key: format!("not local {host}"),
            ..Self::public()
        }
    }

    /// Whether it was made by [`Self::of_team`].
    pub fn is_of_team(&self) -> bool {
        self.own_domain.is_some()
    }

    /// Equal for lists whose requests may share connections.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Whether `host` may be looked up at all. `false` is final, and `true` is left to [`Self::allows`].
    pub fn may_allow(&self, host: &str, port: u16) -> bool {
        let Some(own_domain) = &self.own_domain else { return true };
        if let Ok(ip) = host.parse() {
            return self.allows(host, SocketAddr::new(ip, port), || false);
        }
        let host = &host.trim_end_matches('.').to_ascii_lowercase();
        let is_within =
            |domain: &str| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
        if is_within(own_domain) || is_within("localhost") {
            return self.at(port).any(|(pattern, _)| matches!(pattern, Pattern::Name(name) if name == host));
        }
        self.has_public && !is_service(host) || self.names(host, port)
    }

    /// Whether an entry has this name, or a domain above it.
    pub fn names(&self, host: &str, port: u16) -> bool {
        self.at(port).any(|(pattern, _)| pattern.names(host.trim_end_matches('.')))
    }

    /// Whether `address`, which `host` resolved to, may be dialled. `is_local` tells whether it belongs to this machine.
    pub fn allows(&self, host: &str, address: SocketAddr, is_local: impl FnOnce() -> bool) -> bool {
        let (host, ip) = (host.trim_end_matches('.'), address.ip().to_canonical());
        let mut is_named = self.has_services && is_service(host);
        for (pattern, port) in self.at(address.port()) {
            is_named |= match pattern {
                // Only these two open a restricted address: whoever controls a name could point it there.
                Pattern::Address(named) if *named == ip && (port.is_some() || !self.is_of_team()) => return true,
                Pattern::Name(name) if name == "localhost" && name == host && ip.is_loopback() => return true,
                Pattern::Address(named) => *named == ip,
                Pattern::Network(network) => network.contains(&ip),
                Pattern::Name(_) | Pattern::Suffix(_) => pattern.names(host),
            };
        }
        !is_in(&RESTRICTED, ip) && (is_named || self.has_public && !is_in(&PRIVATE, ip)) && !is_local()
    }

    fn at(&self, port: u16) -> impl Iterator<Item = &(Pattern, Option<u16>)> {
        self.entries.iter().filter(move |(_, named)| named.is_none_or(|named| named == port))
    }
}

impl Pattern {
    /// A service of Kubernetes has a short name and a long one.
    fn names(&self, host: &str) -> bool {
        let short = host.strip_suffix(".cluster.local").filter(|short| is_service(short));
        [Some(host), short].into_iter().flatten().any(|host| match self {
            Self::Name(name) => name == host,
            Self::Suffix(suffix) => host.ends_with(suffix),
            Self::Address(_) | Self::Network(_) => false,
        })
    }
}

impl PartialEq for Destinations {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for Destinations {}

impl Hash for Destinations {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
    }
}

fn is_in(networks: &[IpNet], ip: IpAddr) -> bool {
    networks.iter().any(|network| network.contains(&ip))
}

fn is_service(host: &str) -> bool {
    SERVICE_SUFFIXES.iter().any(|suffix| host.ends_with(suffix))
}

fn parse_entry(text: &str) -> Option<(Pattern, Option<u16>)> {
    if let Ok(network) = text.parse::<IpNet>() {
        let is_single = network.prefix_len() == network.max_prefix_len();
        return Some((if is_single { Pattern::Address(network.addr()) } else { Pattern::Network(network) }, None));
    }
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some((Pattern::Address(address.to_canonical()), None));
    }
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some((Pattern::Address(address.ip().to_canonical()), Some(address.port())));
    }
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (text, None),
    };
    let Host::Domain(name) = Host::parse(host.strip_prefix("*.").unwrap_or(host)).ok()? else { return None };
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    if !name.split('.').all(is_label) {
        return None;
    }
    Some((if host.starts_with("*.") { Pattern::Suffix(format!(".{name}")) } else { Pattern::Name(name) }, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(list: &str, host: &str, ip: &str, is_local: bool) -> bool {
        let list: Vec<String> = list.split_whitespace().map(str::to_owned).collect();
        Destinations::parse(&list).unwrap().allows(host, SocketAddr::new(ip.parse().unwrap(), 80), || is_local)
    }

    #[test]
    fn p_l18_private_addresses_need_a_name_and_restricted_ones_their_address() {
        for ip in ["93.184.216.34", "172.32.0.1", "2606:4700::1", "::ffff:93.184.216.34"] {
            assert!(allows("", "a.example", ip, false), "{ip}");
            assert!(!allows("a.example 0.0.0.0/0 ::/0", "a.example", ip, true), "{ip} of this machine");
            assert!(allows(ip, "a.example", ip, true), "{ip}");
        }
        for ip in "10.1.2.3 172.31.0.1 192.168.0.1 100.64.0.1 198.19.0.1 240.0.0.1 fd12::1 fec0::1 100::1 5f00::1 ::ffff:10.0.0.1".split(' ') {
            for list in ["", "b.example", "a.example:81", "*.a.example", "*.xample", "11.0.0.0/8"] {
                assert!(!allows(list, "a.example", ip, false), "{ip} by {list}");
            }
            for list in ["A.example", "a.example:80", "*.example", "0.0.0.0/0 ::/0", ip] {
                assert!(allows(list, "a.example", ip, false), "{ip} by {list}");
            }
            assert!(allows("", "a.b.svc", ip, false) && allows("", "a.b.svc.cluster.local.", ip, false), "{ip}");
            assert!(!allows("", "a.svc.example", ip, false) && !allows("", "asvc", ip, false), "{ip}");
        }
        let restricted = "127.0.0.1 0.0.0.0 169.254.169.254 100.100.100.200 168.63.129.16 224.0.0.1 :: ::1 fe80::1 \
                          fd00:ec2::254 ::ffff:169.254.169.254 64:ff9b::a9fe:a9fe 2002:7f00:1::";
        for ip in restricted.split(' ') {
            assert!(!allows("a.svc *.svc localhost 0.0.0.0/0 ::/0", "a.svc", ip, false), "{ip}");
            assert!(allows(ip, "a.svc", ip, false), "{ip}");
        }
        assert!(allows("localhost:80", "localhost", "::1", true) && !allows("[::1]:81", "localhost", "::1", true));
    }

    #[test]
    fn a_callers_url_reaches_no_kubernetes_service() {
        let allows = |host, address: &str| Destinations::public().allows(host, address.parse().unwrap(), || false);
        assert!(allows("a.example", "93.184.216.34:443") && !allows("a.b.svc", "10.1.2.3:443"));
    }

    #[test]
    fn a_team_reaches_only_what_is_listed() {
        let of_team =
            |list: &str| Destinations::of_team(&list.split(' ').map(str::to_owned).collect::<Vec<_>>(), "gw.example");
        for (list, host, ip, is_local, expected) in [
            ("a.example", "a.example", "93.184.216.34", false, true),
            ("a.example", "b.example", "93.184.216.34", false, false),
            ("a.example:81", "a.example", "93.184.216.34", false, false),
            ("a.example", "a.example", "127.0.0.1", true, false),
            ("a.example", "a.example", "10.0.0.7", true, false),
            ("a.example", "a.b.svc", "10.0.0.7", false, false),
            ("*.b.svc", "a.b.svc.cluster.local.", "10.0.0.7", false, true),
            ("*", "a.example", "93.184.216.34", false, true),
            ("*", "a.example", "10.0.0.7", false, false),
            ("*.example", "octelium-api.gw.example", "93.184.216.34", false, false),
            ("db.gw.example", "db.gw.example", "10.0.0.7", false, true),
            ("10.0.0.7", "10.0.0.7", "10.0.0.7", false, true),
            ("10.0.0.7", "10.0.0.7", "10.0.0.7", true, false),
            ("10.0.0.7:80", "10.0.0.7", "10.0.0.7", true, true),
            ("0.0.0.0/0", "127.0.0.1", "127.0.0.1", true, false),
            ("127.0.0.1:81", "127.0.0.1", "127.0.0.1", true, false),
        ] {
            let (all, address) = (of_team(list).unwrap(), SocketAddr::new(ip.parse().unwrap(), 80));
            assert_eq!(all.may_allow(host, 80) && all.allows(host, address, || is_local), expected, "{host} by {list}");
        }
        assert!(of_team("127.0.0.1").is_err() && of_team("localhost").is_err());
    }

    #[test]
    fn malformed_entries_are_refused() {
        for text in ["", "*", "*.", "a.*.b", "http://a", "a/b", "a:", "a:65536", "10.0.0.0/33", "a,b", "0x7f.1", "a..b"]
        {
            assert!(parse_entry(text).is_none(), "{text}");
        }
    }
}
