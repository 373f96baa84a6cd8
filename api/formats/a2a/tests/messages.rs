//! What becomes of requests, responses, events, cards and invented contexts.

use octelium_a2a::{
    Fault, IdKind, Ids, Request,
    card::{self, Gateway},
    context, repeatable,
    response::{self, Events, Summary},
};
use serde_json::{Value, json};

/// Shows a task with `T:` before it, a context with `C:`, and a page with `P:`.
#[derive(Default)]
struct Letters(String);

fn letter(kind: IdKind) -> &'static str {
    match kind {
        IdKind::Task => "T:",
        IdKind::Context => "C:",
        IdKind::Page => "P:",
    }
}

impl Ids for Letters {
    fn open(&mut self, kind: IdKind, shown: &str) -> Option<&str> {
        self.0 = shown.strip_prefix(letter(kind))?.to_owned();
        Some(&self.0)
    }

    fn seal(&mut self, kind: IdKind, raw: &str) -> &str {
        self.0 = format!("{}{raw}", letter(kind));
        &self.0
    }
}

fn raw(shown: &str) -> String {
    shown.replace("T:", "").replace("C:", "").replace("P:", "")
}

fn call(method: &str, params: &str) -> String {
    format!(r#"{{"id":1,"method":"{method}","params":{params}}}"#)
}

fn text(result: Result<impl AsRef<[u8]>, Fault>) -> Result<String, i32> {
    result.map(|bytes| String::from_utf8_lossy(bytes.as_ref()).into_owned()).map_err(|fault| fault.code)
}

fn open(body: &str) -> Result<String, i32> {
    text(Request::read(body.to_owned().into()).and_then(|request| request.open(&mut Letters::default())))
}

fn seal(body: &str, listed: Option<&str>) -> Result<String, i32> {
    text(response::seal(body.as_bytes(), listed, &mut Letters::default(), &mut Summary::default()))
}

#[test]
fn only_the_ids_of_a_request_change() {
    for (method, params) in [
        ("SendMessage", r#"{"message": {"referenceTaskIds": ["T:a", "T:b"], "contextId": "C:\"", "taskId": "T:t"}}"#),
        ("message/stream", r#"{"message":{"task\u005fid":"T:t","context_id":"C:c","reference_task_ids":["T:a"]}}"#),
        ("SendMessage", r#"{"message":{"taskId":"","contextId":null,"metadata":{"taskId":"t"}}}"#),
        ("message/send", r#"{"message":{},"configuration":{"pushNotificationConfig":null}}"#),
        ("tasks/resubscribe", r#"{"id":"T:t"}"#),
        ("ListTasks", r#"{"context_id":"C:c","status":"TASK_STATE_WORKING"}"#),
        ("GetExtendedAgentCard", "null"),
    ] {
        assert_eq!(open(&call(method, params)), Ok(call(method, &raw(params))));
    }
}

#[test]
fn a_request_that_an_agent_might_read_differently_is_refused() {
    let references = json!({ "message": { "referenceTaskIds": vec!["T:t"; 257] } }).to_string();
    let long = json!({ "message": { "messageId": "m".repeat(257) } }).to_string();
    for (method, params, code) in [
        ("GetTask", r#"{"id":"t"}"#, Fault::TASK_NOT_FOUND),
        ("GetTask", r#"{"id":"T:t","id":"t"}"#, Fault::PARSE_ERROR),
        ("GetTask", r#"{"id":"T:t"},"Params":{"id":"t"}"#, Fault::INVALID_REQUEST),
        ("GetTask", r#"{"id":"T:t","name":"tasks/t"}"#, Fault::INVALID_PARAMS),
        ("GetTask", r#"{"id":""}"#, Fault::INVALID_PARAMS),
        ("SendMessage", r#"[{"taskId":"t"}]"#, Fault::INVALID_PARAMS),
        ("SendMessage", r#"{"message":{"taskId":"T:t","task_id":"t"}}"#, Fault::INVALID_REQUEST),
        ("SendMessage", r#"{"message":{"taskId":["t"]}}"#, Fault::INVALID_PARAMS),
        ("SendMessage", r#"{"message":{"referenceTaskIds":"t"}}"#, Fault::INVALID_PARAMS),
        ("SendMessage", r#"{"message":{"referenceTaskIds":["T:t","t"]}}"#, Fault::TASK_NOT_FOUND),
        ("SendMessage", r#"{"message":{"id":"t"}}"#, Fault::INVALID_PARAMS),
        ("SendMessage", r#"{"message":{"artifact_update":{"taskId":"t"}}}"#, Fault::INVALID_PARAMS),
        ("SendMessage", &references, Fault::INVALID_PARAMS),
        ("SendMessage", &long, Fault::INVALID_PARAMS),
        ("SendMessage", r#"{"configuration":{"push_notification_config":{}}}"#, Fault::PUSH_UNSUPPORTED),
        ("message/send", r#"{"configuration":{"taskPushNotificationConfig":{}}}"#, Fault::PUSH_UNSUPPORTED),
        ("tasks/pushNotificationConfig/set", r#"{"taskId":"T:t"}"#, Fault::PUSH_UNSUPPORTED),
        ("ListTasks", r#"{"contextId":""}"#, Fault::UNSUPPORTED),
        ("ListTasks", r#"{"CONTEXTID":"C:c"}"#, Fault::INVALID_REQUEST),
        ("tasks/list", "{}", Fault::METHOD_NOT_FOUND),
    ] {
        assert_eq!(open(&call(method, params)), Err(code), "{method} {params}");
    }
    for body in [r#"[{"id":1,"method":"SendMessage"}]"#, r#"{"method":"SendMessage"}"#] {
        assert_eq!(open(body), Err(Fault::INVALID_REQUEST));
    }
}

#[test]
fn a_repeat_may_differ_only_in_the_ids_that_sdks_generate() {
    let body = br#"{"id":1,"params":{"id":"t","message":{"message_id":"m","metadata":{"messageId":"n"}}}}"#;
    assert_eq!(repeatable(body).unwrap(), br#"{"params":{"id":"t","message":{"metadata":{"messageId":"n"}}}}"#);
}

#[test]
fn only_the_ids_of_a_response_change() {
    let message = r#"{"taskId":"T:t","context_id":"C:c","referenceTaskIds":["T:r"],"parts":[{"taskId":"t"}]}"#;
    let task = format!(r#"{{"id":"T:t","contextId":"C:c","status":{{"message":{message}}},"history":[{message}]}}"#);
    let update =
        format!(r#"{{"task_id":"T:t","contextId":"","status":{{"message":{message}}},"metadata":{{"id":1}}}}"#);
    for (name, object) in [("message", message), ("task", &task), ("statusUpdate", &update)] {
        for result in [object, &format!(r#"{{"{name}": {object}}}"#)] {
            let shown = format!(r#"{{"result": {result}, "id": "1"}}"#);
            assert_eq!(seal(&raw(&shown), None), Ok(shown));
        }
    }
    for body in ["", "null", r#"{"id":1}"#, r#"{"result":[]}"#, r#"{"result":{"id":1}}"#, r#"{"result":{}"#] {
        assert_eq!(seal(body, None), Err(Fault::INVALID_RESPONSE), "{body}");
    }
}

#[test]
fn a_list_has_only_the_tasks_of_its_context() {
    let body =
        r#"{"result":{"totalSize":9,"tasks":[{"id":"a","contextId":"d"},{"id":"b","contextId":"c"},{"id":"e"}]}}"#;
    let kept = r#"{"result":{"totalSize":1,"tasks":[{"id":"T:b","contextId":"C:c"}]}}"#;
    assert_eq!(seal(body, Some("c")).as_deref(), Ok(kept));
    assert_eq!(seal(body, None), Err(Fault::INVALID_RESPONSE));
}

#[test]
fn a_caller_knows_only_sealed_page_tokens() {
    for page in [r#"{"result":{"tasks":[],"nextPageToken":"P:p"}}"#, r#"{"result":{"next_page_token":""}}"#] {
        assert_eq!(seal(&raw(page), Some("c")).as_deref(), Ok(page));
    }

    let list = |token: &str| call("ListTasks", &format!(r#"{{"pageToken":"{token}","contextId":"C:c"}}"#));
    assert_eq!(open(&list("P:p")), Ok(raw(&list("p"))));
    assert_eq!(open(&list("p")), Err(Fault::INVALID_PARAMS));

    // An agent's cursor of 8 KiB grows to about this length when it is sealed.
    let long = "p".repeat(11_000);
    assert_eq!(open(&list(&format!("P:{long}"))), Ok(raw(&list(&long))));
    assert_eq!(open(&list(&format!("P:{long}{long}"))), Err(Fault::INVALID_PARAMS));
}

#[test]
fn a_stream_keeps_its_errors_and_keep_alives() {
    let mut events = Events::default();
    let mut summary = Summary::default();
    let mut out = Vec::new();
    for piece in [
        ": ping\r\n\r\n",
        r#"data: {"result":{"taskId":"t","#,
        "\"status\":{\"state\":\"working\"}}}\r\n\r\nevent: error\ndata: {\"error\":{\"code\":-1}}\n\n",
    ] {
        events.push(piece.as_bytes(), &mut Letters::default(), &mut summary, &mut out).unwrap();
    }

    let out = String::from_utf8(out).unwrap();
    let data: Vec<_> = out.lines().filter_map(|line| line.strip_prefix("data: ")).collect();
    assert!(out.starts_with(':'));
    assert_eq!(data, [r#"{"result":{"taskId":"T:t","status":{"state":"working"}}}"#, r#"{"error":{"code":-1}}"#]);
    assert_eq!((&*summary.task, summary.state, summary.error_code), ("T:t", "TASK_STATE_WORKING", Some(-1)));
}

#[test]
fn a_card_has_only_the_gateways_url_and_log_in() {
    let rewrite = |card: Value, needs_token| {
        let card = card::rewrite(card.to_string().as_bytes(), &Gateway { url: "ours", needs_token }).ok()?;
        serde_json::from_slice::<Value>(&card).ok()
    };

    let old = json!({
        "url": "a", "preferred_transport": "GRPC", "additionalInterfaces": [{ "url": "b", "transport": "JSONRPC" }],
        "capabilities": { "push_notifications": true }, "skills": [{ "security": [{ "key": [] }] }], "signatures": [{}],
    });
    let expected = json!({
        "url": "ours", "preferredTransport": "JSONRPC", "capabilities": { "pushNotifications": false }, "skills": [{}],
        "securitySchemes": { "octelium": { "type": "http", "scheme": "bearer" } }, "security": [{ "octelium": [] }],
    });
    assert_eq!(rewrite(old, true), Some(expected));

    let interface = |url, binding| json!({ "url": url, "protocolBinding": binding, "tenant": "t" });
    let interfaces = [interface("a", "GRPC"), interface("b", "JSONRPC"), interface("c", "JSONRPC")];
    let current = json!({ "supportedInterfaces": interfaces, "securitySchemes": { "key": {} } });
    assert_eq!(rewrite(current, false), Some(json!({ "supportedInterfaces": [interface("ours", "JSONRPC")] })));
    assert_eq!(rewrite(json!({ "supportedInterfaces": [interface("a", "GRPC")] }), true), None);
}

#[test]
fn an_invented_context_returns_only_to_its_owner_and_a_uuid_stays_as_short() {
    let uuid = "0cb6341a-80c2-4f96-8e8f-c39baf6e36d9";
    for (id, bytes) in [(uuid, 36), (&uuid.replace('-', ""), 36), (&uuid.to_uppercase(), 50), ("ü", 16)] {
        let raw = context::prefixed(&[1; 9], id);
        assert_eq!(raw.len(), bytes);
        assert_eq!(context::invented(&[1; 9], &raw).as_deref(), Some(id));
        assert_eq!(context::invented(&[2; 9], &raw), None);
    }
}
