//! Selectors as administrators write them, and what they are told of a name that binds nothing. `rights/histories/duties.rs` tries
//! the ways around them.

use octelium_api::core::event::Type;
use serde_json::{Value, json};

use super::records::send;
use crate::{
    fixtures::{
        console::support::{open, visit},
        events::expect,
        marks::servers,
        teams::team,
    },
    support::{
        api::{Api, violations},
        cluster::Cluster,
        http::{Call, get},
        llm::{ask::chat, person, with},
        manifest::{inline, resource, rule, text},
        mcp::{self, Client, MODERN},
        shell::{Run, Shell, shell},
        upstream::{Upstream, answer},
    },
};

/// Answers every chat with one token.
pub async fn provider() -> Upstream {
    let choice = json!({ "index": 0, "message": { "role": "assistant", "content": "Hi" }, "finish_reason": "stop" });
    let body = json!({ "choices": [choice], "usage": { "prompt_tokens": 1, "completion_tokens": 1 } });
    Upstream::start(move |_| answer("200 OK", &[("Content-Type", "application/json")], body.to_string())).await
}

pub async fn run(shell: &Shell<'_>, command: &str) -> Run {
    Box::pin(shell.run(&Vec::from_iter(command.split(' ')))).await
}

/// Runs it, and returns its warnings.
pub async fn done(shell: &Shell<'_>, command: &str) -> String {
    let run = run(shell, command).await;
    assert_eq!(run.code, 0, "{command}: {run:?}");
    run.errors
}

fn ai(provider: &Upstream, more: Value) -> Value {
    let price = json!({ "input": "0", "output": "1000000" });
    let model = |name, sent| json!({ "name": name, "targets": [{ "config": "own", "model": sent, "price": price }] });
    let providers = [json!({ "type": "VLLM", "name": "own", "url": provider.url() })];
    let llm = json!({ "providers": providers, "models": [model("big", "large"), model("fast", "small"), model("own/*", "*")] });
    resource("Service", "ai", with(json!({ "allow": { "users": ["ann"] }, "config": { "llm": llm } }), more))
}

async fn warnings(api: &Api, document: Value) -> String {
    api.apply(&[document]).await.results.remove(0).warnings.join("\n")
}

#[tokio::test]
async fn a_name_that_selects_nothing_is_refused_or_named() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let Some(shell) = shell(&cluster).await else { return };
    let provider = provider().await;
    let servers = servers().await;
    person(api, "ann", &[]).await;

    let requiring = |selector: Value| json!({ "require": [with(selector, json!({ "approval": {} }))] });
    let tools = |more: Value| with(mcp::service(&[servers[2].config()], json!({})), json!({ "spec": more }));
    let web = |more| {
        resource("Service", "web", with(json!({ "routes": [{ "path": "/api", "upstream": provider.url() }] }), more))
    };
    let guarding = json!([{ "name": "keys", "condition": { "select": { "models": ["fsat"] } }, "guardrail": { "patterns": [{ "secrets": {} }] } }]);
    for (document, expected) in [
        (ai(&provider, requiring(json!({ "models": ["bgi"] }))), "the Service has no model `bgi`; did you mean `big`?"),
        (
            ai(&provider, json!({ "config": { "llm": { "plugins": guarding } } })),
            "no model `fsat`; did you mean `fast`?",
        ),
        (ai(&provider, requiring(json!({ "tools": ["mail_send"] }))), "the Service has no tool `mail_send`"),
        (ai(&provider, requiring(json!({ "models": ["big"], "writes": true }))), "a call of a model isn't a write"),
        (tools(requiring(json!({ "tools": ["send"] }))), "the names of its tools begin with `mail_`"),
        (web(requiring(json!({ "paths": ["/admin"] }))), "the Service has no path `/admin`"),
        (web(requiring(json!({ "paths": ["/api/*"] }))), "is a prefix, not a pattern"),
        (web(requiring(json!({ "methods": ["delete"] }))), "write it as `DELETE`"),
        (web(requiring(json!({ "hosts": ["github.com"] }))), "`hosts` are those of `egress`"),
        (web(requiring(json!({ "operations": ["refund"] }))), "the Service has no operation `refund`"),
    ] {
        let refused = violations(&api.try_apply(&text(&[document])).await.unwrap_err());
        assert!(refused.len() == 1 && refused[0].1.contains(expected), "{expected}: {refused:?}");
    }

    let named = warnings(api, ai(&provider, requiring(json!({ "models": ["big", "own/lrage"] })))).await;
    assert!(
        named.contains("only its provider knows whether there is a model `own/lrage`; did you mean `own/large`?"),
        "{named}"
    );
    let named = warnings(api, tools(requiring(json!({ "tools": ["mail_send", "mail_sned"] })))).await;
    assert!(named.contains("only its server knows whether there is a tool `mail_sned`"), "{named}");
    let checked = run(&shell, "check").await;
    assert!(
        checked.code != 0 && checked.out.contains("no tool `mail_sned`\n  did you mean `mail_send`?"),
        "{checked:?}"
    );
    api.apply(&[tools(requiring(json!({ "tools": ["mail_send"] })))]).await;
    done(&shell, "check").await;
    expect(api, Type::SelectorUnmatched, &[]).await;

    // A name disappears at the server, and another one by a change.
    servers[2].state().tools.retain(|tool| tool["name"] != "send");
    assert_ne!(run(&shell, "check").await.code, 0);
    let warned = done(&shell, "delete model big --service ai").await;
    assert!(warned.contains("the Service has no model `big`"), "{warned}");
    let events = expect(api, Type::SelectorUnmatched, &["names something that doesn't exist"; 2]).await;
    assert!(events.iter().any(|event| event.detail.contains("no tool `mail_send`")), "{events:?}");

    api.apply(&[ai(&provider, json!({})), tools(json!({}))]).await;
    expect(api, Type::SelectorUnmatched, &[]).await;
    let policy = resource("Policy", "careful", requiring(json!({ "models": ["bgi"] })));
    assert!(warnings(api, policy).await.contains("no Service has the model `bgi`; did you mean `big`?"));
}

#[tokio::test]
async fn stored_cel_keeps_its_meaning_and_its_traps_are_named() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let Some(shell) = shell(&cluster).await else { return };
    let provider = provider().await;
    let servers = servers().await;
    let ann = person(api, "ann", &[]).await;

    let when = |text: &str| json!({ "require": [{ "when": text, "approval": {} }] });
    let tools = |more: Value| with(mcp::service(&[servers[2].config()], json!({})), json!({ "spec": more }));
    let denying = |text: &str| json!({ "authorization": inline(&[rule("DENY", text)]) });
    let missed = "it doesn't bind the model `big` when that is reached as `own/large`; use `models: [big]`";
    for (document, expected) in [
        (ai(&provider, when("ctx.request.llm.model in ['big', 'own/large']")), ""),
        (ai(&provider, denying("ctx.request.llm.model != 'big'")), ""),
        (ai(&provider, denying("ctx.request.llm.model == 'big'")), "use `select: {models: [big]}`"),
        (ai(&provider, when("ctx.request.llm.model == 'bgi'")), "no model `bgi`; did you mean `big`?"),
        (ai(&provider, when("ctx.request.llm.model == 'large'")), "no caller asks for a model by the name `large`"),
        (ai(&provider, when("ctx.request.llm.model == 'big'")), missed),
        (tools(when("ctx.request.mcp.tool == 'send'")), ""),
        (tools(when("ctx.request.mcp.tool == 'mail_send'")), "use `tools: [mail_send]`"),
    ] {
        let warned = warnings(api, document).await;
        assert!(warned.contains(expected) && warned.is_empty() == expected.is_empty(), "{expected}: {warned}");
    }
    assert_eq!(cluster.call(&chat("big").call(&ann)).await.code(), "APPROVAL_REQUIRED");
    assert_eq!(cluster.call(&chat("own/large").call(&ann)).await.status, 200);

    // Marks as they were written before there were requirements.
    let marking = with(rule("ALLOW", "ctx.request.mcp.server == 'mail'"), json!({ "mark": "private" }));
    api.apply(&[resource("Policy", "marking", json!({ "rules": [marking] }))]).await;
    for edition in ["1", "2"] {
        done(&shell, &format!("set clusterconfig spec.edition={edition}")).await;
        for command in ["check", "check edition"] {
            let out = run(&shell, command).await.ok();
            for expected in [
                "use `models: [big]`",
                "use `tools: [mail_send]`",
                "policy/marking: spec.rules[0]: an ALLOW rule with `mark`",
            ] {
                assert!(out.contains(expected), "{command} lacks {expected}: {out}");
            }
        }
    }
}

#[tokio::test]
async fn flags_and_forms_write_requirements_guards_and_limits() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let Some(shell) = shell(&cluster).await else { return };
    let provider = provider().await;
    let ann = person(api, "ann", &[]).await;
    api.apply(&[ai(&provider, json!({})), resource("Group", "leads", json!({}))]).await;
    let code =
        async |model: &str, text: &str| cluster.call(&chat(model).saying(text).call(&ann)).await.code().to_owned();

    done(&shell, "create requirement ask --service ai --model big --approver leads").await;
    assert_eq!([code("own/large", "Hi").await, code("fast", "Hi").await], ["APPROVAL_REQUIRED", ""]);
    let described = run(&shell, "describe service ai").await.ok();
    assert!(described.contains("ask") && described.contains("big"), "{described}");
    done(&shell, "set requirement ask --service ai --model fast").await;
    assert_eq!([code("big", "Hi").await, code("own/small", "Hi").await], ["", "APPROVAL_REQUIRED"]);
    done(&shell, "delete requirement ask --service ai").await;

    done(&shell, "create guard cards --service ai --model big --block credit-card").await;
    let card = "4111 1111 1111 1111";
    assert_eq!([code("own/large", card).await, code("fast", card).await], ["GUARD_DENIED", ""]);
    done(&shell, "create ratelimit slow --service ai --model fast --rate 1/hour").await;
    assert_eq!(
        [code("fast", "Hi").await, code("own/small", "Hi").await, code("big", "Hi").await],
        ["", "RATE_LIMITED", ""]
    );
    assert_ne!(run(&shell, "delete guard slow --service ai").await.code, 0);
    done(&shell, "delete ratelimit slow --service ai").await;

    let root = open(api, &[cluster.https], &cluster.node.ca_file).await;
    assert!(visit(&root, "/services?name=ai").await.text().contains("Refuse: credit-card; Models: big"));
    send(&root, "/require?name=ai", &[("add", "approval"), ("model", "bgi")], 400).await;
    send(&root, "/guard?service=ai", &[("name", "mail"), ("block", "email"), ("model", "fast")], 200).await;
    assert_eq!(code("own/small", "ann@example.com").await, "GUARD_DENIED");
    send(&root, "/rate-limit?service=ai", &[("name", "slow"), ("rate", "1/day"), ("model", "fast")], 200).await;
    assert_eq!([code("fast", "Hi").await, code("own/small", "Hi").await], ["", "RATE_LIMITED"]);
    send(&root, "/require?name=ai", &[("add", "approval"), ("model", "big")], 200).await;
    assert_eq!(code("own/large", "Hi").await, "APPROVAL_REQUIRED");
}

#[tokio::test]
async fn a_team_pays_for_every_name_of_a_shared_model_and_reaches_only_its_shared_paths() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let provider = provider().await;
    let ann = person(api, "ann", &[]).await;
    let shares =
        json!([{ "name": "ai", "models": ["big"] }, { "name": "web", "paths": ["/reports"], "methods": ["GET"] }]);
    api.apply(&[
        ai(&provider, json!({})),
        resource("Service", "web", json!({ "upstream": provider.url(), "allow": {} })),
        resource("Group", "red-leads", json!({})),
        team("red", json!({ "members": { "users": ["ann"] }, "sharedServices": shares })),
        resource(
            "Budget",
            "red",
            json!({ "for": { "team": "red" }, "every": "MONTH", "total": "0.01", "isCeiling": true }),
        ),
    ])
    .await;

    for (model, expected) in [("big", "BUDGET_EXCEEDED"), ("own/large", "BUDGET_EXCEEDED"), ("fast", "")] {
        assert_eq!(cluster.call(&chat(model).max(1).call(&ann)).await.code(), expected, "{model}");
    }
    for (call, expected) in [
        (get("web", "/reports/1"), 200),
        (get("web", "/REPORTS/1"), 403),
        (get("web", "/reports/../admin"), 403),
        (get("web", "/reports/1").header("X-HTTP-Method-Override", "DELETE"), 403),
        (Call::new("DELETE", "web", "/reports/1"), 403),
    ] {
        assert_eq!(cluster.call(&call.token(&ann)).await.status, expected);
    }
}

#[tokio::test]
async fn operations_hosts_and_a_whole_servers_resources_are_selected() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let upstream = Upstream::ok().await;
    let servers = servers().await;
    let ann = person(api, "ann", &[]).await;

    let operation = |id| json!({ "get": { "operationId": id, "responses": { "200": { "description": "" } } } });
    let paths = json!({ "/refunds": operation("listRefunds"), "/orders": operation("listOrders") });
    let document = json!({ "openapi": "3.0.0", "info": { "title": "", "version": "1" }, "paths": paths });
    let base = |selector| json!({ "upstream": upstream.url(), "allow": { "users": ["ann"] }, "require": [with(selector, json!({ "approval": {} }))] });
    let orders = |id| {
        let openapi = json!({ "config": { "http": { "openapi": { "fromConfig": "orders" } } } });
        resource("Service", "orders", with(base(json!({ "operations": [id] })), openapi))
    };
    let marking = json!({ "spec": { "require": [{ "tools": ["crm_*"], "mark": "private" }] } });
    api.apply(&[
        with(resource("Config", "orders", json!({})), json!({ "data": { "value": document.to_string() } })),
        orders("listRef*"),
        resource("Service", "files", base(json!({ "paths": ["/a/secret"] }))),
        resource(
            "Service",
            "out",
            with(base(json!({ "hosts": ["b.test"] })), json!({ "egress": ["a.test", "b.test"] })),
        ),
        with(mcp::service(&[servers[0].config(), servers[1].config()], json!({})), marking),
    ])
    .await;
    let refused = violations(&api.try_apply(&text(&[orders("listRefund")])).await.unwrap_err());
    assert!(refused[0].1.contains("did you mean `listRefunds`?"), "{refused:?}");

    let at = |host| get("out", "/").header("X-Octelium-Egress", host);
    for (call, expected) in [
        (get("orders", "/orders"), ""),
        (Call::new("COPY", "files", "/a").header("Destination", "/b"), "DENIED"),
        (Call::new("COPY", "files", "/c").header("Destination", "/b"), ""),
        (get("orders", "/refunds"), "APPROVAL_REQUIRED"),
        (at("a.test"), ""),
        (at("B.test"), "APPROVAL_REQUIRED"),
    ] {
        assert_eq!(cluster.call(&call.token(&ann)).await.code(), expected);
    }

    let task = api.task(&ann, json!({})).await;
    let client = Client::connect(cluster.http, MODERN, Some(&task.token)).await;
    for (server, expected) in [(&servers[0], ""), (&servers[1], "private")] {
        client.names("tools").await;
        assert_eq!(client.ask("resources/read", json!({ "uri": server.uri() })).await.code(), "");
        assert_eq!(api.marks_of(&task.id).await, expected);
    }
}

#[tokio::test]
async fn a_plugins_model_and_a_fallback_meet_their_own_duties() {
    let cluster = Cluster::start().await;
    let provider = provider().await;
    let ann = person(&cluster.api, "ann", &[]).await;
    let selecting = |model| json!({ "select": { "models": [model] } });
    let plugins = json!([{ "name": "upgrade", "condition": selecting("fast"), "model": { "value": "big" } }]);
    let require = json!([{ "models": ["big"], "approval": {} }]);
    cluster
        .api
        .apply(&[ai(&provider, json!({ "config": { "llm": { "plugins": plugins } }, "require": require }))])
        .await;

    let refused = cluster.call(&chat("fast").call(&ann)).await;
    assert!(
        refused.code() == "PROMPT_DENIED" && refused.text().contains("`own/large`, which needs an approval"),
        "{}",
        refused.text()
    );
    assert_eq!(cluster.call(&chat("own/small").call(&ann)).await.header("x-octelium-model"), Some("own/small"));

    // A limit of tokens for the fallback neither counts nor stops what the first target serves.
    let targets = json!([{ "config": "own", "model": "small" }, { "config": "own", "model": "large" }]);
    let limit =
        json!({ "name": "few", "condition": selecting("own/large"), "tokenRateLimit": { "limit": 1, "window": "1h" } });
    let llm = json!({ "plugins": [limit], "models": [{ "name": "fast", "targets": targets }] });
    cluster.api.apply(&[ai(&provider, json!({ "config": { "llm": llm } }))]).await;
    for (model, expected) in [("fast", ""), ("fast", ""), ("own/large", "BUDGET_EXCEEDED")] {
        assert_eq!(cluster.call(&chat(model).max(5).call(&ann)).await.code(), expected, "{model}");
    }
}
