//! The store of approvals: its log entries, its clock and its bounds. `node/tests/cluster/approvals.rs` sends real requests.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use octelium_actors::{approval::Wanted, sessions::SessionEntry};
use octelium_api::{
    core::policy::spec::rule,
    duration,
    user::{
        Approval,
        approval::{Call, State},
    },
};
use octelium_control::approvals::{Decision, DecisionError, Obstacle, RequestError};
use octelium_policy::{Origin, RuleId};

use crate::{
    support::{Cluster, reference, token_text},
    tier::by_tier,
};

const MINUTE: Duration = Duration::from_secs(60);
const GROUPS: &str = "
kind: Group
metadata: {name: finance}
spec: {}
---
kind: Group
metadata: {name: legal}
spec: {}
---
kind: Namespace
metadata: {name: payments}
spec: {team: {}}
";

/// A Session of a User with this spec, by a Credential of its own.
async fn session(cluster: &Cluster, user: &str, spec: &str) -> Arc<SessionEntry> {
    let credential = format!("c{}-{user}", cluster.replica.state().index());
    let text = format!(
        "kind: User\nmetadata: {{name: {user}}}\nspec: {spec}\n---\n\
         kind: Credential\nmetadata: {{name: {credential}}}\nspec: {{type: AUTH_TOKEN, user: {user}}}"
    );
    cluster.apply_yaml(&text).await.unwrap();
    let token = token_text(&cluster.generate(reference(&credential)).await.unwrap());
    cluster.session_of(&cluster.log_in(&token).await.unwrap().access_token).unwrap()
}

/// With the Sessions of a WORKLOAD, and of a person in `finance`.
async fn start() -> (Cluster, Arc<SessionEntry>, Arc<SessionEntry>) {
    let cluster = Cluster::start().await;
    cluster.apply_yaml(GROUPS).await.unwrap();
    let bot = session(&cluster, "bot", "{type: WORKLOAD}").await;
    let fay = session(&cluster, "fay", "{type: HUMAN, groups: [finance]}").await;
    (cluster, bot, fay)
}

fn by(group: &str) -> rule::Approval {
    rule::Approval { group: group.to_owned(), ..rule::Approval::default() }
}

/// The request with this number, which needs all of `blocks`.
fn wanted(session: &Arc<SessionEntry>, number: u32, blocks: &[rule::Approval]) -> Wanted {
    let origin = Arc::new(Origin::BuiltIn("test".to_owned()));
    let rule = |block: &rule::Approval| {
        let (origin, approval) = (origin.clone(), Some(block.clone()));
        Arc::new(RuleId {
            origin,
            name: String::new(),
            priority: 0,
            is_shadow: false,
            is_implicit: false,
            is_requirement: false,
            approval,
            requirement: None,
        })
    };
    let mut digest = [0; 32];
    digest[..4].copy_from_slice(&number.to_be_bytes());
    let call = Call { service: "orders.default".to_owned(), content: b"{}".to_vec(), ..Call::default() };
    let rules = blocks.iter().map(rule).collect();
    Wanted {
        session: session.clone(),
        address: String::new(),
        call,
        headers: Vec::new(),
        digest,
        content_digest: Some(digest.map(|byte| !byte)),
        is_from_portal: false,
        rules,
        patience: Duration::ZERO,
    }
}

async fn ask(cluster: &Cluster, wanted: &Wanted) -> Approval {
    let id = cluster.control.find_approval(wanted).await.unwrap().map(|found| found.approval.id);
    cluster.control.approval(wanted, id.as_deref()).await.unwrap()
}

async fn approve(cluster: &Cluster, person: &SessionEntry, id: &str) -> Result<State, DecisionError> {
    cluster.control.logins().decide(person, id, Decision::Approve(None)).await.map(|approval| approval.state())
}

fn keys(cluster: &Cluster) -> usize {
    cluster.replica.state().key_names("approval/").count()
}

#[tokio::test]
async fn simultaneous_repeats_share_their_log_entries() {
    let (cluster, bot, fay) = start().await;
    let request = wanted(&bot, 1, &[by("finance")]);
    let fifty = async || {
        let before = cluster.replica.state().index();
        let all = join_all((0..50).map(|_| ask(&cluster, &request))).await;
        (all, cluster.replica.state().index() - before)
    };
    let (first, entries) = fifty().await;
    // The first approval may also raise the cluster's level.
    assert!(entries <= 2 && first.iter().all(|one| one.id == first[0].id), "{entries}");
    assert_eq!(fifty().await.1, 0);

    approve(&cluster, &fay, &first[0].id).await.unwrap();
    let (all, entries) = fifty().await;
    let (used, again): (Vec<_>, Vec<_>) = all.iter().partition(|one| one.state() == State::Used);
    assert_eq!((used.len(), &used[0].id, entries), (1, &first[0].id, 2));
    assert!(again.iter().all(|one| one.id == again[0].id && one.id != first[0].id && one.last_used_at.is_some()));
    assert_eq!(keys(&cluster), 2);
}

#[tokio::test]
async fn there_is_a_time_to_answer_and_the_same_again_to_repeat() {
    let (cluster, bot, fay) = start().await;
    let short = rule::Approval { expires_in: Some(duration::from_std(10 * MINUTE)), ..by("finance") };
    let requests = [1, 2, 3, 4].map(|number| wanted(&bot, number, &[by("finance"), short.clone()]));
    let mut ids = Vec::new();
    for request in &requests {
        ids.push(ask(&cluster, request).await.id);
    }
    cluster.later(9 * MINUTE);
    for id in &ids[..2] {
        assert_eq!(approve(&cluster, &fay, id).await.unwrap(), State::Approved);
    }
    cluster.control.logins().decide(&fay, &ids[3], Decision::Reject("")).await.unwrap();
    assert_eq!(ask(&cluster, &requests[3]).await.state(), State::Rejected);

    cluster.later(9 * MINUTE);
    assert!(matches!(approve(&cluster, &fay, &ids[2]).await, Err(DecisionError::NotFound)));
    cluster.control.sweep().await.unwrap();
    assert_eq!(keys(&cluster), 4);
    assert_eq!(ask(&cluster, &requests[0]).await.state(), State::Used);
    assert_eq!(ask(&cluster, &requests[3]).await.state(), State::Pending);

    cluster.later(2 * MINUTE);
    let late = ask(&cluster, &requests[1]).await;
    assert!(late.state() == State::Pending && late.id != ids[1]);
    cluster.later(11 * MINUTE);
    cluster.control.sweep().await.unwrap();
    assert_eq!(keys(&cluster), 0);
}

#[tokio::test]
async fn each_requirement_needs_somebody_who_still_meets_it() {
    let (cluster, bot, fay) = start().await;
    let request = wanted(&bot, 1, &[by("legal"), by("finance"), by("legal")]);
    let asked = ask(&cluster, &request).await;
    assert_eq!(asked.steps.len(), 2);
    assert_eq!(approve(&cluster, &fay, &asked.id).await.unwrap(), State::Pending);
    let lee = session(&cluster, "lee", "{type: HUMAN, groups: [legal]}").await;
    assert_eq!(approve(&cluster, &lee, &asked.id).await.unwrap(), State::Approved);

    for spec in ["{type: HUMAN}", "{type: HUMAN, groups: [legal], isDisabled: true}"] {
        cluster.apply_yaml(&format!("kind: User\nmetadata: {{name: lee}}\nspec: {spec}")).await.unwrap();
        let again = ask(&cluster, &request).await;
        assert_eq!((again.state(), &again.id), (State::Pending, &asked.id), "{spec}");
    }
    let both = session(&cluster, "max", "{type: HUMAN, groups: [legal, finance]}").await;
    approve(&cluster, &both, &asked.id).await.unwrap();
    let weaker = ask(&cluster, &wanted(&bot, 1, &[by("legal")])).await;
    assert_eq!(weaker.state(), State::Pending, "other rules ask anew");
    let used = ask(&cluster, &request).await;
    assert_eq!(used.steps.iter().map(|step| step.approved_by.as_str()).collect::<Vec<_>>(), ["fay", "max"]);

    let next = ask(&cluster, &request).await;
    assert_eq!(approve(&cluster, &both, &next.id).await.unwrap(), State::Approved);
    cluster.control.logins().decide(&fay, &next.id, Decision::Reject("")).await.unwrap();
    let late = approve(&cluster, &both, &next.id).await;
    assert!(matches!(late, Err(DecisionError::Obstacle(Obstacle::Decided))), "{late:?}");
}

#[tokio::test]
async fn many_requests_of_one_user_leave_twenty_and_used_ones_block_nothing() {
    let (cluster, bot, fay) = start().await;
    let request = |number| wanted(&bot, number, &[by("finance")]);
    for number in 20_000..20_030 {
        approve(&cluster, &fay, &ask(&cluster, &request(number)).await.id).await.unwrap();
        assert_eq!(ask(&cluster, &request(number)).await.state(), State::Used);
    }
    let before = cluster.replica.state().index();
    for number in 0..by_tier(300, 10_000) {
        let found = cluster.control.approval(&request(number), None).await;
        assert!(if number < 20 { found.is_ok() } else { matches!(found, Err(RequestError::UserLimit)) });
    }
    assert_eq!((cluster.replica.state().index() - before, keys(&cluster)), (20, 2 * (20 + 20)));
    assert_eq!(ask(&cluster, &request(0)).await.state(), State::Pending);
}

#[tokio::test]
async fn a_team_fills_only_its_own_share() {
    let (cluster, bot, _) = start().await;
    let large = |session: &Arc<SessionEntry>, number| {
        let mut request = wanted(session, number, &[by("finance")]);
        (request.call.content, request.call.target) = (vec![b'x'; 64 << 10], "x".repeat(60 << 10));
        request
    };
    let mut outcomes = Vec::new();
    for user in 0..5 {
        let session = session(&cluster, &format!("bot{user}.payments"), "{type: WORKLOAD}").await;
        for number in 0.. {
            if let Err(error) = cluster.control.approval(&large(&session, number), None).await {
                outcomes.push((number, matches!(error, RequestError::SharedLimit(_))));
                break;
            }
        }
    }
    assert_eq!(outcomes, [(15, false), (15, false), (15, false), (15, false), (3, true)]);
    assert_eq!(ask(&cluster, &large(&bot, 0)).await.state(), State::Pending);
}

#[tokio::test]
async fn a_patient_request_waits_for_the_decision_and_uses_nothing_meanwhile() {
    let (cluster, bot, fay) = start().await;
    let request = Wanted { patience: Duration::from_millis(1), ..wanted(&bot, 1, &[by("finance")]) };
    let id = ask(&cluster, &request).await.id;
    let find = async |request: &Wanted| cluster.control.find_approval(request).await.unwrap().unwrap().approval.state();
    assert_eq!(find(&request).await, State::Pending);
    let request = Wanted { patience: MINUTE, ..request };
    let (found, _) = tokio::join!(find(&request), approve(&cluster, &fay, &id));
    assert_eq!(found, State::Approved);
    assert_eq!(cluster.control.approval(&request, Some("another")).await.unwrap().state(), State::Approved);
    assert_eq!(ask(&cluster, &request).await.state(), State::Used);
}
