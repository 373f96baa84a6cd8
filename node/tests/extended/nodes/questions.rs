//! Questions between this version and real nodes of older ones, which reply with no bytes when they can't answer.

use bytes::Bytes;
use octelium_api::level::Level;
use octelium_consensus::question::{Question, Unanswered};
use tokio::process::Command;

use super::levels::{empty, start_old};
use crate::{
    LAST_RELEASE, RELEASE_0_3, RELEASE_0_4, RELEASE_0_5,
    fixtures::nodes::questions::{Asker, Starting, example, usage_warnings},
    support::{process::command, tool},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_node_answers_the_questions_of_its_level_and_is_too_old_for_the_others() {
    let releases = [
        (LAST_RELEASE, Level::AGENTS),
        (RELEASE_0_5, Level::TASKS),
        (RELEASE_0_4, Level::NOTIFIERS),
        (RELEASE_0_3, Level::ROTATION),
    ];
    for (release, level) in releases {
        let Some(release) = tool(release) else { continue };
        let asker = Asker::start().await;
        let mut old = empty();
        start_old(&release, &mut old, &["--join", &asker.invitation]).await.unwrap();

        for &question in Question::ALL {
            if question.level() > level {
                assert_eq!(asker.ask(&old, &example(question)).await, Err(Unanswered::TooOld), "{question:?}");
            } else if level < Level::TASKS {
                // It knows these questions, but not all of today's bodies.
                assert_eq!(asker.ask(&old, &example(question)).await.err(), None, "{question:?}");
            } else {
                asker.expect_answer(&old, question).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_starting_node_of_0_5_is_missing_from_reports() {
    let Some(release) = tool(RELEASE_0_5) else { return };
    let asker = Asker::start().await;
    let mut program = Command::new(release);
    program.env_clear().env("NO_COLOR", "1").kill_on_drop(true);
    let old = Starting::join(program, &asker.invitation).await;

    for &question in Question::ALL {
        let expected = match question {
            // It really has no counters or mailboxes yet.
            Question::CounterNames | Question::McpLetter => Ok(Bytes::new()),
            _ if question.level() > Level::TASKS => Err(Unanswered::TooOld),
            _ => Err(Unanswered::Starting),
        };
        assert_eq!(asker.ask(&old.member, &example(question)).await, expected, "{question:?}");
    }
    asker.expect_incomplete_reports(&old.member).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_release_warns_of_a_new_node_until_it_has_started() {
    assert_warning_of_starting_node(LAST_RELEASE, "is starting").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_0_5_warns_of_a_new_node_until_it_has_started() {
    assert_warning_of_starting_node(RELEASE_0_5, "doesn't answer").await;
}

async fn assert_warning_of_starting_node(release: &str, words: &str) {
    let Some(release) = tool(release) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut old = empty();
    start_old(&release, &mut old, &[]).await.unwrap();
    let api = old.process().api().await;

    let new = Starting::join(command(&[]), &old.invitation("10m").await).await;
    let warnings = usage_warnings(&api).await;
    assert!(warnings.contains(&format!("node {} {words}", new.member.id())), "{warnings}");

    let _new = new.finish().await;
    assert_eq!(usage_warnings(&api).await, "");
}
