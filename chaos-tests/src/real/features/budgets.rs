//! Calls a model at all nodes, for one team after the other until its budget has run out, and at the end reads the books.

use std::{
    collections::BTreeSet,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Result, ensure};
use octelium_api::control::{ListRateLimitsRequest, RateLimitSelector, SummarizeUsageRequest};
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{error::Elapsed, sleep},
};

use super::{Features, PATIENCE};
use crate::{
    invariants::answered_budget::{Books, End, ModelCall},
    real::{client::request, nodes::DOMAIN, patiently},
    sim::Random,
};

/// That of each team in `budgets.yaml`, in millionths of a dollar.
pub const BUDGET: u64 = 1_000;
const ANSWERED: &str = "answers of a model";
const RAN_OUT: &str = "budgets that ran out";
pub const DEEDS: [&str; 2] = [ANSWERED, RAN_OUT];

pub fn begin(features: &Arc<Features>, tasks: &mut JoinSet<()>, seed: u64) {
    let newest = Arc::new(AtomicU64::new(0));
    for node in features.world.nodes() {
        tasks.spawn(run(features.clone(), node, newest.clone(), Random::new(seed ^ (0xb0d0 + node as u64))));
    }
}

async fn run(features: Arc<Features>, node: usize, newest: Arc<AtomicU64>, mut random: Random) {
    let history = &features.world.history;
    loop {
        let present = newest.load(Relaxed);
        // The last team scrapes its budget together, and those before must stay empty.
        let team = match random.below(10) {
            0 => random.below(present + 1),
            1 | 2 => present.saturating_sub(1),
            _ => present,
        };
        let reserved = 10 + random.below(90);
        let cost = if random.chance(50) { reserved } else { 1 + random.below(reserved) };
        let call = ModelCall { team, node, sent: history.now(), reserved, cost, ..ModelCall::default() };
        match ask(&features, call).await {
            End::Answered => history.did(ANSWERED),
            End::Refused if newest.fetch_max(team + 1, Relaxed) == team => history.did(RAN_OUT),
            _ => {}
        }
        sleep(Duration::from_millis(100 + random.below(200))).await;
    }
}

async fn ask(features: &Features, call: ModelCall) -> End {
    let history = &features.world.history;
    let number = {
        let calls = &mut history.inner.lock().model_calls;
        calls.push(call);
        calls.len() - 1
    };
    let headers = format!(
        "Authorization: Bearer {}\r\nX-Team: {}\r\nContent-Type: application/json\r\n",
        features.member, call.team
    );
    let messages = json!([{ "role": "user", "content": number.to_string() }]);
    let body = json!({ "model": "fast", "max_tokens": call.reserved, "messages": messages }).to_string();
    let asked = request("POST /v1/chat/completions", &format!("ai.{DOMAIN}"), &headers, &body);
    let is_absent = |error: &io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    let end = match features.world.send(call.node, asked).await {
        Ok(answer) if answer.status == 200 => End::Answered,
        Ok(answer) if answer.code.as_deref() == Some("BUDGET_EXCEEDED") => End::Refused,
        Ok(_) => End::Failed,
        Err(error) if error.is::<Elapsed>() => End::Left,
        Err(error) if error.downcast_ref().is_some_and(is_absent) => End::Failed,
        Err(_) => End::Broke,
    };
    history.inner.lock().model_calls[number].end = end;
    end
}

pub async fn finish(features: &Features) {
    let books = patiently(PATIENCE, async || read_books(features).await).await;
    let mut inner = features.world.history.inner.lock();
    match books {
        Ok(books) => inner.books = Some(books),
        Err(error) => inner.broken.push(format!("budget: at the end the books can't be read: {error:#}")),
    }
}

async fn read_books(features: &Features) -> Result<Books> {
    let mut control = features.world.api(0).await?.control();
    // This makes all nodes report what they have.
    let usage = control.summarize_usage(SummarizeUsageRequest::default()).await?.into_inner();
    ensure!(usage.warnings.is_empty(), "{}", usage.warnings.join("; "));
    let mut books = Books { usage: usage.total.unwrap_or_default().micro_dollars, ..Books::default() };
    let teams: BTreeSet<_> = features.world.history.inner.lock().model_calls.iter().map(|call| call.team).collect();
    // A long run has more teams than one list.
    for team in [None].into_iter().chain(teams.into_iter().map(Some)) {
        if team.is_some_and(|team| books.budgets.contains_key(&team)) {
            continue;
        }
        let key = team.map(|team| format!("eval:{team}")).unwrap_or_default();
        let selector = Some(RateLimitSelector { service: "ai".to_owned(), key, ..RateLimitSelector::default() });
        let request = ListRateLimitsRequest { selector, limit: 1_000, only_budgets: false };
        for budget in control.list_rate_limits(request).await?.into_inner().rate_limits {
            books.budgets.insert(budget.key.trim_start_matches("eval:").parse()?, (budget.used, budget.held));
        }
    }
    Ok(books)
}
