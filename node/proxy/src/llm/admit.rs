//! Recognizes a request to a model, finds its token and reads its body.

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use http::{HeaderName, Method};
use octelium_actors::router::{
    Routes,
    models::{LlmService, Models},
};
use octelium_http::Body;
use octelium_llm::{Alias, Endpoint, Invalid, Prompt, Protocol, Recognized, end_user, form};
use octelium_plugins::buffer;
use octelium_translate::agent_messages;
use percent_encoding::percent_decode_str;

use super::{
    Call, ModelContext, conversations,
    dialect::{Dialect, arrival},
    files,
    normalize::{self, Lister},
    passed,
    stored::resumed,
    voice,
};
use crate::{
    Proxy,
    exchange::{Exchange, Request, Target},
    identity::authenticate::TokenVerifier,
    inbound::{body, readings},
    protocol,
    respond::{Code, Rejection},
    upstream::forward,
};

/// Where SDKs put their key, beside `Authorization`.
const KEY_HEADERS: [&str; 3] = ["x-api-key", "x-goog-api-key", "api-key"];
pub(super) const ANTHROPIC_VERSION: HeaderName = HeaderName::from_static("anthropic-version");
pub(super) const OUR_HEADER: HeaderName = HeaderName::from_static("x-octelium-auth");

/// Notes the request's route, if it is for the Service's models.
pub(crate) fn recognize(request: &mut Request, service: &LlmService) {
    if super::ollama::recognize(request, service) {
        return;
    }
    let has = |name| request.headers.contains_key(name);
    let hint = service.protocol.unwrap_or_else(|| match () {
        () if has("anthropic-version") => Protocol::Anthropic,
        () if has("x-goog-api-key") || has("x-goog-api-client") => Protocol::Gemini,
        () => Protocol::OpenAi,
    });
    let find = |request: &Request| {
        served(service, request.method.as_str(), request.escaped_path(), hint)
            .or_else(|| passed::recognize(request, service, hint))
    };
    let mut route = find(request);
    let mut dialect = service.has_dialect.then(Box::<Dialect>::default);
    // Beside an API, such a path is the API's.
    if let Some(dialect) = dialect.as_mut().filter(|_| route.is_none() && service.is_exclusive) {
        route = dialect.recognize(request).or_else(|| find(request));
    }
    let may_be_alias = route.is_none() && service.is_exclusive;
    let alias = may_be_alias.then(|| Alias::of(request.method.as_str(), request.escaped_path())).flatten();
    if let Some(alias) = &alias {
        request.target = alias.target(request.query()).into();
        route = request.canonicalize().ok().and_then(|()| find(request));
    }
    if let Some(target) = route.as_ref().and_then(|route| normalize::qualified_target(request, route)) {
        request.target = target.into();
        route = request.canonicalize().ok().and_then(|()| find(request));
    }
    let path = request.escaped_path();
    if route.is_none() && !service.is_exclusive && !resembles_route(service, &request.method, &request.target) {
        return;
    }
    let protocol = route.as_ref().map_or_else(|| Protocol::of_path(path, hint), |route| route.protocol);
    let route = route.filter(|route| service.protocol.is_none_or(|only| only == route.protocol));
    let is_upload = route.as_ref().is_some_and(|route| route.endpoint == Endpoint::GeminiUpload);
    let upload_token = is_upload.then(|| files::UploadToken::take(request));
    let mut call = Call::new(protocol, route);
    call.alias = alias;
    call.dialect = dialect;
    call.upload_token = upload_token;
    request.protocol = protocol::Protocol::Llm(Rc::new(call));
    // No SDK half-closes, and a provider goes on charging until the gateway closes.
    request.interims.end_at_half_close();
}

/// The route of a standard path, if the Service has it.
fn served(service: &LlmService, method: &str, path: &str, hint: Protocol) -> Option<Recognized> {
    // An API beside the models may have these itself, as TensorFlow Serving has `/v1/models/NAME:predict`.
    let is_of_api =
        !service.is_exclusive && method == "POST" && (path.ends_with(":predict") || path.ends_with("/count-tokens"));
    let is_ours = |route: &Recognized| match route.endpoint {
        // `protocol: OPENAI` asks for OpenAI's routes only.
        endpoint if endpoint.is_of_cohere() => service.is_exclusive && service.protocol.is_none(),
        _ if service.is_exclusive => true,
        _ if route.is_of_interactions() => false,
        Endpoint::StoredResponse if conversations::routes::key_of(&route.segment).is_some() => true,
        Endpoint::StoredResponse | Endpoint::Conversation => {
            route.segment.len() >= octelium_tokens::owned::CHARS_MIN && super::stored::is_owned(&route.segment)
        }
        // Without `models`, that API is the provider, which can't read the owned IDs in these bodies.
        Endpoint::Compact | Endpoint::CountTokens if route.is_of_responses() => !service.has_models,
        _ => true,
    };
    // With only `BATCHES`, these are OpenAI's files for every caller but Anthropic's.
    let lacks_files =
        hint == Protocol::Gemini && path.starts_with("/v1/files") && !service.serves(Endpoint::GeminiFiles);
    let hint = if lacks_files { Protocol::OpenAi } else { hint };
    Recognized::of(method, path, hint).filter(|route| service.serves(route.endpoint) && !is_of_api && is_ours(route))
}

/// Whether an upstream might take the path for a route. As plain HTTP, the request would get around budgets.
fn resembles_route(service: &LlmService, method: &Method, target: &Target) -> bool {
    let path = percent_decode_str(target.path()).decode_utf8_lossy();
    // Any method could reach the files of others.
    let (is_post, has_files) = (method == Method::POST, service.serves(Endpoint::Files));
    let has_objects = has_files || service.serves(Endpoint::Containers) || service.serves(Endpoint::Caches);
    let has_voice = service.serves(Endpoint::Realtime);
    let is_route = |path: &str| {
        let path = path.trim_end_matches('/');
        if Endpoint::of_collection(path).is_some_and(|endpoint| service.serves(endpoint)) {
            return true;
        }
        [path, &path.to_ascii_lowercase()].into_iter().any(|path| {
            has_voice && is_of_voice(path)
                || has_files && is_below_files(path)
                || is_post && served(service, "POST", path, Protocol::OpenAi).is_some()
        })
    };
    (is_post || has_objects || has_voice)
        && (is_route(&path) || readings::others(&path, target).iter().any(|other| is_route(&other.path)))
}

/// Refuses a plain request whose path has been edited into a route, if its upstream is the provider.
pub(crate) fn check_plain(exchange: &Exchange, models: &Models) -> Result<(), Rejection> {
    let method = exchange.outcome.effects.edits.method().unwrap_or(&exchange.request.method);
    let service =
        exchange.request.route.as_ref().and_then(|route| route.llm.as_ref()).filter(|_| models.has_own_upstream);
    let path = || forward::upstream_path(exchange).into_owned().into();
    match service.is_some_and(|service| resembles_route(service, method, &path())) {
        true => Err(Rejection::new(Code::NotFound, "the edited path is a route of models; call it by that path")),
        false => Ok(()),
    }
}

/// Moves the caller's token from its SDK's header to where it is looked for.
pub(crate) fn take_key(request: &mut Request, verifier: &TokenVerifier, routes: &Routes) -> Result<(), Rejection> {
    if request.protocol.llm().is_some_and(|call| call.is_voice()) {
        voice::subprotocol::take_key(&mut request.headers);
    }
    if request.route.as_ref().and_then(|route| route.llm.as_ref()).is_some_and(|service| service.has_dialect) {
        arrival::take_key(&mut request.headers);
    }
    let takes_jwts = crate::identity::authenticate::bearer_providers(request).is_some();
    let is_ours = |key: &str| takes_jwts && crate::identity::bearer::is_jwt(key) || verifier.is_ours(key, routes);
    let is_token = |key: &&[u8]| str::from_utf8(key).is_ok_and(is_ours);
    if request.protocol.llm().is_none() {
        // A plain path has the same SDKs as its callers.
        let own = request.route.as_ref().and_then(|route| route.authentication.as_ref()?.key_header.as_ref());
        for name in KEY_HEADERS.into_iter().filter(|name| own.is_none_or(|own| own != name)) {
            if request.headers.get_all(name).any(|key| is_token(&key)) {
                request.headers.remove_all_spellings(name);
            }
        }
        return Ok(());
    }
    super::own_account::take(request, verifier, routes);
    let has_key = |query: &str| url::form_urlencoded::parse(query.as_bytes()).any(|(name, _)| name == "key");
    if request.query().is_some_and(has_key) {
        let cause = "a key in the URL would appear in logs; send it in the header `x-goog-api-key`";
        return Err(Rejection::new(Code::PromptInvalid, cause));
    }
    let headers = &mut request.headers;
    // Some SDKs fill several of these headers, all but one with a placeholder.
    let keys = KEY_HEADERS.iter().filter_map(|name| headers.get(name));
    let key = keys.clone().find(is_token).or_else(|| keys.clone().find(|_| !headers.contains_key("authorization")));
    if let Some(key) = key.filter(|_| !headers.contains_key(&OUR_HEADER)).map(<[u8]>::to_vec) {
        headers.try_append(&OUR_HEADER, &key);
    }
    KEY_HEADERS.iter().for_each(|name| headers.remove_all_spellings(name));
    let upload = request.protocol.llm().filter(|call| call.upload_token.is_some()).cloned();
    if let Some(token) = upload.as_ref().and_then(|call| call.upload_token.as_ref()) {
        token.resolve(request, &verifier.sealer(routes));
    }
    Ok(())
}

/// Reads the body of an authenticated caller, so that rules can see it.
pub(crate) async fn read(
    call: Rc<Call>,
    proxy: Option<&Proxy>,
    lister: Lister<'_>,
    exchange: &mut Exchange,
    service: &LlmService,
) -> Result<(), Rejection> {
    let call = if call.ollama.is_some() {
        Box::pin(super::ollama::read(call, lister, exchange, service)).await?
    } else {
        call
    };
    let Some(route) = &call.route else {
        if exchange.request.wants_upgrade && exchange.request.escaped_path().ends_with("/responses") {
            return Err(Rejection::new(Code::WebSocketUnsupported, "Responses isn't served over WebSocket; use POST"));
        }
        let only = service.protocol.map(|only| format!(", which serves the protocol {}", only.name()));
        let (method, path) = (&exchange.request.method, exchange.request.escaped_path());
        let why = why_closed(service, path).or_else(|| call.dialect.as_ref()?.why_closed());
        let why = why.unwrap_or_else(|| only.unwrap_or_default() + &passed::advice(&exchange.request));
        let cause = format!("{method} {path} is no route of this Service{why}");
        return Err(Rejection::new(Code::NotFound, cause));
    };
    let end_user = end_user_in_header(&exchange.request, service)?;
    if route.endpoint == Endpoint::Realtime {
        return Box::pin(voice::admit::read(&call, proxy, exchange, service, end_user)).await;
    }
    let may_have_items = route.endpoint == Endpoint::Conversation && exchange.request.method == Method::POST;
    if !route.endpoint.names_model() && !may_have_items {
        let model = if route.endpoint.is_list() { route.model().into() } else { Arc::default() };
        call.prompt.get_or_init(|| Rc::new(Prompt { model, end_user, ..Prompt::default() }));
        if let Some(proxy) = proxy.filter(|proxy| resumed::may_inherit(proxy, &call, exchange)) {
            Box::pin(resumed::inherit(proxy, &call, exchange)).await?;
        }
        return Ok(());
    }
    if call.dialect.is_some() {
        arrival::assume_json(&mut exchange.request.headers);
    }
    let has_type = |request: &Request, wanted: &[u8]| {
        let value = request.headers.get_one("content-type").unwrap_or_default();
        let is_wanted = |media_type: &[u8]| media_type.trim_ascii().eq_ignore_ascii_case(wanted);
        value == wanted || value.split(|byte| *byte == b';').next().is_some_and(is_wanted)
    };
    let is_form = route.endpoint.is_passed() && has_type(&exchange.request, b"multipart/form-data");
    // boto3 sends no type unless it is given one. A web page could do so without a preflight, but it sends an `Origin`.
    let lacks = |name| !exchange.request.headers.contains_key(name);
    let is_untyped = matches!(route.endpoint, Endpoint::InvokeModel | Endpoint::Other)
        && lacks("content-type")
        && (lacks("origin") || exchange.request.method != Method::POST);
    if !is_form && !is_untyped && !has_type(&exchange.request, b"application/json") {
        return Err(Rejection::new(Code::MediaTypeUnsupported, "the Content-Type isn't application/json"));
    }
    let mut bytes = body::decoded(exchange, service.limits.max_request_bytes as usize).await?;
    if let Some(alias) = &call.alias {
        bytes = Box::pin(standard_body(alias, &mut exchange.request, bytes)).await?;
    }
    let mut prompt = match &call.dialect {
        Some(dialect) => Box::pin(dialect.read(route, &mut exchange.request, &mut bytes, end_user.clone())).await?,
        None => prompt(route, &exchange.request, &bytes).await?,
    };
    if let Some(changes) = normalize::Changes::of(exchange, route, &prompt)
        && let Some(changed) =
            Box::pin(changes.apply(lister, exchange, &bytes, service.limits.max_request_bytes as usize)).await?
    {
        prompt = self::prompt(route, &exchange.request, &changed).await?;
        exchange.request.body = Body::full(changed.clone());
        bytes = changed;
    }
    if prompt.has_references
        && agent_messages::may_be_in(route, &bytes)
        && let Some(plain) = body::offload(exchange.request.owner(), &bytes, agent_messages::with_plain_texts).await?
    {
        bytes = buffer::counted(plain.into(), body::reserve(&exchange.request))?;
        prompt = self::prompt(route, &exchange.request, &bytes).await?;
        exchange.request.body = Body::full(bytes.clone());
    }
    if let Some(proxy) = proxy.filter(|_| conversations::may_refer(route, &bytes)) {
        let sent = (&bytes, service.limits.max_request_bytes as usize);
        if let Some(expanded) = Box::pin(conversations::expand(&call, proxy, exchange, sent)).await? {
            prompt = self::prompt(route, &exchange.request, &expanded).await?;
            (exchange.request.body, bytes) = (Body::full(expanded.clone()), expanded);
        }
    }
    if let Some(proxy) = proxy.filter(|_| route.endpoint.is_storage()) {
        Box::pin(files::storage::complete(proxy, exchange, route, &bytes, &mut prompt)).await?;
    }
    if route.endpoint == Endpoint::Other && prompt.model.is_empty() {
        prompt.model = passed::default_model(exchange, route.protocol);
    }
    prompt.end_user = end_user.or(arrival::end_user(&call, prompt.end_user.take()));
    let prompt = Rc::new(prompt);
    if (is_form || form::is_form(&bytes))
        && !form::is_announced(exchange.request.headers.get("content-type").unwrap_or_default(), &bytes)
    {
        return Err(Rejection::new(
            Code::BodyInvalid,
            "a form must begin with the boundary that its Content-Type names",
        ));
    }
    call.prompt.get_or_init(|| prompt.clone());
    exchange.request.buffered = Some(bytes);
    if let Some(proxy) = proxy.filter(|proxy| resumed::may_inherit(proxy, &call, exchange)) {
        Box::pin(resumed::inherit(proxy, &call, exchange)).await?;
    }
    check_limits(&prompt, service)
}

/// Whether [`read`] looks up more for a request than it does without a `proxy`.
pub(crate) fn may_name_stored(call: &Call, request: &Request) -> bool {
    let (Some(route), Some(body)) = (&call.route, &request.buffered) else { return false };
    route.endpoint.is_storage() || conversations::may_refer(route, body)
}

pub(super) fn end_user_in_header(request: &Request, service: &LlmService) -> Result<Option<Arc<str>>, Rejection> {
    let Some(name) = &service.end_user_header else { return Ok(None) };
    let mut values = request.headers.get_all(name.as_str());
    match (values.next(), values.next()) {
        (value, None) => Ok(value.and_then(|value| end_user::named(&String::from_utf8_lossy(value)))),
        _ => Err(Rejection::new(Code::PromptInvalid, format!("the header `{name}` names the end user; send it once"))),
    }
}

/// What to say of a path that providers have and this Service hasn't.
fn why_closed(service: &LlmService, path: &str) -> Option<String> {
    let closed = Recognized::of("POST", path, Protocol::OpenAi).map(|route| route.endpoint);
    let of_files = if path.starts_with("/v1/files") { Endpoint::Files } else { Endpoint::Batches };
    let stored = is_below_files(path).then_some(of_files).or_else(|| Endpoint::of_collection(path));
    let of_voice = is_of_voice(path).then_some(Endpoint::Realtime);
    let closed = stored.or(of_voice).or(closed).filter(|endpoint| !service.serves(*endpoint));
    if let Some(endpoint) = closed {
        return Some(format!("; the administrator can open it with `passThrough: [{}]`", endpoint.names().0));
    }
    path.starts_with("/v1/realtime/")
        .then(|| "; the gateway doesn't serve it; for voice, open a WebSocket at /v1/realtime".to_owned())
}

/// Whether a provider may serve voice there, also by WebRTC or SIP.
fn is_of_voice(path: &str) -> bool {
    let mut segments = path.split('/').filter(|segment| !matches!(*segment, "" | "v1" | "openai" | "voice-live"));
    match segments.next() {
        Some("ws") => segments.next().is_some_and(|service| service.starts_with("google.")),
        first => first == Some("realtime"),
    }
}

fn is_below_files(path: &str) -> bool {
    let mut rests =
        ["/v1/files", "/v1/batches", "/v1/messages/batches"].iter().filter_map(|start| path.strip_prefix(start));
    rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Gives a request that came by an alias the body and headers of the standard route.
async fn standard_body(alias: &Alias, request: &mut Request, bytes: Bytes) -> Result<Bytes, Rejection> {
    let own = alias.clone();
    let (changed, version) =
        body::offload(request.owner(), &bytes, move |bytes| (own.body(bytes), own.anthropic_version(bytes))).await?;
    if alias.is_raw_predict && !request.headers.contains_key(&ANTHROPIC_VERSION) {
        let version = version.as_deref().unwrap_or(octelium_translate::ANTHROPIC_VERSION);
        request.headers.try_append(&ANTHROPIC_VERSION, version.as_bytes());
    }
    let Some(changed) = changed.map_err(invalid)? else { return Ok(bytes) };
    let changed = buffer::counted(changed.into(), body::reserve(request))?;
    request.body = Body::full(changed.clone());
    Ok(changed)
}

pub(super) async fn prompt(route: &Recognized, request: &Request, bytes: &Bytes) -> Result<Prompt, Rejection> {
    if bytes.len() <= body::INLINE_BYTES_MAX {
        return Prompt::read(route, bytes).map_err(invalid);
    }
    let route = route.clone();
    body::offload(request.owner(), bytes, move |bytes| Prompt::read(&route, bytes)).await?.map_err(invalid)
}

pub(super) fn invalid(error: Invalid) -> Rejection {
    let code = if matches!(error, Invalid::Member(..) | Invalid::Unsupported(_)) {
        Code::PromptInvalid
    } else {
        Code::BodyInvalid
    };
    Rejection::new(code, error.to_string())
}

pub(super) fn check_limits(prompt: &Prompt, LlmService { limits, .. }: &LlmService) -> Result<(), Rejection> {
    let all = [
        (Code::BodyTooLarge, "estimated tokens of input", prompt.estimate, limits.max_estimated_input_tokens),
        (Code::LimitExceeded, "tokens of output", prompt.output_max.unwrap_or_default(), limits.max_output_tokens),
        (Code::LimitExceeded, "tools", prompt.tools.len() as u64, limits.max_tools.into()),
        (Code::LimitExceeded, "bytes in one tool", prompt.tool_bytes_max as u64, limits.max_tool_schema_bytes.into()),
    ];
    match all.into_iter().find(|(_, _, value, max)| *max > 0 && value > max) {
        Some((code, what, value, max)) => {
            Err(Rejection::new(code, format!("the request has {value} {what}; at most {max}")))
        }
        None => Ok(()),
    }
}

/// Takes the body as plugins have left it. One that they have changed is read again.
pub(super) async fn after_plugins(
    cx: ModelContext<'_>,
    exchange: &mut Exchange,
) -> Result<(Bytes, Rc<Prompt>), Rejection> {
    let ModelContext { route, call, recognized, .. } = cx;
    let taken = match (call.prompt.get(), &route.llm) {
        (Some(known), _) if !exchange.outcome.effects.edits.has_body() => {
            (body::whole(exchange, usize::MAX).await?, known.clone())
        }
        (_, Some(service)) => {
            let bytes = Box::pin(body::decoded(exchange, service.limits.max_request_bytes as usize)).await?;
            let mut prompt = Box::pin(prompt(recognized, &exchange.request, &bytes)).await?;
            if recognized.endpoint == Endpoint::Other && prompt.model.is_empty() {
                prompt.model = passed::default_model(exchange, recognized.protocol);
            }
            (bytes, Rc::new(prompt))
        }
        (_, None) => return Err(Rejection::new(Code::UpstreamMissing, "the Service has no models")),
    };
    exchange.request.body = Default::default();
    if body::is_large(&exchange.request) && exchange.request.body_map.is_none() {
        Box::pin(parse_for_config(exchange)).await?;
    }
    Ok(taken)
}

/// Parses a large body for the expressions that a route's `reads` leave out: those of generated configurations and shadows.
async fn parse_for_config(Exchange { request, outcome, .. }: &mut Exchange) -> Result<(), Rejection> {
    let Some(config) = &outcome.config else { return Ok(()) };
    if config.reads().body_map {
        return body::parse_late(request, body::reserve(request)).await;
    }
    let is_read_by_shadow = config.models.as_ref().is_some_and(|models| {
        models.shadow_guards.iter().any(|guard| guard.reads().body_map)
            || models.shadow_limits.iter().any(|limit| limit.reads().body_map)
    });
    if is_read_by_shadow {
        // A shadow refuses nothing.
        body::parse_late(request, body::reserve_spare(None)).await.ok();
    }
    Ok(())
}

/// Whether a stream of this route consists of server-sent events.
pub(super) fn wants_sse(route: &Recognized, request: &Request) -> bool {
    match route.protocol {
        _ if route.endpoint == Endpoint::Interactions => true,
        _ if route.endpoint == Endpoint::CohereChatV1 => false,
        // A stream of sound may be just its bytes.
        Protocol::OpenAi | Protocol::Anthropic => !route.endpoint.is_passed(),
        Protocol::Gemini => request.query().is_some_and(|query| query.split('&').any(|pair| pair == "alt=sse")),
        Protocol::Bedrock => false,
    }
}
