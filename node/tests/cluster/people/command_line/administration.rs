//! `check identityprovider`, `invite` and `update user --unlink`.

use serde_json::json;

use super::{BROWSER, Waiting, return_to, says};
use crate::{
    fixtures::people::support::{
        Office, PORTAL,
        browser::{Browser, Page},
        person,
        provider::{SECRET, SECRET_NAME},
        sessions_of,
    },
    support::{
        manifest::{resource, secret, workload},
        shell::shell,
    },
};

const CHECK: [&str; 3] = ["check", "identityprovider", "company"];

#[tokio::test]
async fn a_check_finds_a_wrong_secret_issuer_or_clock() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    let all_well = ["discovery ok", "keys ok", "clock ok", "client secret ok", "URI: https://octelium.test/callback"];
    says(&root.run(&CHECK).await, 0, &all_well);
    office.logged_in("alice").await;
    says(&root.run(&CHECK).await, 0, &["rechecks ok every 900 s", "logout URI: https://octelium.test/logout/company"]);
    office.provider.script().tokens = json!({ "refresh_token": null });
    office.logged_in("bob").await;
    says(&root.run(&CHECK).await, 0, &["rechecks warning 1 of 2 log-ins have no refresh token"]);
    office.provider.script().discovery = json!({ "grant_types_supported": ["authorization_code"] });
    says(&root.run(&CHECK).await, 0, &["rechecks warning nothing can be rechecked"]);

    office.cluster.api.apply(&[secret(SECRET_NAME, "mistyped")]).await;
    let wrong = root.run(&CHECK).await;
    says(&wrong, 1, &["client secret failed", "nobody can log in"]);
    assert!(!format!("{wrong:?}").contains("mistyped"));
    office.cluster.api.apply(&[secret(SECRET_NAME, &format!("{SECRET}\n"))]).await;
    says(&root.run(&CHECK).await, 0, &all_well);

    for (ahead, code, expected) in [(45, 0, "clock warning"), (300, 1, "s ahead of this"), (-300, 1, "s behind this")] {
        office.provider.script().ahead = ahead;
        says(&root.run(&CHECK).await, code, &[expected]);
    }
    office.provider.script().ahead = 0;

    office.provider.script().discovery = json!({ "issuer": "https://127.0.0.1/other" });
    says(&root.run(&CHECK).await, 1, &["discovery failed", "https://127.0.0.1/other"]);
    office.provider.script().discovery = json!({});
    office.configure(json!({ "oidc": { "issuerURL": format!("{}/typo", office.provider.url) } })).await;
    says(&root.run(&CHECK).await, 1, &["discovery failed", "404"]);
    office.configure(json!({ "tls": null })).await;
    says(&root.run(&CHECK).await, 1, &["discovery failed", "takes a private CA"]);

    office.configure(office.provider.as_github()).await;
    says(&root.run(&CHECK).await, 0, &["client secret ok"]);
    says(&root.run(&["check", "idp", "compny"]).await, 3, &["did you mean"]);
}

#[tokio::test]
async fn a_trial_log_in_shows_its_result_and_stores_nothing() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    let (arguments, browser) = ([&CHECK[..], &["--login"]].concat(), office.browser());
    let trial = async || {
        let mut check = Waiting::start(root.command(&arguments, &[BROWSER]));
        let mut url: url::Url = check.shown().await.parse().unwrap();
        while url.scheme() == "https" {
            let page = browser.step(url.as_str()).await;
            url = page.next().unwrap_or_else(|| panic!("{page:?}"));
        }
        assert_eq!(return_to(&url).await.status, 200);
        check.end().await
    };
    office.provider.script().person = person("carol");
    let before = office.cluster.api.versions().await;
    says(&trial().await, 0, &[r#""email": "carol@example.com""#, "User: carol-", "(new)", "Groups: staff"]);

    let printed = root.run(&arguments).await.ok();
    let page = browser.open(printed.trim().lines().last().unwrap().trim()).await;
    assert!(page.text().contains("would succeed"), "without a display: {page:?}");
    assert_eq!(office.cluster.api.versions().await, before);

    office.configure(json!({ "admission": { "matchAny": null, "match": "ctx.assertionMap.sub == 'other'" } })).await;
    says(&trial().await, 1, &["id-of-carol", "would be refused", "admission"]);
}

/// Does what the page's script does with the link's fragment.
pub async fn open_invitation(browser: &Browser, link: &str) -> Page {
    let (page, token) = link.trim().split_once('#').unwrap();
    browser.submit(&browser.open(page).await, "/invite", &[("token", token)]).await
}

#[cfg(feature = "passkeys")]
#[tokio::test]
async fn an_invitation_replaces_the_last_and_needs_a_user_without_a_provider() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    office.logged_in("alice").await;
    let settings = resource("ClusterConfig", "default", json!({ "authenticator": { "enablePasskeyLogin": true } }));
    office.cluster.api.apply(&[settings, resource("User", "bob", json!({ "type": "HUMAN" })), workload("ci")]).await;
    let browser = office.browser();

    let first = root.run(&["invite", "bob"]).await;
    says(&first, 0, &["within 24h"]);
    assert!(first.out.starts_with(&format!("{PORTAL}/invite#")) && first.out.lines().count() == 1, "{first:?}");
    assert!(open_invitation(&browser, &first.out).await.text().contains("Welcome, bob"));
    let second = root.run(&["invite", "bob", "--expire-in", "7days"]).await.ok();
    assert_eq!(open_invitation(&browser, &first.out).await.reason(), "INVITATION_INVALID");
    assert!(open_invitation(&browser, &second).await.text().contains("Welcome, bob"));
    let token = second.trim().split_once('#').unwrap().1;
    assert_eq!(root.run(&["login", "--auth-token", token]).await.code, 4, "it only registers a passkey");

    says(&root.run(&["invite", "bobb"]).await, 3, &["did you mean"]);
    says(&root.run(&["invite", "ci", "--reset"]).await, 1, &["HUMAN"]);
    says(&root.run(&["invite", "alice", "--reset"]).await, 1, &["update user alice --unlink company"]);
    assert_eq!(sessions_of(&office.cluster.api, "alice").await.len(), 1);
}

#[tokio::test]
async fn an_unlinked_user_loses_the_providers_sessions_and_takes_another_account() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    office.logged_in("alice").await;
    says(&root.run(&["get", "user"]).await, 0, &["LINKED TO", "alice staff HUMAN", "alice@example.com company"]);
    says(&root.run(&["get", "idp"]).await, 0, &["company OIDC", &office.provider.url]);
    let mut successor = person("alice");
    successor["sub"] = json!("another-account");
    assert_eq!(office.visit_as(successor.clone()).await.1.reason(), "LINKED_TO_ANOTHER");

    let unlink = ["update", "user", "alice", "--unlink", "company"];
    assert_eq!(root.run(&unlink).await.ok(), "User `alice` unlinked from `company`\n");
    assert!(sessions_of(&office.cluster.api, "alice").await.is_empty());
    says(&root.run(&unlink).await, 3, &["has no link to `company`"]);
    assert_eq!(office.visit_as(successor).await.1.text(), "hello");
}
