//! The page, the dashboard and the alert rules with a real Prometheus.

use std::{fs, net::SocketAddr, process::Stdio};

use serde_json::{Value, json};
use tokio::{net::TcpStream, process::Command};

use crate::{
    fixtures::{
        metrics::with_metrics,
        telemetry::{anonymous, closed_port, cluster_config, failures::until_sum, limited, page},
    },
    ports::free,
    support::{
        collector::assert_has,
        http::{Connection, get, post},
        llm::{ask::chat, model},
        manifest::{resource, service},
        provider::{Provider, Vendor},
        tool, until,
        upstream::{Reply, Upstream},
    },
};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/observability");

/// The series of a query that have a number; `None` if there are none yet.
async fn query(prometheus: SocketAddr, expression: &str) -> Option<Vec<Value>> {
    TcpStream::connect(prometheus).await.ok()?;
    let expression = expression.replace("$service", ".*").replace("$__rate_interval", "1m").replace("$__range", "1h");
    let form = url::form_urlencoded::Serializer::new(String::new()).append_pair("query", &expression).finish();
    let call = post("prometheus", "/api/v1/query", form).header("Content-Type", "application/x-www-form-urlencoded");
    let answer = Some(Connection::plain(prometheus).await.call(&call).await).filter(|answer| answer.status != 503)?;
    assert_eq!(answer.status, 200, "{expression}: {}", answer.text());
    let mut series = answer.json()["data"]["result"].as_array().unwrap().clone();
    series.retain(|one| one["value"][1] != "NaN");
    (!series.is_empty()).then_some(series)
}

#[tokio::test]
async fn every_panel_has_data_an_alert_fires_and_promtool_is_content() {
    let Some(programs) = tool("telemetry/prometheus/usr/bin") else { return };
    let (cluster, directory) = (with_metrics().await, tempfile::tempdir().unwrap());
    let target = cluster.node.metrics.as_ref().unwrap().address;
    let config = json!({
        "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
        "rule_files": [format!("{FILES}/alerts.yaml")],
        "scrape_configs": [{ "job_name": "octelium", "static_configs": [{ "targets": [target] }] }],
    });
    fs::write(directory.path().join("config.yaml"), config.to_string()).unwrap();
    let address = free();
    let mut command = Command::new(programs.join("prometheus"));
    command.args(["--config.file=config.yaml", "--storage.tsdb.path=data", "--log.level=error"]);
    command.arg(format!("--web.listen-address={address}")).current_dir(&directory).stdin(Stdio::null());
    let _prometheus = command.kill_on_drop(true).spawn().unwrap();

    let (fast, slow, (away, _port)) = (Upstream::ok().await, Upstream::start(|_| Reply::Hang).await, closed_port());
    let balanced = json!({ "url": null, "loadbalance": { "endpoints": [{ "url": fast.url() }, { "url": away }] } });
    // The first target of the model fails, and the second answers.
    let provider = Provider::start(Vendor::Own).await;
    let ai = json!({
        "mode": "LLM",
        "isPublic": true,
        "authorization": { "policies": ["allow-all"] },
        "config": { "llm": { "models": [model("fast", &["own/s500", "own/ok"])] } },
        "dynamicConfig": { "configs": [{ "name": "own", "upstream": { "url": provider.url() } }] },
    });
    cluster
        .api
        .apply(&[
            cluster_config(
                json!({ "metrics": { "byUser": true }, "receivers": [{ "name": "away", "endpoint": away }] }),
            ),
            anonymous("reports", &slow.url(), json!({})),
            anonymous("search", &fast.url(), limited(1)),
            anonymous("shop", "", json!({ "upstream": balanced })),
            service("payroll", &fast.url(), json!({ "authorization": null })),
            resource("Service", "ai", ai),
        ])
        .await;
    // These two happen once. A counter that begins at 1 shows no increase, and the dashboard must show it all the same.
    cluster.call(&get("payroll", "/").token(&cluster.api.caller("mallory").await)).await;
    let mut waiting = cluster.connect().await;
    waiting.send(get("reports", "/").bytes()).await;
    until("the first scrape", async || query(address, "up == 1").await).await;
    drop(waiting);
    let question = chat("fast").stream().call(&cluster.api.caller("alice").await);
    let alert = until("an alert", async || {
        cluster.call(&get("search", "/")).await;
        query(address, "ALERTS{alertname='OcteliumRateLimitTripped', alertstate='firing'}").await
    });
    assert_eq!(alert.await[0]["metric"]["octelium_plugin"], "quota");
    until_sum(&cluster, &["octelium_worker_busy"], |seconds| seconds > 0.0).await;
    let unhealthy = format!("max_over_time(octelium_upstream_unhealthy{{octelium_upstream='{away}'}}[1m])");
    until("the ejected endpoint", async || {
        cluster.call(&get("shop", "/")).await;
        query(address, &unhealthy).await
    })
    .await;

    let dashboard: Value = fs::read_to_string(format!("{FILES}/dashboard.json")).unwrap().parse().unwrap();
    let mut first_rows = json!({});
    for panel in dashboard["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let expression = target["expr"].as_str().unwrap();
            let series = until(expression, async || {
                cluster.call(&get("search", "/")).await;
                cluster.call(&get("shop", "/")).await;
                assert_eq!(cluster.call(&question).await.status, 200);
                query(address, expression).await
            })
            .await;
            first_rows[panel["title"].as_str().unwrap()] = series[0]["metric"].clone();
        }
    }
    assert_has(
        &first_rows,
        json!({
            "Slowest upstreams": { "octelium_service": "reports.default", "server_port": slow.address.port().to_string() },
            "Refused Users": { "user_name": "mallory", "octelium_service": "payroll.default" },
            "Tripped rate limits": { "octelium_service": "search.default", "octelium_plugin": "quota" },
            "Cost per hour": { "gen_ai_request_model": "ok" },
            "Failures by cause": { "gen_ai_request_model": "s500", "error_type": "SERVER_ERROR" },
        }),
    );

    let (page, file) = (page(&cluster).await, directory.path().join("page"));
    fs::write(&file, &page).unwrap();
    let mut promtool = Command::new(programs.join("promtool"));
    let checked = promtool.args(["check", "metrics"]).stdin(fs::File::open(file).unwrap()).output().await.unwrap();
    assert!(checked.status.success(), "{checked:?}");
    let docs = crate::fixtures::documents::read("docs/src/metrics.md");
    for name in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()) {
        assert!(docs.contains(&format!("`{}`", name.trim_end_matches("_total"))), "docs/src/metrics.md lacks {name}");
    }
}
