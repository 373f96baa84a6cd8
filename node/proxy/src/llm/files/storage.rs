//! Requests that have a provider keep something for a fee: a new cache or container, and a cache's new lifetime. They are calls of a
//! model, with its rules, guards and budgets, at the price of their [`Storage`].

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use http::header;
use octelium_actors::{
    router::{Route, models::Target},
    stored::{Record, RecordKind},
};
use octelium_consensus::State;
use octelium_http::{Body, Response};
use octelium_llm::{
    Endpoint, Prompt, Protocol, Recognized,
    json::{self, Json, resembled},
    price::Storage,
};
use octelium_policy::Reads;
use octelium_translate::Refused;
use prost::Message;

use super::{
    Files, invalid,
    object::Object,
    provider::{OBJECT_BYTES_MAX, malformed},
};
use crate::{
    Now, Proxy,
    exchange::Exchange,
    llm::{
        self, ModelContext,
        stages::Admitted,
        stored::{self, Owner, gemini, not_found, provenance},
    },
    respond::{Code, Rejection},
};

/// How long Gemini keeps a cache unless it is told.
const USUAL_SECONDS: i64 = 3600;
const LIFETIME_SECONDS_MAX: i64 = 30 * 86_400;
/// Gemini's context window.
const UNKNOWN_TOKENS: u64 = 1 << 20;
/// How long a container is listed.
const CONTAINER_SECONDS: i64 = 7 * 86_400;
const NAME_BYTES_MAX: usize = 256;

/// The notes of a cache's record, which ends when the time that is paid for does. This is a stored form.
#[derive(Clone, PartialEq, Message)]
struct CacheNotes {
    #[prost(uint64, tag = "1")]
    tokens: u64,
    /// As `<config>/<model>`.
    #[prost(string, tag = "2")]
    target: String,
}

/// What one request asks to have kept.
struct Order {
    storage: Storage,
    until_unix: i64,
    /// The cache whose lifetime it changes.
    cache: Option<Record>,
}

impl Order {
    async fn read(
        proxy: &Proxy,
        exchange: &Exchange,
        route: &Route,
        recognized: &Recognized,
        body: Json<'_>,
    ) -> Result<Self, Rejection> {
        let now = Now::read().unix;
        if recognized.endpoint == Endpoint::NewContainer {
            let storage = Storage::Container { gigabytes: gigabytes(body)? };
            return Ok(Self { storage, until_unix: now + CONTAINER_SECONDS, cache: None });
        }
        let seconds = lifetime(body, now)?;
        if recognized.endpoint == Endpoint::NewCache {
            let seconds = seconds.unwrap_or(USUAL_SECONDS);
            let storage = Storage::Cache { seconds: seconds.unsigned_abs() };
            return Ok(Self { storage, until_unix: now + seconds, cache: None });
        }

        let seconds = seconds.filter(|_| body.members().count() == 1);
        let until_unix = now + seconds.ok_or_else(|| invalid("send only a `ttl` or an `expireTime`"))?;
        let cache = find_cache(proxy, exchange, route, &recognized.segment).await?;
        let CacheNotes { tokens, target } = CacheNotes::decode(&*cache.notes).unwrap_or_default();
        let unpaid_seconds = u64::try_from(until_unix - cache.expires_unix.max(now)).unwrap_or(0);
        let storage = Storage::Extension { token_seconds: tokens.saturating_mul(unpaid_seconds), target };
        Ok(Self { storage, until_unix, cache: Some(cache) })
    }
}

/// The one member that has any of these names, as its name's place and its text. Its price must not depend on who reads the body.
fn only_member(body: Json<'_>, names: &[&'static str]) -> Result<Option<(usize, String)>, Rejection> {
    let is_meant = |key: &[u8]| resembled(key, names.iter().copied()).is_some();
    let mut found = body.members().filter(|member| is_meant(&member.key) && member.value.is_set());
    let Some(member) = found.next() else { return Ok(None) };
    let place = names.iter().position(|name| name.as_bytes() == &*member.key);
    match (place, member.value.text(), found.next()) {
        (Some(place), Some(text), None) => Ok(Some((place, text.into_owned()))),
        _ => Err(invalid(format!("give `{}` once, as a string", names.join("` or `")))),
    }
}

fn lifetime(body: Json<'_>, now: i64) -> Result<Option<i64>, Rejection> {
    let seconds = match only_member(body, &["ttl", "expireTime", "expire_time"])? {
        None => return Ok(None),
        Some((0, ttl)) => ttl.strip_suffix('s').and_then(|it| it.parse().ok()).map(|it: f64| it.ceil() as i64),
        Some((_, time)) => chrono::DateTime::parse_from_rfc3339(&time).ok().map(|time| time.timestamp() - now),
    };
    match seconds {
        Some(1..=LIFETIME_SECONDS_MAX) => Ok(seconds),
        _ => Err(invalid("a cache must end within 30 days: give a `ttl` like `3600s`, or an `expireTime` by RFC 3339")),
    }
}

fn gigabytes(body: Json<'_>) -> Result<u64, Rejection> {
    let Some((_, limit)) = only_member(body, &["memory_limit"])? else { return Ok(1) };
    let gigabytes = limit.strip_suffix('g').and_then(|it| it.parse().ok()).filter(|it| (1..=1024).contains(it));
    gigabytes.ok_or_else(|| invalid("`memory_limit` must be a size like `4g`"))
}

async fn find_cache(proxy: &Proxy, exchange: &Exchange, route: &Route, id: &str) -> Result<Record, Rejection> {
    let owner = Owner::of(proxy, exchange, route).await?;
    let opened = owner.and_then(|owner| owner.open(&gemini::decode(id)?)).ok_or_else(|| not_found(id))?;
    let user = exchange.session().map_or("", |session| &session.user.reference.uid);
    let lineage = provenance::lineage(proxy, exchange.session());
    let is_own = |it: &Record| it.origin.is_at(route) && it.provenance.lineage.starts_with(&lineage);
    proxy.records.get(RecordKind::Cache, user, &opened.raw).await?.filter(is_own).ok_or_else(|| not_found(id))
}

fn has_containers(target: &Target) -> bool {
    target.api.protocol == Protocol::OpenAi && !target.is_vertex && !target.is_chat_only
}

/// A container names no model, so it counts as a call of the one in the query, or else of the first that its caller may use.
fn model_of_container(exchange: &Exchange, route: &Route) -> Result<Arc<str>, Rejection> {
    let mut parameters = url::form_urlencoded::parse(exchange.request.query().unwrap_or_default().as_bytes());
    if let Some((_, name)) = parameters.find(|(name, value)| name == "model" && !value.is_empty()) {
        let is_name = name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control);
        return is_name.then(|| name.into()).ok_or_else(|| invalid("`model` must be a name of 1 to 256 bytes"));
    }
    for models in route.models() {
        let Some(home) = stored::new_home(exchange, route, models, has_containers)? else { continue };
        if let Some(entry) = models.routes.iter().find(|it| it.targets.iter().any(|own| Arc::ptr_eq(own, home))) {
            return Ok(entry.prefix().map_or_else(|| entry.name.to_string(), |it| format!("{it}container")).into());
        }
    }
    Err(invalid("no model that you may use is at a provider with containers"))
}

/// Gives a prompt its model and its storage, so that rules see both.
pub(in crate::llm) async fn complete(
    proxy: &Proxy,
    exchange: &Exchange,
    recognized: &Recognized,
    body: &Bytes,
    prompt: &mut Prompt,
) -> Result<(), Rejection> {
    let Some(route) = &exchange.request.route else { return Ok(()) };
    let order = Order::read(proxy, exchange, route, recognized, Json::new(body)).await?;
    if let Some(cache) = order.cache {
        prompt.model = cache.purpose.into();
    } else if recognized.endpoint == Endpoint::NewContainer {
        prompt.model = model_of_container(exchange, route)?;
    }
    prompt.storage = Some(Box::new(order.storage));
    Ok(())
}

/// Refuses a target of the caller's protocol that can't keep this.
pub(in crate::llm) fn check(storage: &Storage, target: &Target, model: &str) -> Result<(), Refused> {
    let message = match storage {
        _ if target.config.is_from_caller => "nothing is stored in callers' own accounts; use another model",
        Storage::Container { .. } if !has_containers(target) => "this model has no containers; use another model",
        Storage::Cache { .. } if target.is_vertex => "caches aren't served at Vertex AI; send the content itself",
        Storage::Extension { target: home, .. } if *home != format!("{}/{model}", target.config.name) => {
            "this cache's model is now served elsewhere; create a new cache"
        }
        _ => return Ok(()),
    };
    Err(Refused { param: "model".into(), message: message.into() })
}

/// Sends a request that has passed all stages, and records what the provider keeps.
pub(in crate::llm) async fn answer(
    cx: ModelContext<'_>,
    exchange: &mut Exchange,
    mut admitted: Admitted,
    reads: Reads,
) -> Result<Response, Rejection> {
    // Again, since plugins may have changed the body.
    let order = Order::read(cx.proxy, exchange, cx.route, cx.recognized, Json::new(&admitted.body)).await?;
    let files = Files::new(cx, exchange).await?;
    let path = match &order.cache {
        Some(cache) => exchange.request.escaped_path().replace(&*cx.recognized.segment, &cache.id),
        None => {
            cx.proxy.records.check_room(files.user()).await?;
            exchange.request.escaped_path().to_owned()
        }
    };
    let edits = &mut exchange.outcome.effects.edits;
    edits.set_target(path).map_err(|error| Rejection::new(Code::EditRefused, error.to_string()))?;

    let prompt = Rc::make_mut(&mut admitted.prompt);
    prompt.storage = Some(Box::new(order.storage.clone()));
    if let Some(decided) = cx.call.prompt.get().filter(|_| prompt.model.is_empty()) {
        prompt.model = decided.model.clone();
    }
    // Otherwise a large file that is kept for weeks would pass any budget.
    let is_long = matches!(order.storage, Storage::Cache { seconds } if seconds > USUAL_SECONDS.unsigned_abs());
    if is_long && prompt.unsized_input.is_some() {
        prompt.estimate = prompt.estimate.max(UNKNOWN_TOKENS);
    }
    let model = prompt.model.clone();

    let mut response = Box::pin(llm::answer(cx, exchange, admitted, reads)).await?;
    if response.status.is_success() {
        let body = std::mem::take(&mut response.body).collect(OBJECT_BYTES_MAX).await;
        let body = body.map_err(|error| malformed(&error.to_string()))?;
        json::check(&body).map_err(|error| malformed(&format!("the response has {error}")))?;
        let object = files.record_order(order, &model, &body).await?;
        response.headers.remove(header::CONTENT_LENGTH);
        response.body = Body::full(files.show(&object, &body).await);
    }
    Ok(response)
}

impl Files {
    async fn record_order(&self, order: Order, model: &str, json: &[u8]) -> Result<Object, Rejection> {
        let (target, notes) = {
            let meter = self.call.meter.borrow();
            let candidate = &meter.attempts.last().ok_or_else(|| malformed("no provider has answered"))?.candidate;
            let tokens = meter.reading().usage.unwrap_or(meter.usage).input;
            (candidate.target.clone(), CacheNotes { tokens, target: candidate.label() })
        };
        if let Some(record) = order.cache {
            self.extend_record(&record.id, order.until_unix).await?;
            let stamp = provenance::stamp(&record.provenance);
            return Ok(Object { kind: RecordKind::Cache, target, record, stamp });
        }

        let kind = if self.is_gemini() { RecordKind::Cache } else { RecordKind::Container };
        let mut object = self.new_object(kind, &target, json, order.until_unix - Now::read().unix).await?;
        if kind == RecordKind::Cache {
            object.record.purpose = model.to_owned();
            object.record.notes = notes.encode_to_vec();
        } else {
            let name = Json::new(json).get("name").text().filter(|name| name.len() <= NAME_BYTES_MAX);
            object.record.purpose = name.unwrap_or_default().into_owned();
        }
        self.keep_object(&object).await?;
        Ok(object)
    }

    async fn extend_record(&self, id: &str, expires_unix: i64) -> Result<(), Rejection> {
        let records = &self.proxy.records;
        let plan = |state: &State| {
            let old = records.open::<Record>(state, &RecordKind::Cache.key(self.user(), id));
            let old = old.filter(|old| old.expires_unix < expires_unix);
            Vec::from_iter(old.map(|old| records.write(state, RecordKind::Cache, &Record { expires_unix, ..old })))
        };
        records.change(plan).await?;
        Ok(())
    }
}
