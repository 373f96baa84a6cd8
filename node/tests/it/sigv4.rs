//! Requests are signed for AWS as they leave. The upstream checks signatures by itself.

use aws_lc_rs::{digest, hmac};
use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    http::{Answer, Call, get, post},
    manifest::{merge, secret, service},
    upstream::{Seen, Upstream},
};

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

fn key(service: &str) -> Value {
    let secret = json!({ "fromSecret": "key" });
    json!({ "sigv4": { "accessKeyID": "AKID", "secretAccessKey": secret, "region": "eu-central-1", "service": service } })
}

fn signed(url: &str, aws: &str, more: Value) -> Value {
    let mut svc = service("svc", url, json!({ "config": { "http": { "auth": key(aws) } } }));
    merge(&mut svc["spec"], more);
    svc
}

fn hex(bytes: impl AsRef<[u8]>) -> String {
    bytes.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// What AWS does with a request: it makes the signature anew from what arrived. `path` and `query` are given in canonical form.
pub fn check(seen: &Seen, secret: &str, aws: &str, path: &str, query: &str) {
    let authorization = seen.header("authorization").unwrap();
    let parts = authorization.strip_prefix("AWS4-HMAC-SHA256 Credential=AKID/").unwrap();
    let (scope, rest) = parts.split_once(", SignedHeaders=").unwrap();
    let (names, signature) = rest.split_once(", Signature=").unwrap();
    let time = seen.header("x-amz-date").unwrap();
    let day = time.split_once('T').unwrap().0;
    assert_eq!(scope, format!("{day}/eu-central-1/{aws}/aws4_request"));
    let age = chrono::Utc::now() - chrono::NaiveDateTime::parse_from_str(time, "%Y%m%dT%H%M%SZ").unwrap().and_utc();
    assert!(age.num_seconds().abs() < 60, "{time}");
    for must in ["host", "x-amz-content-sha256", "x-amz-date"] {
        assert!(names.split(';').any(|name| name == must), "{names}");
    }
    let payload = seen.header("x-amz-content-sha256").unwrap();
    if !payload.starts_with("STREAMING-") {
        assert_eq!(payload, hex(digest::digest(&digest::SHA256, &seen.body)));
    }
    let lines: String = names.split(';').map(|name| format!("{name}:{}\n", seen.header(name).unwrap())).collect();
    let canonical = format!("{}\n{path}\n{query}\n{lines}\n{names}\n{payload}", seen.method);
    let hash = hex(digest::digest(&digest::SHA256, canonical.as_bytes()));
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{hash}");
    let mac = [day, "eu-central-1", aws, "aws4_request", &text]
        .iter()
        .fold(format!("AWS4{secret}").into_bytes(), |key, part| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        });
    assert_eq!(signature, hex(mac), "{canonical}");
}

async fn call(cluster: &Cluster, call: Call, token: &str) -> Answer {
    cluster.call(&call.header("X-Octelium-Auth", token)).await
}

#[tokio::test]
async fn what_leaves_is_signed_as_it_leaves() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    cluster.api.apply(&[secret("key", SECRET)]).await;
    let token = cluster.api.caller("alice").await;
    let http = json!({ "path": { "addPrefix": "/bucket" }, "header": { "forwardedMode": "TRANSPARENT" } });
    let rewrites = json!({ "config": { "http": http } });
    let cases = [
        ("s3", json!({}), get("svc", "/"), "/", ""),
        (
            "s3",
            json!({}),
            get("svc", "/a%20b/c+d:e//?prefix=x/y&list-type=2&marker"),
            "/a%20b/c%2Bd%3Ae//",
            "list-type=2&marker=&prefix=x%2Fy",
        ),
        ("s3", rewrites, post("svc", "/file", "content").header("X-Forwarded-For", "10.0.0.9"), "/bucket/file", ""),
        ("execute-api", json!({}), post("svc", "/@connections/a%3D", "{}"), "/%40connections/a%253D", ""),
        // A caller's own tool signs too, with a key that means nothing.
        (
            "s3",
            json!({}),
            Call::new("PUT", "svc", "/file")
                .header("Authorization", "AWS4-HMAC-SHA256 Credential=none")
                .header("X-Amz-Date", "20000101T000000Z")
                .header("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
                .header("x_amz_security_token", "none")
                .header("X-Amz-Meta-Owner", "alice")
                .header("Content-Type", "text/plain"),
            "/file",
            "",
        ),
    ];
    for (aws, more, request, path, query) in cases {
        cluster.api.apply(&[signed(&upstream.url(), aws, more)]).await;
        assert_eq!(call(&cluster, request, &token).await.status, 200, "{path}");
        let seen = upstream.only();
        check(&seen, SECRET, aws, path, query);
        assert!(!seen.text().contains("none") && !seen.text().contains(SECRET), "{seen:?}");
    }
    cluster.api.apply(&[secret("key", "another")]).await;
    assert_eq!(call(&cluster, get("svc", "/"), &token).await.status, 200);
    check(&upstream.only(), "another", "s3", "/", "");
}

/// Whichever configuration asks for a signature: its body is read, within the Service's limit.
#[tokio::test]
async fn bodies_are_signed_for_every_configuration() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    cluster.api.apply(&[secret("key", SECRET)]).await;
    let token = cluster.api.caller("alice").await;
    let eval = json!({ "upstream": { "url": upstream.url() }, "http": { "auth": key("s3") } }).to_string();
    let path = |path: &str| json!({ "match": format!("ctx.request.http.path == {path:?}") });
    let dynamic = json!({
        "configs": [{ "name": "named", "parent": "default", "http": { "auth": key("s3") } }],
        "rules": [
            { "condition": path("/named"), "configName": "named" },
            { "condition": path("/made"), "eval": eval },
        ],
    });
    let body = json!({ "enableRequestBuffering": true, "body": { "maxRequestSize": 300_000 } });
    let svc = service("svc", &upstream.url(), json!({ "config": { "http": body }, "dynamicConfig": dynamic }));
    cluster.api.apply(&[svc]).await;
    for path in ["/named", "/made"] {
        // The larger one is hashed on another thread.
        for size in [0, 10, 300_000] {
            assert_eq!(call(&cluster, post("svc", path, vec![b'a'; size]), &token).await.status, 200, "{path} {size}");
            let seen = upstream.only();
            assert_eq!(seen.body.len(), size);
            check(&seen, SECRET, "s3", path, "");
        }
        let answer = call(&cluster, post("svc", path, vec![b'a'; 300_001]), &token).await;
        assert_eq!(answer.short(), (413, "BODY_TOO_LARGE"));
    }
    // What nothing else would read whole.
    cluster.api.apply(&[signed(&upstream.url(), "s3", json!({}))]).await;
    let mut connection = cluster.connect().await;
    let head = format!("PUT /file HTTP/1.1\r\nHost: svc.octelium.test\r\nX-Octelium-Auth: {token}\r\n");
    connection.send(format!("{head}Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n3\r\ndef\r\n0\r\n\r\n")).await;
    assert_eq!(connection.answer().await.status, 200);
    let seen = upstream.only();
    assert_eq!((seen.body.as_slice(), seen.header("content-length")), (&b"abcdef"[..], Some("6")));
    check(&seen, SECRET, "s3", "/file", "");
    connection.send(format!("{head}Content-Length: 33554433\r\n\r\n")).await;
    assert_eq!(connection.answer().await.short(), (413, "BODY_TOO_LARGE"));
    assert!(upstream.seen().is_empty());
}

/// Tools may send a body in pieces: with a trailer S3 checks them itself, and with signatures of the caller's they are worth nothing.
#[tokio::test]
async fn bodies_in_pieces_are_signed_as_such_or_refused() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    cluster.api.apply(&[secret("key", SECRET), signed(&upstream.url(), "s3", json!({}))]).await;
    let token = cluster.api.caller("alice").await;
    let pieces = "3\r\nabc\r\n0\r\nx-amz-checksum-crc32:NSRBwg==\r\n\r\n";
    let request = |kind: &str| {
        let request = post("svc", "/file", pieces).header("Content-Encoding", "aws-chunked");
        request.header("X-Amz-Content-Sha256", kind).header("X-Amz-Trailer", "x-amz-checksum-crc32")
    };
    assert_eq!(call(&cluster, request("STREAMING-UNSIGNED-PAYLOAD-TRAILER"), &token).await.status, 200);
    let seen = upstream.only();
    assert_eq!(seen.body, pieces.as_bytes());
    assert_eq!(seen.header("x-amz-content-sha256"), Some("STREAMING-UNSIGNED-PAYLOAD-TRAILER"));
    check(&seen, SECRET, "s3", "/file", "");
    for kind in ["STREAMING-AWS4-HMAC-SHA256-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"] {
        assert_eq!(call(&cluster, request(kind), &token).await.short(), (415, "BODY_ENCODED"));
    }
    assert!(upstream.seen().is_empty());
}
