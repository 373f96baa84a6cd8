//! A chat with a model, or the call of a tool, as the visitor. This checks the form, and the node's worker makes the call.

mod arguments;

use askama::Template;
use http::StatusCode;
use octelium_control::login::{Reason, Refusal};
use octelium_openapi::visible;
use serde_json::Value;

use super::{
    apis::prose,
    service::{self, NAME_BYTES_MAX, Obstacle, Offer, can_chat, text},
};
use crate::{
    Outcome,
    gateway::{Play, Wanted},
    page::{self, Frame},
    visit::Visit,
    words,
};

pub const PATH: &str = "/playground";
/// Follows a Service's name where its tools are meant.
const TOOLS: &str = "/tools";
/// Of the names in a menu together. A Service's own page links to all.
const MENU_BYTES_MAX: usize = 24 << 10;
const SCHEMA_BYTES_MAX: usize = 8 << 10;

#[derive(Template)]
#[template(path = "playground.html")]
struct Page {
    frame: Frame,
    services: Vec<Choice>,
    bench: Option<Bench>,
}

/// The chosen Service.
struct Bench {
    service: String,
    /// That of its own page.
    path: String,
    step_up: String,
    obstacle: Option<Obstacle>,
    wants_tools: bool,
    /// Its models or tools.
    names: Vec<Choice>,
    /// Whether those aren't all.
    is_cut: bool,
    tool: Option<Tool>,
}

struct Choice {
    value: String,
    label: String,
    is_chosen: bool,
}

struct Tool {
    name: String,
    label: String,
    description: String,
    is_read_only: bool,
    arguments: String,
    /// For people; empty if it is too long.
    schema: String,
    /// For the call, if it has arguments that go into headers too.
    header_schema: String,
}

/// The first that fit, and the chosen one. Also tells whether some were left out.
fn menu<'a>(values: impl Iterator<Item = (&'a str, &'a str)>, chosen: &str) -> (Vec<Choice>, bool) {
    let (mut choices, mut bytes, mut is_cut) = (Vec::new(), 0, false);
    for (value, label) in values {
        // An option's tags count too.
        bytes += value.len() + 16;
        match bytes <= MENU_BYTES_MAX || value == chosen {
            true => choices.push(Choice {
                value: value.to_owned(),
                label: visible(label).into_owned(),
                is_chosen: value == chosen,
            }),
            false => is_cut = true,
        }
    }
    (choices, is_cut)
}

fn tool(definition: &Value) -> Tool {
    let schema = &definition["inputSchema"];
    let short = |text: String| if text.len() <= SCHEMA_BYTES_MAX { text } else { String::new() };
    Tool {
        name: text(definition, "name").to_owned(),
        label: visible(text(definition, "name")).into_owned(),
        description: prose(text(definition, "description")),
        is_read_only: definition["annotations"]["readOnlyHint"] == true,
        arguments: visible(&short(format!("{:#}", arguments::example(schema)))).into_owned(),
        schema: visible(&short(format!("{schema:#}"))).into_owned(),
        header_schema: arguments::with_headers(schema).map(|schema| short(schema.to_string())).unwrap_or_default(),
    }
}

async fn bench(visit: &Visit, chosen: &str) -> Result<Option<Bench>, Refusal> {
    let name = chosen.strip_suffix(TOOLS).unwrap_or(chosen);
    let Some(target) = service::target(visit, name)? else { return Ok(None) };
    let wants_tools = chosen.ends_with(TOOLS);
    let Offer { models, tools, obstacle } = Offer::of(visit, &target, wants_tools).await?;
    let asked = visit.parameter(if wants_tools { "tool" } else { "model" }).unwrap_or_default();
    let definition = tools.iter().find(|tool| text(tool, "name") == asked).or(tools.first());
    let models = models.iter().filter(|model| can_chat(model));
    let model = models.clone().min_by_key(|model| (model.name != asked, model.price.is_none()));
    let chosen = definition.map(|tool| text(tool, "name")).or(model.map(|model| model.name.as_str()));
    let all = models.map(|model| model.name.as_str()).chain(tools.iter().map(|tool| text(tool, "name")));
    let (names, is_cut) = menu(all.map(|name| (name, name)), chosen.unwrap_or_default());
    Ok(Some(Bench {
        service: name.to_owned(),
        path: page::url(&service::path(name), &[("list", if wants_tools { "tools" } else { "" })]),
        step_up: service::step_up(visit, &target),
        obstacle,
        wants_tools,
        names,
        is_cut,
        tool: definition.map(tool),
    }))
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    visit.flow = service::return_here(visit);
    let Some(session) = visit.member()? else { return visit.continue_with(&visit.flow) };
    let services = visit.logins.services(&session).await?;
    // Values and labels.
    let mut all = Vec::new();
    for route in services.iter().filter(|it| it.is_public) {
        let name = words::service(&route.reference.name);
        all.extend(route.llm.as_ref().map(|_| (name.to_owned(), format!("{name} (models)"))));
        all.extend(route.mcp.as_ref().map(|_| (format!("{name}{TOOLS}"), format!("{name} (tools)"))));
    }
    all.sort_by_cached_key(|(value, _)| (value.ends_with(TOOLS), value.clone()));
    let chosen = match visit.parameter("service") {
        None => all.first(),
        Some(asked) => {
            let found = all.iter().find(|(value, _)| *value == asked || value.strip_suffix(TOOLS) == Some(&*asked));
            Some(found.ok_or_else(|| Reason::NotFound.because("the person has no such Service with models or tools"))?)
        }
    };
    let chosen = chosen.map_or("", |(value, _)| value);
    let page = Page {
        bench: if chosen.is_empty() { None } else { bench(visit, chosen).await? },
        services: menu(all.iter().map(|(value, label)| (value.as_str(), label.as_str())), chosen).0,
        frame: Frame::tab(visit, "Playground", PATH),
    };
    Ok(page::html_allowing(StatusCode::OK, &visit.logins.origin(), "; connect-src 'self'", &page))
}

pub(crate) async fn call(visit: &mut Visit) -> Outcome {
    let target = service::target(visit, &visit.field("service"))?;
    let target = target.ok_or_else(|| Reason::SessionEnded.because("the playground's call has no Session"))?;
    let is_name = |name: &str| (1..=NAME_BYTES_MAX).contains(&name.len());
    let (model, tool, turns) = (visit.field("model"), visit.field("tool"), visit.fields("turn").collect::<Vec<_>>());
    let json = |name: &str| serde_json::from_str::<Value>(&visit.field(name)).unwrap_or_default();
    let arguments = json("arguments");
    let wanted = if target.route.mcp.is_some() && is_name(&tool) && arguments.is_object() {
        Wanted::Tool { name: tool, arguments, schema: json("schema") }
    } else if target.route.llm.is_some() && is_name(&model) && !turns.len().is_multiple_of(2) {
        Wanted::Chat { model, system: visit.field("system"), turns }
    } else {
        return Err(
            Reason::Invalid.because("the form is neither a chat nor a tool's call that the Service could serve")
        );
    };
    visit.play = Some(Box::new(Play { target, wanted }));
    Ok(page::protected(StatusCode::OK, String::new()))
}
