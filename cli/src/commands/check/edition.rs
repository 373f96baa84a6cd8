//! `check edition`: tries the switch to the newest edition, and changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use octelium_api::{
    Kind, Object,
    control::{AccessChange, ApplyRequest, Change, CompareAccessRequest, access_change::Effect, change},
    edition::Edition,
    kubernetes,
    manifest::assignment::{self, Assignment},
    name, review,
};

use crate::{
    commands::set::stored,
    kinds,
    output::{self, plain},
    session::Cluster,
};

/// How many Services are read in order to suggest a command.
const SERVICES_MAX: usize = 50;

/// Prints whom the switch would affect, and what to edit.
///
/// # Errors
/// If the caller may not change the ClusterConfig or review access, or a node is too old.
pub(super) async fn run(cluster: &mut Cluster) -> anyhow::Result<()> {
    let kind = Kind::ClusterConfig;
    let latest = Edition::LATEST;
    let bytes = cluster.call(async |channel| stored::get(channel, kind, "").await).await?;
    let config = kind.decode(&bytes)?;
    let present = Edition::of_config(&config).unwrap_or_default();
    let traps = super::dependencies::stored_traps(cluster).await.unwrap_or_else(|error| {
        output::warning(&format!("stored rules weren't checked: {error:#}"));
        Vec::new()
    });
    let traps = section("Stored rules that don't bind what they seem to", traps);
    if !latest.follows(present) {
        return Ok(output::result(&format!("The cluster is in edition {present}, which is the newest.\n{traps}"))?);
    }

    let field = format!("spec.edition={latest}");
    let switched = assignment::apply(kind, &bytes, &[Assignment::parse(kind, &field)?])?;
    let changes =
        vec![Change { kind: kind.name().to_owned(), change: Some(change::Change::Put(switched)), ..Change::default() }];
    let trial = ApplyRequest {
        changes: changes.clone(),
        dry_run: true,
        allow_lockout: true,
        take_over: true,
        ..Default::default()
    };
    let tried = cluster.control_patiently(async |control| control.apply(trial.clone()).await).await;
    let tried = tried.with_context(|| format!("cannot try edition {latest}, which all nodes must know"))?;
    let request = CompareAccessRequest { changes, take_over: true };
    let compared = cluster.control_patiently(async |control| control.compare_access(request.clone()).await).await?;
    compared.warnings.iter().for_each(|warning| output::warning(warning));

    let findings = [
        section("Access", compared.changes.iter().map(with_lost_condition)),
        section("Keys and rules", tried.results.into_iter().flat_map(|result| result.warnings)),
        section(
            "To keep these callers (an `allow` admits to the whole Service, which may be more than they have now)",
            readmissions(cluster, &compared.changes).await,
        ),
    ];
    let findings = findings.concat();
    let verdict =
        if findings.is_empty() && compared.warnings.is_empty() { "would affect nobody." } else { "would change this:" };
    let switch = match kubernetes::owner(&config) {
        Some(owner) => format!("set `spec.edition: {latest}` in the Kubernetes object {owner}"),
        None => format!("octeliumctl set clusterconfig {field}"),
    };
    Ok(output::result(&format!(
        "The cluster is in edition {present}. Edition {latest} {verdict}\n{findings}{traps}{}",
        section("To switch", [switch])
    ))?)
}

fn with_lost_condition(change: &AccessChange) -> String {
    match change.grant.as_ref().filter(|grant| change.effect() == Effect::Lost && !grant.condition.is_empty()) {
        Some(grant) => format!("{}; until now: {}", review::change(change), review::access(grant)),
        None => review::change(change),
    }
}

fn section(title: &str, lines: impl IntoIterator<Item = String>) -> String {
    let lines: String = lines.into_iter().map(|line| format!("  {}\n", plain(&line.replace('\n', " ")))).collect();
    if lines.is_empty() { lines } else { format!("\n{title}:\n{lines}") }
}

/// A command for each Service with an `allow` that Users lose. A first `allow` would shut out all whom Policies admit.
async fn readmissions(cluster: &mut Cluster, changes: &[AccessChange]) -> Vec<String> {
    let mut losers = BTreeMap::<&str, BTreeSet<&str>>::new();
    for change in changes.iter().filter(|change| change.effect() == Effect::Lost) {
        let users = change.holders.iter().filter(|holder| name::violation(Kind::User, holder).is_none());
        for service in change.grant.iter().filter(|grant| grant.through.is_empty()).flat_map(|grant| &grant.services) {
            losers.entry(service).or_default().extend(users.clone().map(String::as_str));
        }
    }

    let is_abridged = |change: &AccessChange| {
        change.holder_count as usize > change.holders.len()
            || change.grant.as_ref().is_some_and(|grant| change.service_count as usize > grant.services.len())
    };
    if losers.len() > SERVICES_MAX || changes.iter().any(|it| it.effect() == Effect::Lost && is_abridged(it)) {
        output::warning("the commands name only some Users and Services; list Groups instead, and check again");
    }

    let mut commands = Vec::new();
    for (service, users) in losers.into_iter().filter(|(_, users)| !users.is_empty()).take(SERVICES_MAX) {
        let stored = cluster.core(async |core| kinds::get(core, Kind::Service, service).await).await;
        if matches!(stored, Ok(Object::Service(it)) if it.spec.as_ref().is_some_and(|spec| spec.allow.is_some())) {
            let fields: Vec<_> = users.iter().map(|user| format!("spec.allow.users+={user}")).collect();
            commands.push(format!("octeliumctl set service {service} {}", fields.join(" ")));
        }
    }
    commands
}
