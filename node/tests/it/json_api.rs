//! The control API as JSON.

mod bad_input;

use bytes::Bytes;
use octelium_api::{control::ListRevisionsRequest, descriptor, manifest};
use rustls::pki_types::ServerName;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::support::{
    api::by_name,
    cluster::Cluster,
    http::{full, get, tls_client},
    json::{HOST, JsonApi, control, core, request},
    manifest::{inline, resource, rule, secret, service, workload},
    soon,
};

const LOG_IN: &str = "/octelium.api.main.auth.v1.MainService/AuthenticateWithAuthenticationToken";

/// A cluster, a connection, and the token of the User `admin`.
async fn start() -> (Cluster, JsonApi, String) {
    let cluster = Cluster::start().await;
    let token = cluster.api.caller_of("admin", full_access()).await;
    let api = JsonApi::connect(&cluster).await;
    (cluster, api, token)
}

fn full_access() -> Value {
    json!({ "authorization": { "policies": ["octelium-api-full-access"] } })
}

/// Begins a call over HTTP/2. Without `alpn`, the client just speaks it.
async fn begin_http2(
    cluster: &Cluster,
    alpn: &[u8],
    path: &str,
    token: &str,
) -> (h2::client::ResponseFuture, h2::SendStream<Bytes>) {
    let mut config = (**tls_client(&cluster.node.ca_file, alpn).config()).clone();
    config.alpn_protocols.retain(|protocol| !protocol.is_empty());
    let (name, stream) = (ServerName::try_from(full(HOST)).unwrap(), TcpStream::connect(cluster.https).await.unwrap());
    let stream = tokio_rustls::TlsConnector::from(std::sync::Arc::new(config)).connect(name, stream).await.unwrap();
    let (client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(async move { connection.await.ok() });
    let head = http::Request::post(format!("https://{}{path}", full(HOST)))
        .header("content-type", "application/json; charset=utf-8")
        .header("authorization", format!("Bearer {token}"));
    client.ready().await.unwrap().send_request(head.body(()).unwrap(), false).unwrap()
}

#[tokio::test]
async fn a_resource_is_written_as_a_manifest_and_read_as_octeliumctl_shows_it() {
    let (cluster, mut api, token) = start().await;
    let short = json!({ "config": { "plugins": [{
        "name": "limit", "condition": { "matchAny": true }, "ratelimit": { "limit": "2k", "window": "1m30s" },
    }] } });
    let (status, created) = api.call(&core("CreateService"), &service("svc", "http://a.example", short), &token).await;
    assert_eq!(status, 200, "{created}");
    let limit = &created["spec"]["config"]["http"]["plugins"][0]["rateLimit"];
    assert_eq!((&limit["limit"], &limit["window"]), (&json!("2000"), &json!({ "seconds": 90 })));

    let (_, mut read) = api.call(&core("GetService"), &json!({ "name": "svc" }), &token).await;
    let stored = cluster.api.core().get_service(by_name("svc")).await.unwrap().into_inner();
    assert_eq!(read, manifest::to_json(&stored.into()));
    read["metadata"]["description"] = json!("changed");
    let version = read["metadata"]["resourceVersion"].as_str().unwrap();
    let update = request(&core("UpdateService"), read.to_string()).token(&token).header("If-Match", version);
    assert_eq!(api.send(&update).await.json()["metadata"]["description"], "changed");
    let late = api.send(&update).await;
    assert_eq!((late.status, &late.json()["code"]), (400, &json!("out_of_range")));

    assert_eq!(api.call(&core("DeleteService"), &json!({ "name": "svc" }), &token).await, (200, json!({})));
    let (status, error) = api.call(&core("GetService"), &json!({ "name": "svc" }), &token).await;
    assert_eq!((status, &error["code"]), (404, &json!("not_found")));
    assert_eq!(api.call(&core("CreateUser"), &workload("admin"), &token).await.0, 409);
}

#[tokio::test]
async fn changes_and_revisions_hold_resources_as_objects() {
    let (cluster, mut api, token) = start().await;
    let unnamed = json!({ "metadata": { "name": "ops" }, "spec": {} });
    let changes =
        json!([{ "put": workload("alice") }, { "kind": "Group", "put": unnamed }, { "put": secret("key", "hidden") }]);
    let (status, applied) = api.call(&control("Apply"), &json!({ "changes": changes }), &token).await;
    assert_eq!(status, 200, "{applied}");
    assert_eq!(applied["results"][0]["after"]["spec"], json!({ "type": "WORKLOAD" }));
    assert_eq!(applied["results"][1]["after"]["kind"], "Group");
    assert!(!applied.to_string().contains("hidden"));

    let newest = ListRevisionsRequest { limit: 1, ..Default::default() };
    let revision = cluster.api.control().list_revisions(newest).await.unwrap().into_inner().revisions.remove(0);
    assert_eq!((revision.author.as_str(), revision.method.as_str()), ("admin", "Apply"));
    let (_, whole) = api.call(&control("GetRevision"), &json!({ "id": revision.id }), &token).await;
    let alice = whole["changes"].as_array().unwrap().iter().find(|change| change["name"] == "alice").unwrap();
    assert_eq!(alice["after"]["spec"]["type"], "WORKLOAD");
    let (_, undone) = api.call(&control("Rollback"), &json!({ "id": revision.id }), &token).await;
    assert_eq!(undone["revision"]["changes"][0]["before"]["apiVersion"], "core/v1", "{undone}");
}

#[tokio::test]
async fn large_messages_and_maps_by_number_pass() {
    let (_cluster, mut api, token) = start().await;
    let user = |number| {
        let mut user = workload(&format!("user-{number}"));
        user["metadata"]["description"] = json!("x".repeat(1000));
        json!({ "put": user })
    };
    let message = json!({ "dryRun": true, "changes": (0..200).map(user).collect::<Value>() });
    let (status, planned) = api.call(&control("Apply"), &message, &token).await;
    assert_eq!((status, &planned["results"][199]["name"]), (200, &json!("user-199")));
    let positions = json!({ "positions": { "18446744073709551615": "7", "1": 2 } });
    assert_eq!(api.call(&control("ReadAccessLog"), &positions, &token).await.0, 200);
}

#[tokio::test]
async fn headers_are_the_metadata_of_a_call() {
    let (_cluster, mut api, token) = start().await;
    let key = resource("Credential", "nightly", json!({ "type": "API_KEY", "user": "admin" }));
    let mut key = json!({ "put": key });
    key["put"]["spec"]["expiresAt"] = json!((chrono::Utc::now() + chrono::Duration::days(1)).to_rfc3339());
    assert_eq!(api.call(&control("Apply"), &json!({ "changes": [key] }), &token).await.0, 200);
    let generate = request(&core("GenerateCredentialToken"), r#"{"credentialRef": {"name": "nightly"}}"#).token(&token);
    let old = api.send(&generate).await.json()["accessToken"]["accessToken"].as_str().unwrap().to_owned();
    for (header, value, status) in [("Overlap", "1h", 200), ("End-Sessions", "true", 401)] {
        assert_eq!(api.send(&generate.clone().header(header, value)).await.status, 200);
        assert_eq!(api.call(&core("ListUser"), &json!({}), &old).await.0, status, "{header}");
    }

    let demotion = request(&core("UpdateUser"), workload("admin").to_string()).token(&token);
    let refused = api.send(&demotion).await;
    assert_eq!((refused.status, &refused.json()["details"][0]["type"]), (403, &json!("google.rpc.ErrorInfo")));
    assert!(refused.json()["details"][0]["debug"]["reason"].is_string());
    assert_eq!(api.send(&demotion.header("Allow-Lockout", "true")).await.status, 200);
}

#[tokio::test]
async fn a_program_logs_in_and_refreshes() {
    let (cluster, mut api, _) = start().await;
    let shown = cluster.api.login("robot", full_access(), &[]).await.shown;
    let session = api.send(&request(LOG_IN, json!({ "authenticationToken": shown }).to_string())).await.json();
    let refresh = request(&LOG_IN.replace("AuthenticationToken", "RefreshToken"), "{}");
    let renewed =
        api.send(&refresh.header("X-Octelium-Refresh-Token", session["refreshToken"].as_str().unwrap())).await;
    assert_eq!(api.call(&core("ListUser"), &json!({}), renewed.json()["accessToken"].as_str().unwrap()).await.0, 200);
    let wrong = api.send(&request(LOG_IN, r#"{"authenticationToken": "guessed"}"#)).await;
    assert_eq!((wrong.status, wrong.header("www-authenticate")), (401, Some(r#"Bearer realm="octelium""#)));
}

#[tokio::test]
async fn http2_works_with_and_without_alpn() {
    let (cluster, _, token) = start().await;
    for (alpn, name, status) in [(&b"h2"[..], "admin", 200), (b"", "admin", 200), (b"h2", "nobody", 404)] {
        let (answer, mut body) = begin_http2(&cluster, alpn, &core("GetUser"), &token).await;
        body.send_data(json!({ "name": name }).to_string().into(), true).unwrap();
        let mut answer = soon("an answer", answer).await.unwrap();
        assert_eq!(answer.status(), status);
        assert_eq!(answer.headers()["content-type"], "application/json");
        assert!(String::from_utf8_lossy(&answer.body_mut().data().await.unwrap().unwrap()).contains(name));
    }
}

#[tokio::test]
async fn policies_and_records_see_a_call_as_one_of_grpc() {
    let (cluster, mut api, _) = start().await;
    let may = inline(&[rule("ALLOW", "ctx.request.grpc.method == 'GetUser'")]);
    let token = cluster.api.caller_of("reader", json!({ "authorization": may })).await;
    assert_eq!(api.call(&core("GetUser"), &json!({ "name": "nobody" }), &token).await.0, 404);
    let path = json!(core("GetUser"));
    let record = cluster.record("the call", |record| record["entry"]["info"]["http"]["request"]["path"] == path).await;
    assert_eq!((&record["entry"]["common"]["userRef"]["name"], &record["grpcStatus"]), (&json!("reader"), &json!(5)));
    assert_eq!(record["entry"]["info"]["http"]["response"]["code"], 404);

    let denied = api.send(&request(&core("ListUser"), "{}").token(&token)).await;
    assert_eq!((denied.short(), &denied.json()["code"]), ((403, "DENIED"), &json!("permission_denied")));
    assert_eq!(cluster.record_of(&denied).await["entry"]["common"]["status"], "DENIED");
}

#[tokio::test]
async fn a_call_whose_caller_is_shut_out_while_it_sends_is_not_made() {
    let (cluster, mut api, token) = start().await;
    let call = request(&core("CreateGroup"), resource("Group", "late", json!({})).to_string()).token(&token);
    let bytes = call.clone().header("Expect", "100-continue").bytes();
    api.0.send(&bytes[..bytes.len() - call.body.len()]).await;
    assert_eq!(api.0.answer().await.status, 100, "it is admitted");
    cluster.api.apply(&[resource("User", "admin", json!({ "type": "WORKLOAD", "isDisabled": true }))]).await;
    api.0.send(&call.body).await;
    assert_eq!(api.0.answer().await.status, 401);
    assert!(cluster.api.core().get_group(by_name("late")).await.is_err());
}

#[tokio::test]
async fn every_session_gets_a_document_of_all_unary_methods() {
    let (cluster, mut api, _) = start().await;
    let fetch = get(HOST, "/openapi.json");
    assert_eq!(api.send(&fetch).await.short(), (401, "UNAUTHENTICATED"));
    let answer = api.send(&fetch.token(&cluster.api.caller("nobody").await)).await;
    let document = answer.json();
    for method in descriptor::methods() {
        let is_unary = !method.is_client_streaming() && !method.is_server_streaming();
        assert_eq!(document["paths"].get(descriptor::path_of(&method)).is_some(), is_unary, "{}", method.name());
    }
    for reference in answer.text().split("\"$ref\":\"#").skip(1) {
        let pointer = reference.split('"').next().unwrap();
        assert!(document.pointer(pointer).is_some_and(Value::is_object), "{pointer}");
    }
    let name = &document["components"]["schemas"]["octelium.api.main.meta.v1.Metadata"]["properties"]["name"];
    assert!(name["description"].is_string() && document["paths"][control("Apply")]["post"]["description"].is_string());
}
