//! Two Users run batches, with each step at any node, and look at their own and at each other's.

pub mod provider;

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use octelium_api::control::{ListRateLimitsRequest, RateLimitSelector};
use octelium_consensus::spawn::boxed;
use serde_json::{Value, json};
use tokio::{task::JoinSet, time::sleep};

use super::{FIRST_MEMBER, Features};
use crate::{
    invariants::{
        answered_budget::Books,
        charged_once::{self, Batch, REQUESTS},
    },
    real::{
        client::{Answer, request},
        models,
        nodes::DOMAIN,
        patiently,
    },
    sim::Random,
};

const CREATED: &str = "batches";
const ENDED: &str = "looks at a batch that has ended";
const HIDDEN: &str = "batches hidden from a stranger";
pub const DEEDS: [&str; 3] = [CREATED, ENDED, HIDDEN];
/// These two are those of `batches.yaml`.
const SERVICE: &str = "jobs";
pub const MODEL: &str = "nightly";
const ENDPOINT: &str = "/v1/chat/completions";
const OUTPUT_TOKENS_MAX: u64 = 100;
/// In nanoseconds. Many batches outlast the node that created them, or the leader.
const TAKES_MAX: u64 = 15_000_000_000;
/// An owner looks at so many of its newest batches.
const NEWEST: usize = 8;
/// The leader polls each batch at least once a minute.
const CHARGED_WITHIN: Duration = Duration::from_secs(90);

struct User {
    features: Arc<Features>,
    visitor: u64,
    token: String,
}

/// A batch whose creation was acknowledged, with the IDs that its owner got.
struct Known {
    number: usize,
    id: String,
    file: String,
}

pub fn begin(features: &Arc<Features>, tasks: &mut JoinSet<()>, seed: u64) {
    let user = |place: u64| {
        let token = if place == 0 { &features.member } else { &features.stranger };
        User { features: features.clone(), visitor: FIRST_MEMBER + place, token: token.clone() }
    };
    for place in 0..2 {
        tasks.spawn(boxed(run(user(place), user(1 - place), Random::new(seed ^ (0xba7c + place)))));
    }
}

async fn run(owner: User, stranger: User, mut random: Random) {
    let mut newest = Vec::new();
    loop {
        sleep(owner.features.pace / 2).await;
        // Under a fault, any step may fail.
        if let Ok(known) = owner.create(&mut random).await {
            newest.insert(0, known);
            newest.truncate(NEWEST);
        }
        if let Some(known) = newest.get(random.below(newest.len().max(1) as u64) as usize) {
            owner.look_at_own(&mut random, known).await.ok();
            stranger.look_at_another(&mut random, known).await.ok();
        }
    }
}

impl User {
    /// Calls any node, and notes which batches the response shows.
    async fn send(&self, random: &mut Random, line: &str, headers: &str, body: &str) -> Result<(Answer, Value)> {
        let (world, headers) = (&self.features.world, format!("Authorization: Bearer {}\r\n{headers}", self.token));
        let answer =
            world.send(world.any(random), request(line, &format!("{SERVICE}.{DOMAIN}"), &headers, body)).await?;
        let json: Value = serde_json::from_str(&answer.message.body).unwrap_or_default();
        let shown = json["data"].as_array().into_iter().flatten().chain([&json]);
        shown.filter_map(|batch| batch["metadata"]["number"].as_u64()).for_each(|number| self.saw(number as usize));
        Ok((answer, json))
    }

    fn saw(&self, number: usize) {
        self.features.world.history.inner.lock().batches[number].shown_to.insert(self.visitor);
    }

    async fn create(&self, random: &mut Random) -> Result<Known> {
        let history = &self.features.world.history;
        let number = {
            let (cost, takes) = (1 + random.below(OUTPUT_TOKENS_MAX), random.below(TAKES_MAX));
            let batches = &mut history.inner.lock().batches;
            batches.push(Batch { owner: self.visitor, cost, takes, ..Batch::default() });
            batches.len() - 1
        };
        let messages = json!([{ "role": "user", "content": "Hello" }]);
        let body = json!({ "model": MODEL, "max_tokens": OUTPUT_TOKENS_MAX, "messages": messages });
        let line = |place| {
            let id = format!("{place}-{number}");
            json!({ "custom_id": id, "method": "POST", "url": ENDPOINT, "body": body }).to_string() + "\n"
        };
        let lines: String = (0..REQUESTS).map(line).collect();
        let part = "--part\r\nContent-Disposition: form-data; name=";
        let form = format!(
            "{part}\"purpose\"\r\n\r\nbatch\r\n{part}\"file\"; filename=\"in.jsonl\"\r\n\r\n{lines}\r\n--part--\r\n"
        );
        let headers = |kind| format!("X-Budget: {number}\r\nContent-Type: {kind}\r\n");
        let (_, file) =
            self.send(random, "POST /v1/files", &headers("multipart/form-data; boundary=part"), &form).await?;
        let file = file["id"].as_str().context("no file")?.to_owned();

        history.inner.lock().batches[number].is_asked = true;
        let body = json!({ "input_file_id": file, "endpoint": ENDPOINT, "completion_window": "24h" }).to_string();
        let (_, batch) = self.send(random, "POST /v1/batches", &headers("application/json"), &body).await?;
        let id = batch["id"].as_str().context("no batch")?.to_owned();
        history.did(CREATED);
        Ok(Known { number, id, file })
    }

    async fn look_at_own(&self, random: &mut Random, known: &Known) -> Result<()> {
        let history = &self.features.world.history;
        let (answer, batch) = self.send(random, &format!("GET /v1/batches/{}", known.id), "", "").await?;
        history.inner.lock().batches[known.number].is_missed |= answer.code.as_deref() == Some("NOT_FOUND");
        if batch["status"] == "completed" {
            history.did(ENDED);
        }
        Ok(())
    }

    async fn look_at_another(&self, random: &mut Random, known: &Known) -> Result<()> {
        let line = match random.below(4) {
            // Its own list must have only its own.
            0 => return self.send(random, "GET /v1/batches?limit=2", "", "").await.map(drop),
            1 => format!("GET /v1/files/{}/content", known.file),
            2 => format!("GET /v1/batches/batch_{}", known.number),
            _ => format!("GET /v1/batches/{}", known.id),
        };
        match self.send(random, &line, "", "").await?.0 {
            answer if answer.status == 200 => self.saw(known.number),
            answer if answer.code.as_deref() == Some("NOT_FOUND") => self.features.world.history.did(HIDDEN),
            _ => {}
        }
        Ok(())
    }
}

/// Waits until all batches are charged, and puts the books into the history, which says if they are wrong.
///
/// # Errors
/// If the books can't be read.
pub async fn finish(features: &Features) -> Result<()> {
    let history = &features.world.history;
    let waiting = patiently(CHARGED_WITHIN, async || {
        let books = read_books(features).await?;
        let mut inner = history.inner.lock();
        let is_right = charged_once::broken(&inner.batches, &books).is_empty();
        inner.batch_books = Some(books);
        ensure!(is_right);
        Ok(())
    });
    let waited = waiting.await;
    if history.inner.lock().batch_books.is_some() { Ok(()) } else { waited }
}

async fn read_books(features: &Features) -> Result<Books> {
    let mut books = Books::default();
    for row in models::usage(&features.world).await?.rows.into_iter().filter(|row| row.names[1] == MODEL) {
        books
            .usage
            .insert((row.names[0].trim_start_matches("visitor-").parse()?, 0), (row.requests, row.micro_dollars));
    }
    // The pace keeps a run of any length below one list's limit.
    let selector = RateLimitSelector { service: SERVICE.to_owned(), ..RateLimitSelector::default() };
    let request = ListRateLimitsRequest { selector: Some(selector), limit: 1_000, ..Default::default() };
    for found in features.world.api(0).await?.control().list_rate_limits(request).await?.into_inner().rate_limits {
        books.budgets.insert(found.key.trim_start_matches("eval:").parse()?, (found.used, found.held));
    }
    Ok(books)
}
