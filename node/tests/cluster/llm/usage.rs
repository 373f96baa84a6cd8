//! Reports, records, spans and metrics.

use serde_json::json;

use crate::{
    fixtures::llm::{
        Ctl,
        usage::{PROMPT, report},
    },
    support::{
        api::deletion,
        http::{Connection, get},
        llm::{
            Gateway,
            ask::{Format, chat},
            budget, model, person,
        },
        manifest::{resource, rule},
        until,
    },
};

#[tokio::test]
async fn a_user_counts_in_each_group_and_once_in_the_total() {
    let gateway = Gateway::serving(json!({})).await;
    for ask in [chat("gpt-ok"), chat("gpt-ok").stream(), Format::Messages.to("ok").by(&gateway.bob)] {
        assert_eq!(gateway.ask(&ask).await.status, 200);
    }
    let found = report(&gateway, &["group"], 3).await;
    let mut rows: Vec<_> =
        found.rows.iter().map(|row| (row.names[0].as_str(), row.requests, row.micro_dollars)).collect();
    rows.sort_unstable();
    assert_eq!(rows, [("interns", 1, 600), ("red", 2, 1200), ("staff", 2, 1200)]);
    let total = found.total.unwrap();
    assert_eq!((total.input_tokens, total.output_tokens, total.micro_dollars), (300, 150, 1800));
}

/// Each row's names and its number of requests.
async fn counts(gateway: &Gateway, by: &[&str], requests: u64) -> Vec<String> {
    let rows = report(gateway, by, requests).await.rows;
    rows.iter().map(|row| format!("{}={}", row.names.join("/"), row.requests)).collect()
}

#[tokio::test]
async fn each_request_has_one_payer_which_follows_keys_users_and_groups() {
    let gateway = Gateway::serving(json!({})).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let payer = async |token: &str| gateway.info(&gateway.ask(&chat("gpt-ok").by(token)).await).await["payer"].take();
    let ann =
        |groups: &[&str], payer| resource("User", "ann", json!({ "type": "HUMAN", "groups": groups, "payer": payer }));

    gateway.apply(&[resource("User", "eve", json!({ "type": "HUMAN", "groups": ["staff"] }))]).await;
    assert_eq!(payer(&gateway.ann).await, "red", "the smaller Group");
    gateway.api.core().delete_user(deletion("eve")).await.unwrap();
    assert_eq!(payer(&gateway.ann).await, "staff", "the first of equals");
    gateway.apply(&[ann(&["staff", "red"], "red")]).await;
    assert_eq!(payer(&gateway.ann).await, "red");
    let key = ctl.run("create key lab --user ann --expire-in 1d --payer staff").await;
    assert_eq!(payer(key.trim()).await, "staff");
    gateway.apply(&[ann(&["red"], "")]).await;
    assert_eq!(payer(key.trim()).await, "red", "she has left the key's Group");
    assert!(payer(&person(&gateway.api, "solo", &[]).await).await.is_null());
    assert_eq!(counts(&gateway, &["payer", "provider"], 6).await, ["red/oai=3", "staff/oai=2", "user:solo/oai=1"]);
    assert_eq!(ctl.json("usage get --payer staff --provider oai -o json").await["total"]["microDollars"], 1200);

    let foreign = resource("Credential", "other", json!({ "type": "AUTH_TOKEN", "user": "ann", "payer": "interns" }));
    for document in [foreign, ann(&["red"], "interns")] {
        let refusal = gateway.api.try_apply(&document.to_string()).await.unwrap_err();
        assert!(refusal.message().contains("isn't in a Group `interns`"), "{refusal}");
    }
}

#[tokio::test]
async fn a_payer_without_a_budget_is_no_way_around_that_of_the_team() {
    let gateway = Gateway::serving(json!({})).await;
    let team = resource("Budget", "red", json!({ "for": { "group": "red" }, "every": "MONTH", "total": "0.001" }));
    let ask = chat("gpt-ok").max(50);
    gateway.apply(&[team]).await;
    assert_eq!(gateway.ask(&ask).await.status, 200);
    gateway
        .apply(&[resource("Credential", "ann", json!({ "type": "AUTH_TOKEN", "user": "ann", "payer": "staff" }))])
        .await;
    assert_eq!([gateway.ask(&ask).await.status, gateway.ask(&ask).await.status], [200, 429]);
    assert_eq!(counts(&gateway, &["payer"], 2).await, ["red=1", "staff=1"]);
}

#[tokio::test]
async fn rules_budgets_records_and_reports_see_the_end_user() {
    let gateway = Gateway::start().await;
    let each = budget("each", json!({ "limit": 50, "scope": "OUTPUT", "key": { "eval": "ctx.request.llm.endUser" } }));
    let mut service = gateway.service("ai", json!({ "endUserHeader": "X-Person", "plugins": [each] }));
    let rules = [rule("DENY", "ctx.request.llm.endUser == 'banned'")];
    service["spec"]["authorization"]["inlinePolicies"] = json!([{ "spec": { "rules": rules } }]);
    gateway.apply(&[service]).await;
    let named = |user: &str| chat("gpt-ok").max(50).with(json!({ "user": user })).call(&gateway.ann);
    let translated = Format::Messages.ask("gpt-ok").max(50).with(json!({ "metadata": { "user_id": "=cy\u{1b}[2J" } }));
    for (call, status, end_user) in [
        (named("al"), 200, Some("al")),
        (named("al"), 429, Some("al")),
        (named("banned"), 403, Some("banned")),
        (translated.call(&gateway.ann), 200, Some("=cy\u{1b}[2J")),
        (named("al").header("X-Person", "bo"), 200, Some("bo")),
        (named("al").header("X-Person", "bo").header("x-person", "di"), 400, None),
    ] {
        let answer = gateway.call(call).await;
        assert_eq!(answer.status, status, "{end_user:?}");
        assert_eq!(gateway.info(&answer).await["endUser"].as_str(), end_user);
    }
    assert_eq!(gateway.openai.last().header("x-person"), None);
    assert_eq!(counts(&gateway, &["end-user"], 3).await, ["=cy\u{1b}[2J=1", "al=1", "bo=1"]);
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    for (format, shown) in [("table", "\n=cy"), ("csv", "\n'=cy"), ("json", "\"=cy")] {
        let text = ctl.run(&format!("usage get --by end-user -o {format}")).await;
        assert!(text.contains(shown) && !text.contains('\u{1b}'), "{text:?}");
    }
    assert_eq!(ctl.json("usage get --end-user bo -o json").await["total"]["requests"], 1);
}

#[tokio::test]
async fn estimates_are_a_part_of_the_cost() {
    let gateway = Gateway::serving(json!({})).await;
    for model in ["gpt-ok", "gpt-nousage"] {
        assert_eq!(gateway.ask(&chat(model)).await.status, 200);
    }
    let total = report(&gateway, &[], 2).await.total.unwrap();
    assert_eq!((total.estimated_requests, total.micro_dollars - total.estimated_micro_dollars), (1, 600));
}

#[tokio::test]
async fn a_name_that_looks_like_a_formula_stays_text_in_csv() {
    let gateway = Gateway::serving(json!({ "models": [model("*", &["oai"])] })).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    gateway.openai.behave("ok");
    for name in ["=SUM(1)", "+SUM(1)", "@SUM(1)", "x,=SUM(1)"] {
        assert_eq!(gateway.ask(&chat(name)).await.status, 200);
    }
    report(&gateway, &[], 4).await;
    let csv = ctl.run("usage get --by model -o csv").await;
    assert_eq!(csv.matches("SUM(1)").count(), 4, "{csv}");
    assert!(csv.lines().all(|line| !line.trim_start_matches('"').starts_with(['=', '+', '@'])), "{csv}");
    assert!(csv.contains("x,=SUM(1)\""), "{csv}");
}

#[tokio::test]
async fn metrics_count_tokens_and_a_budget_warns_once() {
    let day = budget("team-day", json!({ "limit": 200, "scope": "OUTPUT", "warnAt": [50] }));
    let gateway = Gateway::serving(json!({ "plugins": [day] })).await;
    for _ in 0..4 {
        assert_eq!(gateway.ask(&chat("gpt-ok").max(50).stream()).await.status, 200);
    }
    let scrape = async || {
        Connection::plain(gateway.nodes[0].process().metrics.unwrap())
            .await
            .call(&get("metrics", "/metrics"))
            .await
            .text()
    };
    let has = |text: &str, name: &str, value: f64| {
        let lines = text.lines().filter(|line| line.starts_with("gen_ai_client_") && line.contains(name));
        lines.filter(|line| !line.contains("_bucket")).any(|line| line.rsplit(' ').next().unwrap().parse() == Ok(value))
    };
    let text =
        until("the metrics", async || Some(scrape().await).filter(|text| has(text, "inference_duration", 4.0))).await;
    for (name, value) in [("usage_input_tokens", 400.0), ("usage_output_tokens", 200.0), ("time_to_first_chunk", 4.0)] {
        assert!(has(&text, name, value), "{name} in {text}");
    }
    assert!(!text.contains("\"ann\""), "Users aren't labels by default");
    let warnings = || gateway.nodes[0].read("errors").lines().filter(|line| line.contains("team-day")).count();
    assert_eq!(until("the warning", async || Some(warnings()).filter(|count| *count > 0)).await, 1);
    let series = r#"octelium_budget_warnings_total{octelium_service="ai.default",octelium_plugin="team-day",octelium_percent="50"} 1"#;
    until(series, async || scrape().await.contains(series).then_some(())).await;
}

#[tokio::test]
async fn a_record_holds_the_prompt_only_if_asked() {
    let visibility =
        json!({ "enableRequestBodyMap": true, "enableResponseBodyMap": true, "includeAllRequestHeaders": true });
    let gateway = Gateway::serving(json!({ "visibility": visibility })).await;
    let answer = gateway.call(chat("gpt-ok").saying(PROMPT).anonymous().header("X-Goog-Api-Key", &gateway.ann)).await;
    let record = gateway.record(&answer).await.to_string();
    assert!(record.contains(PROMPT) && record.contains("café") && !record.contains(&gateway.ann), "{record}");
}
