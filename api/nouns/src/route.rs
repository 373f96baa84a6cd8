//! The routes of a Service, singly and as fields of the Service.

use octelium_api::Kind;
use serde_json::{Value, json};

use crate::{Draft, Error, Field, Noun, Part, allow, endpoints, headers, json, pricing, service, upstream_auth};

const LIST: &str = "spec.routes";

/// The requests under a path.
pub static ROUTE: Noun = Noun {
    part: Some(Part { list: |_| LIST.to_owned(), name: path, removed }),
    start,
    finish,
    ..Noun::new(
        "route",
        "route",
        Kind::Service,
        &[
            &[UPSTREAM],
            &allow::OF_PART,
            &OPTIONS,
            &upstream_auth::FIELDS,
            &endpoints::OF_ROUTE,
            &HEADERS,
            &pricing::OF_ROUTE,
        ],
    )
};

const UPSTREAM: Field = Field::new(
    "upstream",
    "Upstream",
    "URL",
    "Where its requests go. A path in the URL, even `/`, replaces the prefix. Several may have weights, as in `URL=95`. Default: the Service's upstream",
)
.at("upstream")
.repeated()
.reads(|draft, _| Some(endpoints::read(draft.at(""))))
.writes(write_upstream);

const OPTIONS: [Field; 3] = [
    Field::flag("anonymous", "Without log-in", "Let anybody call it").at("isAnonymous").excludes(&allow::NAMES),
    Field::flag(
        "with-secret",
        "Credential without log-in",
        "Send the upstream its credential, though callers don't log in",
    )
    .at("withUpstreamAuth")
    .rare(),
    service::RATE_LIMIT.at("rateLimit"),
];

const HEADERS: [Field; 4] = headers::fields([
    "header.addRequestHeaders",
    "header.removeRequestHeaders",
    "header.addResponseHeaders",
    "header.removeResponseHeaders",
]);

fn path(route: &Value) -> String {
    json::text(&route["path"]).to_owned()
}

fn start(draft: &mut Draft) -> Result<(), Error> {
    draft.require_service()?;
    draft.put("path", json!(draft.name));
    Ok(())
}

fn write_upstream(draft: &mut Draft, field: &Field, urls: &[String]) -> Result<(), Error> {
    let is_removed = urls.is_empty() && !draft.at(field.path).is_null();
    if is_removed && !draft.wanted("anonymous").is_empty() {
        draft.lift(field.name, format!("without its own upstream, `{}` lets anybody reach the Service's", draft.name));
    }
    if is_removed && !draft.input.changes("secret") && !draft.wanted("secret").is_empty() {
        draft.lift(field.name, format!("without its own upstream, `{}` sends its credential to another", draft.name));
    }
    endpoints::write_own(draft, field, urls)
}

fn finish(draft: &mut Draft) -> Result<(), Error> {
    if draft.at("isAnonymous").is_null() && !draft.input.has("with-secret") {
        draft.put("withUpstreamAuth", Value::Null);
    }
    allow::finish_part(draft);
    upstream_auth::finish(draft)?;

    // The server refuses a route that changes nothing.
    let route = draft.at("").clone();
    if !draft.is_new && is_idle(draft.items(LIST), &route) {
        draft.edit_list(LIST, &mut |routes| routes.retain(|other| *other != route));
        draft.warn("", format!("the route `{}` has no setting left, so it is removed", draft.name));
    }
    Ok(())
}

/// Whether the closest route around this one needs no log-in.
fn is_inside_open(routes: &[Value], route: &Value) -> bool {
    let own = path(route);
    let encloses =
        |outer: &&Value| path(outer) != own && own.starts_with(&format!("{}/", path(outer).trim_end_matches('/')));
    routes.iter().filter(encloses).max_by_key(|outer| path(outer).len()).is_some_and(is_open)
}

/// Inside an open route, even a route without settings is what asks for the log-in.
fn is_idle(routes: &[Value], route: &Value) -> bool {
    json::has_only(route, &["path"]) && !is_inside_open(routes, route)
}

fn is_open(route: &Value) -> bool {
    route["isAnonymous"] == true
}

fn removed(draft: &mut Draft, route: &Value) -> Result<(), Error> {
    let path = path(route);
    if !is_open(route) && is_inside_open(draft.items(LIST), route) {
        draft.lift("route", format!("without its route, `{path}` needs no log-in"));
    } else if !route["allow"].is_null() || !route["require"].is_null() {
        draft.lift("route", format!("without its route, `{path}` has only the rules of the paths around it"));
    }

    let is_inside =
        |inner: &&Value| inner != &route && self::path(inner).starts_with(&format!("{}/", path.trim_end_matches('/')));
    let has_only_credential = |inner: &Value| inner["upstream"].is_null() && !inner["upstreamAuth"].is_null();
    if !route["upstream"].is_null() && draft.items(LIST).iter().filter(is_inside).any(has_only_credential) {
        draft.lift("route", format!("without `{path}`, a route under it sends its credential to another upstream"));
    }
    Ok(())
}

/// The route with this path, which is added if it is missing.
fn entry<'r>(routes: &'r mut Vec<Value>, path: &str) -> &'r mut Value {
    let index = routes.iter().position(|route| route["path"] == path).unwrap_or(routes.len());
    if index == routes.len() {
        routes.push(json!({ "path": path }));
    }
    &mut routes[index]
}

/// The routes with their own upstream, as `/PATH=URL`.
pub fn read_all(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    let mut all = Vec::new();
    for route in draft.items(LIST) {
        all.extend(endpoints::read(route).iter().map(|url| format!("{}={url}", path(route))));
    }
    service::is_http(draft).then_some(all)
}

pub fn write_all(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let pairs = values.iter().map(|value| field.pair(value)).collect::<Result<Vec<_>, _>>()?;
    let stays = |route: &Value| route["upstream"].is_null() || pairs.iter().any(|(path, _)| route["path"] == *path);
    let (mut routes, gone): (Vec<_>, Vec<_>) = draft.items(LIST).iter().cloned().partition(stays);

    for (path, _) in &pairs {
        let urls: Vec<_> = pairs.iter().filter(|(other, _)| other == path).map(|(_, url)| (*url).to_owned()).collect();
        endpoints::write(entry(&mut routes, path), field, &urls)?;
    }
    draft.put(LIST, routes.into());
    gone.iter().try_for_each(|route| removed(draft, route))
}

/// The paths of the routes that need no log-in.
pub fn read_open(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    service::is_http(draft).then(|| draft.items(LIST).iter().filter(|route| is_open(route)).map(path).collect())
}

pub fn write_open(draft: &mut Draft, _: &Field, paths: &[String]) -> Result<(), Error> {
    let mut routes = draft.items(LIST).to_vec();
    for path in paths {
        entry(&mut routes, path)["isAnonymous"] = json!(true);
    }

    let mut closed = Vec::new();
    for route in routes.iter_mut().filter(|route| is_open(route) && !paths.contains(&path(route))) {
        json::put(route, "isAnonymous", Value::Null);
        json::put(route, "withUpstreamAuth", Value::Null);
        closed.push(route.clone());
    }

    closed.retain(|route| is_idle(&routes, route));
    routes.retain(|route| !closed.contains(route));
    draft.put(LIST, routes.into());
    Ok(())
}
