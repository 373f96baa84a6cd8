//! What records, explanations and the console say of keys and requirements, in edition 2.

use octelium_api::{
    control::{AccessLogFilter, ExplainDecisionRequest, ReadAccessLogRequest},
    why,
};
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::{
    fixtures::{
        console::support::{open, visit},
        people::support::browser::{Browser, Page},
        teams::{Teams, key},
    },
    support::{
        api::{Api, by_name, deletion},
        cluster::Cluster,
        http::{Call, get, post},
        manifest::{resource, rule},
        provider::{Provider, Vendor},
        until,
    },
};

/// Without a `limit`, it reads as one who follows new records.
async fn search(api: &Api, key: &str, limit: u32) -> Result<Vec<Value>, Status> {
    let filter = Some(AccessLogFilter { key: key.to_owned(), ..Default::default() });
    let found =
        api.control().read_access_log(ReadAccessLogRequest { filter, limit, ..Default::default() }).await?.into_inner();
    assert!(found.warnings.is_empty(), "{:?}", found.warnings);
    let lines = found.records.iter().chain(found.pages.iter().flat_map(|page| &page.records));
    Ok(lines.map(|line| serde_json::from_str(line).unwrap()).collect())
}

async fn records(api: &Api, key: &str, count: usize) -> Vec<Value> {
    until("the key's records", async || search(api, key, 100).await.ok().filter(|all| all.len() == count)).await
}

/// Sends the request, and returns its explanation after checking that it has these texts.
async fn explained(cluster: &Cluster, call: Call, texts: &[&str]) -> String {
    let request = ExplainDecisionRequest { id: cluster.call(&call).await.decision().to_owned() };
    let answer =
        until("the explanation", async || cluster.api.control().explain_decision(request.clone()).await.ok()).await;
    let whole = why::text(answer.get_ref());
    for text in texts {
        assert!(whole.contains(text), "no `{text}` in\n{whole}");
    }
    whole
}

pub async fn send(browser: &Browser, path: &str, fields: &[(&str, &str)], status: u16) -> Page {
    let form = visit(browser, path).await;
    let page = browser.submit(&form, form.url.path(), fields).await;
    assert_eq!(page.status, status, "{page:?}");
    page
}

/// The values of a form's boxes that remove something.
async fn removable(browser: &Browser, path: &str) -> Vec<String> {
    let text = visit(browser, path).await.text();
    text.split(r#"name="remove" value=""#).skip(1).map(|rest| rest.split('"').next().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn keys_and_requirements_are_recorded_explained_and_edited() {
    let teams = Teams::on(Cluster::with(Settings { edition: Some(2), ..Settings::default() }).await).await;
    let cluster = &teams.cluster;
    let root = open(&cluster.api, &[cluster.https], &cluster.node.ca_file).await;
    let wiki = json!({
        "upstream": teams.search.url(),
        "allow": { "groups": ["payments"] },
        "routes": [{ "path": "/archive", "require": [{ "mark": "private" }] }],
    });
    cluster.api.apply(&[teams.orders(json!({})), resource("Service", "wiki", wiki)]).await;

    records_outlive_their_key(&teams, &root).await;
    teams_see_only_their_own_scopes(&teams).await;
    requirements_are_added_explained_and_removed(&teams, &root).await;
    the_form_of_callers_keeps_restrictions(&teams, &root).await;
    forms_admit_everyone_only_without_a_list(&teams, &root).await;
}

async fn records_outlive_their_key(Teams { cluster, .. }: &Teams, root: &Browser) {
    let api = &cluster.api;
    let token = key(api, "ci", json!({ "scope": { "services": ["orders.payments"] } })).await.unwrap();
    assert!(search(api, "ci", 100).await.unwrap().is_empty());
    assert_eq!(search(api, "cj", 100).await.unwrap_err().code(), Code::NotFound);

    let order = get("orders.payments", "/leaked").token(&token);
    assert_eq!(cluster.call(&order).await.status, 200);
    let texts = ["KEY_SERVICE", "set key ci services+=wiki.default", "was limited to the Services `orders.payments`"];
    explained(cluster, get("wiki", "/").token(&token), &texts).await;

    let mut credential = api.get_credential("ci").await;
    let spec = credential.spec.as_mut().unwrap();
    spec.is_disabled = true;
    spec.scope.as_mut().unwrap().tools = (100..300).map(|number| format!("tool-{number}")).collect();
    api.core().update_credential(credential).await.unwrap();
    assert_eq!(cluster.call(&order).await.status, 401);
    api.core().delete_credential(deletion("ci")).await.unwrap();

    let all = records(api, "ci", 3).await;
    assert_eq!(all[2]["key"]["scope"], json!({ "services": ["orders.payments"], "mayAdminister": false }));
    assert_eq!(all[0]["key"]["scope"]["namesLeftOut"], 177);
    until("the recent records", async || (search(api, "ci", 0).await.unwrap().len() == 3).then_some(())).await;
    assert_eq!(visit(root, "/traffic?key=ci").await.text().matches("key ci").count(), 3);
}

async fn teams_see_only_their_own_scopes(Teams { cluster, ann, bea, .. }: &Teams) {
    for record in records(ann, "ci", 2).await {
        assert!(record["key"]["scope"].is_null(), "{record}");
    }

    let token = key(ann, "shop.payments", json!({ "scope": { "services": ["orders.payments"] } })).await.unwrap();
    cluster.call(&get("orders.payments", "/").token(&token)).await;
    assert_eq!(records(ann, "shop.payments", 1).await[0]["key"]["scope"]["services"], json!(["orders.payments"]));
    assert_eq!(search(bea, "shop.payments", 100).await.unwrap_err().code(), Code::NotFound);
}

async fn requirements_are_added_explained_and_removed(Teams { cluster, tokens, .. }: &Teams, root: &Browser) {
    const FORM: &str = "/require?name=wiki";
    let [ann, vic, _] = tokens;
    let texts = ["no Policy can admit others", "the caller isn't listed (Groups: payments)"];
    explained(cluster, get("wiki", "/").token(ann), &texts).await;

    assert!(!send(root, FORM, &[("add", "read-only"), ("when", "ctx.(")], 400).await.element("e-when").is_empty());
    send(root, FORM, &[("add", "read-only"), ("mark", "private")], 400).await;
    send(root, FORM, &[("add", "read-only"), ("route", "/archive")], 200).await;
    let texts =
        ["The requirement `spec.routes[0].require[1]` of Service `wiki.default` lets callers only read", "REQUIRE "];
    explained(cluster, post("wiki", "/archive/1", "").token(vic), &texts).await;

    let when = "int(ctx.request.http.queryParams.amount) > 5";
    send(root, FORM, &[("add", "approval"), ("group", "search-leads"), ("when", when)], 200).await;
    let texts = ["asks for the approval of somebody else in Group `search-leads`", "its `when` can't be evaluated"];
    let text = explained(cluster, post("wiki", "/new", "").token(vic), &texts).await;
    assert!(!text.contains("IGNORE") && !text.contains("counts as false"), "{text}");
    let page = visit(root, "/services?name=wiki").await.text();
    assert!(page.contains("may only read") && page.contains("need the approval of"), "{page}");

    let ids = removable(root, FORM).await;
    send(root, FORM, &[("remove", &ids[0]), ("remove", &ids[1]), ("remove", &ids[2])], 200).await;
    assert_eq!(cluster.call(&post("wiki", "/archive/1", "").token(vic)).await.status, 200);
}

async fn the_form_of_callers_keeps_restrictions(Teams { cluster, search, .. }: &Teams, root: &Browser) {
    let marking = json!({ "rules": [{ "effect": "ALLOW", "mark": "private", "condition": { "matchAny": true } }] });
    let reading = json!({ "rules": [rule("ALLOW", "true")], "require": [{ "readOnly": true }] });
    let authorization = json!({ "inlinePolicies": [{ "spec": marking }, { "spec": reading }] });
    cluster
        .api
        .apply(&[resource("Service", "crm", json!({ "upstream": search.url(), "authorization": authorization }))])
        .await;

    let ids = removable(root, "/allow?name=crm").await;
    assert_eq!(ids.len(), 1);
    send(root, "/allow?name=crm", &[("remove", &ids[0])], 200).await;
    let spec = cluster.api.core().get_service(by_name("crm")).await.unwrap().into_inner().spec.unwrap();
    let policies = spec.authorization.unwrap().inline_policies.into_iter().flat_map(|policy| policy.spec);
    assert_eq!(Vec::from_iter(policies.map(|it| (it.rules.len(), it.require.len()))), [(1, 0), (0, 1)]);
}

async fn forms_admit_everyone_only_without_a_list(Teams { cluster, tokens, .. }: &Teams, root: &Browser) {
    let provider = Provider::start(Vendor::OpenAi).await;
    let url = provider.url();
    let add = async |more: &[(&str, &str)], status| {
        send(
            root,
            "/provider",
            &[&[("url", &*url), ("key", "key-of-OpenAi"), ("access", "everyone")], more].concat(),
            status,
        )
        .await
    };
    let chat = json!({ "model": "vllm/ok", "messages": [{ "role": "user", "content": "Hi" }] }).to_string();
    let call = post("ai", "/v1/chat/completions", chat).header("Content-Type", "application/json").token(&tokens[2]);

    add(&[("type", "vllm"), ("names", "gpt-oss*, fast")], 200).await;
    assert_eq!(cluster.call(&call).await.status, 200);
    send(root, "/allow?name=ai", &[("everyone", "yes"), ("groups", "payments")], 400).await;
    send(root, "/allow?name=ai", &[("groups", "payments")], 200).await;
    assert_eq!(cluster.call(&call).await.status, 403);
    assert!(add(&[("type", "openai")], 400).await.element("e-access").contains("only listed callers"));
    send(root, "/allow?name=ai", &[("everyone", "yes")], 200).await;
    add(&[("type", "openai")], 200).await;
    assert_eq!(cluster.call(&call).await.status, 200);

    let typo = send(root, "/budget", &[("total", "5"), ("models", "fsat")], 200).await.text();
    assert!(typo.contains("<code>fsat</code>"), "{typo}");
    send(root, "/require?name=ai", &[("add", "approval"), ("when", "'ok' in ctx.request.llm.providerModels")], 200)
        .await;
    explained(cluster, call, &["✓ 'ok' in ctx.request.llm.providerModels"]).await;
}
