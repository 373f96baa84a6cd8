//! Codes and refresh tokens: on three nodes, and as time passes.

use futures_util::future::join_all;
use octelium_api::control::WaitForIndexRequest;
use serde_json::json;

use super::{
    DOCS,
    ide::{Ide, error, press, tokens},
    office, open_to_clients,
};
use crate::{
    fixtures::{
        nodes::{Member, three, voters},
        people::support::{PORTAL, application, browser::Browser, manifests, person, provider::Provider, sessions_of},
    },
    nodes::clocks::has_faketime,
    support::until,
};

/// O2.
#[tokio::test]
async fn a_code_needs_its_verifier_client_redirect_and_resource() {
    let (office, ide) = office().await;
    office.cluster.api.apply(&[open_to_clients("feed", &office.upstream, json!({}))]).await;
    let (browser, other) = (office.browser(), ide.named("Other", &ide.redirect).await);
    let (code, wrong) = (ide.code(&browser).await, "a".repeat(43));
    let (of_other, feed) = (("client_id", other.id.as_str()), ("resource", "https://feed.octelium.test"));
    for (change, expected) in [
        (("code_verifier", ""), "400 invalid_request"),
        (("code_verifier", wrong.as_str()), "400 invalid_grant"),
        (("client_id", ""), "400 invalid_request"),
        (of_other, "400 invalid_grant"),
        (("redirect_uri", "http://localhost:49153/callback"), "400 invalid_grant"),
        (feed, "400 invalid_target"),
        (("code", &code[..code.len() - 2]), "400 invalid_grant"),
    ] {
        assert_eq!(error(&ide.redeem(&code, &[change]).await), expected, "{change:?}");
    }
    let first = tokens(&ide.redeem(&code, &[]).await);
    assert_eq!(error(&ide.refresh(&first.refresh, &[of_other]).await), "400 invalid_grant");
    assert_eq!(error(&ide.refresh(&first.refresh, &[feed]).await), "400 invalid_target");
    assert_eq!(error(&ide.redeem(&code, &[("code_verifier", &wrong)]).await), "400 invalid_grant");
    assert_eq!(ide.get("docs", "/", &first.access).await.status, 200, "who has only seen the code ends nothing");
    for _ in 0..2 {
        assert_eq!(error(&ide.redeem(&code, &[]).await), "400 invalid_grant");
        assert_eq!(ide.get("docs", "/", &first.access).await.status, 401);
    }

    // A client that refreshes in a loop can't fill the log.
    let mut present = ide.approved(&browser).await;
    for _ in 0..5 {
        present = tokens(&ide.refresh(&present.refresh, &[]).await);
    }
    assert_eq!(error(&ide.refresh(&present.refresh, &[]).await), "429 temporarily_unavailable");

    let code = ide.code(&browser).await;
    browser.submit(&browser.open(&format!("{PORTAL}/logout")).await, "/logout", &[]).await;
    assert_eq!(error(&ide.redeem(&code, &[]).await), "400 invalid_grant");
}

/// Case 39.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_three_nodes_at_once_a_code_works_once_and_a_refresh_token_for_all() {
    let (provider, upstream, members) = (Provider::start().await, application().await, three(&[]).await);
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let all = [manifests(&provider, &upstream), vec![open_to_clients("docs", &upstream, json!({}))]].concat();
    let index = api.apply(&all).await.index;
    api.control().wait_for_index(WaitForIndexRequest { index, timeout_milliseconds: 20_000 }).await.unwrap();
    let (nodes, ca) = ([0, 1, 2].map(|at| members[at].process().https), members[0].process().ca_file());
    let (browser, ides) = (Browser::new(&nodes, &ca), nodes.map(|node| Ide::new(node, &ca, DOCS)));

    for ide in &ides {
        let code = ide.code(&browser).await;
        let answers = join_all(ides.iter().map(|ide| ide.redeem(&code, &[]))).await;
        let mut errors: Vec<_> = answers.iter().map(error).collect();
        errors.sort();
        assert_eq!(errors, ["200 ", "400 invalid_grant", "400 invalid_grant"]);
        until("the end of its Session", async || (sessions_of(&api, "alice").await.len() == 1).then_some(())).await;
    }
    let mut present = ides[1].approved(&browser).await;
    for _ in 0..3 {
        let answers = join_all(ides.iter().map(|ide| ide.refresh(&present.refresh, &[]))).await;
        let new: Vec<_> = answers.iter().map(tokens).collect();
        assert!(new[0] == new[1] && new[1] == new[2] && new[0].refresh != present.refresh, "{new:?}");
        present = new[0].clone();
        for ide in &ides {
            assert_eq!(ide.get("docs", "/", &present.access).await.status, 200, "it works at the node that gave it");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn codes_forms_replaced_tokens_and_log_ins_grow_old() {
    if !has_faketime() {
        return;
    }
    let (provider, upstream) = (Provider::start().await, application().await);
    let node = Member::start_with_clock("+0").await;
    let mut all = manifests(&provider, &upstream);
    all[2]["spec"]["aalRules"] =
        json!([{ "condition": { "match": "ctx.assertionMap.sub == 'id-of-bob'" }, "aal": "AAL2" }]);
    let blocks = [
        ("docs", json!({})),
        ("fresh", json!({ "maxAge": { "minutes": 10 } })),
        ("strong", json!({ "minAAL": "AAL2" })),
    ];
    all.extend(blocks.map(|(name, block)| open_to_clients(name, &upstream, block)));
    node.api(&node).await.apply(&all).await;
    let (address, ca) = (node.process().https, node.process().ca_file());
    let [ide, fresh, strong] =
        ["docs", "fresh", "strong"].map(|name| Ide::new(address, &ca, &format!("https://{name}.octelium.test")));
    let browser = Browser::new(&[address], &ca);
    let (stolen, of_fresh) = (ide.approved(&browser).await, fresh.approved(&browser).await);
    let present = tokens(&ide.refresh(&stolen.refresh, &[]).await);
    let (code, page) = (ide.code(&browser).await, browser.open(&ide.url(&[])).await);
    assert_eq!(browser.open(&strong.url(&[])).await.url.path(), "/authenticators/add");

    node.set_clock("+1000");
    provider.script().ahead = 1000;
    assert_eq!(error(&ide.redeem(&code, &[]).await), "400 invalid_grant");
    assert_eq!(press(&browser, &page, "approve").await.split('?').next(), ide.url(&[]).split('?').next());
    assert_eq!(ide.get("docs", "/", &present.access).await.status, 200);
    for token in [&stolen.refresh, &present.refresh] {
        assert_eq!(error(&ide.refresh(token, &[]).await), "400 invalid_grant");
        assert_eq!(ide.get("docs", "/", &present.access).await.status, 401);
    }

    // The client is led back to the person, and they to their provider.
    let refused = fresh.get("fresh", "/", &of_fresh.access).await;
    let challenge = refused.header("www-authenticate").unwrap();
    assert!(challenge.contains("insufficient_user_authentication") && challenge.contains("resource_metadata"));
    assert_eq!(error(&fresh.refresh(&of_fresh.refresh, &[]).await), "400 invalid_grant");
    assert_eq!(browser.step(&fresh.url(&[])).await.next().unwrap().path(), "/login");
    assert_eq!(fresh.get("fresh", "/", &fresh.approved(&browser).await.access).await.status, 200);

    provider.script().person = person("bob");
    let of_bob = strong.approved(&Browser::new(&[address], &ca)).await;
    assert_eq!(strong.get("strong", "/", &of_bob.access).await.status, 200);
}
