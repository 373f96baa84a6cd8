//! The forms of a Service's routes, models, providers, MCP servers, guards and rate limits. Each is at `?service=&name=`, and adds one without `name`.

pub mod tables;

use octelium_api::{
    Kind, Object,
    core::{Service, service::spec::Mode},
    llm, long_form, mcp, name,
};
use octelium_nouns::{Draft, GUARD, MODEL, Noun, PROVIDER, RATE_LIMIT, ROUTE, SERVER};
use tonic::Code;

use super::{
    described::{self, Described},
    done::Done,
    edit,
    field::Field,
    host,
    page::{Form, Step},
    place::Link,
    remove,
};
use crate::{
    console::{Console, Outcome, api::Failure, editor, owner::Owner, url},
    page, words,
};

pub(crate) async fn route(console: &Console) -> Outcome {
    if !console.parameter("name").is_empty() {
        return Box::pin(change(console, &ROUTE)).await;
    }
    let service = console.get_to_update(Kind::Service, &console.parameter("service")).await?;

    let short = words::service(service.name());
    let lead = format!("A route gives a path of `{short}` its own upstream, callers or rate limit.");
    let mut form = Form::new(console, "Add a route", "Add the route", &lead);
    let path = form.add(Field::text("name", "Path").required().hint("Such as `/api`. It covers everything under it."));

    let next = vec![("Done", edit::home(&service)), ("Add another route", console.link(&[]))];
    Box::pin(add(form, &ROUTE, &service, &path, next)).await
}

pub(crate) async fn model(console: &Console) -> Outcome {
    if !console.parameter("name").is_empty() {
        return Box::pin(change(console, &MODEL)).await;
    }
    let offered = editable(console, &model_services(console).await).await;
    let link = |service: &str| url(&console.path, &[("service", service)]);
    let service = match (console.parameter("service").as_str(), offered.first()) {
        ("", Some(first)) => return Ok(page::redirect(&link(first))),
        ("", None) => return without_provider(console).await,
        (chosen, _) => console.get_to_update(Kind::Service, chosen).await?,
    };

    let links = Vec::from_iter(offered.iter().map(|name| Link {
        label: words::service(name).to_owned(),
        link: link(name),
        is_current: name == service.name(),
    }));
    let short = words::service(service.name());
    let lead = format!(
        "A model is a name for what providers serve. All callers of `{short}` may use it, unless you name its own."
    );
    let mut form = Form::new(console, "Add a model", "Add the model", &lead).among("At another Service", links);
    let name = form.add(Field::text("name", "Name").required().hint("What callers ask for, such as `fast`."));

    let next = vec![("Done", edit::home(&service)), ("Create a key for it", key_link(short, &name))];
    Box::pin(add(form, &MODEL, &service, &name, next)).await
}

pub(crate) async fn provider(console: &Console) -> Outcome {
    Box::pin(change(console, &PROVIDER)).await
}

pub(crate) async fn server(console: &Console) -> Outcome {
    Box::pin(change(console, &SERVER)).await
}

pub(crate) async fn guard(console: &Console) -> Outcome {
    Box::pin(plugin(console, &GUARD, tables::GUARDS.purpose)).await
}

pub(crate) async fn rate_limit(console: &Console) -> Outcome {
    Box::pin(plugin(console, &RATE_LIMIT, tables::RATE_LIMITS.purpose)).await
}

async fn plugin(console: &Console, noun: &'static Noun, purpose: &str) -> Outcome {
    if !console.parameter("name").is_empty() {
        return Box::pin(change(console, noun)).await;
    }
    let service = console.get_to_update(Kind::Service, &console.parameter("service")).await?;
    let lead = format!(
        "{purpose} It applies to all requests to `{}`, unless you select some.",
        words::service(service.name())
    );
    let mut form = Form::new(console, &format!("Add a {}", noun.title), "Add", &lead);
    let name = form.add(Field::text("name", "Name").required().hint("Refused callers are told it."));
    Box::pin(add(form, noun, &service, &name, vec![("Done", edit::home(&service))])).await
}

/// Whether it is a Service that passes HTTP on, and serves neither models nor tools.
pub(crate) fn is_application(object: &Object) -> bool {
    let Object::Service(Service { spec: Some(spec), .. }) = object else { return false };
    matches!(long_form::mode(spec), Mode::Http | Mode::Web | Mode::Grpc)
        && !llm::is_served(spec)
        && !mcp::is_served(spec)
}

fn key_link(service: &str, model: &str) -> String {
    url("/console/new-key", &[("service", service), ("model", model)])
}

/// The first Services with models. Those of teams come last.
async fn model_services(console: &Console) -> Vec<Object> {
    let mut services = host::list(console, "", Mode::Llm, "").await;
    services.sort_by_key(|service| name::suffix(service.name()) != Some(name::DEFAULT_NAMESPACE));
    services
}

/// The names of those that the visitor can change here.
async fn editable(console: &Console, services: &[Object]) -> Vec<String> {
    let names: Vec<_> = services.iter().filter(|service| Owner::of(service).is_none()).map(Object::name).collect();
    let questions: Vec<_> = names.iter().map(|name| ("update", Kind::Service, *name)).collect();
    let answers = console.permissions(&questions).await;
    names.into_iter().zip(answers).filter(|(_, may)| *may).map(|(name, _)| name.to_owned()).collect()
}

async fn without_provider(console: &Console) -> Outcome {
    console.require_write("create", Kind::Service, "").await?;
    console.note("", "a model needs a provider that serves it, so add one first");
    let next = vec![("Add a provider", "/console/provider".to_owned())];
    Ok(console.page_every(0, "Add a model", &Done { next, ..Done::default() }))
}

/// The form has shown nothing of the Service, so it adds to the present version.
async fn add(
    mut form: Form<'_>,
    noun: &'static Noun,
    service: &Object,
    name: &str,
    next: Vec<(&'static str, String)>,
) -> Outcome {
    form.back = edit::home(service);
    let draft = Draft::new_part(noun, service.name(), Some(service), name).unwrap_or_else(|error| {
        described::refuse(&mut form, &error);
        Draft::new(noun, name)
    });

    let mut described = Described::new(&mut form, noun, draft, Some(service));
    described.add_fields(&mut form, true).await;
    described.write(&mut form, &[("].path", "name"), ("].name", "name")]).await;
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let sentence = format!("`{}` now has the {} `{name}`", words::service(service.name()), noun.title);
    Ok(Done { next, ..Done::default() }.show(&form, &format!("New {}", noun.title), &sentence))
}

async fn change(console: &Console, noun: &'static Noun) -> Outcome {
    let service = console.get_to_update(Kind::Service, &console.parameter("service")).await?;
    let short = words::service(service.name());
    let name = console.parameter("name");
    let draft = Draft::open_part(noun, &service, &name).map_err(|error| Failure::new(Code::NotFound, error))?;

    let title = format!("{} {name}", noun.title);
    if remove::is_asked(console) {
        return Box::pin(remove::part(console, format!("{title} of {short}"), draft, &service)).await;
    }

    let about_callers = noun.field("allow-group").map_or("", |_| " If you name callers here, it refuses all others.");
    let lead = format!("It belongs to `{short}`.{about_callers}");
    let mut form = Form::new(console, &format!("Edit the {title}"), "Save", &lead);
    form.back = edit::home(&service);
    form.editor = editor::link(Kind::Service, service.name());
    form.removal = remove::link(&console.link(&[]));
    Box::pin(edit::change(form, noun, draft, &service)).await
}
