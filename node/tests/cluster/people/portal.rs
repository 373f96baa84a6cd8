//! The portal gets a developer started: each person sees their own models, tools and budgets, and tries them under their own rules.

use serde_json::{Value, json};
use url::form_urlencoded;

use crate::{
    fixtures::people::support::{
        PORTAL, WIKI, application,
        browser::{Browser, Page},
        manifests, person,
        provider::Provider,
    },
    support::{
        api::deletion,
        http::Connection,
        llm::{Gateway, budget, model, with},
        manifest::{inline, only, resource, rule, secret},
        mcp::{self, LEGACY, MODERN, server::Server},
        provider::{TEXT, Vendor},
        until,
    },
};

const MARKUP: &str = "<img src=x onerror=alert(1)>";

/// Alice and Bob, both in the Group `staff`.
async fn start() -> (Gateway, Browser, Browser) {
    let (gateway, provider, upstream) = (Gateway::start().await, Provider::start().await, application().await);
    let keys = json!({ "authentication": { "personalKeyDuration": { "days": 30 } } });
    let settings = json!({ "kind": "ClusterConfig", "spec": keys });
    gateway.apply(&[manifests(&provider, &upstream), vec![settings]].concat()).await;
    let log_in = async |name: &str| {
        let node = gateway.nodes[0].process();
        let browser = Browser::new(&[node.https], &node.ca_file());
        provider.script().person = person(name);
        assert_eq!(browser.log_in(PORTAL).await.status, 200);
        browser
    };
    let (alice, bob) = (log_in("alice").await, log_in("bob").await);
    (gateway, alice, bob)
}

async fn open(browser: &Browser, path: &str) -> Page {
    browser.open(&format!("{PORTAL}{path}")).await
}

/// The texts between each `start` and the next tag.
fn after(page: &Page, start: &str) -> Vec<String> {
    page.text().split(start).skip(1).map(|rest| rest.split('<').next().unwrap().to_owned()).collect()
}

fn listed(page: &Page) -> Vec<String> {
    after(page, r#"<code class="listed">"#)
}

async fn form(browser: &Browser, fields: &[(&str, &str)]) -> String {
    let token = open(browser, "/sessions").await.form("/logout").1;
    form_urlencoded::Serializer::new(String::new()).extend_pairs(token).extend_pairs(fields).finish()
}

/// What the playground's script would show: the text, and the last line.
async fn play(browser: &Browser, fields: &[(&str, &str)]) -> (String, Value) {
    let page = browser.post(PORTAL, &format!("{PORTAL}/playground"), &form(browser, fields).await).await;
    assert_eq!((page.status, page.header("content-type")), (200, Some("application/x-ndjson")), "{page:?}");
    let mut headers = page.headers.iter().filter(|(name, _)| name != "x-octelium-request-id");
    assert!(headers.all(|(name, _)| !name.starts_with("x-octelium-") && name != "set-cookie"), "{page:?}");
    let text = page.text();
    let lines: Vec<Value> =
        text.lines().filter(|line| !line.is_empty()).map(|line| serde_json::from_str(line).unwrap()).collect();
    (lines.iter().filter_map(|line| line["text"].as_str()).collect(), lines.last().unwrap()["end"].clone())
}

async fn chat(browser: &Browser, service: &str, model: &str) -> (String, Value) {
    let turns = [("turn", "Hi"), ("turn", "Yes?"), ("turn", "Go on")];
    play(browser, &[&[("service", service), ("model", model), ("system", "Be brief")], &turns[..]].concat()).await
}

async fn record(gateway: &Gateway, end: &Value) -> Value {
    let id = end["id"].as_str().unwrap();
    until("the record", async || gateway.nodes[0].records(id).into_iter().find(|it| it["metadata"]["id"] == id)).await
}

#[tokio::test]
async fn each_person_lists_and_chats_with_their_own_models() {
    let (gateway, alice, bob) = start().await;
    let mut models: Vec<_> = (0..30).map(|number| model(&format!("many-{number:02}"), &["oai/gpt-ok"])).collect();
    models.extend(["ok", "s400", "late-error", "stalled"].map(|name| model(name, &[&format!("oai/gpt-{name}")])));
    models.push(json!({ "name": "best", "targets": [{ "config": "ant", "model": "claude-sonnet-5", "baseModel": "claude-sonnet-5" }] }));
    let not_bob = rule("DENY", r#"ctx.user.metadata.name == "bob" && ctx.request.llm.model == "best""#);
    let mut all = vec![with(
        gateway.service("ai", json!({ "models": models })),
        json!({ "spec": only(&[rule("ALLOW", "true"), not_bob]) }),
    )];
    let others = [("ANTHROPIC", "ant/claude-ok"), ("GEMINI", "gem/gemini-ok"), ("BEDROCK", "aws/anthropic.ok")];
    let only_in = |(protocol, target): (&str, &str)| {
        gateway.service(&protocol.to_lowercase(), json!({ "protocol": protocol, "models": [model("ok", &[target])] }))
    };
    all.extend(others.map(only_in));
    all.push(with(gateway.service("private", json!({})), json!({ "spec": { "isPublic": false } })));
    all.push(with(gateway.service("strong", json!({})), json!({ "spec": { "authentication": { "minAAL": "AAL2" } } })));
    gateway.apply(&all).await;

    let home = open(&alice, "/").await;
    let urls = after(&home, r#"<code class="whole">"#);
    assert_eq!(urls[..2], ["https://ai.octelium.test/v1", "https://anthropic.octelium.test"]);
    let page = open(&alice, "/services/ai").await;
    assert_eq!((listed(&page).len(), page.element("range")), (25, "1 to 25 of 35".to_owned()), "{page:?}");
    assert_eq!(listed(&alice.click(&page, "Next").await).len(), 10);
    assert!(open(&alice, "/services/ai?q=MANY+07").await.text().contains("<td>$1.00</td><td>$10.00</td>"));
    assert_eq!(listed(&open(&alice, "/services/ai?q=best").await), ["best"]);
    let of_bob = open(&bob, "/services/ai?model=best").await;
    assert!(of_bob.element("range").ends_with("of 34") && !of_bob.element("curl").contains("best"), "{of_bob:?}");
    assert!(!open(&bob, "/playground?service=ai").await.text().contains("best"));
    assert!(alice.click(&page, "Make a key").await.text().contains(r#"value="ai.default" checked"#));

    let (text, end) = chat(&alice, "ai", "ok").await;
    assert_eq!(
        (&*text, &end["input"], &end["output"], &end["cost"]),
        (TEXT, &json!(100), &json!(50), &json!("0.0006"))
    );
    let seen = gateway.openai.last();
    assert!(seen.header("cookie").is_none() && seen.header("origin").is_none(), "{:?}", seen.headers);
    let roles: Vec<_> =
        gateway.openai.last_json()["messages"].as_array().unwrap().iter().map(|it| it["role"].clone()).collect();
    assert_eq!(roles, ["system", "user", "assistant", "user"]);
    let common = &record(&gateway, &end).await["entry"]["common"];
    assert_eq!((&common["userRef"]["name"], &common["serviceRef"]["name"]), (&json!("alice"), &json!("ai.default")));
    assert_eq!(chat(&alice, "ai", "best").await.0, TEXT);
    let (text, end) = chat(&bob, "ai", "best").await;
    assert_eq!((&*text, &end["code"], gateway.anthropic.calls()), ("", &json!("DENIED"), 1));
    assert!(chat(&alice, "ai", "s400").await.1["error"].as_str().unwrap().contains("The mock failed."));
    let (text, end) = chat(&alice, "ai", "late-error").await;
    assert!(text.starts_with("Hello") && end["error"].is_string(), "{text} {end}");
    assert_eq!(chat(&alice, "strong", "gpt-ok").await.1["code"], "STEP_UP_REQUIRED");
    assert!(open(&alice, "/services/strong").await.link("Log in again").as_str().contains("service=strong."));

    for (protocol, _) in others {
        let service = protocol.to_lowercase();
        let (text, end) = chat(&alice, &service, "ok").await;
        assert_eq!((&*text, &end["output"]), (TEXT, &json!(50)), "{protocol}: {end}");
        let page = open(&alice, &format!("/services/{service}")).await;
        assert!(listed(&page) == ["ok"] && !page.text().contains("OpenAI"), "{page:?}");
        assert_eq!(page.text().contains("Claude Code"), protocol == "ANTHROPIC");
    }
    // A model's name can't lead to another path.
    assert_eq!(chat(&alice, "gemini", "../../v1/files?").await.1["code"], "PATH_INVALID");

    let (url, calls) = (format!("{PORTAL}/playground"), gateway.openai.calls());
    let fields = |service, model| [("service", service), ("model", model), ("turn", "Hi")];
    let good = form(&alice, &fields("ai", "ok")).await;
    for (origin, body, status) in [
        (WIKI, good.clone(), 403),
        (PORTAL, form(&bob, &fields("ai", "ok")).await, 403),
        (PORTAL, form(&alice, &fields("private", "gpt-ok")).await, 404),
        (PORTAL, form(&alice, &fields("wiki", "ok")).await, 400),
        (PORTAL, format!("{good}&turn=Hello"), 400),
    ] {
        assert_eq!(alice.post(origin, &url, &body).await.status, status, "{body}");
    }
    assert_eq!((open(&alice, "/services/private").await.status, gateway.openai.calls()), (404, calls));
    let policy = open(&alice, "/playground").await.header("content-security-policy").unwrap().to_owned();
    assert!(policy.contains("img-src https://octelium.test/assets/ data:;") && policy.ends_with("connect-src 'self'"));

    // The first words arrive while the model still writes, and closing the page ends the call.
    let (node, body) = (gateway.nodes[0].process(), form(&alice, &fields("ai", "stalled")).await);
    let cookies: Vec<_> = alice.cookies(PORTAL).iter().map(|(name, value)| format!("{name}={value}")).collect();
    let mut connection = Connection::tls_as(node.https, "octelium.test", &node.ca_file()).await;
    let head = format!("Host: octelium.test\r\nOrigin: {PORTAL}\r\nCookie: {}", cookies.join("; "));
    connection
        .send(format!("POST /playground HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
        .await;
    while !connection.received().contains("Hello") {
        assert!(connection.more().await > 0, "{}", connection.received());
    }
    drop(connection);
    gateway.openai.cancelled(1).await;
}

#[tokio::test]
async fn each_person_lists_and_calls_their_own_tools() {
    let (gateway, alice, bob) = start().await;
    let server = Server::start("files", MODERN).await;
    let properties = json!({ "region": { "type": "string", "default": "eu", "x-mcp-header": "Region" }, "n": { "type": "integer" } });
    let schema = json!({ "type": "object", "required": ["region"], "properties": properties });
    server.state().tools.push(json!({ "name": "mirror", "description": MARKUP, "inputSchema": schema }));
    let approved = with(rule("ALLOW", r#"ctx.request.mcp.tool == "add""#), json!({ "approval": { "group": "red" } }));
    let rules = [
        rule("ALLOW", r#"ctx.request.mcp.tool != "add""#),
        approved,
        rule("DENY", r#"ctx.user.metadata.name == "bob" && ctx.request.mcp.tool == "mirror""#),
    ];
    let tools = with(mcp::service(&[server.config()], json!({})), json!({ "spec": only(&rules) }));
    let old = mcp::service(&[server.config()], json!({ "endpoint": "/old", "protocol": { "versions": [LEGACY] } }));
    gateway.apply(&[tools, with(old, json!({ "metadata": { "name": "old" } }))]).await;

    let urls = after(&open(&alice, "/").await, r#"<code class="whole">"#);
    assert_eq!(urls, ["https://old.octelium.test/old", "https://tools.octelium.test/mcp"]);
    assert!(!listed(&open(&bob, "/services/tools").await).contains(&"files_mirror".to_owned()));
    let page = open(&alice, "/services/tools?q=mirror").await;
    let bench = alice.click(&page, "Try it in").await;
    assert!(listed(&page) == ["files_mirror"] && bench.text().contains("files_whoami"), "{page:?}{bench:?}");
    let bench = open(&alice, "/playground?service=tools&tool=files_mirror").await;
    assert!([&page, &bench].iter().all(|page| page.text().contains("&#60;img") && !page.text().contains(MARKUP)));
    let arguments = bench.element("arguments");
    assert_eq!(serde_json::from_str::<Value>(&arguments).unwrap(), json!({ "region": "eu" }));

    let hidden = bench
        .text()
        .split_once(r#"name="schema" value=""#)
        .unwrap()
        .1
        .split('"')
        .next()
        .unwrap()
        .replace("&#34;", "\"");
    let call = |service, tool| [("service", service), ("tool", tool), ("arguments", &*arguments), ("schema", &*hidden)];
    for service in ["tools", "old"] {
        let (text, end) = play(&alice, &call(service, "files_mirror")).await;
        assert_eq!((&*text, &end["error"]), (r#"{"region":"eu"}"#, &Value::Null), "{service}");
        assert_eq!(record(&gateway, &end).await["entry"]["common"]["userRef"]["name"], "alice");
    }
    assert_eq!(server.last("tools/call").0.header("cookie"), None);
    assert_eq!(play(&bob, &call("tools", "files_mirror")).await.1["code"], "DENIED");
    let (_, end) = play(&alice, &call("tools", "files_add")).await;
    assert_eq!((&end["code"], server.count("tools/call")), (&json!("APPROVAL_REQUIRED"), 2), "{end}");
    assert!(end["link"].as_str().unwrap().starts_with("https://octelium.test/approvals/"), "{end}");
    assert_eq!(play(&alice, &call("tools", "files_fail")).await.1["error"], "The tool reports an error.");
    server.assert_no_violations();
}

#[tokio::test]
async fn a_person_sees_every_budget_that_applies_and_which_one_refuses() {
    let (gateway, alice, bob) = start().await;
    let monthly =
        |name: &str, more: Value| resource("Budget", name, with(json!({ "every": "MONTH", "total": 9 }), more));
    let upstreams = [gateway.openai.url().replace("http://", "")];
    let team = json!({ "team": { "owners": { "groups": ["red"] }, "upstreams": upstreams } });
    let config = json!({ "name": "own", "upstream": { "url": gateway.openai.url() }, "llm": { "auth": { "bearer": { "fromSecret": "key.lab" } } } });
    let of_team = json!({
        "mode": "LLM", "isPublic": true, "authorization": inline(&[rule("ALLOW", r#"ctx.user.metadata.name == "alice""#)]),
        "config": { "llm": { "models": [model("gpt-ok", &["own"])] } }, "dynamicConfig": { "configs": [config] },
    });
    gateway.apply(&[resource("Namespace", "lab", team)]).await;
    let key = secret("key.lab", &Vendor::OpenAi.key());
    let tokens = budget("tokens", json!({ "limit": 5000, "key": { "eval": null, "perUser": true } }));
    gateway
        .apply(&[
            key,
            resource("Service", "models.lab", of_team),
            gateway.service("ai", json!({ "plugins": [tokens] })),
            monthly("of-team", json!({ "for": { "team": "lab" }, "total": "0.0006" })),
            monthly("of-alice", json!({ "for": { "user": "alice" }, "models": ["claude-*"] })),
            monthly("of-staff", json!({ "for": { "group": "staff" }, "perUser": 2 })),
            monthly("of-interns", json!({ "for": { "group": "interns" } })),
            monthly("of-service", json!({ "every": "DAY", "services": ["ai"] })),
            monthly("trial", json!({ "isShadow": true })),
        ])
        .await;
    alice.submit(&open(&alice, "/keys").await, "/keys", &[("label", "Laptop"), ("service", "ai.default")]).await;
    let name = open(&alice, "/keys")
        .await
        .text()
        .split(r#"name="name" value=""#)
        .nth(1)
        .unwrap()
        .split('"')
        .next()
        .unwrap()
        .to_owned();
    gateway.apply(&[monthly("of-key", json!({ "for": { "key": name } }))]).await;

    let budgets = |page: &Page| -> Vec<_> {
        let sharers = after(page, r#"<span class="badge">"#);
        after(page, "<div><strong>").iter().zip(sharers).map(|(name, sharers)| format!("{name}: {sharers}")).collect()
    };
    let shared = ["of-staff: yours", "tokens: yours", "of-staff: group staff"];
    assert_eq!(budgets(&open(&bob, "/usage").await), [&shared[..], &["of-service: everyone"]].concat());
    let page = open(&alice, "/usage").await;
    let (own, wide) = (["of-key: your key Laptop", "of-alice: yours"], ["of-team: team lab", "of-service: everyone"]);
    assert_eq!(budgets(&page), [&own[..], &shared, &wide].concat());
    for text in ["5,000 left of 5,000 tokens", "$2.00 left of $2.00", "Daily, renews in ", "only for claude-*"] {
        assert!(page.text().contains(text) && !page.text().contains("refusing"), "{text}: {page:?}");
    }

    assert_eq!(chat(&alice, "models.lab", "gpt-ok").await.0, TEXT);
    let (_, end) = chat(&alice, "models.lab", "gpt-ok").await;
    assert!(end["code"] == "BUDGET_EXCEEDED" && end["error"].as_str().unwrap().contains("`of-team`"), "{end}");
    let refusing = async || Some(open(&alice, "/usage").await).filter(|page| page.text().contains("refusing"));
    let page = until("the refusing budget", refusing).await;
    assert_eq!(budgets(&page)[0], "of-team: team lab");
    let effects = after(&page, r#"<span class="effect">"#);
    assert!(effects.len() == 1 && effects[0].starts_with("Used up: requests get 429 until it renews at "), "{page:?}");
}

#[tokio::test]
async fn a_member_sees_what_her_team_pays_and_her_namesake_sees_none_of_it() {
    let (gateway, provider, upstream) =
        (Gateway::serving(json!({})).await, Provider::start().await, application().await);
    let team = json!({ "owners": { "groups": ["red"] }, "members": { "groups": ["staff"] }, "sharedServices": [{ "name": "ai" }] });
    let more = vec![
        resource("Namespace", "lab", json!({ "team": team })),
        resource("Budget", "lab", json!({ "for": { "team": "lab" }, "every": "DAY", "total": 9, "perUser": 2 })),
        resource("Budget", "company", json!({ "every": "DAY", "total": 777 })),
    ];
    let documents = [manifests(&provider, &upstream), more].concat();
    provider.script().person = person("alice");
    for _ in 0..2 {
        gateway.apply(&documents).await;
        let node = gateway.nodes[0].process();
        let alice = Browser::new(&[node.https], &node.ca_file());
        assert_eq!(alice.log_in(PORTAL).await.status, 200);
        let page = open(&alice, "/usage").await;
        assert!(page.text().contains("$2.00 left of $2.00") && page.text().contains("team lab"), "{page:?}");
        assert!(!page.text().contains("gpt-ok") && !page.text().contains("$777"), "{page:?}");
        assert_eq!(chat(&alice, "ai.default", "gpt-ok").await.0, TEXT);
        until("the usage", async || open(&alice, "/usage").await.text().contains("paid by team lab").then_some(()))
            .await;
        gateway.api.core().delete_user(deletion("alice")).await.unwrap();
    }
}

#[tokio::test]
async fn the_pages_of_a_key_show_nothing_of_anothers_and_close_with_the_own_views() {
    let (gateway, alice, bob) = start().await;
    gateway.apply(&[gateway.service("ai", json!({ "models": [model("ok", &["oai/gpt-ok"])] }))]).await;
    let made = alice.submit(&open(&alice, "/").await, "/keys", &[]).await;
    assert!(made.element("shell").starts_with(&format!("export GW_KEY={}\n", made.element("token"))), "{made:?}");

    let name = made.text().split("/usage?key=").nth(1).unwrap().split('"').next().unwrap().to_owned();
    for path in ["/usage", "/calls"] {
        assert!(open(&alice, &format!("{path}?key={name}")).await.text().contains("First key"), "{path}");
        assert!(!open(&bob, &format!("{path}?key={name}")).await.text().contains("First key"), "{path}");
        let page = open(&alice, &format!("{path}?key=Call+0800")).await;
        assert!(page.status == 200 && !page.text().contains("Call 0800"), "{page:?}");
    }

    let off = json!({ "kind": "ClusterConfig", "spec": { "authorization": { "disableOwnViews": true } } });
    gateway.apply(&[off]).await;
    for (browser, path) in [(&alice, "/"), (&alice, "/keys"), (&bob, "/"), (&bob, "/services/ai")] {
        let page = open(browser, path).await;
        assert!(page.status == 200 && !["\"/usage", "\"/calls"].iter().any(|it| page.text().contains(it)), "{page:?}");
    }
}
