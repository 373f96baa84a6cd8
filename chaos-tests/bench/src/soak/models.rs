//! Callers of models. Each request has an API key and is charged to a strict budget.

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::{
    NODES,
    caller::{Caller, Callers},
};
use crate::llm::{
    chat::{self, Chat, Pace},
    provider,
};

pub fn start(callers: &mut Callers) {
    callers.add("models: whole", 100, async |caller| ask(caller, "fast", Pace::Whole).await);
    callers.add("models: streamed", 200, async |caller| ask(caller, "fast", Pace::Streamed).await);
    callers.add("models: translated", 200, async |caller| ask(caller, "translated", in_turn(caller)).await);
    callers.add("models: aborted", 300, abort);
    callers.add("models: refused by a budget", 500, overspend);
    callers.add("models: a guard denies, then redacts", 300, guarded);
    callers.add("models: Ollama's API", 400, ollama);
    callers.add("models: the caller's own account", 1000, own_account);
    for _ in 0..3 {
        callers
            .add_filling("models: a team's stored conversation", 6000, async |caller| converse(caller).await.map(drop));
    }
}

fn in_turn(caller: &Caller) -> Pace {
    [Pace::Whole, Pace::Streamed][caller.round % 2]
}

fn request(caller: &Caller, service: &str, body: &str) -> String {
    super::request(service, chat::PATH, &caller.soak.key, body)
}

async fn ask(caller: &mut Caller, model: &str, pace: Pace) -> Result<()> {
    let response = caller.send(&request(caller, "ai", &Chat::small(pace).body(model))).await?;
    chat::check(response.status, response.body.as_bytes())?;
    ensure!(response.headers("ratelimit").any(|value| value.contains("key-day")), "no budget: {response}");
    Ok(())
}

async fn ollama(caller: &mut Caller) -> Result<()> {
    let pace = in_turn(caller);
    for model in ["fast", "translated"] {
        let messages = json!([{ "role": "user", "content": pace.word() }]);
        let body = json!({ "model": model, "messages": messages, "stream": pace == Pace::Streamed });
        let request = super::request("ai", "/api/chat", &caller.soak.key, &body.to_string());
        caller.expect(&request, 200, "piece19").await?.expect(200, r#""done":true"#)?;
    }
    Ok(())
}

async fn own_account(caller: &mut Caller) -> Result<()> {
    let credentials = format!("{}\r\nX-Octelium-Auth: {}", provider::KEY, caller.soak.key);
    let request = super::request("seats", chat::PATH, &credentials, &Chat::small(in_turn(caller)).body("fast"));
    caller.expect(&request, 200, "piece19").await.map(drop)
}

/// Leaves a stream that would go on, after its first piece.
async fn abort(caller: &mut Caller) -> Result<()> {
    let (service, model) = [("ai", "fast"), ("ai", "translated"), ("careful", "fast")][caller.round / NODES % 3];
    let request = request(caller, service, &Chat::small(Pace::Slow).body(model));
    let (mut connection, has_begun) = (caller.connect().await?, Notify::new());
    let watch = |body: &[u8]| {
        if chat::has_first_piece(body) {
            has_begun.notify_one();
        }
    };
    tokio::select! {
        response = connection.stream(&request, watch) => bail!("the response has ended, with status {}", response?.0),
        () = has_begun.notified() => caller.soak.bill.aborted.update(|count| count + 1),
    }
    Ok(())
}

async fn overspend(caller: &mut Caller) -> Result<()> {
    let body = Chat::small(Pace::Whole).body("fast").replace(r#""max_tokens":256"#, r#""max_tokens":20000000"#);
    caller.expect(&request(caller, "careful", &body), 429, "user-minute").await.map(drop)
}

async fn guarded(caller: &mut Caller) -> Result<()> {
    let body = Chat::small(in_turn(caller)).body("fast");
    let with_card = body.replace("Summarize", "Refund 4111 1111 1111 1111, summarize");
    caller.expect(&request(caller, "careful", &with_card), 400, "no-cards").await?;
    let response = caller.expect(&request(caller, "careful", &body), 200, "[REDACTED]").await?;
    ensure!(!response.body.contains("piece07") && response.body.contains("piece19"), "the guard left {response}");
    Ok(())
}

/// Three turns of Responses, each at another node, which are stored for a translated model. Returns the ID of the last request.
pub async fn converse(caller: &mut Caller) -> Result<String> {
    let mut body = json!({ "model": "translated", "max_output_tokens": 256 });
    let mut id = String::new();
    for turn in 0..3 {
        // The provider refuses a prompt without a pace, so later turns pass only with their history.
        let pace = if turn == 0 { Pace::Whole.word() } else { "" };
        // A message that repeats would be stored only once.
        body["input"] =
            format!("{pace} {}", format!("A customer wrote, {}. ", caller.member().requests.get()).repeat(40)).into();
        let request = super::request("keeping", chat::RESPONSES_PATH, &caller.soak.team_key, &body.to_string());
        let response = caller.expect(&request, 200, "piece19").await?;
        body["previous_response_id"] = serde_json::from_str::<Value>(&response.body)?["id"].take();
        id = response.headers("x-octelium-request-id").next().context("no request ID")?.to_owned();
        caller.move_on();
    }
    Ok(id)
}
