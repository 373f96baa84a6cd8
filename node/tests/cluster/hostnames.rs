//! Services under names of their own, and the listener that redirects to HTTPS.

use octelium_node::config::Settings;
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

use crate::{
    fixtures::nodes::three,
    support::{
        api::violations,
        cluster::{Cluster, DOMAIN},
        http::{Answer, Connection, full, tls_client},
        manifest::{merge, service, text},
        shell::shell,
        upstream::{Upstream, answer},
    },
};

const WIKI: &str = "wiki.other.test";

fn named(name: &str, url: &str, hostnames: &[&str], mut more: Value) -> Value {
    merge(&mut more, json!({ "hostnames": hostnames }));
    service(name, url, more)
}

/// Sends `host` as it is. `headers` end in a line break each.
async fn ask(connection: &mut Connection, host: &str, target: &str, headers: &str) -> Answer {
    connection.send(format!("GET {target} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n")).await;
    connection.answer().await
}

#[tokio::test]
async fn a_service_answers_under_its_own_names_with_the_same_policies() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let preserved = json!({ "config": { "http": { "header": { "host": { "preserve": true } } } } });
    cluster.api.apply(&[named("wiki", &upstream.url(), &[WIKI, "other.test"], preserved)]).await;
    let token = format!("Authorization: Bearer {}\r\n", cluster.api.caller("ann").await);
    let mut connection = Connection::tls_as(cluster.https, WIKI, &cluster.node.ca_file).await;
    assert_eq!(ask(&mut connection, WIKI, "/", "").await.short(), (401, "UNAUTHENTICATED"));
    // The `Host` chooses the Service, whichever name the handshake had.
    for (host, sent) in [(WIKI, WIKI), ("WIKI.Other.test.:8443", "wiki.other.test:8443"), ("other.test", "other.test")]
    {
        assert_eq!(ask(&mut connection, host, "/", &token).await.status, 200, "{host}");
        assert_eq!(upstream.seen().pop().unwrap().header("host"), Some(sent));
    }
    assert_eq!(ask(&mut connection, "www.other.test", "/", &token).await.short(), (421, "MISDIRECTED"));
    assert_eq!(
        ask(&mut connection, WIKI, "/oauth2/token", "").await.status,
        401,
        "only the domain has these endpoints"
    );

    let (stream, name) =
        (TcpStream::connect(cluster.https).await.unwrap(), ServerName::try_from("other.test").unwrap());
    let stream = tls_client(&cluster.node.ca_file, b"http/1.1").connect(name, stream).await.unwrap();
    let (_, leaf) = X509Certificate::from_der(&stream.get_ref().1.peer_certificates().unwrap()[0]).unwrap();
    assert_eq!(leaf.subject_alternative_name().unwrap().unwrap().value.general_names.len(), 1, "it has no wildcard");

    let Some(shell) = shell(&cluster).await else { return };
    let table = shell.run(&["get", "service"]).await.ok();
    assert!(table.contains(&format!(",https://{WIKI}:{}", cluster.https.port())), "{table}");
    cluster.api.apply(&[named("wiki", &upstream.url(), &[], json!({}))]).await;
    assert_eq!(ask(&mut connection, WIKI, "/", &token).await.short(), (404, "HOST_UNKNOWN"));
}

#[tokio::test]
async fn redirects_the_cache_and_cors_know_the_names() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::start(|seen| {
        let location = format!("http://{}/new", seen.header("host").unwrap());
        answer("301 Moved", &[("Location", &location), ("Cache-Control", "public, max-age=60")], "")
    })
    .await;
    let http = json!({
        "cors": { "allowClusterServices": true },
        "plugins": [{ "name": "cache", "condition": { "matchAny": true }, "cache": {} }],
    });
    let open = json!({ "isAnonymous": true, "authorization": null, "config": { "http": http } });
    let app = named("app", &upstream.url(), &["app.other.test"], json!({}));
    cluster.api.apply(&[named("wiki", &upstream.url(), &[WIKI], open), app]).await;
    let mut connection = cluster.connect().await;
    for host in [WIKI, &full("wiki"), WIKI] {
        assert_eq!(ask(&mut connection, host, "/", "").await.header("location"), Some(&*format!("http://{host}/new")));
    }
    assert_eq!(upstream.seen().len(), 2, "each name has its own entry");
    for (origin, is_allowed) in
        [("https://app.other.test", true), ("http://app.other.test", false), ("https://else.other.test", false)]
    {
        let answer = ask(&mut connection, WIKI, "/", &format!("Origin: {origin}\r\n")).await;
        assert_eq!(answer.header("access-control-allow-origin"), is_allowed.then_some(origin));
    }
}

#[tokio::test]
async fn a_name_belongs_to_one_service_and_none_to_the_domain() {
    let cluster = Cluster::start().await;
    let claim = |name: &str, hostname: &str| named(name, "http://127.0.0.1:1", &[hostname], json!({}));
    cluster.api.apply(&[claim("wiki", WIKI), claim("docs", "docs.other.test")]).await;
    for (documents, reason) in [
        (vec![claim("thief", WIKI)], "Service `wiki.default` already has the host name"),
        (vec![claim("one", "new.other.test"), claim("two", "new.other.test")], "Service `one.default` already has"),
        (vec![claim("thief", "Wiki.Other.test.")], "write it as `wiki.other.test`"),
        (vec![claim("thief", DOMAIN)], "in the cluster's domain"),
        (vec![claim("thief", &full("octelium-api"))], "in the cluster's domain"),
        (vec![claim("thief", &full("wiki.local"))], "in the cluster's domain"),
    ] {
        let found = violations(&cluster.api.try_apply(&text(&documents)).await.unwrap_err());
        assert!(
            matches!(&found[..], [(path, why)] if path.ends_with("spec.hostnames[0]") && why.contains(reason)),
            "{found:?}"
        );
    }
    cluster.api.apply(&[claim("wiki", "docs.other.test"), claim("docs", WIKI)]).await;
    let refused = ask(&mut cluster.connect().await, WIKI, "/", "").await;
    assert_eq!(cluster.record_of(&refused).await["entry"]["common"]["serviceRef"]["name"], "docs.default");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_claims_on_several_nodes_at_once_one_wins() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let members = three(&[]).await;
    let mut apis = Vec::new();
    for member in &members {
        apis.push(member.api(&members[0]).await);
    }
    for round in 0..5 {
        let hostname = format!("r{round}.other.test");
        let claims = apis.iter().enumerate().map(async |(node, api)| {
            api.try_apply(
                &named(&format!("r{round}-n{node}"), "http://127.0.0.1:1", &[&hostname], json!({})).to_string(),
            )
            .await
        });
        let results = futures_util::future::join_all(claims).await;
        let refused = results
            .iter()
            .filter(|result| result.as_ref().is_err_and(|status| status.message().contains("already has")));
        assert_eq!((results.iter().flatten().count(), refused.count()), (1, 2), "{results:?}");
    }
}

#[tokio::test]
async fn port_80_redirects_only_to_our_own_hosts() {
    let listen = Some(vec!["http://127.0.0.1:0?redirect=true".to_owned(), "https://127.0.0.1:0".to_owned()]);
    for (public_url, port) in [(None, ""), (Some(format!("https://{DOMAIN}:8443")), ":8443")] {
        let cluster = Cluster::with(Settings { listen: listen.clone(), public_url, ..Settings::default() }).await;
        let upstream = Upstream::ok().await;
        let open = json!({ "isAnonymous": true, "authorization": null });
        cluster.api.apply(&[named("wiki", &upstream.url(), &[WIKI], open)]).await;
        for (host, target, location) in [
            (WIKI, "/a%20b?c=d", Some((WIKI, "/a%20b?c=d"))),
            ("Wiki.other.test.:8080", "//evil.test/", Some((WIKI, "//evil.test/"))),
            (DOMAIN, "/oauth2/token", Some((DOMAIN, "/oauth2/token"))),
            (WIKI, "/.well-known/acme-challenge/none", Some((WIKI, "/.well-known/acme-challenge/none"))),
            ("evil.test", "/", None),
            (&format!("{WIKI}.evil.test"), "/", None),
            (&full("nobody"), "/", None),
            ("127.0.0.1", "/", None),
        ] {
            let answer = ask(&mut cluster.connect().await, host, target, "X-Forwarded-Host: evil.test\r\n").await;
            let location = location.map(|(host, target)| format!("https://{host}{port}{target}"));
            let expected = if location.is_some() { (308, "") } else { (404, "HOST_UNKNOWN") };
            assert_eq!((answer.short(), answer.header("location")), (expected, location.as_deref()), "{host} {target}");
            assert!(!answer.text().contains("evil"));
        }
        assert!(upstream.seen().is_empty());
    }
}
