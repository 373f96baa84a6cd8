//! Questions between two real nodes.

use octelium_consensus::question::{Question, Request, Teams, Unanswered};

use crate::{
    fixtures::nodes::questions::{Asker, Starting, example, usage_warnings},
    support::process::command,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_missing_from_reports_while_it_starts_and_then_answers_every_question() {
    let asker = Asker::start().await;
    let starting = Starting::join(command(&[]), &asker.invitation).await;
    for &question in Question::ALL {
        assert_eq!(asker.ask(&starting.member, &example(question)).await, Err(Unanswered::Starting), "{question:?}");
    }
    asker.expect_incomplete_reports(&starting.member).await;

    let member = starting.finish().await;
    for &question in Question::ALL {
        asker.expect_answer(&member, question).await;
    }
    assert_eq!(usage_warnings(&asker.cluster.api).await, "");

    assert_eq!(asker.ask(&member, &Question::ReadContent.with(b"no ID")).await, Err(Unanswered::Failed));
    let for_teams = Request { teams: Some(Teams::default()), ..example(Question::Events) };
    assert_eq!(asker.ask(&member, &for_teams).await, Err(Unanswered::TooOld));
    let probe = Question::ReadRecords.with(b"\0");
    assert!(asker.ask(&member, &probe).await.is_ok(), "after an error, 0.5.0 would leave the node out of searches");
}
