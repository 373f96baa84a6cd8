use bytes::Bytes;

use super::{Cluster, address};
use crate::{
    Level,
    question::{Outcome, Question, Request, Teams, Unanswered},
};

/// It also passes for a counter's ID.
const BODY: &[u8] = &[1; 16];

/// What the founder gets from the node with this number.
async fn ask(cluster: &Cluster, number: usize, question: Question) -> Outcome {
    let outcomes = cluster.replicas[&0].ask_all(&question.with(BODY)).await;
    outcomes.into_iter().find(|(id, _)| *id == cluster.replicas[&number].node_id()).unwrap().1
}

#[tokio::test]
async fn a_node_that_starts_panics_or_is_cut_off_answers_no_question() {
    let cluster = Cluster::of(2).await;
    for (&number, replica) in &cluster.replicas {
        for &question in Question::ALL {
            assert_eq!(ask(&cluster, number, question).await, Err(Unanswered::Starting), "{question:?}");
        }
        replica.serve_questions(Box::new(|_| std::panic::resume_unwind(Box::new("injected by a test"))));
        for &question in Question::ALL {
            assert_eq!(ask(&cluster, number, question).await, Err(Unanswered::Failed), "{question:?}");
        }
    }

    cluster.switch.cut(&address(1));
    let mut silent = Default::default();
    cluster.replicas[&0].ask_unless_silent(&Question::Traffic.with(BODY), &mut silent).await;
    assert_eq!(Vec::from_iter(silent), [cluster.replicas[&1].node_id()], "a node that fails is asked again");
}

#[tokio::test]
async fn each_question_arrives_as_itself_and_an_unknown_one_is_refused() {
    let cluster = Cluster::of(1).await;
    let replica = &cluster.replicas[&0];
    let member = &replica.known_members()[0];
    let describe = |request: &Request<'_>| format!("{:?} {:?} {:?}", request.question, request.body, request.teams);
    replica.serve_questions(Box::new(move |request| Ok(describe(&request).into())));

    let teams = Some(Teams { names: vec!["a".to_owned()], uids: vec!["u".to_owned()] });
    for &question in Question::ALL {
        for teams in [None, teams.clone()] {
            let request = Request { question, body: BODY, teams };
            assert_eq!(replica.ask(member, &request).await, Ok(describe(&request).into()));
        }
    }
    let limited = Request { question: Question::Targets, body: b"s", teams };
    assert_eq!(limited.encode(), b"limited to teams\x0a\x01a\x12\x11targets of models\x1a\x01u");

    assert_eq!(replica.send_question(member, b"a newer question".to_vec()).await, Err(Unanswered::TooOld));
    for malformed in ["", "short", "limited to teams", "limited to teams\0"] {
        assert_eq!(replica.send_question(member, malformed.into()).await, Err(Unanswered::Failed), "{malformed}");
    }
}

#[tokio::test]
async fn the_status_of_an_older_node_explains_its_empty_reply() {
    let cluster = Cluster::of(2).await;
    cluster.replicas[&1].serve_questions(Box::new(|_| Ok(Vec::new())));
    assert_eq!(ask(&cluster, 1, Question::FlushAccounting).await, Err(Unanswered::Starting));
    assert_eq!(ask(&cluster, 1, Question::McpLetter).await, Ok(Bytes::new()));

    cluster.replicas[&1].decides_by(|| 1);
    assert_eq!(ask(&cluster, 1, Question::FlushAccounting).await, Ok(Bytes::new()));
    assert_eq!(ask(&cluster, 1, Question::OpenCalls).await, Err(Unanswered::Failed));

    cluster.switch.set_old(Some((address(1), Level::NOTIFIERS)));
    assert_eq!(ask(&cluster, 1, Question::ReadContent).await, Ok(Bytes::new()));
    assert_eq!(ask(&cluster, 1, Question::HasContent).await, Err(Unanswered::TooOld));
    assert_eq!(ask(&cluster, 1, Question::OpenCalls).await, Err(Unanswered::TooOld));
}
