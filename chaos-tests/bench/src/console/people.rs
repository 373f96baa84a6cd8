//! People with a key, a Budget and 13 months of usage. No API writes the past, so the usage goes into the log of a stopped node.

use std::{path::Path, time::SystemTime};

use anyhow::Result;
use jiff::Timestamp;
use octelium_api::{
    Kind,
    budget::{Holders, ledger_uid},
    name,
};
use octelium_consensus::{
    Accounting, Command, Level, Options, Replica, State,
    state::{
        budgets::{BudgetRequest, Name, REPORTS_MAX, Report, Unit, account_id},
        usage::{BATCH_ROWS_MAX, Labels, Row, Sums, UsageBatch, month_of},
    },
};
use serde_json::{Value, json};

use crate::{gateways::Node, names::apply};

const GROUPS: u32 = 200;
const TEAMS: u32 = 20;
const MODELS: u32 = 10;
const DOCUMENTS_PER_APPLY: usize = 2400;
const DAY_SECONDS: i64 = 86_400;
/// Each person's Budget, in millionths of a dollar.
const LIMIT: u64 = 100_000_000;

/// One of each hundred is a team's program.
fn user(number: u32) -> String {
    match (number % 100, number) {
        (99, _) => format!("program-{number}.team-{}", number / 100 % TEAMS),
        _ => format!("person-{number}"),
    }
}

fn key(number: u32) -> String {
    match user(number) {
        program if program.contains('.') => program,
        person => format!("{person}-laptop"),
    }
}

fn now() -> Result<Timestamp> {
    Ok(SystemTime::UNIX_EPOCH.elapsed().map(|since| Timestamp::UNIX_EPOCH + since)?)
}

pub fn create(node: &Node, file: &Path, people: u32) -> Result<()> {
    let resource =
        |kind: &str, name: &str, spec: Value| json!({ "kind": kind, "metadata": { "name": name }, "spec": spec });
    let groups = (0..GROUPS).map(|number| resource("Group", &format!("group-{number}"), json!({})));
    let team = json!({ "team": { "owners": { "groups": ["group-0"] } } });
    let teams = (0..TEAMS).map(|number| resource("Namespace", &format!("team-{number}"), team.clone()));
    apply(node, file, &groups.chain(teams).collect::<Vec<_>>())?;
    let expires = Timestamp::from_second(now()?.as_second() + 90 * DAY_SECONDS)?.to_string();
    let of_person = |number| {
        let name = user(number);
        let spec = match name.contains('.') {
            true => json!({ "type": "WORKLOAD" }),
            false => json!({ "type": "HUMAN", "groups": [format!("group-{}", number % GROUPS)] }),
        };
        let budget = json!({ "for": { "user": name }, "every": "MONTH", "total": "100", "warnAt": [80] });
        [
            resource("User", &name, spec),
            resource("Credential", &key(number), json!({ "type": "API_KEY", "user": name, "expiresAt": expires })),
            resource("Budget", &name, budget),
        ]
    };
    let documents: Vec<_> = (0..people).flat_map(of_person).collect();
    documents.chunks(DOCUMENTS_PER_APPLY).try_for_each(|some| apply(node, file, some))
}

/// Fills the tables of usage and the Budgets. Returns the last month, like `2026-11`.
pub async fn spend(data: &Path, people: u32) -> Result<String> {
    let replica = Replica::open(Options::new(data.join("raft"))).await?;
    replica.require(Level::MEMBERS).await?;
    let (today, mut sequence) = (u32::try_from(now()?.as_second() / DAY_SECONDS)?, 0);
    // Days that the tables would have dropped by now are sent as sums, which leaves about as many rows.
    for day in *month_of(today - 365).start()..=today {
        let (people, models, requests) = match today - day {
            _ if day == *month_of(day).start() => (people, MODELS, 60),
            0..7 => (people, MODELS, 20),
            7..102 => (people, 1, 200),
            _ => (1, MODELS, 20),
        };
        for first in (0..people * models).step_by(BATCH_ROWS_MAX) {
            let numbers = (first..people * models).take(BATCH_ROWS_MAX);
            let rows = numbers.map(|number| row(day, number / models, number % models, requests)).collect();
            sequence += 1;
            replica
                .propose(Command::of_accounting(Accounting::Usage(UsageBatch { sender: 1, sequence, rows })))
                .await?;
        }
    }
    let reports = (0..people).map(|person| report(&replica.state(), person)).collect::<Result<Vec<_>>>()?;
    for (sequence, some) in (1..).zip(reports.chunks(REPORTS_MAX)) {
        let request = BudgetRequest { sender: 2, sequence, reports: some.to_vec(), ..BudgetRequest::default() };
        replica.account(Accounting::Budgets(request)).await?;
    }
    replica.snapshot(replica.state().index()).await?;
    replica.close().await?;
    Ok(Timestamp::from_second(i64::from(month_of(today).start() - 1) * DAY_SECONDS)?.strftime("%Y-%m").to_string())
}

fn row(day: u32, person: u32, model: u32, requests: u64) -> Row {
    let payer = format!("group-{}", person % GROUPS);
    let labels = Labels {
        day,
        user: user(person),
        service: "ai.default".to_owned(),
        groups: vec![payer.clone()],
        key: key(person),
        model: format!("model-{model}"),
        payer,
        provider: format!("provider-{}", model % 3),
        ..Labels::default()
    };
    let [input_tokens, output_tokens, micro_dollars] =
        [5_000, 400, 3_000 + u64::from(person % 97) * 100].map(|each| each * requests);
    Row { labels, sums: Sums { requests, input_tokens, output_tokens, micro_dollars, ..Sums::default() } }
}

/// What a node would report of a person's Budget. They are from 99 % down to 1 % full.
fn report(state: &State, person: u32) -> Result<Report> {
    let (name, now, window) = (user(person), now()?, 32 * DAY_SECONDS.unsigned_abs() * 1_000_000_000);
    let uid = |kind, name: &str| state.by_name(kind, name).map_or("", |stored| ledger_uid(&stored.object));
    let team = name::suffix(&name).map_or("", |team| uid(Kind::Namespace, team));
    let holders = Holders { team, subject: uid(Kind::User, &name), user: "" };
    let (shared_as, key) = (format!("budget/{name}"), holders.key(&format!("total:{name}")));
    let first_day = jiff::tz::TimeZone::UTC.to_datetime(now).date().first_of_month();
    let id = account_id(Unit::MicroDollars, window, Some(first_day), ["", &shared_as, "UTC", &key]).to_vec();
    let (unit, period) = (Unit::MicroDollars.into(), now.strftime("%Y-%m").to_string());
    let name = Name { id, plugin: name, shared_as, key, unit, period, window, ..Name::default() };
    Ok(Report { name, limit: LIMIT, used: LIMIT / 100 * u64::from(99 - person % 99), ..Report::default() })
}
