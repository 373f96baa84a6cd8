//! Ten refusals of ten kinds, spread over the nodes of a gateway.

use octelium_api::{
    control::{
        SetLockRequest,
        explanation::{Cause, Verdict},
    },
    meta::ObjectReference,
};
use serde_json::{Value, json};
use tokio::net::TcpSocket;

use super::{
    http::{Call, Connection, get, post},
    llm::{Gateway, ask::chat, budget, with},
    manifest::{resource, rule, service},
    until,
    upstream::Upstream,
};

pub struct Refusal {
    pub id: String,
    /// The index of the node that refused it.
    pub node: usize,
    pub verdict: Verdict,
    pub cause: Cause,
    /// The summary of its explanation.
    pub summary: &'static str,
}

pub struct Refusals {
    /// Policy, gate, scope, rate limit, budget, guard, schema, Lua, upstream and log-in.
    pub all: Vec<Refusal>,
    /// A token of the User `ci`, who may call `orders` except with DELETE.
    pub token: String,
    _upstreams: (Upstream, TcpSocket),
}

/// The Policy `orders`. Nobody outside of `group` may delete.
pub fn policy(group: &str) -> Value {
    let deletes = format!(r#"ctx.request.http.method == "DELETE" && !("{group}" in ctx.user.spec.groups)"#);
    let rules = [
        with(rule("DENY", &deletes), json!({ "name": "only-admins-delete" })),
        with(rule("ALLOW", r#"ctx.user.spec.type == "WORKLOAD""#), json!({ "name": "programs" })),
    ];
    resource("Policy", "orders", json!({ "rules": rules }))
}

fn services(gateway: &Gateway, upstream: &str, closed: &str) -> [Value; 3] {
    let at = |path: &str| json!({ "match": format!("ctx.request.http.path == '{path}'") });
    let plugins = json!([
        { "name": "once-a-day", "condition": at("/report"), "rateLimit": { "limit": 1, "window": { "days": 1 } } },
        { "name": "order", "condition": at("/new"), "jsonSchema": { "inline": r#"{"required": ["item"]}"# } },
        { "name": "office-hours", "condition": at("/close"), "lua": { "inline": "function onRequest(ctx) octelium.req.exit(403) end" } },
    ]);
    let orders = json!({ "authorization": { "policies": ["orders"] }, "config": { "http": { "plugins": plugins } } });
    let dear = json!({ "condition": { "matchAny": null, "match": "ctx.request.llm.model == 'gpt-dear'" } });
    let guard = json!({ "patterns": [{ "regex": "PRJ-\\d+\\b", "action": "DENY" }] });
    let plugins = json!([
        with(budget("daily", json!({ "budget": "0.001", "estimate": "BOUND" })), dear),
        { "name": "no-projects", "condition": { "matchAny": true }, "guardrail": guard },
    ]);
    [
        service("orders", upstream, orders),
        service("stock", closed, json!({})),
        gateway.service("ai", json!({ "plugins": plugins })),
    ]
}

/// Applies the Services `orders`, `stock` and `ai`, and has a request of each kind refused.
pub async fn ten(gateway: &Gateway) -> Refusals {
    let (api, upstream, closed) = (&gateway.api, Upstream::ok().await, TcpSocket::new_v4().unwrap());
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    api.apply(&[resource("Group", "dev", json!({})), policy("admins")]).await;
    let token = api.caller_of("ci", json!({ "groups": ["dev"] })).await;
    let (locked, scoped) =
        (api.caller("intruder").await, api.login("chatbot", json!({}), &["service:ai"]).await.access);
    let r#ref = Some(ObjectReference { name: "intruder".to_owned(), ..ObjectReference::default() });
    api.control().set_lock(SetLockRequest { kind: "User".to_owned(), r#ref, is_locked: true }).await.unwrap();
    gateway.apply(&services(gateway, &upstream.url(), &format!("http://{}", closed.local_addr().unwrap()))).await;

    use Verdict::{Denied, Failed, Refused};
    let by_ci = |call: Call| call.token(&token);
    let deleting = by_ci(Call::new("DELETE", "orders", "/orders/7"));
    let (dear, secret) = (chat("gpt-dear").max(4000).call(&token), chat("gpt-ok").saying("About PRJ-7").call(&token));
    let cases = [
        (deleting, 403, Denied, Cause::Policy, "The rule `only-admins-delete` of Policy `orders` denies it."),
        (get("orders", "/").token(&locked), 403, Denied, Cause::Gate, "The User is locked."),
        (
            get("orders", "/").token(&scoped),
            403,
            Denied,
            Cause::Scope,
            "The Session's scopes don't cover this Service or method.",
        ),
        (by_ci(get("orders", "/report")), 429, Refused, Cause::RateLimit, "The rate limit `once-a-day` is used up."),
        (dear, 429, Refused, Cause::Budget, "The budget `daily` has too little left."),
        (secret, 400, Refused, Cause::Guard, "The guard `no-projects` refused the request."),
        (
            by_ci(post("orders", "/new", "{}")),
            400,
            Refused,
            Cause::Schema,
            "The body doesn't match the schema of `order`.",
        ),
        (
            by_ci(get("orders", "/close")),
            403,
            Refused,
            Cause::Plugin,
            "The plugin `office-hours` answered it with the status 403.",
        ),
        (by_ci(get("stock", "/")), 502, Failed, Cause::Upstream, "The gateway could not connect to the upstream."),
        (get("orders", "/").token("outdated"), 401, Denied, Cause::Login, "The request has no valid credential."),
    ];
    let mut all = Vec::new();
    for (number, (call, status, verdict, cause, summary)) in cases.into_iter().enumerate() {
        let node = number % gateway.nodes.len();
        // A limit lets the first request pass.
        let refused = async || {
            Some(Connection::plain(gateway.nodes[node].http).await.call(&call).await)
                .filter(|answer| answer.status == status)
        };
        // A plugin's own response has no `X-Octelium-Decision`.
        let id = until(summary, refused).await.header("x-request-id").unwrap().to_owned();
        all.push(Refusal { id, node, verdict, cause, summary });
    }
    Refusals { all, token, _upstreams: (upstream, closed) }
}
