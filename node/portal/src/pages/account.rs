//! A person's Services and Sessions.

use askama::Template;
use octelium_actors::{login::last_used_unix, router::Route};
use octelium_api::core::{Session, service::spec::Mode, session::status::authentication::info::Aal};
use octelium_control::login::Address;

use super::{apis, paging::Paging, service, start};
use crate::{
    Outcome,
    chart::Html,
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words,
};

/// As many as the style sheet has.
const HUES: usize = 7;
const CARDS_PER_PAGE: usize = 100;
const SEARCH_BYTES_MAX: usize = 800;

#[derive(Template)]
#[template(path = "services.html")]
struct Services {
    frame: Frame,
    /// The first steps, or a summary. It is empty on later pages and in a search.
    start: Html,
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
    let is_first = search.is_empty() && paging.previous.is_none();
    let start = if is_first { start::of(visit, &session, &routes).await } else { Html::default() };
    let frame = Frame::tab(visit, "Services", "/");
    Ok(page::show(visit, &Services { frame, start, applications, lists, search, paging }))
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
