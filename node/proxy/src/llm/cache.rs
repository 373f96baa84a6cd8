//! The exact cache. It holds responses in the caller's format, before guards have read them.

use std::{rc::Rc, sync::Arc};

use aws_lc_rs::digest::{Context, Digest, SHA256};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use octelium_actors::router::models::Cache;
use octelium_http::{Body, BodyError, Headers, Response, Transform};
use octelium_llm::{
    Endpoint, Recognized, Usage,
    edit::{self, Change},
    json::Json,
};
use octelium_plugins::{
    buffer,
    cache::{Filling, Place, fields::CacheControl},
    rate_limit,
};
use octelium_translate::Way;
use prost::Message;
use serde_json::json;

use super::{
    Call, ModelContext, admit,
    attempts::receive::set_type,
    outgoing::OF_FORMAT,
    plan::Plan,
    stored::{Sealing, provenance},
};
use crate::{exchange::Exchange, inbound::body, plugins, share};

const X_CACHE: HeaderName = HeaderName::from_static("x-cache");
/// Two notes among an entry's headers: its [`shape`], and the usage of a Chat stream that doesn't show it.
const SHAPE: HeaderName = HeaderName::from_static("shape");
const USAGE: HeaderName = HeaderName::from_static("usage");
/// A request with more members at its top isn't cached.
const MEMBERS_MAX: usize = 256;

/// What the cache did for a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Hit,
    Miss,
    /// A miss whose response was kept.
    Stored,
    Bypass,
}

pub(super) enum Found {
    Hit(Response),
    Miss(Option<Keeper>),
}

/// Sets `X-Cache`, if the plugin asks for it.
pub(super) fn add_header(cache: &Cache, outcome: Outcome, headers: &mut Headers) {
    if cache.uses_x_cache {
        headers.insert(&X_CACHE, &HeaderValue::from_static(if outcome == Outcome::Hit { "HIT" } else { "MISS" }));
    }
}

/// Looks up a request whose plan has a cache.
pub(super) async fn look_up(cx: ModelContext<'_>, exchange: &Exchange, plan: &Plan, body: &Bytes) -> Found {
    let ModelContext { call, recognized, .. } = cx;
    let Some((cache, _)) = &plan.cache else { return Found::Miss(None) };
    let note = |outcome| call.report.borrow_mut().cache = Some((cache.clone(), outcome));
    let mut control = CacheControl::of(&exchange.request.headers);
    let asked = call.options().map(|options| &options.cache);
    if let Some(asked) = asked {
        control.no_cache |= asked.skips_lookup;
        control.max_age = control.max_age.into_iter().chain(asked.age_max.map(|age| age.as_secs())).min();
    }
    let Some(place) = place(cx, exchange, plan, body).await.filter(|_| !control.no_store) else {
        note(Outcome::Bypass);
        return Found::Miss(None);
    };
    let shape = shape(recognized, plan);
    if let Some((headers, body, age)) = place.get(&control)
        && let Some(mut response) = replay(exchange, recognized.endpoint, shape, headers, body).await
    {
        place.count(true);
        note(Outcome::Hit);
        response.headers.append(&header::AGE, &age.as_secs().into());
        call.report.borrow_mut().is_relayed = plan.prompt.is_stream;
        return Found::Hit(response);
    }
    place.count(false);
    note(Outcome::Miss);
    if asked.is_some_and(|asked| asked.skips_storing) {
        return Found::Miss(None);
    }
    let sharer = share::caller_at(cx.route, exchange.session().map(AsRef::as_ref), &exchange.request.peer.ip);
    let filling = place.fill(exchange.request.path(), &sharer, cache.bytes_max);
    Found::Miss(Some(Keeper { call: call.clone(), cache: cache.clone(), shape, headers: Headers::new(), filling }))
}

/// The form in which a caller wants the response.
fn shape(recognized: &Recognized, plan: &Plan) -> &'static str {
    let has_option = matches!(recognized.endpoint, Endpoint::ChatCompletions | Endpoint::Completions);
    match (plan.prompt.is_stream, has_option && !plan.prompt.asks_for_usage) {
        (false, _) => "whole",
        (true, false) => "stream",
        (true, true) => "stream without usage",
    }
}

/// `None` if the request isn't cached.
async fn place(cx: ModelContext<'_>, exchange: &Exchange, plan: &Plan, body: &Bytes) -> Option<Place> {
    let ModelContext { proxy, route, recognized, .. } = cx;
    let (request, endpoint, (cache, scope)) = (&exchange.request, recognized.endpoint, plan.cache.as_ref()?);
    // A node that is cut off may have missed a purge. With a Session, authentication has checked that.
    let is_cut_off = exchange.session().is_none() && proxy.view_age.is_too_old();
    let may_have_effect = endpoint.is_storage() || endpoint == Endpoint::Other;
    if !endpoint.is_metered() || endpoint.is_passed() || may_have_effect || plan.prompt.continues || is_cut_off {
        return None;
    }
    // An interaction must exist at its provider, and nothing converts Cohere's streams.
    if endpoint == Endpoint::Interactions || endpoint.is_of_cohere() && plan.prompt.is_stream {
        return None;
    }
    let digest = body::offload(request.owner(), body, move |body| digest(endpoint, body)).await.ok()??;
    if let Some(dialect) = &cx.call.dialect {
        dialect.cache_key.set(digest.as_ref().first_chunk().copied());
    }
    // Callers share a response only if the same targets could have written it.
    let mut targets: Vec<_> = plan.candidates.iter().map(|candidate| candidate.label()).collect();
    targets.sort_unstable();
    // A provider that can tell Users apart may know more of one than of another.
    let is_personal = plan.candidates.iter().any(|candidate| candidate.target.config.has_evals());
    let caller = exchange.session().filter(|_| is_personal).map(|session| plugins::caller(session));
    let is_exchanged =
        is_personal && plan.candidates.iter().any(|candidate| candidate.target.config.exchanges_tokens());
    let user = match exchange.session() {
        Some(session) if is_exchanged => octelium_actors::router::token_exchange::holder(session).to_string().into(),
        _ if is_personal => rate_limit::sharer(caller, &request.peer.ip),
        _ => "".into(),
    };
    let owner = exchange.session().filter(|_| may_be_owned(recognized, plan));
    let provenance = provenance::of(proxy, owner).await.ok()?.encode_to_vec();
    let owner = owner.map_or("", |session| &session.user.reference.uid);
    let edits = &exchange.outcome.effects.edits;
    let headers = edits.applied(&request.headers);
    let formats = OF_FORMAT.map(|name| headers.get_all(name).collect::<Vec<_>>().join(&b','));
    let flags = [u8::from(admit::wants_sse(recognized, request)), plan.unsupported as u8];
    let config = exchange.outcome.config.as_ref().map_or("", |config| &*config.name);
    let texts =
        [&*cache.name, scope.as_deref()?, &*user, owner, config, request.target.as_str(), edits.target().unwrap_or("")];
    let texts = texts.into_iter().map(str::as_bytes).chain([digest.as_ref(), &flags[..]]);
    let reasoning = super::amend::reasoning(request).map(|amount| format!("{amount:?}")).unwrap_or_default();
    let namespace = cx.call.options().and_then(|options| options.cache.namespace.as_deref()).unwrap_or_default();
    let texts = texts.chain([reasoning.as_bytes(), &provenance[..], namespace.as_bytes()]);
    let texts = texts.chain(formats.iter().map(Vec::as_slice)).chain(targets.iter().map(String::as_bytes));
    Some(Place::new(&proxy.views.cache, route.cache.as_ref()?, texts))
}

/// Whether the response may have owned IDs, which work for no other User, and have their maker's stamp.
fn may_be_owned(recognized: &Recognized, plan: &Plan) -> bool {
    let mut models = plan.candidates.iter().map(|candidate| candidate.provider.facts.parameters);
    Sealing::is_needed(recognized, &plan.prompt, false)
        && plan.candidates.iter().any(|candidate| candidate.way == Way::Same)
        || models.any(|model| model.needs_responses || model.needs_responses_for_tools && !plan.prompt.tools.is_empty())
}

/// Hashes the members that decide the answer, in any order. Below the top, order counts: a model reads it.
fn digest(endpoint: Endpoint, body: &[u8]) -> Option<Digest> {
    let mut members: Vec<_> = Json::new(body).members().take(MEMBERS_MAX + 1).collect();
    if members.len() > MEMBERS_MAX {
        return None;
    }
    members.retain(|member| match &*member.key {
        b"stream" | b"stream_options" | b"user" | b"safety_identifier" => false,
        // Its responses repeat it.
        b"metadata" => endpoint == Endpoint::Responses,
        _ => true,
    });
    members.sort_unstable_by(|one, other| one.key.cmp(&other.key));
    let mut context = Context::new(&SHA256);
    for text in members.iter().flat_map(|member| [&*member.key, member.value.raw()]) {
        context.update(&text.len().to_le_bytes());
        context.update(text);
    }
    Some(context.finish())
}

/// An entry in the caller's shape; `None` if something of it would be lost in that.
async fn replay(
    exchange: &Exchange,
    endpoint: Endpoint,
    shape: &'static str,
    mut headers: Headers,
    mut body: Bytes,
) -> Option<Response> {
    let stored = headers.get(&SHAPE)?;
    if stored != shape.as_bytes() {
        let is_whole = stored == b"whole";
        let usage = headers.get(&USAGE).map(|usage| String::from_utf8_lossy(usage).into_owned());
        let convert = move |body: &[u8]| {
            let mut whole = if is_whole { body.to_vec() } else { octelium_translate::to_whole(endpoint, body).ok()? };
            if let Some(usage) = usage {
                whole = edit::apply(Json::new(&whole), &vec![("usage", Change::Set(usage))]);
            }
            match shape {
                "whole" => Some(whole),
                _ => octelium_translate::to_stream(endpoint, &whole, shape == "stream").ok(),
            }
        };
        let converted = body::offload(exchange.request.owner(), &body, convert).await.ok()??;
        body = buffer::counted(converted.into(), body::reserve(&exchange.request)).ok()?;
        set_type(&mut headers, if shape == "whole" { "application/json" } else { "text/event-stream" });
    }
    headers.remove(&SHAPE);
    headers.remove(&USAGE);
    Some(Response { headers, body: Body::full(body), ..Response::new(StatusCode::OK) })
}

/// Stores a response while it goes to the caller.
pub(super) struct Keeper {
    call: Rc<Call>,
    cache: Arc<Cache>,
    shape: &'static str,
    headers: Headers,
    /// `None` once it is stored or given up.
    filling: Option<Filling>,
}

impl Keeper {
    pub fn watch(mut self, mut response: Response) -> Response {
        if response.status != StatusCode::OK {
            return response;
        }
        self.headers.copy(header::CONTENT_TYPE, &response.headers);
        match response.body.as_whole() {
            Some(whole) => self.add(&whole),
            None => response.body = std::mem::take(&mut response.body).transform(self),
        }
        response
    }

    /// The meter is settled before the last piece goes on. SDKs close at the end mark, so the body's end may never be read.
    fn add(&mut self, piece: &[u8]) {
        self.filling.take_if(|filling| !filling.push(piece));
        let meter = self.call.meter.borrow();
        let Some(filling) = self.filling.take_if(|_| meter.is_complete) else { return };
        let (Some(last), Some(account)) = (meter.attempts.last(), &meter.account) else { return };
        let is_reusable = match meter.reading().finish_reason().map(|reason| reason.name()) {
            None | Some("STOP" | "TOOL_CALL") => true,
            // A budget may have cut it short.
            Some("LENGTH") => last.candidate.output_max == account.prompt.output_max,
            Some(_) => false,
        };
        if !is_reusable || meter.stream.is_some() == (self.shape == "whole") {
            return;
        }
        let mut headers = std::mem::take(&mut self.headers);
        super::add_origin(&self.call, &mut headers);
        headers.append(&SHAPE, &HeaderValue::from_static(self.shape));
        if let Some(usage) = meter.reading().usage.filter(|_| self.shape == "stream without usage") {
            headers.try_append(&USAGE, chat_usage(&usage).as_bytes());
        }
        let asked = self.call.options().and_then(|options| options.cache.ttl);
        filling.keep(headers, asked.map_or(self.cache.ttl, |ttl| ttl.min(self.cache.ttl)));
        self.call.report.borrow_mut().cache = Some((self.cache.clone(), Outcome::Stored));
    }
}

fn chat_usage(usage: &Usage) -> String {
    let usage = json!({
        "prompt_tokens": usage.input, "completion_tokens": usage.output, "total_tokens": usage.input + usage.output,
        "prompt_tokens_details": { "cached_tokens": usage.cache_read, "cache_write_tokens": usage.cache_write },
        "completion_tokens_details": { "reasoning_tokens": usage.reasoning },
    });
    usage.to_string()
}

impl Transform for Keeper {
    fn piece(&mut self, piece: Bytes, _is_last: bool) -> Result<Bytes, BodyError> {
        self.add(&piece);
        Ok(piece)
    }

    fn end(&mut self, _trailers: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
        self.add(&[]);
        Ok(Bytes::new())
    }
}
