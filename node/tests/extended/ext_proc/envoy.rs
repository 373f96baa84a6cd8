//! A processor in Python, on grpcio and Envoy's stubs: behind Envoy and behind a node it has the same effect.

use std::{path::Path, process::Stdio};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::{TcpStream, UnixStream},
    process::{Child, Command},
};

use crate::{
    fixtures::ext_proc::{
        all_parts, anonymous, bodies,
        ends::{Content, Ends, Outcome, Seen},
        plugin,
    },
    support::{
        cluster::Cluster,
        http::get,
        manifest::{merge, service},
        soon, tool, until,
        upstream::{Authority, Upstream},
    },
};

/// The processor and its address; `None` if it isn't installed.
async fn python(arguments: &[&str]) -> Option<(Child, String)> {
    let mut command = Command::new(tool("extproc/bin/python")?);
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/ext_proc/processor.py")).args(arguments);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let port = soon("the processor's port", lines.next_line()).await.unwrap().unwrap();
    Some((child, format!("127.0.0.1:{port}")))
}

fn typed(name: &str, mut config: Value) -> Value {
    config["@type"] = format!("type.googleapis.com/envoy.extensions.{name}").into();
    config
}

fn envoy_cluster(name: &str, address: &str) -> Value {
    const OPTIONS: &str = "upstreams.http.v3.HttpProtocolOptions";
    let (host, port) = address.split_once(':').unwrap();
    let endpoint = json!({ "endpoint": { "address": { "socketAddress": { "address": host, "portValue": port } } } });
    let http2 = typed(OPTIONS, json!({ "explicitHttpConfig": { "http2ProtocolOptions": {} } }));
    json!({
        "name": name,
        "loadAssignment": { "clusterName": name, "endpoints": [{ "lbEndpoints": [endpoint] }] },
        "typedExtensionProtocolOptions": { format!("envoy.extensions.{OPTIONS}"): http2 },
    })
}

/// `block` is that of the plugin: Envoy's filter has members of the same names.
fn envoy_listener(socket: &Path, block: &Value) -> Value {
    let mut filter = json!({
        "grpcService": { "envoyGrpc": { "clusterName": "processor" } },
        "messageTimeout": "6s",
        "mutationRules": { "allowAllRouting": true },
        "statusOnError": { "code": 502 },
    });
    merge(&mut filter, block.clone());
    let route = json!({ "match": { "prefix": "/" }, "route": { "cluster": "upstream" } });
    let manager = json!({
        "statPrefix": "test",
        "routeConfig": { "virtualHosts": [{ "name": "all", "domains": ["*"], "routes": [route] }] },
        "httpFilters": [
            { "name": "envoy.filters.http.ext_proc", "typedConfig": typed("filters.http.ext_proc.v3.ExternalProcessor", filter) },
            { "name": "router", "typedConfig": typed("filters.http.router.v3.Router", json!({})) },
        ],
    });
    let manager = typed("filters.network.http_connection_manager.v3.HttpConnectionManager", manager);
    json!({
        "address": { "pipe": { "path": socket } },
        "filterChains": [{ "filters": [{ "name": "http", "typedConfig": manager }] }],
    })
}

/// Name and block of each configuration, and the queries by which the processor is asked for more than its usual edits.
fn cases() -> Vec<(&'static str, Value, &'static str)> {
    let mut skipped = all_parts("STREAMED");
    merge(&mut skipped, json!({ "processingMode": { "requestHeaderMode": "SKIP", "responseHeaderMode": "SKIP" } }));
    let of_request = ["path", "url_path", "query", "host", "scheme", "method", "protocol", "referer"]
        .map(|name| format!("request.{name}"));
    vec![
        (
            "headers",
            bodies("NONE"),
            "pseudo replace=request replace=response override=BUFFERED immediate=request_headers immediate=response_headers \
             close=request_headers close=response_headers fail=request_headers fail=response_headers",
        ),
        ("attributes", json!({ "requestAttributes": of_request, "responseAttributes": ["response.code"] }), ""),
        ("overridden", json!({ "allowModeOverride": true }), "override=NONE override=BUFFERED override=STREAMED"),
        ("trailers", all_parts("NONE"), "immediate=request_trailers close=response_trailers"),
        (
            "buffered",
            all_parts("BUFFERED"),
            "keep clear replace=request replace=response immediate=request_body immediate=response_body \
             close=request_body close=response_body fail=request_body fail=response_body",
        ),
        (
            "streamed",
            all_parts("STREAMED"),
            "keep clear immediate=request_body fail=request_body close=request_headers",
        ),
        ("skipped", skipped, ""),
        ("duplex", all_parts("FULL_DUPLEX_STREAMED"), "hold clear immediate=request_body fail=request_body"),
    ]
}

/// Takes out what differs on purpose: a node forwards no trailers of requests, and explains a failure in a body.
fn comparable(mut outcome: Outcome) -> Outcome {
    if let Some(upstream) = &mut outcome.upstream {
        upstream.trailers.clear();
    }
    if let Some(client) = outcome.client.as_mut().filter(|client| client.start == "502") {
        *client = Seen { start: client.start.clone(), ..Seen::default() };
    }
    outcome
}

#[tokio::test]
async fn upstream_and_client_see_the_same_as_behind_envoy() {
    let (Some(envoy), Some((_processor, address))) = (tool("extproc/bin/envoy"), python(&[]).await) else { return };
    let (cluster, ends, sockets) = (Cluster::start().await, Ends::start().await, tempfile::tempdir().unwrap());
    let listeners: Vec<_> =
        cases().iter().map(|(name, block, _)| envoy_listener(&sockets.path().join(name), block)).collect();
    let clusters = [envoy_cluster("processor", &address), envoy_cluster("upstream", &ends.upstream.address)];
    let config = json!({ "staticResources": { "listeners": listeners, "clusters": clusters } }).to_string();
    let arguments = ["--disable-hot-restart", "--concurrency", "1", "--log-level", "error", "--config-yaml", &config];
    let _envoy = Command::new(envoy).args(arguments).kill_on_drop(true).spawn().unwrap();
    let mut differences = Vec::new();
    for (name, block, wishes) in cases() {
        cluster.api.apply(&[anonymous(name, &ends.url(), &[plugin(&address, block)])]).await;
        for wish in wishes.split_whitespace().chain(["usual"]) {
            let target = format!("/a%20b?{wish}");
            for content in [Content::Nothing, Content::Body(1), Content::Body(80_000), Content::BodyAndTrailers] {
                let socket = until("Envoy", async || UnixStream::connect(sockets.path().join(name)).await.ok()).await;
                let theirs = comparable(ends.exchange(socket, name, &target, content).await);
                let socket = TcpStream::connect(cluster.http).await.unwrap();
                let ours = comparable(ends.exchange(socket, name, &target, content).await);
                if ours != theirs || wish == "usual" && ours.client.as_ref().is_none_or(|seen| seen.start != "200") {
                    let text = format!("{name} {wish} {content:?}\n  Envoy: {theirs:?}\n  node:  {ours:?}");
                    differences.push(text.replace(&"hello".repeat(4000), "…").replace(&"HELLO".repeat(4000), "^"));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test]
async fn ctx_is_the_metadata_and_follows_changes() {
    let Some((_processor, address)) = python(&[]).await else { return };
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let tokens = [("alice", cluster.api.caller("alice").await), ("bob", cluster.api.caller("bob").await)];
    for tier in ["gold", "silver"] {
        let spec =
            json!({ "attrs": { "tier": tier }, "config": { "http": { "plugins": [plugin(&address, json!({}))] } } });
        cluster.api.apply(&[service("svc", &upstream.url(), spec)]).await;
        for (name, token) in &tokens {
            let ctx = cluster.call(&get("svc", "/a?ctx=1").token(token).header("X-Mine", "1")).await.json();
            assert_eq!(ctx["user"]["metadata"]["name"], *name);
            assert_eq!(ctx["session"]["status"]["userRef"]["name"], *name);
            assert_eq!(ctx["service"]["spec"]["attrs"]["tier"], tier);
            let http = &ctx["request"]["http"];
            assert_eq!([&http["path"], &http["headers"]["x-mine"], &http["queryParams"]["ctx"]], ["/a", "1", "1"]);
        }
    }
}

#[tokio::test]
async fn mutual_tls_takes_the_certificate_from_a_secret() {
    let authority = Authority::new();
    let (certificate, key) = authority.certificate(&["127.0.0.1"]);
    let Some((_processor, address)) = python(&[&certificate.pem(), &key.serialize_pem(), &authority.pem]).await else {
        return;
    };
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let with = |tls: Value| anonymous("svc", &upstream.url(), &[plugin(&address, json!({ "tls": tls }))]);
    let shown = |by: &Authority| {
        let (certificate, key) = by.certificate(&["gateway"]);
        let mut secret = crate::support::manifest::secret("shown", &key.serialize_pem());
        secret["spec"] = json!({ "data": { "value": certificate.pem() } });
        secret
    };
    let trusting =
        |ca: &Authority| with(json!({ "trustedCAs": [ca.pem], "clientCertificate": { "fromSecret": "shown" } }));
    for (what, documents, status) in [
        ("both are known", vec![shown(&authority), trusting(&authority)], 200),
        ("the Secret has changed", vec![shown(&Authority::new())], 502),
        ("it has changed back", vec![shown(&authority)], 200),
        ("an unknown processor", vec![trusting(&Authority::new())], 502),
        ("no certificate", vec![with(json!({ "trustedCAs": [authority.pem] }))], 502),
        ("plaintext", vec![with(Value::Null)], 502),
    ] {
        cluster.api.apply(&documents).await;
        assert_eq!(cluster.call(&get("svc", "/")).await.status, status, "{what}");
    }
}
