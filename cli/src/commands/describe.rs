//! `describe`: prints the details of resources for people to read.

use std::{collections::BTreeMap, time::SystemTime};

use octelium_api::{
    Kind, Object,
    control::{AccessHolder, ListAccessRequest},
    core::Service,
    manifest,
    meta::CommonListOptions,
    name, settings,
};

use super::get::{form::Form, members, mine, noun::Noun};
use crate::{
    columns::{self, Site},
    exit::Failures,
    keys,
    kinds::Page,
    listing::{self, Verb, View},
    names,
    output::{self, plain},
    pages,
    session::Cluster,
    targets::{Targets, Words},
};

/// The most callers that the description of a Service names.
const ADMITTED_MAX: u32 = 10;

/// What to describe.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Arguments {
    #[command(subcommand)]
    noun: Option<Noun>,
    #[command(flatten)]
    words: Words,
    /// Describe your own view: your keys, what is left of your Budgets, or the Services that you may use
    #[arg(long)]
    mine: bool,
    #[command(flatten)]
    view: View,
}

impl Arguments {
    /// Whether the command runs until it is interrupted.
    pub fn watches(&self) -> bool {
        self.noun.as_ref().is_some_and(Noun::watches)
    }
}

/// Describes the named resources, or all resources of a kind.
///
/// # Errors
/// If a resource doesn't exist, or an [`rpc::Error`](crate::rpc::Error).
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    if let Some(noun) = &arguments.noun {
        return noun.print(cluster, Verb::Describe).await;
    }
    let targets = arguments.words.targets()?;
    if let Some(names) = keys::own::names(&arguments.words, &targets) {
        let resources = async |cluster: &mut Cluster| resources(cluster, arguments, &targets).await;
        return keys::own::answer(cluster, &names, arguments.mine, &arguments.view, Verb::Describe, resources).await;
    }
    match mine::Query::of(&arguments.words, &targets, Verb::Describe, &arguments.view) {
        Some(query) => {
            let resources = async |cluster: &mut Cluster| resources(cluster, arguments, &targets).await;
            query.answer(cluster, arguments.mine, resources).await
        }
        None if arguments.mine => Err(mine::misuse()),
        None => Box::pin(resources(cluster, arguments, &targets)).await,
    }
}

async fn resources(cluster: &mut Cluster, arguments: &Arguments, targets: &Targets) -> anyhow::Result<()> {
    let mut failures = Failures::default();
    let mut objects = Vec::new();
    for kind in targets.kinds() {
        match targets {
            Targets::Named(ids) if ids.len() == 1 => objects.push(names::find(cluster, kind, &ids[0].1).await?),
            Targets::Named(ids) => objects.extend(names::find_all(cluster, kind, ids, &mut failures).await?),
            Targets::Kinds(_) => {
                let mut all = pages::all(cluster, kind, CommonListOptions::default(), None).await?.items;
                if arguments.words.means_keys() {
                    all.retain(|object| !keys::is_other_credential(object));
                }
                objects
                    .extend(all.into_iter().filter(|object| arguments.words.namespace.includes(kind, object.name())));
            }
        }
    }
    let site = Site::of(cluster, &targets.kinds()).await?;
    if let Some(out) = &arguments.view.out {
        let form = Form { out: Some(out), headers: !arguments.view.no_headers, site: &site };
        let of_kind = |kind| (kind, Page::of(objects.iter().filter(|object| object.kind() == kind).cloned().collect()));
        let lists: Vec<_> = targets.kinds().into_iter().map(of_kind).collect();
        output::result(&match targets {
            Targets::Named(ids) if ids.len() == 1 => form.one(&objects[0])?,
            _ => form.lists(&lists, lists.len() > 1)?,
        })?;
        return failures.finish("the output is incomplete");
    }
    if objects.iter().any(|object| object.kind() == Kind::Service) {
        site.note_port_forward();
    }
    if objects.is_empty() && failures.is_empty() {
        output::note("no resources found");
    }

    let mut texts = Vec::new();
    let mut namespaces = BTreeMap::new();
    for object in &objects {
        let people = match object.kind() {
            Kind::Group => members::summary(cluster, object.name()).await,
            // A review of each of many would take long.
            Kind::Service if objects.len() == 1 => admitted(cluster, object.name()).await,
            _ => String::new(),
        };
        let settings = Box::pin(settings_of(cluster, object, &mut namespaces)).await;
        texts.push(text(object, people, settings, &site, SystemTime::now()));
    }
    output::result(&plain(&texts.join("\n")))?;
    failures.finish("the output is incomplete")
}

/// A Service's limits and headers, with those of its Namespace if the caller may read that. Each Namespace is read once.
async fn settings_of(
    cluster: &mut Cluster,
    object: &Object,
    namespaces: &mut BTreeMap<String, Option<Object>>,
) -> Vec<(&'static str, String)> {
    let Object::Service(Service { spec: Some(spec), .. }) = object else { return Vec::new() };
    let (_, owner) = name::split_service(object.name());
    // The Namespace `default` can't be changed, so it has no defaults.
    if owner != name::DEFAULT_NAMESPACE && !namespaces.contains_key(owner) {
        let found = keys::visible(cluster, Kind::Namespace, owner).await;
        namespaces.insert(owner.to_owned(), found.ok().flatten());
    }
    settings::of_service(spec, namespaces.get(owner).and_then(Option::as_ref))
}

/// Who can call a Service, also by a grant, a share or a Policy. Empty if the caller may not review that.
async fn admitted(cluster: &mut Cluster, service: &str) -> String {
    let request = ListAccessRequest { service: service.to_owned(), page_size: ADMITTED_MAX, ..Default::default() };
    let listed = Box::pin(cluster.control(async |control| control.list_access(request.clone()).await)).await;
    let Ok(page) = listed else { return String::new() };

    let mut names = Vec::from_iter(page.holders.iter().map(with_way));
    if !page.next_page_token.is_empty() {
        names.push(format!("… (`octeliumctl auth who-can call {service}` lists all)"));
    }
    names.join(", ")
}

/// A holder's name, with the key or other way in that it needs, if any.
fn with_way(AccessHolder { name, grants, .. }: &AccessHolder) -> String {
    match grants.first().filter(|_| grants.iter().all(|grant| !grant.through.is_empty())) {
        Some(grant) => format!("{name} through {}", grant.through),
        None => name.clone(),
    }
}

/// The columns of `get -o wide` and the metadata, one on each line, followed by `spec` and `status` as YAML. `people` are a Group's
/// members, or whom a Service admits.
fn text(
    object: &Object,
    people: String,
    settings: Vec<(&'static str, String)>,
    site: &Site,
    now: SystemTime,
) -> String {
    let metadata = object.metadata().cloned().unwrap_or_default();
    let mut fields: Vec<_> =
        columns::of(object.kind(), true).into_iter().zip(columns::cells(object, true, site, now)).collect();
    fields.insert(1, ("Kind", object.kind().to_string()));
    fields.push(("Description", metadata.description));
    match fields.iter().position(|(label, _)| *label == "Callers") {
        Some(place) => fields.insert(place + 1, ("Admitted", people)),
        None => fields.push(("Members", people)),
    }
    fields.extend(settings);
    fields.extend([
        ("Annotations", pairs(&metadata.annotations)),
        ("Tags", metadata.tags.join(",")),
        ("Created", metadata.created_at.map(|at| at.to_string()).unwrap_or_default()),
        ("Updated", metadata.updated_at.map(|at| at.to_string()).unwrap_or_default()),
    ]);
    let mut text = listing::fields(fields);
    let yaml = manifest::to_yaml(&output::without_secrets(object));
    for line in yaml.lines().skip_while(|line| !line.starts_with("spec:") && !line.starts_with("status:")) {
        let line = match line.split_once(':') {
            Some(("spec", rest)) => format!("Spec:{rest}\n"),
            Some(("status", rest)) => format!("Status:{rest}\n"),
            _ => format!("{line}\n"),
        };
        text.push_str(&line);
    }
    text
}

fn pairs(map: &BTreeMap<String, String>) -> String {
    map.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}
