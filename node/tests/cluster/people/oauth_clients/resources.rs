//! Which Service a token is for.

use serde_json::json;

use super::{
    DOCS, TOOLS,
    ide::{AUTHORIZE, Ide, error, press, tokens},
    office, open_to_clients,
};
use crate::{
    fixtures::people::support::{PORTAL, parameter, web},
    support::{
        manifest::{merge, only, rule},
        mcp::{self, MODERN, server::Server},
    },
};

#[tokio::test]
async fn without_a_resource_the_service_is_inferred_or_asked_for() {
    let (office, ide) = office().await;
    let (ide, browser) = (Ide { resource: String::new(), ..ide }, office.logged_in("alice").await);
    let mut closed = open_to_clients("closed", &office.upstream, json!({}));
    merge(&mut closed["spec"], only(&[rule("DENY", "true")]));
    office.cluster.api.apply(&[closed]).await;
    let renewed = tokens(&ide.refresh(&ide.approved(&browser).await.refresh, &[]).await);
    assert_eq!(ide.get("docs", "/", &renewed.access).await.status, 200);

    let mut feed = open_to_clients("feed", &office.upstream, json!({}));
    merge(&mut feed["spec"], only(&[rule("ALLOW", "ctx.session.status.oauthClient.redirectHost == 'localhost'")]));
    office.cluster.api.apply(&[feed]).await;
    let question = browser.open(&ide.url(&[])).await;
    let is_offered =
        ["docs", "feed", "closed", "wiki"].map(|name| question.text().contains(&format!(">{name}.octelium.test<")));
    assert_eq!(is_offered, [true, true, false, false], "{question:?}");
    let back = press(&browser, &browser.click(&question, "feed.octelium.test").await, "approve").await;
    let access = tokens(&ide.redeem(&parameter(&back, "code"), &[]).await).access;
    assert_eq!([ide.get("feed", "/", &access).await.status, ide.get("docs", "/", &access).await.status], [200, 401]);

    let twice = [("resource", DOCS); 2];
    let back = press(&browser, &browser.open(&ide.url(&twice)).await, "approve").await;
    assert_eq!(ide.redeem(&parameter(&back, "code"), &twice).await.status, 200);

    office.cluster.api.apply(&["docs", "feed"].map(|name| web(name, &office.upstream, json!({})))).await;
    assert_eq!(parameter(browser.step(&ide.url(&[])).await.next().unwrap().as_str(), "error"), "invalid_target");
}

#[tokio::test]
async fn a_client_of_the_oldest_authorization_spec_finds_the_endpoints_at_the_service() {
    const PATH: &str = "/.well-known/oauth-authorization-server";
    let ((office, ide), server) = (office().await, Server::start("files", MODERN).await);
    office.cluster.api.apply(&[mcp::service(&[server.config()], json!({}))]).await;
    assert_eq!(ide.get("docs", PATH, "").await.status, 401, "an application may have its own");
    let (metadata, browser) = (ide.get("tools", PATH, "").await.json(), office.browser());
    assert_eq!(metadata["token_endpoint"], format!("{PORTAL}/oauth2/token"));
    for resource in ["", TOOLS] {
        let ide = Ide { resource: resource.to_owned(), ..ide.clone() };
        let url =
            ide.url(&[]).replace(&format!("{PORTAL}{AUTHORIZE}"), metadata["authorization_endpoint"].as_str().unwrap());
        let page = browser.log_in(&url).await;
        assert_eq!(page.element("service"), "tools.octelium.test", "{page:?}");
        let code = parameter(&press(&browser, &page, "approve").await, "code");
        assert_eq!(ide.redeem(&code, &[]).await.json()["scope"], "mcp");
    }
}

#[tokio::test]
async fn a_client_with_a_secret_may_ask_for_the_scope_of_the_challenge() {
    let (office, ide) = office().await;
    let everything = json!({ "authorization": { "policies": ["allow-all"] } });
    office.cluster.api.apply(&[json!({ "kind": "ClusterConfig", "spec": everything })]).await;
    let (id, secret) = office.cluster.api.oauth2_client("agent").await;
    let agent = Ide { id, ..ide };
    let form =
        [("grant_type", "client_credentials"), ("client_secret", &secret), ("scope", "service"), ("resource", DOCS)];
    let given = agent.form("/oauth2/token", &form, &[]).await.json();
    let access = given["access_token"].as_str().unwrap();
    assert_eq!([agent.get("docs", "/", access).await.status, agent.get("wiki", "/", access).await.status], [200, 403]);
    assert_eq!(error(&agent.form("/oauth2/token", &form, &[("resource", "")]).await), "400 invalid_target");
    let refused = agent.form("/oauth2/token", &form, &[("scope", "a\"b")]).await;
    assert_eq!(refused.json(), json!({ "error": "invalid_scope", "error_description": "`ab` is no scope" }));
}
