//! Background tasks that panic. Only debug builds can inject that.

use futures_util::FutureExt;
use tokio::time::Instant;

use crate::{
    fixtures::metrics::{ask, value, with_metrics},
    support::{cluster::Cluster, soon, until},
};

#[tokio::test]
async fn a_task_that_panics_is_counted_and_works_again() {
    let cluster = with_metrics().await;
    let monitor = cluster.node.monitor();
    for task in ["view_age", "metrics_listener", "exporter", "acme"] {
        monitor.inject_panic(task);
        until(task, async || (monitor.restarts.read().get(task) == Some(&1)).then_some(())).await;
        let series = format!("octelium_task_restarts_total{{octelium_task=\"{task}\"}}");
        assert_eq!(value(&ask(&cluster, "/metrics").await.text(), &series), 1.0);
    }
    let restarted = Instant::now();
    let is_confirmed = async || (restarted.elapsed() > cluster.node.freshness.age()).then_some(());
    until("a leader to be heard again", is_confirmed).await;
    assert_eq!(monitor.restarts.read().values().sum::<u64>(), 4, "no other task was restarted");
    assert!(Box::pin(cluster.node.failed()).now_or_never().is_none());
    cluster.stop().await;
}

#[tokio::test]
async fn an_essential_task_that_panics_ends_the_node() {
    let cluster = Cluster::start().await;
    cluster.node.monitor().inject_panic("tunnels");
    let failure = soon("the failure", Box::pin(cluster.node.failed())).await;
    assert_eq!(failure.to_string(), "the node can't go on: the task `tunnels` panicked: injected by a test");
}

#[tokio::test]
async fn an_orderly_stop_is_no_failure_and_restarts_nothing() {
    let cluster = with_metrics().await;
    let monitor = cluster.node.monitor().clone();
    cluster.stop().await;
    assert_eq!(monitor.failed().now_or_never(), None);
    assert_eq!(monitor.restarts.read().into_values().max(), Some(0));
}
