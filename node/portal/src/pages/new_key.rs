//! A key that was just made, and the lines that use it. No other page shows its token.

use std::sync::Arc;

use askama::Template;
use octelium_actors::sessions::SessionEntry;
use octelium_api::{control::Snippet, core::Credential};
use octelium_control::login::Address;

use super::service;
use crate::{chart::Html, visit::Visit, words};

#[derive(Template)]
#[template(path = "new_key.html")]
struct NewKey<'a> {
    token: &'a str,
    /// The Service that the snippets call, as people write it.
    service: &'a str,
    /// That of its page.
    path: String,
    has_own_ca: bool,
    /// Whether the snippets have a placeholder for the model.
    lacks_model: bool,
    snippets: Vec<&'a Snippet>,
    /// The name and the page of each of the key's public Services.
    pages: Vec<(&'a str, String)>,
}

/// It can't fail, because the token would be lost.
pub fn of(visit: &Visit, session: &Arc<SessionEntry>, key: &Credential, token: &str) -> Html {
    let key = visit.logins.with_snippets(session, key);
    let services = key.access.iter().flat_map(|access| &access.services);
    let routes: Vec<_> = services.filter_map(|name| visit.logins.offered(session, name).ok()).collect();

    let with_code = routes.iter().filter(|route| key.snippets.iter().any(|it| it.service == route.reference.name));
    let chosen = service::foremost(with_code);
    let name = chosen.map_or("", |route| route.reference.name.as_str());
    let snippets: Vec<_> = key.snippets.iter().filter(|snippet| snippet.service == name).collect();

    let host = chosen.map(|route| Address::of(&visit.logins, route).host);
    let names = routes.iter().map(|route| words::service(&route.reference.name));
    Html::of(&NewKey {
        token,
        service: words::service(name),
        path: service::path(name),
        has_own_ca: host.is_some_and(|host| service::authority(visit, &host).is_some()),
        lacks_model: snippets.first().is_some_and(|curl| curl.code.contains("MODEL")),
        snippets,
        pages: names.map(|name| (name, service::path(name))).collect(),
    })
}
