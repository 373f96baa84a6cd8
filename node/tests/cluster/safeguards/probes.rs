//! `octeliumctl check` and the regular probes. Those of the sealing key are in `lasting/wrapped_key.rs`.

use octelium_api::{control::CheckDependenciesRequest, core::event::Type};
use octelium_node::config::Settings;
use serde_json::{Value, json};

use crate::{
    fixtures::{
        events::expect,
        metrics,
        people::support::provider::{Provider, SECRET, SECRET_NAME, document},
        teams::Teams,
    },
    support::{
        api::Api,
        cluster::Cluster,
        manifest::{resource, secret},
        mcp::server::Server,
        shell::shell,
        until,
        upstream::{Reply, Seen, Upstream, answer},
    },
};

const EXPIRED: &str = "dummy-expired-secret";

/// An MCP server that greets anybody, its authorization server, and Presidio. All accept only [`SECRET`].
fn outside(seen: &Seen) -> Reply {
    let origin = format!("http://{}", seen.header("host").unwrap());
    let text = seen.text();
    let message: Value = serde_json::from_slice(&seen.body).unwrap_or_default();
    let result = |result: Value| json!({ "jsonrpc": "2.0", "id": message["id"], "result": result });
    let body = match seen.target.as_str() {
        "/.well-known/oauth-protected-resource/mcp" => json!({ "resource": origin, "authorization_servers": [origin] }),
        "/.well-known/oauth-authorization-server" => json!({
            "issuer": origin, "authorization_endpoint": format!("{origin}/authorize"), "token_endpoint": format!("{origin}/token"),
            "registration_endpoint": format!("{origin}/register"), "code_challenge_methods_supported": ["S256"],
            "token_endpoint_auth_methods_supported": ["client_secret_post"],
        }),
        "/mcp" if message["method"] == "initialize" => result(json!({ "protocolVersion": "2025-06-18" })),
        _ if !text.contains(SECRET) => {
            return document("401 Unauthorized", &json!({ "error": "invalid_client", "error_description": EXPIRED }));
        }
        "/token" if text.contains("client_credentials") => json!({ "access_token": SECRET, "token_type": "Bearer" }),
        "/token" => return document("400 Bad Request", &json!({ "error": "invalid_grant" })),
        "/mcp" => result(json!({ "tools": [] })),
        "/analyze" => json!([]),
        _ => return answer("404 Not Found", &[], ""),
    };
    document("200 OK", &body)
}

fn mcp_service(name: &str, url: &str, auth: &Value) -> Value {
    resource(
        "Service",
        name,
        json!({ "mode": "MCP", "config": { "upstream": { "url": url }, "mcp": { "auth": auth } } }),
    )
}

fn services(url: &str, billed_url: &str) -> Vec<Value> {
    let key = json!({ "fromSecret": SECRET_NAME });
    let client = json!({ "clientID": "gateway", "clientSecret": key });
    let machine = json!({ "clientID": "gateway", "clientSecret": key, "tokenURL": format!("{url}/token") });
    let guard = |name: &str, format: &str| json!({ "name": name, "condition": { "matchAny": true }, "guardrail": { "external": { "config": name, "format": format } } });
    let guarded = json!({
        "mode": "LLM",
        "config": { "upstream": { "url": url }, "llm": { "plugins": [guard("free", "PRESIDIO"), guard("billed", "WEBHOOK")] } },
        "dynamicConfig": { "configs": [
            { "name": "free", "upstream": { "url": url }, "llm": { "auth": { "bearer": key } } },
            { "name": "billed", "upstream": { "url": billed_url } },
        ] },
    });

    let mcp = format!("{url}/mcp");
    vec![
        resource("Service", "ai", guarded),
        mcp_service("static", &mcp, &json!({ "bearer": key })),
        mcp_service("machine", &mcp, &json!({ "oauth2ClientCredentials": machine })),
        mcp_service("personal", &mcp, &json!({ "userToken": client })),
        mcp_service("unregistered", &mcp, &json!({ "userToken": {} })),
        mcp_service(
            "password",
            &format!("{billed_url}/mcp"),
            &json!({ "basic": { "username": "u", "password": key } }),
        ),
    ]
}

async fn probing_cluster() -> Cluster {
    let metrics_listen = Some("127.0.0.1:0".to_owned());
    Cluster::with(Settings { probe_interval: Some("1s".to_owned()), metrics_listen, ..Settings::default() }).await
}

#[tokio::test]
async fn an_expired_secret_is_announced_everywhere_without_a_billed_or_harmful_call() {
    let cluster = probing_cluster().await;
    let Some(shell) = shell(&cluster).await else { return };
    let provider = Provider::start().await;
    let free = Upstream::start(outside).await;
    let billed = Upstream::start(outside).await;
    cluster.api.apply(&[secret(SECRET_NAME, EXPIRED), provider.resource("company", json!({}))]).await;
    cluster.api.apply(&services(&free.url(), &billed.url())).await;

    let titles = ["Guard free", "company", "personal", "machine", "static"];
    let events = expect(&cluster.api, Type::DependencyFailing, &titles).await;
    assert!(!format!("{events:?}").contains(EXPIRED), "{events:?}");
    assert!(billed.seen().is_empty());
    let shown = metrics::ask(&cluster, "/metrics").await;
    assert!(shown.text().contains(r#"octelium_dependencies_failing{kind="mcp-server"} 2"#));

    let run = shell.run(&["check"]).await;
    assert!(run.code == 1 && run.errors.contains("7 of"), "{run:?}");
    assert!(run.out.contains("Put a valid credential") && !run.out.contains(EXPIRED), "{run:?}");

    cluster.api.apply(&[secret(SECRET_NAME, SECRET)]).await;
    expect(&cluster.api, Type::DependencyFailing, &[]).await;
    let printed: Value = serde_json::from_str(&shell.run(&["check", "-o", "json"]).await.out).unwrap();
    let failed = printed["checks"].as_array().unwrap().iter().filter(|check| check["result"] == "failed");
    let names: Vec<_> = failed.map(|check| check["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["ai.default/billed", "password.default/default"], "{printed}");
    assert!(free.seen().iter().all(|seen| seen.target != "/register"));
}

#[tokio::test]
async fn a_team_checks_and_sees_only_its_own_services() {
    let teams = Teams::on(probing_cluster().await).await;
    let root = &teams.cluster.api;
    let server = Upstream::start(outside).await;
    teams.permit(json!({ "upstreams": [server.address] })).await;
    let url = format!("{}/mcp", server.url());
    for name in ["central", "tools.payments"] {
        root.apply(&[secret(name, EXPIRED), mcp_service(name, &url, &json!({ "bearer": { "fromSecret": name } }))])
            .await;
    }
    let checked = async |api: &Api| {
        let response = api.control().check_dependencies(CheckDependenciesRequest::default()).await.ok()?;
        Some(response.into_inner().checks.len())
    };

    assert_eq!(checked(root).await, Some(4));
    assert_eq!(checked(&teams.ann).await, Some(1));
    assert_eq!(checked(&teams.bea).await, Some(0));
    assert_eq!(checked(&teams.vic).await, None, "a viewer makes no calls");
    expect(&teams.vic, Type::DependencyFailing, &["tools.payments"]).await;
    expect(&teams.bea, Type::DependencyFailing, &[]).await;

    // The team may no longer reach the server, and neither may its probe.
    teams.permit(json!({})).await;
    assert_eq!(checked(&teams.ann).await, Some(0));
    expect(root, Type::DependencyFailing, &["central"]).await;
}

#[tokio::test]
async fn a_probe_speaks_both_generations_of_mcp_and_leaves_no_session() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    cluster.api.apply(&[secret(SECRET_NAME, SECRET)]).await;
    let auth = json!({ "bearer": { "fromSecret": SECRET_NAME } });
    let servers = [Server::start("legacy", "2025-06-18").await, Server::start("modern", "2026-07-28").await];
    cluster.api.apply(&servers.each_ref().map(|server| mcp_service(server.name, &server.url(), &auth))).await;

    shell.run(&["check"]).await.ok();
    for server in servers {
        assert_eq!(server.count("tools/list"), 1);
        until("the session's end", async || server.state().sessions.is_empty().then_some(())).await;
        server.assert_no_violations();
    }
}
