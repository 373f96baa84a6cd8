//! The console's forms for the first week: Groups, teams, access, providers, MCP servers and single sign-on.

use octelium_api::{Object, manifest};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        console::support::{CONSOLE, open, visit},
        people::support::{
            PORTAL,
            browser::{Browser, Page},
            person,
            provider::{self as issuer, AUTHORITY},
        },
        teams::Teams,
    },
    support::{
        api::{Api, by_name},
        cluster::Cluster,
        http::{get, post},
        manifest::resource,
        mcp::{Client, MODERN, server::Server},
        provider::{Provider, Vendor},
    },
};

async fn browser(cluster: &Cluster, api: &Api) -> Browser {
    open(api, &[cluster.https], &cluster.node.ca_file).await
}

async fn submit(browser: &Browser, form: &Page, fields: &[(&str, &str)]) -> Page {
    browser.submit(form, form.url.path(), fields).await
}

async fn send(browser: &Browser, path: &str, fields: &[(&str, &str)]) -> Page {
    let page = submit(browser, &visit(browser, path).await, fields).await;
    assert!(page.status == 200 && page.text().contains("What was applied"), "{page:?}");
    page
}

/// Returns the error at the field `at`.
async fn mistake(browser: &Browser, path: &str, fields: &[(&str, &str)], at: &str) -> String {
    let page = submit(browser, &visit(browser, path).await, fields).await;
    assert!(page.status == 400 && page.text().contains(&format!("id=\"e-{at}\"")), "{page:?}");
    page.element(&format!("e-{at}"))
}

fn spec(response: Result<tonic::Response<impl Into<Object>>, tonic::Status>) -> Value {
    manifest::to_json(&response.unwrap().into_inner().into())["spec"].take()
}

#[tokio::test]
async fn groups_teams_and_lists_decide_who_may_call_an_api() {
    let teams = Teams::start().await;
    let (cluster, api) = (&teams.cluster, &teams.cluster.api);
    let root = browser(cluster, api).await;
    // Those of ann, vic and bea.
    let statuses = async |path: &str| {
        let mut all = Vec::new();
        for token in &teams.tokens {
            all.push(cluster.call(&get("orders", path).token(token)).await.status);
        }
        all
    };
    mistake(&root, "/new-group", &[("name", "staff"), ("add", "ann, nobody")], "add").await;
    send(&root, "/new-group", &[("name", "staff"), ("add", "ann, vic")]).await;
    let url = teams.payments.url() + "/api/v2";
    send(&root, "/publish", &[("name", "orders"), ("url", &url), ("access", "group/staff")]).await;
    let mut orders = json!({ "upstream": url, "allow": { "groups": ["staff"], "users": ["root"] } });
    assert_eq!(spec(api.core().get_service(by_name("orders")).await), orders);
    assert_eq!(statuses("/7").await, [200, 200, 403]);
    assert_eq!(teams.payments.seen()[0].target, "/api/v2/7");
    assert!(visit(&root, "/services?q=orders").await.text().contains("Behind log-in"));

    let group = root.click(&visit(&root, "/people?tab=groups").await, "staff").await;
    let form = root.click(&group, "Change members").await;
    for _ in 0..2 {
        assert_eq!(submit(&root, &form, &[("add", "bea"), ("remove", "vic")]).await.status, 200);
    }
    send(&root, "/person-groups?name=ann", &[("groups", "payments-leads")]).await;
    assert_eq!(statuses("/").await, [403, 403, 200]);
    assert_eq!(spec(api.core().get_user(by_name("bea")).await)["groups"], json!(["search-leads", "staff"]));

    mistake(&root, "/new-team", &[("name", "shop"), ("owners", "anne")], "owners").await;
    send(&root, "/new-team", &[("name", "shop"), ("owners", "ann"), ("services", "orders"), ("total", "50")]).await;
    assert_eq!(statuses("/").await, [200, 403, 200]);
    assert_eq!(spec(api.core().get_budget(by_name("shop")).await)["for"], json!({ "team": "shop" }));
    let stale = visit(&root, "/team-roles?name=shop").await;
    send(&root, "/team-roles?name=shop", &[("owners-user-ann", "viewers"), ("users", "vic")]).await;
    assert_eq!(submit(&root, &stale, &[("users", "bea")]).await.status, 409);
    assert_eq!(statuses("/").await, [403, 200, 200]);
    send(&root, "/team-settings?name=shop", &[]).await;

    // What the forms don't show stays.
    let shares = json!([{ "name": "ai", "models": ["small"] }]);
    teams.permit(json!({ "sharedServices": shares, "hostnames": ["pay.example.com"] })).await;
    send(&root, "/team-settings?name=payments", &[("services", "ai"), ("models", "small"), ("people", "yes")]).await;
    send(&root, "/team-roles?name=payments", &[("viewers-group-payments", "none")]).await;
    let team = json!({ "owners": { "groups": ["payments-leads"] }, "sharedServices": shares, "hostnames": ["pay.example.com"], "allowPeople": true });
    assert_eq!(spec(api.core().get_namespace(by_name("payments")).await)["team"], team);

    let deny = json!({ "effect": "DENY", "condition": { "match": "ctx.request.http.path == '/closed'" } });
    orders["authorization"] = json!({ "inlinePolicies": [{ "spec": { "rules": [deny] } }] });
    orders["routes"] = json!([{ "path": "/admin", "upstream": url }]);
    api.apply(&[resource("Service", "orders", orders)]).await;
    assert!(!visit(&root, "/allow?name=orders").await.text().contains("Remove rules"));
    mistake(&root, "/allow?name=orders", &[("groups", "stafff")], "groups").await;
    send(&root, "/allow?name=orders", &[("everyone", "yes")]).await;
    send(&root, "/allow?name=orders&part=Route+/admin", &[("callers", "listed"), ("users", "ann")]).await;
    assert_eq!(
        [statuses("/").await, statuses("/admin").await, statuses("/closed").await],
        [[200; 3], [200, 403, 403], [403; 3]]
    );
    send(&root, "/allow?name=orders", &[("teams", "shop")]).await;
    assert_eq!(statuses("/").await, [403, 200, 403]);

    let (owner, before) = (browser(cluster, &teams.ann).await, api.versions().await);
    let home = visit(&owner, "").await;
    let offered =
        ["Add an MCP server", "Create a Group", "Create a team", "single sign-on"].map(|it| home.text().contains(it));
    assert_eq!(offered, [true, false, false, false]);
    let body = format!("csrf={}&request=1.x&name=mine&add=ann&users=ann", home.form("/console/close").1[0].1);
    for rest in [
        "new-group",
        "group-members?name=staff",
        "person-groups?name=ann",
        "new-team",
        "team-roles?name=payments",
        "team-settings?name=payments",
        "sign-on",
        "allow?name=orders",
        "mcp?team=search",
    ] {
        let page = owner.post(PORTAL, &format!("{CONSOLE}/{rest}"), &body).await;
        assert!(page.status == 403 && page.text().contains("have access"), "{page:?}");
    }
    assert_eq!(api.versions().await, before);
}

#[tokio::test]
async fn providers_and_mcp_servers_serve_those_who_were_chosen() {
    let (teams, provider) = (Teams::start().await, Provider::start(Vendor::OpenAi).await);
    let (cluster, url, [ann, vic, _]) = (&teams.cluster, provider.url(), &teams.tokens);
    let root = browser(cluster, &cluster.api).await;
    let add = async |more: &[(&str, &str)]| {
        send(&root, "/provider", &[&[("url", &*url), ("key", "key-of-OpenAi")], more].concat()).await.text()
    };
    add(&[("type", "vllm"), ("names", "gpt-oss*"), ("access", "group/payments")]).await;
    add(&[("type", "openai"), ("access", "everyone")]).await;
    assert!(
        add(&[("type", "openai"), ("prefix", "second"), ("access", "team/payments")]).await.contains("already serves")
    );
    provider.behave("ok");
    for (token, model, served) in [
        (ann, "gpt-5", Some("openai/gpt-5")),
        (ann, "gpt-oss", None),
        (vic, "gpt-oss", Some("vllm/gpt-oss")),
        (ann, "second/gpt-5", Some("second/gpt-5")),
        (vic, "second/gpt-5", None),
    ] {
        let chat = json!({ "model": model, "messages": [{ "role": "user", "content": "Hi" }] }).to_string();
        let call = post("ai", "/v1/chat/completions", chat).header("Content-Type", "application/json");
        let answer = cluster.call(&call.token(token)).await;
        assert_eq!(
            (answer.status, answer.header("x-octelium-model")),
            (served.map_or(403, |_| 200), served),
            "{model}"
        );
    }

    let (files, notes) = (Server::start("files", MODERN).await, Server::start("notes", MODERN).await);
    mistake(&root, "/mcp", &[("server", "files"), ("url", "npx files")], "url").await;
    let fields = [
        ("server", "files"),
        ("url", &*files.url()),
        ("key", "dummy-token"),
        ("tools", "echo"),
        ("access", "everyone"),
    ];
    let done = send(&root, "/mcp", &fields).await;
    assert!(done.text().contains("files_echo") && !done.text().contains("dummy-token"), "{done:?}");
    assert_eq!(done.element("product"), "https://tools.octelium.test/mcp");
    assert_eq!(files.last("tools/list").0.header("authorization"), Some("Bearer dummy-token"));
    send(&root, "/mcp", &[("server", "notes"), ("url", &notes.url()), ("tools", "add"), ("access", "group/payments")])
        .await;
    assert_eq!(notes.last("tools/list").0.header("authorization"), None);
    mistake(&root, "/mcp", &[("server", "notes"), ("url", &files.url())], "server").await;
    let tools =
        async |token: &str| Client::connect(cluster.http, MODERN, Some(token)).await.names("tools").await.join(" ");
    assert_eq!([tools(ann).await, tools(vic).await], ["files_echo", "files_echo notes_add"]);
    send(&root, "/allow?name=tools&part=Server+notes", &[("callers", "")]).await;
    assert_eq!(tools(ann).await, "files_echo notes_add");

    let passkeys = json!({ "authenticator": { "enablePasskeyLogin": true } });
    cluster.api.apply(&[json!({ "kind": "ClusterConfig", "spec": passkeys })]).await;
    let personal = [("server", "mail"), ("url", &*notes.url()), ("personal", "yes"), ("key", "dummy-token")];
    mistake(&root, "/mcp", &personal, "personal").await;
    let done = send(&root, "/mcp", &personal[..3]).await;
    assert!(done.text().contains("Not connected") && done.text().contains("userToken"), "{done:?}");
}

#[tokio::test]
async fn single_sign_on_admits_whom_the_form_says_and_keeps_passkeys() {
    let (cluster, company) = (Cluster::start().await, issuer::Provider::start().await);
    let (api, root) = (&cluster.api, browser(&cluster, &cluster.api).await);
    api.apply(&[
        json!({ "kind": "ClusterConfig", "spec": { "authentication": { "personalKeyDuration": { "days": 30 } } } }),
    ])
    .await;
    mistake(&root, "/invite", &[("name", "eve")], "passkeys").await;
    assert!(
        send(&root, "/invite", &[("name", "eve"), ("passkeys", "yes")]).await.text().contains("personalKeyDuration")
    );
    send(&root, "/new-group", &[("name", "admins"), ("rights", "octelium-api-full-access")]).await;

    // These only show their YAML, so no provider is contacted.
    let preview = [("client", "gateway"), ("secret", "dummy"), ("step", "yaml")];
    for path in ["/sign-on?type=google", "/sign-on?type=github"] {
        assert!(
            mistake(&root, path, &[&preview[..], &[("admit", "all")]].concat(), "admit").await.starts_with("Anybody")
        );
    }
    let form = visit(&root, "/sign-on?type=google").await;
    assert_eq!(form.element("f-callback"), "https://octelium.test/callback");
    let shown = submit(&root, &form, &[&preview[..], &[("admitted", "Example.com")]].concat()).await;
    assert!(shown.text().contains("hd == &#34;example.com&#34;"), "{shown:?}");

    let client = [("issuer", &*company.url), ("client", issuer::CLIENT), ("ca", &*AUTHORITY.pem)];
    let fields = [("secret", "mistyped"), ("admitted", "example.com"), ("group", "admins"), ("from", "/it")];
    let done = send(&root, "/sign-on?type=oidc", &[&client[..], &fields].concat()).await;
    assert!(done.text().contains(">Failed<") && !done.text().contains("mistyped"), "{done:?}");
    let done = submit(&root, &root.click(&done, "Replace the secret").await, &[("value", issuer::SECRET)]).await;
    assert!(!done.text().contains(">Failed<"), "{done:?}");
    let is_admitted = async |checked: &Page, claims: Value| {
        company.script().person = claims;
        let trial = root.click(checked, "Try a log-in").await;
        assert!(trial.text().contains("This log-in would"), "{trial:?}");
        trial.text().contains("would succeed")
    };
    for (email, is_verified, expected) in
        [("Al@Example.com", true, true), ("al@example.com", false, false), ("al@notexample.com", true, false)]
    {
        assert_eq!(
            is_admitted(&done, json!({ "sub": "al", "email": email, "email_verified": is_verified })).await,
            expected,
            "{email}"
        );
    }

    let (alice, mut claims) = (Browser::new(&[cluster.https], &cluster.node.ca_file), person("alice"));
    assert!(alice.open(PORTAL).await.text().contains("Log in with a passkey"));
    claims["groups"] = json!(["/it"]);
    company.script().person = claims;
    alice.log_in(PORTAL).await;
    assert!(visit(&alice, "/group?name=admins").await.text().contains("through single sign-on"));
    mistake(&alice, "/sign-on?name=company", &[("admit", "group"), ("admitted", "/others")], "confirm").await;
    let mut wanted = spec(api.core().get_identity_provider(by_name("company")).await);
    wanted["displayName"] = json!("Acme");
    send(&alice, "/sign-on?name=company", &[("label", "Acme")]).await;
    assert_eq!(spec(api.core().get_identity_provider(by_name("company")).await), wanted);

    let done = send(
        &root,
        "/sign-on?type=github",
        &[&client[..], &[("secret", issuer::SECRET), ("admitted", "Acme")]].concat(),
    )
    .await;
    for (organization, expected) in [("acme", true), ("other", false)] {
        assert_eq!(
            is_admitted(&done, json!({ "id": 7, "login": "octo", "orgs": [{ "login": organization }] })).await,
            expected
        );
    }
}
