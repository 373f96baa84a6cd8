//! A choice in a form covers what its label says, and no namesake.

use serde_json::json;

use crate::{
    fixtures::{
        console::support::{open, visit},
        people::support::browser::Browser,
        teams::Teams,
    },
    support::{
        api::deletion,
        http::{get, post},
        llm::person,
        manifest::resource,
        provider::{Provider, Vendor},
    },
};

async fn send(browser: &Browser, path: &str, fields: &[(&str, &str)]) {
    let form = visit(browser, path).await;
    let page = browser.submit(&form, form.url.path(), fields).await;
    assert_eq!(page.status, 200, "{page:?}");
}

#[tokio::test]
async fn a_choice_covers_one_provider_and_no_namesake() {
    let (teams, provider) = (Teams::start().await, Provider::start(Vendor::OpenAi).await);
    let (cluster, api, url) = (&teams.cluster, &teams.cluster.api, provider.url());
    let passkeys = json!({ "kind": "ClusterConfig", "spec": { "authenticator": { "enablePasskeyLogin": true } } });
    api.apply(&[passkeys]).await;
    let root = open(api, &[cluster.https], &cluster.node.ca_file).await;
    let ian = person(api, "ian", &["interns"]).await;
    let choices = [("mine", "me"), ("open", "everyone"), ("later", "me"), ("theirs", "group/interns")];
    for (prefix, access) in choices {
        let service = if prefix == "mine" { "" } else { "ai.default" };
        let server = [("type", "vllm"), ("url", &*url), ("key", "key-of-OpenAi"), ("name", "ai")];
        let fields = [&server[..], &[("service", service), ("prefix", prefix), ("access", access)]].concat();
        send(&root, "/provider", &fields).await;
    }
    let statuses = async |token: &str| {
        let mut all = Vec::new();
        for (prefix, _) in choices {
            let chat = json!({ "model": format!("{prefix}/ok"), "messages": [{ "role": "user", "content": "Hi" }] });
            let call = post("ai", "/v1/chat/completions", chat.to_string()).header("Content-Type", "application/json");
            all.push(cluster.call(&call.token(token)).await.status);
        }
        all
    };
    assert_eq!(statuses(&ian).await, [403, 200, 403, 200]);
    let listed = cluster.call(&get("ai", "/v1/models").token(&ian)).await.text();
    assert!(listed.contains("open/") && !listed.contains("mine/"), "{listed}");
    api.apply(&[resource("User", "ian", json!({ "type": "HUMAN" }))]).await;
    api.core().delete_group(deletion("interns")).await.unwrap();
    assert_eq!(statuses(&person(api, "ian", &["interns"]).await).await, [403, 200, 403, 403]);

    let ann = open(&teams.ann, &[cluster.https], &cluster.node.ca_file).await;
    for access in ["me", "team"] {
        send(&ann, "/publish", &[("name", access), ("url", &teams.payments.url()), ("access", access)]).await;
    }
    send(&root, "/invite", &[("name", "mia"), ("role", "members/payments")]).await;
    let statuses = async |token: &str| {
        let status = async |host| cluster.call(&get(host, "/").token(token)).await.status;
        [status("me.payments").await, status("team.payments").await]
    };
    assert_eq!(statuses(&teams.tokens[0]).await, [200, 200]);
    assert_eq!(statuses(&person(api, "mia", &[]).await).await, [403, 200]);
    for name in ["ann", "mia"] {
        api.core().delete_user(deletion(name)).await.unwrap();
        assert_eq!(statuses(&person(api, name, &[]).await).await, [403, 403], "{name}");
    }
}
