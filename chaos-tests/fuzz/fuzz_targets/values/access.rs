//! Values that say who a caller is, or what may be reached.

#[allow(dead_code, reason = "the portal uses the rest")]
#[path = "../../../../node/portal/src/pages/approvals/content.rs"]
mod approval;
#[path = "../../../../node/proxy/src/identity/certificate/claims.rs"]
mod claims;

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, LazyLock},
};

use octelium_api::user::approval::Call;
use octelium_consensus::SealingKey;
use octelium_http::client::Destinations;
use octelium_tokens::{
    owned::{self, Home, Opened, OwnerKeys, Stamp},
    seal,
};
use octelium_tunnel::proxy::is_exempt;
use url::Url;

/// An identifier says of which kind it is, and a SPIFFE ID is one that a parser of URLs leaves as it is.
pub fn certificate(der: &[u8]) {
    let Ok((identifier, _)) = claims::read(der) else { return };
    if !["dns:", "cn:", "sha256:"].iter().any(|prefix| identifier.starts_with(prefix)) {
        let url = Url::parse(&identifier).expect("it is a URL");
        assert_eq!(identifier, format!("spiffe://{}{}", url.host_str().unwrap_or_default(), url.path()));
    }
}

/// An approver sees no control character, and the lines of a JSON body say what the body does.
pub fn approval(content: &[u8], target: &str) {
    let (method, headers) = ("POST".to_owned(), vec![target.to_owned()]);
    let call = Call { method, target: target.to_owned(), headers, content: content.to_vec(), ..Call::default() };
    for section in approval::sections(&call) {
        let shown: String = section.lines.iter().flat_map(|line| [&*line.name, &*line.value]).collect();
        assert!(!shown.contains(|sign: char| sign.is_control() && sign != '\t'), "{shown:?}");
    }
    let read = |json: &[u8]| serde_json::from_slice::<serde_json::Value>(json).ok();
    if let Some((pretty, value)) = octelium_mcp::canonical::pretty(content).zip(read(content)) {
        assert_eq!(read(pretty.as_bytes()), Some(value));
    }
}

/// Any ID comes back for its owner alone, and nothing opens that wasn't sealed.
pub fn owned_id(raw: &str, owner: &str) {
    static KEYS: LazyLock<OwnerKeys> = LazyLock::new(|| {
        let (sealing, name) = (SealingKey::generate(), "owner-key/1");
        let sealed: Arc<[u8]> = seal::seal_key(&sealing, name, &[7; 32]).into();
        OwnerKeys::new(&[(name.to_owned(), sealed)], &sealing).expect("the key was sealed just now")
    });
    assert_eq!(KEYS.open("nobody", raw), None);
    for stamp in [Stamp::default(), Stamp::new(&[owner.to_owned(), raw.to_owned()], 1)] {
        let text = KEYS.seal("ann", &stamp, Home(7), raw, false);
        assert!(owned::is_owned(&text) && text.len() >= owned::CHARS_MIN, "{text}");
        let opened = Opened { home: Home(7), raw: raw.to_owned(), is_inherited: false, stamp };
        assert_eq!(KEYS.open(owner, &text), (owner == "ann").then_some(opened));
    }
}

/// A team's list opens this machine only at a port that it names. In `NO_PROXY`, case doesn't count and each entry stands alone.
pub fn hosts(list: &str, host: &str) {
    let entries: Vec<_> = list.split(',').map(str::to_owned).collect();
    if let Ok(destinations) = Destinations::of_team(&entries, "example.com") {
        let is_open = destinations.allows(host, SocketAddr::from((Ipv4Addr::LOCALHOST, 8200)), || false);
        assert!(!is_open || entries.iter().any(|entry| entry.ends_with("8200")));
        assert_eq!(destinations.may_allow("a.example.com", 80), destinations.may_allow("A.example.com.", 80));
    }
    let is_listed = entries.iter().any(|entry| is_exempt(entry, host, 80));
    assert_eq!(is_exempt(&list.to_ascii_uppercase(), &host.to_ascii_uppercase(), 80), is_listed);
}
