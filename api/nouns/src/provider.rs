//! The entries of a Service's `llm.providers`, and the wildcards in `llm.models` that go with them.

use octelium_api::{Kind, compose, level::Level, llm::catalog, name, suggest::did_you_mean, team};
use serde_json::{Value, json};

use crate::{Cause, Draft, Error, Field, Noun, Part, Type, allow, field, json, model, server, service};

/// The type of any server that the catalog doesn't know.
const OTHER: &str = "openai-compatible";

/// An account at a provider of models, or a server of one's own.
pub static PROVIDER: Noun = Noun {
    part: Some(Part { list, name: name_of, removed }),
    start,
    finish,
    ..Noun::new(
        "provider",
        "provider",
        Kind::Service,
        &[&FIELDS, &[crate::requirement::NOT_AFTER], &PASSED, &allow::OF_PART],
    )
};

const FIELDS: [Field; 8] = [
    Field::new("type", "Provider", "TYPE", "Which provider it is. Default: its name, or `openai-compatible` for another name with a URL")
        .of(Type::Choice(types)).at("type").fixed().writes(write_type),
    Field::new("url", "URL", "URL", "The URL of a cloud account or of your own server").at("url"),
    Field::new("secret", "API key", "NAME", "The provider's API key. A server of your own may need none")
        .data(Kind::Secret, "key").at("fromSecret"),
    Field::new("model", "Models that need no prefix", "MODEL", "The names that it serves without its prefix, such as `llama-*`. Default: those of OpenAI, Anthropic and Gemini")
        .at("llm.models").list().rare().reads(read_models).writes(write_models),
    Field::new("price", "Price", "INPUT/OUTPUT", "What its models cost, in US dollars for a million tokens, such as `0.25/2`. Default: the catalog's prices")
        .at("targets[0].price").rare().reads(|draft, _| Some(model::shown_price(&price(draft, &draft.name)))).writes(write_price),
    Field::flag("estimate-prices", "Estimate unknown prices", "Charge its models without a price at an estimate, so that budgets in dollars don't refuse them. A new provider does unless this is false")
        .at("estimatePrices").rare().on_by_default(Level::ESTIMATES).reads(read_estimates).writes(write_estimates),
    Field::flag("targets-only", "Only for named models", "Serve only the models that have it as a target or fallback")
        .at("targetsOnly").rare().excludes(&["model", "price", "allow-group", "allow-user", "allow-team", "allow-everyone"]),
    Field::flag("record-content", "Record prompts and answers", "Record the prompts and answers of all calls to its Service")
        .rare().reads(|draft, _| Some(json::texts(draft.at(&recording_path(draft))))).joint(),
];

const PASSED: [Field; 2] = [
    Field::new(
        "pass-route",
        "Further routes",
        "ROUTE",
        "A route that the gateway doesn't know, and passes to it unread, such as `POST /v1/alpha/search`",
    )
    .at("passRoutes")
    .list()
    .rare(),
    Field::new(
        "pass-beta",
        "Further betas",
        "NAME",
        "A value of `anthropic-beta` that Bedrock or Vertex AI gets, although the catalog lacks it",
    )
    .at("passBetas")
    .list()
    .rare(),
];

fn types() -> Vec<String> {
    catalog::providers().iter().map(|provider| provider.name.clone()).collect()
}

pub fn list(manifest: &Value) -> String {
    service::block_path(manifest, "llm") + ".providers"
}

fn recording_path(draft: &Draft) -> String {
    service::block_path(&draft.manifest, "llm") + ".recordContent"
}

pub fn name_of(provider: &Value) -> String {
    provider["name"].as_str().map_or_else(|| field::word(json::text(&provider["type"])), str::to_owned)
}

/// The names that a target can have in `config`.
pub fn configs(draft: &Draft) -> Vec<String> {
    draft.items(&list(&draft.manifest)).iter().chain(draft.items(server::CONFIGS)).map(name_of).collect()
}

fn models(draft: &Draft) -> &[Value] {
    draft.items(&model::list(&draft.manifest))
}

/// A provider's price is that of its target in the model `NAME/*`.
pub fn price(draft: &Draft, provider: &str) -> Value {
    let wildcard = format!("{provider}/*");
    let mut targets =
        models(draft).iter().filter(|model| model["name"] == wildcard).flat_map(|model| json::items(&model["targets"]));
    targets.find(|target| target["config"] == provider).map_or(Value::Null, |target| target["price"].clone())
}

fn start(draft: &mut Draft) -> Result<(), Error> {
    let name = &draft.name;
    if !name::is_plain(name) {
        return Err(Error::invalid("", "a provider's name has 2 to 40 lower-case letters, digits and hyphens"));
    }
    if configs(draft).contains(name) {
        let message = format!("Service `{}` already has a configuration `{name}`", draft.resource_name());
        return Err(Error::new(Cause::Taken, "", message));
    }
    model::check_service(draft)?;

    let other = catalog::Provider::named(OTHER).filter(|_| draft.input.has("url"));
    let Some(known) = catalog::Provider::named(draft.input.one("type").unwrap_or(name)).or(other) else {
        let hint = did_you_mean(name, types().iter().map(String::as_str));
        let error = Error::invalid("", format!("`{name}` is no known provider{hint}"));
        let advice = format!("pass --url for your own server, or --type with one of {}", types().join(", "));
        return Err(if hint.is_empty() { error.advise(advice) } else { error });
    };
    // Another URL may be a proxy that adds the key. A form has asked for one already.
    let is_key_declined = draft.context.is_guided && draft.input.has("url");
    if !known.is_self_hosted && known.name != OTHER && !is_key_declined {
        draft.require_secret("API key")?;
    }
    draft.input.set("type", vec![known.name.clone()]);

    // Calls that another provider answers today mustn't go to this one unasked.
    if !draft.input.has("model") && !draft.input.has("targets-only") {
        let taken: Vec<_> = models(draft).iter().map(model::name_of).collect();
        let usual = compose::own_model_names(&known.name).iter().map(|name| (*name).to_owned());
        let (free, served): (Vec<_>, Vec<_>) = usual.partition(|name| taken.is_empty() || !team::covers(&taken, name));
        if !served.is_empty() {
            let served = served.join("`, `");
            draft.warn(
                "model",
                format!("the Service already serves `{served}`, so these models need the prefix `{}/`", draft.name),
            );
        }
        draft.input.set("model", free);
    }
    Ok(())
}

/// Its name stays, though by default that follows the type.
fn write_type(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let name = json!((!values.contains(&draft.name)).then_some(&draft.name));
    draft.put("name", name);
    field::write(draft, field, values)
}

/// The name of a model that goes only to this provider, under the same name.
fn passed_name(model: &Value, provider: &str) -> Option<String> {
    let [target] = json::items(&model["targets"]) else { return None };
    (target["config"] == provider && target["model"].is_null()).then(|| model::name_of(model))
}

fn read_models(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    Some(models(draft).iter().filter_map(|model| passed_name(model, &draft.name)).collect())
}

fn write_models(draft: &mut Draft, field: &Field, names: &[String]) -> Result<(), Error> {
    let provider = draft.name.clone();
    let restricted = models(draft).iter().filter(|model| !model["allow"].is_null());
    let dropped = restricted.filter_map(|model| passed_name(model, &provider)).find(|name| !names.contains(name));
    if let Some(name) = dropped {
        return Err(field.invalid(format!("the model `{name}` has callers of its own, so delete it by itself")));
    }

    let mut target = json!({ "config": provider });
    model::put_price(&mut target, &price(draft, &provider));
    let new_model = |name: &str| json!({ "name": name, "targets": [target] });

    let list = model::list(&draft.manifest);
    let models = json::with_names(draft.at(&list), names, &|model| passed_name(model, &provider), &new_model);
    draft.put(&list, models);
    Ok(())
}

/// The targets that have had the provider's price follow it.
fn write_price(draft: &mut Draft, field: &Field, _: &[String]) -> Result<(), Error> {
    let provider = draft.name.clone();
    let old = price(draft, &provider);
    let new = model::parse_price(draft.input.one(field.name))?;
    if !new.is_null() && !draft.wanted("targets-only").is_empty() {
        return Err(field.invalid("this provider serves only targets, so give its models the price"));
    }

    let wildcard = json!({ "name": format!("{provider}/*"), "targets": [{ "config": provider, "model": "*" }] });
    draft.edit_list(&model::list(&draft.manifest), &mut |models| {
        if models.iter().all(|model| model["name"] != wildcard["name"]) {
            models.push(wildcard.clone());
        }
        for target in models.iter_mut().filter_map(|model| model.get_mut("targets")?.as_array_mut()).flatten() {
            if target["config"] == provider && target["price"] == old {
                model::put_price(target, &new);
            }
        }
        models.retain(|model| *model != wildcard);
    });
    Ok(())
}

/// A provider inherits the setting of its Service.
fn read_estimates(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    if service::estimates(draft) { Some(json::texts(&json!(true))) } else { field::read(draft, field) }
}

fn write_estimates(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    if values.is_empty() && service::estimates(draft) {
        let name = field::short_service(draft.resource_name());
        let error = field.invalid(format!("all providers of Service `{name}` estimate"));
        return Err(error.advise(format!("run `octeliumctl set service {name} --estimate-prices=false`")));
    }
    field::write(draft, field, values)
}

fn finish(draft: &mut Draft) -> Result<(), Error> {
    if draft.input.has("targets-only") {
        remove_wildcards(draft);
    }
    if draft.input.changes("record-content") {
        draft.put(&recording_path(draft), json!(draft.input.has("record-content")));
    }
    allow::finish_part(draft);
    Ok(())
}

/// Removes those that the provider alone serves.
fn remove_wildcards(draft: &mut Draft) {
    let provider = draft.name.clone();
    let is_its = |model: &Value| {
        model::name_of(model).ends_with('*')
            && json::items(&model["targets"]).iter().all(|target| target["config"] == provider)
    };
    let (gone, staying): (Vec<_>, Vec<_>) = models(draft).iter().cloned().partition(is_its);
    draft.put(&model::list(&draft.manifest), staying.into());
    gone.iter().for_each(|model| model::warn_of_successor(draft, model));
}

fn removed(draft: &mut Draft, _: &Value) -> Result<(), Error> {
    remove_wildcards(draft);

    let uses_it = |model: &&Value| json::items(&model["targets"]).iter().any(|target| target["config"] == draft.name);
    if let Some(model) = models(draft).iter().find(uses_it).map(model::name_of) {
        let error = Error::refused(format!("the model `{model}` still uses `{}`", draft.name));
        return Err(
            error.advise(format!("delete that model, or change its targets with `octeliumctl set model {model}`"))
        );
    }
    if model::count(draft) == 0 {
        return Err(service::nothing_left(draft.resource_name(), "models"));
    }
    Ok(())
}

/// Adds providers that serve only the targets that name them. Each value is `PROVIDER=SECRET`.
pub fn add_for_targets(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    for value in values {
        let (name, secret) = field.pair(value)?;
        let Some(known) = catalog::Provider::named(name) else {
            return Err(field
                .invalid(format!("`{name}` is no known provider"))
                .advise("run `octeliumctl create provider`"));
        };
        if configs(draft).contains(&known.name) {
            return Err(field.invalid(format!("the provider `{name}` exists already")).advise("leave the flag out"));
        }

        let mut provider = json!({ "type": known.type_name(), "fromSecret": secret, "targetsOnly": true });
        json::put(&mut provider, "estimatePrices", json!(draft.context.level >= Level::ESTIMATES));
        draft.edit_list(&list(&draft.manifest), &mut |providers| providers.push(provider.clone()));
    }
    Ok(())
}
