//! Token exchange (RFC 8693): trades a token for that of a task. A client needn't authenticate, since a task has no right that
//! the holder of `subject_token` lacks.

use http::StatusCode;
use octelium_actors::sessions::gate;
use octelium_api::{Object, control::CreateTaskRequest, duration, meta::ObjectReference, name};
use serde_json::{Value, json};
use tonic::Code;
use url::{Url, form_urlencoded};

use super::{Call, ErrorResponse, Request, decoded, error_response, invalid_request, known_client};
use crate::{
    Inner,
    change::rejection::Rejection,
    identity::{
        auth::{PrivateCause, access_token},
        caller_view::route,
        login::{CallingToken, Logins},
        tasks::{self, Parent, Started},
    },
    reports::access_log::StartedTask,
};

pub const GRANT: &str = "urn:ietf:params:oauth:grant-type:token-exchange";
const ACCESS_TOKEN: &str = "urn:ietf:params:oauth:token-type:access_token";
const TOKEN_TYPES: [&str; 3] =
    [ACCESS_TOKEN, "urn:ietf:params:oauth:token-type:jwt", "urn:ietf:params:oauth:token-type:id_token"];
/// Beside those of every grant, and the [`TARGETS`].
const PARAMETERS: [&str; 10] = [
    "subject_token",
    "subject_token_type",
    "actor_token",
    "actor_token_type",
    "requested_token_type",
    "name",
    "budget",
    "ceiling",
    "expires_in",
    "options",
];
/// These may be repeated (§2.1).
const TARGETS: [&str; 2] = ["audience", "resource"];

pub fn is_asked_for(call: &Call<'_>) -> bool {
    call.form.get("grant_type").is_some_and(|grant| grant == GRANT)
}

/// Answers a request with the [`GRANT`]. `record` takes the task for the access record.
pub async fn token(
    logins: &Logins,
    request: &Request<'_>,
    mut call: Call<'_>,
    record: &mut Option<StartedTask>,
) -> Result<Value, ErrorResponse> {
    let inner = &*logins.0;
    call.form.extend(Call::read_only(request, &PARAMETERS)?.form);
    unpack_options(&mut call)?;
    let (mut wanted, targets) = (wanted(&call)?, targets(inner, request)?);
    let is_by_target = !targets.is_empty();
    if is_by_target {
        if !wanted.services.is_empty() && !targets.iter().all(|target| wanted.services.contains(target)) {
            return Err(coded("invalid_target", "`scope` names other Services than `audience` and `resource`"));
        }
        wanted.services = targets;
    }
    let parent = holder(logins, &call, "subject_token", &wanted.services).await?;
    let agent = agent(logins, &mut call).await?;
    if !tasks::may_start(inner, &parent.session, call.from) {
        return Err(invalid_request("a policy does not allow the subject to call CreateTask"));
    }
    let started = tasks::start(inner, &parent, agent.as_ref(), &wanted).await;
    let Started { entry, task, access_token } = started.map_err(|rejection| refusal(&rejection, is_by_target))?;
    let mut document = json!({
        "access_token": access_token,
        "issued_token_type": ACCESS_TOKEN,
        "token_type": "Bearer",
        "expires_in": task.expires_at.unwrap_or_default().seconds - task.started_at.unwrap_or_default().seconds,
        "task_id": task.id,
    });
    let scope = super::introspect::scope_of(&entry);
    if !scope.is_empty() {
        document["scope"] = json!(scope);
    }
    *record = Some(StartedTask(entry));
    Ok(document)
}

fn coded(code: &'static str, text: &str) -> ErrorResponse {
    ErrorResponse { code, ..invalid_request(text) }
}

fn unavailable(text: &str) -> ErrorResponse {
    ErrorResponse { status: StatusCode::SERVICE_UNAVAILABLE, ..coded("temporarily_unavailable", text) }
}

/// `is_by_target`: whether the Services came from the [`TARGETS`], and not from `scope`.
fn refusal(rejection: &Rejection, is_by_target: bool) -> ErrorResponse {
    let text = rejection.to_string();
    match (rejection.code(), rejection.violations.first().map_or("", |violation| &violation.path)) {
        // The text would tell the name of the Service behind any URL.
        (_, "services") if is_by_target => coded(
            "invalid_target",
            "`audience` and `resource` must be names or URLs of public Services that the subject may use",
        ),
        (_, "services" | "models" | "tools") => coded("invalid_scope", &text),
        (Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated, _) => invalid_request(&text),
        (Code::ResourceExhausted, _) => ErrorResponse { status: StatusCode::TOO_MANY_REQUESTS, ..unavailable(&text) },
        _ => unavailable(&text),
    }
}

/// Google's libraries send extensions only as a percent-encoded JSON object. To ignore it would drop a budget.
fn unpack_options(call: &mut Call<'_>) -> Result<(), ErrorResponse> {
    let Some(text) = call.form.remove("options") else { return Ok(()) };
    let options = serde_json::from_str::<Value>(&text).ok().or_else(|| serde_json::from_str(&decoded(&text)?).ok());
    let options = options.filter(Value::is_object).ok_or_else(|| invalid_request("`options` must be a JSON object"))?;
    for name in ["name", "budget", "ceiling", "expires_in"] {
        let Some(value) = options.get(name) else { continue };
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        if call.form.insert(name.to_owned(), text).is_some() {
            return Err(invalid_request("a parameter is given twice"));
        }
    }
    Ok(())
}

/// What the form asks for, without its [`TARGETS`].
fn wanted(call: &Call<'_>) -> Result<CreateTaskRequest, ErrorResponse> {
    let field = |name: &str| call.form.get(name).map_or("", String::as_str);
    if !["", ACCESS_TOKEN].contains(&field("requested_token_type")) {
        return Err(invalid_request(&format!("`requested_token_type` must be {ACCESS_TOKEN}")));
    }
    let seconds = |text: &str| text.parse::<u32>().ok().or_else(|| duration::parse(text)?.as_secs().try_into().ok());
    let mut wanted = CreateTaskRequest {
        name: field("name").to_owned(),
        budget: field("budget").to_owned(),
        is_ceiling: match &*field("ceiling").to_ascii_lowercase() {
            "" | "false" => false,
            "true" => true,
            _ => return Err(invalid_request("`ceiling` must be `true` or `false`")),
        },
        duration_seconds: match field("expires_in") {
            "" => 0,
            text => seconds(text)
                .filter(|seconds| *seconds > 0)
                .ok_or_else(|| invalid_request("`expires_in` must be seconds above 0, or a duration like `2h`"))?,
        },
        ..CreateTaskRequest::default()
    };
    for scope in field("scope").split_ascii_whitespace() {
        match scope.split_once(':') {
            Some(("service", "*")) => {}
            Some(("service", service)) => wanted.services.push(name::canonical_service(service)),
            Some(("model", model)) => wanted.models.push(model.to_owned()),
            Some(("tool", tool)) => wanted.tools.push(tool.to_owned()),
            _ => {
                return Err(coded("invalid_scope", "a task's scopes are `service:NAME`, `model:NAME` and `tool:NAME`"));
            }
        }
    }
    Ok(wanted)
}

/// The Services that `audience` and `resource` name. A URL of none is left as it is, so that only a valid subject learns that.
fn targets(inner: &Inner, request: &Request<'_>) -> Result<Vec<String>, ErrorResponse> {
    // To ignore them there would give a wider token than was asked for.
    if form_urlencoded::parse(request.query.unwrap_or_default().as_bytes()).any(|(name, _)| TARGETS.contains(&&*name)) {
        return Err(invalid_request("parameters belong into the body, never into the address"));
    }
    let routes = inner.store.views.routes.load();
    let at = |url: &str| Some(routes.route(Url::parse(url).ok()?.host_str()?)?.reference.name.clone());
    let given =
        form_urlencoded::parse(request.body).filter(|(name, value)| TARGETS.contains(&&**name) && !value.is_empty());
    Ok(given.map(|(_, value)| at(&value).unwrap_or_else(|| name::canonical_service(&value))).collect())
}

/// The User that acts: that of `actor_token`, or else of the client's secret.
async fn agent(logins: &Logins, call: &mut Call<'_>) -> Result<Option<ObjectReference>, ErrorResponse> {
    let is_confidential = call.has_secret()? || call.form.contains_key("client_assertion");
    let shown = if is_confidential { call.client()? } else { None };
    let client = shown.map(|shown| known_client(&logins.0, &shown)).transpose()?;
    if !call.form.contains_key("actor_token") && !call.form.contains_key("actor_token_type") {
        return Ok(client.map(|client| Object::from(client.user).reference()));
    }
    let Parent { session, .. } = holder(logins, call, "actor_token", &[]).await?;
    // Their holders aren't the User, whom rules and upstreams would take for the agent.
    if session.task.is_some() || session.status().is_some_and(|status| status.oauth_client.is_some()) {
        return Err(invalid_request("`actor_token` must be the agent's own, and not one that was delegated to it"));
    }
    Ok(Some((*session.user.reference).clone()))
}

/// The Session of the token in this parameter. A JWT is verified as `services` would do it.
async fn holder(
    logins: &Logins,
    call: &Call<'_>,
    parameter: &str,
    services: &[String],
) -> Result<Parent, ErrorResponse> {
    let (inner, now_unix) = (&*logins.0, logins.0.store.now().unix());
    let text = call.form.get(parameter).ok_or_else(|| invalid_request(&format!("`{parameter}` is missing")))?.trim();
    if !call.form.get(&format!("{parameter}_type")).is_some_and(|given| TOKEN_TYPES.contains(&given.as_str())) {
        return Err(invalid_request(&format!("`{parameter}_type` must be one of {}", TOKEN_TYPES.join(", "))));
    }
    let invalid = |cause: String| {
        inner.throttle.failed(call.from, now_unix);
        let cause = Some(PrivateCause(format!("{parameter}: {cause}")));
        ErrorResponse {
            cause,
            ..invalid_request(&format!("`{parameter}` isn't valid; the node's access log says why"))
        }
    };
    let no_leader = |rejection: Rejection| unavailable(&rejection.to_string());
    let verified = access_token::verify(inner, text, now_unix);
    let found = if text.contains('.') && verified.is_err() {
        if !inner.throttle.slow_down(call.from, now_unix).await {
            return Err(error_response(StatusCode::TOO_MANY_REQUESTS, "temporarily_unavailable"));
        }
        inner.store.catch_up_views().await.map_err(no_leader)?;
        match logins.bearer(&providers(inner, services), text).await {
            Ok(session) => session.tokens.first().copied().map(|token| Parent { session, token: token.id }),
            Err(refused) if refused.is_passing() => return Err(unavailable("the issuer's keys can't be fetched now")),
            Err(refused) => return Err(invalid(refused.refusal.to_string())),
        }
    } else {
        let token = verified.map_err(|error| invalid(error.to_string()))?;
        inner.store.catch_up_views().await.map_err(no_leader)?;
        Parent::of(inner, CallingToken { session: token.subject, id: token.id })
    };
    let found = found.ok_or_else(|| invalid("it is revoked, or its Session has ended".to_owned()))?;
    match gate::closed_for_session(&found.session) {
        Some(gate) => Err(invalid(gate.name().to_owned())),
        None => Ok(found),
    }
}

/// The names of all issuers of JWTs. Several may accept one token, so those of the first Service come first.
fn providers(inner: &Inner, services: &[String]) -> Vec<String> {
    let routes = inner.store.views.routes.load();
    let block = services.first().and_then(|service| route(&routes, service)?.authentication.as_deref());
    let listed = block.map_or(&[][..], |block| &block.bearer_providers[..]);
    let issuers = inner.store.views.sessions.issuers();
    let others = issuers.all().map(|issuer| issuer.name().to_owned()).filter(|name| !listed.contains(name));
    listed.iter().cloned().chain(others).collect()
}
