//! Answers `CheckRecords`. A round outlasts a question between nodes and may outlast the call, so each node gives the number of
//! its round, and is asked again until that has ended.

use std::{collections::BTreeMap, time::Duration};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use futures_util::future::join_all;
use octelium_api::control::{CheckRecordsResponse, RecordsCheck, records_check::State};
use octelium_consensus::{
    Member,
    question::{Question, Reply, Unanswered},
};
use prost::Message;
use tokio::time::{Instant, sleep};

use crate::{Inner, change::rejection::Rejection};

const CALL_WITHIN: Duration = Duration::from_secs(25);
const POLL_FIRST: Duration = Duration::from_millis(20);
const POLL_MAX: Duration = Duration::from_secs(1);
/// A busy node may miss a question's deadline.
const SILENCES_MAX: usize = 2;

/// Both the question and its answer. Nodes exchange these: never change or reuse a tag.
#[derive(Clone, PartialEq, Message)]
struct Round {
    /// A question with a number that the node doesn't know begins a round.
    #[prost(uint64, required, tag = "1")]
    number: u64,
    /// An answer has it once the round has ended.
    #[prost(message, optional, tag = "2")]
    result: Option<RecordsCheck>,
}

#[derive(Message)]
struct Cursor {
    #[prost(btree_map = "fixed64, fixed64", tag = "1")]
    rounds_by_node: BTreeMap<u64, u64>,
}

pub(crate) fn answer(inner: &Inner, body: &[u8]) -> Reply {
    let asked = Round::decode(body).map_err(|_| Unanswered::Failed)?;
    if inner.recent_records().ok_or(Unanswered::Starting)?.records().is_none() {
        return Ok(Round { number: 0, result: Some(only(State::NotKept)) }.encode_to_vec());
    }

    let rounds = &inner.record_chain.rounds;
    let number = rounds.join(asked.number);
    Ok(Round { number, result: rounds.result(number) }.encode_to_vec())
}

pub(crate) async fn check(inner: &Inner, cursor: &str) -> Result<CheckRecordsResponse, Rejection> {
    let cursor = BASE64_URL_SAFE_NO_PAD.decode(cursor).ok().and_then(|bytes| Cursor::decode(&bytes[..]).ok());
    let cursor = cursor.ok_or_else(|| Rejection::at("cursor", "is not one that a check has returned"))?;

    let members = inner.store.replica.known_members();
    let awaited = |member: &Member| cursor.rounds_by_node.get(&member.id).copied().unwrap_or_default();
    let rounds = join_all(members.iter().map(|member| wait_for(inner, member, awaited(member)))).await;

    let mut next = Cursor::default();
    let mut response = CheckRecordsResponse::default();
    for (member, round) in members.iter().zip(rounds) {
        next.rounds_by_node.insert(member.id, round.number);
        let result = round.result.unwrap_or_else(|| only(State::Running));
        response.nodes.push(RecordsCheck { node: format!("{:016x}", member.id), ..result });
    }
    if response.nodes.iter().any(|node| node.state() == State::Running) {
        response.next = BASE64_URL_SAFE_NO_PAD.encode(next.encode_to_vec());
    }
    Ok(response)
}

/// Returns a member's round once it has ended, or when the call's time is over.
async fn wait_for(inner: &Inner, member: &Member, number: u64) -> Round {
    let deadline = Instant::now() + CALL_WITHIN;
    let mut round = Round { number, result: None };
    let mut silences = 0;
    let mut pause = POLL_FIRST;
    loop {
        match ask(inner, member, &round).await {
            Ok(answer) => round = answer,
            Err(Unanswered::Silent(_)) if silences < SILENCES_MAX => silences += 1,
            Err(why) => round.result = Some(unanswered(&why)),
        }
        if round.result.is_some() || Instant::now() >= deadline {
            return round;
        }
        sleep(pause).await;
        pause = POLL_MAX.min(2 * pause);
    }
}

async fn ask(inner: &Inner, member: &Member, round: &Round) -> Result<Round, Unanswered> {
    let body = round.encode_to_vec();
    let reply = inner.store.replica.ask(member, &Question::CheckRecords.with(&body)).await?;
    Round::decode(reply).map_err(|_| Unanswered::Failed)
}

fn unanswered(why: &Unanswered) -> RecordsCheck {
    match why {
        Unanswered::TooOld => RecordsCheck { problem: format!("it {why}: upgrade it"), ..only(State::NotChained) },
        _ => RecordsCheck { problem: format!("it {why}: see `octeliumctl get nodes`"), ..only(State::Unchecked) },
    }
}

fn only(state: State) -> RecordsCheck {
    RecordsCheck { state: state.into(), ..RecordsCheck::default() }
}
