//! Finds the request to explain for a client that shows no ID.

use octelium_api::control::{AccessLogFilter, ReadAccessLogRequest, Whose};
use serde_json::Value;

use crate::{
    commands::logs::{self, RECORDED_WITHIN},
    exit::{self, Exit},
    output,
    session::Cluster,
};

const RECORDS_MAX: u32 = 500;

pub(super) async fn id(cluster: &mut Cluster, service: &str) -> anyhow::Result<String> {
    tokio::time::sleep(RECORDED_WITHIN).await;
    let filter =
        Some(AccessLogFilter { service: service.to_owned(), whose: Whose::Visible.into(), ..Default::default() });
    let request = ReadAccessLogRequest { filter, limit: RECORDS_MAX, ..Default::default() };
    let page = logs::read(cluster, &request).await?;
    page.warnings.iter().for_each(|warning| output::warning(warning));

    let failed = page.records.iter().filter_map(|text| serde_json::from_str::<Value>(text).ok()).find(has_failed);
    failed.and_then(|record| Some(record["metadata"]["id"].as_str()?.to_owned())).ok_or_else(|| {
        let count = page.records.len();
        let message = if page.is_own {
            format!("none of your last {count} requests to `{service}` has failed")
        } else {
            format!(
                "none of the last {count} requests to `{service}` has failed; try `octeliumctl check service {service}`"
            )
        };
        exit::Error::new(Exit::NotFound, message).into()
    })
}

/// A redirect to the log-in doesn't count, and neither does an upstream's 404, which any missing icon causes.
fn has_failed(record: &Value) -> bool {
    let info = &record["entry"]["info"];
    let http = &["llm", "mcp", "grpc"].into_iter().find_map(|protocol| info.get(protocol)).unwrap_or(info)["http"];
    let has = |member: &str| !record[member].is_null();
    match http["response"]["code"].as_u64() {
        Some(300..=399) => has("symptom"),
        Some(status) if status >= 400 && status != 404 => true,
        _ => has("error") || has("symptom") || has("grpcStatus"),
    }
}
