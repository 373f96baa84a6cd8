//! Compressed responses, and compressed requests that a rule or a schema reads.

use std::io::{Read, Write};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use crate::support::{
    cluster::Cluster,
    http::{Call, get, post},
    manifest::{only, rule, service},
    soon,
    upstream::{Upstream, answer},
};

fn all(mut reader: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes).unwrap();
    bytes
}

fn encoded(coding: &str, plain: &[u8]) -> Vec<u8> {
    match coding {
        "gzip" => all(flate2::read::GzEncoder::new(plain, flate2::Compression::fast())),
        "deflate" => all(flate2::read::ZlibEncoder::new(plain, flate2::Compression::fast())),
        "br" => all(brotli::CompressorReader::new(plain, 4096, 1, 20)),
        _ => zstd::encode_all(plain, 1).unwrap(),
    }
}

fn decoder<'a>(coding: Option<&str>, bytes: &'a [u8]) -> Box<dyn Read + 'a> {
    match coding {
        None => Box::new(bytes),
        Some("gzip") => Box::new(flate2::read::GzDecoder::new(bytes)),
        Some("br") => Box::new(brotli::Decompressor::new(bytes, 4096)),
        Some(_) => Box::new(zstd::Decoder::new(bytes).unwrap()),
    }
}

fn text() -> String {
    (0..20_000).map(|line| format!("line {line}\n")).collect()
}

fn compressing(name: &str, url: &str, block: Value) -> Value {
    service(
        name,
        url,
        json!({ "isAnonymous": true, "authorization": null, "config": { "http": { "compression": block } } }),
    )
}

/// The Services `on`, `off` and `chosen`, before an upstream whose answer depends on the path.
async fn site() -> Cluster {
    let plain = ("Content-Type", "Text/Plain; charset=utf-8");
    let upstream = Upstream::start(move |seen| match seen.target.as_str() {
        "/small" => answer("200 OK", &[plain], "short"),
        "/csv" => answer("200 OK", &[("Content-Type", "text/csv")], text()),
        "/events" => answer("200 OK", &[("Content-Type", "text/event-stream")], text()),
        "/exact" => answer("200 OK", &[plain, ("Cache-Control", "public, No-Transform")], text()),
        "/part" => answer("206 Partial Content", &[plain, ("Content-Range", "bytes 0-1999/4000")], &text()[..2000]),
        "/encoded" => answer("200 OK", &[plain, ("Content-Encoding", "other")], text()),
        _ => answer("200 OK", &[plain, ("ETag", "\"v1\""), ("Accept-Ranges", "bytes")], text()),
    })
    .await;
    let chosen = json!({ "algorithms": ["GZIP"], "minSize": 1, "contentTypes": ["text/*"] });
    let services = [("on", json!({})), ("off", Value::Null), ("chosen", chosen)];
    let cluster = Cluster::start().await;
    cluster.api.apply(&services.map(|(name, block)| compressing(name, &upstream.url(), block))).await;
    cluster
}

#[tokio::test]
async fn a_response_is_compressed_as_its_caller_accepts() {
    let cluster = site().await;
    for (accepted, coding) in [
        ("gzip, deflate, br, zstd", Some("zstd")),
        ("gzip, BR", Some("br")),
        ("zstd;q=0.5, gzip ; q=0.8", Some("gzip")),
        ("*, zstd;q=0", Some("br")),
        ("gzip;q=0.1, identity", None),
        ("gzip;q=x, br;q=0, deflate", None),
        ("", None),
    ] {
        let got = cluster.call(&get("on", "/").header("Accept-Encoding", accepted)).await;
        assert_eq!(
            (got.header("content-encoding"), got.header("vary")),
            (coding, Some("Accept-Encoding")),
            "{accepted}"
        );
        assert!(all(decoder(coding, &got.body)) == text().as_bytes(), "{accepted}");
        if let Some(coding) = coding {
            assert!(got.body.len() < text().len() / 3);
            let tag = format!("\"v1-octelium-{coding}\"");
            assert_eq!((got.header("etag"), got.header("accept-ranges")), (Some(&*tag), None));
        }
    }
}

#[tokio::test]
async fn conditional_requests_work_as_they_do_without_compression() {
    // The last is Apache's, which must get its own suffix back.
    const TAGS: [&str; 4] = ["\"v1\"", "v1", "W/\"v1\"", "\"v1-gzip\""];
    let upstream = Upstream::start(|seen| {
        let tag = TAGS[seen.target[1..].parse::<usize>().unwrap()];
        let lists = |name| seen.header(name).map(|list| list.split(',').any(|listed| listed.trim() == tag));
        let (status, body) = match (lists("if-match"), lists("if-none-match"), lists("if-range")) {
            (Some(false), ..) => ("412 Failed", String::new()),
            (_, Some(true), _) if seen.method == "PUT" => ("412 Failed", String::new()),
            (_, Some(true), _) => ("304 Not Modified", String::new()),
            (.., Some(true)) => ("206 Partial Content", String::new()),
            _ => ("200 OK", text()),
        };
        answer(status, &[("Content-Type", "text/plain"), ("ETag", tag)], body)
    })
    .await;
    let cluster = Cluster::start().await;
    cluster.api.apply(&[compressing("on", &upstream.url(), json!({}))]).await;
    for (index, plain) in TAGS.into_iter().enumerate() {
        let ask = async |method: &str, coding: &str, name: &str, value: &str| {
            let call = Call::new(method, "on", &format!("/{index}")).header("Accept-Encoding", coding);
            let got = cluster.call(&call.header(name, value)).await;
            (got.status, got.header("etag").unwrap().to_owned())
        };
        let (_, tag) = ask("GET", "gzip", "Accept", "*/*").await;
        let is_weak = plain.starts_with("W/");
        assert_eq!((tag == plain, tag.starts_with("W/")), (is_weak, is_weak));
        for coding in ["gzip", "identity"] {
            assert_eq!(ask("PUT", coding, "If-Match", &format!("\"v0\", {tag}")).await.0, 200, "{tag}");
            assert_eq!(ask("PUT", coding, "If-Match", &tag.replace("v1", "v0")).await.0, 412, "{tag}");
            assert_eq!(ask("PUT", coding, "If-None-Match", &tag).await.0, 412, "{tag}");
        }
        for held in [&*tag, plain] {
            assert_eq!(ask("GET", "gzip", "If-None-Match", held).await, (304, held.to_owned()));
        }
        if !is_weak {
            assert_eq!(ask("GET", "br", "If-None-Match", &tag).await.0, 200, "another coding");
            assert_eq!(ask("GET", "gzip", "If-Range", plain).await.0, 206);
            assert_eq!(ask("GET", "gzip", "If-Range", &tag).await.0, 200, "plain bytes don't continue compressed ones");
        }
    }
}

#[tokio::test]
async fn only_what_is_asked_for_and_fit_is_compressed() {
    let cluster = site().await;
    for (host, path, coding) in [
        ("off", "/", None),
        ("on", "/small", None),
        ("on", "/csv", None),
        ("chosen", "/small", Some("gzip")),
        ("chosen", "/csv", Some("gzip")),
        ("chosen", "/events", None),
        ("chosen", "/exact", None),
        ("chosen", "/part", None),
        ("chosen", "/encoded", Some("other")),
    ] {
        let got = cluster.call(&get(host, path).header("Accept-Encoding", "zstd, gzip")).await;
        assert_eq!(got.header("content-encoding"), coding, "{host} {path}");
    }
    let exact = get("on", "/").header("Accept-Encoding", "gzip").header("Cache-Control", "no-transform");
    assert_eq!(cluster.call(&exact).await.header("content-encoding"), None);
}

#[tokio::test]
async fn compression_holds_nothing_back_while_the_upstream_pauses() {
    let (cluster, listener) = (Cluster::start().await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    cluster.api.apply(&[compressing("on", &format!("http://{}", listener.local_addr().unwrap()), json!({}))]).await;
    for coding in ["gzip", "br", "zstd"] {
        // HTTP/1.0, so that the body comes without chunks.
        let request = format!("GET / HTTP/1.0\r\nHost: on.octelium.test\r\nAccept-Encoding: {coding}\r\n\r\n");
        let mut caller = TcpStream::connect(cluster.http).await.unwrap();
        caller.write_all(request.as_bytes()).await.unwrap();
        let (mut upstream, _) = soon("the request", listener.accept()).await.unwrap();
        upstream.read_u8().await.unwrap();
        upstream.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n\r\nfirst").await.unwrap();
        let (mut received, mut first) = (Vec::new(), [0; 5]);
        while &first != b"first" {
            assert_ne!(soon(coding, caller.read_buf(&mut received)).await.unwrap(), 0);
            if let Some(at) = received.windows(4).position(|window| window == b"\r\n\r\n") {
                decoder(Some(coding), &received[at + 4..]).read_exact(&mut first).ok();
            }
        }
    }
}

/// The Services `rule` and `schema`, which both want `{"role": "user"}`, and a token.
async fn readers(upstream: &Upstream) -> (Cluster, String) {
    let cluster = Cluster::start().await;
    let schema = json!({ "jsonSchema": { "inline": r#"{"properties": {"role": {"const": "user"}}}"# } });
    let schema =
        service("schema", &upstream.url(), json!({ "config": { "http": { "body": { "validation": schema } } } }));
    let by_rule = service("rule", &upstream.url(), only(&[rule("ALLOW", "ctx.request.http.bodyMap.role == 'user'")]));
    cluster.api.apply(&[schema, by_rule]).await;
    let token = cluster.api.caller("alice").await;
    (cluster, token)
}

#[tokio::test]
async fn rules_schemas_and_the_upstream_read_the_same_decoded_body() {
    let upstream = Upstream::ok().await;
    let (cluster, token) = readers(&upstream).await;
    for coding in ["gzip", "deflate", "br", "zstd"] {
        for (host, refusal) in [("rule", (403, "DENIED")), ("schema", (400, "BODY_MISMATCH"))] {
            let call = |body: &[u8]| post(host, "/", body).header("Content-Encoding", coding).token(&token);
            let good = encoded(coding, br#"{"role": "user"}"#);
            assert_eq!(cluster.call(&call(&good)).await.status, 200, "{host} {coding}");
            let seen = upstream.only();
            assert_eq!((&seen.body[..], seen.header("content-encoding")), (&br#"{"role": "user"}"#[..], None));
            assert_eq!(cluster.call(&call(&encoded(coding, br#"{"role": "admin"}"#))).await.short(), refusal);
            assert_eq!(cluster.call(&call(&good[..good.len() / 2])).await.short(), (415, "BODY_ENCODED"), "{coding}");
        }
    }
}

#[tokio::test]
async fn decompression_bombs_are_refused() {
    let upstream = Upstream::ok().await;
    let (cluster, token) = readers(&upstream).await;
    let blanks = vec![b' '; 3 << 20];
    let mut wide = zstd::Encoder::new(Vec::new(), 1).unwrap();
    wide.window_log(25).unwrap();
    wide.write_all(b"{}").unwrap();
    for (coding, body, refusal) in [
        // 30 GiB.
        ("zstd", encoded("zstd", &blanks).repeat(10_000), (413, "BODY_TOO_LARGE")),
        ("gzip", encoded("gzip", &blanks).repeat(20), (413, "BODY_TOO_LARGE")),
        ("br", encoded("br", &blanks), (413, "BODY_TOO_LARGE")),
        ("gzip, gzip", encoded("gzip", &encoded("gzip", b"{}")), (415, "BODY_ENCODED")),
        // Windows of 32 MiB and of 1 GiB.
        ("zstd", wide.finish().unwrap(), (415, "BODY_ENCODED")),
        ("br", vec![0x11, 0xde], (415, "BODY_ENCODED")),
    ] {
        for host in ["rule", "schema"] {
            let call = post(host, "/", &body).header("Content-Encoding", coding).token(&token);
            assert_eq!(cluster.call(&call).await.short(), refusal, "{host} {coding}");
        }
    }
    assert!(upstream.seen().is_empty());
}
