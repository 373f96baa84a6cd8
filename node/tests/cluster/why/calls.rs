//! The course of a call: providers' errors, attempts, edits, cost and budgets.

use std::io::Write;

use octelium_api::{
    control::{
        AccessLogFilter, ReadAccessLogRequest,
        call_attempt::Outcome,
        explanation::{Cause, Verdict},
    },
    why,
};
use serde_json::{Value, json};

use super::{assert_lines, explained};
use crate::{
    fixtures::{
        llm::Ctl,
        teams::{key, team},
    },
    support::{
        api::Api,
        collector::assert_has,
        llm::{Gateway, ask::chat, budget, exchange::Exchange, model, person},
        manifest::{inline, resource, rule, secret},
        provider::Vendor,
        upstream::{Reply, Seen, Upstream, answer},
    },
};

/// It looks like no key, so only the knowledge of what was sent can remove it.
const CREDENTIAL: &str = "opensesame";
const PROMPT: &str = "We merge with Initech on Monday";

async fn id_of(gateway: &Gateway, exchange: &Exchange) -> String {
    gateway.record(exchange).await["metadata"]["id"].as_str().unwrap().to_owned()
}

async fn records(api: &Api, failed: bool) -> String {
    let request =
        ReadAccessLogRequest { filter: Some(AccessLogFilter { failed, ..Default::default() }), ..Default::default() };
    let pages = api.control().read_access_log(request).await.unwrap().into_inner().pages;
    pages.into_iter().flat_map(|page| page.records).collect()
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn error(message: &str) -> String {
    let error = json!({ "message": message, "type": "invalid_request_error", "code": "bad_value", "param": "top_p" });
    json!({ "error": error, "failed_generation": PROMPT }).to_string()
}

/// Fails as its model says.
fn failing(seen: &Seen) -> Reply {
    let request: Value = serde_json::from_slice(&seen.body).unwrap();
    let (messages, json) = (&request["messages"], ("Content-Type", "application/json"));
    let events = |first: &str| {
        let last = error(&format!("The tool failed for {CREDENTIAL}: {PROMPT}"));
        let headers = [("Content-Type", "text/event-stream"), ("X-Request-Id", "req_7")];
        answer("200 OK", &headers, format!("{first}data: {last}\n\n"))
    };
    match request["model"].as_str().unwrap() {
        "plain" => answer("400 Bad", &[json, ("X-Request-Id", "req_7")], error("'top_p' is\u{1b}[2J too high.")),
        "zipped" => answer("400 Bad", &[json, ("Content-Encoding", "gzip")], gzip(&error("It was compressed."))),
        "echo" => {
            let said = format!("[{{'msg': 'Field required', 'input': {messages}}}] in {}", messages[0]["content"]);
            answer("422 Bad", &[json], error(&said))
        }
        "key" => answer("401 No", &[json], error(&format!("{} is wrong.", seen.header("authorization").unwrap()))),
        "page" => answer("502 Bad", &[], format!("<html><title>Bad gateway</title><p>{PROMPT}</p></html>")),
        "early" => events(""),
        _ => events("data: {\"choices\":[{\"index\":0,\"delta\":{\"content\":\"Hi\"}}]}\n\n"),
    }
}

#[tokio::test]
async fn a_providers_error_is_recorded_without_the_prompt_or_a_credential() {
    let (gateway, upstream) = (Gateway::start().await, Upstream::start(failing).await);
    let mut ai = gateway.service("ai", json!({ "models": [model("gpt-ok", &["oai"]), model("*", &["own"])] }));
    let llm = json!({ "auth": { "bearer": { "fromSecret": "own" } } });
    let own = json!({ "name": "own", "upstream": { "url": upstream.url() }, "llm": llm });
    ai["spec"]["dynamicConfig"]["configs"].as_array_mut().unwrap().push(own);
    gateway.apply(&[secret("own", CREDENTIAL), ai]).await;
    let fine = gateway.ask(&chat("gpt-ok")).await;
    let fine = explained(&gateway.api, &id_of(&gateway, &fine).await).await;

    let long = PROMPT.repeat(7000);
    let echoed = "[{'msg': 'Field required', 'input': …}] in \"…\"";
    let cases = [
        (chat("plain").saying(PROMPT), "answered with the status 400: 'top_p' is [2J too high."),
        (chat("zipped").saying(PROMPT), "answered with the status 400: It was compressed."),
        (chat("echo").saying(PROMPT), &format!("answered with the status 422: {echoed}")),
        (chat("echo").saying(&long), "answered with the status 422: [{'msg': 'Field required', 'input': …"),
        (chat("page").saying(PROMPT), "answered with the status 502: Bad gateway"),
        (chat("early").saying(PROMPT).stream(), "sent an error within its answer: The tool failed for …: …"),
        (chat("late").saying(PROMPT).stream(), "sent an error within its answer: The tool failed for …: …"),
        (chat("key").saying(PROMPT), "answered with the status 401: Bearer … is wrong."),
    ];
    let (mut answers, mut all) = (Vec::new(), Vec::new());
    for (ask, summary) in cases {
        let answer = gateway.ask(&ask).await;
        let explanation = explained(&gateway.api, &id_of(&gateway, &answer).await).await;
        assert_eq!(explanation.summary, format!("The provider `own` {summary}"));
        assert_eq!(explanation.call.as_ref().unwrap().attempts[0].outcome(), Outcome::Failed, "{explanation:?}");
        answers.push(answer);
        all.push(explanation);
    }
    assert_eq!((answers[0].status, answers[0].text()), (400, error("'top_p' is\u{1b}[2J too high.")));
    assert_eq!(answers[1].body, gzip(&error("It was compressed.")));
    assert_eq!((all[0].verdict(), all[4].verdict()), (Verdict::Refused, Verdict::Failed));
    for answer in [&answers[0], &answers[6]] {
        let named =
            json!({ "type": "invalid_request_error", "code": "bad_value", "param": "top_p", "requestID": "req_7" });
        assert_has(&gateway.info(answer).await["attempts"][0]["error"], named);
    }
    let log = gateway.nodes[0].read("access.log");
    assert!(!log.contains("Initech") && !log.contains(CREDENTIAL), "{log}");

    let failed = records(&gateway.api, true).await;
    assert!(all.iter().all(|one| failed.contains(&one.decision_id)) && !failed.contains(&fine.decision_id), "{failed}");
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    assert!(ctl.run("logs --failed").await.contains("[own 400: 'top_p' is [2J too high.]"));
    let shown = ctl.json(&format!("why {} -o json", all[0].decision_id)).await;
    assert_eq!(shown["call"]["attempts"][0]["error"]["requestID"], "req_7");
}

#[tokio::test]
async fn a_call_tells_its_attempts_edits_cost_and_budgets() {
    let mut capped = model("capped", &["ant/s400"]);
    capped["targets"][0]["defaults"] = json!({ "top_k": 5 });
    let models = [model("fast", &["oai/s429-600", "ant/claude-ok"]), capped];
    let gateway =
        Gateway::serving(json!({ "models": models, "plugins": [budget("day", json!({ "limit": 90_000 }))] })).await;
    let per_user = json!({ "every": "MONTH", "for": { "group": "staff" }, "perUser": "5" });
    gateway.apply(&[resource("Budget", "staff", per_user)]).await;
    let why = async |ask| explained(&gateway.api, &id_of(&gateway, &gateway.ask(&ask).await).await).await;

    let retried = why(chat("fast").max(60).stream().with(json!({ "seed": 1, "user": "eve" }))).await;
    let (call, text) = (retried.call.as_ref().unwrap(), why::text(&retried));
    let [first, second] = &call.attempts[..] else { panic!("{text}") };
    assert_eq!((first.outcome(), first.status, second.outcome()), (Outcome::Retried, 429, Outcome::Answered), "{text}");
    assert_eq!(first.error.as_ref().unwrap().message, "The mock failed.");
    assert!(second.start_microseconds > 0 && call.first_token_microseconds >= second.start_microseconds, "{call:?}");
    let lines = [
        "Format    translated from OpenAI Chat Completions to Anthropic Messages",
        "Edits     `model` changed from fast to claude-ok; `seed` dropped",
        "Tokens    100 in, 50 out",
        "Cost      $0.0006, paid by staff",
        "End user  eve",
        "Budget    `staff` for ann charged $0.0006; $0.0006 of $5.00 used",
        "Budget    `day` for eval:all charged 150 tokens; 150 tokens of 90000 tokens used",
    ];
    assert_lines(&text, &lines);
    assert!(retried.verdict() == Verdict::Allowed && records(&gateway.api, true).await.contains(&retried.decision_id));

    let text = why::text(&why(chat("fast").max(60)).await);
    assert_lines(&text, &["Attempt   oai/s429-600 was skipped: it has failed recently, and is cooling down"]);

    let refused = why(chat("capped").with(json!({ "max_completion_tokens": 60, "temperature": 1.5 }))).await;
    let edits: Vec<_> = refused.call.unwrap().edits.iter().map(why::call::edit).collect();
    for edit in
        ["`max_completion_tokens` renamed to max_tokens", "`temperature` clamped from 1.5 to 1", "`top_k` set to 5"]
    {
        assert!(edits.iter().any(|one| one == edit), "{edits:?}");
    }
}

#[tokio::test]
async fn a_team_sees_its_own_budgets_and_no_provider_of_others() {
    let gateway = Gateway::serving(json!({})).await;
    let settings = json!({
        "viewers": { "groups": ["payments"] },
        "upstreams": [gateway.openai.url().trim_start_matches("http://")],
        "sharedServices": [{ "name": "ai" }],
    });
    let lead = gateway.api.with(&person(&gateway.api, "lea", &["payments-leads"]).await);
    let viewer = gateway.api.with(&person(&gateway.api, "vic", &["payments"]).await);
    let of_team = json!({ "every": "MONTH", "for": { "team": "payments" }, "total": "0.0006" });
    let of_all = json!({ "every": "MONTH", "services": ["ai", "llm.payments"], "total": "7654.321" });
    let mut own = gateway.service("llm.payments", json!({ "models": [model("gpt-*", &["own"])] }));
    let llm = json!({ "auth": { "bearer": { "fromSecret": "key.payments" } } });
    own["spec"]["dynamicConfig"]["configs"] =
        json!([{ "name": "own", "upstream": { "url": gateway.openai.url() }, "llm": llm }]);
    own["spec"]["authorization"] = inline(&[rule("ALLOW", "true")]);
    gateway.apply(&[team("payments", settings)]).await;
    lead.apply(&[secret("key.payments", &Vendor::OpenAi.key()), own]).await;
    gateway.apply(&[resource("Budget", "payments", of_team), resource("Budget", "company", of_all)]).await;
    let bot = key(&lead, "bot.payments", json!({})).await.unwrap();

    let mut seen = Vec::new();
    for ask in [chat("gpt-s400"), chat("gpt-ok").at("llm.payments"), chat("gpt-ok")] {
        let id = id_of(&gateway, &gateway.ask(&ask.max(50).by(&bot)).await).await;
        seen.push((explained(&viewer, &id).await, explained(&gateway.api, &id).await));
    }
    let [(failed, of_root), (at_own, at_own_of_root), (refused, refused_of_root)] = &seen[..] else {
        panic!("three were sent")
    };
    assert!(of_root.summary.ends_with("The mock failed.") && why::text(at_own_of_root).contains("$7654.321"));
    assert_eq!(failed.summary, "The gateway let it pass, and the provider answered with the status 400.");
    assert!(failed.call.as_ref().unwrap().attempts.is_empty() && at_own.call.as_ref().unwrap().attempts.len() == 1);
    assert_lines(&why::text(at_own), &["Budget    `payments` charged $0.0006; at least $0.0006 of $0.0006 used"]);
    assert_lines(&why::text(refused), &["Budget    `payments` refused it; at least $0.0006 of $0.0006 used"]);
    assert!(refused_of_root.advice.contains("`octeliumctl get budget payments`"), "{}", refused_of_root.advice);
    assert_eq!(refused.cause(), Cause::Budget);
    let all = format!("{failed:?} {at_own:?} {refused:?} {}", records(&viewer, false).await);
    assert!(!all.contains("7654321000") && !all.contains("The mock failed"), "{all}");
}
