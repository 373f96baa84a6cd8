//! The page that gets a developer started with one Service: its URLs, a key, snippets, and the models or tools that they may use.

use std::sync::Arc;

use askama::Template;
use http::{HeaderValue, StatusCode, header};
use octelium_actors::router::{Access, Route};
use octelium_api::{
    control::{OfferedModel, offered_model::Mode as ModelMode},
    core::service::spec::Mode,
    name,
};
use octelium_control::login::{
    Address, Reason, Refusal,
    snippets::{self, Snippet},
};
use octelium_openapi::visible;
use serde_json::Value;

use super::{
    apis::{self, line},
    paging::Paging,
};
use crate::{
    Outcome,
    flow::Flow,
    gateway::{Problem, Target},
    page::{self, Frame},
    visit::Visit,
    words::{self, Dollars},
};

/// Is followed by a Service's name.
const PATH: &str = "/services/";
const ROWS_PER_PAGE: usize = 25;
/// Links repeat the search and the names, so this bounds the size of a page.
pub const NAME_BYTES_MAX: usize = 256;

pub fn path(service: &str) -> String {
    [PATH, words::service(service)].concat()
}

/// The path as the portal's table has it.
pub fn route(path: &str) -> Option<String> {
    apis::split(PATH, path).map(|(_, rest)| format!("{PATH}SERVICE{rest}"))
}

/// Leads back to this very page after a log-in.
pub fn return_here(visit: &Visit) -> Flow {
    let crate::Request { path, query, .. } = &visit.request;
    Flow::to(&if query.is_empty() { path.clone() } else { format!("{path}?{query}") })
}

/// The visitor at one of their Services; `None` if they have to log in.
pub fn target(visit: &Visit, service: &str) -> Result<Option<Target>, Refusal> {
    let Some(session) = visit.member()? else { return Ok(None) };
    let Some(&token) = session.tokens.first() else { return Ok(None) };
    let route = visit.logins.offered(&session, &name::canonical_service(service))?;
    Ok(Some(Target { session, token, route }))
}

/// What a Service has for the visitor.
#[derive(Default)]
pub struct Offer {
    pub models: Vec<OfferedModel>,
    pub tools: Vec<Value>,
    pub obstacle: Option<Obstacle>,
}

/// Why it gave no list, as `obstacle.html` shows it.
pub struct Obstacle {
    pub message: String,
    pub id: String,
    /// The label and the URL of what helps.
    pub remedy: Option<(&'static str, String)>,
}

/// The log-in that meets a Service's `minAAL` and `maxAge`, and comes back here.
pub fn step_up(visit: &Visit, target: &Target) -> String {
    Flow { service: target.route.fqdn.to_string(), ..return_here(visit) }.at("/login")
}

impl Offer {
    pub async fn of(visit: &Visit, target: &Target, wants_tools: bool) -> Result<Self, Refusal> {
        let mut listed = match visit.request.gateway.list(target, wants_tools).await {
            Ok(listed) => listed,
            Err(Problem { message, id, code, link }) => {
                let remedy = match code {
                    "STEP_UP_REQUIRED" => Some(("Log in again", step_up(visit, target))),
                    _ if link.is_empty() => None,
                    "CONNECTION_REQUIRED" => Some(("Connect your account", link)),
                    _ => Some(("Open the approval", link)),
                };
                return Ok(Self { obstacle: Some(Obstacle { message, id, remedy }), ..Self::default() });
            }
        };
        listed.models.retain(|name| name.len() <= NAME_BYTES_MAX);
        listed.tools.retain(|tool| text(tool, "name").len() <= NAME_BYTES_MAX);
        let models = visit.logins.describe_models(target.route.clone(), listed.config, listed.models).await?;
        Ok(Self { models, tools: listed.tools, obstacle: None })
    }
}

/// The one that a developer most likely wants: models before tools before other APIs.
pub fn foremost<'a>(routes: impl Iterator<Item = &'a Arc<Route>>) -> Option<&'a Arc<Route>> {
    routes.min_by_key(|route| (route.llm.is_none(), route.mcp.is_none(), route.mode == Mode::Web))
}

/// A member of a tool's definition.
pub fn text<'a>(tool: &'a Value, member: &str) -> &'a str {
    tool[member].as_str().unwrap_or_default()
}

pub fn can_chat(model: &OfferedModel) -> bool {
    matches!(model.mode(), ModelMode::Chat | ModelMode::Unset)
}

#[derive(Template)]
#[template(path = "service.html")]
struct Page {
    frame: Frame,
    path: String,
    /// As people write it.
    service: String,
    description: String,
    /// Who needs each URL, and the URL.
    urls: Vec<(&'static str, String)>,
    documentation: Option<String>,
    /// Where the person makes a key, if they can.
    new_key: Option<String>,
    needs_key: bool,
    has_own_ca: bool,
    /// Whether the command line needs the cluster's CA.
    api_has_own_ca: bool,
    /// The options of `octeliumctl login`.
    login: String,
    user: String,
    /// The model that the snippets ask for.
    example: String,
    snippets: Vec<Snippet>,
    /// `models`, `tools`, or empty if it has neither.
    list: &'static str,
    /// The same for its other list, if it has both.
    other_list: &'static str,
    obstacle: Option<Obstacle>,
    search: String,
    /// How many the person may use.
    count: usize,
    rows: Vec<Row>,
    paging: Paging,
}

#[derive(Default)]
pub struct Row {
    pub name: String,
    pub about: String,
    /// A model's input, output and context.
    pub figures: Vec<String>,
    /// The links to the playground and to the snippets; empty if they are of no use.
    trial: String,
    example: String,
}

/// The prices of input and of output.
fn rates(model: &OfferedModel) -> Option<[u64; 2]> {
    model.price.map(|price| [price.input_micro_dollars, price.output_micro_dollars])
}

pub fn model_rows(models: &[&OfferedModel], service: &str, search: &str) -> Vec<Row> {
    // Prices aren't rounded to cents, so their fractions of one decide.
    let money = Dollars::fitting(models.iter().filter_map(|model| rates(model)).flatten().map(|rate| rate % 10_000));
    let row = |model: &&OfferedModel| {
        let rate = |index: usize| rates(model).map_or_else(|| "unknown".to_owned(), |rates| money.text(rates[index]));
        let context = model.context_tokens.map_or_else(|| "unknown".to_owned(), |tokens| words::number(tokens.into()));
        let notes = [
            (model.mode() == ModelMode::Embedding, "For embeddings"),
            (model.mode() == ModelMode::Other, "Not for chats"),
            (model.has_other_prices, "The price depends on which provider answers"),
        ];
        let chosen = ("model", model.name.as_str());
        let has_example = model.mode() != ModelMode::Other && snippets::can_name(&model.name);
        Row {
            name: visible(&model.name).into_owned(),
            about: notes.iter().filter(|(holds, _)| *holds).map(|(_, note)| *note).collect::<Vec<_>>().join(" · "),
            figures: vec![rate(0), rate(1), context],
            trial: if can_chat(model) {
                page::url("/playground", &[("service", service), chosen])
            } else {
                String::new()
            },
            example: if has_example { page::url(&path(service), &[chosen, ("q", search)]) } else { String::new() },
        }
    };
    models.iter().map(row).collect()
}

fn tool_row(tool: &Value, service: &str) -> Row {
    Row {
        name: visible(text(tool, "name")).into_owned(),
        about: line(text(tool, "description")),
        trial: page::url("/playground", &[("service", &format!("{service}/tools")), ("tool", text(tool, "name"))]),
        ..Row::default()
    }
}

/// The CA that callers of a host must trust, if it is the cluster's own.
pub fn authority(visit: &Visit, host: &str) -> Option<String> {
    visit.logins.own_authority(host).filter(|_| visit.request.gateway.is_tls)
}

fn api_host(visit: &Visit) -> String {
    format!("{}.{}", name::API_NAMESPACE, visit.logins.routes().domain)
}

fn login_options(visit: &Visit, api_has_own_ca: bool) -> String {
    let origin = visit.logins.origin_of(&api_host(visit));
    let address = origin.strip_prefix("https://").filter(|address| address.contains(':'));
    let address = address.map(|address| format!(" --address {address}")).unwrap_or_default();
    let ca = if api_has_own_ca { " --ca-file ca.pem" } else { "" };
    format!("--domain {}{address}{ca}", visit.logins.routes().domain)
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    visit.flow = return_here(visit);
    let Some(target) = target(visit, apis::split(PATH, &visit.request.path).unwrap_or_default().0)? else {
        return visit.continue_with(&visit.flow);
    };
    let parameter = |name| visit.parameter(name).filter(|text| text.len() <= NAME_BYTES_MAX).unwrap_or_default();
    let (route, search, asked) = (&*target.route, parameter("q"), parameter("model"));
    let (list, other_list) = match (route.llm.is_some(), route.mcp.is_some()) {
        (true, true) if parameter("list") == "tools" => ("tools", "models"),
        (true, true) => ("models", "tools"),
        (true, false) => ("models", ""),
        (false, true) => ("tools", ""),
        (false, false) => ("", ""),
    };
    let offer = if list.is_empty() { Offer::default() } else { Offer::of(visit, &target, list == "tools").await? };

    let (service, wanted) = (words::service(&route.reference.name), search.to_lowercase());
    let matches = |text: &str| {
        let text = text.to_lowercase();
        wanted.split_whitespace().all(|word| text.contains(word))
    };
    let models: Vec<_> = offer.models.iter().filter(|model| matches(&model.name)).collect();
    let about = |tool: &Value| [text(tool, "name"), text(tool, "description")].join(" ");
    let tools: Vec<_> = offer.tools.iter().filter(|tool| matches(&about(tool))).collect();
    let turn = |to: usize| {
        let list = if other_list.is_empty() { "" } else { list };
        page::url(&path(service), &[("list", list), ("model", &asked), ("q", &search), ("page", &to.to_string())])
    };
    let paging = Paging::of(visit, models.len() + tools.len(), ROWS_PER_PAGE, turn);
    let mut rows = model_rows(paging.shown(&models), service, &search);
    rows.extend(paging.shown(&tools).iter().map(|tool| tool_row(tool, service)));

    let address = Address::of(&visit.logins, route);
    let example = snippets::example(&offer.models, &asked);
    let metadata = route.service.stored().object.metadata().cloned().unwrap_or_default();
    let title = if metadata.display_name.is_empty() { service } else { &metadata.display_name };
    let api_has_own_ca = authority(visit, &api_host(visit)).is_some();
    let page = Page {
        frame: Frame::tab(visit, title, "/"),
        path: path(service),
        service: service.to_owned(),
        description: metadata.description.clone(),
        urls: address.all(),
        documentation: route.openapi.as_ref().map(|_| apis::path(service)),
        new_key: visit.logins.personal_key_life().map(|_| page::url("/keys", &[("service", &route.reference.name)])),
        needs_key: route.access == Access::Session,
        has_own_ca: authority(visit, &address.host).is_some(),
        api_has_own_ca,
        login: login_options(visit, api_has_own_ca),
        user: target.session.user.reference.name.clone(),
        example: example.map(|model| model.name.clone()).unwrap_or_default(),
        snippets: snippets::of(route, &address, list, example),
        list,
        other_list,
        count: offer.models.len() + offer.tools.len(),
        paging,
        search: search.clone(),
        rows,
        obstacle: offer.obstacle,
    };
    Ok(page::show(visit, &page))
}

pub(crate) async fn download_ca(visit: &mut Visit) -> Outcome {
    let Some(target) = target(visit, apis::split(PATH, &visit.request.path).unwrap_or_default().0)? else {
        return visit.continue_with(&return_here(visit));
    };
    let pem = authority(visit, &Address::of(&visit.logins, &target.route).host);
    let pem = pem.or_else(|| authority(visit, &api_host(visit)));
    let pem = pem.ok_or_else(|| Reason::NotFound.because("the certificates are from another CA"))?;
    let mut response = page::protected(StatusCode::OK, pem);
    response.headers_mut().extend([
        (header::CONTENT_TYPE, HeaderValue::from_static("application/x-pem-file")),
        (header::CONTENT_DISPOSITION, HeaderValue::from_static("attachment; filename=\"ca.pem\"")),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    ]);
    Ok(response)
}
