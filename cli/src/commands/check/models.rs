//! `check models`: a node sends each target of a Service a few tiny requests.

use octelium_api::control::{CheckModelsRequest, TargetCheck, target_check::Probe};
use serde_json::{Value, json};

use crate::{
    commands::usage::dollars,
    output::{self, Format},
    session::Cluster,
    table, targets,
};

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The name of the Service
    #[arg(value_parser = targets::service_name)]
    service: String,
    /// Check only this model, by the name that callers use. May be repeated
    #[arg(long = "model", value_name = "NAME")]
    models: Vec<String>,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

pub(crate) async fn run(cluster: &mut Cluster, Arguments { service, models, out }: &Arguments) -> anyhow::Result<()> {
    let mut checks = Vec::new();
    loop {
        let request =
            CheckModelsRequest { service: service.clone(), models: models.clone(), skip: checks.len() as u32 };
        let page = cluster.control_patiently(async |control| control.check_models(request.clone()).await).await?;
        checks.extend(page.targets);
        if !page.has_more {
            break;
        }
    }
    output::result(&match out {
        Some(format) => {
            output::document(&json!({ "targets": checks.iter().map(document).collect::<Value>() }), *format)?
        }
        None => report(&checks),
    })?;
    let failed = checks.iter().filter(|check| check.probes.iter().any(has_failed)).count();
    anyhow::ensure!(failed == 0, "{failed} of {} targets failed", checks.len());
    anyhow::ensure!(checks.iter().any(|check| !check.probes.is_empty()), "no target could be checked");
    Ok(())
}

fn has_failed(probe: &Probe) -> bool {
    !probe.problem.is_empty()
}

/// Providers choose these texts, and must not control the terminal.
fn one_line(text: &str) -> String {
    output::plain(&text.split_whitespace().collect::<Vec<_>>().join(" ")).to_string()
}

fn report(checks: &[TargetCheck]) -> String {
    let (mut rows, mut details) = (Vec::new(), String::new());
    for check in checks {
        let target = one_line(&format!("{}/{}", check.config, check.model));
        let (failed, worked): (Vec<_>, Vec<_>) = check.probes.iter().partition(|probe| has_failed(probe));
        let names = |probes: &[&Probe]| match probes {
            [] => "-".to_owned(),
            probes => probes.iter().map(|probe| &*probe.name).collect::<Vec<_>>().join(", "),
        };
        let cost = check.micro_dollars.map_or("-".to_owned(), |cost| format!("${}", dollars(cost)));
        rows.push(vec![check.name.clone(), target.clone(), names(&worked), names(&failed), cost]);
        for Probe { name, problem, remedy } in failed {
            details += &format!("\n{target}, {name}: {}\n  {remedy}\n", one_line(problem));
        }
        details.extend(check.warnings.iter().map(|warning| format!("\n{target}: {}\n", one_line(warning))));
    }
    table::text(&["Model", "Target", "Worked", "Failed", "Cost"], rows) + &details
}

fn document(check: &TargetCheck) -> Value {
    let probe = |probe: &Probe| json!({ "name": probe.name, "worked": !has_failed(probe), "problem": probe.problem, "remedy": probe.remedy });
    json!({
        "name": check.name, "config": check.config, "model": check.model, "cost": check.micro_dollars.map(dollars),
        "probes": check.probes.iter().map(probe).collect::<Value>(), "warnings": check.warnings,
    })
}
