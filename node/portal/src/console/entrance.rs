//! Who visits the console: a person who is logged in at the portal, or a browser that has opened a link.

use std::sync::Arc;

use askama::Template;
use http::{HeaderMap, Method, StatusCode};
use octelium_actors::sessions::SessionEntry;
use octelium_api::login::is_owed;
use octelium_control::login::{Borrowed, CallingToken, Reason, Refusal};
use octelium_tokens::browser::set_cookie;

use super::{
    Console,
    api::{Api, Need},
    changes, cluster,
    frame::Surroundings,
    models, overview, people, sections, services, traffic, why,
};
use crate::{
    Outcome, Response,
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words,
};

const COOKIE: &str = "__Host-octelium-console";
/// Links repeat the query, so it bounds the size of a page.
const QUERY_BYTES_MAX: usize = 600;

pub fn is_path(path: &str) -> bool {
    path.strip_prefix("/console").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether a page's script asks, and no person.
pub fn is_update(method: &Method, headers: &HeaderMap) -> bool {
    method == Method::GET && headers.contains_key("x-console-update")
}

/// Whether any page of the console is for this Session.
pub async fn is_open_to(api: &Api, session: &SessionEntry) -> bool {
    let Some(token) = session.tokens.first() else { return false };
    !sections::open_to(api, CallingToken { session: session.uid, id: token.id }).await.is_empty()
}

/// The page for those who aren't in.
#[derive(Template)]
#[template(path = "console/door.html")]
struct Door {
    frame: Frame,
    /// Whether the URL's fragment may hold a link's secret.
    takes_link: bool,
    /// Whether another page has led here. It may have brought its own link, so the person has to agree.
    needs_click: bool,
    /// Where people log in; empty if nobody can.
    login: String,
}

fn door(visit: &Visit, status: StatusCode, takes_link: bool) -> Response {
    let login = if visit.logins.routes().offers_login { return_here(visit).at("/login") } else { String::new() };
    let frame = Frame { person: String::new(), ..Frame::of(visit, "Open the console") };
    let needs_click = visit.request.headers.get("sec-fetch-site").is_none_or(|site| site != "none");
    page::html(status, &visit.logins.origin(), &Door { frame, takes_link, needs_click, login })
}

fn return_here(visit: &Visit) -> Flow {
    let crate::Request { path, query, .. } = &visit.request;
    match sections::ALL.iter().any(|section| section.path == path) {
        true if !query.is_empty() => Flow::to(&format!("{path}?{query}")),
        true => Flow::to(path),
        false => Flow::to("/console"),
    }
}

pub(crate) async fn answer(visit: &mut Visit) -> Response {
    visit.step = "console";
    match Box::pin(route(visit)).await {
        Ok(response) => response,
        Err(refusal) => {
            let status = refusal.reason.status();
            visit.refusal = Some(refusal);
            door(visit, status, false)
        }
    }
}

async fn route(visit: &mut Visit) -> Outcome {
    visit.admit().await?;
    let (is_post, path) = (visit.request.method == Method::POST, visit.request.path.clone());
    match (is_post, path.as_str()) {
        _ if !is_post && visit.request.method != Method::GET => Err(not_found()),
        (false, "/console/") => Ok(page::redirect("/console")),
        (false, "/console/open") => Ok(door(visit, StatusCode::OK, true)),
        (true, "/console/open") => {
            let (cookie, life) = visit.logins.open_console(&visit.request.client, &visit.field("token")).await?;
            visit.set_cookie(set_cookie(COOKIE, &cookie, Some(life)));
            // For the record.
            visit.browser.session = visit.logins.borrowed_session(cookie.as_bytes()).await?.map(|it| it.session);
            Ok(page::redirect("/console"))
        }
        (true, "/console/close") => {
            visit.logins.close_console(visit.cookie(COOKIE).unwrap_or_default()).await?;
            visit.set_cookie(set_cookie(COOKIE, "", Some(0)));
            Ok(page::redirect("/console/open"))
        }
        (true, other) if other != "/console/people" => Err(not_found()),
        _ => Box::pin(show(visit)).await,
    }
}

fn not_found() -> Refusal {
    Reason::NotFound.because("the console has no such page for this method")
}

/// The Session, its token, and whether a link has lent it.
async fn visitor(visit: &Visit) -> Result<Option<(Arc<SessionEntry>, u128, bool)>, Refusal> {
    if let Some(cookie) = visit.cookie(COOKIE)
        && let Some(Borrowed { session, token }) = visit.logins.borrowed_session(cookie).await?
    {
        return Ok(Some((session, token.id, true)));
    }
    let session = visit.browser.session.clone().filter(|session| !is_owed(session.authenticator_action));
    Ok(session
        .and_then(|session| Some((session.tokens.first()?.id, session)))
        .map(|(id, session)| (session, id, false)))
}

async fn show(visit: &mut Visit) -> Outcome {
    let wanted = sections::ALL.iter().find(|section| section.path == visit.request.path).ok_or_else(not_found)?;
    if visit.request.query.len() > QUERY_BYTES_MAX {
        return Err(Reason::Invalid.because("the query is too long"));
    }
    let is_update = is_update(&visit.request.method, &visit.request.headers);
    let Some((session, id, is_borrowed)) = visitor(visit).await? else {
        // With passkeys alone, the visitor may have none and need a link.
        let can_log_in = visit.browser.session.is_some() || !visit.logins.choices().is_empty();
        return match can_log_in && !is_update && visit.cookie(COOKIE).is_none() {
            true => visit.continue_with(&return_here(visit)),
            false => Ok(door(visit, StatusCode::UNAUTHORIZED, false)),
        };
    };
    if !is_update {
        visit.logins.report_use(&session);
    }
    let (api, caller) = (visit.request.api.clone(), CallingToken { session: session.uid, id });
    let open = sections::open_to(&api, caller).await;
    let is_open = open.iter().any(|section| section.path == wanted.path);
    if let Some(first) = open.first().filter(|_| !is_open && wanted.path == "/console") {
        return Ok(page::redirect(first.path));
    }
    let surroundings = Surroundings {
        domain: visit.logins.routes().domain.to_string(),
        origin: visit.logins.origin(),
        csrf: visit.csrf.clone(),
        person: words::person(&session),
        is_borrowed,
        sections: open,
    };
    visit.browser.session = Some(session);
    let (path, query, now_unix) = (visit.request.path.clone(), visit.request.query.clone(), visit.logins.now_unix());
    let console = Console { api, caller, path, query, now_unix, surroundings, notes: Default::default() };
    // The call gives the denial a record, by whose ID it can be explained.
    if !is_open
        && let Some(path) = wanted.methods.first()
        && let Err(failure) = console.api.send(caller, path, Vec::new(), Need::Answer).await
    {
        return Ok(console.failure(&failure));
    }
    let shown = match wanted.path {
        "/console/services" => Box::pin(services::show(&console)).await,
        "/console/traffic" => Box::pin(traffic::show(&console)).await,
        "/console/why" => Box::pin(why::show(&console)).await,
        "/console/models" => Box::pin(models::show(&console)).await,
        "/console/people" if visit.request.method == Method::POST => {
            Box::pin(people::act(&console, &visit.field("action"), &visit.field("name"))).await
        }
        "/console/people" => Box::pin(people::show(&console)).await,
        "/console/cluster" => Box::pin(cluster::show(&console)).await,
        "/console/changes" => Box::pin(changes::show(&console)).await,
        _ => Box::pin(overview::show(&console)).await,
    };
    Ok(shown.unwrap_or_else(|failure| console.failure(&failure)))
}
