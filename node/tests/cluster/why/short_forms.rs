//! Rules that stand for a field are told from written ones by what they are, and not by their names.

use octelium_api::{
    control::{ListAccessRequest, SampleRequest, TestPoliciesRequest},
    manifest::{Limits, parse_all},
};
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::samples::{request, try_sample, user};
use crate::support::{
    api::{Api, soon_over},
    cluster::Cluster,
    http::get,
    llm::with,
    manifest::{self, resource, rule},
    shell::shell,
    until,
};

const NOWHERE: &str = "http://127.0.0.1:9";

fn service(name: &str, spec: Value) -> Value {
    resource("Service", name, with(json!({ "upstream": NOWHERE }), spec))
}

#[tokio::test]
async fn each_rule_is_explained_as_what_it_stands_for() {
    let cluster = Cluster::start().await;
    let token = cluster.api.caller_of("ann", json!({})).await;
    cluster.api.apply(&[resource("Group", "staff", json!({}))]).await;

    an_allow_is_described_with_its_subject(&cluster.api).await;
    a_written_policy_may_have_the_name_of_a_team_s_shares(&cluster.api).await;
    a_policy_counts_once_where_a_test_reuses_a_service(&cluster.api).await;

    // Unlike an inline policy, a Policy can have the name of a field.
    let closed = json!({ "rules": [with(rule("DENY", "true"), json!({ "name": "closed" }))] });
    let attaching = service("closed", json!({ "authorization": { "policies": ["spec.allow"] } }));
    let policies = [resource("Policy", "allow", json!({})), resource("Policy", "spec.allow", closed)];
    cluster.api.apply(&[&policies[..], &[attaching]].concat()).await;
    let Some(shell) = shell(&cluster).await else { return };
    for (call, expected) in [(get("closed", "/"), "spec.allow/closed"), (get("shop", "/admin"), "spec.routes[0].allow")]
    {
        let response = cluster.call(&call.token(&token)).await;
        let logged = async || Some(shell.run(&["logs", "--decision", response.decision()]).await.out);
        let line = until("the record", async || logged().await.filter(|line| line.contains("DENIED"))).await;
        assert!(line.split_whitespace().any(|cell| cell == expected), "{line}");
    }
}

async fn an_allow_is_described_with_its_subject(api: &Api) {
    let own = json!({ "users": ["ann"] });
    let staff = json!({ "groups": ["staff"] });
    let llm = json!({
        "providers": [{ "name": "local", "type": "VLLM", "url": NOWHERE, "allow": staff }],
        "models": [{ "name": "big", "targets": [{ "config": "local" }], "allow": staff }],
    });
    let mcp = json!({ "servers": [{ "config": "crm", "allow": staff }] });
    let named = json!({ "configs": [{ "name": "crm", "upstream": { "url": NOWHERE } }] });
    api.apply(&[
        service("shop", json!({ "allow": own, "routes": [{ "path": "/admin", "allow": staff }] })),
        resource("Service", "ai", json!({ "allow": own, "config": { "llm": llm } })),
        resource("Service", "tools", json!({ "allow": own, "config": { "mcp": mcp }, "dynamicConfig": named })),
    ])
    .await;

    let of_part = |part| format!("the request is for the {part}, and the caller isn't listed (Groups: staff)");
    let call = SampleRequest { tool: "crm_find".to_owned(), annotations: "{}".to_owned(), ..request("", "tools") };
    for (sample, name, expected) in [
        (request("GET", "shop/"), "spec.allow", "the caller is listed (Users: ann)".to_owned()),
        (request("GET", "shop/"), "spec.routes[0].allow", of_part("route /admin")),
        (request("GET", "ai/v1/models"), "spec.config.llm.providers[0].allow", of_part("provider local")),
        (request("GET", "ai/v1/models"), "spec.config.llm.models[0].allow", of_part("model big")),
        (call, "spec.config.mcp.servers[0].allow", of_part("server crm")),
    ] {
        let rules = try_sample(api, user("ann"), sample).await.unwrap().rules;
        assert!(rules.iter().any(|rule| rule.name == name && rule.parts[0].text == expected), "{name}: {rules:#?}");
    }
}

async fn a_written_policy_may_have_the_name_of_a_team_s_shares(api: &Api) {
    let denial = with(rule("DENY", "true"), json!({ "name": "not-shared" }));
    let red = json!({
        "team": { "owners": { "users": ["ann"] }, "sharedServices": [{ "name": "wiki" }] },
        "authorization": { "inlinePolicies": [{ "name": "team", "spec": { "rules": [denial] } }] },
    });
    let blue = json!({ "authorization": red["authorization"] });
    let namespaces = [resource("Namespace", "red", red), resource("Namespace", "blue", blue)];
    let services = [service("wiki", json!({ "allow": {} })), service("docs.blue", json!({ "allow": {} }))];
    api.apply(&[namespaces, services].concat()).await;

    let summary = async |url| try_sample(api, user("ann"), request("GET", url)).await.unwrap().summary;
    assert_eq!(summary("wiki/").await, "The Service is shared with team `red`, to which the caller belongs.");
    assert_eq!(
        summary("docs.blue/").await,
        "The rule `not-shared` of the inline policy `team` of Namespace `blue` denies it."
    );

    let of_ann = ListAccessRequest { user: "ann".to_owned(), service: "wiki".to_owned(), ..Default::default() };
    let holders = api.control().list_access(of_ann).await.unwrap().into_inner().holders;
    assert_eq!(holders[0].grants[0].rule, "a share of team red");
}

/// The Service comes from the view of routes, while the key's Session is compiled for the test.
async fn a_policy_counts_once_where_a_test_reuses_a_service(api: &Api) {
    let end = Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
    let attached = json!({ "authorization": { "policies": ["never"] } });
    api.apply(&[
        resource("Policy", "never", json!({ "rules": [rule("ALLOW", "ctx.request.http.method == 'PUT'")] })),
        resource("User", "bot", with(json!({ "type": "WORKLOAD" }), attached.clone())),
        resource("Credential", "bot", json!({ "type": "API_KEY", "user": "bot", "expiresAt": end.to_string() })),
        service("orders", attached),
    ])
    .await;

    let test = "{kind: PolicyTest, metadata: {name: bot}, spec: {tests: [{caller: {key: bot}, allow: [GET orders/]}]}}";
    let tests = parse_all("tests", test, &Limits::default()).unwrap().tests;
    let request = TestPoliciesRequest {
        tests: tests.into_iter().map(|test| test.object).collect(),
        changes: manifest::read(&service("other", json!({ "allow": {} })).to_string()).unwrap(),
        ..Default::default()
    };
    let result = api.control().test_policies(request).await.unwrap().into_inner().results.remove(0);
    let rules = result.explanation.unwrap().rules;
    assert_eq!(Vec::from_iter(rules.iter().map(|rule| &*rule.resource)), ["never"]);
}
