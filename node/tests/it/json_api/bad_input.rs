//! What is no call, or not the method's message.

use serde_json::{Value, json};

use super::{LOG_IN, begin_http2, start};
use crate::support::{
    http::{Call, get, post},
    json::{HOST, JsonApi, control, core, request},
    manifest::{resource, workload},
    soon,
};

#[tokio::test]
async fn what_is_no_call_gets_its_status_and_a_reason() {
    let (cluster, _, token) = start().await;
    let list = core("ListUser");
    let typed = |media_type| post(HOST, &list, "{}").header("Content-Type", media_type);
    let utf16: Vec<u8> = "\u{feff}{}".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (call, status, reason) in [
        (get(HOST, &list), 405, "only POST"),
        (Call::new("OPTIONS", HOST, &list), 405, "only POST"),
        (request("/openapi.json", "{}"), 405, "only GET"),
        (get(HOST, "/"), 404, "/openapi.json"),
        (request("/no.such.Service/Method", "{}"), 404, "/package.Service/Method"),
        (request(&core("ListUsers"), "{}"), 404, "did you mean `ListUser`?"),
        (request(&control("CreateBackup"), "{}"), 415, "needs gRPC"),
        (post(HOST, &list, "{}"), 415, "Content-Type: application/json"),
        (typed("application/x-www-form-urlencoded"), 415, "Content-Type: application/json"),
        (typed("application/grpc"), 415, "HTTP/2"),
        (request(&list, "{}").header("Content-Encoding", "compress"), 415, ""),
        (request(&format!("{list}?dryRun=true"), "{}"), 400, "no query"),
        (request(&list, "{}").header("Cookie", &format!("octelium_auth={token}")), 401, "no cookie"),
        (request(LOG_IN, "{}").header("Cookie", "a=b"), 401, "no cookie"),
        (request(&list, ""), 400, "send `{}`"),
        (request(&list, "{"), 400, "line 1 column 1"),
        (request(&list, "{} {}"), 400, "trailing"),
        (request(&list, "common: {}"), 400, "isn't valid JSON"),
        (request(&list, "[]"), 400, "found a list"),
        (request(&list, r#"{"common": {}, "common": {}}"#), 400, "\"common\" appears twice"),
        (request(&list, format!("{}{}", "[".repeat(100), "]".repeat(100))), 400, "nested deeper"),
        (request(&list, "[".repeat(100_000)), 400, "recursion limit"),
        (request(&list, format!("[{}0]", "0,".repeat(500_000))), 400, "more than 500000 values"),
        (request(&list, utf16), 400, "isn't UTF-8"),
        (request(&list, "\u{feff}{}"), 200, ""),
    ] {
        let answer = JsonApi::connect(&cluster).await.send(&call.token(&token)).await;
        let body = answer.json();
        assert_eq!(answer.status, status, "{reason}: {body}");
        assert!(status == 200 || body["message"].as_str().unwrap().contains(reason), "{reason}: {body}");
        assert_eq!(answer.header("allow").is_some(), status == 405);
    }
    let plain = cluster.call(&request(&list, "{}").token(&token)).await;
    assert!(plain.short() == (421, "MISDIRECTED") && plain.text().contains("https://"), "{plain:?}");
}

#[tokio::test]
async fn a_wrong_field_is_named_and_nothing_is_changed() {
    let (cluster, mut api, token) = start().await;
    let before = cluster.api.versions().await;
    let user = |spec: Value| resource("User", "bob", spec);
    let apply = |change: Value| (control("Apply"), json!({ "changes": [{ "put": workload("alice") }, change] }));
    for ((path, message), field, reason) in [
        ((control("Apply"), json!({ "dry_run": true })), "dry_run", "did you mean `dryRun`?"),
        ((control("ReadAccessLog"), json!({ "positions": { "x": 1 } })), "positions.x", "expected an integer"),
        ((core("CreateUser"), user(json!({ "type": "ROBOT" }))), "spec.type", "WORKLOAD"),
        ((core("CreateUser"), user(json!({ "groups": null }))), "spec.groups", "leave the key out"),
        ((core("CreateGroup"), workload("bob")), "kind", "expected `Group`"),
        (apply(json!({ "put": user(json!({ "isDisabeld": true })) })), "changes[1].put.spec.isDisabeld", "unknown key"),
        (apply(json!({ "kind": "Group", "put": workload("bob") })), "changes[1].put.kind", "expected `Group`"),
        (apply(json!({ "kind": "Team", "put": {} })), "changes[1].put", "unknown `kind`"),
        (apply(json!({ "put": { "spec": {} } })), "changes[1].put.kind", "missing"),
        (apply(json!({ "kind": "User", "put": "CgA=" })), "changes[1].put", "expected a resource"),
        // This one is the control plane's.
        (apply(json!({ "put": user(json!({})) })), "changes[1].spec.type", ""),
    ] {
        let (status, error) = api.call(&path, &message, &token).await;
        let violation = &error["details"][0]["debug"]["fieldViolations"][0];
        assert_eq!((status, &violation["field"]), (400, &json!(field)), "{error}");
        assert!(violation["description"].as_str().unwrap().contains(reason), "{error}");
    }
    let (path, both) = apply(json!({ "put": workload("bob"), "delete": {} }));
    assert!(api.call(&path, &both, &token).await.1["message"].as_str().unwrap().contains("only one of"));
    assert_eq!(cluster.api.versions().await, before);

    let quoted = api.send(&request(LOG_IN, r#"{"scopes": "a-pasted-secret"}"#)).await;
    assert_eq!(quoted.short(), (400, "BODY_MISMATCH"));
    assert!(!cluster.record_of(&quoted).await.to_string().contains("a-pasted-secret"));
}

#[tokio::test]
async fn the_deepest_message_fits_the_stack_of_a_worker() {
    let (_cluster, mut api, token) = start().await;
    for levels in [19, 20] {
        let condition = (0..levels).fold(json!({ "matchAny": true }), |inner, _| json!({ "all": { "of": [inner] } }));
        let policy = resource("Policy", "deep", json!({ "rules": [{ "effect": "DENY", "condition": condition }] }));
        let (status, answer) = api.call(&core("CreatePolicy"), &policy, &token).await;
        assert!(status < 500 && answer.to_string().contains("deeper than 64") == (levels == 20), "{answer}");
    }
}

#[tokio::test]
async fn a_large_body_is_refused_before_its_end() {
    let (cluster, _, token) = start().await;
    let apply = control("Apply");
    let head = |path: &str, token: &str, framing: &str| {
        let head = String::from_utf8(request(path, "").token(token).bytes()).unwrap();
        head.replace("Content-Length: 0", framing)
    };
    let status = "/octelium.api.main.user.v1.MainService/GetStatus";
    for (path, token, length, expected) in [
        (&*apply, &*token, 100_000_000, 413),
        (&apply, "guessed", 100_000_000, 401),
        (LOG_IN, "", 65_537, 413),
        (status, &token, 65_537, 413),
    ] {
        let mut connection = cluster.connect_tls(HOST).await;
        connection.send(head(path, token, &format!("Content-Length: {length}"))).await;
        assert_eq!(connection.answer().await.status, expected, "{path}");
    }

    let too_much = vec![b' '; (8 << 20) + 1];
    let mut connection = cluster.connect_tls(HOST).await;
    connection.send(head(&apply, &token, "Transfer-Encoding: chunked") + "5f5e100\r\n").await;
    connection.send(&too_much).await;
    let answer = connection.answer().await;
    assert_eq!((answer.short(), &answer.json()["code"]), ((413, "BODY_TOO_LARGE"), &json!("resource_exhausted")));

    let (answer, mut body) = begin_http2(&cluster, b"h2", &apply, &token).await;
    body.send_data(too_much.into(), false).unwrap();
    assert_eq!(soon("an answer", answer).await.unwrap().status(), 413);
}
