//! What holds for any bytes in a caller's cookies, Basic credentials and log-in URLs. The node's tests check it too.

use std::sync::{Arc, LazyLock};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use http::header::COOKIE;
use octelium_consensus::SealingKey;
use octelium_control::login::Callback;
use octelium_http::Headers;
use octelium_proxy::{
    identity::authenticate::basic_token,
    upstream::scrub::{self, KeptHeaders},
};
use octelium_tokens::{
    TokenKeys,
    browser::{HOST_COOKIE, Handshake, SessionCookie, Target, Ticket, find_cookie},
    seal,
    sealer::Sealer,
};
use url::{Url, form_urlencoded::byte_serialize};

const ORIGIN: &str = "https://example.com";
const NOW: i64 = 1_800_000_000;

/// The same key in every run, so that findings are found again.
static SEALER: LazyLock<Sealer> = LazyLock::new(|| {
    let (sealing, name) = (SealingKey::generate(), "token-mac/0000000000000001");
    let sealed: Arc<[u8]> = seal::seal_key(&sealing, name, &[7; 32]).into();
    Sealer::new(&TokenKeys::open(&[(name.to_owned(), sealed)], &sealing).expect("the key was sealed just now"))
});

pub fn all(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    cookies(bytes);
    basic(bytes, &text);
    sealed(bytes, &text);
    flow(&text);
    flow(&format!("redirect={}", byte_serialize(bytes).collect::<String>()));
    callback(&text);
    callback(&URL_SAFE_NO_PAD.encode(bytes));
}

/// Names and values, read the slow way.
fn pairs(header: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    header.split(|byte| *byte == b';').filter(|pair| !pair.trim_ascii().is_empty()).map(|pair| {
        let mut parts = pair.splitn(2, |byte| *byte == b'=').map(<[u8]>::trim_ascii);
        (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
    })
}

/// The gateway finds its cookie, and the upstream gets exactly the others.
fn cookies(header: &[u8]) {
    let first = pairs(header).find(|(name, value)| *name == HOST_COOKIE.as_bytes() && !value.is_empty());
    assert_eq!(find_cookie([header].into_iter(), HOST_COOKIE), first.map(|(_, value)| value));
    let mut headers = Headers::new();
    if headers.try_append(&COOKIE, header) {
        scrub::request(&mut headers, KeptHeaders::default());
        let is_ours =
            |name: &[u8]| name.starts_with(b"__Host-octelium") || matches!(name, b"octelium_auth" | b"octelium_rt");
        assert!(headers.get_all("cookie").flat_map(pairs).eq(pairs(header).filter(|(name, _)| !is_ours(name))));
    }
}

/// The token is the whole user name or the whole password.
fn basic(bytes: &[u8], text: &str) {
    basic_token(text);
    let pair = str::from_utf8(bytes).ok().and_then(|pair| pair.split_once(':'));
    match (basic_token(&STANDARD.encode(bytes)), pair) {
        (Some(token), Some((user, password))) => assert!(token == user || token == password.trim_ascii()),
        (token, pair) => assert!(token.is_none() && pair.is_none()),
    }
}

/// Only what the cluster has sealed opens, and only as what it was sealed for.
fn sealed(bytes: &[u8], text: &str) {
    assert!(Handshake::open(&SEALER, text).is_none() && Ticket::open(&SEALER, text).is_none());
    assert_eq!(SessionCookie::open(&SEALER, "uid", "wiki.example.com", bytes), None);
    let handshake = Handshake { target: Target::Is(text.to_owned()), ..Handshake::default() };
    let request = handshake.seal(&SEALER, NOW);
    assert_eq!((Handshake::open(&SEALER, &request), Ticket::open(&SEALER, &request)), (Some(handshake), None));
    let cookie = SessionCookie { session: 1, index: 2, step_ups: 3, level: 4 };
    let value = cookie.seal(&SEALER, "uid", "wiki.example.com", NOW);
    let opened = SessionCookie::open(&SEALER, "uid", text, value.as_bytes());
    assert_eq!(opened, (text == "wiki.example.com").then_some(cookie));
}

/// A flow stays the same from page to page, and never leaves the cluster.
fn flow(query: &str) {
    let read @ (written, destination) = &octelium_portal::parse_flow(query, ORIGIN);
    assert_eq!(*read, octelium_portal::parse_flow(written, ORIGIN));
    assert!(written.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#'));
    assert!(destination.as_ref().is_none_or(|url| url.starts_with("https://example.com/")), "{destination:?}");
}

/// A command line's Credential goes only to the browser's own machine, and never without PKCE.
fn callback(request: &str) {
    let Ok((callback, challenge)) = Callback::parse(request) else { return };
    let url = Url::parse(&callback.url("octelium_response", &())).expect("it is a URL");
    assert!(url.host_str() == Some("localhost") && url.port() >= Some(10_000) && challenge.len() == 32);
    assert!(url.path().starts_with("/callback/success/") && url.query() == Some("octelium_response="));
}
