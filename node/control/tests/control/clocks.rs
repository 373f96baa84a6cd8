//! A wrong clock refuses tokens while it is wrong, and destroys nothing.

use std::time::Duration;

use octelium_api::{Kind, control::GetClusterRequest, core::credential::spec::Type};

use crate::{
    backup::{backup, begin, restore},
    support::{Cluster, deletion, token_text, user_credential, workload},
};

const HOUR: i64 = 60 * 60;
const DAY: i64 = 24 * HOUR;

/// Lets time pass and sweeps. Returns how many resources that removed.
async fn sweep_after(cluster: &Cluster, seconds: i64) -> usize {
    cluster.later(Duration::from_secs(seconds.unsigned_abs()));
    cluster.control.sweep().await.unwrap()
}

fn keys(cluster: &Cluster) -> Vec<String> {
    cluster.replica.state().key_names("token-mac/").map(str::to_owned).collect()
}

async fn skew_days(cluster: &Cluster) -> i64 {
    let nodes = cluster.extra().get_cluster(GetClusterRequest {}).await.unwrap().into_inner().nodes;
    (nodes[0].clock_skew_milliseconds.unwrap() / 1_000 + HOUR) / DAY
}

#[tokio::test]
async fn a_clock_that_is_ahead_deletes_nothing_even_across_restarts() {
    for (days, restarts) in [(100, 0), (400, 0), (400, 2)] {
        let mut cluster = Cluster::start().await;
        let root = cluster.root_token.clone().unwrap();
        sweep_after(&cluster, 31 * DAY).await;
        let (session, before) = (cluster.log_in(&root).await.unwrap(), keys(&cluster));
        cluster.control.add_join_token("first", &[1; 32], Duration::from_secs(86_400)).await.unwrap();

        cluster.set_clock(days * DAY);
        for round in 0..4 {
            if round < restarts {
                cluster = cluster.restart().await;
            }
            assert_eq!(sweep_after(&cluster, 600).await, 0);
        }
        let refused = cluster.refresh(&session.refresh_token).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::Unauthenticated);
        assert!(refused.metadata().contains_key("x-octelium-clock-skew"), "clients are told to keep their tokens");
        cluster.control.add_join_token("second", &[2; 32], Duration::from_secs(60)).await.unwrap();
        assert_eq!((keys(&cluster), skew_days(&cluster).await), (before, days));

        cluster.set_clock(-days * DAY);
        assert_eq!((sweep_after(&cluster, 300).await, skew_days(&cluster).await), (0, 0));
        assert!(cluster.session_of(&session.access_token).is_some());
        cluster.refresh(&session.refresh_token).await.unwrap();
        cluster.log_in(&root).await.unwrap();
        cluster.control.take_join_token("first", &[1; 32]).await.unwrap();
        assert_eq!(sweep_after(&cluster, 15 * DAY).await, 2, "what really expires is removed");
    }
}

#[tokio::test]
async fn what_expired_during_an_outage_is_removed_within_a_week() {
    let cluster = Cluster::start().await;
    cluster.later(Duration::from_secs(200 * 86_400));
    let cluster = cluster.restart().await;
    assert_eq!((sweep_after(&cluster, 0).await, sweep_after(&cluster, 6 * DAY).await), (0, 0));
    assert_eq!((sweep_after(&cluster, DAY).await, skew_days(&cluster).await), (1, 0), "root-init");
}

#[tokio::test]
async fn a_token_that_a_wrong_clock_has_dated_keeps_its_key() {
    for days in [100, -100] {
        let cluster = Cluster::start().await;
        cluster.core().delete_credential(deletion("root-init")).await.unwrap(); // it would keep the key
        cluster.set_clock(days * DAY);
        let (_, token) = cluster.credential("alice", Type::AuthToken).await;
        cluster.set_clock(-days * DAY);
        for _ in 0..8 {
            sweep_after(&cluster, 31 * DAY).await;
        }
        cluster.log_in(&token).await.unwrap();
    }
}

#[tokio::test]
async fn a_session_that_a_wrong_clock_has_renewed_goes_on() {
    for (seconds, renewals) in [(10 * DAY, 5), (-100 * DAY, 1)] {
        let cluster = Cluster::start().await;
        let mut session = cluster.log_in(cluster.root_token.as_ref().unwrap()).await.unwrap();
        cluster.set_clock(seconds);
        for _ in 0..renewals {
            session = cluster.refresh(&session.refresh_token).await.unwrap();
        }
        cluster.set_clock(-seconds);
        assert_eq!(sweep_after(&cluster, 300).await, 0);
        cluster.refresh(&session.refresh_token).await.unwrap();
    }
}

#[tokio::test]
async fn a_wrong_clock_neither_ends_a_session_at_the_limit_nor_fills_the_limit() {
    let cluster = Cluster::start().await;
    let mut user = workload("svc");
    user.spec.as_mut().unwrap().session.get_or_insert_default().max_per_user = 1;
    cluster.core().create_user(user).await.unwrap();
    let (_, token) = cluster.credential("svc", Type::AuthToken).await;
    cluster.set_clock(100 * DAY);
    cluster.log_in(&token).await.unwrap();
    cluster.set_clock(-100 * DAY);
    let session = cluster.log_in(&token).await.unwrap();
    cluster.set_clock(DAY);
    cluster.log_in(&token).await.unwrap_err();
    cluster.set_clock(-DAY);
    assert!(cluster.session_of(&session.access_token).is_some());
}

#[tokio::test]
async fn what_is_revoked_while_the_clock_is_ahead_stays_revoked() {
    let cluster = Cluster::start().await;
    let session = cluster.log_in(cluster.root_token.as_ref().unwrap()).await.unwrap();
    let (_, replaced) = cluster.credential("svc", Type::AccessToken).await;
    cluster.set_clock(100 * DAY);
    cluster.log_out(&session.refresh_token).await.unwrap();
    let new = token_text(&cluster.generate(user_credential("svc")).await.unwrap());
    cluster.set_clock(-100 * DAY);
    let works = [&session.access_token, &replaced, &new].map(|token| cluster.session_of(token).is_some());
    assert_eq!(works, [false, false, true]);
}

#[tokio::test]
async fn a_backup_has_what_only_the_clock_calls_expired() {
    let cluster = Cluster::start().await;
    cluster.set_clock(400 * DAY);
    let file = backup(&cluster).await;
    cluster.set_clock(-400 * DAY);
    cluster.core().delete_credential(deletion("root-init")).await.unwrap();
    restore(&cluster, &file, begin()).await.unwrap();
    assert!(cluster.replica.state().by_name(Kind::Credential, "root-init").is_some());
}
