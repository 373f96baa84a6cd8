//! Who visits the console: a person who is logged in at the portal, or a browser that has opened a link.

use std::sync::Arc;

use askama::Template;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use octelium_actors::sessions::SessionEntry;
use octelium_api::login::is_owed;
use octelium_control::login::{Borrowed, CallingToken, Logins, Reason, Refusal};
use octelium_tokens::browser::{LOGIN_COOKIE, find_cookie, set_cookie};

use super::{
    Console,
    api::{Api, Need},
    form::{DOCUMENT_BYTES_MAX, Form},
    forms,
    frame::Surroundings,
    routes, sections,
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
pub(super) const QUERY_BYTES_MAX: usize = 600;
/// A form with a document, each byte of which may take three, or six for a line break.
pub const LARGE_FORM_BYTES_MAX: usize = 4 * DOCUMENT_BYTES_MAX;

pub fn is_path(path: &str) -> bool {
    path.strip_prefix("/console").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether a page's script asks, and no person.
pub fn is_update(method: &Method, headers: &HeaderMap) -> bool {
    method == Method::GET && headers.contains_key("x-console-update")
}

/// Whether the form that is posted to this path may hold a document.
pub fn takes_large_form(path: &str) -> bool {
    routes::find(&Method::POST, path).is_some_and(|route| route.is_large)
}

/// Whether these headers show a Session. Nobody else can make the node hold a large form.
pub async fn is_logged_in(logins: Logins, headers: HeaderMap) -> bool {
    let cookie = |name| find_cookie(headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes), name);
    let (borrowed, own) = (cookie(COOKIE).unwrap_or_default(), cookie(LOGIN_COOKIE).unwrap_or_default());
    matches!(logins.borrowed_session(borrowed).await, Ok(Some(_)))
        || matches!(logins.idle_session(own).await, Ok(Some(_)))
}

/// Whether any page of the console is for this Session.
pub(crate) async fn is_open_to(api: &Api, session: &SessionEntry) -> bool {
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
    match routes::find(&Method::GET, path).is_some() {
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
        // Keys were a tab of that page, and bookmarks still lead there.
        (false, "/console/people") if visit.request.query.split('&').any(|pair| pair == "tab=keys") => {
            Ok(page::redirect(&format!("/console/keys?{}", visit.request.query)))
        }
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
    let wanted = routes::find(&visit.request.method, &visit.request.path).ok_or_else(not_found)?;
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
        user: session.user.reference.name.clone(),
        tasks: Default::default(),
        first_steps: Default::default(),
        is_borrowed,
        sections: open,
    };
    visit.browser.session = Some(session);
    let (path, query, now_unix) = (visit.request.path.clone(), visit.request.query.clone(), visit.logins.now_unix());
    let (logins, section, form) = (visit.logins.clone(), wanted.section, Form::parse(&visit.request.body));
    let notes = Default::default();
    let access = Default::default();
    let mut console =
        Console { api, caller, logins, path, section, query, form, now_unix, surroundings, notes, access };
    // The call gives the denial a record, by whose ID it can be explained.
    if !is_open
        && let Some(section) = sections::ALL.iter().find(|section| section.path == wanted.path)
        && let Some(path) = section.methods.first()
        && let Err(failure) = console.api.send(caller, path, Vec::new(), Need::Answer).await
    {
        return Ok(console.failure(&failure));
    }
    // An update replaces only the page's content.
    if !is_update {
        let (tasks, first_steps) = tokio::join!(forms::buttons(&console), super::overview::first_steps::of(&console));
        console.surroundings.tasks = tasks;
        console.surroundings.first_steps = first_steps;
    }
    Ok((wanted.page)(&console).await.unwrap_or_else(|failure| console.failure(&failure)))
}
