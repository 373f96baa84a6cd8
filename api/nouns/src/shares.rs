//! What is shared with a team: Services, and which of their models.

use octelium_api::{Kind, name};
use serde_json::{Value, json};

use crate::{Draft, Error, Field, Input, Type, budget, field, json, serves_models};

const PATH: &str = "spec.team.sharedServices";

pub const SERVICES: Field = Field::new(
    "share",
    "Shared Services",
    "SERVICE",
    "Services outside the team that it may call, such as that of the models",
)
.of(Type::Name(Kind::Service))
.at(PATH)
.list()
.reads(|draft, _| Some(draft.items(PATH).iter().filter_map(service_of).collect()))
.writes(write_services);

/// It must come after [`SERVICES`], whose entries it changes.
pub const MODELS: Field = Field::new(
    "model",
    "Models",
    "MODEL",
    "The models that it may use at the shared Services. A name may end with `*`. Default: all",
)
.of(Type::Model)
.list()
.reads(|draft, _| read_models(draft))
.writes(write_models);

/// The team's Budgets, and the Services of which a change must know whether they serve models.
pub fn needs(draft: &Draft, input: &Input) -> Vec<(Kind, String)> {
    let mut services = input.list(SERVICES.name).to_vec();
    if input.changes(MODELS.name) {
        services.extend(draft.get(&SERVICES).unwrap_or_default());
    }
    let valid = services.iter().filter(|service| name::violation(Kind::Service, service).is_none());

    let mut all = budget::members::needs(draft, input);
    all.extend(valid.map(|service| (Kind::Service, name::canonical_service(service))));
    all
}

fn service_of(share: &Value) -> Option<String> {
    share["name"].as_str().map(field::short_service)
}

/// `None` if that is unknown, as for a Service that doesn't exist yet.
fn has_models(draft: &Draft, service: &str) -> Option<bool> {
    draft.related(Kind::Service, &name::canonical_service(service)).map(serves_models)
}

fn write_services(draft: &mut Draft, _: &Field, names: &[String]) -> Result<(), Error> {
    let before = draft.get(&SERVICES).unwrap_or_default();
    let is_limited = read_models(draft).is_none_or(|models| !models.is_empty());
    for added in names.iter().filter(|service| !before.contains(service)) {
        if is_limited && !draft.input.changes(MODELS.name) && has_models(draft, added) == Some(true) {
            let message =
                format!("the team gets all models of `{added}`; set its models again to limit them there too");
            draft.warn(SERVICES.name, message);
        }
    }

    let shares = json::with_names(draft.at(PATH), names, &service_of, &|name| json!({ "name": name }));
    draft.put(PATH, shares);
    Ok(())
}

/// `None` if two Services have different lists.
fn read_models(draft: &Draft) -> Option<Vec<String>> {
    let lists = draft.items(PATH).iter().map(|share| json::texts(&share["models"]));
    let mut lists = lists.filter(|models| !models.is_empty());
    let first = lists.next().unwrap_or_default();
    lists.all(|other| other == first).then_some(first)
}

fn write_models(draft: &mut Draft, field: &Field, models: &[String]) -> Result<(), Error> {
    if models.is_empty() && read_models(draft).is_none_or(|stored| !stored.is_empty()) {
        draft.lift(field.name, "an empty list allows every model".to_owned());
    }

    // An unknown Service is limited too, or it would give the team all of its models once it exists.
    let is_of_models = |share: &Value| {
        let has_other_list = share["tools"].is_array() || share["operations"].is_array();
        share["models"].is_array() || !has_other_list && has_models(draft, json::text(&share["name"])) != Some(false)
    };
    let shares = draft.items(PATH).iter().enumerate();
    let places: Vec<_> = shares.filter(|(_, share)| is_of_models(share)).map(|(place, _)| place).collect();
    if places.is_empty() && !models.is_empty() {
        let error = field.invalid("no Service with models is shared with the team");
        return Err(error.advise("share one too, as with `--share ai`"));
    }

    for place in places {
        draft.put(&format!("{PATH}.{place}.models"), json!(models));
    }
    Ok(())
}
