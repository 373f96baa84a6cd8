//! What all pages share: the frame around them, and the headers that keep them to themselves.

use askama::Template;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use octelium_control::login::Logins;
use url::form_urlencoded;

use crate::{Response, assets, visit::Visit, words};

/// What `base.html` shows.
pub struct Frame {
    pub title: String,
    pub domain: String,
    /// That of the portal: pages at a Service's host link to it too.
    pub origin: String,
    pub version: &'static str,
    pub csrf: String,
    /// Who is logged in; empty if nobody is.
    pub person: String,
    /// What went wrong with the form.
    pub error: &'static str,
    /// The path of the tab that is open.
    pub tab: &'static str,
    /// Whether people can log in with a browser.
    pub has_login: bool,
    pub has_keys: bool,
    pub has_connections: bool,
    pub has_approvals: bool,
    pub has_console: bool,
    pub has_playground: bool,
    /// Whether the person has a team to join or to leave.
    pub has_teams: bool,
    /// The first team that waits for the person's answer.
    pub inviting_team: Option<String>,
    /// Whether people may see their own usage and calls.
    pub has_own_views: bool,
}

impl Frame {
    pub fn plain(logins: &Logins, title: &str) -> Self {
        let routes = logins.routes();
        Self {
            title: title.to_owned(),
            domain: routes.domain.to_string(),
            origin: logins.origin(),
            version: &assets::VERSION,
            csrf: String::new(),
            person: String::new(),
            error: "",
            tab: "",
            has_login: routes.offers_login,
            has_keys: false,
            has_connections: false,
            has_approvals: false,
            has_console: false,
            has_playground: false,
            has_teams: false,
            inviting_team: None,
            has_own_views: false,
        }
    }

    pub fn of(visit: &Visit, title: &str) -> Self {
        Self {
            csrf: visit.csrf.clone(),
            person: visit.browser.session.as_deref().map(words::person).unwrap_or_default(),
            error: visit.refusal.as_ref().map_or("", |refusal| refusal.reason.sentence()),
            ..Self::plain(&visit.logins, title)
        }
    }

    /// For a page with the tabs.
    pub fn tab(visit: &Visit, title: &str, tab: &'static str) -> Self {
        let has_any = || visit.browser.session.as_ref().is_some_and(|session| !visit.logins.keys(session).is_empty());
        let has_connections = tab == "/connections"
            || visit.browser.session.as_ref().is_some_and(|session| !visit.logins.connections(session).is_empty());
        let own = visit.browser.session.as_ref().and_then(|it| visit.logins.own_teams(it).ok()).unwrap_or_default();
        Self {
            tab,
            has_teams: tab == "/teams" || !own.offers.is_empty() || own.teams.iter().any(|team| team.is_joined),
            inviting_team: own.offers.first().map(|offer| offer.team.clone()),
            has_connections,
            has_approvals: tab == "/approvals"
                || visit.browser.session.as_ref().is_some_and(|session| visit.logins.has_approvals(session)),
            has_console: visit.has_console,
            has_own_views: visit.logins.has_own_views(),
            has_playground: tab == "/playground"
                || visit
                    .logins
                    .routes()
                    .hosts
                    .values()
                    .any(|it| it.is_public && (it.llm.is_some() || it.mcp.is_some())),
            has_keys: visit.logins.personal_key_life().is_some() || has_any(),
            ..Self::of(visit, title)
        }
    }

    /// Paths and labels.
    pub fn tabs(&self) -> Vec<(&'static str, &'static str)> {
        let all = [
            ("/", "Services"),
            ("/playground", "Playground"),
            ("/keys", "Keys"),
            ("/usage", "Usage"),
            ("/calls", "My calls"),
            ("/approvals", "Approvals"),
            ("/tasks", "Tasks"),
            ("/teams", "Teams"),
            ("/sessions", "Sessions"),
            ("/authenticators", "Security"),
            ("/connections", "Connections"),
        ];
        all.into_iter()
            .filter(|(path, _)| self.has_playground || *path != "/playground")
            .filter(|(path, _)| self.has_teams || *path != "/teams")
            .filter(|(path, _)| self.has_own_views || !["/calls", "/usage"].contains(path))
            .filter(|(path, _)| self.has_approvals || *path != "/approvals")
            .filter(|(path, _)| {
                (self.has_keys || *path != "/keys") && (self.has_connections || *path != "/connections")
            })
            .collect()
    }
}

pub fn protected(status: StatusCode, body: String) -> Response {
    let mut response = Response::new(Bytes::from(body));
    *response.status_mut() = status;
    response.headers_mut().extend([
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
        // With `no-referrer`, forms would send `Origin: null`.
        (header::REFERRER_POLICY, HeaderValue::from_static("strict-origin")),
    ]);
    response
}

/// A download with this file name.
pub fn csv(name: &str, text: String) -> Response {
    let file = format!("attachment; filename=\"{name}\"");
    let mut response = protected(StatusCode::OK, text);
    let headers = response.headers_mut();
    headers.extend(HeaderValue::try_from(file).map(|file| (header::CONTENT_DISPOSITION, file)));
    headers.extend([
        (header::CONTENT_TYPE, HeaderValue::from_static("text/csv; charset=utf-8")),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    ]);
    headers.insert("cross-origin-resource-policy", HeaderValue::from_static("same-origin"));
    response
}

/// A page. Its assets come from the portal's `origin`, also at a Service's host.
pub fn html(status: StatusCode, origin: &str, page: &impl Template) -> Response {
    html_allowing(status, origin, "", page)
}

/// The same with further `directives` in its policy.
pub fn html_allowing(status: StatusCode, origin: &str, directives: &str, page: &impl Template) -> Response {
    let mut response = protected(status, page.render().expect("texts and numbers can be written to a String"));
    let policy = format!(
        "default-src 'none'; style-src {origin}/assets/; script-src {origin}/assets/; img-src {origin}/assets/ data:; \
         form-action 'self'; frame-ancestors 'none'; base-uri 'none'{directives}"
    );
    let policy = HeaderValue::try_from(policy).unwrap_or(HeaderValue::from_static("default-src 'none'"));
    response.headers_mut().extend([
        (header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8")),
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY")),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (HeaderName::from_static("cross-origin-resource-policy"), HeaderValue::from_static("same-origin")),
    ]);
    response
}

/// A page with the status of the visit's refusal, if it has one.
pub fn show(visit: &Visit, page: &impl Template) -> Response {
    let status = visit.refusal.as_ref().map_or(StatusCode::OK, |refusal| refusal.reason.status());
    html(status, &visit.logins.origin(), page)
}

pub fn redirect(url: &str) -> Response {
    let mut response = protected(StatusCode::SEE_OTHER, String::new());
    response
        .headers_mut()
        .insert(header::LOCATION, HeaderValue::try_from(url).unwrap_or(HeaderValue::from_static("/")));
    response
}

#[derive(Template)]
#[template(path = "refresh.html")]
struct Refresh<'a> {
    frame: Frame,
    url: &'a str,
}

/// A page that goes on to `url` at once.
pub fn refresh(visit: &Visit, url: &str) -> Response {
    let mut response = show(visit, &Refresh { frame: Frame::plain(&visit.logins, "One moment"), url });
    response.headers_mut().extend(HeaderValue::try_from(format!("0; url={url}")).map(|value| (header::REFRESH, value)));
    response
}

/// A path with those parameters that aren't empty.
pub fn url(path: &str, parameters: &[(&str, &str)]) -> String {
    let set = parameters.iter().filter(|(_, value)| !value.is_empty());
    match form_urlencoded::Serializer::new(String::new()).extend_pairs(set).finish() {
        query if query.is_empty() => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}
