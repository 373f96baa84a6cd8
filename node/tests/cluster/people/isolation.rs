//! What one host, page or browser must not get from another.

use octelium_tokens::browser::{HOST_COOKIE, LOGIN_COOKIE, NONCE_COOKIE};
use serde_json::json;

use crate::{
    fixtures::people::support::{
        Office, PORTAL, WEBSOCKET, WIKI, application, browser::Browser, manifests, parameter, person, sessions_of, web,
        who,
    },
    support::{
        cluster::{Cluster, DOMAIN},
        http::get,
        manifest::{merge, only, rule},
        upstream::{Upstream, answer},
    },
};

const API: &str = "https://api.octelium.test";

/// Cases 1 and 11.
#[tokio::test]
async fn a_cookie_is_small_and_counts_only_as_a_cookie_at_its_host() {
    let office = Office::start().await;
    let planting = Upstream::start(|_| {
        let cookies = ["__Host-octelium=x; Secure; Path=/", "__Host-octelium-nonce=x; Secure; Path=/", "theme=dark"];
        answer("200 OK", &cookies.map(|cookie| ("Set-Cookie", cookie)), "hello")
    })
    .await;
    office.cluster.api.apply(&[web("wiki", &planting, json!({})), web("api", &office.upstream, json!({}))]).await;
    office.configure(json!({ "oidc": { "logOutAtProvider": true } })).await;
    let mut claims = person("alice");
    // They make an ID token of 15 KiB.
    claims["groups"] = (0..500).map(|number| format!("group-{number:013}")).collect();
    let (browser, page) = office.visit_as(claims).await;
    assert_eq!((page.text().as_str(), page.header("set-cookie")), ("hello", Some("theme=dark")), "{page:?}");
    let (of_wiki, of_portal) = (browser.cookies(WIKI), browser.cookies(PORTAL));
    assert!(of_wiki.iter().chain(&of_portal).all(|(name, value)| name.len() + value.len() < 300));
    assert_eq!(planting.only().header("cookie"), None);
    browser.open(WIKI).await;
    assert_eq!(planting.only().header("cookie"), Some("theme=dark"));

    for cookie in [&of_wiki[HOST_COOKIE], &of_portal[LOGIN_COOKIE]] {
        let other = office.browser();
        other.set_cookie(API, HOST_COOKIE, cookie);
        assert_eq!(other.fetch(API, "GET", API).await.status, 401);
        for (name, prefix) in [("Authorization", "Bearer "), ("X-Octelium-Auth", ""), ("Cookie", "octelium_auth=")] {
            let call = get("wiki", "/").header(name, &format!("{prefix}{cookie}"));
            assert_eq!(office.cluster.call(&call).await.status, 401, "{name}");
        }
    }
    let other = office.browser();
    other.set_cookie(PORTAL, LOGIN_COOKIE, &of_wiki[HOST_COOKIE]);
    assert_eq!(other.step(PORTAL).await.next().unwrap().path(), "/login");

    // Any subdomain's script can plant the cookie that programs use.
    let token = office.cluster.api.caller("robot").await;
    other.set_cookie(API, "octelium_auth", &token);
    assert_eq!(other.fetch(API, "GET", API).await.status, 401);
    assert_eq!(
        office.cluster.call(&get("api", "/").header("Cookie", &format!("octelium_auth={token}"))).await.status,
        200
    );
}

/// Case 12.
#[tokio::test]
async fn a_siblings_page_cannot_act_with_the_cookie() {
    let office = Office::start().await;
    let reading = json!({ "config": { "http": { "cors": { "allowOriginStringMatch": [WIKI] } } } });
    office.cluster.api.apply(&[web("api", &office.upstream, reading)]).await;
    let browser = office.logged_in("alice").await;
    browser.open(API).await;
    let before = office.upstream.seen().len();
    let socket = [&WEBSOCKET[..], &[("Origin", WIKI)]].concat();
    assert_eq!(browser.send("GET", API, &socket, "").await.0.short(), (403, "ORIGIN_DENIED"));
    assert_eq!(browser.post(WIKI, API, "a=b").await.short(), (403, "ORIGIN_DENIED"));
    let foreign: [&[(&str, &str)]; 5] = [
        &[("Origin", "https://evil.test")],
        &[("Origin", "http://api.octelium.test")],
        &[("Origin", "null"), ("Sec-Fetch-Site", "same-site")],
        &[("Origin", "null")],
        &[("Sec-Fetch-Site", "same-site")],
    ];
    for headers in foreign {
        assert_eq!(browser.send("DELETE", API, headers, "").await.0.short(), (403, "ORIGIN_DENIED"), "{headers:?}");
    }
    assert_eq!(office.upstream.seen().len(), before);
    let own: [&[(&str, &str)]; 3] = [&[("Origin", API)], &[("Origin", "null"), ("Sec-Fetch-Site", "same-origin")], &[]];
    for headers in own {
        assert_eq!(browser.send("DELETE", API, headers, "").await.0.status, 200, "{headers:?}");
    }

    let (_, fields) = browser.open(&format!("{PORTAL}/logout")).await.form("/logout");
    for (origin, body) in [(WIKI, format!("csrf={}", fields[0].1)), (PORTAL, "csrf=guess".to_owned())] {
        assert_eq!(browser.post(origin, &format!("{PORTAL}/logout"), &body).await.reason(), "FORGED");
    }
    assert_eq!(who(&browser).await, "alice");
}

/// Case 12.
#[tokio::test]
async fn a_link_from_another_persons_log_in_logs_nobody_in_as_them() {
    let office = Office::start().await;
    office.cluster.api.apply(&[web("api", &office.upstream, json!({}))]).await;
    for path in ["/callback", "/.octelium/finish"] {
        office.provider.script().person = person("bob");
        let link = office.browser().open_until(WIKI, path).await;
        let browser = office.browser();
        browser.step(&link).await;
        assert!(
            !browser.cookies(WIKI).contains_key(HOST_COOKIE) && !browser.cookies(PORTAL).contains_key(LOGIN_COOKIE)
        );
        office.provider.script().person = person("alice");
        browser.open(&link).await;
        assert_eq!(who(&browser).await, "alice", "{path}");
    }
    let browser = office.browser();
    let link = browser.open_until(WIKI, "/.octelium/finish").await;
    browser.set_cookie(API, NONCE_COOKIE, &browser.cookies(WIKI)[NONCE_COOKIE]);
    assert_eq!(browser.open(&link.replace(WIKI, API)).await.reason(), "INVALID", "a ticket is for one host");
}

#[tokio::test]
async fn a_code_counts_once_and_only_with_its_own_state() {
    let office = Office::start().await;
    let (first, second) = (office.browser(), office.browser());
    let (own, other) = (first.open_until(WIKI, "/callback").await, second.open_until(WIKI, "/callback").await);
    let crossed = other.replace(&parameter(&other, "code"), &parameter(&own, "code"));
    office.provider.script().forgives_replays = true;
    assert_eq!(second.open(&crossed).await.reason(), "PROVIDER_REFUSED", "PKCE");
    let state = parameter(&own, "state");
    for damaged in ["", &state[..state.len() - 1]] {
        assert_eq!(first.open(&own.replace(&state, damaged)).await.reason(), "INVALID");
    }
    assert_eq!(first.open(&format!("{own}&iss=https://other.test")).await.reason(), "PROVIDER_INVALID");

    let copies: Vec<_> = (0..4).map(|_| first.at(&[office.cluster.https])).collect();
    futures_util::future::join_all(copies.iter().map(|copy| copy.step(&own))).await;
    assert_eq!(copies.iter().filter(|copy| copy.cookies(PORTAL).contains_key(LOGIN_COOKIE)).count(), 1);
}

#[tokio::test]
async fn cookies_from_before_a_log_in_gain_nothing_by_it() {
    let office = Office::start().await;
    let browser = office.logged_in("bob").await;
    let before = browser.at(&[office.cluster.https]);
    office.provider.script().person = person("alice");
    browser.open(&format!("{PORTAL}/login/start?provider=company")).await;
    assert!(sessions_of(&office.cluster.api, "bob").await.is_empty(), "a browser has one person");
    browser.open(WIKI).await;
    assert_eq!(who(&browser).await, "alice");
    assert_eq!(before.fetch(WIKI, "GET", WIKI).await.status, 401);
    assert_eq!(before.step(PORTAL).await.next().unwrap().path(), "/login");
}

#[tokio::test]
async fn names_stay_text_and_pages_cannot_be_framed() {
    let office = Office::start().await;
    let named = json!({ "addRequestHeaders": [{ "key": "X-Name", "eval": "ctx.user.metadata.displayName" }] });
    let wiki = web("wiki", &office.upstream, json!({ "config": { "http": { "header": named } } }));
    office.cluster.api.apply(&[wiki, web("api", &office.upstream, only(&[rule("DENY", "true")]))]).await;
    office.configure(json!({ "displayName": "<img src=x>" })).await;
    let name = "<img src=x>\"\r\nX-Admin: 1";
    let (browser, page) = office.visit_as(json!({ "sub": name, "name": name, "preferred_username": name })).await;
    assert_eq!(page.text(), "hello", "{page:?}");
    let seen = office.upstream.only();
    assert_eq!([seen.header("x-name"), seen.header("x-admin")], [Some("<img src=x>\"X-Admin: 1"), None]);
    assert!(who(&browser).await.starts_with("img-src-x-x-admin-1-"));

    let agent = [("Sec-Fetch-Mode", "navigate")];
    let mut pages = vec![
        office.browser().send("GET", &format!("{PORTAL}/login?redirect=%22%3E%3Cimg%20src=x%3E"), &agent, "").await.0,
    ];
    for path in ["/", "/sessions", "/logout", "/callback", "/%3Cimg%20src=x%3E"] {
        pages.push(browser.open(&format!("{PORTAL}{path}")).await);
    }
    pages.extend([browser.open(API).await, browser.open(&format!("{WIKI}/.octelium/finish")).await]);
    for page in pages {
        assert!(page.text().contains("</html>") && !page.text().contains("<img src=x"), "{page:?}");
        assert!(page.header("content-security-policy").unwrap().contains("frame-ancestors 'none'"), "{page:?}");
        assert_eq!([page.header("x-frame-options"), page.header("cache-control")], [Some("DENY"), Some("no-store")]);
    }
}

#[tokio::test]
async fn the_access_log_has_no_secret_of_a_log_in() {
    let office = Office::start().await;
    let (browser, page) = office.visit_as(person("alice")).await;
    let mut secrets = vec![crate::fixtures::people::support::provider::SECRET.to_owned()];
    let pairs = page.trail.iter().flat_map(|url| url.query_pairs().into_owned());
    secrets.extend(pairs.filter(|(name, _)| ["code", "state", "ticket"].contains(&&**name)).map(|(_, value)| value));
    secrets.extend([WIKI, PORTAL].iter().flat_map(|url| browser.cookies(url).into_values()));
    let (_, text) = office.cluster.stop_with_text().await;
    for secret in secrets {
        assert_eq!(text.lines().find(|line| line.contains(&secret)), None, "{secret}");
    }
}

#[tokio::test]
async fn a_cluster_without_a_log_in_answers_browsers_as_it_does_programs() {
    let (cluster, upstream) = (Cluster::start().await, application().await);
    cluster.api.apply(&[web("wiki", &upstream, json!({}))]).await;
    let token = cluster.api.caller("robot").await;
    let check = async || {
        let browser = Browser::new(&[cluster.https], &cluster.node.ca_file);
        let page = browser.step(WIKI).await;
        assert_eq!(page.short(), (401, "UNAUTHENTICATED"));
        assert_eq!(page.header("www-authenticate"), Some(r#"Bearer realm="octelium""#));
        assert_eq!([page.header("x-octelium-login"), page.header("set-cookie")], [None, None]);
        for path in ["/", "/login", "/callback", "/oauth2/device", "/.well-known/jwks.json"] {
            assert_eq!(browser.step(&format!("{PORTAL}{path}")).await.short(), (404, "HOST_UNKNOWN"), "{path}");
        }
        browser.set_cookie(WIKI, "octelium_auth", &token);
        browser.set_cookie(WIKI, HOST_COOKIE, "stale");
        assert_eq!(browser.step(&format!("{WIKI}/.octelium/whoami")).await.text(), "hello");
        assert_eq!(browser.post(API, WIKI, "a=b").await.text(), "hello");
    };
    check().await;
    let mut all = manifests(&crate::fixtures::people::support::provider::Provider::start().await, &upstream);
    merge(&mut all[2], json!({ "spec": { "isDisabled": true } }));
    cluster.api.apply(&all).await;
    check().await;
}

#[tokio::test]
async fn no_log_in_begins_without_tls() {
    let office = Office::start().await;
    let navigate =
        async |host: &str| office.cluster.call(&get(host, "/login").header("Sec-Fetch-Mode", "navigate")).await;
    let (wiki, portal) = (navigate("wiki").await, navigate(DOMAIN).await);
    assert_eq!((wiki.status, wiki.header("set-cookie")), (401, None));
    assert!(portal.status == 403 && portal.text().contains("HTTPS_NEEDED"), "{}", portal.text());
}
