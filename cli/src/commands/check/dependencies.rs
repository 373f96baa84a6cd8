//! `check` without a subcommand: the cluster probes all that it depends on.

use anyhow::{bail, ensure};
use octelium_api::control::{CheckDependenciesRequest, DependencyCheck};
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    output::{self, Format, plain},
    rpc,
    session::Cluster,
    table,
};

pub(crate) async fn run(cluster: &mut Cluster, format: Option<Format>) -> anyhow::Result<()> {
    let checks = match all_checks(cluster, "").await {
        Err(error) if error.downcast_ref::<rpc::Error>().is_some_and(|error| error.code() == Code::Unimplemented) => {
            bail!("this node is too old to probe its dependencies: upgrade it, or see `octeliumctl check --help`")
        }
        checks => checks?,
    };

    output::result(&match format {
        Some(format) => output::document(&json!({ "checks": checks.iter().map(document).collect::<Value>() }), format)?,
        None => report(&checks),
    })?;

    let failed = checks.iter().filter_map(|check| check.fault.as_ref()).filter(|fault| !fault.is_warning).count();
    ensure!(failed == 0, "{failed} of {} checks failed", checks.len());
    Ok(())
}

/// The stored rules that don't bind what they seem to, each as a sentence. Nothing is probed.
pub(super) async fn stored_traps(cluster: &mut Cluster) -> anyhow::Result<Vec<String>> {
    let faults = all_checks(cluster, "~rules").await?.into_iter().filter_map(|check| Some((check.name, check.fault?)));
    Ok(faults.map(|(name, fault)| format!("{name}: {}; {}", fault.problem, fault.remedy)).collect())
}

async fn all_checks(cluster: &mut Cluster, cursor: &str) -> anyhow::Result<Vec<DependencyCheck>> {
    let mut checks = Vec::new();
    let mut request = CheckDependenciesRequest { cursor: cursor.to_owned() };
    loop {
        let page = cluster.control_patiently(async |control| control.check_dependencies(request.clone()).await).await?;
        checks.extend(page.checks);
        if page.next.is_empty() {
            return Ok(checks);
        }
        request.cursor = page.next;
    }
}

fn result(check: &DependencyCheck) -> &'static str {
    match &check.fault {
        None => "ok",
        Some(fault) if fault.is_warning => "warning",
        Some(_) => "failed",
    }
}

fn report(checks: &[DependencyCheck]) -> String {
    if checks.is_empty() {
        return "Your teams' Services have nothing to probe.\n".to_owned();
    }
    let rows = checks.iter().map(|check| vec![check.kind.clone(), check.name.clone(), result(check).to_owned()]);
    let mut text = table::text(&["Kind", "Name", "Result"], rows.collect());

    // Failures come last, where they stay on the screen.
    let mut faults: Vec<_> = checks.iter().filter_map(|check| Some((check, check.fault.as_ref()?))).collect();
    faults.sort_by_key(|(_, fault)| !fault.is_warning);
    for (DependencyCheck { kind, name, .. }, fault) in faults {
        text += &plain(&format!("\n{kind} {name}: {}\n  {}\n", fault.problem, fault.remedy));
    }
    text
}

fn document(check: &DependencyCheck) -> Value {
    let fault = check.fault.clone().unwrap_or_default();
    json!({ "kind": check.kind, "name": check.name, "result": result(check), "problem": fault.problem, "remedy": fault.remedy })
}
