//! The entries of a Service's `llm.models`.

use octelium_api::{
    Kind, Object, amount,
    core::{Service, service::spec::Mode},
    llm::{self, catalog},
    long_form,
    suggest::did_you_mean,
};
use serde_json::{Value, json};

use crate::{Cause, Draft, Error, Field, Noun, Part, Type, allow, json, provider, service};

/// A name that callers ask for, and what serves it.
pub static MODEL: Noun = Noun {
    part: Some(Part { list, name: name_of, removed }),
    start,
    finish,
    ..Noun::new("model", "model", Kind::Service, &[&FIELDS, &allow::OF_PART])
};

const FIELDS: [Field; 4] = [
    Field::new(
        "target",
        "Served by",
        "PROVIDER/MODEL",
        "What serves it, such as `openai/gpt-5.4-mini`. Several share the requests",
    )
    .of(Type::Target)
    .at("targets")
    .list()
    .required()
    .reads(read_targets)
    .joint(),
    Field::new("fallback", "Fallbacks", "PROVIDER/MODEL", "What serves it if the targets fail, in this order")
        .of(Type::Target)
        .list()
        .reads(read_targets)
        .joint(),
    Field::new(
        "secret",
        "New providers",
        "PROVIDER=SECRET",
        "Add a missing provider just for such targets, with its API key from this existing Secret",
    )
    .repeated()
    .rare()
    .fixed()
    .reads(|_, _| Some(Vec::new()))
    .writes(provider::add_for_targets),
    Field::new(
        "price",
        "Price",
        "INPUT/OUTPUT",
        "What it costs, in US dollars for a million tokens, such as `0.25/2`. Default: the prices of its providers",
    )
    .at("].price.")
    .rare()
    .reads(|draft, _| Some(shown_price(&own_price(draft))))
    .joint(),
];

/// Whether it is a Service with models.
pub fn serves_models(object: &Object) -> bool {
    let Object::Service(Service { spec: Some(spec), .. }) = object else { return false };
    long_form::mode(spec) == Mode::Llm || llm::is_served(spec)
}

pub fn list(manifest: &Value) -> String {
    service::block_path(manifest, "llm") + ".models"
}

pub fn name_of(model: &Value) -> String {
    json::text(&model["name"]).to_owned()
}

/// Fails unless the Service can take another model or provider.
pub fn check_service(draft: &Draft) -> Result<(), Error> {
    let problem = match draft.stored.as_deref() {
        Some(stored) if !serves_models(stored) => "serves no models",
        Some(_) if count(draft) == 1 && service::has_upstream(draft) => {
            "sends all models to its upstream, which this would end"
        }
        _ => return Ok(()),
    };
    let error = Error::refused(format!("Service `{}` {problem}", draft.resource_name()));
    Err(error.advise("name another or a new one with --service"))
}

/// How many models and providers the Service has.
pub fn count(draft: &Draft) -> usize {
    draft.items(&list(&draft.manifest)).len() + draft.items(&provider::list(&draft.manifest)).len()
}

/// Null without a value.
pub fn parse_price(text: Option<&str>) -> Result<Value, Error> {
    let Some(text) = text else { return Ok(Value::Null) };
    match text.split_once('/').map(|(input, output)| [input, output].map(|part| amount::dollars(part.trim()))) {
        Some([Some(input), Some(output)]) => Ok(json!({ "input": input, "output": output })),
        _ => Err(Error::invalid(
            "price",
            "expected US dollars for a million tokens of input and of output, such as 0.25/2",
        )),
    }
}

pub fn shown_price(price: &Value) -> Vec<String> {
    let [input, output] = ["input", "output"].map(|member| price[member].as_str().unwrap_or("0"));
    Vec::from_iter(price.is_object().then(|| format!("{input}/{output}")))
}

/// A new price leaves the target's other rates, such as that of cached tokens.
pub fn put_price(target: &mut Value, price: &Value) {
    match price.as_object() {
        Some(rates) => rates.iter().for_each(|(name, rate)| target["price"][name] = rate.clone()),
        None => json::put(target, "price", Value::Null),
    }
}

/// The price that all targets have, unless it only comes from their providers.
fn own_price(draft: &Draft) -> Value {
    let targets = draft.items("targets");
    let price = draft.at("targets.0.price");
    let is_common = targets.iter().all(|target| target["price"] == *price);
    let is_own = targets.iter().any(|target| provider::price(draft, json::text(&target["config"])) != *price);
    if is_common && is_own { price.clone() } else { Value::Null }
}

fn is_balanced(draft: &Draft) -> bool {
    !matches!(json::text(draft.at("choose")), "" | "ORDER")
}

fn target_name(target: &Value) -> String {
    [json::texts(&target["config"]), json::texts(&target["model"])].concat().join("/")
}

fn read_targets(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let (standby, regular): (Vec<_>, Vec<_>) =
        draft.items("targets").iter().partition(|target| target["isStandby"] == true);
    let first_count = if is_balanced(draft) { regular.len().max(1) } else { 1 };
    let names = regular.into_iter().chain(standby).map(target_name);
    Some(if field.name == "target" { names.take(first_count).collect() } else { names.skip(first_count).collect() })
}

fn start(draft: &mut Draft) -> Result<(), Error> {
    draft.put("name", json!(draft.name));
    check_service(draft)
}

fn finish(draft: &mut Draft) -> Result<(), Error> {
    if draft.changes_any(&["target", "fallback"]) {
        write_targets(draft)?;
    }

    if draft.input.changes("price") {
        let price = parse_price(draft.input.one("price"))?;
        let mut targets = draft.items("targets").to_vec();
        for target in &mut targets {
            let of_provider = provider::price(draft, json::text(&target["config"]));
            put_price(target, if price.is_null() { &of_provider } else { &price });
        }
        draft.put("targets", targets.into());
    }
    allow::finish_part(draft);
    Ok(())
}

/// A target that stays keeps its settings, also if it becomes a fallback.
fn write_targets(draft: &mut Draft) -> Result<(), Error> {
    let was_balanced = is_balanced(draft);
    let will_balance = if draft.input.changes("target") { draft.input.list("target").len() > 1 } else { was_balanced };

    let mut stored = draft.items("targets").to_vec();
    let mut targets = Vec::new();
    for field in ["target", "fallback"] {
        for name in draft.wanted(field) {
            let mut target = match stored.iter().position(|target| target_name(target) == name) {
                Some(index) => stored.remove(index),
                None => new_target(draft, field, &name)?,
            };
            let follows_standby = targets.last().is_some_and(|last: &Value| last["isStandby"] == true);
            let stays_standby = !was_balanced && (target["isStandby"] == true || follows_standby);
            json::put(&mut target, "isStandby", json!(field == "fallback" && (will_balance || stays_standby)));
            targets.push(target);
        }
    }

    draft.put("targets", targets.into());
    if will_balance != was_balanced {
        draft.put("choose", json!(will_balance.then_some("WEIGHT")));
    }
    Ok(())
}

fn new_target(draft: &mut Draft, field: &'static str, name: &str) -> Result<Value, Error> {
    let Some((config, model)) = name.split_once('/').filter(|(config, model)| !config.is_empty() && !model.is_empty())
    else {
        return Err(Error::invalid(
            field,
            "expected a provider and its name for the model, such as openai/gpt-5.4-mini",
        ));
    };
    let configs = provider::configs(draft);
    if !configs.iter().any(|known| known == config) {
        let hint = did_you_mean(config, configs.iter().map(String::as_str));
        let advice =
            if hint.is_empty() { format!("`octeliumctl create provider {config}` adds it") } else { String::new() };
        return Err(Error::new(Cause::Missing, field, format!("there is no provider `{config}`{hint}")).advise(advice));
    }

    // The price of a free server of one's own must not pass to a provider that charges.
    let mut price = provider::price(draft, config);
    let own = own_price(draft);
    if !own.is_null() && !draft.input.changes("price") {
        if draft.items("targets").iter().any(|target| target["config"] == config) {
            price = own;
        } else {
            draft.warn(field, format!("`{name}` has its provider's price; to give it the model's, set `price` again"));
        }
    }

    let mut target = json!({ "config": config, "model": model });
    put_price(&mut target, &price);
    Ok(target)
}

fn removed(draft: &mut Draft, model: &Value) -> Result<(), Error> {
    if count(draft) == 0 {
        return Err(service::nothing_left(draft.resource_name(), "models"));
    }

    warn_of_successor(draft, model);
    Ok(())
}

/// Says which wildcard gets the requests for a model that is gone.
pub fn warn_of_successor(draft: &mut Draft, model: &Value) {
    let name = name_of(model);
    let providers = draft.items(&provider::list(&draft.manifest)).iter().filter(|it| it["targetsOnly"].is_null());
    let mut patterns: Vec<_> = draft.items(&list(&draft.manifest)).iter().map(name_of).collect();
    patterns.extend(providers.map(|provider| provider::name_of(provider) + "/*"));

    let Some(wildcard) = patterns.iter().filter(|pattern| catalog::matches(pattern, &name)).max_by_key(|it| it.len())
    else {
        return;
    };
    let message = format!("`{wildcard}` will serve requests for `{name}`");
    match model["allow"].is_null() {
        true => draft.warn("", message),
        false => draft.lift("", format!("{message}, without the `allow` of this model")),
    }
}
