//! The Services that the caller may use.

use octelium_api::{
    control::{ListBalancesRequest, ServiceTerms, service_terms::Terms},
    manifest,
    meta::CommonListOptions,
    usage::dollars,
    user::{ListServiceOptions, Service, service::spec::Type},
};
use serde_json::{Value, json};

use super::{Output, Query, short};
use crate::{
    columns::Site,
    listing::{self, Listing, Row},
    output, pages,
    session::Cluster,
};

/// The last two are additional.
const COLUMNS: &[&str] = &["Name", "Mode", "Access", "URL", "Description", "Price", "Rate Limit"];

pub(super) async fn fetch(cluster: &mut Cluster, query: &Query<'_>) -> anyhow::Result<Output> {
    let mut all = list(cluster, query).await?;
    listing::select("Service for you named", &mut all, &query.names, name)?;

    let has_terms = query.is_detailed() && !query.view.is_document();
    let terms = if has_terms { terms(cluster).await } else { Vec::new() };
    let columns = if has_terms { COLUMNS } else { &COLUMNS[..COLUMNS.len() - 2] };
    let site = Site::from(cluster.settings());
    let row = |service: &Service| {
        let own = terms.iter().find(|it| it.name == name(service)).map_or(&[][..], |it| &it.terms);
        let prices = by_path(own, |it| it.micro_dollars.map(dollars));
        let rates = by_path(own, |it| Some(it.rate.clone()).filter(|rate| !rate.is_empty()));
        let cells = cells(service, &site).into_iter().chain([prices, rates]);
        Row::new(name(service), cells.take(columns.len()).collect())
    };
    let items: Value = all.iter().map(manifest::message_to_json).collect();
    let listing = Listing {
        columns,
        rows: all.iter().map(row).collect(),
        document: json!({ "kind": "ServiceList", "items": items }),
        empty: "no Service found\n",
    };
    Ok(Output { listing, notes: Vec::new() })
}

/// The prices and rate limits. The Services are listed without them if the server withholds them.
async fn terms(cluster: &mut Cluster) -> Vec<ServiceTerms> {
    let request = ListBalancesRequest { with_services: true, skip_latest: true };
    match cluster.control(async |control| control.list_balances(request).await).await {
        Ok(listed) => listed.services,
        Err(error) => {
            output::warning(&format!("prices and rate limits are left out: {error:#}"));
            Vec::new()
        }
    }
}

/// That of the Service and those of its routes, like `0.002,/search=0.01`.
fn by_path(terms: &[Terms], value: impl Fn(&Terms) -> Option<String>) -> String {
    let item = |it: &Terms| value(it).map(|text| if it.path.is_empty() { text } else { format!("{}={text}", it.path) });
    Vec::from_iter(terms.iter().filter_map(item)).join(",")
}

async fn list(cluster: &mut Cluster, query: &Query<'_>) -> anyhow::Result<Vec<Service>> {
    let mut all = Vec::new();
    let mut state = 0;
    for page in 0..=pages::PAGE_MAX {
        let options = ListServiceOptions {
            common: Some(CommonListOptions { page, state, ..query.options }),
            namespace: query.parent.unwrap_or_default().to_owned(),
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

fn cells(service: &Service, site: &Site) -> Vec<String> {
    let name = name(service);
    let spec = service.spec.unwrap_or_default();
    let metadata = service.metadata.clone().unwrap_or_default();
    let hosts = match service.status.as_ref().map_or(&[][..], |status| &status.egress) {
        [] => String::new(),
        [first, second, more @ ..] if !more.is_empty() => format!(",{first},{second} and {} more", more.len()),
        few => format!(",{}", few.join(",")),
    };
    vec![
        short(name).to_owned(),
        if spec.r#type() == Type::Unset { "" } else { spec.r#type().as_str_name() }.to_owned(),
        if spec.is_public { "login" } else { "private" }.to_owned(),
        site.url(name, spec.is_public) + &hosts,
        if metadata.description.is_empty() { metadata.display_name } else { metadata.description },
    ]
}
