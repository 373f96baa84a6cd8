//! The forms for daily work, as `ann` who owns `payments`, `vic` who views it, and an administrator.

use octelium_api::{Object, manifest};
use serde_json::json;

use crate::{
    fixtures::{
        console::support::{open, visit},
        people::support::browser::{Browser, Page},
        teams::{Teams, denied, token},
    },
    support::{
        api::{Api, by_name},
        http::{get, post},
        manifest::resource,
        provider::{Provider, Vendor},
    },
};

const MARKUP: &str = "\"><script>x</script>";
const SECRET: &str = "key-of-OpenAi";

async fn browser(teams: &Teams, api: &Api) -> Browser {
    open(api, &[teams.cluster.https], &teams.cluster.node.ca_file).await
}

/// Sends the form of this page.
async fn send(browser: &Browser, page: &Page, fields: &[(&str, &str)]) -> Page {
    browser.submit(page, page.url.path(), fields).await
}

/// Sends it twice at once, and returns a response after checking that both show the same.
async fn double_click(browser: &Browser, page: &Page, fields: &[(&str, &str)]) -> Page {
    let (first, second) = tokio::join!(send(browser, page, fields), send(browser, page, fields));
    assert!(first.status == 200 && second.status == 200, "{first:?} {second:?}");
    assert_eq!(first.element("product"), second.element("product"));
    second
}

async fn status(teams: &Teams, key: &str) -> u16 {
    teams.cluster.call(&get("orders.payments", "/orders").token(key)).await.status
}

async fn invitations(api: &Api) -> Vec<String> {
    api.versions().await.into_iter().map(|(_, name, _)| name).filter(|name| name.contains("-invite-")).collect()
}

#[tokio::test]
async fn an_owner_publishes_an_api_and_manages_its_key_and_budget() {
    let teams = Teams::start().await;
    let (api, ann) = (&teams.cluster.api, browser(&teams, &teams.ann).await);
    let document = "openapi: 3.1.0\ninfo: {title: Orders, version: '1'}\npaths: {/orders: {get: {responses: {'200': {description: All}}}}}";
    let (form, url) = (visit(&ann, "/publish").await, teams.payments.url());
    let page = send(&ann, &form, &[("name", MARKUP), ("url", &url), ("key", SECRET)]).await;
    assert!(page.status == 400 && page.element("e-name").contains("name"), "{page:?}");
    assert!(
        page.text().contains(&url) && !page.text().contains("<script>x") && !page.text().contains(SECRET),
        "{page:?}"
    );
    let page = send(&ann, &page, &[("name", "orders"), ("url", &teams.search.url())]).await;
    assert!(page.status == 400 && page.element("e-url").starts_with("Team"), "{page:?}");
    let fields = [("name", "orders"), ("url", &*url), ("openapi", document), ("step", "yaml")];
    let (before, page) = (api.versions().await, send(&ann, &page, &fields).await);
    assert!(page.text().contains("fromSecret: orders-token.payments") && !page.text().contains(SECRET), "{page:?}");
    assert_eq!(api.versions().await, before);
    let done = double_click(&ann, &page, &fields[..3]).await;
    assert_eq!(done.element("product"), "https://orders.payments.octelium.test");
    assert!(ann.click(&done, "Replace the token").await.text().contains("orders-token.payments"));
    let again = send(&ann, &visit(&ann, "/publish").await, &fields[..2]).await;
    assert!(again.status == 409 && again.text().contains("exists already"), "{again:?}");

    let (form, fields) = (visit(&ann, "/new-key").await, [("name", "shop"), ("total", "$20"), ("every", "DAY")]);
    let key = double_click(&ann, &form, &fields).await.element("product");
    assert_eq!(status(&teams, &key).await, 200);
    assert_eq!(
        teams.payments.only().header("authorization"),
        Some(&*format!("Bearer {SECRET}")),
        "it outlasted two errors"
    );
    assert_ne!(teams.cluster.call(&get("orders.payments", "/other").token(&key)).await.status, 200);
    assert_eq!(status(&teams, &teams.tokens[2]).await, 403);
    assert_eq!(send(&ann, &form, &[("name", "other")]).await.status, 409);
    let page = send(&ann, &visit(&ann, "/new-key").await, &[("name", "theirs"), ("user", "bea")]).await;
    assert!(page.status == 400 && !page.element("e-user").is_empty(), "{page:?}");

    let (rotation, administrator) = (visit(&ann, "/rotate-key?name=shop.payments").await, browser(&teams, api).await);
    let stale = visit(&administrator, "/rotate-key?name=shop.payments").await;
    let second = double_click(&ann, &rotation, &[("overlap", "1h"), ("days", "365")]).await.element("product");
    assert_eq!(
        send(&administrator, &stale, &[]).await.status,
        409,
        "another Session gets neither that key nor a new one"
    );
    let replayed = send(&ann, &form, &fields).await;
    assert!(replayed.status == 409 && !replayed.text().contains(&key), "{replayed:?}");
    assert_eq!([status(&teams, &key).await, status(&teams, &second).await], [200, 200]);
    let third = send(&ann, &visit(&ann, "/rotate-key?name=shop.payments").await, &[]).await.element("product");
    assert_eq!(send(&ann, &rotation, &[("overlap", "1h"), ("days", "365")]).await.status, 409);
    assert_eq!([status(&teams, &second).await, status(&teams, &third).await], [401, 200]);
    assert!(rotation.text().contains(r#"value="" selected>As before"#), "{rotation:?}");
    send(&ann, &visit(&ann, "/rotate-key?name=shop.payments").await, &[("days", "7")]).await;
    assert!(visit(&ann, "/rotate-key?name=shop.payments").await.text().contains("selected>In 90 days"));

    let (form, stale) =
        (visit(&ann, "/budget?key=shop.payments").await, visit(&administrator, "/budget?name=shop.payments").await);
    assert_eq!(form.url.query(), Some("name=shop.payments"));
    double_click(&ann, &form, &[("total", "50"), ("warn-at", "50, 90%")]).await;
    let refused = send(&administrator, &stale, &[("total", "5")]).await;
    assert_eq!([refused.status, send(&administrator, &refused, &[("total", "5")]).await.status], [409, 409]);
    let budget = api.core().get_budget(by_name("shop.payments")).await.unwrap().into_inner();
    let wanted = json!({ "for": { "key": "shop.payments" }, "every": "DAY", "total": "50", "warnAt": [50, 90], "autoDelete": true });
    assert_eq!(manifest::to_json(&Object::from(budget))["spec"], wanted);

    let exceptions: Vec<_> = (10..32).map(|it| json!({ "user": format!("u{it}"), "amount": "2" })).collect();
    let each = json!({ "every": "DAY", "perUser": "1", "perEndUser": "1", "exceptions": exceptions });
    api.apply(&[resource("Budget", "each", each)]).await;
    let form = visit(&administrator, "/budget?name=each").await;
    assert!(form.text().contains("Edit all 22 exceptions") && !form.text().contains("exception-u30"), "{form:?}");
    double_click(&administrator, &form, &[("per-end-user", "3"), ("exception-u10", ""), ("exception-u11", "$9")]).await;
    let spec = api.core().get_budget(by_name("each")).await.unwrap().into_inner().spec.unwrap();
    let first = &spec.exceptions[0];
    assert_eq!((&*spec.per_end_user, spec.exceptions.len(), &*first.user, &*first.amount), ("3", 21, "u11", "9"));

    let fields = [("unit", "requests"), ("total", "10k"), ("name", "calls")];
    assert_eq!(send(&administrator, &visit(&administrator, "/budget").await, &fields).await.status, 200);
    double_click(&administrator, &visit(&administrator, "/budget?name=calls").await, &[("total", "20k")]).await;
    let listed = visit(&administrator, "/budgets?q=calls").await;
    assert!(listed.text().contains("20,000 requests"), "{listed:?}");

    for (typed, name, user) in [("ann", "member", "ann"), ("shop", "program", "shop.payments")] {
        let fields = [("for", "user"), ("subject", typed), ("total", "5"), ("name", name)];
        assert_eq!(send(&ann, &visit(&ann, "/budget").await, &fields).await.status, 200);
        let budget = api.core().get_budget(by_name(&format!("{name}.payments"))).await.unwrap().into_inner();
        assert_eq!(manifest::to_json(&Object::from(budget))["spec"]["for"]["user"], user);
    }

    // The administrator's Budget for the team isn't the team's own.
    double_click(&administrator, &visit(&administrator, "/budget?team=payments").await, &[("total", "500")]).await;
    assert_eq!(visit(&ann, "/budget?name=payments").await.status, 403);
    let mut of_git = resource("Budget", "all", json!({ "every": "DAY", "total": "1" }));
    of_git["metadata"]["annotations"] = json!({ "octelium-owner": "pipeline" });
    api.apply(&[of_git]).await;
    let page = send(&administrator, &visit(&administrator, "/budget?name=all").await, &[("total", "77")]).await;
    assert!(
        page.status == 409 && page.text().contains("The manifest for Git") && !page.text().contains("Save the"),
        "{page:?}"
    );
    assert_eq!(api.core().get_budget(by_name("all")).await.unwrap().into_inner().spec.unwrap().total, "1");
}

#[tokio::test]
async fn an_owner_adds_providers_and_a_notifier_and_tries_them() {
    let (teams, provider) = (Teams::start().await, Provider::start(Vendor::OpenAi).await);
    let url = provider.url();
    teams.permit(json!({ "upstreams": [teams.payments.address, url.trim_start_matches("http://")] })).await;
    let ann = browser(&teams, &teams.ann).await;
    let fields = [("type", "openai-compatible"), ("url", &*url), ("service", ""), ("name", "ai"), ("record", "yes")];
    let page = send(&ann, &visit(&ann, "/provider").await, &[&fields[..], &[("key", SECRET)]].concat()).await;
    assert!(page.status == 400 && page.element("e-input").contains("prices"), "{page:?}");
    let done = double_click(&ann, &page, &[&fields[..], &[("input", "1"), ("output", "10")]].concat()).await;
    assert!(done.text().contains("recordContent: true") && !done.text().contains(SECRET), "{done:?}");
    let checked = ann.submit(&done, "/console/check-models", &[("model", "ok")]).await;
    assert!(checked.text().contains("Worked: chat, stream") && checked.text().contains("Check again"), "{checked:?}");
    let calls = provider.calls();
    assert!(ann.submit(&done, "/console/check-models", &[("model", "ok")]).await.text().contains("sent before"));
    assert_eq!(provider.calls(), calls);

    let form = visit(&ann, "/provider").await;
    let fields = [("type", "vllm"), ("url", &*url), ("key", "wrong"), ("service", "ai.payments")];
    let done = double_click(&ann, &form, &fields).await;
    let checked = ann.submit(&done, "/console/check-models", &[("model", "vllm/ok")]).await;
    assert!(checked.text().contains("The chat failed"), "{checked:?}");
    let taken = send(&ann, &visit(&ann, "/provider").await, &fields).await;
    assert!(taken.status == 409 && taken.text().contains("needs a new Secret"), "{taken:?}");
    assert!(ann.click(&taken, "Open the Secret vllm-ai-key.payments").await.text().contains("# data: {value:"));
    assert!(ann.click(&checked, "Edit the Service").await.text().contains("Edit vllm"));
    let (form, stale) = (ann.click(&checked, "Replace the key").await, ann.click(&done, "Replace the key").await);
    let replaced = double_click(&ann, &form, &[("value", SECRET)]).await;
    assert!(!replaced.text().contains(SECRET), "{replaced:?}");
    assert_eq!(send(&ann, &stale, &[("value", "older")]).await.status, 409);
    let checked = ann.submit(&replaced, "/console/check-models", &[("model", "ok")]).await;
    assert!(checked.text().contains("Worked: chat, stream"), "{checked:?}");
    let chat = json!({ "model": "custom/ok", "messages": [{ "role": "user", "content": "Hi" }] }).to_string();
    for (token, status) in [(&teams.tokens[0], 200), (&teams.tokens[2], 403)] {
        let call = post("ai.payments", "/v1/chat/completions", &chat).header("Content-Type", "application/json");
        assert_eq!(teams.cluster.call(&call.token(token)).await.status, status);
    }

    let hook = format!("{}/hook-token", teams.payments.url());
    let done =
        double_click(&ann, &visit(&ann, "/notifier").await, &[("name", "alerts"), ("url", &hook), ("format", "SLACK")])
            .await;
    assert!(done.text().contains("kind: Notifier") && !done.text().contains("hook-token"), "{done:?}");
    assert!(ann.submit(&done, "/console/check-notifier", &[]).await.text().contains("Delivered"));
    assert_eq!(ann.submit(&done, "/console/check-notifier", &[]).await.status, 409);
    assert_eq!(
        teams
            .payments
            .seen()
            .iter()
            .filter(|seen| seen.target == "/hook-token" && seen.text().contains("test"))
            .count(),
        1
    );
    let form = ann
        .click(&ann.open("https://octelium.test/console/check-notifier?name=alerts.payments").await, "Replace the URL")
        .await;
    assert_eq!(send(&ann, &form, &[("value", "no URL")]).await.status, 400);
    assert!(send(&ann, &form, &[("value", &format!("{hook}-2"))]).await.text().contains("Delivered"));
    assert!(teams.payments.seen().iter().any(|seen| seen.target == "/hook-token-2"));
    let viewer = browser(&teams, &teams.vic).await;
    assert_eq!(viewer.open(form.url.as_str()).await.status, 403);
}

#[tokio::test]
async fn an_owner_invites_only_into_the_team_and_a_viewer_is_refused() {
    let teams = Teams::start().await;
    let api = &teams.cluster.api;
    let (ann, vic, administrator) =
        (browser(&teams, &teams.ann).await, browser(&teams, &teams.vic).await, browser(&teams, api).await);
    assert!(visit(&administrator, "/invite").await.text().contains("enablePasskeyLogin"));
    api.apply(&[json!({ "kind": "ClusterConfig", "spec": { "authenticator": { "enablePasskeyLogin": true } } })]).await;
    assert!(visit(&ann, "/invite").await.text().contains("allowPeople"));
    teams.permit(json!({ "allowPeople": true })).await;

    let form = ann.click(&visit(&ann, "/people").await, "Invite a person").await;
    let link = double_click(&ann, &form, &[("name", "dana"), ("groups", "search-leads"), ("role", "owners/search")])
        .await
        .element("product");
    let opened = async |link: &str| {
        let guest = Browser::new(&[teams.cluster.https], &teams.cluster.node.ca_file);
        guest.submit(&guest.open(link).await, "/invite", &[("token", link)]).await
    };
    assert!(opened(&link).await.text().contains("dana.payments"));
    assert!(api.core().get_user(by_name("dana.payments")).await.unwrap().into_inner().spec.unwrap().groups.is_empty());
    let newer = double_click(&ann, &visit(&ann, "/invite?user=dana.payments").await, &[]).await.element("product");
    assert_eq!(send(&ann, &form, &[("name", "dana")]).await.status, 409);
    assert_eq!([opened(&link).await.reason(), opened(&newer).await.reason()], ["INVITATION_INVALID", ""]);
    assert_eq!(invitations(api).await.len(), 1);

    for rest in ["/invite?user=bea", "/invite?user=vic", "/invite?team=search"] {
        assert_eq!(visit(&ann, rest).await.status, 403, "{rest}");
    }
    let fields =
        [("name", "eve"), ("email", "Eve@example.com"), ("groups", "search-leads"), ("role", "viewers/payments")];
    double_click(&administrator, &visit(&administrator, "/invite").await, &fields).await;
    let team = api.core().get_namespace(by_name("payments")).await.unwrap().into_inner().spec.unwrap().team.unwrap();
    assert_eq!((team.viewers.unwrap().users, team.allow_people), (vec!["eve".to_owned()], true));
    assert_eq!(api.core().get_user(by_name("eve")).await.unwrap().into_inner().spec.unwrap().groups, ["search-leads"]);
    let of_eve = invitations(api).await.into_iter().find(|name| name.starts_with("eve")).unwrap();
    denied(token(&teams.ann, &of_eve).await, "may not update");

    let key = [("name", "shop"), ("total", "1")];
    assert!(send(&ann, &visit(&ann, "/new-key").await, &key).await.element("e-models").contains("call nothing"));
    api.apply(&[teams.orders(json!({}))]).await;
    assert_eq!(send(&ann, &visit(&ann, "/new-key").await, &key).await.status, 200);
    assert!(visit(&ann, "").await.text().contains("/console/publish"));
    let (before, home) = (api.versions().await, visit(&vic, "").await);
    assert!(
        !home.text().contains("/console/publish") && !visit(&vic, "/people").await.text().contains("/console/invite")
    );
    let hidden = home.form("/console/close").1;
    let body = format!("csrf={}&request=1.x&name=mine&total=9&url=http://127.0.0.1:1", hidden[0].1);
    let forms = [
        "invite",
        "new-key",
        "budget",
        "provider",
        "publish",
        "egress",
        "notifier",
        "check-models?service=ai.payments",
        "check-notifier?name=x1",
    ];
    for rest in forms.into_iter().chain([
        "rotate-key?name=shop.payments",
        "budget?name=shop.payments",
        "invite?user=dana.payments",
    ]) {
        let url = format!("https://octelium.test/console/{rest}");
        let (shown, sent) = (vic.open(&url).await, vic.post("https://octelium.test", &url, &body).await);
        assert!(shown.status == 403 && sent.status == 403 && sent.text().contains("have access"), "{rest}: {sent:?}");
    }
    assert_eq!(api.versions().await, before);
}
