//! `check bill` for a whole month of a company.

use std::time::Instant;

use octelium_consensus::{
    Accounting, Command, Level, Options, Replica,
    state::usage::{BATCH_ROWS_MAX, Labels, Row, Sums, UsageBatch, month_of},
};
use serde_json::json;

use crate::{
    fixtures::llm::{
        Ctl,
        bills::{assert_rows, check, start},
    },
    support::{
        bills::{Served, today},
        by_tier,
    },
};

/// The name that is asked for, the provider's name, and what a person's day costs.
const MODELS: [(&str, &str, u64); 2] =
    [("anthropic/claude-sonnet-5", "claude-sonnet-5", 30_000), ("smart", "claude-opus-5", 75_000)];

fn row(day: u32, person: usize) -> Row {
    let (model, _, micro_dollars) = MODELS[person % 2];
    let labels = Labels {
        day,
        user: format!("person-{person}"),
        service: "ai.default".into(),
        model: model.into(),
        provider: "anthropic".into(),
        ..Labels::default()
    };
    Row {
        labels,
        sums: Sums { requests: 5, input_tokens: 10_000, output_tokens: 1_000, micro_dollars, ..Sums::default() },
    }
}

#[tokio::test]
async fn the_last_month_is_compared_by_day_and_model() {
    let people: usize = by_tier(200, 50_000);
    let (mut gateway, biller) = start(json!({})).await;
    let days = month_of(month_of(today() as u32).start() - 1);

    gateway.nodes[0].process.take().unwrap().kill().await;
    let replica = Replica::open(Options::new(gateway.nodes[0].path("data/raft"))).await.unwrap();
    replica.require(Level::CURRENT).await.unwrap();
    let mut sequence = 0;
    for day in days.clone() {
        for first in (0..people).step_by(BATCH_ROWS_MAX) {
            sequence += 1;
            let rows = (first..people.min(first + BATCH_ROWS_MAX)).map(|person| row(day, person)).collect();
            let batch = UsageBatch { sender: 1, sequence, rows };
            replica.propose(Command::of_accounting(Accounting::Usage(batch))).await.unwrap();
        }
        for (_, model, _) in MODELS {
            let half = people as u64 / 2;
            let served = Served::new(model, [half * 10_000, 0, 0, half * 1_000]);
            biller.add(Served { day: day.into(), requests: half * 5, ..served });
        }
    }
    // Otherwise the node would apply the whole month again before it serves.
    replica.snapshot(replica.state().index()).await.unwrap();
    replica.close().await.unwrap();
    gateway.nodes[0].restart().await;

    for day in days.start() + 11..days.start() + 21 {
        biller.add(Served { day: day.into(), requests: 8_100, ..Served::new("claude-opus-5", [16_200_000, 0, 0, 0]) });
    }
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let began = Instant::now();
    let found = check(&ctl, &biller, "anthropic").await;
    println!("{people} people took {:?}\n{}", began.elapsed(), found.out);

    assert_rows(&found, 1, &["claude-opus-5 ", "claude-sonnet-5 "]);
    let rows: Vec<_> = found.out.lines().collect();
    assert!(
        rows[1].contains("   810 used outside this gateway, from 12 ") && rows[2].ends_with("   0.0 %"),
        "{rows:?}"
    );
}
