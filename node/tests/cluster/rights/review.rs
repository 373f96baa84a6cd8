//! The review of access.

mod changes;
mod output;
mod teams;

use octelium_api::{
    control::{AccessHolder, ListAccessRequest, SetLockRequest},
    meta::ObjectReference,
    name::API_SERVICE,
    review,
};
use serde_json::{Value, json};

use crate::{
    fixtures::teams::{key, team},
    support::{
        api::Api,
        cluster::Cluster,
        http::{Call, get},
        llm::with,
        manifest::{at, inline, only, resource, rule, secret, service},
        upstream::Upstream,
    },
};

const NOWHERE: &str = "http://127.0.0.1:9";
const IS_GET: &str = "ctx.request.http.method == 'GET'";
const IN_STAFF: &str = "'staff' in ctx.user.spec.groups";

async fn holders(api: &Api, mut request: ListAccessRequest) -> Vec<AccessHolder> {
    let mut all = Vec::new();
    loop {
        let page = api.control().list_access(request.clone()).await.unwrap().into_inner();
        all.extend(page.holders);
        if page.next_page_token.is_empty() {
            return all;
        }
        request.page_token = page.next_page_token;
    }
}

fn of_service(service: &str) -> ListAccessRequest {
    ListAccessRequest { service: service.to_owned(), ..Default::default() }
}

/// Like `ann, key k: always`, without `root`.
async fn who_can(api: &Api, service: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for holder in holders(api, of_service(service)).await.iter().filter(|holder| holder.name != "root") {
        let through = |text: &str| if text.is_empty() { String::new() } else { format!(", {text}") };
        lines.extend(
            holder.grants.iter().map(|it| format!("{}{}: {}", holder.name, through(&it.through), review::access(it))),
        );
    }
    lines
}

async fn lock(api: &Api, kind: &str, name: &str) {
    let r#ref = Some(ObjectReference { name: name.to_owned(), ..Default::default() });
    api.control().set_lock(SetLockRequest { kind: kind.to_owned(), r#ref, is_locked: true }).await.unwrap();
}

fn allow(condition: &str) -> Value {
    rule("ALLOW", condition)
}

fn ruled(name: &str, rules: &[Value]) -> Value {
    service(name, NOWHERE, only(rules))
}

fn having(rules: &[Value]) -> Value {
    json!({ "authorization": inline(rules) })
}

fn group(name: &str) -> Value {
    resource("Group", name, json!({}))
}

fn user(name: &str, more: Value) -> Value {
    resource("User", name, with(json!({ "type": "HUMAN" }), more))
}

#[tokio::test]
async fn the_answer_is_always_or_a_condition_and_agrees_with_real_requests() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let api = &cluster.api;
    api.apply(&[group("staff"), group("finance")]).await;
    let (ann, bob) = (api.caller_of("ann", json!({ "groups": ["staff"] })).await, api.caller("bob").await);
    let staff = allow(IN_STAFF);
    let if_staff = |more: &str| (only(&[allow(&format!("{IN_STAFF} && {more}"))]), format!("if {IN_STAFF} && {more}"));
    let never = |more: &str| (if_staff(more).0, String::new());
    let beside = |other: Value, access: &str| (only(&[staff.clone(), other]), access.to_owned());
    let gated = |more: Value, access: &str| (with(only(&[allow(IN_STAFF)]), more), access.to_owned());
    let asking = with(allow(&format!("{IN_STAFF} && {IS_GET}")), json!({ "approval": { "group": "finance" } }));
    let ignored = json!([{ "spec": { "rules": [staff], "enforcementRules": [rule("IGNORE", IS_GET)] } }]);
    let module = "package octelium.condition\nmatch if { \"staff\" in input.ctx.user.spec.groups; input.ctx.request.http.method == \"GET\" }";
    let cases = [
        (gated(json!({}), "always"), [true, true]),
        (if_staff(IS_GET), [true, false]),
        (if_staff("now() < timestamp('2001-01-01T00:00:00Z')"), [false, false]),
        (if_staff("ctx.session.status.type == 'CLIENT'"), [false, false]),
        (if_staff("has(ctx.device)"), [false, false]),
        (never("ctx.request.llm.model == 'm' && ctx.request.http.path == '/'"), [false, false]),
        (never("ctx.claims.team == 'a'"), [false, false]),
        (beside(rule("DENY", IS_GET), &format!("if !({IS_GET})")), [false, true]),
        (beside(rule("DENY", "true"), ""), [false, false]),
        (beside(at(1, rule("DENY", IS_GET)), "always"), [true, true]),
        (beside(with(rule("DENY", "true"), json!({ "isShadow": true })), "always"), [true, true]),
        (beside(at(1, asking.clone()), "always"), [true, true]),
        (
            beside(asking, &format!("if approved by somebody else in Group finance when {IN_STAFF} && {IS_GET}")),
            [false, true],
        ),
        (gated(json!({ "authorization": { "inlinePolicies": ignored } }), &format!("if !({IS_GET})")), [false, true]),
        (gated(json!({ "isPublic": false }), "if the Session is of type CLIENT"), [false, false]),
        (
            gated(json!({ "authentication": { "minAAL": "AAL2" } }), "if the log-in meets minAAL and maxAge"),
            [false, false],
        ),
        (gated(json!({ "isDisabled": true }), ""), [false, false]),
        (
            (
                only(&[json!({ "effect": "ALLOW", "condition": { "opa": { "inline": module } } })]),
                format!("if Rego {{ {} }}", module.replace('\n', " ")),
            ),
            [true, false],
        ),
    ];
    let name = |number| format!("case-{number}");
    let all =
        cases.iter().enumerate().map(|(number, ((more, _), _))| service(&name(number), &upstream.url(), more.clone()));
    api.apply(&all.collect::<Vec<_>>()).await;
    for (number, ((more, access), passes)) in cases.iter().enumerate() {
        let expected = Vec::from_iter((!access.is_empty()).then(|| format!("ann: {access}")));
        assert_eq!(who_can(api, &name(number)).await, expected, "{more}");
        for (method, passes) in ["GET", "DELETE"].into_iter().zip(passes) {
            let status = async |token| cluster.call(&Call::new(method, &name(number), "/").token(token)).await.status;
            assert_eq!([status(&ann).await == 200, status(&bob).await == 200], [*passes, false], "{method} {more}");
        }
    }
    let whole = holders(api, ListAccessRequest::default()).await;
    assert_eq!(whole.iter().map(|holder| &*holder.name).collect::<Vec<_>>(), ["ann", "bob", "root"]);
    assert_eq!(holders(api, ListAccessRequest { page_size: 1, ..Default::default() }).await, whole);

    lock(api, "User", "ann").await;
    assert_eq!(who_can(api, "case-0").await, [""; 0]);
    let left = holders(api, ListAccessRequest { user: "ann".to_owned(), ..Default::default() }).await.remove(0);
    assert_eq!((&*left.standing, &left.grants), ("locked", &whole[0].grants));
}

#[tokio::test]
async fn no_way_in_is_left_out() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let api = &cluster.api;
    let document = include_str!("../../it/openapi/orders.yaml");
    let described = json!({ "isPublic": false, "config": { "http": { "openapi": { "fromConfig": "orders" } } } });
    let tools =
        json!({ "mode": "MCP", "isPublic": true, "config": { "mcp": { "servers": [{ "service": "orders" }] } } });
    let closed = json!({ "authorization": null });
    let issuer = json!({
        "oidcIdentityToken": { "issuerURL": "https://127.0.0.1:9", "audience": "gateway" },
        "userRules": [{ "condition": { "match": "ctx.assertionMap.sub == 'ci'" }, "user": "ci" }],
    });
    let by_claim = "ctx.user.metadata.name == 'ci' && ctx.claims.ref == 'main'";
    api.apply(&[
        service("wiki", &upstream.url(), closed.clone()),
        service("orders", NOWHERE, with(closed.clone(), described)),
        service("home", NOWHERE, with(closed, json!({ "isAnonymous": true }))),
        with(
            ruled("docs", &[allow(IS_GET)]),
            json!({ "spec": { "isAnonymous": true, "authorization": { "enableAnonymous": true } } }),
        ),
        with(
            ruled("deploy", &[allow(by_claim)]),
            json!({ "spec": { "authentication": { "bearerProviders": ["jobs"] } } }),
        ),
        json!({ "kind": "Config", "metadata": { "name": "orders" }, "spec": {}, "data": { "value": document } }),
        resource("Service", "tools", tools),
        resource("IdentityProvider", "jobs", issuer),
        user("ci", json!({ "type": "WORKLOAD" })),
    ])
    .await;
    assert_eq!(who_can(api, "home").await, ["(anyone): always"]);
    assert_eq!(who_can(api, "docs").await, [format!("(anyone): if {IS_GET}")]);
    assert_eq!(who_can(api, "deploy").await, [format!("ci: if {by_claim}")]);
    assert_eq!(holders(api, of_service("deploy")).await[0].providers, ["jobs"]);

    let opens = having(&[allow("ctx.service.metadata.name in ['wiki.default', 'orders.default']")]);
    let (bot, job) = (key(api, "bot", opens.clone()).await.unwrap(), api.login("job", opens, &[]).await);
    assert_eq!(who_can(api, "wiki").await, ["bot, key bot: always", "job, Credential job-login: always"]);
    assert_eq!(who_can(api, "orders").await[0], "bot, key bot: if it is called as an MCP tool");
    assert_eq!(cluster.call(&get("wiki", "/").token(&bot)).await.status, 200);
    // A Session keeps the policies that its Credential has lost.
    api.apply(&[resource("Credential", "job-login", json!({ "type": "AUTH_TOKEN", "user": "job" }))]).await;
    lock(api, "Credential", "bot").await;
    let session = api.session_of(&cluster, &job.access).await.metadata.unwrap().name;
    assert_eq!(who_can(api, "wiki").await, [format!("job, Session {session}: always")]);
    assert_eq!(cluster.call(&get("wiki", "/").token(&job.access)).await.status, 200);

    let provider = json!({
        "oidc": { "issuerURL": "https://127.0.0.1:9/sso", "clientID": "gateway", "clientSecret": { "fromSecret": "sso" } },
        "admission": { "matchAny": true },
        "createUsers": true,
        "groupRules": [{ "group": "staff", "from": "staff" }, { "group": "red-leads", "from": "leads" }],
    });
    let (by_address, in_both) =
        ("ctx.user.spec.email.endsWith('@example.com')", format!("{IN_STAFF} && 'red-leads' in ctx.user.spec.groups"));
    api.apply(&[
        secret("sso", "dummy"),
        resource("IdentityProvider", "sso", provider),
        group("staff"),
        group("red-leads"),
        team("red", json!({ "sharedServices": [{ "name": "lunch" }], "upstreams": ["127.0.0.1:9"] })),
        ruled("menu.red", &[allow(IN_STAFF)]),
        ruled("lunch", &[allow(IN_STAFF)]),
        ruled("mail", &[allow(by_address)]),
        ruled("board", &[allow(&in_both)]),
        ruled("vault", &[allow("'keepers' in ctx.user.spec.groups || ctx.user.metadata.name == 'ci'")]),
    ])
    .await;
    assert_eq!(
        who_can(api, "lunch").await,
        [
            "(anyone at sso), Group red-leads: if in \"leads\" at the provider",
            "(anyone at sso), Group staff: if in \"staff\" at the provider"
        ]
    );
    assert_eq!(who_can(api, "menu.red").await, who_can(api, "lunch").await[1..]);
    assert_eq!(who_can(api, "mail").await, [format!("(anyone at sso): if {by_address}")]);
    assert_eq!(who_can(api, "board").await, [format!("(anyone at sso), its Groups: if {in_both}")]);
    assert_eq!(who_can(api, "vault").await, ["ci: always"]);
    assert_eq!(
        who_can(api, API_SERVICE).await,
        ["(anyone at sso), Group red-leads: if in \"leads\" at the provider, and it is about the team's resources"]
    );
}

#[tokio::test]
async fn administrators_are_listed_however_they_have_become_one() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let attached = |policy: &str| json!({ "authorization": { "policies": [policy] } });
    let (of_budgets, of_control) = ("ctx.api.kind == 'Budget'", "ctx.request.grpc.package == 'octelium.control.v1'");
    api.apply(&[
        user("budgets", having(&[allow(of_budgets)])),
        user("control", having(&[allow(of_control)])),
        user("full", attached("octelium-api-full-access")),
        user("reader", attached("octelium-api-read-only")),
        user("web", having(&[allow(IS_GET), allow("ctx.request.grpc.package == 'octelium.api.main.user.v1'")])),
        user("barred", with(attached("deny-all"), json!({ "groups": ["red-leads"] }))),
        group("red-leads"),
        team("red", json!({})),
    ])
    .await;
    key(api, "accident", attached("allow-all")).await.unwrap();
    key(api, "plain", with(attached("allow-all"), json!({ "withoutRoles": true }))).await.unwrap();
    key(api, "bot.red", having(&[allow("true")])).await.unwrap();
    let expected = [
        "accident, key accident: always",
        &format!("budgets: if {of_budgets}"),
        &format!("control: if {of_control}"),
        "full: always",
        "reader: if the call only reads",
    ];
    assert_eq!(who_can(api, API_SERVICE).await, expected);

    api.apply(&[resource("ClusterConfig", "default", json!({ "authorization": { "explicitAdministrators": true } }))])
        .await;
    assert_eq!(who_can(api, API_SERVICE).await, expected[1..]);
    assert_eq!(holders(api, of_service(API_SERVICE)).await.pop().unwrap().name, "root");
}
