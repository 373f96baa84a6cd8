//! A task's request must be allowed for its root now, and by every task in its chain.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use octelium_api::{
    control::{ExplainDecisionRequest, ExplainRequestRequest, SampleCaller, SampleRequest, explanation::Verdict},
    core::credential_token,
    meta::GetOptions,
};
use serde_json::{Value, json};
use url::form_urlencoded::Serializer;

use crate::{
    fixtures::issuers::Site,
    support::{
        api::end_soon,
        cluster::DOMAIN,
        http::{get, post},
        llm::{
            Gateway,
            ask::{Format, chat},
            model, with,
        },
        manifest::{at, inline, only, resource, rule, service, workload},
        mcp::{self, Client, LEGACY, MODERN, server::Server},
        until,
        upstream::Upstream,
    },
};

const IS_TASK: &str = "has(ctx.session.status.task)";

/// `200`, or the reason of a denial, or another error's code.
async fn outcome(site: &Site, service: &str, token: &str) -> String {
    let answer = site.call(service, token).await;
    match answer.short() {
        (200, _) => "200".to_owned(),
        (_, "DENIED") => site.cluster.reason_of(&answer).await,
        (_, code) => code.to_owned(),
    }
}

#[tokio::test]
async fn rules_hold_for_a_task_and_for_each_of_its_ancestors() {
    let site = Site::start().await;
    let api = &site.cluster.api;
    let root = api.caller("ann").await;
    let outer = api.task(&root, json!({ "name": "outer" })).await;
    let inner = api.task(&outer.token, json!({ "name": "inner" })).await;
    let name = api.session_of(&site.cluster, &root).await.metadata.unwrap().name;
    site.apply(&[resource("Group", "leads", json!({}))]).await;

    let (all, is_root) = (|| rule("ALLOW", "true"), format!("!{IS_TASK}"));
    let asking = |condition: &str| with(rule("ALLOW", condition), json!({ "approval": { "group": "leads" } }));
    let (denied, unmatched, asks) = ("POLICY_MATCH", "NO_POLICY_MATCH", "APPROVAL_REQUIRED");
    for (rules, expected) in [
        (vec![rule("ALLOW", IS_TASK)], [unmatched; 3]),
        (vec![rule("ALLOW", "json.marshal(ctx.session).contains('parentRef')")], [unmatched; 3]),
        (vec![rule("ALLOW", &is_root)], ["200", unmatched, unmatched]),
        (vec![at(-1, rule("ALLOW", IS_TASK)), rule("DENY", "true")], [denied; 3]),
        (vec![all(), rule("DENY", &is_root)], [denied; 3]),
        (vec![all(), rule("DENY", &format!("ctx.session.metadata.name == '{name}'"))], [denied; 3]),
        (vec![all(), rule("DENY", "ctx.session.status.task.name == 'outer'")], ["200", denied, denied]),
        (vec![all(), rule("DENY", "ctx.session.status.task.name == 'inner'")], ["200", "200", denied]),
        (vec![all(), asking(&is_root)], [asks; 3]),
        (vec![all(), asking(IS_TASK)], ["200", asks, asks]),
    ] {
        site.apply(&[site.service("api", only(&rules))]).await;
        for (token, expected) in [&root, &outer.token, &inner.token].into_iter().zip(expected) {
            assert_eq!(outcome(&site, "api", token).await, expected, "{rules:?}");
        }
        let question = ExplainRequestRequest {
            caller: Some(SampleCaller { session: name.clone(), task: "outer".into(), ..Default::default() }),
            request: Some(SampleRequest { url: "api".into(), ..Default::default() }),
        };
        let told = api.control().explain_request(question).await.unwrap().into_inner();
        let reason = if told.verdict() == Verdict::Allowed { "200" } else { &told.reason };
        assert_eq!(reason, expected[1], "{told:?}");
        let shows_denial = told.rules.iter().any(|rule| rule.is_deciding && rule.effect == "DENY");
        assert_eq!(shows_denial, reason == denied, "{told:?}");
    }

    // The record of a task that has ended is decided with its root.
    site.apply(&[site.service("api", only(&[rule("DENY", "true")]))]).await;
    let refused = site.call("api", &inner.token).await;
    api.with(&root).end_task(&outer.id).await.unwrap();
    site.apply(&[site.service("api", json!({}))]).await;
    let question = ExplainDecisionRequest { id: refused.decision().to_owned() };
    let told = until("why", async || api.control().explain_decision(question.clone()).await.ok()).await.into_inner();
    assert_eq!((told.verdict(), told.present()), (Verdict::Denied, Verdict::Allowed), "{told:?}");
}

#[tokio::test]
async fn a_task_has_the_state_the_policies_and_the_allowance_of_its_root() {
    let site = Site::start().await;
    let api = &site.cluster.api;
    let limit = json!({ "name": "few", "condition": { "matchAny": true }, "rateLimit": { "limit": 2, "window": { "days": 1 } } });
    let http = |settings: Value| json!({ "config": { "http": settings } });
    let credential = |more: Value| {
        let rules = [rule("DENY", "ctx.service.metadata.name == 'barred.default'")];
        let spec = json!({ "type": "ACCESS_TOKEN", "user": "robot", "authorization": inline(&rules) });
        resource("Credential", "robot", with(spec, more))
    };
    site.apply(&[
        credential(json!({})),
        site.service("api", http(json!({ "header": { "identityToken": {} } }))),
        site.service("limited", http(json!({ "plugins": [limit] }))),
        site.service("strong", json!({ "authentication": { "minAAL": "AAL2" } })),
        site.service("barred", json!({})),
    ])
    .await;
    let credential_token::Type::AccessToken(root) = api.generate("robot").await else { panic!() };
    let root = root.access_token;
    let outer = api.task(&root, json!({ "name": "outer" })).await;
    let inner = api.task(&outer.token, json!({ "name": "inner" })).await;

    assert_eq!(outcome(&site, "api", &inner.token).await, "200");
    let seen = site.upstream.only();
    let claims = seen.header("x-octelium-identity").unwrap().split('.').nth(1).unwrap();
    let claims: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).unwrap()).unwrap();
    let earlier = json!({ "sub": outer.id, "sid": outer.id, "task": "outer" });
    assert_eq!(claims["act"], json!({ "sub": inner.id, "sid": inner.id, "task": "inner", "act": earlier }));
    assert_eq!(claims["preferred_username"], "robot");

    assert_eq!(outcome(&site, "barred", &inner.token).await, "POLICY_MATCH");
    assert_eq!(outcome(&site, "strong", &inner.token).await, "STEP_UP_REQUIRED");
    for (token, expected) in [(&root, "200"), (&outer.token, "200"), (&inner.token, "RATE_LIMITED")] {
        assert_eq!(outcome(&site, "limited", token).await, expected);
    }
    let scoped = api.task(&api.login("scoped", json!({}), &["service:api"]).await.access, json!({})).await;
    assert_eq!(outcome(&site, "api", &scoped.token).await, "200");
    assert_eq!(outcome(&site, "barred", &scoped.token).await, "SCOPE_UNAUTHORIZED");

    for ancestor in [&root, &outer.token] {
        let name = api.session_of(&site.cluster, ancestor).await.metadata.unwrap().name;
        for (is_locked, expected) in [(true, "SESSION_LOCKED"), (false, "200")] {
            site.set_lock("Session", &name, is_locked).await;
            assert_eq!(outcome(&site, "api", &inner.token).await, expected);
        }
    }
    for (is_disabled, expected) in [(true, "UNAUTHENTICATED"), (false, "200")] {
        site.apply(&[credential(json!({ "isDisabled": is_disabled }))]).await;
        assert_eq!(outcome(&site, "api", &inner.token).await, expected);
    }
    // This rotation keeps the Session.
    api.generate("robot").await;
    assert_eq!(outcome(&site, "api", &inner.token).await, "UNAUTHENTICATED");
}

#[tokio::test]
async fn a_task_of_a_jwt_follows_its_claims_its_user_its_provider_and_its_actor() {
    let site = Site::start().await;
    let rules = [rule("ALLOW", "ctx.claims.level == 3"), rule("DENY", "'barred' in ctx.user.spec.groups")];
    let agent = site.cluster.api.caller("agent").await;
    let usual = [
        resource("Group", "barred", json!({})),
        workload("robot"),
        workload("agent"),
        site.provider("ci", json!({})),
        site.service("api", only(&rules)),
    ];
    site.apply(&usual).await;
    let form = Serializer::new(String::new())
        .append_pair("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange")
        .append_pair("subject_token", &site.token(json!({ "level": 3 })))
        .append_pair("subject_token_type", "urn:ietf:params:oauth:token-type:jwt")
        .append_pair("actor_token", &agent)
        .append_pair("actor_token_type", "urn:ietf:params:oauth:token-type:access_token")
        .append_pair("audience", "api")
        .finish();
    let call = post(DOMAIN, "/oauth2/token", form).header("Content-Type", "application/x-www-form-urlencoded");
    let answer = site.cluster.call(&call).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    let child = site.cluster.api.task(answer.json()["access_token"].as_str().unwrap(), json!({})).await.token;

    let user = |name: &str, spec: Value| with(workload(name), json!({ "spec": spec }));
    let identity = json!({ "identities": [{ "identityProvider": "ci", "identifier": "job" }] });
    let for_other = json!({ "userRules": [{ "user": "agent", "condition": { "matchAny": true } }] });
    for (change, expected) in [
        (user("robot", json!({ "groups": ["barred"] })), "POLICY_MATCH"),
        (site.service("api", json!({ "authentication": null })), "TASK_PROVIDER"),
        (site.provider("ci", json!({ "isDisabled": true })), "UNAUTHENTICATED"),
        (site.provider("ci", json!({ "oidcIdentityToken": { "audience": "other" } })), "UNAUTHENTICATED"),
        (site.provider("ci", for_other), "UNAUTHENTICATED"),
        (user("agent", json!({ "authentication": identity })), "UNAUTHENTICATED"),
        (user("agent", json!({ "isDisabled": true })), "UNAUTHENTICATED"),
    ] {
        site.apply(&usual).await;
        assert_eq!(outcome(&site, "api", &child).await, "200", "before {change}");
        site.apply(std::slice::from_ref(&change)).await;
        assert_eq!(outcome(&site, "api", &child).await, expected, "{change}");
    }
}

#[tokio::test]
async fn a_task_sees_and_calls_only_what_its_whole_chain_lists() {
    let models = ["gpt-small", "gpt-large", "other"].map(|name| model(name, &["oai/gpt-ok"]));
    let gateway = Gateway::serving(json!({ "models": models })).await;
    let (server, upstream) = (Server::start("calc", MODERN).await, Upstream::ok().await);
    let operation = |id: &str| json!({ "get": { "operationId": id, "responses": { "200": { "description": "OK" } } } });
    let paths = json!({ "/read": operation("read"), "/wipe": operation("wipe") });
    let document = json!({ "openapi": "3.1.0", "info": { "title": "Notes", "version": "1" }, "paths": paths });
    gateway
        .apply(&[
            with(resource("Config", "notes", json!({})), json!({ "data": { "value": document.to_string() } })),
            service(
                "notes",
                &upstream.url(),
                json!({ "config": { "http": { "openapi": { "fromConfig": "notes" } } } }),
            ),
            mcp::service(&[server.config()], json!({ "servers": [{ "config": "calc" }, { "service": "notes" }] })),
        ])
        .await;
    let limits = json!({ "services": ["ai", "tools"], "models": ["gpt-*"], "tools": ["calc_ad*", "notes_read"] });
    let outer = gateway.api.task(&gateway.ann, limits).await.token;
    let token = gateway.api.task(&outer, json!({ "models": ["gpt-small"] })).await.token;

    let refused = gateway.call(get("notes", "/wipe").token(&token)).await;
    assert!(refused.code() == "DENIED" && refused.text().contains("TASK_SERVICE"), "{}", refused.text());
    for (token, expected) in [(&outer, json!(["gpt-large", "gpt-small"])), (&token, json!(["gpt-small"]))] {
        let list = gateway.call(get("ai", "/v1/models").token(token)).await.json();
        assert_eq!(Value::from_iter(list["data"].as_array().unwrap().iter().map(|it| it["id"].clone())), expected);
    }
    assert_eq!(gateway.call(get("ai", "/v1/models/other").token(&token)).await.status, 404);
    for (format, header) in
        [(Format::Chat, "api-key"), (Format::Messages, "x-api-key"), (Format::Gemini, "x-goog-api-key")]
    {
        let ask = async |model: &str| gateway.call(format.ask(model).anonymous().header(header, &token)).await;
        let (served, refused) = (ask("gpt-small").await, ask("gpt-large").await);
        assert_eq!((served.status, refused.short()), (200, (403, "DENIED")), "{header}: {}", served.text());
        let advice = "TASK_MODEL: This task may use only the models `gpt-small`.";
        assert!(refused.text().contains(advice), "{}", refused.text());
    }

    let person = Client::connect(gateway.nodes[0].http, MODERN, Some(&gateway.ann)).await;
    let prompt = person.names("prompts").await.remove(0);
    assert!(!person.names("resources").await.is_empty());
    for version in [MODERN, LEGACY] {
        let client = Client::connect(gateway.nodes[0].http, version, Some(&token)).await;
        assert_eq!(client.names("tools").await, ["calc_add", "notes_read"]);
        assert!(client.names("prompts").await.is_empty() && client.names("resources").await.is_empty());
        assert_eq!(client.text("calc_add", json!({ "a": 1, "b": 2 })).await, "3");
        client.text("notes_read", json!({})).await;
        for refused in [
            client.call("calc_echo", json!({})).await,
            client.call("notes_wipe", json!({})).await,
            client.ask("prompts/get", json!({ "name": prompt })).await,
            client.ask("resources/read", json!({ "uri": server.uri() })).await,
        ] {
            assert!(refused.text().contains("TASK_TOOL"), "{}", refused.text());
        }
        assert!(upstream.only().text().contains("/read"));
    }
    assert_eq!(["tools/call", "prompts/get", "resources/read"].map(|method| server.count(method)), [2, 0, 0]);
}

#[tokio::test]
async fn an_ancestors_end_expiry_or_log_out_cuts_a_tasks_streams_on_all_nodes() {
    let gateway = Gateway::three().await;
    let api = &gateway.api;
    gateway.apply(&[gateway.service("ai", json!({}))]).await;
    let login = api.login("robot", json!({}), &[]).await;
    let causes = [("end", "SESSION_REVOKED"), ("expiry", "SESSION_EXPIRED"), ("log-out", "SESSION_REVOKED")];
    for (round, (cause, code)) in causes.into_iter().enumerate() {
        let outer = api.task(&login.access, json!({ "models": ["gpt-*", "claude-*", "gemini-*"] })).await;
        let token = api.task(&outer.token, json!({})).await.token;
        gateway.apply(&[workload(cause)]).await; // waits until all nodes have the tasks
        let mut streams = Vec::new();
        // A provider for each stream, so that none takes the piece that is released for another.
        for (node, format) in [Format::Chat, Format::Messages, Format::Gemini].into_iter().enumerate() {
            let mut stream = gateway.open(&format.to("gated").stream().on(node).by(&token)).await;
            gateway.provider(format).release(1);
            stream.read_until(|text| text.contains("piece 0.")).await;
            streams.push((format, stream));
        }
        match cause {
            "end" => api.with(&login.access).end_task(&outer.id).await.unwrap(),
            "log-out" => api.log_out(&login.refresh).await.unwrap(),
            _ => {
                let options = GetOptions { uid: outer.id, name: String::new() };
                let mut session = api.core().get_session(options).await.unwrap().into_inner();
                end_soon(async |end| {
                    session.spec.as_mut().unwrap().expires_at = Some(end);
                    api.core().update_session(session.clone()).await
                })
                .await;
            }
        }
        for (node, (format, stream)) in streams.into_iter().enumerate() {
            let stream = stream.finish().await;
            gateway.provider(format).cancelled(round + 1).await;
            let code_of = |record: &Value| record["error"]["code"].as_str().map(str::to_owned);
            let told =
                until("the record", async || gateway.nodes[node].records(&stream.agent).iter().find_map(code_of)).await;
            // The sweeper may delete an expired task before a node has noticed.
            assert!([code, "SESSION_REVOKED"].contains(&&*told), "{cause}: {told}");
            assert_eq!(gateway.ask(&chat("gpt-ok").on(node).by(&token)).await.status, 401, "{cause}");
        }
    }
}
