//! People log in at routes with their browsers.

use octelium_control::owned::routes::{Owner, Set};
use serde_json::{Value, json};

use super::matching::{below, employees, guarded};
use crate::{
    people::support::{
        Office, application,
        browser::Browser,
        manifests, person,
        provider::{AUTHORITY, Provider},
    },
    ports,
    support::{
        api::deletion,
        llm::with,
        routes::{certificate, cluster, full_name, gateway, listening, put, route, set},
    },
};

const SHOP: &str = "https://shop.example.org:8443";
/// The same host at the Gateway `other`.
const OTHER: &str = "https://shop.example.org:9443";
const COOKIE: &str = "__Host-octelium";

/// An office with the Gateways `web` and `other`, and alice's browser.
async fn office() -> (Office, Browser) {
    let office = Office { cluster: cluster().await, provider: Provider::start().await, upstream: application().await };
    office.cluster.api.apply(&[manifests(&office.provider, &office.upstream), vec![employees()]].concat()).await;
    put(&office.cluster, &[certificate("tls", &AUTHORITY, &["*.example.org"])]).await;
    let mut browser = office.browser();
    for (name, port) in [("web", 8443), ("other", 9443)] {
        let (address, certificates) = (ports::free(), [full_name("tls")]);
        let listener = json!({ "name": "http", "port": port, "localPort": address.port(), "isTLS": true, "certificates": certificates });
        put(&office.cluster, &[gateway(name, json!([listener]))]).await;
        listening(address).await;
        browser.gateways.insert(port, address);
    }
    office.provider.script().person = person("alice");
    (office, browser)
}

/// Stores the HTTPRoute `object` for a host at a Gateway. Of two routes, the one whose object sorts first counts as older.
async fn publish(office: &Office, object: &str, (gateway, hostname): (&str, &str), more: Value) {
    let place =
        json!({ "parents": [{ "service": full_name(gateway), "listeners": ["http"] }], "hostnames": [hostname] });
    let document = route(&object.replace('/', "-"), &office.upstream.url(), with(more, json!({ "route": place })));
    let owner = Owner { kind: "HTTPRoute".to_owned(), object: object.to_owned() };
    let owned = Set { owner, ..set("HTTPRoute", "", &[document]) };
    assert_eq!(office.cluster.node.control.change_routes(vec![owned]).await, [Ok(())]);
}

#[tokio::test]
async fn a_person_logs_in_at_a_route_until_its_policy_is_deleted() {
    let (office, browser) = office().await;
    let here = ("web", "shop.example.org");
    publish(&office, "shop/admin", here, guarded("/admin", "employees")).await;
    publish(&office, "shop/orders", here, guarded("/orders", "allow-all")).await;
    publish(&office, "shop/shelf", here, below("/shelf")).await;
    let script = browser.fetch(SHOP, "GET", &format!("{SHOP}/admin")).await;
    let link = script.header("x-octelium-login").unwrap();

    let page = browser.log_in(&format!("{SHOP}/admin/x?a=1")).await;
    assert_eq!((page.url.as_str(), page.text().as_str()), (format!("{SHOP}/admin/x?a=1").as_str(), "hello"));
    assert_eq!(browser.step(link).await.next().unwrap().as_str(), format!("{SHOP}/"));
    let whoami = browser.fetch(SHOP, "GET", &format!("{SHOP}/.octelium/whoami")).await;
    assert_eq!(whoami.json()["preferred_username"], "alice");
    // The namespace's routes share the cookie, and no backend gets it.
    for path in ["/orders", "/shelf"] {
        assert_eq!(browser.step(&format!("{SHOP}{path}")).await.text(), "hello");
    }
    assert!(office.upstream.seen().iter().all(|seen| seen.header("cookie").is_none()));
    assert_eq!(browser.post(SHOP, &format!("{SHOP}/admin"), "").await.status, 200);
    assert_eq!(browser.post(OTHER, &format!("{SHOP}/admin"), "").await.short(), (403, "ORIGIN_DENIED"));
    assert_eq!(browser.step(&format!("{SHOP}/admin/secret")).await.short(), (403, "DENIED"));

    office.cluster.api.core().delete_policy(deletion("employees")).await.unwrap();
    assert_eq!(browser.step(&format!("{SHOP}/admin")).await.short(), (500, "ROUTE_INVALID"));
    // The host's other routes keep their log-in.
    browser.set_cookie(SHOP, COOKIE, "");
    assert_eq!(browser.open(&format!("{SHOP}/orders")).await.text(), "hello");
}

#[tokio::test]
async fn cookies_and_tickets_are_worthless_at_another_namespace() {
    let (office, browser) = office().await;
    publish(&office, "shop/admin", ("web", "shop.example.org"), guarded("/admin", "employees")).await;
    publish(&office, "thief/beside", ("web", "shop.example.org"), below("/admin/page")).await;
    publish(&office, "thief/wildcard", ("web", "*.example.org"), guarded("/", "allow-all")).await;
    publish(&office, "thief/open", ("other", "shop.example.org"), below("/")).await;
    assert_eq!(browser.log_in(&format!("{SHOP}/admin")).await.text(), "hello");

    // No other namespace has pages on the origin, and a wildcard has no log-in.
    assert_eq!(browser.step(&format!("{SHOP}/")).await.short(), (404, "ROUTE_UNKNOWN"));
    let beside = browser.at(&[office.cluster.https]);
    beside.set_cookie(SHOP, COOKIE, "");
    assert_eq!(beside.step(&format!("{SHOP}/admin/page")).await.status, 303);
    assert_eq!(browser.step("https://any.example.org:8443/").await.short(), (401, "UNAUTHENTICATED"));

    let finish = beside.open_until(&format!("{SHOP}/admin"), "/.octelium/finish").await;
    let astray = finish.replace(SHOP, OTHER);
    assert_eq!(beside.step(&astray).await.short(), (404, "NOT_FOUND"));
    publish(&office, "thief/guarded", ("other", "shop.example.org"), guarded("/admin", "allow-all")).await;
    assert_eq!(beside.step(&astray).await.short(), (400, "LOGIN_FAILED"));
    // Browsers send a host's cookies to all its ports.
    let admin = async |origin: &str| browser.fetch(origin, "GET", &format!("{origin}/admin")).await.status;
    assert_eq!([admin(SHOP).await, admin(OTHER).await], [200, 401]);
    assert_eq!(browser.open(&format!("{OTHER}/admin")).await.text(), "hello");
    assert_eq!([admin(SHOP).await, admin(OTHER).await], [401, 200]);
}
