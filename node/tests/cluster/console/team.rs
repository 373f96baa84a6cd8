//! A team's calls, who spent its money, and its models.

use octelium_api::control::{AccessLogFilter, ReadAccessLogRequest};
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::{
    rows,
    spending::{assert_shows, browser_of, monthly},
};
use crate::{
    fixtures::{
        console::support::{open, visit},
        people::support::browser::Page,
        teams::{Teams, open_service, team},
    },
    support::{
        api::{Api, by_name},
        http::get,
        llm::{Gateway, ask::chat, person},
        manifest::resource,
        shell::shell,
        until,
    },
};

async fn count_calls(api: &Api, team: &str) -> Result<usize, Status> {
    let filter = Some(AccessLogFilter { team: team.to_owned(), ..Default::default() });
    let request = ReadAccessLogRequest { filter, limit: 100, ..Default::default() };
    Ok(api.control().read_access_log(request).await?.into_inner().records.len())
}

#[tokio::test]
async fn a_lead_sees_what_members_did_for_the_team_and_none_of_their_other_work() {
    let gateway = Gateway::serving(json!({})).await;
    let lead = gateway.api.with(&person(&gateway.api, "lea", &["payments-leads"]).await);
    person(&gateway.api, "bea", &["search-leads"]).await;
    let dev = person(&gateway.api, "dev", &[]).await;
    let share = |model: &str| json!({ "members": { "users": ["dev"] }, "sharedServices": [{ "name": "ai", "models": [model] }] });
    gateway.apply(&[team("payments", share("gpt-*")), team("search", share("gemini-*"))]).await;
    gateway.apply(&[monthly("payments", json!({ "team": "payments" }), "1")]).await;

    let mut calls = Vec::new();
    for model in ["gpt-ok", "claude-ok", "gemini-ok"] {
        let call = gateway.ask(&chat(model).max(50).by(&dev)).await;
        assert_eq!(call.status, 200, "{model}");
        calls.push(format!("r{}", gateway.record(&call).await["metadata"]["id"].as_str().unwrap()));
    }
    gateway.apply(&[monthly("payments", json!({ "team": "payments" }), "0.0001")]).await;
    let refused = until("the refusal", async || {
        let call = gateway.ask(&chat("gpt-ok").max(50).by(&dev)).await;
        (call.status == 429).then(|| call.decision().to_owned())
    })
    .await;

    for api in [&lead, &gateway.api] {
        let browser = browser_of(&gateway, api).await;
        let page = visit(&browser, "/team?name=payments").await;
        assert_shows(&page, &["ai (only the model gpt-*)", "This month by person", ">dev</a></span><b>$0.00"], &[]);
        let has_refusal = |list: &Page| rows(list) == [format!("r{refused}")];
        let failed =
            until("the record", async || Some(browser.click(&page, "Failed calls").await).filter(has_refusal)).await;
        assert_shows(&browser.click(&failed, "/v1/chat/completions").await, &["Refused", "payments"], &[]);

        for link in ["Recent calls", "dev"] {
            let shown = rows(&browser.click(&page, link).await);
            let has = |call: &String| shown.contains(call);
            assert_eq!(calls.iter().map(has).collect::<Vec<_>>(), [true, false, false], "{link}");
        }
    }
    assert_eq!(count_calls(&gateway.api, "search").await.unwrap(), 1);

    // Another's team looks like none.
    let browser = browser_of(&gateway, &lead).await;
    assert_eq!(visit(&browser, &format!("/call?id={}", &calls[1][1..])).await.status, 404);
    for team in ["search", "missing", "default"] {
        let status = count_calls(&lead, team).await.unwrap_err();
        assert!(
            status.code() == Code::NotFound && status.message().ends_with(&format!("you can see no team `{team}`"))
        );
    }
    assert_eq!(count_calls(&gateway.api.with(&dev), "search").await.unwrap(), 1);
}

#[tokio::test]
async fn logs_selects_a_team_and_not_an_earlier_one_of_its_name() {
    let teams = Teams::start().await;
    let Some(shell) = shell(&teams.cluster).await else { return };
    let root = &teams.cluster.api;
    let shared = || team("search", json!({ "sharedServices": [{ "name": "wiki" }] }));
    root.apply(&[open_service("wiki", &teams.search.url(), json!({})), teams.orders(json!({})), shared()]).await;
    let [ann, _, bea] = &teams.tokens;
    for (service, path, token) in [("wiki", "/shared", bea), ("wiki", "/other", ann), ("orders.payments", "/own", bea)]
    {
        assert_eq!(teams.cluster.call(&get(service, path).token(token)).await.status, 200);
    }

    let logs = async |team: &str| shell.run(&["logs", "--team", team]).await.ok();
    let of_payments =
        until("the records", async || Some(logs("Payments").await).filter(|out| out.contains("/own"))).await;
    let of_search =
        until("the records", async || Some(logs("search").await).filter(|out| out.contains("/shared"))).await;
    assert_eq!([of_payments.lines().count(), of_search.lines().count()], [1, 1], "{of_payments}{of_search}");
    let top = shell.run(&["top", "--once", "--team", "search"]).await.ok();
    assert!(top.contains("bea") && !top.contains("ann"), "{top}");
    let typo = shell.run(&["logs", "--team", "serach"]).await;
    assert!(typo.code != 0 && typo.errors.contains("no team `serach`"), "{typo:?}");

    shell.run(&["delete", "team", "search"]).await.ok();
    root.apply(&[shared()]).await;
    assert_eq!(logs("search").await, "");
}

#[tokio::test]
async fn a_teams_models_have_a_flag_and_a_form() {
    let teams = Teams::start().await;
    let Some(shell) = shell(&teams.cluster).await else { return };
    let root = &teams.cluster.api;
    let run = async |line: &str| shell.run(&line.split(' ').collect::<Vec<_>>()).await;
    let shares = async || {
        let team = root.core().get_namespace(by_name("red")).await.unwrap().into_inner();
        let shares = team.spec.unwrap().team.unwrap().shared_services;
        shares.iter().map(|share| json!([share.name, share.models])).collect::<Value>()
    };
    root.apply(&[resource("Service", "wiki", json!({ "upstream": "http://127.0.0.1:9", "allow": {} }))]).await;
    run("create provider one --url http://127.0.0.1:9/v1 --price 1/2").await.ok();
    run("create model fast --target one/small").await.ok();
    run("create model smart --target one/big").await.ok();

    let unshared = run("create team red --share wiki --model fast").await;
    assert!(unshared.code != 0 && unshared.errors.contains("no Service with models"), "{unshared:?}");
    run("create team red --member vic --share wiki,ai --model fast").await.ok();
    assert_eq!(shares().await, json!([["wiki", []], ["ai", ["fast"]]]));
    for verb in ["get", "describe"] {
        assert!(run(&format!("{verb} team red")).await.ok().contains("fast at ai"));
    }

    // What a provider adds is no gain for a team that is limited to other names.
    let added = run("create provider other --url http://127.0.0.1:9/v1 --price 1/2").await;
    assert!(added.code == 0 && !added.errors.contains("vic"), "{added:?}");
    let widened = run("set team red --model fast,other/*").await.errors;
    assert!(widened.contains("vic gains model other/* at ai: always") && !widened.contains("wiki"), "{widened}");
    let partly = run("set team red --model fast,one/small").await.errors;
    assert!(partly.contains("vic gains model one/* at ai: if the model is fast or one/small"), "{partly}");

    run("create provider two --service more --url http://127.0.0.1:9/v1 --price 1/2").await.ok();
    let second = run("set team red --share wiki,ai,more").await.errors;
    assert!(second.contains("the team gets all models of `more`"), "{second}");
    run("set team red --share ai,more --model fast").await.ok();
    run("set team red share+=wiki model+=smart").await.ok();
    assert_eq!(shares().await, json!([["ai", ["fast", "smart"]], ["more", ["fast", "smart"]], ["wiki", []]]));
    run("unset team red model").await.ok();
    assert_eq!(shares().await, json!([["ai", []], ["more", []], ["wiki", []]]));

    let browser = open(root, &[teams.cluster.https], &teams.cluster.node.ca_file).await;
    let send = async |models: &str| {
        let form = visit(&browser, "/team-settings?name=red").await;
        browser.submit(&form, form.url.path(), &[("services", "ai"), ("models", models)]).await
    };
    assert_eq!(send("fast, smart").await.status, 200);
    assert_shows(&visit(&browser, "/team?name=red").await, &["ai (only the models fast, smart)"], &[]);
    assert!(send("").await.text().contains("an empty list allows every model"));
    assert_eq!(shares().await, json!([["ai", ["fast", "smart"]]]));
}
