//! Pods log in with the tokens that the real API server projects.

use serde_json::json;

use crate::{
    kubernetes::server::Server,
    support::{
        cluster::DOMAIN,
        http::{get, post},
        manifest::{resource, service},
        pod::Front,
        upstream::Upstream,
    },
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/src/ci-and-pods.md");

#[tokio::test]
async fn a_projected_token_starts_a_session_and_the_default_one_does_not() {
    let Some(server) = Server::shared().await else { return };
    let release = server.install_as("prod", "gateway", json!({})).await;
    release.kubectl(&["create", "serviceaccount", "reporter"]).await;
    let kubeconfig = release.kubeconfig.to_str().unwrap();
    let front = Front::start(&["--kubernetes-release", &release.name, "--kubeconfig", kubeconfig]).await;
    let page = std::fs::read_to_string(PAGE).unwrap();
    let example = page.split_once("service_accounts.rs -->\n```yaml\n").unwrap().1.split_once("```").unwrap().0;
    front.api.apply_text(example).await;
    front.api.apply(&[service("reports", &Upstream::ok().await.url(), json!({}))]).await;
    let trade = async |token: &str, agent: &str| {
        let kind = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
        let form =
            format!("grant_type=client_credentials&client_assertion_type={kind}&client_assertion={}", token.trim());
        let call = post(DOMAIN, "/oauth2/token", form).header("Content-Type", "application/x-www-form-urlencoded");
        front.call(&call.header("User-Agent", agent)).await
    };

    // The kubelet fills a projected volume by the same call.
    let projected = release.kubectl(&["create", "token", "reporter", &format!("--audience=https://{DOMAIN}")]).await;
    let answer = trade(&projected, "projected").await;
    assert!(answer.status == 200, "{}", front.failure("projected").await);
    let access = answer.json()["access_token"].as_str().unwrap().to_owned();
    assert_eq!(front.call(&get("reports", "/").token(&access)).await.status, 200);
    assert_eq!(trade(&release.kubectl(&["create", "token", "reporter"]).await, "default").await.status, 401);
    assert!(front.failure("default").await.contains("the token's `aud` is"));

    // As a gateway outside of this cluster would have it.
    let keys = release.kubectl(&["get", "--raw", "/openid/v1/jwks"]).await;
    let document = release.kubectl(&["get", "--raw", "/.well-known/openid-configuration"]).await;
    let issuer = serde_json::from_str::<serde_json::Value>(&document).unwrap()["issuer"].take();
    let given = json!({ "oidcIdentityToken": { "issuer": issuer, "jwksContent": keys } });
    front.api.apply(&[resource("IdentityProvider", "pods", given)]).await;
    assert_eq!(trade(&projected, "given").await.status, 200);
}
