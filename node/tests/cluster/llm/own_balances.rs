//! `get budgets`, `get models` and `get services` for people without a Policy, for leads and for keys. A call of `fast` costs $0.0006.

use std::path::PathBuf;

use octelium_api::control::{ListBalancesRequest, ListOfferedModelsRequest};
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::teams::{open_service, team, token},
    support::{
        api::soon_over,
        cluster::DOMAIN,
        http::get,
        llm::{Gateway, ask::chat, model, person, with},
        manifest::{inline, resource, rule},
        process::client_program,
        shell::Run,
        soon,
        upstream::Upstream,
    },
};

/// The Service `ai` has `fast` for all, and `best` for bob.
struct Office {
    gateway: Gateway,
    program: PathBuf,
}

impl Office {
    async fn around(gateway: Gateway) -> Option<Self> {
        let program = client_program("octeliumctl")?;
        let best = with(model("best", &["oai/gpt-best"]), json!({ "allow": { "users": ["bob"] } }));
        gateway.apply(&[gateway.service("ai", json!({ "models": [model("fast", &["oai/gpt-ok"]), best] }))]).await;
        Some(Self { gateway, program })
    }

    /// Runs `octeliumctl` at the first node. Runs of spaces in its output become one.
    async fn run(&self, token: &str, line: &str) -> Run {
        let node = &self.gateway.nodes[0];
        let mut command = tokio::process::Command::new(&self.program);
        command.args(line.split(' ')).env_clear().env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_ACCESS_TOKEN", token);
        command.env("OCTELIUM_HOME", node.path("home")).env("OCTELIUM_CA_FILE", node.process().ca_file());
        command.env("OCTELIUM_ADDRESS", node.process().https.to_string()).kill_on_drop(true);
        let output = soon("the end of octeliumctl", command.output()).await.unwrap();
        let text = |bytes| {
            let words = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ") + "\n";
            String::from_utf8(bytes).unwrap().lines().map(words).collect()
        };
        Run { code: output.status.code().unwrap(), out: text(output.stdout), errors: text(output.stderr) }
    }

    async fn items(&self, token: &str, line: &str) -> Vec<Value> {
        let document: Value = serde_json::from_str(&self.run(token, &format!("{line} -o json")).await.ok()).unwrap();
        document["items"].as_array().unwrap().clone()
    }

    async fn key(&self, name: &str, user: &str) -> String {
        let end = prost_types::Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
        let spec = json!({ "type": "API_KEY", "user": user, "expiresAt": end.to_string() });
        self.gateway.apply(&[resource("Credential", name, spec)]).await;
        token(&self.gateway.api, name).await.unwrap()
    }

    async fn spend(&self, token: &str) {
        assert_eq!(self.gateway.ask(&chat("fast").max(50).by(token)).await.status, 200);
    }

    /// The body of the refusal that the next call gets.
    async fn refusal(&self, token: &str) -> String {
        let answer = self.gateway.ask(&chat("fast").max(50).by(token)).await;
        assert_eq!(answer.status, 429);
        answer.text()
    }
}

fn budget(name: &str, more: Value) -> Value {
    resource("Budget", name, with(json!({ "every": "MONTH" }), more))
}

#[track_caller]
fn assert_shows(text: &str, shown: &[&str], hidden: &[&str]) {
    assert!(shown.iter().all(|part| text.contains(part)), "{shown:?}: {text}");
    assert!(!hidden.iter().any(|part| text.contains(part)), "{hidden:?}: {text}");
}

#[tokio::test]
async fn a_person_sees_what_is_left_on_all_nodes_and_whom_to_ask() {
    let Some(office) = Office::around(Gateway::three().await).await else { return };
    let Gateway { ann, bob, .. } = &office.gateway;
    let staff = budget("staff", json!({ "for": { "group": "staff" }, "total": 5, "perUser": 0.0012 }));
    let of_bob = budget("only-bob", json!({ "for": { "user": "bob" }, "total": 77 }));
    let trial = budget("trial", json!({ "total": 1, "isShadow": true }));
    office.gateway.apply(&[staff, of_bob, trial]).await;

    assert_eq!(office.gateway.ask(&chat("fast").max(50).on(2)).await.status, 200);
    office.spend(bob).await;
    let table = office.run(ann, "get budgets").await;
    let rows = ["staff you 0.0006 0.0012 0.0006 USD month 20", "staff group/staff 4.9994 5.00 0.0006 USD month 20"];
    assert_shows(&table.out, &rows, &["bob", "77", "trial"]);
    assert_shows(&table.out, &["-01T00:00:00Z"], &[]);
    assert_eq!((table.code, table.errors.as_str()), (0, ""));
    assert_eq!(office.run(ann, "get budgets --mine").await.ok(), table.out);
    let denied = office.gateway.nodes[0].records("ListBudget");
    assert!(denied.is_empty(), "{denied:?}");

    // Somebody else's is as if it weren't there.
    let others = office.run(ann, "describe budget only-bob").await;
    let missing = office.run(ann, "describe budget only-eve").await;
    assert_eq!((others.code, others.errors.replace("bob", "eve")), (3, missing.errors));

    office.spend(ann).await;
    let advice = "ask an administrator to run `octeliumctl create exception ann --budget staff --amount AMOUNT`.";
    assert_shows(&office.run(ann, "get budgets").await.errors, &["`staff` is used up. ", advice], &[]);
    assert_shows(&office.refusal(ann).await, &["the per-user budget `staff`", advice], &[]);
    let total = "`octeliumctl set budget staff --total AMOUNT`";
    assert_shows(&office.run(ann, "describe budget staff").await.ok(), &["State: used-up", advice, total], &[]);

    // Both commands work as they are given.
    let root = office.gateway.api.try_log_in(&office.gateway.nodes[0].read("data/root.token"), &[]).await.unwrap();
    office.run(&root.access_token, "create exception ann --budget staff --amount 2").await.ok();
    office.run(&root.access_token, "set budget staff --total 9").await.ok();
    // This waits until the node goes by them.
    office.gateway.apply(&[resource("Group", "later", json!({}))]).await;
    let raised = ["staff you 1.9988 2.00", "staff group/staff 8.9988 9.00"];
    assert_shows(&office.run(ann, "get budgets").await.ok(), &raised, &["used-up"]);

    assert_shows(&office.run(&root.access_token, "get budgets").await.ok(), &["only-bob user/bob"], &["Yours"]);
    assert_eq!(office.run(&root.access_token, "get budgets --mine").await.ok(), "no Budget limits you\n");
    assert_shows(&office.run(&root.access_token, "get models --mine").await.ok(), &["fast ai"], &["gpt-ok"]);
}

#[tokio::test]
async fn a_person_finds_their_models_and_services_and_nothing_behind_them() {
    let Some(office) = Office::around(Gateway::start().await).await else { return };
    let Office { gateway, .. } = &office;
    let upstream = Upstream::ok().await;
    let mut closed = gateway.service("board", json!({ "models": [model("board-model", &["oai"])] }));
    closed["spec"]["authorization"] = inline(&[rule("ALLOW", "ctx.user.metadata.name == 'bob'")]);
    let maps = open_service("maps", &upstream.url(), json!({ "price": "0.002", "rateLimit": "100/minute" }));
    gateway.apply(&[closed, maps]).await;

    let behind = ["oai", "gpt-ok", "127.0.0.1", "openai-key", "board", "best"];
    let models = office.run(&gateway.ann, "get models").await;
    assert_shows(&models.errors, &["US dollars for a million tokens"], &behind);
    assert_eq!(models.ok(), "NAME SERVICE INPUT OUTPUT\nfast ai 1.00 10.00\n");
    let price = json!({ "inputMicroDollars": "1000000", "outputMicroDollars": "10000000" });
    let fast = json!({ "name": "fast", "service": "ai.default", "price": price });
    assert_eq!(office.items(&gateway.ann, "describe model fast --service ai").await, [fast]);
    assert_eq!(office.run(&gateway.bob, "get models -o name").await.ok(), "best\nfast\nboard-model\n");

    for line in ["get model best", "get models --service board", "describe svc board", "get svc default.octelium-api"] {
        assert_eq!(office.run(&gateway.ann, line).await.code, 3, "{line}");
    }
    assert_shows(&office.run(&gateway.ann, "get models --service maps").await.errors, &["serves no models"], &[]);
    let odd = ListOfferedModelsRequest { service: "a b\n".repeat(10_000) };
    let refused = gateway.api.with(&gateway.ann).control().list_offered_models(odd).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);

    let names = office.run(&gateway.ann, "get services --order-by-name -o name").await.ok();
    assert_eq!(names, "ai.default\nmaps.default\n");
    let described = office.run(&gateway.ann, "describe service maps").await.ok();
    assert_shows(&described, &["URL: https://maps.", "Price: 0.002", "Rate Limit: 100/minute"], &behind);
}

#[tokio::test]
async fn the_names_of_a_provider_are_those_of_the_services_own_list() {
    let Some(office) = Office::around(Gateway::start().await).await else { return };
    let Office { gateway, .. } = &office;
    gateway.apply(&[gateway.service("ai", json!({}))]).await;

    let names = office.run(&gateway.ann, "get models -o name").await.ok();
    let listed = gateway.call(get("ai", "/v1/models").token(&gateway.ann)).await.json();
    let listed: Vec<_> = listed["data"].as_array().unwrap().iter().map(|entry| entry["id"].as_str().unwrap()).collect();
    assert!(listed.iter().any(|name| name.starts_with("gpt-")), "{listed:?}");
    assert_eq!(Vec::from_iter(names.lines()), listed);
}

#[tokio::test]
async fn a_key_sees_only_what_it_can_spend() {
    let Some(office) = Office::around(Gateway::start().await).await else { return };
    let Office { gateway, .. } = &office;
    let laptop = office.key("laptop", "ann").await;
    let phone = office.key("phone", "ann").await;
    let of_key = |name: &str, total: f64| budget(name, json!({ "for": { "key": name }, "total": total }));
    let shared = budget("shared", json!({ "for": { "group": "staff" }, "total": 5 }));
    gateway.apply(&[of_key("laptop", 0.0006), of_key("phone", 3.0), shared]).await;
    office.spend(&phone).await;
    office.spend(&laptop).await;

    let table = office.run(&laptop, "get budgets").await.ok();
    let rows = ["laptop key/laptop 0.00 0.0006 0.0006 USD", "shared group 4.9988 - - USD"];
    assert_shows(&table, &rows, &["phone", "staff", "5.00"]);
    assert_shows(&office.refusal(&laptop).await, &["`octeliumctl set budget laptop --total AMOUNT`"], &[]);
    assert_shows(&office.run(&gateway.ann, "get budgets").await.ok(), &["key/laptop", "key/phone 2.9994"], &[]);

    let mut control = gateway.api.with(&laptop).control();
    let answer = control.list_balances(ListBalancesRequest::default()).await.unwrap().into_inner();
    assert!(answer.services.is_empty());
    let with_services = ListBalancesRequest { with_services: true, skip_latest: true };
    assert_eq!(control.list_balances(with_services).await.unwrap_err().code(), Code::PermissionDenied);
    for line in ["get models", "get models --mine", "get services"] {
        assert_eq!(office.run(&laptop, line).await.code, 5, "{line}");
    }
}

#[tokio::test]
async fn a_person_with_very_many_keys_is_told_that_some_are_left_out() {
    let Some(office) = Office::around(Gateway::start().await).await else { return };
    for number in 0..100 {
        office.key(&format!("key-{number}"), "ann").await;
    }
    assert_eq!(office.run(&office.gateway.ann, "get budgets").await.errors, "");

    office.key("last", "ann").await;
    assert_shows(&office.run(&office.gateway.ann, "get budgets").await.errors, &["too many keys"], &[]);
}

#[tokio::test]
async fn a_lead_sees_her_teams_and_her_own() {
    let Some(office) = Office::around(Gateway::start().await).await else { return };
    let Office { gateway, .. } = &office;
    let lea = person(&gateway.api, "lea", &["payments-leads", "staff"]).await;
    let upstream = Upstream::ok().await;
    let members = json!({ "groups": ["staff"] });
    let settings = json!({ "members": members, "sharedServices": [{ "name": "ai" }], "upstreams": [upstream.address] });
    let each = budget("each.payments", json!({ "for": { "team": "payments" }, "perUser": 0.0006 }));
    gateway.apply(&[team("payments", settings), each, budget("company", json!({ "total": 4321 }))]).await;
    office.spend(&gateway.ann).await;

    let table = office.run(&lea, "get budgets").await.ok();
    let (teams, own) = table.split_once("\nYours:\n").expect(&table);
    assert_shows(teams, &["each.payments team/payments"], &["company"]);
    assert_shows(own, &["each.payments you 0.0006 0.0006 0.00", "company everyone hidden"], &["4321", "4320"]);
    // Programs get the resources, as before.
    let [item] = &office.items(&lea, "get budgets").await[..] else { panic!("she may read one Budget") };
    assert_eq!(item["kind"], "Budget");
    assert_shows(&office.run(&lea, "get budget each.payments").await.ok(), &["\nann "], &[]);
    assert_eq!(office.run(&lea, "get budget other").await.code, 5);

    assert_shows(&office.run(&lea, "get models").await.ok(), &["fast ai 1.00"], &["no model", "Yours"]);
    assert_shows(&office.run(&lea, "describe model fast").await.ok(), &["Input: 1.00"], &["gpt-ok"]);
    assert_shows(&office.run(&lea, "describe service ai").await.ok(), &["https://ai."], &["openai-key"]);
    assert_eq!(office.run(&lea, "get services -o name").await.ok(), "");

    let advice = "ask an owner of team `payments` to run `octeliumctl create exception ann --budget each.payments";
    assert_shows(&office.refusal(&gateway.ann).await, &[advice], &[]);
    office.run(&lea, "create exception ann --budget each.payments --amount 1").await.ok();

    // The amounts of members have a command of their own.
    let of_members = budget("members.payments", json!({ "for": { "team": "payments" }, "perUser": 2 }));
    gateway.apply(&[of_members]).await;
    let advice = "an owner of team `payments` to run `octeliumctl set member ann --team payments --amount AMOUNT`";
    assert_shows(&office.run(&gateway.ann, "describe budget members.payments").await.ok(), &[advice], &[]);
    office.run(&lea, "set member ann --team payments --amount 3").await.ok();

    gateway.apply(&[budget("payments", json!({ "for": { "team": "payments" }, "total": 500 }))]).await;
    let advice = "an administrator to run `octeliumctl set team payments --budget AMOUNT`";
    assert_shows(&office.run(&gateway.ann, "describe budget payments").await.ok(), &[advice], &[]);

    // A customer of the team's API doesn't learn how much business it does.
    let orders = open_service("orders.payments", &upstream.url(), json!({ "price": "0.5" }));
    let sales = json!({ "for": { "team": "payments" }, "total": 8765, "services": ["orders.payments"] });
    gateway.apply(&[orders, budget("sales", sales)]).await;
    assert_shows(&office.run(&gateway.bob, "get budgets").await.ok(), &["sales team/payments hidden"], &["8765"]);
    assert_shows(&office.run(&gateway.ann, "get budgets").await.ok(), &["sales team/payments 8765.00"], &[]);
}

#[tokio::test]
async fn a_deny_rule_or_the_setting_closes_the_views() {
    let Some(office) = Office::around(Gateway::start().await).await else { return };
    let Office { gateway, .. } = &office;
    let closed = inline(&[rule("DENY", "ctx.request.grpc.method in ['ListBalances', 'ListOfferedModels']")]);
    gateway.apply(&[resource("Group", "interns", json!({ "authorization": closed }))]).await;
    for line in ["get budgets", "get budgets --mine", "get models"] {
        assert_eq!(office.run(&gateway.bob, line).await.code, 5, "{line}");
        assert_eq!(office.run(&gateway.ann, line).await.code, 0, "{line}");
    }

    let root = gateway.api.try_log_in(&gateway.nodes[0].read("data/root.token"), &[]).await.unwrap();
    office.run(&root.access_token, "set clusterconfig spec.authorization.disableOwnViews=true").await.ok();
    for line in ["get budgets", "get budgets --mine", "get models", "get models --mine", "get services"] {
        assert_eq!(office.run(&gateway.ann, line).await.code, 5, "{line}");
    }
    assert_shows(&office.run(&gateway.ann, "get services --mine").await.ok(), &["ai LLM"], &[]);
}
