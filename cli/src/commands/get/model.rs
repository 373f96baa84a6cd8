//! `get models` and `get providers`: parts of the Services that serve language models.

use std::collections::BTreeSet;

use octelium_api::{
    Kind, Object,
    control::{ListTargetsRequest, TargetState},
    core::service::{
        Spec,
        spec::{
            Allow,
            config::llm::{ModelRoute, Provider},
        },
    },
    llm, long_form, manifest,
    meta::CommonListOptions,
};
use serde_json::{Value, json};

use super::mine::{Noun, Query};
use crate::{
    kinds,
    listing::{self, Listing, Row, Verb, View},
    names, pages,
    session::Cluster,
    targets,
};

/// Which models or providers.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Only those with these names
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Only those of this Service
    #[arg(long, value_name = "NAME", value_parser = targets::service_name)]
    service: Option<String>,
    #[command(flatten)]
    view: View,
}

/// Which models, and in whose view.
#[derive(Debug, clap::Args)]
pub struct Models {
    #[command(flatten)]
    which: Arguments,
    /// Print the models that you may call, with their prices
    #[arg(long)]
    mine: bool,
}

/// A model or a provider.
struct Part {
    name: String,
    /// Those after its name and its Service.
    cells: Vec<String>,
    spec: Value,
}

/// Prints the models.
///
/// # Errors
/// If there is no such model or Service, or the server refuses.
pub(crate) async fn models(cluster: &mut Cluster, Models { which, mine }: &Models, verb: Verb) -> anyhow::Result<()> {
    let query = Query {
        noun: Noun::Models,
        names: which.names.clone(),
        parent: which.service.as_deref(),
        options: CommonListOptions::default(),
        verb,
        view: &which.view,
    };
    query.answer(cluster, *mine, async |cluster: &mut Cluster| with_targets(cluster, which, verb).await).await
}

async fn with_targets(cluster: &mut Cluster, arguments: &Arguments, verb: Verb) -> anyhow::Result<()> {
    let request = ListTargetsRequest { service: arguments.service.clone().unwrap_or_default() };
    // Reading a Service needs no right to see its targets' states.
    let states = cluster.control(async |control| control.list_targets(request.clone()).await).await;
    let states = states.map(|list| list.targets).unwrap_or_default();
    let parts = |service: &str, spec: &Spec| {
        let mut parts = models_of(spec);
        parts.iter_mut().for_each(|part| part.cells.push(retirements(&states, service, &part.name)));
        parts
    };
    print(cluster, arguments, verb, "model", &["Name", "Service", "Targets", "Allow", "Retires"], parts).await
}

/// Prints the providers.
///
/// # Errors
/// If there is no such provider or Service, or the server refuses.
pub(crate) async fn providers(cluster: &mut Cluster, arguments: &Arguments, verb: Verb) -> anyhow::Result<()> {
    let columns = ["Name", "Service", "Type", "URL", "Secret", "Allow"];
    print(cluster, arguments, verb, "provider", &columns, |_, spec| providers_of(spec).iter().map(provider).collect())
        .await
}

async fn print(
    cluster: &mut Cluster,
    arguments: &Arguments,
    verb: Verb,
    noun: &str,
    columns: &[&str],
    parts: impl Fn(&str, &Spec) -> Vec<Part>,
) -> anyhow::Result<()> {
    let services = match &arguments.service {
        Some(name) => vec![names::find(cluster, Kind::Service, &kinds::full_name(Kind::Service, name)).await?],
        None => pages::all(cluster, Kind::Service, CommonListOptions::default(), None).await?.items,
    };
    let mut all = Vec::new();
    for object in &services {
        let Object::Service(service) = object else { continue };
        let own = service.spec.iter().flat_map(|spec| parts(object.name(), spec));
        all.extend(own.map(|part| (object.name().to_owned(), part)));
    }
    listing::select(noun, &mut all, &arguments.names, |(_, part)| &part.name)?;
    let (mut rows, mut items) = (Vec::new(), Vec::new());
    for (service, Part { name, cells, spec }) in all {
        items.push(json!({ "name": name, "service": service, "spec": spec }));
        rows.push(Row::new(&name, [vec![name.clone(), service], cells].concat()).with("Spec", &spec)?);
    }
    let empty = &format!("no {noun} found\n");
    arguments.view.print(verb, Listing { columns, rows, document: json!({ "items": items }), empty })
}

/// The targets of a model that their providers retire, like `openai/gpt-5=2026-12-11`.
fn retirements(states: &[TargetState], service: &str, model: &str) -> String {
    let own = states.iter().filter(|it| it.service == service && it.name == model && !it.retirement.is_empty());
    let all: BTreeSet<_> = own.map(|it| format!("{}/{}={}", it.config, it.model, it.retirement)).collect();
    Vec::from_iter(all).join(",")
}

fn providers_of(spec: &Spec) -> &[Provider] {
    spec.config.as_ref().map_or(&[], llm::providers::in_config)
}

/// The written models, and then those that providers add.
fn models_of(spec: &Spec) -> Vec<Part> {
    let mut all: Vec<_> = llm::written_blocks(spec)
        .flat_map(|(_, block)| &block.models)
        .map(|one| model(one, one.allow.as_ref()))
        .collect();
    let providers = providers_of(spec);
    if providers.is_empty() {
        return all;
    }
    for added in llm::written_blocks(&long_form::expanded(spec)).flat_map(|(_, block)| &block.models) {
        if all.iter().all(|known| known.name != added.name) {
            let source = providers.iter().find(|one| added.name.strip_suffix("/*") == Some(llm::providers::name(one)));
            all.push(model(added, source.and_then(|one| one.allow.as_ref())));
        }
    }
    all
}

fn model(model: &ModelRoute, allow: Option<&Allow>) -> Part {
    let targets = model.targets.iter().map(|target| {
        let at_provider = if target.model.is_empty() { &model.name } else { &target.model };
        format!("{}/{at_provider}", if target.config.is_empty() { "default" } else { &target.config })
    });
    let cells = vec![targets.collect::<Vec<_>>().join(","), admitted(allow)];
    Part { name: model.name.clone(), cells, spec: manifest::message_to_json(model) }
}

fn provider(provider: &Provider) -> Part {
    let usual_url = || llm::providers::entry(provider.r#type())?.origin.clone();
    let cells = vec![
        provider.r#type().as_str_name().to_owned(),
        if provider.url.is_empty() { usual_url().unwrap_or_default() } else { provider.url.clone() },
        provider.from_secret.clone(),
        admitted(provider.allow.as_ref()),
    ];
    Part { name: llm::providers::name(provider).to_owned(), cells, spec: manifest::message_to_json(provider) }
}

fn admitted(allow: Option<&Allow>) -> String {
    let Some(Allow { groups, users, teams, logged_in }) = allow else { return String::new() };
    if *logged_in {
        return "everyone logged in".to_owned();
    }

    let lists = [("group", groups), ("user", users), ("team", teams)].into_iter();
    let all: Vec<_> = lists.flat_map(|(noun, names)| names.iter().map(move |name| format!("{noun}/{name}"))).collect();
    if all.is_empty() { "nobody".to_owned() } else { all.join(",") }
}
