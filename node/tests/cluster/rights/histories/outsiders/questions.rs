//! What every observer asks, whether or not it may.

use serde_json::{Value, json};

use super::Dice;
use crate::support::{
    by_tier,
    json::{control, core},
};

/// A method's path, and its message.
pub type Question = (String, Value);

pub const PORTAL_PAGES: &[&str] = &[
    "/",
    "/?q=zed",
    "/usage",
    "/usage?key=zed-issued",
    "/keys",
    "/teams",
    "/tasks",
    "/calls?model=*",
    "/calls?key=zed-issued",
    "/services/zed-app",
];
pub const CONSOLE_PAGES: &[&str] = &[
    "/console/search?text=zed",
    "/console/search?text=hush",
    "/console/search?text=alice",
    "/console/search?text=zed-alice@example.com",
    "/console/keys",
    "/console/spending?by=user",
    "/console/team?name=payments",
    "/console/team-members?name=payments",
    "/console/member-amounts?name=payments",
    "/console/traffic?team=payments",
    "/console/traffic?team=zed-payments",
    "/console/person?name=alice",
    "/console/person?name=zed-alice",
];

const COLUMNS: [&str; 10] = ["day", "month", "service", "user", "group", "payer", "team", "key", "model", "provider"];
/// A summary covers a minute by default, so on a slow machine the first calls would leave it.
const WHOLE_TEST_MILLIS: u32 = 3_600_000;
/// Usage and records have these filters.
const FILTERS: [(&str, &str); 13] = [
    ("user", "zed-alice"),
    ("user", "zed-alice@example.com"),
    ("user", "alice"),
    ("user", "lea"),
    ("key", "zed-issued"),
    ("key", "hush-issued"),
    ("key", "issued"),
    ("service", "ai"),
    ("service", "ai.zed-payments"),
    ("service", "zed-app"),
    ("model", "large"),
    ("team", "zed-payments"),
    ("team", "payments"),
];
const USAGE_FILTERS: [(&str, &str); 5] = [
    ("group", "zed-group"),
    ("group", "staff"),
    ("payer", "team:zed-payments"),
    ("payer", "user:zed-alice"),
    ("provider", "default"),
];

fn of_records(filter: Value) -> Question {
    (control("ReadAccessLog"), json!({ "limit": 100, "filter": filter }))
}

fn about_reports(dice: &mut Dice) -> [Question; 3] {
    let whose = dice.pick(&["WHOSE_UNSET", "OWN", "VISIBLE"]);
    let first = dice.below(COLUMNS.len());
    let by = [COLUMNS[first], COLUMNS[(first + 1 + dice.below(COLUMNS.len() - 1)) % COLUMNS.len()]];
    let (name, value) = dice.pick(&[&FILTERS[..], &USAGE_FILTERS].concat());
    let mut usage = json!({ "by": by, name: value, "whose": whose, "skipLatest": true });
    match dice.below(4) {
        0 => usage["top"] = 1.into(),
        1 => usage["limit"] = 1.into(),
        2 => usage["search"] = dice.pick(&["zed", "hush", "alice"]).into(),
        _ => usage["isPaged"] = true.into(),
    }

    let (name, value) = dice.pick(&FILTERS);
    let records = of_records(json!({ name: value, "whose": whose, "denied": dice.below(4) == 0 }));
    // Without a model, the sums would count the questions that were denied.
    let mut filter = json!({ "model": "*", "whose": whose, "view": "TRAFFIC", "sinceMilliseconds": WHOLE_TEST_MILLIS });
    filter[name] = value.into();
    [(control("SummarizeUsage"), usage), records, (control("SummarizeAccessLog"), json!({ "filter": filter }))]
}

/// These send requests to Services, whose records would change the other answers.
pub fn about_models() -> [Question; 2] {
    [json!({}), json!({ "service": "ai.zed-payments" })].map(|message| (control("ListOfferedModels"), message))
}

/// A name with `zed` or `hush` doesn't exist at first. None of the changes can succeed.
pub fn all(dice: &mut Dice) -> Vec<Question> {
    let strangers = ["zed-alice@example.com", "zed-lea@example.com"];
    let fixed = [
        ("SummarizeUsage", json!({ "by": COLUMNS, "whose": "VISIBLE" })),
        (
            "SummarizeAccessLog",
            json!({ "filter": { "model": "*", "whose": "VISIBLE", "sinceMilliseconds": WHOLE_TEST_MILLIS } }),
        ),
        ("ReadAccessLog", json!({ "limit": 2, "filter": { "service": "ai", "whose": "VISIBLE" } })),
        ("ReadAccessLog", json!({ "limit": 100, "text": "zed-", "filter": { "whose": "VISIBLE" } })),
        ("ExplainDecision", json!({})),
        ("ListBalances", json!({ "withServices": true, "skipLatest": true })),
        ("ListOwnKeys", json!({})),
        ("GetOwnKey", json!({ "name": "hush-issued" })),
        ("GetOwnKey", json!({ "name": "zed-laptop" })),
        ("RevokeOwnKey", json!({ "name": "zed-issued" })),
        ("CreatePersonalKey", json!({ "name": "new", "services": ["zed-app"] })),
        ("CreatePersonalKey", json!({ "name": "new", "services": ["ai"], "team": "zed-payments" })),
        ("CreatePersonalKey", json!({ "name": "new", "services": ["ai"], "payer": "zed-group" })),
        ("ListOwnTeams", json!({})),
        ("JoinTeam", json!({ "team": "zed-payments" })),
        ("LeaveTeam", json!({ "team": "zed-payments" })),
        ("ListTeamMembers", json!({ "team": "payments" })),
        ("ListTeamMembers", json!({ "team": "zed-payments" })),
        ("ChangeTeamMembers", json!({ "team": "payments", "invite": strangers, "dryRun": true })),
        ("ChangeTeamMembers", json!({ "team": "payments", "remove": ["zed-alice", strangers[1]], "dryRun": true })),
        ("ChangeTeamMembers", json!({ "team": "zed-payments", "invite": strangers, "dryRun": true })),
        ("ListTasks", json!({ "all": true })),
    ];

    let mut all = Vec::from_iter(fixed.map(|(method, message)| (control(method), message)));
    all.push(of_records(json!({ "whose": "VISIBLE" })));
    all.push((core("ListBudget"), json!({})));
    all.push(("/octelium.api.main.user.v1.MainService/ListService".to_owned(), json!({})));
    for _ in 0..by_tier(4, 12) {
        all.extend(about_reports(dice));
    }
    all
}
