//! `POST /v1/realtime/client_secrets`: a backend trades its key for [a token that a browser may hold](octelium_actors::sessions::voice).
//! No provider is asked.

use std::{ops::RangeInclusive, pin::Pin, rc::Rc, sync::Arc, time::Duration};

use http::{HeaderName, header};
use octelium_actors::sessions::voice::{RENEW_BEFORE_SECONDS, Secret, SecretRequest};
use octelium_consensus::spawn::spawn_local;
use octelium_http::Response;
use octelium_llm::{
    Endpoint, Recognized,
    json::{self, Json},
    voice::{ClientEvent, session_update},
};
use tokio::{task::JoinHandle, time::sleep};

use super::decide::lacks_transcription;
use crate::{
    Now, Proxy,
    decision::{approval, in_flight},
    exchange::Exchange,
    llm::{
        ModelContext, admit,
        files::{invalid, json_response},
        normalize,
        plan::Plan,
        stages::Admitted,
        unknown_model,
    },
    respond::Rejection,
};

/// In a browser, OpenAI's SDK refuses a key without it.
pub(super) const PREFIX: &str = "ek_";
/// The ID of the new task. A sandbox's relay withholds every response that has it.
const TASK: HeaderName = HeaderName::from_static("x-octelium-task");
/// The range and the default are OpenAI's.
const SECONDS: RangeInclusive<u64> = 10..=7200;
const SECONDS_DEFAULT: u64 = 600;
/// Every node keeps it in memory.
const SESSION_BYTES_MAX: usize = 16 << 10;
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(in crate::llm) async fn create(
    cx: ModelContext<'_>,
    exchange: &mut Exchange,
    admitted: Admitted,
) -> Result<Response, Rejection> {
    if exchange.session().is_none() || !cx.route.is_public {
        return Err(invalid("only a public Service that asks for a key has client secrets; connect without one"));
    }
    // A tool's result would carry it into a sandbox.
    if exchange.request.tool.is_some() {
        return Err(invalid("a tool can't create a client secret; call the Service itself"));
    }

    let body = Json::new(&admitted.body);
    check_members(body, &["session", "expires_after"])?;
    let life = life(body.get("expires_after"))?;
    let session = body.get("session").raw();
    // A browser isn't shown why its handshake fails, so the backend learns now if no target would serve it.
    let plan = Plan::new(cx, exchange, &admitted)?;
    let models = models(cx, exchange, &plan, session)?;
    approval::consume(exchange).await?;

    let session = String::from_utf8_lossy(session);
    let voice_session = format!(r#"{{"endUser":{},"session":{session}}}"#, json::string(cx.call.end_user()));
    let request = SecretRequest { service: cx.route.reference.name.clone(), models, voice_session, life };
    let mut creating = cx.proxy.built_in.create_client_secret(exchange, request);
    let Secret { task, token } = in_flight::or_revoked(exchange, Pin::new(&mut creating)).await??;

    let expires_at = task.tokens.first().map_or(0, |token| token.until_unix);
    let document = format!(r#"{{"value":"{PREFIX}{token}","expires_at":{expires_at},"session":{session}}}"#);
    let mut response = json_response(document.into_bytes());
    response.headers.append_own(&header::CACHE_CONTROL, "no-store");
    response.headers.append_own(&TASK, &task.reference.uid);
    exchange.outcome.started_task = Some(task);
    Ok(response)
}

/// To ignore a misspelled member would give a token more time than was meant.
fn check_members(object: Json<'_>, known: &[&str; 2]) -> Result<(), Rejection> {
    let is_known = |key: &[u8]| known.iter().any(|name| name.as_bytes() == key);
    if object.is_set() && !(object.is_object() && object.members().all(|member| is_known(&member.key))) {
        return Err(invalid(format!("expected an object with only `{}`", known.join("` and `"))));
    }
    Ok(())
}

fn life(expires_after: Json<'_>) -> Result<Duration, Rejection> {
    check_members(expires_after, &["anchor", "seconds"])?;
    let [anchor, seconds] = expires_after.pick(["anchor", "seconds"]);
    if anchor.is_set() && anchor.text().as_deref() != Some("created_at") {
        return Err(invalid("`expires_after.anchor` must be `created_at`"));
    }

    let seconds = if seconds.is_set() { seconds.count() } else { Some(SECONDS_DEFAULT) };
    let life = seconds.filter(|seconds| SECONDS.contains(seconds)).map(Duration::from_secs);
    life.ok_or_else(|| {
        invalid(format!("`expires_after.seconds` must be from {} to {}", SECONDS.start(), SECONDS.end()))
    })
}

/// Reads `session` as each conversation will, and returns the models that it names.
fn models(cx: ModelContext<'_>, exchange: &Exchange, plan: &Plan, session: &[u8]) -> Result<Vec<String>, Rejection> {
    if session.len() > SESSION_BYTES_MAX {
        return Err(invalid(format!(
            "`session` may have {SESSION_BYTES_MAX} bytes; send the rest in a `session.update`"
        )));
    }
    let route = Recognized { endpoint: Endpoint::Realtime, ..cx.recognized.clone() };
    let ClientEvent::Content(content) = ClientEvent::read(&route, &session_update(session)).map_err(admit::invalid)?
    else {
        return Err(invalid("`session` needs a `model`"));
    };

    let mut models = vec![content.prompt.model.to_string()];
    if let Some(asked) = &content.transcription {
        let name = normalize::qualified_name(exchange, asked).unwrap_or_else(|| asked.to_string());
        let configs = Vec::from_iter(plan.candidates.iter().map(|candidate| &*candidate.target.config.name));
        if !cx.route.resolve(&name).any(|model| configs.contains(&&*model.target.config.name)) {
            return Err(lacks_transcription(asked, configs.first().copied().unwrap_or_default()));
        }
        models.push(name);
    }

    // In a task's list, it would be a wildcard.
    if let Some(pattern) = models.iter().find(|name| name.contains('*')) {
        return Err(unknown_model(pattern));
    }
    Ok(models)
}

fn stored<'a>(exchange: &'a Exchange, member: &str) -> Option<Json<'a>> {
    Some(Json::new(exchange.session()?.voice_session()?.as_bytes()).get(member))
}

/// The JSON of `session`, if the caller has a client secret.
pub(in crate::llm) fn session_of(exchange: &Exchange) -> Option<&str> {
    str::from_utf8(stored(exchange, "session")?.raw()).ok()
}

/// The end user for whom the backend has asked for the caller's client secret.
pub(in crate::llm) fn end_user_of(exchange: &Exchange) -> Option<Arc<str>> {
    stored(exchange, "endUser")?.text().filter(|name| !name.is_empty()).map(Arc::from)
}

/// Renews the task of a client secret until it is dropped. Audio doesn't wait for that.
pub(in crate::llm) struct Lease(JoinHandle<()>);

impl Lease {
    /// `None` for other callers.
    pub fn keep(proxy: &Rc<Proxy>, outer: &Exchange) -> Option<Self> {
        let uid = outer.session().filter(|session| session.voice_session().is_some())?.uid;
        let proxy = proxy.clone();
        Some(Self(spawn_local(async move {
            while let Some(task) = proxy.views.sessions.get(uid).and_then(|entry| entry.tasks().last().cloned()) {
                if task.expires_unix - Now::read().unix <= RENEW_BEFORE_SECONDS {
                    proxy.built_in.renew_client_secret(task.id.to_string()).await;
                }
                sleep(CHECK_INTERVAL).await;
            }
        })))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.0.abort();
    }
}
