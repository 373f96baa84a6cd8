//! `get service --mine`: the Services that the caller may use. It needs no right to the resource API.

use octelium_api::{
    Kind, manifest,
    meta::CommonListOptions,
    user::{ListServiceOptions, Service, service::spec::Type},
};
use serde_json::{Value, json};

use super::{Arguments, order};
use crate::{UsageError, columns::Site, listing::Out, output, pages, session::Cluster, table, targets::Targets};

const COLUMNS: [&str; 5] = ["Name", "Mode", "Access", "URL", "Description"];

/// Prints them.
///
/// # Errors
/// If other resources than all Services are named, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments, targets: &Targets) -> anyhow::Result<()> {
    if *targets != Targets::Kinds(vec![Kind::Service]) {
        return Err(UsageError("--mine lists Services: write `get service --mine`".into()).into());
    }
    let all = list(cluster, arguments).await?;
    let site = Site::from(cluster.settings());
    let rows = || all.iter().map(|service| row(service, &site)).collect::<Vec<_>>();
    let document =
        || json!({ "kind": "ServiceList", "items": all.iter().map(manifest::message_to_json).collect::<Value>() });
    Ok(output::result(&match &arguments.out {
        Some(Out::Document(format)) => output::document(&document(), *format)?,
        Some(Out::Path(template)) => output::any(&template.render(&document())).into_owned(),
        Some(Out::Name) => all.iter().map(|service| format!("{}\n", output::plain(name(service)))).collect(),
        None | Some(Out::Wide) if arguments.no_headers => table::Layout::default().lines(&rows()).concat(),
        None | Some(Out::Wide) if all.is_empty() => "no Service found\n".to_owned(),
        None | Some(Out::Wide) => table::text(&COLUMNS, rows()),
    })?)
}

async fn list(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<Vec<Service>> {
    let (mut all, mut state) = (Vec::new(), 0);
    for page in 0..=pages::PAGE_MAX {
        let (items_per_page, order_by) = (arguments.items_per_page, order(arguments));
        let options = ListServiceOptions {
            common: Some(CommonListOptions { page, items_per_page, order_by, state, ..Default::default() }),
            namespace: arguments.words.namespace.name.clone().unwrap_or_default(),
            ..Default::default()
        };
        let listed = cluster.user(async |user| user.list_service(options.clone()).await).await?;
        let meta = listed.list_response_meta.unwrap_or_default();
        all.extend(listed.items);
        state = meta.state;
        if !meta.has_more {
            break;
        }
    }
    Ok(all)
}

fn name(service: &Service) -> &str {
    service.metadata.as_ref().map_or("", |metadata| &metadata.name)
}

fn row(service: &Service, site: &Site) -> Vec<String> {
    let (name, spec) = (name(service), service.spec.unwrap_or_default());
    let metadata = service.metadata.clone().unwrap_or_default();
    let hosts = match service.status.as_ref().map_or(&[][..], |status| &status.egress) {
        [] => String::new(),
        [first, second, more @ ..] if !more.is_empty() => format!(",{first},{second} and {} more", more.len()),
        few => format!(",{}", few.join(",")),
    };
    vec![
        name.strip_suffix(".default").unwrap_or(name).to_owned(),
        if spec.r#type() == Type::Unset { "" } else { spec.r#type().as_str_name() }.to_owned(),
        if spec.is_public { "login" } else { "private" }.to_owned(),
        site.url(name, spec.is_public) + &hosts,
        if metadata.description.is_empty() { metadata.display_name } else { metadata.description },
    ]
}
