//! Makes a case of a request that is never sent.

use std::{net::IpAddr, sync::Arc};

use http::{HeaderName, HeaderValue, Method};
use octelium_actors::{
    rehearsal::Question,
    router::{Access, Route},
    sessions::{SessionEntry, task},
};
use octelium_api::{
    Kind, Object, a2a,
    control::{SampleCaller, SampleRequest},
    long_form::egress,
    name::{self, API_SERVICE},
    origin,
};
use octelium_policy::{OwnedRequest, Value};
use tonic::Code;

use super::{Case, World};
use crate::{
    change::{list, plan::key, rejection::Rejection},
    identity::auth::scope,
    reports::scope::{Scope, refusal},
};

const HEADERS_MAX: usize = 100;
const MARKS_MAX: usize = 100;
const BODY_BYTES_MAX: usize = 1 << 20;
/// All other texts together.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// The parts of a sample's URL.
pub(super) struct Url<'a> {
    /// `None` if it has no scheme.
    pub is_https: Option<bool>,
    pub authority: String,
    pub host: String,
    pub target: &'a str,
    /// The host as it was written, if an egress Service was found by it.
    pub egress: Option<String>,
}

impl World {
    /// Takes a request up to its decision.
    ///
    /// # Errors
    /// If it is no request, or names a caller that doesn't exist.
    pub fn sample(
        &self,
        caller: &SampleCaller,
        sample: &SampleRequest,
        now_unix_nanos: i64,
    ) -> Result<Case, Rejection> {
        check(caller, sample)?;
        let mut url = url(&sample.url)?;
        let mut headers = headers(&sample.headers)?;
        let method = Some(sample.method.to_ascii_uppercase()).filter(|method| !method.is_empty());
        let method = method.map(|method| Method::from_bytes(method.as_bytes())).transpose();
        let method = method.map_err(|_| Rejection::at("request.method", "is no HTTP method"))?;
        let claims = object(caller.claims.as_bytes(), "caller.claims")?;
        let now_unix_nanos = sample.time.map_or(now_unix_nanos, unix_nanos);
        let (route, kubernetes_object) = self.locate(&mut url, sample).unzip();
        let mut case = Case { claims: claims.clone(), ..Case::new(&self.state, route, now_unix_nanos) };
        case.kubernetes_object = kubernetes_object.unwrap_or_default();
        let Some(route) = route else {
            if self.egress_services(&url).len() > 1 {
                let message = "several Services have this host in `egress`; ask about one by its name, with the header `X-Octelium-Egress`";
                return Err(Rejection::at("request.url", message));
            }
            if let Some(refusal) = case.seen.refusal.as_mut().filter(|_| !self.routes.ports.is_empty()) {
                refusal.cause.push_str(", and no route of a Gateway matches the request");
            }
            case.private = self.private_at(&url.host).cloned();
            let (method, path) = (sample.method.clone(), url.target.split('?').next().unwrap_or_default().to_owned());
            case.seen.request = OwnedRequest { method, path, host: url.host, ..OwnedRequest::default() };
            return Ok(case);
        };
        for (name, field, is_served) in
            [(&sample.model, "model", route.llm.is_some()), (&sample.tool, "tool", route.mcp.is_some())]
        {
            if !name.is_empty() && !is_served {
                return Err(Rejection::at(format!("request.{field}"), format!("the Service serves no {field}s")));
            }
        }
        case.session = self.caller(caller, route)?.filter(|_| route.access == Access::Session);
        if let Some(parent) = case.session.take_if(|_| !caller.task.is_empty()) {
            let too_deep = || Rejection::at("caller.task", "this Session is a task that can start no other");
            case.session = Some(task::assumed(&parent, &caller.task).ok_or_else(too_deep)?);
        }
        if let Some(host) = url.egress.and_then(|host| HeaderValue::try_from(host).ok()) {
            headers.push((HeaderName::from_static(egress::HEADER), host));
        }
        case.routes = Some(self.routes.clone());
        case.is_assumed = !caller.user.is_empty();
        let is_default_path = url.target == "/" && !(sample.model.is_empty() && sample.tool.is_empty());
        let is_for_card = route.a2a.is_some() && method.is_none() && sample.body.is_empty();
        let question = Question {
            routes: self.routes.clone(),
            route: route.clone(),
            session: case.session.clone(),
            is_assumed: case.is_assumed,
            claims,
            address: caller.address.clone(),
            now_unix_nanos,
            method,
            // A tunnel carries plain HTTP.
            is_https: url.is_https.unwrap_or(route.is_public),
            target: match url.target {
                _ if is_default_path => String::new(),
                "" | "/" if is_for_card => a2a::CARD_PATH.to_owned(),
                query if query.starts_with('?') => format!("/{query}"),
                target => target.to_owned(),
            },
            authority: url.authority,
            host: url.host,
            headers,
            sample: sample.clone(),
            mcp_service: String::new(),
            operation: 0,
        };
        case.seen = self.reader.read(&question);
        if let Some(variant) = case.seen.anonymous_variant.take() {
            case.route = Some(variant);
            case.session = question.token_holder().cloned();
            case.claims = case.session.as_ref().and(question.claims);
        }
        case.next = case.seen.next.take().map(|question| Box::new(self.request_of_tool(&question)));
        if !caller.marks.is_empty() {
            case.assume_marks(&caller.marks);
        }
        Ok(case)
    }

    fn request_of_tool(&self, question: &Question) -> Case {
        let Question { routes, route, session, is_assumed, claims, now_unix_nanos, .. } = question;
        Case {
            routes: Some(routes.clone()),
            session: session.clone().filter(|_| route.access == Access::Session),
            is_assumed: *is_assumed,
            claims: claims.clone(),
            seen: self.reader.read(question),
            ..Case::new(&self.state, Some(route), *now_unix_nanos)
        }
    }

    /// # Errors
    /// Unless the sample is for a Service of these teams, or is made for one of them at a Service that is shared with it. It is the same
    /// error if no Service has the host.
    pub(super) fn require_within(
        &self,
        scope: &Scope,
        caller: &SampleCaller,
        sample: &SampleRequest,
    ) -> Result<(), Rejection> {
        if *scope == Scope::All {
            return Ok(());
        }
        let mut url = url(&sample.url)?;
        let route = self.locate(&mut url, sample).map(|(route, _)| route);
        let route = route.or_else(|| self.private_at(&url.host).filter(|route| scope.has(&route.reference.name)));
        let is_shared = |route: &Route| {
            let named = [(Kind::User, &caller.user), (Kind::Credential, &caller.key), (Kind::Session, &caller.session)];
            let object = &named.into_iter().find_map(|(kind, name)| self.state.by_name(kind, name))?.object;
            let session = self.assumed(object.uid(), route, Vec::new());
            let of_member = session.iter().flat_map(|session| session.principal.teams());
            let mut teams = self.state.team_of(object).into_iter().chain(of_member);
            Some(teams.any(|team| scope.has_team(team.uid) && team.share(&route.reference.name).is_some()))
        };
        if route.is_some_and(|route| scope.has(&route.reference.name) || is_shared(route) == Some(true)) {
            return Ok(());
        }
        Err(refusal(
            "request.url",
            "ask about a Service of your teams, or about their Users at one in `spec.team.sharedServices`",
        ))
    }

    /// Finds the Service, and the Kubernetes object if a route leads there.
    fn locate(&self, url: &mut Url<'_>, sample: &SampleRequest) -> Option<(&Arc<Route>, String)> {
        let own = self.locate_service(url).map(|route| (route, String::new()));
        own.or_else(|| self.locate_route(url, sample)).or_else(|| Some((self.locate_egress(url)?, String::new())))
    }

    /// A URL as a program in a sandbox has it becomes that of its Service.
    fn locate_egress(&self, url: &mut Url<'_>) -> Option<&Arc<Route>> {
        let [route] = self.egress_services(url)[..] else { return None };
        url.egress = Some(std::mem::replace(&mut url.host, route.fqdn.to_string()));
        url.authority.clone_from(&url.host);
        Some(route)
    }

    /// Those that list its host. As for a sandbox, the Namespace `default` comes first, so no team changes what its tests mean.
    fn egress_services(&self, url: &Url<'_>) -> Vec<&Arc<Route>> {
        let host = url.authority.strip_suffix(":443").unwrap_or(&url.authority);
        let mut found: Vec<_> = self.routes.hosts.values().filter(|route| route.lists_egress(host)).collect();
        found.sort_by_key(|route| route.uid_number);
        found.dedup_by_key(|route| route.uid_number);

        let is_in_default = |route: &&Arc<Route>| route.reference.name.ends_with(".default");
        if found.iter().any(is_in_default) {
            found.retain(is_in_default);
        }
        found
    }

    /// If the URL has the Service's name, that becomes its usual host.
    fn locate_service(&self, url: &mut Url<'_>) -> Option<&Arc<Route>> {
        let domain = &*self.routes.domain;
        if url.host.strip_prefix("octelium-api.") == Some(domain) {
            return self.route(API_SERVICE);
        }
        if let Some(route) = self.routes.route(&url.host) {
            return Some(route);
        }
        let route =
            self.route(&url.host).filter(|_| url.is_https.is_none() && self.routes.routed.get(&url.host).is_none())?;
        url.host = match name::hosts(&route.reference.name, domain) {
            _ if route.reference.name == API_SERVICE => format!("octelium-api.{domain}"),
            hosts if route.is_public => hosts.public_fqdn,
            hosts => hosts.private_fqdn,
        };
        url.authority.clone_from(&url.host);
        Some(route)
    }

    fn caller(&self, caller: &SampleCaller, route: &Route) -> Result<Option<Arc<SessionEntry>>, Rejection> {
        let find = |kind, name: &str, path| list::find(&self.state, kind, "", name, path).map(|stored| &stored.object);
        let entry = match caller {
            SampleCaller { user, scopes, .. } if !user.is_empty() => {
                let scopes = scope::parse_all(scopes).map_err(|message| Rejection::at("caller.scopes", message))?;
                self.assumed(find(Kind::User, user, "caller.user")?.uid(), route, scopes)
            }
            SampleCaller { key, .. } if !key.is_empty() => {
                let found = find(Kind::Credential, key, "caller.key")?;
                if !matches!(found, Object::Credential(credential) if key::is_key(credential)) {
                    return Err(Rejection::at("caller.key", format!("Credential `{key}` is no API key")));
                }
                // The others are those of tokens that it has replaced.
                let newest = self.state.owned_by(Kind::Session, found.uid()).max_by_key(|stored| stored.created_index);
                newest.and_then(|stored| self.session_by_uid(stored.object.uid()))
            }
            SampleCaller { session, .. } if !session.is_empty() => {
                self.session_by_uid(find(Kind::Session, session, "caller.session")?.uid())
            }
            _ => return Ok(None),
        };
        entry.map(Some).ok_or_else(|| Rejection::new(Code::FailedPrecondition, "the caller has no valid token"))
    }
}

pub(super) fn unix_nanos(time: prost_types::Timestamp) -> i64 {
    time.seconds.saturating_mul(1_000_000_000).saturating_add(time.nanos.into())
}

fn check(caller: &SampleCaller, sample: &SampleRequest) -> Result<(), Rejection> {
    let SampleRequest { method, url, headers, body, model, tool, annotations, .. } = sample;
    let named = [&caller.user, &caller.key, &caller.session].into_iter().filter(|name| !name.is_empty()).count();
    let head = [method, url, model, tool, annotations, &caller.claims, &caller.task]
        .into_iter()
        .chain(headers)
        .map(String::len);
    let is_address = caller.address.is_empty() || caller.address.parse::<IpAddr>().is_ok();
    let faults = [
        (named > 1, "caller", "has more than one of `user`, `key` and `session`"),
        (!caller.scopes.is_empty() && caller.user.is_empty(), "caller.scopes", "needs `user`"),
        (!caller.task.is_empty() && named == 0, "caller.task", "needs `user`, `key` or `session`"),
        (caller.marks.len() > MARKS_MAX, "caller.marks", "at most 100"),
        (!caller.marks.iter().all(|mark| name::is_dotted(mark, 1)), "caller.marks", "has an invalid name of a mark"),
        (!is_address, "caller.address", "is no IP address"),
        (headers.len() > HEADERS_MAX, "request.headers", "at most 100"),
        (head.sum::<usize>() > HEAD_BYTES_MAX, "request", "has more than 64 KiB beside its body"),
        (body.len() > BODY_BYTES_MAX, "request.body", "at most 1 MiB"),
        (!(model.is_empty() || tool.is_empty() && body.is_empty()), "request.model", "excludes `tool` and `body`"),
        (!annotations.is_empty() && tool.is_empty(), "request.annotations", "needs `tool`"),
    ];
    if let Some((_, path, message)) = faults.into_iter().find(|(is_so, ..)| *is_so) {
        return Err(Rejection::at(path, message));
    }
    object(annotations.as_bytes(), "request.annotations")?;
    object(if tool.is_empty() { &[] } else { &body[..] }, "request.body").map(drop)
}

/// `None` for an empty text.
fn object(json: &[u8], path: &str) -> Result<Option<Value>, Rejection> {
    (!json.is_empty()).then(|| Value::parse_object(json)).transpose().map_err(|error| Rejection::at(path, error))
}

/// Leaves the path as it is written. A library would remove the dot segments that the question may be about.
fn url(text: &str) -> Result<Url<'_>, Rejection> {
    let invalid = || {
        Rejection::at(
            "request.url",
            "is neither a URL nor a Service's name with a path; percent-encode other characters",
        )
    };
    let (is_https, rest) = match (text.strip_prefix("https://"), text.strip_prefix("http://")) {
        (Some(rest), _) => (Some(true), rest),
        (_, Some(rest)) => (Some(false), rest),
        _ => (None, text),
    };
    let rest = rest.split('#').next().unwrap_or_default();
    let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let authority = authority.to_ascii_lowercase();
    let host = origin::split_port(&authority).ok_or_else(invalid)?.0.trim_end_matches('.').to_owned();
    let is_valid = !host.is_empty() && !host.contains('@') && rest.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid.then_some(Url { is_https, authority, host, target, egress: None }).ok_or_else(invalid)
}

pub(super) fn headers(lines: &[String]) -> Result<Vec<(HeaderName, HeaderValue)>, Rejection> {
    let header = |line: &str| {
        let (name, value) = line.split_once(':')?;
        Some((name.parse().ok()?, HeaderValue::from_bytes(value.trim().as_bytes()).ok()?))
    };
    let invalid = |at| Rejection::at(format!("request.headers[{at}]"), "is not `Name: value`");
    lines.iter().enumerate().map(|(at, line)| header(line).ok_or_else(|| invalid(at))).collect()
}
