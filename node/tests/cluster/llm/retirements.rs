//! Models that their providers retire. The nodes of tests take 2020-01-01 for today.

use octelium_api::{
    control::ListEventsRequest,
    core::event::{Severity, Type},
};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        events::expect,
        llm::{Ctl, usage::report},
    },
    support::{
        llm::{Gateway, ask::chat, model},
        manifest::{inline, rule},
    },
};

/// Groq's models, each with its last day.
fn table(models: &[(&str, &str)]) -> String {
    let entry = |day| json!({ "mode": "chat", "input_cost_per_token": 1e-6, "output_cost_per_token": 4e-6, "deprecation_date": day });
    Value::Object(models.iter().map(|(name, day)| (format!("groq/{name}"), entry(day))).collect()).to_string()
}

fn at_groq(gateway: &Gateway, models: &[Value]) -> Value {
    let mut service = gateway.service("ai", json!({ "models": models }));
    service["spec"]["dynamicConfig"]["configs"][0]["llm"]["translation"]["provider"] = "GROQ".into();
    service
}

#[tokio::test]
async fn whoever_configures_a_model_near_its_end_is_told() {
    let gateway = Gateway::start().await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let days = [
        ("gone", "2020-01-01"),
        ("ok", "2020-03-31"),
        ("far", "2020-04-01"),
        ("odd", "<b>soon</b>"),
        ("none", "2020-13-45"),
    ];
    ctl.run_with("update prices -", &table(&days)).await;

    let mut models = Vec::from(days.map(|(name, _)| model(&format!("my-{name}"), &[&format!("oai/{name}")])));
    models.push(model("elsewhere", &["ant/gone"]));
    models.push(json!({ "name": "deployed", "targets": [{ "config": "oai", "model": "prod", "baseModel": "gone" }] }));
    let applied = ctl.output("apply -f - --wait", &at_groq(&gateway, &models).to_string()).await;
    let errors = String::from_utf8(applied.stderr).unwrap();
    assert!(applied.status.success(), "{errors}");
    let warnings: Vec<_> = errors.lines().filter_map(|line| Some(line.split_once("model `")?.1)).collect();
    let expected = [
        "deployed` at `oai`: by the catalog, `gone` was retired on 2020-01-01; choose a newer model",
        "my-gone` at `oai`: by the catalog, `gone` was retired on 2020-01-01; choose a newer model",
        "my-ok` at `oai`: by the catalog, `ok` will be retired on 2020-03-31; choose a newer model",
    ];
    assert_eq!(warnings, expected, "{errors}");

    for command in ["get prices far", "get prices far --service ai", "get models my-far"] {
        let shown = ctl.run(command).await;
        assert!(shown.contains("RETIRES") && shown.contains("2020-04-01"), "{command}: {shown}");
    }
    assert!(!ctl.run("get models my-odd elsewhere").await.contains("RETIRES"));
    gateway.openai.behave("tools");
    let checked = ctl.output("check models ai --model my-ok", "").await;
    let shown = String::from_utf8([checked.stdout, checked.stderr].concat()).unwrap();
    assert!(checked.status.success() && shown.contains("will be retired on 2020-03-31"), "{shown}");
}

#[tokio::test]
async fn an_event_names_the_callers_of_a_model_until_nothing_leads_to_it() {
    let gateway = Gateway::start().await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let any = model("groq/*", &["oai/*"]);
    gateway.apply(&[at_groq(&gateway, &[any.clone(), model("fast", &["oai/unused"])])]).await;
    gateway.openai.behave("ok");
    // Spellings of one model make one event.
    for name in ["groq/ok", "groq/ok-2019-05-05", "groq/other"] {
        assert_eq!(gateway.ask(&chat(name)).await.status, 200);
    }
    report(&gateway, &["model"], 3).await;

    ctl.run_with("update prices -", &table(&[("ok", "2020-02-01"), ("unused", "2019-12-01"), ("other", "2020-02-02")]))
        .await;
    let titles =
        ["oai/ok of Service ai will be retired on 2020-02-01", "oai/unused of Service ai was retired on 2019-12-01"];
    let events = expect(&gateway.api, Type::ModelRetiring, &titles).await;
    assert!(events[0].detail.ends_with("Called in the last 7 days by key ann."), "{events:?}");
    assert!(events[1].detail.contains("newer target for model fast. No call"), "{events:?}");
    assert!(events.iter().all(|event| event.severity() == Severity::Warning), "{events:?}");

    // Only who may read both usage and targets learns of it.
    for (name, methods, count) in [
        ("targets", "['ListTargets']", 0),
        ("usage", "['SummarizeUsage']", 0),
        ("both", "['ListTargets', 'SummarizeUsage']", 2),
    ] {
        let rights = inline(&[rule("ALLOW", &format!("ctx.request.grpc.method in {methods}"))]);
        let reader = gateway.api.with(&gateway.api.caller_of(name, json!({ "authorization": rights })).await);
        let request = ListEventsRequest { types: vec![Type::ModelRetiring.into()], ..Default::default() };
        assert_eq!(reader.control().list_events(request).await.unwrap().into_inner().events.len(), count, "{name}");
    }

    gateway.apply(&[at_groq(&gateway, &[any, model("fast", &["oai/other"])])]).await;
    ctl.run_with("update prices -", &table(&[("ok", "2020-01-01"), ("unused", "2019-12-01")])).await;
    let events = expect(&gateway.api, Type::ModelRetiring, &["oai/ok of Service ai was retired on 2020-01-01"]).await;
    assert_eq!(events[0].severity(), Severity::Critical);

    gateway.apply(&[at_groq(&gateway, &[model("fast", &["oai/other"])])]).await;
    expect(&gateway.api, Type::ModelRetiring, &[]).await;
}
