//! Usage and budgets as an administrator sees them.

use std::{iter, time::Duration};

use octelium_actors::{
    budgets::{Budget, Claim, Every, OnUnavailable, Period, Unit},
    rate_limiter::Owner,
    usage::Names,
};
use octelium_api::control::{
    ListRateLimitsRequest, RateLimitSelector, ResetRateLimitsRequest, SummarizeUsageRequest, rate_limit,
};
use octelium_consensus::{
    LeaseDemand, LeaseRequest,
    state::{
        grants::{DEMANDS_MAX, LeaseClass},
        usage::Sums,
    },
};

use crate::support::Cluster;

fn charge(cluster: &Cluster, names: Names<'_>) {
    let sums = Sums { requests: 1, micro_dollars: 7, ..Sums::default() };
    cluster.views.usage.begin(names, sums, iter::empty()).settle(sums, iter::empty());
}

#[tokio::test]
async fn a_request_that_has_just_ended_is_reported_once_and_outlives_a_restart() {
    let cluster = Cluster::start().await;
    charge(&cluster, Names { user: "deleted", model: "fast", ..Names::default() });
    let check = async |cluster: &Cluster| {
        let request =
            SummarizeUsageRequest { by: vec!["user".into(), "day".into()], ..SummarizeUsageRequest::default() };
        let found = cluster.extra().summarize_usage(request).await.unwrap().into_inner();
        assert_eq!(found.warnings, [""; 0]);
        assert_eq!(
            (found.rows[0].names.join(" "), found.total.unwrap().micro_dollars),
            ("deleted 1970-01-01".into(), 7)
        );
    };
    check(&cluster).await;
    check(&cluster).await;
    check(&cluster.restart().await).await;
}

#[tokio::test]
#[ignore = "it takes minutes"]
async fn ten_thousand_people_with_ten_models_are_reported_for_thirteen_months() {
    let cluster = Cluster::start().await;
    // The middle of each month from December 2025 on.
    for month in 0..13 {
        let unix = (20_437 + 30 * month) * 86_400;
        for number in 0..100_000 {
            let (user, model) = (&format!("person-{}", number / 10), &format!("model-{}", number % 10));
            charge(
                &cluster,
                Names { unix, service: "ai.default", user, key: user, model, payer: "eng", ..Names::default() },
            );
            if number % 2_000 == 1_999 {
                assert!(cluster.views.budgets.flush().await);
            }
        }
    }
    let by = ["user", "month", "model"].map(str::to_owned).into();
    let mut request = SummarizeUsageRequest { by, is_paged: true, ..SummarizeUsageRequest::default() };
    for month in 1..=13 {
        let mut client = cluster.extra().max_decoding_message_size(128 << 20);
        let page = client.summarize_usage(request.clone()).await.unwrap().into_inner();
        assert_eq!((page.rows.len(), page.total.unwrap().micro_dollars, page.warnings), (100_000, 700_000, vec![]));
        assert_eq!(page.next_since.is_empty(), month == 13);
        request.since = page.next_since;
    }
}

#[tokio::test]
async fn a_budget_keeps_its_name_over_a_restart_and_is_reset_by_it() {
    let period = Period::Calendar { every: Every::Day, zone: jiff::tz::TimeZone::UTC };
    let (plugin, unit, warn_at) = ("key-day".into(), Unit::MicroDollars, Box::default());
    let budget = Budget {
        plugin,
        shared_as: None,
        unit,
        limit: 100,
        period,
        is_local: false,
        is_ceiling: false,
        on_unavailable: OnUnavailable::Deny,
        warn_at,
    };
    let (service_uid, key) = (&"uid".into(), "eval:ci-agent");
    let claim = Claim { service_uid, service_name: "ai", revision: 1, key, unix_nanos: 0, least: 100, most: 100 };
    let reserve = async |cluster: &Cluster| {
        cluster.views.budgets.reserve(&budget, &claim, Duration::ZERO, Owner::default()).await
    };
    let selector = Some(RateLimitSelector { plugin: "key-day".into(), key: "ci-agent".into(), service: String::new() });
    let check = async |cluster: &Cluster| {
        let request = ListRateLimitsRequest { selector: selector.clone(), ..Default::default() };
        let found = cluster.extra().list_rate_limits(request).await.unwrap().into_inner().rate_limits;
        let shown = (found[0].used, found[0].held, found[0].limit, found[0].unit(), found[0].period.as_str());
        assert_eq!(shown, (130, 0, 100, rate_limit::Unit::MicroDollars, "1970-01-01"));
    };

    let cluster = Cluster::start().await;
    reserve(&cluster).await.unwrap().settle(130);
    check(&cluster).await;
    let cluster = cluster.restart().await;
    check(&cluster).await;
    assert!(reserve(&cluster).await.is_err());
    let request = ResetRateLimitsRequest { selector: selector.clone(), all: false };
    assert_eq!(cluster.extra().reset_rate_limits(request).await.unwrap().into_inner().count, 1);
    assert!(reserve(&cluster).await.is_ok());
}

#[tokio::test]
async fn a_selector_is_held_against_every_counter() {
    const COUNTERS: u128 = 13 * DEMANDS_MAX as u128;
    let cluster = Cluster::start().await;
    let demand = |number: u128| LeaseDemand {
        counter: number.to_be_bytes(),
        limit: 1,
        revision: 1,
        window: 3_600_000_000_000,
        tokens: 1,
        class: LeaseClass::Long,
    };
    let demands: Vec<_> = (0..COUNTERS).map(demand).collect();
    for (sequence, some) in (1..).zip(demands.chunks(DEMANDS_MAX)) {
        let request = LeaseRequest { node: 7, incarnation: 1, sequence, demands: some.to_vec(), ..Default::default() };
        cluster.replica.request_leases(request).await.unwrap();
    }
    let selector = Some(RateLimitSelector { key: "alice".into(), ..Default::default() });
    let found = cluster.extra().list_rate_limits(ListRateLimitsRequest { selector, ..Default::default() }).await;
    // No node knows their names, so each one that was looked at is unnamed.
    assert_eq!(u128::from(found.unwrap().into_inner().unnamed), COUNTERS);
}
