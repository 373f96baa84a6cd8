//! Each entrance of a prompt against each control, as `entrances.txt` lists them.
//!
//! [`table`] reads that file, [`controls`] sets up a row, [`callers`] sends a column's requests, and [`mocks`] receives them.

mod callers;
mod controls;
mod mocks;
mod table;
mod voice;

use std::{collections::BTreeSet, fs};

use octelium_api::control::ReadCallContentRequest;
use serde_json::Value;

use self::{
    callers::{Callers, Prompt},
    controls::{Control, Trace},
    mocks::Mocks,
    table::Table,
};
use crate::support::{api::deletion, llm::Gateway, until};

/// What every control that edits a prompt writes into it, unless it has a `mark` of its own.
const MARK: &str = "EDITED";

/// A file of the repository.
fn read(path: &str) -> String {
    let text = fs::read_to_string(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR")));
    text.unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// What becomes of a prompt, in the table's words, and the evidence for it.
async fn observe(
    callers: &mut Callers<'_>,
    mocks: &Mocks,
    control: &Control,
    entrance: &str,
    prompt: Prompt,
) -> (String, String) {
    if control.is_repeated {
        callers.send(entrance, prompt).await;
    }
    mocks.take_received();
    let reply = callers.send(entrance, prompt).await;
    let received = mocks.take_received();
    let outcome = match (reply.refusal.as_deref(), &received) {
        (Some(code), None) => code,
        (Some(_), Some(_)) => "refused-but-sent",
        (None, None) => "answered",
        (None, Some(request)) => match request.matches(control.mark.as_deref().unwrap_or(MARK)).count() {
            0 if !request.contains(&prompt.text()) => "damaged",
            0 if has_trace(callers.gateway, control, &callers.agent).await => "recorded",
            0 => "sent",
            1 => "edited",
            _ => "edited-twice",
        },
    };
    (outcome.to_owned(), format!("the caller got {:?}, and the provider {received:?}", reply.text))
}

/// Whether a control that only watches has noted the request with this `User-Agent`.
async fn has_trace(gateway: &Gateway, control: &Control, agent: &str) -> bool {
    let Some(trace) = &control.trace else { return false };
    let is_controlled = |record: &Value| {
        matches!(
            record["entry"]["common"]["serviceRef"]["name"].as_str(),
            Some("ai.default" | "voice.default" | "api.default" | "agent.default")
        )
    };
    let record = until("the record", async || gateway.nodes[0].records(agent).into_iter().find(is_controlled)).await;
    match trace {
        Trace::Shadow => record["shadow"].is_array(),
        Trace::Content => {
            let id = record["metadata"]["id"].as_str().unwrap().to_owned();
            let content = gateway.api.control().read_call_content(ReadCallContentRequest { id }).await;
            content.is_ok_and(|content| !content.get_ref().messages.is_empty())
        }
    }
}

#[tokio::test]
async fn every_entrance_meets_every_control_as_the_table_says() {
    let (table, gateway, mocks) = (Table::read(), Gateway::start().await, Mocks::start().await);
    let mut controls = Control::all(&mocks);
    gateway.apply(&[Control::default().resources(&gateway, &mocks), controls::tools()].concat()).await;
    let mut callers = Callers::new(&gateway, &mocks).await;

    // The exception `api` rests on this.
    mocks.take_received();
    for reply in callers.call_model_as_tool().await {
        assert_eq!((reply.refusal.as_deref(), mocks.take_received()), (Some("PATH_INVALID"), None), "{}", reply.text);
    }

    let mut differences = Vec::new();
    for row in &table.rows {
        let name = &row.control;
        let control = controls.remove(name).unwrap_or_else(|| panic!("controls.yaml lacks `{name}`"));
        gateway.apply(&control.resources(&gateway, &mocks)).await;
        callers.act_as(control.task.clone()).await;
        let marked = if control.needs_raw_id { Prompt::MarkedWithRawId } else { Prompt::Marked };
        for (entrance, expected) in table.entrances.iter().zip(&row.outcomes) {
            for (prompt, expected) in [(Prompt::Harmless, &expected.harmless), (marked, &expected.marked)] {
                let (outcome, evidence) = observe(&mut callers, &mocks, &control, entrance, prompt).await;
                if outcome != *expected {
                    differences.push(format!("{name}, {entrance}, {prompt:?}: {outcome}, not {expected}; {evidence}"));
                }
            }
        }
        if control.budget.is_some() {
            gateway.api.core().delete_budget(deletion(controls::NAME)).await.unwrap();
        }
    }
    assert!(differences.is_empty(), "entrances.txt differs:\n{}", differences.join("\n"));
    assert!(controls.is_empty(), "entrances.txt has no rows for {:?}", controls.keys());
}

/// The identifier with which a text begins.
fn identifier(text: &str) -> &str {
    text.split(|sign: char| !sign.is_alphanumeric() && sign != '_').next().unwrap()
}

/// The lines right within the blocks of a file that begin with this keyword and name, such as `enum Origin`.
fn members(path: &str, keyword: &str, name: &str) -> Vec<String> {
    let (mut members, mut is_within) = (Vec::new(), false);
    for line in read(path).lines().filter(|line| !line.is_empty()) {
        let has = |wanted| line.split(' ').any(|word| identifier(word) == wanted);
        match line.strip_prefix("    ") {
            None => is_within = has(keyword) && has(name),
            Some(member) if is_within && !identifier(member).is_empty() => members.push(member.to_owned()),
            Some(_) => {}
        }
    }
    members
}

/// As `Enum::Variant`.
fn variants(path: &str, name: &str) -> Vec<String> {
    members(path, "enum", name).iter().map(|line| format!("{name}::{}", identifier(line))).collect()
}

/// As `Type::method`.
fn methods(path: &str, name: &str) -> Vec<String> {
    let method = |line: &String| Some(format!("{name}::{}", identifier(line.split_once("fn ")?.1)));
    members(path, "impl", name).iter().filter_map(method).collect()
}

/// The served fields of a message of a Service's configuration, as `Message.field`.
fn fields(message: &str) -> Vec<String> {
    let (supported, start) = (read("api/src/supported.txt"), format!("Service.Spec.Config.{message}:"));
    let names = supported.lines().filter_map(|line| line.strip_prefix(&start)).flat_map(str::split_whitespace);
    names.map(|field| format!("{message}.{field}")).collect()
}

#[test]
fn the_table_has_every_entrance_and_every_control() {
    const STAGES: &str = "node/proxy/src/llm/stages.rs";
    let pipeline = read("node/proxy/src/pipeline.rs");
    let entrances = [
        variants(STAGES, "Origin"),
        variants("api/formats/llm/src/endpoint.rs", "Endpoint"),
        pipeline.split("fn of_").skip(1).map(|rest| format!("pipeline::of_{}", identifier(rest))).collect(),
    ];
    let controls =
        [methods(STAGES, "Origin"), fields("LLM"), fields("LLM.Limits"), fields("LLM.Plugin"), fields("HTTP.Plugin")];
    let table = Table::read();
    for (place, found, listed) in
        [("column", entrances.concat(), table.known_entrances), ("row", controls.concat(), table.known_controls)]
    {
        let found = BTreeSet::from_iter(found);
        let (new, gone) = (&found - &listed, &listed - &found);
        assert!(new.is_empty(), "entrances.txt must name a {place} for each of {new:?}");
        assert!(gone.is_empty(), "entrances.txt names what the code doesn't have: {gone:?}");
    }
}
