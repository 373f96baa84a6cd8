//! `octeliumctl why --as`, about requests that are never sent.

use octelium_api::control::{ExplainRequestRequest, Explanation, SampleCaller, SampleRequest};
use serde_json::{Value, json};
use tonic::Status;

use super::assert_lines;
use crate::support::{
    api::Api,
    cluster::Cluster,
    llm::{model, person, with},
    manifest::{self, only, resource, rule},
    mcp::{
        self, MODERN,
        server::{Server, tool},
    },
    shell::shell,
    upstream::Upstream,
};

pub fn user(name: &str) -> SampleCaller {
    SampleCaller { user: name.to_owned(), ..SampleCaller::default() }
}

pub fn request(method: &str, url: &str) -> SampleRequest {
    SampleRequest { method: method.to_owned(), url: url.to_owned(), ..SampleRequest::default() }
}

pub async fn try_sample(api: &Api, caller: SampleCaller, request: SampleRequest) -> Result<Explanation, Status> {
    let question = ExplainRequestRequest { caller: Some(caller), request: Some(request) };
    api.control().explain_request(question).await.map(|response| response.into_inner())
}

fn services(upstream: &str, server: &Server) -> [Value; 3] {
    let rego = "package octelium.condition\nmatch if input.ctx.request.http.headers[\"x-team\"] == \"red\"";
    let of_orders = only(&[
        with(rule("DENY", "ctx.request.http.method == 'PUT'"), json!({ "name": "soon", "isShadow": true })),
        rule("DENY", "ctx.request.http.path.startsWith('/admin')"),
        rule("DENY", "ctx.request.http.path == '/night' && now().getHours() >= 22"),
        rule("ALLOW", "ctx.request.http.path == '/office' // or (at home)\n && ctx.request.ip == '10.0.0.1'"),
        rule("ALLOW", "ctx.request.http.bodyMap.count < 3 || ctx.request.http.headers['x-api-key'] == 'a && b'"),
        json!({ "name": "red", "effect": "ALLOW", "condition": { "opa": { "inline": rego } } }),
    ]);
    let configs = json!([{ "name": "oai", "upstream": { "url": upstream } }]);
    let ai = json!({
        "mode": "LLM", "isPublic": true, "dynamicConfig": { "configs": configs },
        "config": { "llm": { "models": [model("gpt-*", &["oai"])] } },
    });
    let of_ai = only(&[rule("ALLOW", "ctx.request.llm.model != 'gpt-dear'")]);
    let of_tools =
        only(&[rule("ALLOW", "ctx.request.mcp.annotations.readOnlyHint && ctx.request.mcp.arguments.path != '/'")]);
    [
        manifest::service("orders", upstream, of_orders),
        resource("Service", "ai", with(ai, of_ai)),
        with(mcp::service(&[server.config()], json!({})), json!({ "spec": of_tools })),
    ]
}

#[tokio::test]
async fn requests_models_and_tools_are_explained_without_being_sent() {
    let (cluster, upstream, server) = (Cluster::start().await, Upstream::ok().await, Server::start("m0", MODERN).await);
    let Some(shell) = shell(&cluster).await else { return };
    server.state().tools = vec![tool("read", true), tool("write", false)];
    person(&cluster.api, "ann", &["staff"]).await;
    cluster.api.apply(&services(&upstream.url(), &server)).await;
    shell.run(&["create", "key", "laptop", "--user", "ann", "--expire-in", "1d"]).await.ok();
    let run = async |line: &str| shell.run(&["why"].into_iter().chain(line.split(' ')).collect::<Vec<_>>()).await;

    let cases: [(&str, &str, &[&str]); 19] = [
        ("--as ann orders", "DENIED", &["DENIED    No rule allows it.", "Caller    User ann, Groups staff"]),
        ("--anonymous orders", "DENIED", &["Detail    no credential"]),
        ("--as ann --scope service:ai orders", "DENIED", &["Precheck  SCOPE_UNAUTHORIZED"]),
        (
            "--key laptop orders -H X-Team:red",
            "ALLOWED",
            &[r#"input.ctx.request.http.headers["x-team"] = "red""#, "✓ Rego"],
        ),
        (
            r#"--as ann PUT orders -d {"count":2}"#,
            "ALLOWED",
            &["ctx.request.http.bodyMap.count = 2", "Config    default"],
        ),
        ("--as ann orders -H X-Api-Key:of-upstream", "DENIED", &["ctx.request.http.headers['x-api-key'] is withheld"]),
        ("--as ann orders -d []", "REFUSED", &["Response  400 BODY_INVALID"]),
        (
            "--as ann https://orders.octelium.test:8443/x/..//admin -H X-Team:red",
            "DENIED",
            &[r#"ctx.request.http.path = "/admin""#],
        ),
        ("--as ann orders/a%2Fb/../c", "REFUSED", &["Response  400 PATH_INVALID"]),
        (
            "--as ann orders/office",
            "UNKNOWN",
            &["Unknown   the question leaves out address", "? ctx.request.ip == '10.0.0.1'"],
        ),
        ("--as ann orders/office --from 10.0.0.1", "ALLOWED", &["✓ ctx.request.http.path == '/office'"]),
        ("--as ann orders/night --at 2030-01-31T22:30:00Z", "DENIED", &["✓ now().getHours() >= 22"]),
        ("--as ann https://nothing.octelium.test/", "REFUSED", &["Response  404 HOST_UNKNOWN"]),
        ("--as ann ai --model gpt-5", "ALLOWED", &["Upstream  oai/gpt-5"]),
        ("--as ann ai --model gpt-dear", "DENIED", &[r#"ctx.request.llm.model = "gpt-dear""#]),
        ("--as ann ai --model other", "REFUSED", &["Response  404 MODEL_UNKNOWN"]),
        (r#"--as ann tools --tool m0_read -d {"path":"/a"}"#, "ALLOWED", &[r#"ctx.request.mcp.arguments.path = "/a""#]),
        (
            r#"--as ann tools --tool m0_write -d {"path":"/a"}"#,
            "DENIED",
            &["✗ ctx.request.mcp.annotations.readOnlyHint"],
        ),
        (r#"--as ann tools --tool m0_write -d {"path":"/a"} --annotations {"readOnlyHint":true}"#, "ALLOWED", &[]),
    ];
    for (line, verdict, lines) in cases {
        let text = run(line).await.ok();
        assert!(text.starts_with(verdict) && !text.contains("of-upstream"), "{line}:\n{text}");
        assert_lines(&text, lines);
        assert_eq!(
            text.contains("`soon`") && text.contains("matches, in shadow"),
            line.contains("PUT"),
            "{line}:\n{text}"
        );
    }
    assert_eq!((upstream.seen().len(), server.count("tools/call")), (0, 0));

    for (line, code, says) in [
        ("orders", 2, "--as USER"),
        ("--as nobody orders", 3, "nobody"),
        ("--as ann orders -H colonless", 1, "Name: value"),
        ("--as ann orders --model gpt-5", 1, "serves no models"),
        ("--as ann tools --tool m0_read -d 1},", 1, "request.body"),
        ("--key ann orders", 1, "no API key"),
    ] {
        let run = run(line).await;
        assert!(run.code == code && run.errors.contains(says), "{line}: {run:?}");
    }
}
