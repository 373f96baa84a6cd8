//! Adds a provider of models to a new or an existing Service, and checks it.

use octelium_api::{
    Kind,
    core::service::spec::Mode,
    llm::catalog::{self, Provider},
    name,
};
use octelium_nouns::{Draft, PROVIDER};

use super::{
    access, checks,
    done::{Done, Product},
    field::{Control, Field},
    guided::Guided,
    host::{self, Host},
    page::{Form, Paths, Step},
    place::Place,
    secret::Purpose,
};
use crate::{
    console::{Console, Outcome, url},
    words,
};

const OTHER: &str = "openai-compatible";
const PATHS: Paths = &[
    ("metadata", "name"),
    ("price.output", "output"),
    ("price", "input"),
    ("allow", "access"),
    ("providers", "prefix"),
    ("models", "names"),
    ("dynamicConfig", "prefix"),
];

pub(crate) async fn answer(console: &Console) -> Outcome {
    let wanted = console.parameter("service");
    let place = Place::of(console, Kind::Service, &wanted).await?;
    let services = host::services(console, &place, Mode::Llm, &wanted).await;
    let lead =
        "The gateway keeps the provider's key, and people and programs use its models with their own log-in or key.";
    let mut form = Form::new(console, "Add a provider", "Add and check", lead).at(&place);

    let title =
        |it: &'static Provider| if it.name == OTHER { "Another OpenAI-compatible server" } else { it.title.as_str() };
    let kind = form.add(Field::select("type", "Provider", catalog::providers().iter().map(|it| (&it.name, title(it)))));
    let mut guided = Guided::new(&PROVIDER);
    guided.name_field = "prefix";
    // A new provider estimates, so an empty box would mislead. The form that changes it has one.
    guided.omit(&["estimate-prices"]);
    guided.set("type", "type", [&kind]);
    let hint = "It is stored as a Secret, and never shown again. A server of your own may need none.";
    guided.ask(&mut form, "secret", Field::new(Control::Secret, "key", "API key").conditional().hint(hint));
    let hint = "Only for a cloud account or a server of your own, such as `https://models.example.com/v1`.";
    let address = guided.ask(&mut form, "url", Field::text("url", "URL").conditional().hint(hint));
    let host = Host::choose(&mut form, &place, &services, "models", "ai").await;

    let field = Field::new(Control::Checkboxes, "record", "Debugging").choices([("yes", "Record prompts and answers")]);
    let hint = "The page of each call to this Service then shows them for up to a day, to those who have the right.";
    guided.set("record-content", "record", form.add_boxes(field.hint(hint).rare()).iter().map(|_| true));
    let field = Field::text("prefix", "Prefix of its models").rare();
    let prefix =
        match form.add(field.hint(
            "Callers ask for `PREFIX/MODEL`. By default it is the provider's name, or `custom` for another server.",
        )) {
            prefix if !prefix.is_empty() => prefix,
            _ if kind == OTHER => "custom".to_owned(),
            _ => kind.clone(),
        };
    let hint =
        "Such as `llama-*`, separated by commas. By default, those of OpenAI, Anthropic and Gemini, such as `gpt-*`.";
    let names = access::list(&form.add(Field::text("names", "Models that need no prefix").hint(hint).rare()));
    guided.set("model", "names", names);
    let hint = "Leave both empty for a known provider, whose prices the gateway has.";
    let input = form.add_dollars(
        Field::text("input", "Price of input").conditional().hint("US dollars for a million tokens.").rare(),
    );
    let output = form.add_dollars(Field::text("output", "Price of output").conditional().hint(hint).rare());

    let name = host.name.clone();
    if !name::is_plain(&prefix) {
        form.refuse("prefix", "use 2 to 40 lower-case letters, digits and hyphens");
    }
    let is_known =
        kind != OTHER || ::url::Url::parse(&address).is_ok_and(|url| url.domain().and_then(Provider::at).is_some());
    let is_only_target = !console.field("targets-only").is_empty();
    let has_price = !input.is_empty() || !output.is_empty();
    if kind == OTHER && address.is_empty() {
        form.refuse("url", "fill this in");
    }
    if !is_known && !has_price && !is_only_target {
        form.refuse("input", "budgets need this server's prices, so enter them, or 0 if it is free");
    }
    let price = [input, output].map(|dollars| if dollars.is_empty() { "0".to_owned() } else { dollars }).join("/");
    guided.set("price", "input", has_price.then_some(price));

    Box::pin(host.add(&mut form, guided, &prefix, PATHS, &[("data", "key"), ("", "prefix")])).await;
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let (around, short) = (&console.surroundings, words::service(&name));
    let secret = form.secret_name();
    let base = host.origin(console) + "/v1";
    let mut next = Vec::from_iter(
        (!around.is_borrowed).then(|| ("Chat in the playground", url("/playground", &[("service", short)]))),
    );
    next.extend([
        ("Add a model", url("/console/model", &[("service", short)])),
        ("Invite a person", url("/console/invite", &[("team", &place.team)])),
        ("Set a budget", url("/console/budget", &[("service", short), ("team", &place.team)])),
    ]);
    next.extend(Purpose::Provider { service: &name, prefix: &prefix }.corrections(console, secret).await);
    if is_only_target {
        let sentence = format!("the models of `{short}` can now be served by `{prefix}`");
        return Ok(Done { next, ..Done::default() }.show(&form, "Provider", &sentence));
    }

    let mut names = vec![format!("{prefix}/*")];
    let written = form.pending(Kind::Service).and_then(|service| Draft::open_part(&PROVIDER, service, &prefix).ok());
    names.extend(written.and_then(|provider| provider.get(PROVIDER.field("model")?)).unwrap_or_default());
    let served = format!("`{}`", names.join("`, `"));
    let done = Done {
        product: Product::new(
            "Base URL",
            base,
            &format!("Give it to an OpenAI SDK, and ask for a model that matches {served}."),
        ),
        check: Some(checks::models_panel(console, &name, &prefix, secret, true).await),
        next,
        yaml: None,
    };
    Ok(done.show(&form, "Provider", &format!("the Service `{short}` now serves the models {served}")))
}
