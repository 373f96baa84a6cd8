//! The part of `it/llm/budgets.rs` that needs several nodes, a kill, a wrong clock or much time.

use std::fs;

use chrono::{Datelike, TimeZone, Utc};
use octelium_api::control::ListRateLimitsRequest;
use serde_json::json;

use crate::{
    fixtures::llm::{assert_refused, budgets::EXCEEDED, counters},
    support::{
        llm::{Gateway, ask::chat, budget, with},
        tool, until,
    },
};

#[tokio::test]
async fn a_month_begins_at_local_midnight() {
    let Some(library) = tool("faketime/libfaketimeMT.so.1") else { return };
    let directory = tempfile::tempdir().unwrap();
    let (clock, new) = (directory.path().join("clock"), directory.path().join("new"));
    let shift = |seconds: i64| fs::write(&new, format!("{seconds:+}")).and_then(|()| fs::rename(&new, &clock)).unwrap();
    shift(0);
    let environment = [
        ("LD_PRELOAD", library.to_str().unwrap()),
        ("FAKETIME_TIMESTAMP_FILE", clock.to_str().unwrap()),
        ("FAKETIME_NO_CACHE", "1"),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    let gateway = Gateway::with(&[], &environment).await;
    let calendar = json!({ "every": "MONTH", "zone": "Pacific/Auckland" });
    let month = budget("month", json!({ "limit": 100, "scope": "OUTPUT", "window": null, "calendar": calendar }));
    // Sessions would not outlive the jump of the clock.
    let anonymous = json!({ "spec": { "isAnonymous": true, "authorization": null } });
    gateway.apply(&[with(gateway.service("ai", json!({ "plugins": [month] })), anonymous)]).await;
    let spend = async || gateway.call(chat("gpt-full").max(100).anonymous()).await;

    // In February, Auckland is 13 hours ahead of UTC. So its year also begins earlier.
    let year = (Utc::now() + chrono::Days::new(1)).year() + 1;
    let midnight = (Utc.with_ymd_and_hms(year, 1, 31, 11, 0, 0).unwrap() - Utc::now()).num_seconds();
    shift(midnight - 600);
    assert_eq!(spend().await.status, 200);
    let refused = spend().await;
    assert_refused(&refused, 429, EXCEEDED);
    assert!((500..=602).contains(&refused.header("retry-after").unwrap().parse().unwrap()), "{:?}", refused.headers);
    shift(midnight + 2);
    assert_eq!((spend().await.status, spend().await.status), (200, 429));

    shift(0);
    until("both periods", async || {
        let mut found: Vec<_> =
            counters(&gateway.api).await.into_iter().map(|one| (one.period, one.used + one.held)).collect();
        found.sort();
        (found == [(format!("{year}-01"), 100), (format!("{year}-02"), 100)]).then_some(())
    })
    .await;
    let in_force = ListRateLimitsRequest { only_budgets: true, ..Default::default() };
    assert_eq!(gateway.api.control().list_rate_limits(in_force).await.unwrap().into_inner().rate_limits, []);
}
