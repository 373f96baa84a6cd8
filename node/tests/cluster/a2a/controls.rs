//! Rules, approvals, plugins and other settings at an agent.

use flate2::read::GzDecoder;
use octelium_api::user::{DecideApprovalRequest, ListApprovalRequest, decide_approval_request::Decision};
use serde_json::json;

use super::{HOST, Setup, error, result};
use crate::support::{
    fixtures::a2a::{CARD, call, message},
    http::{get, post},
    llm::{person, with},
    manifest::{only, rule},
};

#[tokio::test]
async fn rules_see_the_method_and_a_repeat_with_new_ids_matches_its_approval() {
    const ASKED: &str = "200 -32000 APPROVAL_REQUIRED";
    let setup = Setup::start().await;
    let Setup { cluster, agent, ann } = &setup;
    let approver = cluster.api.with(&person(&cluster.api, "eve", &["leads"]).await);
    let approval = json!({ "name": "ask", "approval": { "group": "leads" } });
    let asking = with(rule("ALLOW", r#"ctx.request.a2a.method == "SendMessage""#), approval);
    setup.serve(only(&[rule("ALLOW", r#"ctx.request.a2a.method == "GetAgentCard""#), asking])).await;

    assert_eq!(cluster.call(&get(HOST, CARD).token(ann)).await.status, 200);
    let denied = setup.call(ann, "tasks/cancel", json!({ "id": "x" })).await;
    assert_eq!(error(&denied), "403 -32000 DENIED");
    assert_eq!(
        cluster.record_of(&denied).await["entry"]["info"]["http"]["a2a"],
        json!({ "method": "CancelTask", "protocolVersion": "0.3", "taskID": "x", "errorCode": -32000 })
    );

    let send = async |id: &str, text: &str| {
        let params = message(text, json!({ "messageId": id, "contextId": "mine" }));
        let body = json!({ "jsonrpc": "2.0", "id": id, "method": "message/send", "params": params });
        cluster.call(&post(HOST, "/", body.to_string()).header("Content-Type", "application/json").token(ann)).await
    };
    let hopeless = setup.call(ann, "SendMessage", message("hello", json!({ "taskId": "x" }))).await;
    assert_eq!(hopeless.code(), "A2A_TASK_UNKNOWN");
    let first = send("a", "book it").await;
    assert_eq!(error(&first), ASKED);
    let pending = approver.user().list_approval(ListApprovalRequest::default()).await.unwrap().into_inner().items;
    assert!(pending.len() == 1 && first.text().contains(&pending[0].id), "{pending:?}");

    let decision =
        DecideApprovalRequest { id: pending[0].id.clone(), decision: Decision::Approve.into(), reason: String::new() };
    approver.user().decide_approval(decision).await.unwrap();
    assert_eq!(error(&send("b", "book two").await), ASKED);
    let repeat = send("c", "book it").await;
    assert_eq!(result(&repeat)["contextId"], "mine");
    assert_eq!(repeat.json()["id"], "c");
    assert_eq!(error(&send("d", "book it").await), ASKED);
    assert_eq!(agent.seen().iter().filter(|seen| seen.method == "POST").count(), 1);
}

#[tokio::test]
async fn settings_of_plain_http_apply_around_the_sealing() {
    let setup = Setup::start().await;
    let http = json!({ "compression": {}, "retry": {}, "maxBodySize": 8000 });
    setup.serve(json!({ "isAnonymous": true, "authorization": null, "config": { "http": http } })).await;
    let send = |bytes| call(HOST, "SendMessage", message(&"A".repeat(bytes), json!({ "contextId": "mine" })));

    let mut answer = setup.cluster.call(&send(4000).header("Accept-Encoding", "gzip")).await;
    answer.body = std::io::read_to_string(GzDecoder::new(&answer.body[..])).unwrap().into();
    assert_eq!(result(&answer)["task"]["contextId"], "mine");
    assert_eq!(error(&setup.cluster.call(&send(9000)).await), "413 -32000 BODY_TOO_LARGE");

    let card = setup.cluster.call(&get(HOST, CARD)).await.json();
    assert!(card["name"] == "Travel" && card["securitySchemes"].is_null(), "{card}");
}

#[cfg(feature = "lua")]
#[tokio::test]
async fn what_a_script_writes_is_checked_like_what_a_caller_sends() {
    use crate::support::fixtures::lua::{on_request, plugin};

    let setup = Setup::start().await;
    let edited = async |edit: &str| {
        let script =
            format!("local call = json.decode(req.getRequestBody()) {edit} req.setRequestBody(json.encode(call))");
        setup
            .serve(json!({ "config": { "http": { "plugins": [plugin("edit", &on_request(&script), json!({}))] } } }))
            .await;
        setup.call(&setup.ann, "SendMessage", message("hello", json!({}))).await
    };

    let changed = result(&edited("call.params.message.contextId = ctx.request.a2a.method").await);
    assert_eq!(changed["task"]["contextId"], "SendMessage");
    assert_eq!(edited("call.params.message.taskId = 'raw.task0'").await.code(), "A2A_TASK_UNKNOWN");
    assert_eq!(edited("call.method = 'SendStreamingMessage'").await.code(), "EDIT_REFUSED");
    assert_eq!(edited("req.setPath('/tasks')").await.code(), "EDIT_REFUSED");
    assert_eq!(setup.agent.seen().len(), 1);
}
