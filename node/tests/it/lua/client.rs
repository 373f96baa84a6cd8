//! The HTTP client of scripts. Every URL here leads to a server that its test has started.

use crate::{
    fixtures::lua::Stage,
    support::upstream::{Authority, Upstream, answer},
};

/// Redirects `/STATUS?LOCATION`.
async fn server() -> Upstream {
    Upstream::start(|seen| match seen.target[1..].split_once('?') {
        Some((status, location)) => answer(&format!("{status} Moved"), &[("Location", location)], ""),
        None if seen.target == "/large" => answer("200 OK", &[], vec![0; (4 << 20) + 1]),
        None => answer("201 Created", &[("X-A", "a")], "body"),
    })
    .await
}

#[tokio::test]
async fn p_l17_a_script_calls_a_server_and_follows_redirects() {
    let (stage, first, second) = (Stage::new().await, server().await, server().await);
    stage.client(&[&first, &second]).await;
    let url = first.url();
    assert_eq!(stage.fetch(&format!("{url}/307?/x")).await, "201abody");
    let seen = first.seen().pop().unwrap();
    assert_eq!((&*seen.method, &*seen.target, &seen.body[..]), ("POST", "/x", &b"sent"[..]));
    assert_eq!((seen.header("x-key"), seen.header("user-agent")), (Some("secret"), Some("octelium")));

    assert_eq!(stage.fetch(&format!("{url}/302?{}", second.url())).await, "201abody");
    let seen = second.only();
    assert_eq!((&*seen.method, seen.body.len(), seen.header("x-key")), ("GET", 0, None));

    for (target, expected) in [
        ("/302?".repeat(6) + "/", "more than 5 redirects"),
        (format!("/302?ftp://{}", second.address), "must be http"),
        (format!("/302?http://user@{}", second.address), "without user"),
        ("/large".to_owned(), "more than 4194304 bytes"),
    ] {
        let outcome = stage.fetch(&format!("{url}{target}")).await;
        assert!(outcome.contains(expected), "{outcome}");
    }
}

#[tokio::test]
async fn p_l18_loopback_is_refused_by_any_spelling_name_or_redirect() {
    let (stage, open, closed) = (Stage::new().await, server().await, server().await);
    stage.client(&[&open]).await;
    for host in ["127.0.0.1", "2130706433", "0x7f.1", "[::ffff:127.0.0.1]", "localhost"] {
        let url = format!("http://{host}:{}/", closed.address.port());
        for url in [format!("{}/307?{url}", open.url()), url] {
            let outcome = stage.fetch(&url).await;
            assert!(outcome.contains("allowedDestinations"), "{url}: {outcome}");
        }
    }
    assert_eq!(closed.connections(), 0);
    stage.client(&[]).await;
    assert!(stage.fetch(&open.url()).await.contains("allowedDestinations"), "an idle connection is no way in");
}

#[tokio::test]
async fn certificates_are_verified() {
    let stage = Stage::new().await;
    let untrusted = Upstream::tls(&Authority::new(), &["127.0.0.1"], |_| answer("200 OK", &[], "")).await;
    stage.client(&[&untrusted]).await;
    let outcome = stage.fetch(&format!("https://{}/", untrusted.address)).await;
    assert!(outcome.contains("CA") && untrusted.seen().is_empty(), "{outcome}");
}
