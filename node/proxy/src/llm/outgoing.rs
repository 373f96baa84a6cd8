//! Makes the request for one target out of the caller's: with a few members changed, or translated.

pub(super) mod edit;

use std::ops::Range;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, header};
use octelium_actors::router::{UpstreamAuth, models::Target};
use octelium_api::core::service::spec::config::llm::{self, model_route::Api};
use octelium_http::{Body, Headers};
use octelium_llm::{
    Endpoint, Protocol, Reasoning, Recognized, Rewrite, azure,
    json::Json,
    model::{Site, Tables},
};
use octelium_plugins::{RequestEdits, buffer};
use octelium_translate::{self as translate, Back, Fitted, Refused, Unsupported, caching::router_switch};

use self::edit::{Edit, Edited, placeholder_in};
use super::{
    admit, amend,
    ollama::upstream,
    plan::{Candidate, Plan, has_own_messages},
};
use crate::{
    Now, exchange,
    inbound::body,
    respond::{Code, Rejection},
};

const ANTHROPIC_VERSION: HeaderName = HeaderName::from_static("anthropic-version");
const ANTHROPIC_BETA: HeaderName = HeaderName::from_static("anthropic-beta");
/// Codex sets it when it has its tools and instructions among the items of `input`.
const RESPONSES_LITE: &str = "x-openai-internal-codex-responses-lite";
/// The caller's headers that say how its body is meant. They don't hold for a translation.
pub(super) const OF_FORMAT: [&str; 4] = ["anthropic-version", "anthropic-beta", "openai-beta", RESPONSES_LITE];

/// The most that is asked for where the provider requires a limit and nobody has set one. Agents write whole files in one call.
const REQUIRED_OUTPUT_MAX: u64 = 32_000;

/// Shorter messages are copied back into their request, so that it is sent in one piece.
const UNCOPIED_BYTES_MIN: usize = 16 << 10;

/// The caller's request, as plugins and guards have left it.
pub(super) struct Incoming {
    /// Its path and query, if plugins have changed these.
    pub target: Option<exchange::Target>,
    pub body: Bytes,
    pub reserver: body::Reserver,
}

/// What one target is sent.
#[derive(Default)]
pub(super) struct Outgoing {
    pub edits: RequestEdits,
    pub body: Bytes,
    /// The bodies of further requests, if the model can't serve the call in one.
    pub further: Vec<Bytes>,
    /// The caller's messages, if `body` has a placeholder for them.
    pub messages: Option<Bytes>,
    /// The provider's route, where the request was translated.
    pub route: Option<Recognized>,
    /// Translates the response, unless the caller can read it as it is.
    pub back: Option<Box<Back>>,
    /// Makes a standard response of Ollama's own, before that.
    pub ollama: Option<Box<translate::ollama::upstream::Reader>>,
    pub dropped: Vec<String>,
}

impl Outgoing {
    /// Adds names of what was left out.
    pub fn note(&mut self, mut dropped: Vec<String>) {
        if !dropped.is_empty() {
            dropped.retain(|name| !self.dropped.contains(name));
            self.dropped.append(&mut dropped);
        }
    }
}

/// Whether a request to this target can be edited without its messages.
fn keeps_messages(target: &Target, endpoint: Endpoint) -> bool {
    !endpoint.is_passed() && endpoint != Endpoint::InvokeModel && !target.overrides.changes_messages()
}

/// Whether it can then be sent in parts. Signatures, mirrors and conversions need the body in one piece.
fn takes_parts(Candidate { target, model, .. }: &Candidate, endpoint: Endpoint) -> bool {
    let config = target.api_for(model).config.as_ref().unwrap_or(&target.config);
    let is_signed = matches!(config.auth.as_deref(), Some(UpstreamAuth::SigV4 { .. }));
    !is_signed && config.mirrors.is_empty() && upstream::route(target, endpoint).is_none()
}

/// Whether a request is fitted to a model of its own protocol. A caller that names the model itself gets the provider's error.
pub(super) fn is_fitted(plan: &Plan, candidate: &Candidate) -> bool {
    match plan.unsupported {
        _ if candidate.target.config.is_from_caller => false,
        llm::Unsupported::Refuse => false,
        llm::Unsupported::Drop | llm::Unsupported::DropParameters => true,
        _ if candidate.provider.follows_litellm => true,
        llm::Unsupported::Unset | llm::Unsupported::Auto => {
            let prefix = plan.prompt.model.strip_suffix(&*candidate.model);
            !prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('/'))
        }
    }
}

/// An operator's default for `cache_control` would be a fifth mark, and a caller's own account gets what the caller has sent.
fn adds_cache_marks(plan: &Plan, Candidate { target, .. }: &Candidate) -> bool {
    plan.adds_cache_marks && !target.config.is_from_caller && !target.overrides.names("cache_control")
}

pub(super) fn unsupported(plan: &Plan) -> Unsupported {
    match plan.unsupported {
        llm::Unsupported::Unset | llm::Unsupported::Auto => Unsupported::Auto,
        llm::Unsupported::Refuse => Unsupported::Refuse,
        llm::Unsupported::Drop => Unsupported::Drop,
        llm::Unsupported::DropParameters => Unsupported::DropParameters,
    }
}

/// Whether LiteLLM would refuse a chat's `reasoning_effort`, and so go on to a fallback that can reason.
pub(super) fn refuses_effort(plan: &Plan, candidate: &Candidate, body: &[u8]) -> bool {
    let has_effort = || {
        let messages = if body.starts_with(b"{") { plan.prompt.sections[2].clone() } else { 0..0 };
        let effort = Json::new(body).members_around(messages).find(|member| *member.key == *b"reasoning_effort");
        effort.and_then(|member| member.value.escaped()).is_some_and(|effort| effort != b"none")
    };
    candidate.provider.follows_litellm
        && matches!(plan.unsupported, llm::Unsupported::Unset | llm::Unsupported::Auto)
        && (candidate.provider.never_reasons() || candidate.target.takes_effort == Some(false))
        && is_fitted(plan, candidate)
        && has_effort()
        && !candidate.target.overrides.omits("reasoning_effort")
}

/// The maximum of output for a provider that requires one, if the model's own or its family's is known.
fn required_maximum(Candidate { provider, model, .. }: &Candidate) -> Option<u64> {
    let assumed = Some(provider.facts.parameters.output_assumed).filter(|tokens| *tokens > 0);
    if !provider.follows_litellm {
        return provider.facts.output_max.or(assumed).map(|max| REQUIRED_OUTPUT_MAX.min(max.into()));
    }
    // Other makers serve Messages too, and tables have their models under their own names.
    let elsewhere = || Tables::default().describe_base(&Site::default(), model).facts.output_max;
    let listed = provider.facts.output_max.or_else(|| (provider.protocol == Protocol::Anthropic).then(elsewhere)?);
    listed.or(assumed).map(u64::from)
}

/// The model's maximum of output, if a request that is fitted asks for more.
fn lower_maximum(request: &exchange::Request, candidate: &Candidate) -> Option<u64> {
    let most = candidate.provider.known.and(candidate.provider.facts.output_max).map(u64::from);
    let raises_it =
        |betas: &[u8]| betas.split(|byte| *byte == b',').any(|beta| beta.trim_ascii().starts_with(b"output-"));
    most.filter(|most| candidate.output_max > Some(*most) && !request.headers.get_all("anthropic-beta").any(raises_it))
}

/// An [`Outgoing`] body with its messages.
pub(super) fn joined(body: Bytes, messages: Option<Bytes>) -> Body {
    let Some(messages) = messages else { return Body::full(body) };
    let at = placeholder_in(&body);
    Body::joined([body.slice(..at), messages, body.slice(at + 1..)])
}

/// The path at which a target has a route, where that isn't the protocol's.
fn own_path(Candidate { target, model, provider, .. }: &Candidate, path: String) -> String {
    if let Some(version) = &target.api_version {
        return azure::dated_target(&path, model, version).unwrap_or(path);
    }
    if path.ends_with("/messages") && has_own_messages(target) {
        return "/anthropic/v1/messages".to_owned();
    }
    // LiteLLM adds no version to an address.
    let is_bare = provider.follows_litellm && target.chosen_api != Api::Unset && target.api.base.is_empty();
    if target.known.is_some_and(|known| known.lacks_version || is_bare && known.dialect.is_guessed)
        && !path.starts_with("/v1/messages")
    {
        return path.strip_prefix("/v1/").map(|rest| format!("/{rest}")).unwrap_or(path);
    }
    let own = target.known.and_then(|known| known.chat_path.as_ref());
    own.filter(|_| path == "/v1/chat/completions").cloned().unwrap_or(path)
}

/// The same for reranking, which some providers have beside their OpenAI-compatible API.
fn rerank_path(candidate: &Candidate, path: &str, body: Json<'_>) -> Option<String> {
    let known = candidate.target.known?;
    let own = known.rerank_path.as_deref()?;
    let root = path.strip_suffix("/rerank")?.strip_suffix(&known.path)?;

    // Only the first version of Cohere's API has these.
    let [chunks, fields, returns, documents] =
        body.pick(["max_chunks_per_doc", "rank_fields", "return_documents", "documents"]);
    let has_objects = fields.is_set() || returns.raw() == b"true" || documents.items().any(Json::is_object);
    let is_older = chunks.is_set() || has_objects && !candidate.provider.follows_litellm;
    Some([root, if is_older && known.name == "cohere" { "/v1/rerank" } else { own }].concat())
}

/// The `anthropic-version` that a target's header rules set.
fn anthropic_version(target: &Target) -> Option<&str> {
    let rules = &target.config.headers.as_ref()?.request.add;
    let rule = rules.iter().rev().find(|rule| rule.name() == ANTHROPIC_VERSION.as_str())?;
    Some(rule.line().split_once(':')?.1.trim())
}

fn lost() -> Rejection {
    Rejection::new(Code::EditRefused, "a plugin has taken the model out of the path")
}

impl Incoming {
    /// The request for a target of the caller's protocol. It would refuse the signatures of other providers.
    ///
    /// If `messages` says where this body has them, they may be [left out](Outgoing::messages) of its copy.
    pub async fn rewritten(
        &self,
        request: &exchange::Request,
        recognized: &Recognized,
        plan: &Plan,
        candidate: &Candidate,
        messages: Option<Range<usize>>,
    ) -> Result<Result<Outgoing, Refused>, Rejection> {
        let mut sent = match amend::reasoning(request) {
            None => self.body.clone(),
            Some(amount) => {
                match Box::pin(self.with_reasoning(amount.clone(), request, recognized, candidate)).await? {
                    Ok(body) => body,
                    Err(refused) => return Ok(Err(refused)),
                }
            }
        };
        let mut of_messages = Vec::new();
        if candidate.provider.may_refuse_messages(&plan.prompt) && is_fitted(plan, candidate) {
            of_messages = Box::pin(self.fit_messages(&mut sent, request, candidate)).await?;
        }
        let cleaned = translate::without_signatures(recognized, &sent);
        if cleaned.is_some() && plan.unsupported == llm::Unsupported::Refuse {
            let message =
                "`thinking` in this history is another provider's; leave it out, or use that model".to_owned();
            return Ok(Err(Refused { param: "thinking".to_owned(), message }));
        }
        let mut dropped: Vec<_> = cleaned.iter().map(|_| "thinking".to_owned()).collect();
        let asked = self.target.as_ref().unwrap_or(&request.target);
        let base = &candidate.target.api_for(&candidate.model).base;
        let path = octelium_llm::upstream_path(recognized, asked.path(), base, &candidate.model).ok_or_else(lost)?;
        let mut target = match recognized.endpoint {
            Endpoint::Rerank => rerank_path(candidate, &path, Json::new(&sent)).unwrap_or(path),
            _ => own_path(candidate, path),
        };
        // Google's other parameters can change the response's format, or leave its usage out.
        let query = match recognized.protocol {
            Protocol::Gemini if recognized.is_of_interactions() => None,
            Protocol::Gemini if recognized.endpoint == Endpoint::Other => asked.query(),
            Protocol::Gemini => admit::wants_sse(recognized, request).then_some("alt=sse"),
            _ if target.contains('?') => None,
            _ => asked.query(),
        };
        target.extend(query.into_iter().flat_map(|query| ["?", query]));
        let mut edits = RequestEdits::default();
        edits.set_target(target).map_err(|_| lost())?;
        if recognized.is_of_responses()
            && let Some(value) = request.headers.get(RESPONSES_LITE)
        {
            pass_lite(&mut edits, value, plan, candidate)?;
        }

        let is_fitted = recognized.endpoint.writes_text() && is_fitted(plan, candidate);
        let lowered = lower_maximum(request, candidate).filter(|_| is_fitted);
        dropped.extend(lowered.map(|_| "max_tokens".to_owned()));
        let rewrite = Rewrite {
            model: &candidate.model,
            output_max: lowered.or(candidate.output_max),
            is_enforced: candidate.is_output_limited || !plan.limits.is_empty(),
            known: candidate.provider.known,
            follows_litellm: candidate.provider.follows_litellm
                && amend::reasoning(request).is_none()
                && candidate.target.takes_effort.is_none(),
            parameters: candidate.provider.facts.parameters,
            caller_id: plan.caller_id.as_deref(),
            keeps_caller: candidate.target.config.is_from_caller
                || request.protocol.llm().is_some_and(|call| call.keeps_user(plan, candidate, &sent)),
        };
        let stays = sent.as_ptr() == self.body.as_ptr() && cleaned.is_none();
        let messages =
            messages.filter(|at| !at.is_empty() && stays && keeps_messages(&candidate.target, recognized.endpoint));
        let mut uncopied =
            messages.clone().filter(|at| at.len() >= UNCOPIED_BYTES_MIN && takes_parts(candidate, recognized.endpoint));
        debug_assert!(messages.iter().all(|at| octelium_llm::json::value_end(&sent, at.start) == Some(at.end)));
        let may_switch = candidate.provider.is_router_of_claude() && adds_cache_marks(plan, candidate);
        let caching = may_switch.then(|| router_switch(recognized.endpoint, candidate.provider, &sent)).flatten();
        let changes = Edit { recognized, plan, candidate, rewrite, is_fitted, caching };
        let mut adapted = Vec::new();
        let mut edit = |cleaned: Option<Vec<u8>>| {
            let Some(messages) = &messages else {
                let Edited { body, dropped } = changes.apply(cleaned.as_deref().unwrap_or(&sent));
                adapted = dropped;
                return body.or(cleaned);
            };
            let edited = changes.apply_around(&sent, messages);
            adapted.clone_from(&edited.dropped);
            let rest = edited.body.as_ref()?;
            if uncopied.is_some() {
                return Some(rest.clone());
            }
            let at = placeholder_in(rest);
            Some([&rest[..at], &sent[messages.clone()], &rest[at + 1..]].concat())
        };
        let body = match edit(cleaned).map(|copy| (copy.len(), buffer::counted(copy.into(), self.reserver.reserve()))) {
            None => {
                uncopied = None;
                sent.clone()
            }
            Some((_, Ok(copy))) => copy,
            // The copy is made again, so that a call holds no uncounted memory while it waits.
            Some((length, Err(_))) => {
                let reservation = Box::pin(self.reserver.wait_for(length)).await?;
                let copy = edit(translate::without_signatures(recognized, &sent));
                buffer::counted(copy.expect("the same edits made a copy before").into(), reservation)?
            }
        };
        let messages = uncopied.map(|at| sent.slice(at));
        let mut outgoing = Outgoing { edits, body, messages, dropped, ..Outgoing::default() };
        outgoing.note(adapted);
        outgoing.note(of_messages);
        Ok(Ok(outgoing))
    }

    /// Fits the messages in `sent` to a server of Chat, and returns what was left out.
    async fn fit_messages(
        &self,
        sent: &mut Bytes,
        request: &exchange::Request,
        candidate: &Candidate,
    ) -> Result<Vec<String>, Rejection> {
        let provider = candidate.provider;
        let reservation = self.reserver.wait_for(sent.len()).await?;
        let work = move |body: &[u8]| (translate::fit_messages(body, provider), reservation);
        let (Some(fitted), reservation) = body::offload(request.owner(), sent, work).await? else {
            return Ok(Vec::new());
        };
        *sent = buffer::counted(fitted.body.into(), reservation)?;
        Ok(fitted.dropped)
    }

    /// The body with the operator's amount of reasoning, as that target takes it.
    async fn with_reasoning(
        &self,
        amount: Reasoning,
        request: &exchange::Request,
        recognized: &Recognized,
        candidate: &Candidate,
    ) -> Result<Result<Bytes, Refused>, Rejection> {
        let (endpoint, provider, model) = (recognized.endpoint, candidate.provider, candidate.model.clone());
        let reservation = self.reserver.wait_for(2 * self.body.len()).await?;
        let work =
            move |body: &[u8]| (translate::reasoning::apply(&amount, endpoint, body, provider, &model), reservation);
        Ok(match body::offload(request.owner(), &self.body, work).await? {
            (Ok(Some(changed)), reservation) => Ok(buffer::counted(changed.into(), reservation)?),
            (Ok(None), _) => Ok(self.body.clone()),
            (Err(refused), _) => Err(refused),
        })
    }

    /// The request for a target of another protocol, or why that target can't carry it.
    pub async fn translated(
        &self,
        request: &exchange::Request,
        recognized: &Recognized,
        plan: &Plan,
        candidate: &Candidate,
    ) -> Result<Result<Outgoing, Refused>, Rejection> {
        let (target, model, output_max) = (candidate.target.clone(), candidate.model.clone(), candidate.output_max);
        let (route, caller_id, id) = (recognized.clone(), plan.caller_id.clone(), request.id.to_string());
        let (provider, now) = (candidate.provider, Now::at(request.started).unix.unsigned_abs());
        let unsupported = unsupported(plan);
        let [version, betas] = ["anthropic-version", "anthropic-beta"].map(|name| {
            let is_used = route.protocol == Protocol::Anthropic
                && matches!(provider.protocol, Protocol::Anthropic | Protocol::Bedrock);
            is_used.then(|| request.headers.get_all(name).map(String::from_utf8_lossy).collect::<Vec<_>>().join(","))
        });
        let with_rules = betas.as_ref().and_then(|_| request.route.clone());
        // A ceiling has reserved only its own default.
        let has_ceiling = plan.limits.iter().any(|(limit, _)| limit.needs_bound());
        let of_model = required_maximum(candidate).filter(|_| !has_ceiling);
        let reasoning = amend::reasoning(request).cloned();
        let keeps_betas = candidate.keeps_betas;
        let adds_cache_marks = adds_cache_marks(plan, candidate);
        let wants_array = !admit::wants_sse(recognized, request);
        let caller_path = if route.endpoint.is_passed() { request.escaped_path().to_owned() } else { String::new() };
        // Messages keep their body on Vertex AI.
        let is_fitted = route.endpoint == Endpoint::Messages
            && provider.protocol == Protocol::Anthropic
            && is_fitted(plan, candidate);
        let lowered = lower_maximum(request, candidate).filter(|_| is_fitted);
        let has_dialect = request.protocol.llm().is_some_and(|call| call.dialect.is_some());
        let passes_user = has_dialect && plan.prompt.has_caller_id && provider.protocol == Protocol::Anthropic;
        // For the inner form and the new body.
        let reservation = self.reserver.wait_for(2 * self.body.len()).await?;
        let work = move |body: &[u8]| {
            let overrides = &target.overrides;
            let caller_id = caller_id.or_else(|| passes_user.then(|| super::dialect::user_for_anthropic(body))?);
            let tables = with_rules.as_ref().and_then(|route| route.llm.as_ref()?.prices.tables().ok());
            let target = translate::Target {
                provider,
                model: &model,
                base_model: target.base_model.as_deref(),
                caller_path: &caller_path,
                base: &target.api_for(&model).base,
                anthropic_version: anthropic_version(&target).or(version.as_deref()),
                anthropic_betas: betas.as_deref().unwrap_or_default(),
                rules: tables.unwrap_or_default().cluster.rules(),
                passed_betas: target.config.passed.as_ref().filter(|_| keeps_betas).map_or(&[], |passed| &passed.betas),
                wants_array,
                output_max: lowered.or(output_max),
                default_output_max: output_max.or(of_model),
                reasoning: reasoning.as_ref(),
                overrides: Some(overrides),
                caller_id: caller_id.as_deref(),
                adds_cache_marks,
                unsupported,
                now,
                id: &id,
            };
            // A chat that the gateway has made of another API's request is written anew for any provider.
            let write =
                if route.endpoint == Endpoint::ChatCompletions { translate::write_anew } else { translate::request };
            let translated = write(&route, body, &target).map(|mut translated| {
                let endpoint = translated.route.endpoint;
                if is_fitted && translated.back.is_none() {
                    let fitting =
                        Rewrite { model: &model, parameters: provider.facts.parameters, ..Rewrite::default() };
                    if let Some(Fitted { body, dropped }) =
                        translate::fit_parameters(endpoint, &translated.body, &fitting)
                    {
                        translated.body = body;
                        translated.dropped.extend(dropped);
                    }
                    translated.dropped.extend(lowered.map(|_| "max_tokens".to_owned()));
                }
                for body in translated.further.iter_mut().chain([&mut translated.body]) {
                    if let Some(changed) = overrides.apply(endpoint, body) {
                        *body = changed;
                    }
                }
                translated
            });
            (translated, reservation)
        };
        let (translated, reservation) = match body::offload(request.owner(), &self.body, work).await? {
            (Ok(translated), reservation) => (translated, reservation),
            (Err(refused), _) => return Ok(Err(refused)),
        };
        let mut edits = RequestEdits::default();
        edits.set_target(own_path(candidate, translated.path)).map_err(|_| lost())?;
        if translated.back.is_some() {
            set_format(&mut edits, &request.headers, candidate)?;
        }
        if recognized.endpoint.is_passed() {
            // The caller may have sent a form, or asked for sound.
            for name in [header::CONTENT_TYPE, header::ACCEPT] {
                edits.set(name, HeaderValue::from_static("application/json"))?;
            }
        }
        match translated.betas.as_deref() {
            None => {}
            Some("") => edits.remove(ANTHROPIC_BETA)?,
            Some(betas) => {
                edits.set(ANTHROPIC_BETA, HeaderValue::from_str(betas).expect("only known names are left"))?
            }
        }
        // One reservation counts all bodies.
        let (length, mut all) = (translated.body.len(), translated.body);
        translated.further.iter().for_each(|body| all.extend_from_slice(body));
        let mut all = buffer::counted(all.into(), reservation)?;
        let body = all.split_to(length);
        let further = translated.further.iter().map(|body| all.split_to(body.len()));
        let further = further.chain(std::iter::repeat_n(&body, translated.repeats).cloned()).collect();
        Ok(Ok(Outgoing {
            edits,
            body,
            further,
            messages: None,
            route: Some(translated.route),
            back: translated.back.map(Box::new),
            ollama: None,
            dropped: translated.dropped,
        }))
    }
}

/// Sends Codex's header along with its body, if that goes to the model that Codex has written it for. OpenAI refuses the header for
/// its other models, which take the same items without it.
fn pass_lite(edits: &mut RequestEdits, value: &[u8], plan: &Plan, candidate: &Candidate) -> Result<(), Rejection> {
    let Candidate { target, model, provider, .. } = candidate;
    let model = target.base_model.as_deref().unwrap_or(model);
    let [asked, sent] = [&*plan.prompt.model, model].map(|name| name.rsplit('/').next());
    let is_taken = asked == sent && !translate::lacks_agent_items(*provider, model);

    let name = HeaderName::from_static(RESPONSES_LITE);
    match HeaderValue::from_bytes(value) {
        Ok(value) if is_taken => edits.set(name, value)?,
        _ => edits.remove(name)?,
    }
    Ok(())
}

/// Replaces the headers of the caller's format by those of the target's.
fn set_format(edits: &mut RequestEdits, headers: &Headers, candidate: &Candidate) -> Result<(), Rejection> {
    let mut sent = OF_FORMAT.into_iter().filter(|name| headers.contains_key(name));
    let mut edited = sent.try_for_each(|name| edits.remove(HeaderName::from_static(name)));
    if candidate.provider.protocol == Protocol::Anthropic && anthropic_version(&candidate.target).is_none() {
        edited = edited.and(edits.set(ANTHROPIC_VERSION, HeaderValue::from_static(translate::ANTHROPIC_VERSION)));
    }
    edited.map_err(|error| Rejection::new(Code::EditRefused, error.to_string()))
}
