//! Applies the `header` block of the chosen configuration.

use std::sync::Arc;

use http::{HeaderName, HeaderValue, StatusCode, header};
use octelium_actors::router::{
    Access, Choice, EffectiveConfig, HeaderRules, Route, Upstream,
    header_rules::{Authorization, Forwarded, HeaderEdits, Host, Text},
    share,
};
use octelium_http::{Headers, Response};
use octelium_policy::{Budget, Context, Expression, Value};

use super::{
    forwarded::{self, Caller, PublicHost},
    scrub::KeptHeaders,
};
use crate::{
    Now,
    decision::context::RequestContext,
    exchange::Exchange,
    inbound::body,
    respond::{Code, Rejection},
};

/// The longest value that an expression may make.
const VALUE_BYTES_MAX: usize = 8192;

/// What the expressions made for one request, in the order of their rules.
#[derive(Debug, Default, Clone)]
pub struct EvaluatedHeaders {
    /// Boxed: most requests have none.
    values: Option<Box<Values>>,
    /// The name of the Secret with the upstream's credential, or for the cache that of the caller's connection.
    pub secret: Option<Arc<str>>,
    /// The key that keeps the caller on one endpoint.
    pub sticky: Option<u64>,
}

#[derive(Debug, Default, Clone)]
struct Values {
    request: Vec<HeaderValue>,
    response: Vec<HeaderValue>,
    host: Option<HeaderValue>,
    /// The uid of the User whom the identity token names, for the cache.
    user: Option<Arc<str>>,
}

impl EvaluatedHeaders {
    fn values(&self) -> &Values {
        static NONE: Values = Values { request: Vec::new(), response: Vec::new(), host: None, user: None };
        self.values.as_deref().unwrap_or(&NONE)
    }

    /// Those that the upstream gets, with their names, and the name of its credential.
    pub fn of_request(&self, rules: Option<&HeaderRules>) -> Headers {
        let added = rules.into_iter().flat_map(|rules| &rules.request.add);
        let names = added.filter(|rule| rule.eval.is_some()).map(|rule| rule.name());
        let (mut headers, values) = (Headers::new(), self.values());
        for (value, name) in values.request.iter().zip(names).chain(values.host.iter().zip(["host"])) {
            headers.append(name, value);
        }
        if let Some((user, block)) = values.user.as_ref().zip(rules.and_then(|rules| rules.identity_token.as_ref())) {
            headers.try_append(&block.header, user.as_bytes());
        }
        if let Some(secret) = &self.secret {
            headers.try_append(&HeaderName::from_static(octelium_plugins::cache::SECRET), secret.as_bytes());
        }
        headers
    }
}

/// Evaluates all expressions before anything is sent. If one fails the request is refused: no header is left out.
///
/// # Errors
/// `HEADER_INVALID`, if one fails or makes something else than a header's value. `SECRET_UNAVAILABLE`, if
/// `fromSecretEval` fails.
pub fn evaluate(config: &EffectiveConfig, context: &Context<'_>) -> Result<EvaluatedHeaders, Rejection> {
    let mut evaluated = EvaluatedHeaders::default();
    let mut budget = Budget::default();
    if let Some(expression) = config.secret_eval() {
        let name = text(expression, context, &mut budget);
        evaluated.secret =
            Some(name.map_err(|cause| Rejection::new(Code::SecretUnavailable, format!("fromSecretEval: {cause}")))?);
    }
    if let Some(client) = config.user_token().filter(|_| !config.plugins.is_empty()) {
        // Many subjects can share a User, and an API key must not get what was cached for a log-in.
        let (holder, claims) =
            if config.exchanges_tokens() { (context.session, context.claims) } else { (context.user, None) };
        let holder = holder.and_then(|holder| uid(holder.value())).unwrap_or_default();
        let claims = claims.map(|claims| claims.value().to_json().to_string()).unwrap_or_default();
        let digest = octelium_actors::router::mcp::hash(&[claims.as_bytes()]);
        evaluated.secret = Some(client.prefix(&holder, &digest.to_string()).into());
    }
    if let Some(expression) = config.sticky_to() {
        evaluated.sticky = sticky_key(expression, context);
    }
    let Some(rules) = config.headers.as_ref().filter(|rules| rules.has_evals) else { return Ok(evaluated) };
    let Values { request, response, host, user } = &mut **evaluated.values.insert(Box::default());
    if rules.identity_token.is_some() && (!config.plugins.is_empty() || config.servers.is_some()) {
        *user = context.user.and_then(|user| uid(user.value()));
    }
    for (edits, values) in [(&rules.request, request), (&rules.response, response)] {
        for rule in &edits.add {
            if let Some(expression) = &rule.eval {
                let value = text(expression, context, &mut budget).and_then(|text| {
                    if rule.omits_empty {
                        HeaderValue::from_bytes(text.trim_ascii().as_bytes()).map_err(|error| error.to_string())
                    } else if is_value(&text) {
                        HeaderValue::from_str(&text).map_err(|error| error.to_string())
                    } else {
                        Err("gives something other than printable ASCII without spaces around it".into())
                    }
                });
                values.push(value.map_err(|cause| invalid(rule.name(), &cause))?);
            }
        }
    }
    if let Host::Text(text) = &rules.host
        && let Text::Eval(expression) = &**text
    {
        let value = self::text(expression, context, &mut budget).and_then(|text| {
            octelium_api::validate::host(&text)?;
            HeaderValue::from_str(&text).map_err(|error| error.to_string())
        });
        *host = Some(value.map_err(|cause| invalid("host", &cause))?);
    }
    Ok(evaluated)
}

fn uid(resource: &Value) -> Option<Arc<str>> {
    let Value::Map(resource) = resource else { return None };
    let Value::Map(metadata) = resource.get("metadata")? else { return None };
    if let Value::String(uid) = metadata.get("uid")? { Some(uid.clone()) } else { None }
}

/// The key that `stickyTo` makes. A request for which it fails or makes no text is balanced like any other.
pub fn sticky_key(expression: &Expression, context: &Context<'_>) -> Option<u64> {
    let text = text(expression, context, &mut Budget::default()).ok()?;
    (!text.is_empty()).then(|| share::key(&text))
}

/// Makes `config` the exchange's configuration after the decision, and evaluates its expressions. The exchange must have
/// kept its headers.
///
/// # Errors
/// Those of [`evaluate`].
pub fn switch_config(exchange: &mut Exchange, route: &Route, config: &Arc<EffectiveConfig>) -> Result<(), Rejection> {
    let request = &exchange.request;
    let mut evaluated = EvaluatedHeaders::default();
    if config.has_evals() || config.sticky_to().is_some() {
        // A body that can't be read again is missing, for which expressions fail.
        let reparsed = config.reads().body_map.then(|| body::reparse_map(request).ok().flatten()).flatten();
        let context = RequestContext::new(request, None).with_body_map(reparsed.as_ref());
        let (session, now) = (exchange.disclosed_session().map(AsRef::as_ref), Now::at(request.started));
        evaluated = evaluate(config, &octelium_actors::context_of(route, session, Some(&context), now.unix_nanos))?;
    }
    (exchange.outcome.config, exchange.outcome.headers) = (Some(config.clone()), evaluated);
    Ok(())
}

/// Whether a text obeys the rules for values that are written in a configuration.
fn is_value(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b' '..=b'~')) && text.trim_matches(' ') == text
}

fn invalid(name: &str, cause: &str) -> Rejection {
    Rejection::new(Code::HeaderInvalid, format!("the expression for the header `{name}`: {cause}"))
}

fn text(expression: &Expression, context: &Context<'_>, budget: &mut Budget) -> Result<Arc<str>, String> {
    match expression.evaluate(context, None, budget) {
        Ok(Value::String(text)) if text.len() > VALUE_BYTES_MAX => {
            Err(format!("makes {} bytes; at most {VALUE_BYTES_MAX}", text.len()))
        }
        Ok(Value::String(text)) => Ok(text),
        Ok(other) => Err(format!("makes {}, not a string", other.type_of().name())),
        Err(error) => Err(error.to_string()),
    }
}

/// Which of the caller's own headers the upstream gets.
pub fn kept_headers(rules: Option<&HeaderRules>, access: Access) -> KeptHeaders {
    let authorization = rules.map_or(Authorization::Default, |rules| rules.authorization);
    KeptHeaders {
        authorization: match authorization {
            Authorization::Default => access != Access::Session,
            Authorization::Pass => true,
            Authorization::Delete => false,
        },
        forwarded: rules.is_some_and(|rules| rules.forwarded == Forwarded::Transparent),
    }
}

/// Whether any configuration of the Service may pass on the caller's own `Forwarded` and `X-Forwarded-*` headers.
pub fn may_keep_forwarded(route: &Route) -> bool {
    may_have(route, |rules| rules.forwarded == Forwarded::Transparent)
}

/// Whether any configuration of the Service may have such rules.
pub(crate) fn may_have(route: &Route, is_it: impl Fn(&HeaderRules) -> bool) -> bool {
    // A generated configuration is known only after the rules were evaluated, and they must see all that the upstream
    // may get.
    if route.rules.iter().any(|rule| matches!(rule.choice, Choice::Generated(_))) {
        return true;
    }
    route.configs().filter_map(|config| config.headers.as_ref()).any(is_it)
}

/// Edits a request that was scrubbed.
pub fn request(rules: Option<&HeaderRules>, exchange: &Exchange, route: &Route, headers: &mut Headers) {
    let Some(rules) = rules else { return };
    match rules.forwarded {
        Forwarded::Drop | Forwarded::Transparent => {}
        Forwarded::Obfuscate => {
            let own = || PublicHost { host: preserved_host(exchange, route), port: exchange.request.port };
            let PublicHost { host, port } = PublicHost::forwarded(&exchange.request, Some(rules)).unwrap_or_else(own);
            forwarded::obfuscate(headers, host, port, exchange.request.peer.is_https, exchange.request.trace.span_id);
        }
        Forwarded::Set => {
            // Applications put it before their links, which a route hasn't asked for.
            let removed = || exchange.path_rules().map(|(_, removed)| removed).collect();
            let prefix: &String = &if route.is_transparent { String::new() } else { removed() };
            let PublicHost { host, port } = PublicHost::of(&exchange.request, Some(rules));
            let caller =
                Caller { ip: &exchange.request.peer.ip, is_https: exchange.request.peer.is_https, host, port, prefix };
            forwarded::set(headers, &caller);
        }
    }
    apply(&rules.request, &exchange.outcome.headers.values().request, exchange, None, headers);
}

/// Sets the `Host` that the upstream gets; there is none yet.
pub fn set_host(
    rules: Option<&HeaderRules>,
    exchange: &Exchange,
    route: &Route,
    upstream: &Upstream,
    headers: &mut Headers,
) {
    match rules.map(|rules| &rules.host) {
        None | Some(Host::Upstream) => headers.append_own(&header::HOST, &upstream.authority),
        Some(Host::Public) if let Some(host) = &exchange.request.egress => {
            headers.try_append(&header::HOST, host.as_bytes());
        }
        Some(Host::Public) => {
            let host = preserved_host(exchange, route);
            headers.append_with(&header::HOST, |value| forwarded::authority(value, host, exchange.request.port));
        }
        Some(Host::Text(text)) => {
            headers.append(&header::HOST, written_host(text, exchange).unwrap_or(&upstream.authority));
        }
    }
}

/// The Service's name for the upstream: the public one, unless the caller used one of its `hostnames`, a route or a tunnel.
///
/// A tunnel admits all names that no public DNS has, and policies don't see them. So only an IP address, `localhost` and
/// the Service's own names are passed on: with any other, a caller could select another virtual host of the upstream.
fn preserved_host<'a>(exchange: &'a Exchange, route: &'a Route) -> &'a str {
    let host = exchange.request.host.as_str();
    let is_routed = route.is_transparent || exchange.request.routed.is_some() && !exchange.request.is_handed_over();
    if is_routed && !host.is_empty() || route.hostnames.iter().any(|hostname| **hostname == *host) {
        return host;
    }
    let Some(tunnel) = &exchange.request.peer.tunnel else { return &route.fqdn };
    let name = route.reference.name.as_str();
    let short = name.strip_suffix(".default").unwrap_or(name);
    let domain = route.fqdn.strip_prefix(short).unwrap_or_default();
    let private_domain = tunnel.host.strip_prefix(short).unwrap_or_default();
    let is_own = |label: &str| {
        host.strip_prefix(label).is_some_and(|rest| ["", ".local", domain, private_domain].contains(&rest))
    };
    let is_passed = host == "localhost"
        || host.ends_with(".localhost")
        || host.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok()
        || is_own(short)
        || is_own(name);
    if is_passed { host } else { &route.fqdn }
}

fn written_host<'a>(text: &'a Text, exchange: &'a Exchange) -> Option<&'a HeaderValue> {
    match text {
        Text::Fixed(value) => Some(value),
        Text::Eval(_) => exchange.outcome.headers.values().host.as_ref(),
    }
}

/// The `Host` that the upstream gets; `None`: its own.
pub fn chosen_host(rules: &HeaderRules, exchange: &Exchange, route: &Route) -> Option<HeaderValue> {
    match &rules.host {
        Host::Upstream => None,
        Host::Public if let Some(host) = &exchange.request.egress => HeaderValue::from_str(host).ok(),
        Host::Public => HeaderValue::from_str(&exchange.request.authority_of(preserved_host(exchange, route))).ok(),
        Host::Text(text) => written_host(text, exchange).cloned(),
    }
}

/// Whether the upstream's early hints (103) are passed on. They carry `Link` and nothing else, and a configuration may
/// remove that.
pub fn allows_early_hints(rules: Option<&HeaderRules>) -> bool {
    rules.is_none_or(|rules| !rules.response.remove.contains(&header::LINK))
}

/// Edits a response of the upstream or of the gateway, if a configuration was chosen.
pub fn response(exchange: &Exchange, response: &mut Response) {
    let Some(config) = &exchange.outcome.config else { return };
    // First, so that a rule can add to its `Cache-Control`.
    if let Some(edits) = &config.response_edits {
        super::response_edits::set_expiry(edits, exchange, response);
    }
    if let Some(rules) = &config.headers {
        let Response { status, headers, .. } = response;
        apply(&rules.response, &exchange.outcome.headers.values().response, exchange, Some(*status), headers);
        if exchange.outcome.rejection.is_some() && headers.get_one("cache-control") != Some(b"no-store") {
            // The rules may allow to cache the upstream's responses, but a refusal by the gateway must not be cached.
            headers.remove("cache-control");
            headers.append_own(&header::CACHE_CONTROL, "no-store");
        }
    }
}

/// Applies edits; `values` are those of the expressions. If an expression failed they are missing, and the refusal goes
/// without these headers.
fn apply(
    edits: &HeaderEdits,
    values: &[HeaderValue],
    exchange: &Exchange,
    status: Option<StatusCode>,
    headers: &mut Headers,
) {
    let mut values = values.iter();
    for rule in &edits.add {
        let value = rule.eval.is_some().then(|| values.next());
        let is_listed = |status: StatusCode| rule.statuses.contains(&i32::from(status.as_u16()));
        if value == Some(None) || !rule.statuses.is_empty() && !status.is_some_and(is_listed) {
            continue;
        }
        if rule.keeps_if_empty && value.flatten().is_some_and(HeaderValue::is_empty) {
            continue;
        }
        let name = rule.name();
        if !rule.append {
            // Every spelling is removed: only the gateway's value may be left.
            headers.remove_all_spellings(name);
        }
        match value.flatten() {
            Some(value) if rule.omits_empty && value.is_empty() => {}
            Some(value) => headers.append(name, value),
            None if rule.is_request_id => {
                let (given, own) = (exchange.request.trace.given_request_id(), exchange.request.id.digits());
                headers.append_valid(name.as_bytes(), given.map_or(own.as_flattened(), str::as_bytes));
            }
            None => headers.append_line(rule.line(), name.len()),
        }
    }
    for name in &edits.remove {
        headers.remove_all_spellings(name);
    }
}
