//! The change that makes a trap is warned of it, and other changes aren't.

use octelium_api::{
    compose,
    control::{ApplyRequest, Change, change},
    meta::ObjectReference,
};
use serde_json::{Value, json};

use super::editions::{config, key_of, listing};
use crate::{
    fixtures::teams::Teams,
    support::{
        api::Api,
        llm::with,
        manifest::{inline, resource, rule},
    },
};

/// Each of `parts` is in one warning, and there are no others. A later edit of the resource gets none.
async fn expect(api: &Api, document: Value, parts: &[&str]) {
    let edited = with(document.clone(), json!({ "metadata": { "description": "edited" } }));
    for (document, parts) in [(document, parts), (edited, &[])] {
        let warnings = api.apply(std::slice::from_ref(&document)).await.results.remove(0).warnings;
        let has_all = parts.iter().all(|part| warnings.iter().any(|warning| warning.contains(part)));
        assert!(has_all && warnings.len() == parts.len(), "{document}: expected {parts:?} in {warnings:#?}");
    }
}

fn wiki(more: Value) -> Value {
    resource(
        "Service",
        "wiki",
        with(json!({ "upstream": "http://127.0.0.1:9", "allow": { "groups": ["payments"] } }), more),
    )
}

fn allowing(condition: &str, more: Value) -> Value {
    wiki(json!({ "authorization": inline(&[with(rule("ALLOW", condition), more)]) }))
}

#[tokio::test]
async fn each_trap_is_named_once() {
    let teams = Teams::start().await;
    let api = &teams.cluster.api;
    rules_that_admit(api).await;
    keys(api).await;
    marks(api, &teams.ann).await;
    models(api, &teams.ann).await;
    routes(api).await;

    api.apply(&[config(json!({ "edition": 2 }))]).await;
    expect(api, wiki(listing("http-read-only")), &[]).await;
    expect(api, allowing("true", json!({ "mark": "seen" })), &["move it to `require`"]).await;
    expect(api, key_of("ann", "plain", json!({})), &[]).await;
    expect(api, key_of("ann", "plain", listing("http-read-only")), &[]).await;
    expect(api, key_of("ann", "plain", listing("allow-all")), &["Policy `allow-all` admit nobody"]).await;
    let generated = json!({ "authorization": { "inlinePolicies": [compose::model_key_policy("wiki", &[])] } });
    expect(api, key_of("ann", "plain", generated), &["doesn't admit it to Service `wiki.default`"]).await;
}

async fn rules_that_admit(api: &Api) {
    let of_bea = "ctx.user.metadata.name == 'bea'";
    expect(api, wiki(listing("http-read-only")), &["lets every User read this Service"]).await;
    expect(api, resource("Group", "readers", listing("http-read-only")), &["read all HTTP Services"]).await;
    expect(api, allowing("true", json!({ "mark": "seen" })), &["`mark` admits callers that `spec.allow` doesn't list"])
        .await;
    expect(api, allowing(of_bea, json!({ "approval": {} })), &["binds only the callers that it names"]).await;
    expect(api, allowing(of_bea, json!({})), &[]).await;

    let policy = |condition| resource("Policy", "extra", json!({ "rules": [rule("ALLOW", condition)] }));
    api.apply(&[policy(of_bea), wiki(listing("extra"))]).await;
    expect(api, policy("ctx.request.http.method == 'GET'"), &["at Service `wiki.default`"]).await;
}

async fn keys(api: &Api) {
    expect(api, key_of("vic", "granted", json!({ "grants": ["wiki"], "scope": {} })), &["more there than User `vic`"])
        .await;
    expect(api, key_of("vic", "typo", json!({ "scope": { "services": ["wiky"] } })), &["did you mean `wiki.default`?"])
        .await;
    expect(api, key_of("ann", "owning", json!({})), &["can administer team `payments`"]).await;
    expect(api, key_of("ann", "asked", json!({ "scope": { "mayAdminister": true } })), &[]).await;
    expect(api, key_of("vic", "older", json!({})), &[]).await;
    expect(
        api,
        resource("Group", "payments", listing("octelium-api-full-access")),
        &["key `older` can administer the cluster"],
    )
    .await;

    let reference = ObjectReference { name: "wiki".to_owned(), ..Default::default() };
    let deletion =
        Change { kind: "Service".to_owned(), change: Some(change::Change::Delete(reference)), ..Default::default() };
    let deleted = api.control().apply(ApplyRequest { changes: vec![deletion], ..Default::default() }).await.unwrap();
    assert!(
        deleted.get_ref().results[0].warnings.concat().contains("still names it in `spec.grants[0]`"),
        "{deleted:?}"
    );
    expect(api, wiki(json!({})), &["Credential `granted` already has this name"]).await;
}

async fn marks(api: &Api, owner: &Api) {
    let requiring = |name, requirement: Value| resource("Policy", name, json!({ "require": [requirement] }));
    let reading = |name, mark| requiring(name, json!({ "marked": [mark], "readOnly": true }));
    expect(api, requiring("source", json!({ "mark": "private" })), &[]).await;
    expect(api, reading("sink", "privat"), &["`privat`, which nothing sets; did you mean `private`?"]).await;
    let hidden = owner.apply(&[reading("sink.payments", "privat")]).await.results.remove(0).warnings;
    assert!(!hidden.concat().contains("private"), "{hidden:?}");

    let in_cel = "'secret' in ctx.session.status.marks || ctx.session.status.marks.hasAll('private', 'web')";
    expect(api, requiring("sink", json!({ "when": in_cel, "readOnly": true })), &["`secret`", "`web`"]).await;
    expect(api, requiring("source", json!({ "mark": "other" })), &["`private` any more, but Policy `sink`"]).await;

    let require = json!({ "require": [{ "when": "ctx.request.mcp.server in ['mail', 'mial']", "readOnly": true }] });
    expect(api, wiki(require.clone()), &["no request to this Service has `ctx.request.mcp`"]).await;
    let tools = json!({
        "allow": {},
        "config": { "mcp": { "servers": [{ "config": "mail" }] } },
        "dynamicConfig": { "configs": [{ "name": "mail", "upstream": { "url": "http://127.0.0.1:9/mcp" } }] },
    });
    expect(api, resource("Service", "tools", with(tools, require)), &["no `mial`; did you mean `mail`?"]).await;
}

async fn models(api: &Api, owner: &Api) {
    let ai = |alias: &str| {
        let models = json!([{ "name": alias, "targets": [{ "config": "openai", "model": "gpt-5-mini" }] }]);
        let llm = json!({ "providers": [{ "type": "OPENAI", "url": "http://127.0.0.1:9" }], "models": models });
        resource("Service", "ai", json!({ "allow": {}, "config": { "llm": llm } }))
    };
    let budget =
        |name, models: &[&str]| resource("Budget", name, json!({ "every": "DAY", "total": "1", "models": models }));
    api.apply(&[ai("fast")]).await;

    expect(api, budget("cap", &["fsat"]), &["did you mean `fast`?"]).await;
    expect(api, budget("cap", &["fast", "gpt-5-mini", "gpt-4-mini", "openai/o3", "gpt-*"]), &[]).await;
    let hidden = owner
        .apply(&[
            key_of("bot.payments", "bot.payments", json!({ "scope": { "models": ["fsat"] } })),
            resource("User", "bot.payments", json!({ "type": "WORKLOAD" })),
        ])
        .await;
    assert!(!hidden.results[0].warnings.concat().contains("fast"), "{hidden:?}");
    let scope = json!({ "scope": { "services": ["ai"], "models": ["fast", "openai/*", "smart"] } });
    expect(api, key_of("bea", "models", scope), &["has a model `smart`"]).await;
    expect(api, ai("quick"), &["Budget `cap` limits the model `fast`"]).await;
}

async fn routes(api: &Api) {
    let for_ann = |path| json!({ "path": path, "allow": { "users": ["ann"] } });
    let read_only = json!({ "path": "/admin", "require": [{ "readOnly": true }] });
    let v1 = |path: &str| json!({ "path": "/v1", "upstream": format!("http://127.0.0.1:9{path}") });
    for (routes, parts) in [
        (
            json!([for_ann("/admin"), v1("/")]),
            &["`/v1/admin` serves what the route `/admin` restricts, to group `payments`"][..],
        ),
        (
            json!([read_only, v1("/admin/users")]),
            &["`/v1` serves what the route `/admin` restricts, without its `require`"],
        ),
        (json!([for_ann("/admin"), v1("/"), for_ann("/v1/admin")]), &[]),
        (json!([for_ann("/admin"), v1("")]), &[]),
        (json!([for_ann("/admin"), v1("/administration")]), &[]),
    ] {
        expect(api, wiki(json!({ "routes": routes })), parts).await;
    }
}
