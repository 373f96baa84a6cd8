//! OpenAI's routes for files and batches, as far as the gateway uses them. Each ID ends with the batch's number.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::ENDPOINT;
use crate::{
    invariants::charged_once::{Batch, REQUESTS},
    real::{client::Message, history::History},
};

/// It hangs up after it has created one of so many batches, which the leader must then find in the list.
const HANGS_UP_EVERY: usize = 6;
const LISTED_MAX: usize = 100;

/// Returns the response's body.
///
/// # Errors
/// If it hangs up, as it does on what it doesn't know.
pub fn serve(request: &Message, history: &History) -> Result<String> {
    let (now, batches) = (history.now(), &mut history.inner.lock().batches);
    let number_in = |id: &str| id.rsplit(['-', '_']).next().unwrap_or_default().parse::<usize>();
    let path = request.second_word().split('?').next().unwrap_or_default();
    let json = match path.split('/').skip(2).collect::<Vec<_>>()[..] {
        ["files"] => {
            let lines: Vec<_> = request.body.lines().filter(|line| line.starts_with('{')).collect();
            let first: Value = serde_json::from_str(lines.first().context("no line")?)?;
            let number = number_in(first["custom_id"].as_str().unwrap_or_default())?;
            batches.get_mut(number).context("no such batch")?.input = lines.join("\n") + "\n";
            json!({ "id": format!("file-in-{number}"), "object": "file", "purpose": "batch" })
        }
        ["files", id, "content"] => {
            let batch = batches.get(number_in(id)?).context("no such file")?;
            return if id.starts_with("file-in") { Ok(batch.input.clone()) } else { results(batch) };
        }
        ["batches"] if request.body.is_empty() => {
            let created = batches.iter().enumerate().rev().filter(|(_, batch)| !batch.created.is_empty());
            let data: Value = created.take(LISTED_MAX).map(|(number, batch)| describe(number, batch, now)).collect();
            json!({ "object": "list", "data": data, "has_more": false })
        }
        ["batches"] => {
            let body: Value = serde_json::from_str(&request.body)?;
            let number = number_in(body["input_file_id"].as_str().unwrap_or_default())?;
            let batch = batches.get_mut(number).context("no such file")?;
            batch.created.push(now);
            ensure!(!number.is_multiple_of(HANGS_UP_EVERY), "it hangs up");
            describe(number, batch, now)
        }
        ["batches", id] => describe(number_in(id)?, batches.get(number_in(id)?).context("no such batch")?, now),
        _ => bail!("no such route"),
    };
    Ok(json.to_string())
}

fn describe(number: usize, batch: &Batch, now: u64) -> Value {
    let age = now - batch.created.first().unwrap_or(&now);
    let has_ended = age > batch.takes;
    json!({
        "id": format!("batch_{number}"),
        "object": "batch",
        "endpoint": ENDPOINT,
        "status": if has_ended { "completed" } else { "in_progress" },
        "created_at": (jiff::Timestamp::now() - Duration::from_nanos(age)).as_second(),
        "input_file_id": format!("file-in-{number}"),
        "output_file_id": has_ended.then(|| format!("file-out-{number}")),
        "request_counts": { "total": REQUESTS, "completed": if has_ended { REQUESTS } else { 0 }, "failed": 0 },
        "metadata": { "number": number },
    })
}

fn results(batch: &Batch) -> Result<String> {
    let result = |line| {
        let request: Value = serde_json::from_str(line)?;
        let body = json!({ "choices": [], "usage": { "prompt_tokens": 10, "completion_tokens": batch.cost } });
        let response = json!({ "status_code": 200, "body": body });
        Ok(json!({ "custom_id": request["custom_id"], "response": response, "error": null }).to_string() + "\n")
    };
    batch.input.lines().map(result).collect()
}
