//! Who pays for a call to a model, and who sees that. At the company's price, a call of `gpt-ok` costs $0.0006.

use octelium_api::control::{ListBatchesRequest, RateLimitSelector, ResetRateLimitsRequest, SummarizeUsageRequest};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        llm::{Ctl, counters},
        teams::{denied, invalid, key, team},
    },
    support::{
        api::{Api, by_name, deletion},
        batches::{Account, calls},
        llm::{
            Gateway,
            ask::{Ask, Format, chat},
            budget, model, person, with,
        },
        manifest::{inline, resource, rule, secret},
        provider::Vendor,
        until,
    },
};

/// Of $1 in all, unless `more` says otherwise.
fn monthly(name: &str, more: Value) -> Value {
    resource("Budget", name, with(json!({ "every": "MONTH", "total": 1 }), more))
}

fn call(token: &str) -> Ask {
    chat("gpt-ok").max(50).by(token)
}

/// How many such requests pass before a budget refuses one.
async fn admitted(gateway: &Gateway, ask: &Ask) -> usize {
    for count in 0..10 {
        let response = gateway.ask(ask).await;
        if response.status != 200 {
            assert_eq!(response.code(), "BUDGET_EXCEEDED", "{}", response.text());
            return count;
        }
    }
    panic!("no budget refuses");
}

async fn ok(gateway: &Gateway, ask: &Ask) {
    let response = gateway.ask(ask).await;
    assert_eq!(response.status, 200, "{}", response.text());
}

async fn spent(api: &Api, budgets: &[&str]) -> Vec<String> {
    let mut all = Vec::new();
    for name in budgets {
        all.push(api.core().get_budget(by_name(name)).await.unwrap().into_inner().status.unwrap().total.unwrap().spent);
    }
    all
}

/// Each row as `NAME/NAME=MICRODOLLARS`.
async fn usage(api: &Api, by: &str) -> String {
    let request = SummarizeUsageRequest { by: by.split(',').map(str::to_owned).collect(), ..Default::default() };
    let rows = api.control().summarize_usage(request).await.unwrap().into_inner().rows;
    rows.iter().map(|row| format!("{}={}", row.names.join("/"), row.micro_dollars)).collect::<Vec<_>>().join(" ")
}

/// Creates or changes a team that may reach OpenAI's mock, and returns its lead.
async fn lead_of(gateway: &Gateway, name: &str, more: Value) -> Api {
    let lead = person(&gateway.api, &format!("{name}-lead"), &[&format!("{name}-leads")]).await;
    let upstreams = json!({ "upstreams": [gateway.openai.url().trim_start_matches("http://")] });
    gateway.apply(&[team(name, with(upstreams, more))]).await;
    gateway.api.with(&lead)
}

/// `ai.red` and its Secret. The configuration `own` has that, and `oai` the company's.
fn models_of_red(gateway: &Gateway, configs: &[&str], llm: Value) -> [Value; 2] {
    let lent = gateway.configs().remove(0);
    let own =
        with(lent.clone(), json!({ "name": "own", "llm": { "auth": { "bearer": { "fromSecret": "key.red" } } } }));
    let mut service = gateway.service("ai.red", llm);
    service["spec"]["authorization"] = inline(&[rule("ALLOW", "true")]);
    service["spec"]["dynamicConfig"]["configs"] =
        [own, lent].into_iter().filter(|config| configs.iter().any(|name| config["name"] == *name)).collect();
    [secret("key.red", &Vendor::OpenAi.key()), service]
}

#[tokio::test]
async fn at_another_teams_models_the_callers_team_pays_and_its_key_is_limited() {
    let gateway = &Gateway::serving(json!({})).await;
    let red = lead_of(gateway, "red", json!({})).await;
    red.apply(&models_of_red(gateway, &["own"], json!({ "models": [model("gpt-*", &["own"])] }))).await;
    let blue = lead_of(gateway, "blue", json!({ "sharedServices": [{ "name": "ai.red" }, { "name": "ai" }] })).await;
    let of_team = |name: &str| monthly(name, json!({ "for": { "team": name } }));
    gateway.apply(&[of_team("red"), of_team("blue"), monthly("company", json!({ "total": 0.0006 }))]).await;
    let bot = &key(&blue, "bot.blue", json!({})).await.unwrap();
    blue.apply(&[monthly("bot.blue", json!({ "for": { "key": "bot.blue" }, "total": 0.0012 }))]).await;

    assert_eq!(admitted(gateway, &call(bot).at("ai.red")).await, 2);
    ok(gateway, &call(&gateway.bob).at("ai.red")).await;
    assert_eq!(spent(&gateway.api, &["blue", "red", "company"]).await, ["0.0012", "0.0006", "0"]);
    assert_eq!(usage(&gateway.api, "team,payer").await, "blue/team:blue=1200 red/team:red=600");
    assert_eq!(usage(&blue, "user,provider").await, "bot.blue/=1200");
    assert_eq!(usage(&red, "user,provider").await, "bob/own=600 bot.blue/own=1200");

    let reset = async |api: &Api, name: &str| {
        let selector = Some(RateLimitSelector { plugin: format!("budget/{name}"), ..Default::default() });
        api.control().reset_rate_limits(ResetRateLimitsRequest { selector, all: false }).await
    };
    for (api, name) in [(&red, "bot.blue"), (&blue, "blue"), (&blue, "company")] {
        denied(reset(api, name).await, "their own Budgets");
    }
    assert_eq!(reset(&blue, "bot.blue").await.unwrap().into_inner().count, 1);
    let passing = until("the reset", async || Some(gateway.ask(&call(bot)).await).filter(|it| it.status == 200)).await;

    let refused = gateway.ask(&call(bot)).await;
    assert!(refused.text().contains("`company`") && !refused.text().contains('$'), "{}", refused.text());
    let headers = format!("{:?} {:?}", passing.headers, refused.headers);
    assert!(headers.contains("q=1200;") && headers.contains("q=1000000;") && !headers.contains("company"), "{headers}");
    assert!(gateway.ask(&call(&gateway.bob)).await.text().contains("`company` of $0.0006"));
}

#[tokio::test]
async fn a_lent_key_counts_for_the_company_at_the_companys_prices() {
    let gateway = &Gateway::serving(json!({})).await;
    let lent = json!({ "lentSecrets": [{ "name": "openai-key", "origins": [gateway.openai.url()] }] });
    let red = lead_of(gateway, "red", lent).await;
    let target = |config: &str, model: &str, price: u32| json!({ "config": config, "model": model, "price": { "input": price, "output": price } });
    let models = json!([
        { "name": "free", "targets": [target("oai", "gpt-ok", 0)] },
        { "name": "dear", "targets": [target("oai", "gpt-ok", 900)] },
        { "name": "unknown", "targets": [target("oai", "qwen3-32b", 0)] },
        { "name": "own-first", "targets": [target("own", "gpt-ok", 100), target("oai", "gpt-ok", 0)] },
    ]);
    red.apply(&models_of_red(gateway, &["own", "oai"], json!({ "models": models }))).await;
    let bot = &key(&red, "bot.red", json!({})).await.unwrap();
    let ask = |model: &str| chat(model).max(50).by(bot).at("ai.red");
    gateway.apply(&[monthly("red", json!({ "for": { "team": "red" } }))]).await;
    ok(gateway, &ask("unknown")).await;

    gateway.apply(&[monthly("company", json!({ "isCeiling": true }))]).await;
    assert_eq!(gateway.ask(&ask("unknown")).await.code(), "UNPRICED");
    for model in ["free", "dear", "own-first"] {
        ok(gateway, &ask(model)).await;
    }
    assert_eq!(usage(&gateway.api, "model").await, "dear=600 free=600 own-first=15000 unknown=0");
    assert_eq!(spent(&gateway.api, &["company", "red"]).await, ["0.0012", "0.0162"]);

    let raised = json!({ "models": [{ "name": "smart", "targets": [target("oai", "gpt-ok", 20)] }] });
    gateway.apply(&[gateway.service("ai", raised)]).await;
    ok(gateway, &ask("free")).await;
    assert_eq!(spent(&gateway.api, &["company"]).await, ["0.0042"]);

    gateway.apply(&[monthly("company", json!({ "isCeiling": true, "total": 0.0042 }))]).await;
    assert_eq!(admitted(gateway, &ask("free")).await, 0);
    ok(gateway, &ask("own-first")).await;
}

#[tokio::test]
async fn only_the_company_lets_a_lent_key_be_charged_at_an_estimate() {
    let gateway = &Gateway::serving(json!({})).await;
    let lent = json!({ "lentSecrets": [{ "name": "openai-key", "origins": [gateway.openai.url()] }] });
    let red = lead_of(gateway, "red", lent).await;
    let models = json!([{ "name": "qwen*", "targets": [{ "config": "oai" }] }]);
    let estimating = json!({ "models": models, "estimatePrices": true });
    red.apply(&models_of_red(gateway, &["oai"], estimating.clone())).await;
    let ask = chat("qwen3-32b").max(50).by(&key(&red, "bot.red", json!({})).await.unwrap()).at("ai.red");
    gateway.apply(&[monthly("company", json!({}))]).await;
    assert_eq!(gateway.ask(&ask).await.code(), "UNPRICED");

    gateway.apply(&[gateway.service("ai", estimating)]).await;
    red.apply(&models_of_red(gateway, &["oai"], json!({ "models": models }))).await;
    ok(gateway, &ask).await;
    assert_eq!(spent(&gateway.api, &["company"]).await, ["0.0035"]);
}

#[tokio::test]
async fn a_team_replaces_a_groups_total_and_not_a_persons_cap() {
    let gateway = &Gateway::serving(json!({})).await;
    let shares = json!([{ "name": "ai", "models": ["gpt-*"] }]);
    lead_of(gateway, "help", json!({ "members": { "groups": ["interns"] }, "sharedServices": shares })).await;
    let capped = |more| monthly("interns", with(json!({ "for": { "group": "interns" }, "perUser": 0.0018 }), more));
    gateway.apply(&[monthly("help", json!({ "for": { "team": "help" } })), capped(json!({}))]).await;

    // One cap counts what the Group pays for, and what the team does.
    ok(gateway, &chat("claude-opus-5").max(50).by(&gateway.bob)).await;
    assert_eq!(admitted(gateway, &call(&gateway.bob)).await, 2);
    assert_eq!(spent(&gateway.api, &["help", "interns"]).await, ["0.0012", "0.0006"]);

    gateway.apply(&[capped(json!({ "total": 0, "exceptions": [{ "user": "bob", "amount": 1 }] }))]).await;
    until("the exception", async || (gateway.ask(&call(&gateway.bob)).await.status == 200).then_some(())).await;
}

#[tokio::test]
async fn a_team_pays_for_limits_and_sees_only_what_its_members_do_for_it() {
    let (gateway, account) = (&Gateway::serving(json!({})).await, Account::start().await);
    let shares = json!([{ "name": "ai", "models": ["gpt-*", "claude-ok"] }]);
    let lead =
        lead_of(gateway, "help", json!({ "members": { "groups": ["interns"] }, "sharedServices": shares })).await;
    let (root, bob) = (&gateway.api, &gateway.bob);
    gateway.apply(&[monthly("interns", json!({ "for": { "group": "interns" }, "total": 0 }))]).await;
    lead.apply(&[monthly("each.help", json!({ "for": { "team": "help" }, "perUser": 1 }))]).await;
    assert_eq!(admitted(gateway, &call(bob)).await, 0, "no administrator has limited the team");

    let (of_team, of_group) = (json!({ "for": { "team": "help" } }), json!({ "for": { "group": "interns" } }));
    gateway.apply(&[monthly("help", of_team), monthly("interns", of_group)]).await;
    let of_user = |user: &str| {
        monthly("one.help", json!({ "for": { "user": user }, "total": 0.0012, "models": ["gpt-ok", "claude-opus-5"] }))
    };
    invalid(&lead, &of_user("bot.other"), "spec.for.user").await;
    for (user, is_member) in [("ann", false), ("nobody", false), ("bob", true)] {
        let warnings = lead.apply(&[of_user(user)]).await.results[0].warnings.concat();
        assert_eq!(warnings.contains("is no member"), !is_member, "{warnings}");
    }
    assert_eq!(admitted(gateway, &call(bob)).await, 2);
    ok(gateway, &chat("claude-opus-5").max(50).by(bob)).await;
    assert_eq!(spent(&lead, &["help", "each.help", "one.help"]).await, ["0.0012"; 3]);
    assert_eq!(spent(root, &["interns"]).await, ["0.0006"]);
    assert_eq!(usage(root, "team,payer").await, "/interns=600 help/team:help=1200");
    assert_eq!(usage(&lead, "user,group,model").await, "bob//gpt-ok=1200");

    gateway.apply(&[account.serve(gateway.service("ai", json!({})))]).await;
    account.hold();
    for (models, status) in
        [(["claude-ok"; 2], 200), (["claude-opus-5"; 2], 200), (["claude-ok", "claude-opus-5"], 400)]
    {
        let batch = calls::create_inline(&models.map(|model| Format::Messages.ask(model).max(100))).token(bob);
        let response = gateway.call(batch).await;
        assert_eq!(response.status, status, "{}", response.text());
    }
    let pending =
        async |api: &Api| api.control().list_batches(ListBatchesRequest::default()).await.unwrap().into_inner().total;
    assert_eq!((pending(&lead).await, pending(root).await), (1, 2));
    // What was begun for the team stays its own.
    gateway.apply(&[team("help", json!({}))]).await;
    account.finish();
    until("the charges", async || (pending(root).await == 0).then_some(())).await;
    assert_eq!(usage(&lead, "payer").await, "team:help=1260");
    assert_eq!(spent(root, &["help", "interns"]).await, ["0.00126", "0.00066"]);
}

#[tokio::test]
async fn a_namesake_starts_from_zero_unless_that_refills_an_administrators_budget() {
    let gateway = &Gateway::serving(json!({})).await;
    let root = &gateway.api;
    gateway.apply(&[monthly("each", json!({ "total": null, "perUser": 0.0012 }))]).await;
    for _ in 0..2 {
        assert_eq!(admitted(gateway, &call(&person(root, "sam", &[]).await)).await, 2);
        let listed = counters(root).await.into_iter().map(|it| (it.key, it.used));
        assert_eq!(listed.collect::<Vec<_>>(), [("user:sam".to_owned(), 1200)]);
        root.core().delete_user(deletion("sam")).await.unwrap();
    }
    assert_eq!(spent(root, &["each"]).await, ["0.0024"]);

    for _ in 0..2 {
        let red = lead_of(gateway, "red", json!({ "sharedServices": [{ "name": "ai" }] })).await;
        let llm =
            json!({ "models": [model("gpt-*", &["own"])], "plugins": [budget("all", json!({ "limit": 100_000 }))] });
        red.apply(&models_of_red(gateway, &["own"], llm)).await;
        gateway.apply(&[monthly("red", json!({ "for": { "team": "red" }, "perUser": 1 }))]).await;
        assert_eq!(usage(&red, "user").await, "");
        assert!(counters(&red).await.iter().all(|counter| counter.used == 0));
        assert_eq!(spent(&red, &["red"]).await, ["0"]);
        ok(gateway, &call(&gateway.bob).at("ai.red")).await;

        red.apply(&[monthly("bot.red", json!({ "for": { "key": "bot.red" }, "total": 0.0006 }))]).await;
        for expected in [1, 1, 0] {
            assert_eq!(admitted(gateway, &call(&key(&red, "bot.red", json!({})).await.unwrap())).await, expected);
            red.core().delete_user(deletion("bot.red")).await.unwrap();
        }
        assert_eq!(usage(&red, "user").await, "bob=600 bot.red=1200");
        root.core().delete_budget(deletion("bot.red")).await.unwrap();
        root.core().delete_budget(deletion("red")).await.unwrap();
        root.core().delete_service(deletion("ai.red")).await.unwrap();
        root.core().delete_secret(deletion("key.red")).await.unwrap();
        root.core().delete_namespace(deletion("red")).await.unwrap();
    }
    assert_eq!(usage(root, "payer").await, "team:red=3600 user:sam=2400");
}

#[tokio::test]
async fn a_restore_keeps_usage_and_spending_with_their_teams() {
    let (old, new) = (Gateway::serving(json!({})).await, Gateway::serving(json!({})).await);
    // Only `red` exists in the new cluster already, with another uid.
    for (gateway, name) in [(&old, "red"), (&old, "blue"), (&new, "red")] {
        let lead = lead_of(gateway, name, json!({ "sharedServices": [{ "name": "ai" }] })).await;
        gateway.apply(&[monthly(name, json!({ "for": { "team": name } }))]).await;
        ok(gateway, &call(&key(&lead, &format!("bot.{name}"), json!({})).await.unwrap())).await;
    }
    let (Some(at_old), Some(at_new)) = (Ctl::new(&old).await, Ctl::new(&new).await) else { return };
    let reader = new.api.with(&person(&new.api, "reader", &["red-leads", "blue-leads"]).await);
    let (file, passphrase) = (new.nodes[0].path("backup").display().to_string(), "a long enough passphrase");
    at_old.run_with(&format!("backup {file} --passphrase-file -"), passphrase).await;
    at_new.run_with(&format!("restore {file} --passphrase-file - --yes"), passphrase).await;
    assert_eq!(usage(&reader, "team").await, "blue=600 red=1200");
    assert_eq!(spent(&reader, &["blue", "red"]).await, ["0.0006", "0.0012"]);
}
