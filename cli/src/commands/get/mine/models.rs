//! The models that the caller can ask for.

use octelium_api::{
    control::{ListOfferedModelsRequest, OfferedModel, list_offered_models_response::Unlisted, offered_model::Mode},
    manifest,
    usage::dollars,
};
use serde_json::{Value, json};

use super::{Output, Query, short};
use crate::{
    exit::{self, Exit},
    listing::{self, Listing, Row},
    output,
    session::Cluster,
};

const COLUMNS: &[&str] = &["Name", "Service", "Type", "Input", "Output", "Context"];

pub(super) async fn fetch(cluster: &mut Cluster, query: &Query<'_>) -> anyhow::Result<Output> {
    let request = ListOfferedModelsRequest { service: query.parent.unwrap_or_default().to_owned() };
    let listed = cluster.control(async |control| control.list_offered_models(request.clone()).await).await?;
    for Unlisted { service, reason } in &listed.unlisted {
        let text = format!("Service `{}` gave no list of its models: {reason}", short(service));
        if query.parent.is_some() {
            return Err(exit::Error::new(Exit::Failed, text).into());
        }
        output::warning(&text);
    }
    let mut all = listed.models;
    listing::select("model for you named", &mut all, &query.names, |model| &model.name)?;

    let mut notes = Vec::new();
    if all.iter().any(|model| model.price.is_some()) {
        notes.push("prices are US dollars for a million tokens".to_owned());
    }
    if all.iter().any(|model| model.has_other_prices) {
        notes.push("a price with `*` depends on which provider answers".to_owned());
    }
    let listing = Listing {
        columns: COLUMNS,
        rows: all.iter().map(|model| Row::new(&model.name, cells(model))).collect(),
        document: json!({ "items": all.iter().map(manifest::message_to_json).collect::<Value>() }),
        empty: "no model found\n",
    };
    Ok(Output { listing, notes })
}

fn cells(model: &OfferedModel) -> Vec<String> {
    let mark = if model.has_other_prices { "*" } else { "" };
    let price = |amount: Option<u64>| amount.map_or_else(|| "unknown".to_owned(), dollars) + mark;
    vec![
        model.name.clone(),
        short(&model.service).to_owned(),
        if model.mode() == Mode::Unset { String::new() } else { model.mode().as_str_name().to_ascii_lowercase() },
        price(model.price.map(|price| price.input_micro_dollars)),
        price(model.price.map(|price| price.output_micro_dollars)),
        model.context_tokens.map(|tokens| tokens.to_string()).unwrap_or_default(),
    ]
}
