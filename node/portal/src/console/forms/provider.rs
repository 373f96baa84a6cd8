//! Adds a provider of models to a new or an existing Service, and checks it.

use octelium_api::{
    Kind, Object,
    core::{
        ListServiceOptions, Service,
        service::spec::{
            Config, Mode,
            config::{Llm, Type},
        },
    },
    llm::catalog::{self, Provider},
    meta::{CommonListOptions, ObjectReference},
    name, portable,
};
use octelium_tokens::browser::origin_of;
use serde_json::json;

use super::{
    access, checks,
    done::{Done, Product},
    field::{Control, Field},
    page::{Form, Paths, Step},
    place::Place,
    secret::Purpose,
};
use crate::{
    console::{Console, Outcome, api, lists, owner::Owner, url},
    words,
};

const OTHER: &str = "openai-compatible";
const SERVICES_MAX: u32 = 50;
const PATHS: Paths = &[
    ("metadata", "name"),
    ("fromSecret", "key"),
    ("url", "url"),
    ("price.input", "input"),
    ("price", "output"),
    ("spec.authorization", "access"),
    ("providers", "prefix"),
    ("models", "prefix"),
    ("dynamicConfig", "prefix"),
];

pub async fn answer(console: &Console) -> Outcome {
    let wanted = console.parameter("service");
    let place = Place::of(console, Kind::Service, &wanted).await?;
    let services = services(console, &place, &wanted).await;
    let lead =
        "The gateway keeps the provider's key, and people and programs use its models with their own log-in or key.";
    let mut form = Form::new(console, "Add a provider", "Add and check", lead).at(&place);

    let title =
        |it: &'static Provider| if it.name == OTHER { "Another OpenAI-compatible server" } else { it.title.as_str() };
    let kind = form.add(Field::select("type", "Provider", catalog::providers().iter().map(|it| (&it.name, title(it)))));
    let field = Field::new(Control::Secret, "key", "API key").conditional();
    let key =
        form.add(field.hint("It is stored as a Secret, and never shown again. A server of your own may need none."));
    let hint = "Only for a cloud account or a server of your own, such as `https://models.example.com/v1`.";
    let address = form.add(Field::text("url", "URL").conditional().hint(hint));
    let choices = services.iter().map(|it| (it.name(), words::service(it.name()))).chain([("", "A new Service")]);
    let chosen = form.add(
        Field::select("service", "Add it to", choices).hint("A Service is the address at which callers find models."),
    );
    let field = place.name_field("Name of a new Service", "ai").conditional();
    let new_name = form.add(field.value(if services.is_empty() { "ai" } else { "" }));
    let hint =
        "This covers only this provider's models. Whoever may use every model of an existing Service gets these too.";
    let audience = access::add_audience(&mut form, &place, hint).await;
    let field = Field::new(Control::Checkboxes, "record", "Debugging").choices([("yes", "Record prompts and answers")]);
    let hint = "The page of each call to this Service then shows them for up to a day, to those who have the right.";
    let records_content = !form.add_boxes(field.hint(hint)).is_empty();
    let field = Field::text("prefix", "Prefix of its models").rare();
    let prefix =
        match form.add(field.hint(
            "Callers ask for `PREFIX/MODEL`. By default it is the provider's name, or `custom` for another server.",
        )) {
            prefix if !prefix.is_empty() => prefix,
            _ if kind == OTHER => "custom".to_owned(),
            _ => kind.clone(),
        };
    let hint = "Leave both empty for a known provider, whose prices the gateway has.";
    let input = form.add_dollars(
        Field::text("input", "Price of input").conditional().hint("US dollars for a million tokens.").rare(),
    );
    let output = form.add_dollars(Field::text("output", "Price of output").conditional().hint(hint).rare());
    let versions: Vec<_> = services.iter().map(|service| form.add_version(service)).collect();

    let name = if chosen.is_empty() { place.name(&new_name) } else { chosen.clone() };
    if name.is_empty() {
        form.refuse("name", "fill this in");
    }
    if !name::is_plain(&prefix) {
        form.refuse("prefix", "use 2 to 40 lower-case letters, digits and hyphens");
    }
    let secret = if key.is_empty() {
        String::new()
    } else {
        place.derived(&format!("{prefix}-{}", words::service(&name)), "key")
    };
    let is_known =
        kind != OTHER || ::url::Url::parse(&address).is_ok_and(|url| url.domain().and_then(Provider::at).is_some());
    let has_price = !input.is_empty() || !output.is_empty();
    if kind == OTHER && address.is_empty() {
        form.refuse("url", "fill this in");
    }
    if !is_known && !has_price {
        form.refuse("input", "budgets need this server's prices, so enter them, or 0 if it is free");
    }
    if !key.is_empty() {
        let manifest = json!({ "metadata": { "name": secret }, "spec": {}, "data": { "value": key } });
        form.create(Kind::Secret, &manifest, &[("data", "key"), ("", "prefix")]);
    }
    let type_name = Provider::named(&kind).map(Provider::type_name);
    let provider = json!({ "type": type_name, "name": if prefix == kind { "" } else { &prefix }, "url": address, "fromSecret": secret });
    let mut llm = json!({ "providers": [provider], "recordContent": records_content });
    if has_price {
        let [input, output] = [input, output].map(|price| if price.is_empty() { "0".to_owned() } else { price });
        let target = json!({ "config": prefix, "model": "*", "price": { "input": input, "output": output } });
        llm["models"] = json!([{ "name": format!("{prefix}/*"), "targets": [target] }]);
    }
    let policies = audience.policies(Some(&prefix));
    let spec = json!({ "mode": "LLM", "isPublic": true, "config": { "llm": llm }, "authorization": { "inlinePolicies": policies } });
    let manifest = json!({ "metadata": { "name": name }, "spec": spec });
    match services.iter().zip(&versions).find(|(service, _)| service.name() == chosen) {
        None => form.create(Kind::Service, &manifest, PATHS),
        Some((stored, version)) => {
            if let Some(addition) = form.read(Kind::Service, &manifest, PATHS) {
                if access::has_wider_rules(stored) {
                    let service = words::service(&name);
                    console.note(
                        "warn",
                        &format!("`{service}` has other rules, which may let more people use `{prefix}/*`"),
                    );
                }
                form.update(stored, merged(stored, addition), version, &PATHS[1..]);
            }
        }
    }
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let (around, short) = (&console.surroundings, words::service(&name));
    let base = origin_of(&name::hosts(&name, &around.domain).public_fqdn, &around.origin) + "/v1";
    let mut next = Vec::from_iter(
        (!around.is_borrowed).then(|| ("Chat in the playground", url("/playground", &[("service", short)]))),
    );
    next.extend([
        ("Invite a person", url("/console/invite", &[("team", &place.team)])),
        ("Set a budget", url("/console/budget", &[("service", short), ("team", &place.team)])),
    ]);
    next.extend(Purpose::Provider { service: &name, prefix: &prefix }.corrections(console, &secret).await);
    let done = Done {
        product: Product::new(
            "Base URL",
            base,
            &format!("Give it to an OpenAI SDK, and ask for a model as `{prefix}/MODEL`."),
        ),
        check: Some(checks::models_panel(console, &name, &prefix, &secret, true).await),
        next,
        yaml: None,
    };
    Ok(done.show(&form, "Provider", &format!("the Service `{short}` now serves the models `{prefix}/*`")))
}

/// The Services with models in this place. The one that is `wanted` comes first, and those that are maintained elsewhere last.
async fn services(console: &Console, place: &Place, wanted: &str) -> Vec<Object> {
    let request = ListServiceOptions {
        common: Some(CommonListOptions {
            items_per_page: SERVICES_MAX,
            order_by: Some(lists::BY_NAME),
            ..Default::default()
        }),
        namespace_ref: place.is_team().then(|| ObjectReference { name: place.team.clone(), ..Default::default() }),
        search: words::service(wanted).to_owned(),
        mode: Mode::Llm.into(),
        ..Default::default()
    };
    let list = console.read(api::LIST_SERVICE, request).await.unwrap_or_default();
    let mut all: Vec<_> =
        list.items.into_iter().map(Object::from).filter(|service| place.has(service.name())).collect();
    all.sort_by_key(|service| (words::service(service.name()) != words::service(wanted), Owner::of(service).is_some()));
    all
}

/// The stored Service with what it lacks of `addition`. So it comes out the same when the form is sent again.
fn merged(stored: &Object, addition: Object) -> Object {
    fn add<T: PartialEq>(all: &mut Vec<T>, mut more: Vec<T>) {
        more.retain(|item| !all.contains(item));
        all.append(&mut more);
    }
    let [mut service, addition] =
        [portable::object(stored), addition].map(|it| Service::try_from(it).unwrap_or_default());
    let (spec, mut more) = (service.spec.get_or_insert_default(), addition.spec.unwrap_or_default());
    let policies = more.authorization.take().unwrap_or_default().inline_policies;
    if !policies.is_empty() {
        add(&mut spec.authorization.get_or_insert_default().inline_policies, policies);
    }
    let (block, more) = (llm_of(spec.config.get_or_insert_default()), llm_of(more.config.get_or_insert_default()));
    if let (Some(block), Some(more)) = (block, more.map(std::mem::take)) {
        add(&mut block.providers, more.providers);
        add(&mut block.models, more.models);
        block.record_content |= more.record_content;
    }
    service.into()
}

fn llm_of(config: &mut Config) -> Option<&mut Llm> {
    match config.r#type.get_or_insert_with(|| Type::Llm(Box::default())) {
        Type::Llm(block) => Some(block),
        Type::Http(http) => Some(http.llm.get_or_insert_default()),
        _ => None,
    }
}
