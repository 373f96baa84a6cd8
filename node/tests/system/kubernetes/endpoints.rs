//! `upstream.kubernetesService`. The API server refuses loopback addresses in EndpointSlices, so pods have addresses for
//! documentation here, which the node's `resolve` leads to local servers.

use serde_json::{Value, json};

use crate::{
    fixtures::containers::eventually,
    kubernetes::server::{Release, Server},
    support::{
        api::violations,
        http::{get, post},
        manifest::text,
        pod::{Front, Pod, distinct, open},
        upstream::{Authority, Upstream, answer},
    },
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/src/upstreams.md");
const A: &str = "192.0.2.1";
const B: &str = "192.0.2.2";
const C: &str = "192.0.2.3";
const V6: &str = "2001:db8::4";

/// A node of `release` that follows `namespaces`. The pods `a`, `b`, `c` and `v6` listen on port 8080, and `more` elsewhere.
async fn start(release: &Release, namespaces: &str, more: &[String]) -> Front {
    let mut resolve = more.to_vec();
    for (name, ip) in [("a", A), ("b", B), ("c", C), ("v6", V6)] {
        resolve.push(format!("{ip}:8080={}", Pod::start(name).await.address));
    }
    let (kubeconfig, resolve) = (release.kubeconfig.to_str().unwrap(), resolve.join(","));
    let own = ["--kubernetes-release", &release.name, "--kubeconfig", kubeconfig, "--resolve", &resolve];
    Front::start(&[&own[..], &["--kubernetes-upstream-namespaces", namespaces]].concat()).await
}

/// A release in `namespace` with the rights for that, and the Kubernetes Service `app`.
async fn install(server: &std::sync::Arc<Server>, namespace: &str) -> Release {
    let release = server.install_as(namespace, "gateway", json!({ "upstreams": { "namespaces": [namespace] } })).await;
    let ports = json!([{ "name": "http", "port": 80 }, { "name": "tls", "port": 443 }, { "name": "dns", "port": 53, "protocol": "UDP" }]);
    release
        .apply(
            json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": "app" }, "spec": { "ports": ports } }),
        )
        .await;
    release
}

fn slice(name: &str, endpoints: &[(&str, Value)]) -> Value {
    let endpoint = |(ip, conditions): &(&str, Value)| json!({ "addresses": [ip], "conditions": conditions });
    json!({
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": { "name": name, "labels": { "kubernetes.io/service-name": "app" } },
        "addressType": if endpoints.iter().any(|(ip, _)| ip.contains(':')) { "IPv6" } else { "IPv4" },
        "ports": [{ "name": "tls", "port": 8443 }, { "name": "http", "port": 8080 }],
        "endpoints": endpoints.iter().map(endpoint).collect::<Value>(),
    })
}

fn ready(ip: &str) -> (&str, Value) {
    (ip, json!({ "ready": true }))
}

fn following(name: &str, namespace: &str, more: Value) -> Value {
    let upstream = json!({ "kubernetesService": { "name": "app", "namespace": namespace, "port": 80 } });
    open(name, upstream, json!({ "upstream": { "kubernetesService": more } }))
}

/// No request may fail meanwhile.
async fn reaches(front: &Front, services: &[&str], expected: &[&str]) {
    for service in services {
        eventually(&format!("{service} at {expected:?}"), async || {
            (distinct(front.answerers(vec![post(service, "/", "once"); 60]).await) == expected).then_some(())
        })
        .await;
    }
}

async fn serves(front: &Front, service: &str) {
    eventually("a pod", async || (front.call(&get(service, "/")).await.status == 200).then_some(())).await;
}

async fn refuses(front: &Front, service: &str, cause: &str) {
    let mut attempt = 0;
    eventually(cause, async || {
        attempt += 1;
        let agent = format!("{service}-{}-{attempt}", cause.len());
        let answer = front.call(&get(service, "/").header("User-Agent", &agent)).await;
        (answer.short() == (503, "UPSTREAM_NOT_READY") && front.failure(&agent).await.contains(cause)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn requests_follow_the_slices_and_their_conditions() {
    let Some(server) = Server::shared().await else { return };
    let release = install(&server, "team").await;
    release.apply(slice("one", &[ready(A)])).await;
    let front = start(&release, "team", &[]).await;
    let by_header = json!({ "stickyTo": "ctx.request.http.headers['x-caller']" });
    let services = [("number", by_header), ("h2c", json!({ "port": "http", "scheme": "h2c" }))];
    front.api.apply(&services.map(|(name, more)| following(name, "team", more))).await;
    let page = std::fs::read_to_string(PAGE).unwrap();
    let example = page.split_once("<!-- run by node/tests/system/kubernetes/endpoints.rs -->\n```yaml\n").unwrap().1;
    front.api.apply_text(example.split_once("```").unwrap().0).await;
    let all = ["number", "h2c", "app"];
    reaches(&front, &all, &["a"]).await;

    // Slices are joined, an endpoint may be in two, and one without conditions is ready.
    release.apply(slice("two", &[ready(A), (B, json!({})), (C, json!({ "ready": false }))])).await;
    release.apply(slice("six", &[ready(V6)])).await;
    reaches(&front, &all, &["a", "b", "v6"]).await;
    let callers = || (0..60).map(|caller| get("number", "/").header("X-Caller", &caller.to_string()));
    assert_eq!(front.answerers(callers()).await, front.answerers(callers()).await);

    // A pod of both families counts once.
    let of_pod = |mut slice: Value| {
        slice["endpoints"][0]["targetRef"] = json!({ "kind": "Pod", "name": "a", "uid": "1" });
        slice
    };
    release.apply(of_pod(slice("one", &[ready(A)]))).await;
    release.apply(of_pod(slice("six", &[ready(V6)]))).await;
    reaches(&front, &all, &["a", "b"]).await;

    // With `publishNotReadyAddresses`, a terminating pod stays ready.
    let terminating = |ready, serving| json!({ "ready": ready, "serving": serving, "terminating": true });
    release.delete("endpointslice", "six").await;
    release.apply(slice("two", &[(B, terminating(true, true)), (C, terminating(false, false))])).await;
    reaches(&front, &all, &["a"]).await;
    release.delete("endpointslice", "one").await;
    reaches(&front, &all, &["b"]).await;

    release.apply(slice("two", &[(B, terminating(false, false))])).await;
    refuses(&front, "h2c", "Kubernetes Service team/app: it has no ready endpoint").await;
    release.delete("service", "app").await;
    refuses(&front, "h2c", "it doesn't exist").await;
}

#[tokio::test]
async fn pods_prove_the_name_of_their_service_and_mistakes_are_named() {
    let Some(server) = Server::shared().await else { return };
    let release = install(&server, "secure").await;
    release.apply(slice("one", &[ready(A)])).await;
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let authority = Authority::new();
    let pod = Upstream::tls(&authority, &["app.secure.svc"], |_| answer("200 OK", &[], "proven")).await;
    // The chart wasn't told about `default`.
    let front = start(&release, "secure,default", &[format!("{A}:8443={}", pod.address)]).await;
    let mut tls = following("tls", "secure", json!({ "port": 443, "scheme": "https" }));
    tls["spec"]["config"]["tls"] = json!({ "trustedCAs": [authority.pem] });
    let wrong = [following("udp", "secure", json!({ "port": "dns" })), following("rights", "default", json!({}))];
    front.api.apply(&[&[tls][..], &wrong].concat()).await;
    assert_eq!(front.call(&get("tls", "/")).await.text(), "proven");
    assert_eq!(pod.only().header("host"), Some("app.secure.svc"));
    refuses(&front, "udp", "it has no TCP port `dns`").await;
    refuses(&front, "rights", "the gateway's role lacks the verb `list`").await;
    let unlisted = front.api.try_apply(&text(&[following("other", "other", json!({}))])).await.unwrap_err();
    assert!(violations(&unlisted)[0].1.contains("`upstreams.namespaces`"), "{unlisted:?}");

    // As a custom resource, whose port is a number or a name.
    for (name, port) in [("number", json!(80)), ("name", json!("http"))] {
        let mut object = following(name, "secure", json!({ "port": port }));
        object["apiVersion"] = json!("octelium.com/v1");
        release.apply(object).await;
        serves(&front, name).await;
    }
}

#[tokio::test]
async fn the_last_endpoints_serve_while_the_api_server_is_away() {
    let Some(server) = Server::own().await else { return };
    let release = install(&server, "away").await;
    release.apply(slice("one", &[ready(A), ready(B)])).await;
    let front = start(&release, "away", &[]).await;
    front.api.apply(&[following("svc", "away", json!({}))]).await;
    reaches(&front, &["svc"], &["a", "b"]).await;

    server.stop().await;
    let late = start(&release, "away", &[]).await;
    late.api.apply(&[following("svc", "away", json!({}))]).await;
    refuses(&late, "svc", "the Kubernetes API doesn't answer").await;
    reaches(&front, &["svc"], &["a", "b"]).await;

    server.start().await;
    release.apply(slice("one", &[ready(C)])).await;
    reaches(&front, &["svc"], &["c"]).await;
    serves(&late, "svc").await;
}
