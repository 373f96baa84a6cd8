//! What people and keys see of their own usage and calls, without a Policy. A call of `gpt-ok` costs $0.0006.

use std::process::Stdio;

use octelium_api::control::{
    AccessLogFilter, CreatePersonalKeyRequest, CreateTaskRequest, ExplainDecisionRequest, Explanation, GetTaskRequest,
    ListPermissionsRequest, ReadAccessLogRequest, SummarizeAccessLogRequest, SummarizeUsageRequest, Whose,
    list_permissions_response::OwnView,
};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tonic::{Code, Status};

use crate::{
    fixtures::{
        llm::Ctl,
        teams::{denied, team, token},
    },
    support::{
        api::{Api, deletion, soon_over},
        llm::{
            Gateway,
            ask::{Ask, chat},
            person, with,
        },
        manifest::{inline, resource, rule},
        soon, until,
    },
};

fn call(model: &str, token: &str) -> Ask {
    chat(model).max(50).by(token)
}

/// Makes the call, and returns its ID once it is recorded.
async fn send(gateway: &Gateway, ask: Ask) -> String {
    let agent = gateway.ask(&ask).await.agent;
    let recorded = async || gateway.nodes.iter().find_map(|node| node.records(&agent).pop());
    until("the record", recorded).await["metadata"]["id"].as_str().unwrap().to_owned()
}

/// Issues a key to a User that exists.
async fn key_of(gateway: &Gateway, user: &str, name: &str, more: Value) -> String {
    let end = prost_types::Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
    let spec = with(json!({ "type": "API_KEY", "user": user, "expiresAt": end.to_string() }), more);
    gateway.apply(&[resource("Credential", name, spec)]).await;
    token(&gateway.api, name).await.unwrap()
}

/// Each row as `NAME/NAME=MICRODOLLARS`, and then the total.
async fn usage(api: &Api, by: &str, request: SummarizeUsageRequest) -> Result<String, Status> {
    let request = SummarizeUsageRequest { by: by.split(',').map(str::to_owned).collect(), ..request };
    let found = api.control().summarize_usage(request).await?.into_inner();
    let rows =
        found.rows.iter().chain(&found.total).map(|row| format!("{}={}", row.names.join("/"), row.micro_dollars));
    Ok(rows.collect::<Vec<_>>().join(" "))
}

fn of(whose: Whose) -> SummarizeUsageRequest {
    SummarizeUsageRequest { whose: whose.into(), ..Default::default() }
}

async fn records(api: &Api, filter: AccessLogFilter, text: &str) -> Result<Vec<Value>, Status> {
    let request =
        ReadAccessLogRequest { filter: Some(filter), limit: 100, text: text.to_owned(), ..Default::default() };
    let found = api.control().read_access_log(request).await?.into_inner();
    assert_eq!(found.is_own, found.pages.is_empty(), "positions count everybody's records");
    Ok(found.records.iter().rev().map(|line| serde_json::from_str(line).unwrap()).collect())
}

/// Waits until the caller reads exactly these calls to `ai`, in any order, and returns them as text.
async fn reads(api: &Api, whose: Whose, expected: &[&String]) -> String {
    let filter = AccessLogFilter { model: "*".to_owned(), whose: whose.into(), ..Default::default() };
    let found = until("the records", async || {
        Some(records(api, filter.clone(), "").await.unwrap()).filter(|found| found.len() >= expected.len())
    })
    .await;
    let mut ids: Vec<_> = found.iter().map(|record| record["metadata"]["id"].as_str().unwrap()).collect();
    let mut expected: Vec<_> = expected.iter().map(|id| id.as_str()).collect();
    ids.sort_unstable();
    expected.sort_unstable();
    assert_eq!(ids, expected);
    Value::from(found).to_string()
}

async fn why(api: &Api, id: &str) -> Result<Explanation, Status> {
    Ok(api.control().explain_decision(ExplainDecisionRequest { id: id.to_owned() }).await?.into_inner())
}

async fn own_view(api: &Api) -> OwnView {
    api.control().list_permissions(ListPermissionsRequest::default()).await.unwrap().into_inner().own_view()
}

fn settings(spec: Value) -> Value {
    resource("ClusterConfig", "default", spec)
}

#[tokio::test]
async fn a_person_sees_all_her_own_and_a_key_only_itself_at_any_node() {
    let gateway = &Gateway::three().await;
    let keys_on = settings(json!({ "authentication": { "personalKeyDuration": { "days": 1 } } }));
    gateway.apply(&[gateway.service("ai", json!({})), keys_on]).await;
    let ann = &gateway.api.with(&gateway.ann);
    let asked = CreatePersonalKeyRequest { name: "laptop".into(), services: vec!["ai".into()], ..Default::default() };
    let laptop = ann.control().create_personal_key(asked).await.unwrap().into_inner().token;
    let issued = key_of(gateway, "ann", "issued", json!({})).await;
    // A later change that all nodes go by shows that they know both tokens.
    gateway.apply(&[resource("Group", "later", json!({}))]).await;

    let by_login = send(gateway, call("gpt-ok", &gateway.ann)).await;
    let by_laptop = send(gateway, call("gpt-ok", &laptop).on(1)).await;
    let failed = send(gateway, call("gpt-s400", &laptop).on(2)).await;
    let by_issued = send(gateway, call("gpt-ok", &issued).on(2)).await;
    let of_bob = send(gateway, call("gpt-s400", &gateway.bob).on(1)).await;
    send(gateway, call("gpt-ok", &gateway.bob).on(1)).await;

    until("the usage of all nodes", async || {
        let request = SummarizeUsageRequest { by: vec!["user".into()], ..Default::default() };
        ann.control().summarize_usage(request).await.unwrap().into_inner().warnings.is_empty().then_some(())
    })
    .await;
    assert_eq!(usage(ann, "user,provider", of(Whose::Unset)).await.unwrap(), "ann/=1800 =1800");
    reads(ann, Whose::Unset, &[&by_login, &by_laptop, &failed, &by_issued]).await;
    assert_eq!(why(ann, "").await.unwrap().decision_id, failed);
    assert_eq!(own_view(ann).await, OwnView::User);
    assert!(why(ann, &of_bob).await.is_err());

    let elsewhere = gateway.api_at(2).await;
    let laptop = &elsewhere.with(&laptop);
    let issued = &elsewhere.with(&issued);
    assert_eq!(usage(issued, "key,group", of(Whose::Visible)).await.unwrap(), "issued/=600 =600");
    assert_eq!(usage(laptop, "user", of(Whose::Unset)).await.unwrap(), "ann=600 =600");
    reads(issued, Whose::Visible, &[&by_issued]).await;
    reads(laptop, Whose::Unset, &[&by_laptop, &failed]).await;
    let sums = laptop.control().summarize_access_log(SummarizeAccessLogRequest::default()).await.unwrap().into_inner();
    assert_eq!(Vec::from_iter(sums.users.iter().map(|row| (&*row.user, row.requests))), [("ann", 2)]);
    assert_eq!(why(laptop, "").await.unwrap().decision_id, failed);
    assert_eq!(why(issued, "").await.unwrap_err().code(), Code::NotFound);
    assert!(why(laptop, &by_issued).await.is_err());
    assert_eq!([own_view(laptop).await, own_view(issued).await], [OwnView::Key; 2]);
    denied(
        laptop.core().list_credential(octelium_api::core::ListCredentialOptions::default()).await,
        "its own balance",
    );
}

#[tokio::test]
async fn no_filter_tells_what_an_own_view_leaves_out() {
    let gateway = &Gateway::serving(json!({ "visibility": { "enableRequestBodyMap": true } })).await;
    gateway.apply(&[gateway.service("hidden", json!({}))]).await;
    let ann = &gateway.api.with(&gateway.ann);
    let bobs = key_of(gateway, "bob", "bobs", json!({})).await;
    let own = send(gateway, call("gpt-ok", &gateway.ann).saying("hush")).await;
    send(gateway, call("gpt-ok", &bobs).at("hidden")).await;

    let shown = reads(ann, Whose::Unset, &[&own]).await;
    for hidden in ["hush", "oai", "allow-all", gateway.openai.url().trim_start_matches("http://")] {
        assert!(!shown.contains(&format!("{hidden}\"")), "{hidden}: {shown}");
    }
    assert!(records(ann, AccessLogFilter::default(), "hush").await.unwrap().is_empty());
    let by_content = AccessLogFilter { content: "hush".into(), ..Default::default() };
    denied(records(ann, by_content, "").await, "ReadCallContent");
    let of_provider = SummarizeUsageRequest { provider: "oai".into(), ..Default::default() };
    assert_eq!(usage(ann, "model", of_provider).await.unwrap(), "=0");
    let with_targets = SummarizeUsageRequest {
        by: ["service", "model", "provider"].map(str::to_owned).into(),
        with_targets: true,
        ..Default::default()
    };
    let targets = ann.control().summarize_usage(with_targets).await.unwrap().into_inner().targets;
    assert!(
        matches!(&targets[..], [only] if only.provider.is_empty() && only.upstream_model.is_empty()),
        "{targets:?}"
    );

    // What is somebody else's is answered like what doesn't exist.
    let answers = async |user: &str, key: &str, service: &str| {
        let filters = [
            AccessLogFilter { user: user.into(), ..Default::default() },
            AccessLogFilter { key: key.into(), ..Default::default() },
            AccessLogFilter { service: service.into(), ..Default::default() },
        ];
        let mut all = Vec::new();
        for filter in filters {
            all.push(records(ann, filter, "").await.unwrap_err().message().to_owned());
        }
        let of_user = SummarizeUsageRequest { user: user.into(), ..Default::default() };
        all.push(usage(ann, "model", of_user).await.unwrap_err().message().to_owned());
        all.join("\n").replace(key, "KEY").replace(user, "USER").replace(service, "SERVICE")
    };
    assert_eq!(answers("bob", "bobs", "hidden").await, answers("zed", "zeds", "absent").await);

    let without_limit = ann.control().read_access_log(ReadAccessLogRequest::default()).await.unwrap_err();
    assert_eq!(without_limit.code(), Code::InvalidArgument);
    let unknown = SummarizeUsageRequest { whose: 7, ..Default::default() };
    assert_eq!(usage(ann, "model", unknown).await.unwrap_err().code(), Code::InvalidArgument);

    gateway.api.core().delete_credential(deletion("ann")).await.unwrap();
    gateway.api.core().delete_user(deletion("ann")).await.unwrap();
    let namesake = &gateway.api.with(&person(&gateway.api, "ann", &[]).await);
    assert_eq!(usage(namesake, "user", of(Whose::Unset)).await.unwrap(), "=0");
    reads(namesake, Whose::Unset, &[]).await;
}

#[tokio::test]
async fn a_lead_sees_her_own_beside_her_teams_and_nothing_twice() {
    let gateway = &Gateway::serving(json!({})).await;
    let lea = person(&gateway.api, "lea", &["support-leads"]).await;
    let members = json!({ "members": { "users": ["bob"] }, "sharedServices": [{ "name": "ai", "models": ["gpt-*"] }] });
    gateway.apply(&[team("support", members)]).await;
    let lead = &gateway.api.with(&lea);

    let for_team = send(gateway, call("gpt-ok", &lea)).await;
    let private = send(gateway, call("unshared", &lea)).await;
    let of_member = send(gateway, call("gpt-s400", &gateway.bob)).await;
    send(gateway, call("unshared", &gateway.bob)).await;
    gateway.apply(&[gateway.service("other", json!({}))]).await;
    let elsewhere = send(gateway, call("gpt-ok", &lea).at("other")).await;
    send(gateway, call("gpt-ok", &gateway.bob).at("other")).await;

    let spent = async |api: &Api, whose| {
        let request = SummarizeUsageRequest { model: "gpt-ok".into(), ..of(whose) };
        usage(api, "user,team", request).await.unwrap()
    };
    assert_eq!(spent(lead, Whose::Unset).await, "lea/support=600 =600");
    assert_eq!(spent(lead, Whose::Visible).await, "lea/=600 lea/support=600 =1200");
    assert_eq!(spent(lead, Whose::Own).await, "lea/=600 lea/support=600 =1200");
    assert_eq!(spent(&gateway.api, Whose::Own).await, "=0");
    reads(lead, Whose::Unset, &[&for_team, &of_member]).await;
    reads(lead, Whose::Own, &[&for_team, &private, &elsewhere]).await;
    reads(lead, Whose::Visible, &[&for_team, &private, &of_member, &elsewhere]).await;
    let filter = Some(AccessLogFilter { model: "*".into(), whose: Whose::Visible.into(), ..Default::default() });
    let followed = lead.control().read_access_log(ReadAccessLogRequest { filter, ..Default::default() }).await;
    assert_eq!(followed.unwrap().into_inner().pages[0].records.len(), 4);

    assert_eq!(why(lead, "").await.unwrap().decision_id, private);
    assert_eq!(why(lead, &of_member).await.unwrap().user, "bob");

    // A script that bills the team gets nothing else.
    let Some(ctl) = Ctl::new(gateway).await else { return };
    for (line, has_own) in [
        ("get usage --by service", true),
        ("get usage --by service -o csv", false),
        ("logs", true),
        ("logs -o json", false),
    ] {
        let text = String::from_utf8(soon(line, ctl.command_of(&lea, line).output()).await.unwrap().stdout).unwrap();
        assert!(text.contains("ai.default") && text.contains("other.default") == has_own, "{line}: {text}");
    }
}

#[tokio::test]
async fn a_deny_rule_or_the_setting_closes_own_views_and_a_task_has_none() {
    let gateway = &Gateway::serving(json!({})).await;
    let ann = &gateway.api.with(&gateway.ann);
    let keys_on = json!({ "authentication": { "personalKeyDuration": { "days": 1 } } });
    gateway.apply(&[settings(keys_on.clone())]).await;
    let asked = CreatePersonalKeyRequest { name: "laptop".into(), services: vec!["ai".into()], ..Default::default() };
    let key = &gateway.api.with(&ann.control().create_personal_key(asked).await.unwrap().into_inner().token);
    let started = ann.control().create_task(CreateTaskRequest::default()).await.unwrap().into_inner();
    let failed = send(gateway, call("gpt-s400", &started.access_token)).await;

    let task = &gateway.api.with(&started.access_token);
    denied(usage(task, "model", of(Whose::Own)).await, "a task's token");
    denied(why(task, "").await, "a task's token");
    assert_eq!(why(ann, "").await.unwrap().decision_id, failed);

    let no_records = rule("DENY", "has(ctx.request.grpc) && ctx.request.grpc.method == 'ReadAccessLog'");
    gateway.apply(&[settings(with(keys_on.clone(), json!({ "authorization": inline(&[no_records]) })))]).await;
    for api in [ann, key] {
        denied(records(api, AccessLogFilter::default(), "").await, "a policy does not allow this");
        denied(why(api, "").await, "a policy does not allow this");
        usage(api, "model", of(Whose::Unset)).await.unwrap();
    }

    gateway.apply(&[settings(with(keys_on, json!({ "authorization": { "disableOwnViews": true } })))]).await;
    for api in [ann, key] {
        denied(usage(api, "model", of(Whose::Unset)).await, "--own-views on");
        denied(records(api, AccessLogFilter::default(), "").await, "--own-views on");
        denied(why(api, &failed).await, "--own-views on");
    }
    assert_eq!(own_view(ann).await, OwnView::None);
    let asked = GetTaskRequest { task: started.task.unwrap().id, steps: 10, ..Default::default() };
    let report = ann.control().get_task(asked).await.unwrap().into_inner();
    assert!(report.steps.is_empty() && report.warnings.concat().contains("--own-views on"), "{report:?}");
    assert_eq!(why(&gateway.api, &failed).await.unwrap().user, "ann");
}

#[tokio::test]
async fn why_names_the_budget_that_is_used_up_and_where_to_find_models() {
    let gateway = &Gateway::serving(json!({})).await;
    let ann = &gateway.api.with(&gateway.ann);
    let mut keys = Vec::new();
    for name in ["aside", "work"] {
        keys.push(key_of(gateway, "ann", name, json!({})).await);
        let budget = json!({ "for": { "key": name }, "every": "MONTH", "total": 0.0006 });
        gateway.apply(&[resource("Budget", &format!("of-{name}"), budget)]).await;
    }
    for key in [&keys[0], &keys[1], &keys[1]] {
        send(gateway, call("gpt-ok", key)).await;
    }
    for api in [ann, &gateway.api.with(&keys[1])] {
        let told = until("the refusal", async || why(api, "").await.ok()).await;
        assert!(told.summary.contains("`of-work`") && told.advice.contains("administrator"), "{told:?}");
    }

    let unknown = send(gateway, call("unknown", &gateway.ann)).await;
    assert!(why(ann, &unknown).await.unwrap().advice.contains("get models"));
}

#[tokio::test]
async fn the_commands_answer_for_a_person_and_for_a_key_alone() {
    let gateway = &Gateway::serving(json!({})).await;
    let Some(ctl) = Ctl::new(gateway).await else { return };
    let key = &key_of(gateway, "ann", "ci", json!({ "scope": { "services": ["ai"] } })).await;
    let says = async |token: &str, line: &str, code: i32, parts: &[&str]| {
        let output = soon(line, ctl.command_of(token, line).output()).await.unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(code) && parts.iter().all(|part| text.contains(part)), "{line}: {text}");
        text
    };
    says(key, "why", 3, &["none of your calls has failed"]).await;
    send(gateway, call("gpt-ok", key)).await;
    let failed = send(gateway, call("gpt-s400", key)).await;
    send(gateway, call("claude-ok", &gateway.bob)).await;

    // A denied command is no failed call.
    says(&gateway.ann, "get users", 5, &["ask an administrator to run `octeliumctl why "]).await;
    says(&gateway.ann, "auth can-i list budgets", 1, &["get budgets --mine"]).await;
    says(key, "whoami", 0, &["its own balance, usage and calls"]).await;
    for token in [&gateway.ann, key] {
        says(token, "why", 0, &[&failed, "The provider answered with the status 400"]).await;
        says(token, "why --service ai", 0, &[&failed]).await;
        says(token, "logs --failed", 0, &[&failed, "only your own calls"]).await;
        for line in ["get usage", "logs", "top"] {
            assert!(!says(token, line, 0, &["ann"]).await.contains("bob"), "{line}");
        }
    }
    assert!(ctl.run("get usage").await.contains("bob") && !ctl.run("get usage --mine").await.contains("bob"));

    let mut following = ctl.command_of(key, "logs -f --tail 1 -o json").stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(following.stdout.take().unwrap()).lines();
    let mut next_id = async || {
        let line = soon("a record", lines.next_line()).await.unwrap().unwrap();
        serde_json::from_str::<Value>(&line).unwrap()["metadata"]["id"].as_str().unwrap().to_owned()
    };
    next_id().await;
    for _ in 0..2 {
        send(gateway, call("gpt-ok", &gateway.ann)).await;
        let id = send(gateway, call("gpt-ok", key)).await;
        assert_eq!(next_id().await, id);
    }
}
