//! Figures of past months, and how requests count in them.

use std::{
    fs,
    time::{Duration, UNIX_EPOCH},
};

use octelium_actors::traffic::{Cause, Ending, Source, Step, Table};
use octelium_api::control::{AccessLogFilter, GetTrafficRequest, GetTrafficResponse, SummarizeAccessLogRequest};
use octelium_records::{
    reserve::Reserve,
    statistics::{Store, TIERS},
};
use prost_types::Timestamp;
use serde_json::json;

use crate::{
    fixtures::{
        console::support::{open, visit},
        llm::Ctl,
        teams::team,
        telemetry::{anonymous, limited},
    },
    support::{
        api::Api,
        collector::assert_has,
        http::{Connection, get},
        llm::{Gateway, ask::chat, model, person},
        manifest::resource,
        until,
        upstream::{Upstream, answer},
    },
};

const DAY: u32 = 86_400;

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn since(since_seconds: u32) -> GetTrafficRequest {
    GetTrafficRequest { since_seconds, ..GetTrafficRequest::default() }
}

/// The figures, once all nodes answer and have so many requests.
async fn traffic(api: &Api, request: GetTrafficRequest, requests: u64) -> GetTrafficResponse {
    until(&format!("{requests} requests for {request:?}"), async || {
        let traffic = api.control().get_traffic(request.clone()).await.ok()?.into_inner();
        (traffic.total?.requests == requests && traffic.missing_nodes.is_empty()).then_some(traffic)
    })
    .await
}

/// The requests of the 14 days up to `now`.
fn stored(store: &Store, now: u64) -> u64 {
    let mut requests = 0;
    store.reader().read(&TIERS[4], &(now - u64::from(14 * DAY)..now + 1), None, &mut |_, step| {
        requests += Step::read(step).rows.iter().map(|row| row.tally.requests).sum::<u64>();
    });
    requests
}

#[tokio::test]
async fn traffic_top_logs_and_the_console_agree_on_what_has_failed() {
    let gateway =
        Gateway::serving(json!({ "models": [model("bad", &["oai/s400"]), model("busy", &["ant/s429-600"])] })).await;
    let busy = Upstream::start(|_| answer("429 Too Many Requests", &[], "")).await;
    let missing = Upstream::start(|_| answer("404 Not Found", &[], "")).await;
    gateway.apply(&[anonymous("busy", &busy.url(), json!({})), anonymous("limited", &missing.url(), limited(1))]).await;
    for (model, status) in [("bad", 400); 12].into_iter().chain([("busy", 429)]) {
        assert_eq!(gateway.ask(&chat(model)).await.status, status);
    }
    for (host, status) in [("busy", 429), ("limited", 404), ("limited", 429)] {
        assert_eq!(gateway.call(get(host, "/")).await.status, status);
    }
    traffic(&gateway.api, since(3600), 16).await;
    let process = gateway.nodes[0].process();
    let page = visit(&open(&gateway.api, &[process.https], &process.ca_file()).await, "").await.text();
    assert!(
        ["Served <b>1</b>", "Refused <b>1</b>", "Errors <b>14</b>"].iter().all(|part| page.contains(part)),
        "{page}"
    );

    let Some(ctl) = Ctl::new(&gateway).await else { return };
    for (service, refused, errors) in [("ai", 0, 13), ("busy", 0, 1), ("limited", 1, 0)] {
        let logs = format!("logs --failed --service {service} -o json");
        until(&logs, async || (ctl.run(&logs).await.lines().count() == refused + errors).then_some(())).await;
        let top = ctl.json(&format!("top --service {service} --since 1h -o json")).await;
        assert_has(&top["services"][0], json!({ "denied": 0, "limited": refused, "failed": refused + errors }));
        assert_has(
            &ctl.json(&format!("traffic {service} -o json")).await["total"],
            json!({ "refused": refused, "errors": errors }),
        );
    }
}

#[tokio::test]
async fn statistics_outlast_a_stop_and_a_kill_and_a_team_sees_only_its_own() {
    let (mut gateway, upstream) = tokio::join!(Gateway::start(), Upstream::ok());
    let namespace = team("pay", json!({}));
    gateway
        .apply(&[resource("Group", "pay-leads", json!({})), namespace, anonymous("web", &upstream.url(), json!({}))])
        .await;
    let lead = person(&gateway.api, "lea", &["pay-leads"]).await;
    let options = octelium_api::meta::GetOptions { name: "pay".to_owned(), ..Default::default() };
    let uid = gateway.api.core().get_namespace(options).await.unwrap().into_inner().metadata.unwrap().uid;
    let directory = gateway.nodes[0].path("data/statistics");
    let store = || Store::open(directory.clone(), Reserve::default(), now());

    gateway.call(get("web", "/")).await;
    assert_eq!(gateway.nodes[0].process.take().unwrap().signal("TERM").await.code, Some(0));
    let (mut table, stopped) = (Table::default(), store());
    for (uid, requests) in [(&*uid, 10), ("an earlier team of that name", 100)] {
        table.service(Source { service: "web.pay", team: Source::team_key(uid) }).tally.count(Ending::Served, requests);
    }
    stopped.push(now(), table.close(usize::MAX).into());
    stopped.save().unwrap();
    gateway.nodes[0].restart().await;
    Connection::plain(gateway.nodes[0].http).await.call(&get("web", "/")).await;
    until("the request on disk", async || (stored(&store(), now()) == 112).then_some(())).await;
    gateway.nodes[0].process.take().unwrap().kill().await;
    gateway.nodes[0].restart().await;

    let api = gateway.api_at(0).await;
    for seconds in [300, 3600, DAY, 3 * DAY, 14 * DAY, 1000 * DAY] {
        let all = traffic(&api, since(seconds), 112).await;
        assert!(all.warnings.len() == 1 && all.warnings[0].contains("has crashed"), "{all:?}");
        assert!(all.total.unwrap().p50_microseconds > 0, "{all:?}");
        assert!(all.until.unwrap().seconds - all.since.unwrap().seconds <= all.counted_seconds as i64, "{all:?}");
        traffic(&api.with(&lead), since(seconds), 10).await;
    }
    let at = |seconds| Some(Timestamp { seconds, nanos: 0 });
    for request in [
        GetTrafficRequest { since: at(i64::MAX), ..since(0) },
        GetTrafficRequest { until: at(i64::MIN), ..since(0) },
        GetTrafficRequest { since: at(0), ..since(60) },
        GetTrafficRequest { until_seconds: 2 * DAY, ..since(DAY) },
        GetTrafficRequest { step_seconds: 7, ..since(DAY) },
        GetTrafficRequest { step_seconds: DAY, ..since(200 * DAY) },
        GetTrafficRequest { step_seconds: 3600, until_seconds: 40 * DAY, ..since(41 * DAY) },
    ] {
        assert_eq!(api.control().get_traffic(request).await.unwrap_err().code(), tonic::Code::InvalidArgument);
    }
}

/// The warnings of `top` and of `traffic` about crashes in the hour that ended so many seconds ago.
async fn crash_warnings(api: &Api, service: &str, until_seconds: u32) -> [String; 2] {
    let filter = AccessLogFilter {
        service: service.to_owned(),
        since_milliseconds: u64::from(until_seconds + 3600) * 1000,
        until_milliseconds: u64::from(until_seconds) * 1000,
        ..AccessLogFilter::default()
    };
    let top = api.control().summarize_access_log(SummarizeAccessLogRequest { filter: Some(filter) }).await;

    let services = Vec::from_iter((!service.is_empty()).then(|| service.to_owned()));
    let request = GetTrafficRequest { services, until_seconds, ..since(until_seconds + 3600) };
    let traffic = api.control().get_traffic(request).await;

    [top.unwrap().into_inner().warnings, traffic.unwrap().into_inner().warnings]
        .map(|all| all.into_iter().filter(|warning| warning.contains("crashed")).collect::<String>())
}

#[tokio::test]
async fn top_and_traffic_name_a_crash_and_where_the_exact_counts_are() {
    let (mut gateway, upstream) = tokio::join!(Gateway::start(), Upstream::ok());
    let mut paid = anonymous("paid", &upstream.url(), json!({}));
    paid["spec"]["metering"] = json!({});
    gateway.apply(&[anonymous("web", &upstream.url(), json!({})), paid]).await;

    assert_eq!(gateway.nodes[0].process.take().unwrap().signal("TERM").await.code, Some(0));
    gateway.nodes[0].restart().await;
    assert_eq!(crash_warnings(&gateway.api_at(0).await, "", 0).await, ["", ""]);

    gateway.nodes[0].process.take().unwrap().kill().await;
    gateway.nodes[0].restart().await;
    let api = gateway.api_at(0).await;
    for (service, remedy) in [
        ("paid", "; `octeliumctl get usage --service paid` has exact counts"),
        ("web", "run `octeliumctl set service web --metered`"),
        ("", "`octeliumctl set service NAME --metered` meters one"),
    ] {
        for warning in crash_warnings(&api, service, 0).await {
            let has_period = warning.contains(" has crashed, and may lack requests from 2");
            assert!(warning.starts_with("node ") && has_period && warning.ends_with(remedy), "{service}: {warning}");
        }
    }
    assert_eq!(crash_warnings(&api, "", 3600).await, ["", ""]);
}

#[tokio::test]
async fn thirteen_months_of_500_services_come_whole_from_another_node() {
    let mut gateway = Gateway::with(&["--cluster-listen", "127.0.0.1:0"], &[]).await;
    let (home, now) = (tempfile::tempdir().unwrap(), now());
    let (directory, ago) = (home.path().join("data/statistics"), |days: u32| now - u64::from(days * DAY));
    octelium_records::versioned::make_directory(&home.path().join("data")).unwrap();
    let [slow, fast] = [200, 100].map(|millis| {
        let mut table = Table::default();
        for index in 0..500 {
            let row = table.service(Source { service: &format!("service-{index:030}.default"), team: 0 });
            row.tally.count(Ending::Served, 999_999);
            row.tally.count(Ending::Error, 1);
            row.blame(&Cause { code: "HTTP 503".to_owned(), is_error: true, requests: 1 });
            row.tally.time(Duration::from_millis(millis).into());
        }
        table.close(usize::MAX)
    });
    let store = Store::open(directory.clone(), Reserve::default(), ago(392));
    // Only some weeks have requests, so that an unoptimised node on a busy machine answers in time.
    for week in [0, 1, 2, 10, 20, 30, 40, 56] {
        store.push(ago(7 * week), if week == 0 { slow.clone() } else { fast.clone() }.into());
    }
    store.merge(now, |tier, parts| Step::sum(parts, tier.step_bytes_max)).unwrap();
    gateway.join(home, &[]).await;

    let week = 500 * 1_000_000;
    let all = traffic(&gateway.api, since(400 * DAY), 8 * week).await;
    assert_eq!((all.services.len(), all.is_partial, all.since.unwrap().seconds as u64), (500, false, ago(392)));
    assert!(all.services.iter().all(|of| of.total.unwrap().errors == 8 && of.requests.len() >= 57));
    let process = gateway.nodes[0].process();
    let browser = open(&gateway.api, &[process.https], &process.ca_file()).await;
    for (range, text) in [("7d", "Requests per hour"), ("30d", "The 7 before: median 110 ms"), ("399d", "Week of ")] {
        until(text, async || visit(&browser, &format!("?range={range}")).await.text().contains(text).then_some(()))
            .await;
    }

    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let date = format!("{:.10}", Timestamp { seconds: ago(7) as i64, nanos: 0 }.to_string());
    // A node that answers late is left out for a while.
    let compared = async || Some(ctl.run("traffic --since 14d").await).filter(|text| text.contains("100% slower"));
    let text = until("the comparison", compared).await;
    assert!(text.contains(&format!(" {date} ")), "{text}");
    let line = format!("traffic --since {date} --until {date} -o json");
    let day = until(&line, async || Some(ctl.json(&line).await).filter(|day| day["total"]["requests"] != 0)).await;
    assert_has(
        &day,
        json!({ "since": format!("{date}T00:00:00Z"), "stepSeconds": 3600, "total": { "requests": week } }),
    );

    fs::write(directory.join(format!("86400s-{}", TIERS[4].step_start(ago(7)))), "torn").unwrap();
    let rest = traffic(&gateway.api, GetTrafficRequest { until_seconds: 7 * DAY, ..since(21 * DAY) }, week).await;
    assert!(rest.steps.len() == 14 && rest.warnings[0].contains("can't read a part"), "{:?}", rest.warnings);
}

/// A node has written them: three requests are merged, and two are in the journal.
#[test]
fn statistics_of_the_first_version_are_read() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/records/tests/fixtures/statistics-1");
    let store = Store::open(directory.into(), Reserve::default(), u64::MAX);
    assert_eq!(stored(&store, store.began() + 3600), 5);
}
