//! The lists of a Service's parts, which lead to their forms.

use askama::Template;
use octelium_api::{
    Object, a2a, allow,
    core::{
        Service,
        service::spec::{
            Allow, PathRoute,
            config::{
                Llm,
                llm::{ModelRoute, model_route::Choose},
                mcp::Server,
            },
        },
    },
    llm::providers,
    long_form, settings,
};
use octelium_nouns::{Draft, GUARD, Noun, RATE_LIMIT, Type};

use crate::{
    console::{Console, chart::Html, forms::mcp, lists::Excerpt, text, url},
    words,
};

const TEXT_BYTES_MAX: usize = 300;
/// Each row converts the whole Service once.
const PLUGINS_MAX: usize = 32;

/// What is said about the parts of one noun, and where their forms are.
pub(super) struct List {
    title: &'static str,
    /// What begins the parameters of its search, and the label of that.
    search: (&'static str, &'static str),
    edit_path: &'static str,
    add_path: &'static str,
    add_label: &'static str,
    /// Shown while there is none.
    pub purpose: &'static str,
}

const ROUTES: List = List {
    title: "Routes",
    search: ("routes-", "Search routes"),
    edit_path: "/console/route",
    add_path: "/console/route",
    add_label: "Add a route",
    purpose: "A route gives a path its own upstream or callers, or opens it without a log-in.",
};
const MODELS: List = List {
    title: "Models",
    search: ("models-", "Search models"),
    edit_path: "/console/model",
    add_path: "/console/model",
    add_label: "Add a model",
    purpose: "A model is a name of your own for what providers serve, and can have fallbacks.",
};
const PROVIDERS: List = List {
    title: "Providers",
    search: ("providers-", "Search providers"),
    edit_path: "/console/provider/edit",
    add_path: "/console/provider",
    add_label: "Add a provider",
    purpose: "A provider is an account at a vendor of models, or a server of your own.",
};
const SERVERS: List = List {
    title: "MCP servers",
    search: ("servers-", "Search servers"),
    edit_path: "/console/mcp/edit",
    add_path: "/console/mcp",
    add_label: "Add an MCP server",
    purpose: "",
};

pub(super) const GUARDS: List = List {
    title: "Guards",
    search: ("guards-", "Search guards"),
    edit_path: "/console/guard",
    add_path: "/console/guard",
    add_label: "Add a guard",
    purpose: "A guard keeps secrets and personal data from models and tools.",
};
pub(super) const RATE_LIMITS: List = List {
    title: "Rate limits",
    search: ("limits-", "Search rate limits"),
    edit_path: "/console/rate-limit",
    add_path: "/console/rate-limit",
    add_label: "Add a rate limit",
    purpose: "A rate limit counts each User's requests, such as those for one model, tool or path.",
};

#[derive(Template, Default)]
#[template(path = "console/forms/parts.html")]
struct Tables {
    all: Vec<Table>,
    names_services: bool,
}

struct Table {
    list: &'static List,
    add_link: Option<String>,
    excerpt: Excerpt<Row>,
}

#[derive(Clone)]
struct Row {
    service: String,
    may_edit: bool,
    name: String,
    detail: String,
    /// Empty if it has those of the Service.
    callers: String,
    is_anonymous: bool,
    is_model: bool,
}

/// A panel for each sort of part that the Service has, or that the visitor could add.
pub(crate) fn of_service(console: &Console, object: &Object, may_edit: bool) -> Html {
    let Object::Service(Service { spec: Some(spec), .. }) = object else { return Html::default() };
    let rows = Rows { service: words::service(object.name()), may_edit };
    let mut tables = Tables::default();
    let mut add = |list: &'static List, all: Vec<Row>, takes_first: bool| {
        let can_add = may_edit && (takes_first || !all.is_empty());
        tables.add(console, list, &all, can_add.then(|| url(list.add_path, &[("service", rows.service)])));
    };

    let has_own_paths = spec.egress.is_empty() && !a2a::is_served(spec);
    let takes_routes = super::is_application(object) && long_form::is_short(spec) && has_own_paths;
    add(&ROUTES, spec.routes.iter().map(|route| rows.route(route)).collect(), takes_routes);
    if let Some(block) = llm(object) {
        add(&MODELS, rows.models(block), !block.providers.is_empty());
        add(&PROVIDERS, rows.providers(block), !block.models.is_empty());
    }
    if let Some(block) = mcp::block(object) {
        add(&SERVERS, block.servers.iter().map(|server| rows.server(server)).collect(), false);
    }
    let has_parts = llm(object).is_some() || mcp::block(object).is_some();
    add(&GUARDS, rows.plugins(&GUARD, object), has_parts);
    add(&RATE_LIMITS, rows.plugins(&RATE_LIMIT, object), has_parts || takes_routes);
    Html::of(&tables)
}

/// The models and providers of the first Services that have some.
pub(crate) async fn of_models(console: &Console) -> Html {
    let services = super::model_services(console).await;
    let editable = super::editable(console, &services).await;

    let mut models = Vec::new();
    let mut providers = Vec::new();
    for service in &services {
        let Some(block) = llm(service) else { continue };
        let may_edit = editable.iter().any(|name| name == service.name());
        let rows = Rows { service: words::service(service.name()), may_edit };
        models.extend(rows.models(block));
        providers.extend(rows.providers(block));
    }

    let mut tables = Tables { names_services: services.len() > 1, ..Tables::default() };
    for (list, rows) in [(&MODELS, models), (&PROVIDERS, providers)] {
        tables.add(console, list, &rows, (!editable.is_empty()).then(|| list.add_path.to_owned()));
    }
    Html::of(&tables)
}

fn llm(object: &Object) -> Option<&Llm> {
    let Object::Service(service) = object else { return None };
    allow::llm_block(service.spec.as_ref()?.config.as_ref()?)
}

impl Tables {
    fn add(&mut self, console: &Console, list: &'static List, rows: &[Row], add_link: Option<String>) {
        if !rows.is_empty() || add_link.is_some() {
            let excerpt = Excerpt::of(console, list.search, rows, |row| row.name.clone(), Row::clone);
            self.all.push(Table { list, add_link, excerpt });
        }
    }
}

impl Row {
    fn link(&self, path: &str) -> String {
        url(path, &[("service", &self.service), ("name", &self.name)])
    }

    fn key_link(&self) -> String {
        super::key_link(&self.service, &self.name)
    }
}

/// Makes the rows of one Service.
struct Rows<'s> {
    service: &'s str,
    may_edit: bool,
}

impl Rows<'_> {
    fn row(&self, name: &str, detail: &str, allow: Option<&Allow>) -> Row {
        Row {
            service: self.service.to_owned(),
            may_edit: self.may_edit,
            name: name.to_owned(),
            detail: text::cut(detail, TEXT_BYTES_MAX),
            callers: allow.map(allow::summary).unwrap_or_default(),
            is_anonymous: false,
            is_model: false,
        }
    }

    fn route(&self, route: &PathRoute) -> Row {
        let details = settings::of_route(route);
        Row { is_anonymous: route.is_anonymous, ..self.row(&route.path, &details.join(", "), route.allow.as_ref()) }
    }

    /// Wildcards come last.
    fn models(&self, block: &Llm) -> Vec<Row> {
        let row = |it: &ModelRoute| Row { is_model: true, ..self.row(&it.name, &targets(it), it.allow.as_ref()) };
        let mut rows: Vec<_> = block.models.iter().map(row).collect();
        rows.sort_by_key(|row| row.name.ends_with('*'));
        rows
    }

    fn providers(&self, block: &Llm) -> Vec<Row> {
        let rows = block.providers.iter().map(|it| {
            let closed = (!it.not_after.is_empty()).then(|| format!("closed to {}", it.not_after.join(", ")));
            let passed = [&it.pass_routes[..], &it.pass_betas].concat();
            let passed = (!passed.is_empty()).then(|| format!("passes {}", passed.join(", ")));
            let url = Some(it.url.clone()).filter(|url| !url.is_empty());
            let details = Vec::from_iter([url, closed, passed].into_iter().flatten());
            self.row(providers::name(it), &details.join("; "), it.allow.as_ref())
        });
        rows.collect()
    }

    /// Each with the values of its fields.
    fn plugins(&self, noun: &'static Noun, service: &Object) -> Vec<Row> {
        let row = |name: &String| {
            let draft = Draft::open_part(noun, service, name).ok()?;
            let values = noun.fields().filter_map(|field| Some((field, draft.get(field).filter(|it| !it.is_empty())?)));
            let details = values.map(|(field, values)| match field.r#type {
                Type::Flag => field.label.to_owned(),
                _ => format!("{}: {}", field.label, values.join(", ")),
            });
            Some(self.row(name, &Vec::from_iter(details).join("; "), None))
        };
        noun.names(service).iter().filter(|name| !name.is_empty()).take(PLUGINS_MAX).filter_map(row).collect()
    }

    fn server(&self, server: &Server) -> Row {
        let name = if server.config.is_empty() { &server.service } else { &server.config };
        self.row(name, &server.tools.join(", "), server.allow.as_ref())
    }
}

/// Such as `openai/gpt-5.4-mini, then anthropic/claude-haiku-4-5`.
fn targets(model: &ModelRoute) -> String {
    let is_ordered = matches!(model.choose(), Choose::Unset | Choose::Order);
    let mut targets: Vec<_> = model.targets.iter().collect();
    targets.sort_by_key(|target| target.is_standby);

    let mut text = String::new();
    for target in targets {
        if !text.is_empty() {
            text += if is_ordered || target.is_standby { ", then " } else { " or " };
        }
        text += format!("{}/{}", target.config, target.model).trim_matches('/');
    }
    text
}
