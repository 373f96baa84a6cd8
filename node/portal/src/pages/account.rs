//! A person's Services, Sessions and usage.

use askama::Template;
use octelium_actors::{login::last_used_unix, router::Route};
use octelium_api::{
    caching::Caching,
    control,
    core::{Credential, Session, service::spec::Mode, session::status::authentication::info::Aal},
};
use octelium_control::login::{Address, Entitlements};

use super::{apis, budgets, paging::Paging, service, terms};
use crate::{
    Outcome,
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words::{self, Dollars},
};

/// As many as the style sheet has.
const HUES: usize = 7;
const CARDS_PER_PAGE: usize = 100;
const TERMS_PER_PAGE: usize = 25;
const SEARCH_BYTES_MAX: usize = 800;

#[derive(Template)]
#[template(path = "services.html")]
struct Services {
    frame: Frame,
    /// Those of mode WEB.
    applications: Vec<Card>,
    /// Those that programs call, under their headings.
    lists: Vec<(&'static str, Vec<Card>)>,
    search: String,
    paging: Paging,
}

#[derive(Clone)]
struct Card {
    label: String,
    initial: String,
    description: String,
    is_application: bool,
    is_agent: bool,
    /// The path of its API's page, if it has an OpenAPI document.
    documentation: Option<String>,
    kind: &'static str,
    icon: &'static str,
    /// What a browser opens.
    url: String,
    /// What a program is given.
    base_url: String,
    /// That of its page for developers.
    path: String,
    host: String,
    /// Chooses the color of its tile.
    hue: usize,
}

#[derive(Template)]
#[template(path = "sessions.html")]
struct Sessions {
    frame: Frame,
    rows: Vec<SessionRow>,
}

struct SessionRow {
    name: String,
    program: String,
    is_present: bool,
    is_browser: bool,
    /// For an OAuth client: its Service, and where the approval went.
    approved: Option<(String, String)>,
    /// How the person logged in.
    way: String,
    began: String,
    used: String,
    expires: String,
}

#[derive(Template)]
#[template(path = "usage.html")]
struct Usage {
    frame: Frame,
    month: String,
    is_current: bool,
    /// Whether the person may call models, or has.
    has_models: bool,
    /// Whether any of their requests can cost money.
    has_cost: bool,
    /// `None` if no request was counted.
    total: Option<UsageRow>,
    /// By model.
    rows: Vec<UsageRow>,
    breakdowns: Vec<Breakdown>,
    budgets: Vec<budgets::Row>,
    services: Vec<terms::Row>,
    paging: Paging,
    /// The labels of the keys that have a rate limit, each with its rate.
    key_rates: Vec<(String, String)>,
}

/// All counted requests, by day or by key.
struct Breakdown {
    /// In lower case.
    noun: &'static str,
    heading: &'static str,
    rows: Vec<BreakdownRow>,
    is_cut: bool,
}

struct BreakdownRow {
    name: String,
    /// Empty for a day.
    service: String,
    requests: String,
    cost: String,
}

struct UsageRow {
    service: String,
    model: String,
    requests: String,
    input: String,
    /// The hit rate and the saving, if a provider's cache was used.
    caching: String,
    output: String,
    cost: String,
    /// What the cost lacks, and how much of it is estimated.
    notes: Vec<String>,
    /// Empty unless it is a Group or a team.
    payer: String,
}

fn label(route: &Route) -> &str {
    let given = route.service.stored().object.metadata().map(|metadata| metadata.display_name.as_str());
    given.filter(|name| !name.is_empty()).unwrap_or_else(|| words::service(&route.reference.name))
}

fn card(visit: &Visit, route: &Route) -> Card {
    let metadata = route.service.stored().object.metadata().cloned().unwrap_or_default();
    let host = route.hostnames.first().map_or_else(|| route.fqdn.to_string(), ToString::to_string);
    let label = label(route).to_owned();
    let (kind, icon) = match route.mode {
        Mode::Grpc => ("gRPC", "braces"),
        Mode::Llm => ("Models", "spark"),
        Mode::Mcp => ("MCP", "plug"),
        _ if route.a2a.is_some() => ("A2A", "spark"),
        _ => ("API", "braces"),
    };
    let base_url = Address::of(&visit.logins, route).all().into_iter().next();
    Card {
        base_url: base_url.map_or_else(|| visit.logins.origin_of(&host), |(_, url)| url),
        path: service::path(&metadata.name),
        initial: label.chars().take(1).flat_map(char::to_uppercase).collect(),
        hue: metadata.name.bytes().fold(0, |hue, byte| (hue * 3 + usize::from(byte)) % HUES),
        description: metadata.description,
        is_application: route.mode == Mode::Web,
        is_agent: route.a2a.is_some(),
        documentation: route.openapi.as_ref().map(|_| apis::path(&metadata.name)),
        kind,
        icon,
        url: visit.logins.origin_of(&host),
        label,
        host,
    }
}

pub(crate) async fn services(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::default()) };
    let search = visit.parameter("q").filter(|text| text.len() <= SEARCH_BYTES_MAX).unwrap_or_default();
    let (wanted, mut routes) = (search.trim().to_lowercase(), visit.logins.services(&session).await?);
    routes.retain(|route| {
        route.is_public && (route.reference.name.contains(&wanted) || label(route).to_lowercase().contains(&wanted))
    });
    routes.sort_by_cached_key(|route| (route.mode != Mode::Web, route.a2a.is_none(), label(route).to_lowercase()));
    let turn = |to: usize| page::url("/", &[("q", &search), ("page", &to.to_string())]);
    let paging = Paging::of(visit, routes.len(), CARDS_PER_PAGE, turn);
    let cards: Vec<Card> = paging.shown(&routes).iter().map(|route| card(visit, route)).collect();
    let mut applications: Vec<_> = cards.iter().filter(|card| card.is_application).cloned().collect();
    let for_programs = cards.into_iter().filter(|card| !card.is_application || card.documentation.is_some());
    let (agents, others) = for_programs.partition(|card| card.is_agent);
    let mut lists: Vec<(_, Vec<_>)> = vec![("Agents", agents), ("APIs, models and tools", others)];
    lists.retain(|(_, cards)| !cards.is_empty());

    // Neighbours often have the same initial.
    let mut before = HUES;
    for card in &mut applications {
        card.hue = (card.hue + usize::from(card.hue == before)) % HUES;
        before = card.hue;
    }
    let frame = Frame::tab(visit, "Services", "/");
    Ok(page::show(visit, &Services { frame, applications, lists, search, paging }))
}

fn session_row(session: Session, present: &str, label_of: impl Fn(&String) -> String, now: i64) -> SessionRow {
    let (metadata, status) = (session.metadata.unwrap_or_default(), session.status.unwrap_or_default());
    let first = status.initial_authentication.clone().unwrap_or_default();
    let proof = status.proof.as_ref();
    let way =
        match (proof.map(|proof| &proof.identity_provider_ref), proof.is_some_and(|proof| proof.aal() >= Aal::Aal2)) {
            (Some(Some(provider)), false) => label_of(&provider.name),
            (Some(Some(provider)), true) => format!("{} and a second factor", label_of(&provider.name)),
            _ if status.credential_ref.is_some() && proof.is_none() => "a token".to_owned(),
            _ => "a passkey or code".to_owned(),
        };
    let client = status.oauth_client.as_ref();
    let agent = first.info.and_then(|info| info.downstream).unwrap_or_default().user_agent;
    SessionRow {
        approved: client.and_then(|client| {
            Some((words::service(&client.service_ref.as_ref()?.name).to_owned(), client.redirect_host.clone()))
        }),
        is_present: metadata.uid == present,
        is_browser: status.is_browser,
        name: metadata.name,
        program: client.map_or_else(|| words::program(&agent), |client| client.name.clone()),
        began: words::when(first.set_at.map(|at| at.seconds), now),
        used: words::used(Some(last_used_unix(&status)), now),
        expires: words::when(session.spec.and_then(|spec| spec.expires_at).map(|at| at.seconds), now),
        way,
    }
}

pub(crate) async fn sessions(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to("/sessions")) };
    let now = visit.logins.now_unix();
    let all = visit.logins.sessions(&session).into_iter().rev();
    let providers = visit.logins.choices();
    let label_of =
        |name: &String| providers.iter().find(|one| one.name == *name).map_or(name, |one| &one.label).clone();
    let mut rows: Vec<_> = all.map(|one| session_row(one, &session.reference.uid, label_of, now)).collect();
    rows.sort_by_key(|row| !row.is_present);
    Ok(page::show(visit, &Sessions { frame: Frame::tab(visit, "Sessions", "/sessions"), rows }))
}

/// Ends the Session that the form names, or else all.
pub(crate) async fn end_sessions(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to("/sessions")) };
    let name = Some(visit.field("name")).filter(|name| !name.is_empty());
    visit.logins.end_sessions(&session, name.as_deref()).await?;
    if name.is_some_and(|name| name != session.reference.name) {
        return Ok(page::redirect("/sessions"));
    }
    visit.log_out();
    Ok(page::redirect("/logout"))
}

fn usage_row(usage: &control::Usage, money: Dollars) -> UsageRow {
    let name = |index: usize| usage.names.get(index).map_or("", String::as_str);
    let estimated =
        (usage.estimated_micro_dollars > 0).then(|| format!("{} estimated", money.text(usage.estimated_micro_dollars)));
    let unpriced = (1..usage.requests)
        .contains(&usage.unpriced_requests)
        .then(|| format!("{} of the requests unpriced", words::number(usage.unpriced_requests)));
    UsageRow {
        notes: estimated.into_iter().chain(unpriced).collect(),
        payer: match name(2).strip_prefix(octelium_api::usage::TEAM_PAYER) {
            Some(team) => format!("team {team}"),
            None => Some(name(2)).filter(|payer| !payer.contains([':', '('])).unwrap_or_default().to_owned(),
        },
        service: words::service(name(0)).to_owned(),
        model: name(1).to_owned(),
        requests: words::number(usage.requests),
        input: words::number(usage.input_tokens),
        caching: Caching::from(usage).words(|amount| money.text(amount)),
        output: words::number(usage.output_tokens),
        cost: cost(usage, money),
    }
}

fn cost(usage: &control::Usage, money: Dollars) -> String {
    if usage.unpriced_requests >= usage.requests.max(1) {
        "unpriced".to_owned()
    } else {
        money.text(usage.micro_dollars)
    }
}

/// `label` gives the text for a row's first name. A second one is its Service.
fn breakdown_rows(rows: &[control::Usage], label: impl Fn(&str) -> String) -> Vec<BreakdownRow> {
    let money = Dollars::fitting(rows.iter().map(|row| row.micro_dollars));
    let row = |usage: &control::Usage| BreakdownRow {
        name: label(usage.names.first().map_or("", String::as_str)),
        service: usage.names.get(1).map_or("", |name| words::service(name)).to_owned(),
        requests: words::number(usage.requests),
        cost: cost(usage, money),
    };
    rows.iter().map(row).collect()
}

/// Only the person's own keys give labels, since somebody else's may have the name of a deleted one.
fn key_label(keys: &[Credential], name: &str) -> String {
    let metadata = keys.iter().filter_map(|key| key.metadata.as_ref()).find(|metadata| metadata.name == name);
    match metadata.map(|metadata| &metadata.display_name).filter(|label| !label.is_empty()) {
        Some(label) => label.clone(),
        None if name.is_empty() => "Without a key".to_owned(),
        None => name.to_owned(),
    }
}

pub(crate) async fn usage(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to("/usage")) };
    let usage = visit.logins.usage(&session).await?;
    let Entitlements { budgets, services, has_models } = usage.entitlements;
    let has_price = services.iter().flat_map(|service| &service.terms).any(|terms| terms.price.is_some());
    let paging = Paging::of(visit, services.len(), TERMS_PER_PAGE, |to| format!("/usage?page={to}"));

    let keys = visit.logins.keys(&session);
    let key_rate = |key: &Credential| {
        let rate = Some(&key.spec.as_ref()?.rate_limit).filter(|rate| !rate.is_empty())?;
        Some((key_label(&keys, &key.metadata.as_ref()?.name), rate.clone()))
    };
    let mut days = breakdown_rows(&usage.by_day, str::to_owned);
    days.reverse();
    let by_day = Breakdown { noun: "day", heading: "Day", rows: days, is_cut: false };
    let of_keys = breakdown_rows(&usage.by_key, |name| key_label(&keys, name));
    let by_key = Breakdown { noun: "key", heading: "Key", rows: of_keys, is_cut: usage.has_more_keys };

    let money = Dollars::fitting(usage.by_model.iter().map(|row| row.micro_dollars));
    let total_money = Dollars::fitting([usage.total.micro_dollars]);
    let page = Usage {
        frame: Frame::tab(visit, "Usage", "/usage"),
        is_current: usage.is_current,
        has_models: has_models || !usage.by_model.is_empty(),
        has_cost: has_price || usage.total.micro_dollars > 0 || !usage.by_model.is_empty(),
        total: (usage.total.requests > 0).then(|| usage_row(&usage.total, total_money)),
        rows: usage.by_model.iter().map(|row| usage_row(row, money)).collect(),
        breakdowns: [by_key, by_day].into_iter().filter(|breakdown| !breakdown.rows.is_empty()).collect(),
        budgets: budgets::rows(budgets),
        services: paging.shown(&services).iter().map(terms::row).collect(),
        paging,
        key_rates: keys.iter().filter_map(key_rate).collect(),
        month: usage.month,
    };
    Ok(page::show(visit, &page))
}
