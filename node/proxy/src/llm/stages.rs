//! What every prompt passes before a provider gets it, in one order.
//!
//! Each stage is a method of [`Origin`] and names every origin, so a new one of either doesn't compile until each pair is
//! decided. `node/tests/cluster/llm/entrances.txt` tests the pairs.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use http::{Method, StatusCode};
use octelium_actors::{
    access::{AccessDecision, Reason},
    router::{EffectiveConfig, models::Target},
};
use octelium_http::{Detail, Response};
use octelium_llm::{Endpoint, Prompt};
use octelium_plugins::Selected;

use super::{
    Call, ModelContext, admit, amend, content,
    conversations::recorder::Recorder,
    files::{
        invalid,
        notes::{self, Notes, outdated},
    },
    guards,
    misses::versions,
    stored::{conversation, resumed, routes::possible_guards},
    voice::decide::{answered, unsupported},
};
use crate::{
    Now, RouteContext,
    decision::{approval, authorize, in_flight, marks},
    exchange::Exchange,
    guard::{self, Guards, shadow::Trial},
    pipeline::{self, Decided},
    plugins,
    respond::{Code, Rejection},
};

/// Where a prompt comes from.
#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    /// A request of its own, which the pipeline has brought.
    Call,
    /// A request within a batch, on its way to the provider.
    BatchLine,
    /// The provider's copy of such a line, when a batch is made of its file. It can't be changed.
    Recheck(&'a Notes),
    /// What a request adds to a conversation at this target. A later call gives it to a model.
    Items(&'a Target),
    /// The request that opens a voice conversation, or gets a browser's token for one. The pipeline has brought it.
    Handshake,
    /// A message within such a conversation, or a response that is yet to begin.
    Voice,
}

/// A prompt that has passed. Only [`run`] makes one, and a call's plan needs one.
pub(super) struct Admitted {
    pub body: Bytes,
    pub prompt: Rc<Prompt>,
    /// For a batch: the labels of the guards that apply.
    pub guards: Vec<String>,
    _private: (),
}

/// Takes the prompt that [`admit::read`] has read through all stages, and guards what `answer` responds to it.
pub(super) async fn run(
    origin: Origin<'_>,
    cx: RouteContext<'_>,
    call: &Rc<Call>,
    exchange: &mut Exchange,
    answer: impl AsyncFnOnce(ModelContext<'_>, &mut Exchange, Admitted) -> Result<Response, Rejection>,
) -> Result<Response, Rejection> {
    let selected = origin.policies(cx, call, exchange)?;
    if origin.sets_marks() && in_flight::reads(exchange.session(), cx.route).mark_rules {
        marks::note(exchange, cx.route);
        Box::pin(marks::commit(cx.proxy, exchange)).await?;
    }
    let Some(config) = exchange.outcome.config.clone() else {
        return Err(Rejection::new(Code::UpstreamMissing, "no configuration applies"));
    };
    let cx = ModelContext::new(cx, call, &config).filter(|_| config.direct.is_none());
    let cx = cx.ok_or_else(|| invalid("the Service sends this request to no model"))?;
    origin.plugins(cx, exchange, &config, selected).await?;
    let read = origin.body(cx, exchange).await?;
    let recorder = origin.recording(cx, exchange, &read.0).await?;
    if origin.explains_misses() {
        versions::begin(cx, exchange, &read.0, &read.1);
    }
    let trials = origin.shadow_guards(cx, exchange);
    let Guarding { guards, labels, fixed } = origin.guards(cx, exchange, &read.0)?;
    let rest = async |exchange: &mut Exchange, mut read: (Bytes, Rc<Prompt>)| {
        if fixed.is_some_and(|fixed| fixed != read.0) {
            return Err(outdated("what guards remove"));
        }
        guards::try_request(&trials, &read.0);
        // After the guards, which are for what callers write.
        if !cx.models.amendments.is_empty() {
            read = Box::pin(origin.edits(cx, exchange, &config, read)).await?;
        }
        // After the edits, whose model may set marks.
        if resumed::may_be_marked(exchange) {
            Box::pin(resumed::mark_conversations(cx.proxy, cx.route, call, exchange)).await?;
        }
        origin.approval(exchange).await?;
        let (body, prompt) = read;
        answer(cx, exchange, Admitted { body, prompt, guards: labels, _private: () }).await
    };
    let mut response = match guards {
        Some(guards) => Box::pin(guards::around(cx, guards, exchange, read, rest)).await?,
        None => {
            if let Some(recording) = call.content.get() {
                Box::pin(recording.request(&read.0)).await;
            }
            rest(exchange, read).await?
        }
    };
    guards::try_response(&trials, cx.recognized, &mut response);
    match recorder {
        Some(recorder) => Box::pin(recorder.watch(response)).await,
        None => Ok(response),
    }
}

/// Takes a prompt through the guards alone, before a person is asked about it. Returns it as they leave it; `None` if none applies.
pub(crate) async fn review(
    cx: RouteContext<'_>,
    call: &Rc<Call>,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
) -> Result<Option<Bytes>, Rejection> {
    let read = exchange.request.buffered.clone().zip(call.prompt.get().cloned());
    let (Some(cx), Some(read)) = (ModelContext::new(cx, call, config), read) else { return Ok(None) };
    let all = match matches!(cx.recognized.endpoint, Endpoint::Conversation | Endpoint::NewCache) {
        true => possible_guards(exchange, cx.route, cx.models),
        false => cx.models.guards.to_vec(),
    };
    let Some(guards) = Guards::select(cx.of_route(), exchange, &all)? else { return Ok(None) };
    let mut guarded = None;
    let keep = async |_: &mut Exchange, (body, _): (Bytes, Rc<Prompt>)| {
        guarded = Some(body);
        Ok(Response::new(StatusCode::OK))
    };
    Box::pin(guards::around(cx, guards, exchange, read, keep)).await?;
    Ok(guarded)
}

/// How a prompt is guarded.
#[derive(Default)]
struct Guarding {
    /// Those that it has yet to pass.
    guards: Option<Rc<Guards>>,
    labels: Vec<String>,
    /// The body, if they must not change it.
    fixed: Option<Bytes>,
}

impl Origin<'_> {
    /// Leaves the decision and the configuration in the outcome. Returns the plugins that are selected and haven't run.
    fn policies(self, cx: RouteContext<'_>, call: &Call, exchange: &mut Exchange) -> Result<Vec<Selected>, Rejection> {
        match self {
            // The pipeline has decided.
            Self::Call | Self::Handshake => Ok(Vec::new()),
            Self::Voice => decide_message(cx, call, exchange),
            // It has allowed the request, but not as a model's input.
            Self::Items(target) => conversation::check_rules(cx.route, call, exchange, target).map(|()| Vec::new()),
            Self::BatchLine => decide_line(cx, call, exchange).and_then(|decided| decided.selected),
            // A plugin's condition that fails mustn't stop a line that passes no plugins.
            Self::Recheck(_) => decide_line(cx, call, exchange).map(|_| Vec::new()),
        }
    }

    fn sets_marks(self) -> bool {
        match self {
            // The pipeline has set them.
            Self::Call | Self::Items(_) | Self::Handshake => false,
            Self::Voice => true,
            // Another task may create the batch than has uploaded its file.
            Self::BatchLine | Self::Recheck(_) => true,
        }
    }

    async fn plugins(
        self,
        cx: ModelContext<'_>,
        exchange: &mut Exchange,
        config: &EffectiveConfig,
        mut selected: Vec<Selected>,
    ) -> Result<(), Rejection> {
        match self {
            // The pipeline has run them.
            Self::Call | Self::Items(_) | Self::Handshake => return Ok(()),
            // They would see neither the audio nor the responses.
            Self::Voice if selected.iter().any(|one| one.may_edit_body(&config.plugins)) => {
                return Err(unsupported(Code::PromptDenied, "a `lua` or `extProc` plugin"));
            }
            // Rate limits count conversations.
            Self::Voice => selected.retain(|one| one.inspects(&config.plugins)),
            // A script that has edited a line would edit it again.
            Self::Recheck(_) => return Ok(()),
            // Rate limits count lines when the batch is created. The others are about the request that carries it.
            Self::BatchLine => selected.retain(|one| one.inspects(&config.plugins)),
        }
        if selected.is_empty() {
            return Ok(());
        }
        match Box::pin(plugins::on_request(cx.of_route(), exchange, (&config.plugins, &[]), selected)).await? {
            Some(response) if matches!(self, Self::Voice) => Err(answered(response.status)),
            Some(response) => {
                Err(invalid(format!("a plugin answers this request itself, with status {}", response.status)))
            }
            None => Ok(()),
        }
    }

    /// The body as plugins have left it.
    async fn body(self, cx: ModelContext<'_>, exchange: &mut Exchange) -> Result<(Bytes, Rc<Prompt>), Rejection> {
        match self {
            Self::Items(_) if exchange.request.method != Method::POST => Ok((Bytes::from_static(b"{}"), Rc::default())),
            Self::Handshake if exchange.outcome.effects.edits.has_body() => {
                Err(unsupported(Code::PromptDenied, "a plugin that edits the body"))
            }
            Self::Call | Self::BatchLine | Self::Recheck(_) | Self::Items(_) | Self::Handshake | Self::Voice => {
                admit::after_plugins(cx, exchange).await
            }
        }
    }

    /// Begins the recording of content, and returns what stores a translated response.
    async fn recording(
        self,
        cx: ModelContext<'_>,
        exchange: &Exchange,
        body: &Bytes,
    ) -> Result<Option<Recorder>, Rejection> {
        match self {
            Self::Call => {
                let recorder = Recorder::new(cx, exchange, body).await?;
                content::begin(cx, exchange);
                Ok(recorder)
            }
            // No model answers these now.
            Self::BatchLine | Self::Recheck(_) | Self::Items(_) => Ok(None),
            // Audio isn't kept, and a browser's token must not be.
            Self::Handshake | Self::Voice => Ok(None),
        }
    }

    /// Whether its record says why it lost the provider's prompt cache.
    fn explains_misses(self) -> bool {
        match self {
            Self::Call => true,
            // No provider reports their usage now, or it has no turns to compare.
            Self::BatchLine | Self::Recheck(_) | Self::Items(_) | Self::Handshake | Self::Voice => false,
        }
    }

    fn shadow_guards(self, cx: ModelContext<'_>, exchange: &mut Exchange) -> Vec<Trial> {
        match self {
            Self::Call => guard::shadow::select(cx.of_route(), exchange, &cx.models.shadow_guards),
            // Their verdicts belong to the record of a call.
            Self::BatchLine | Self::Recheck(_) | Self::Items(_) | Self::Handshake | Self::Voice => Vec::new(),
        }
    }

    fn guards(self, cx: ModelContext<'_>, exchange: &mut Exchange, body: &Bytes) -> Result<Guarding, Rejection> {
        let guards = match self {
            // The call that uses a cache may get another configuration.
            Self::Call if cx.recognized.endpoint == Endpoint::NewCache => {
                let all = possible_guards(exchange, cx.route, cx.models);
                Guards::select(cx.of_route(), exchange, &all)?
            }
            Self::Call | Self::BatchLine | Self::Recheck(_) | Self::Handshake | Self::Voice => {
                Guards::select(cx.of_route(), exchange, &cx.models.guards)?
            }
            // The later call may get another configuration.
            Self::Items(_) => {
                let mut all = possible_guards(exchange, cx.route, cx.models);
                all.retain(|guard| guard.on_response || exchange.request.method == Method::POST);
                Guards::select(cx.of_route(), exchange, &all)?
            }
        };
        let Some(guards) = guards else { return Ok(Guarding::default()) };
        Ok(match self {
            Self::Call | Self::Items(_) => Guarding { guards: Some(guards), ..Guarding::default() },
            Self::Handshake | Self::Voice => {
                let name = guards.iter().next().map_or("", |guard| &guard.name);
                return Err(unsupported(Code::GuardDenied, &format!("the guard `{name}`")));
            }
            Self::BatchLine => Guarding { labels: notes::labels(cx, &guards)?, guards: Some(guards), fixed: None },
            Self::Recheck(uploaded) => {
                let labels = notes::labels(cx, &guards)?;
                let guards = (!uploaded.has_passed(cx, &labels)).then_some(guards);
                Guarding { guards, labels, fixed: Some(body.clone()) }
            }
        })
    }

    /// The operator's changes.
    async fn edits(
        self,
        cx: ModelContext<'_>,
        exchange: &mut Exchange,
        config: &Arc<EffectiveConfig>,
        read: (Bytes, Rc<Prompt>),
    ) -> Result<(Bytes, Rc<Prompt>), Rejection> {
        let select = |exchange: &Exchange| amend::Selected::new(exchange, cx.route, &cx.models.amendments);
        match self {
            Self::Call | Self::BatchLine => {
                let selected = select(exchange)?;
                marks::add(cx.proxy, exchange, &selected.marks).await?;
                selected.apply(cx, &exchange.request, read).await
            }
            // The provider's copy was amended at the upload, and the caller's own lines are gone.
            Self::Recheck(uploaded) => {
                let selected = select(exchange)?;
                marks::add(cx.proxy, exchange, &selected.marks).await?;
                let is_written = cx.route.configs().any(|own| Arc::ptr_eq(own, config));
                if selected.changes_body() && (uploaded.revision != cx.route.revision || !is_written) {
                    return Err(outdated("the Service, whose plugins change requests,"));
                }
                selected.only_note(cx.call);
                Ok(read)
            }
            Self::Handshake | Self::Voice => {
                let selected = select(exchange)?;
                if selected.changes_body() {
                    return Err(unsupported(Code::PromptDenied, "a plugin for prompts, tools or reasoning"));
                }
                marks::add(cx.proxy, exchange, &selected.marks).await?;
                selected.only_note(cx.call);
                Ok(read)
            }
            // They apply to the later call.
            Self::Items(_) => Ok(read),
        }
    }

    async fn approval(self, exchange: &mut Exchange) -> Result<(), Rejection> {
        match self {
            // Its attempt consumes it, once it has its budgets and its slot.
            Self::Call | Self::Handshake => Ok(()),
            // A line or message that needs one is denied.
            Self::BatchLine | Self::Recheck(_) | Self::Voice => Ok(()),
            Self::Items(_) => approval::consume(exchange).await,
        }
    }
}

/// Decides within a voice conversation. That can't wait for a person, so only its handshake's approval counts.
fn decide_message(cx: RouteContext<'_>, call: &Call, exchange: &mut Exchange) -> Result<Vec<Selected>, Rejection> {
    let now = Now::read();
    let Decided { mut decision, config, selected, .. } = pipeline::decide(cx, exchange, now);
    cx.proxy.views.last_uses.note(cx.route, exchange.session().map(AsRef::as_ref), &decision, now.unix);
    if let Reason::Approval { rules } = &decision.reason
        && approval::still_allows(&exchange.request, &decision)
    {
        decision = AccessDecision { is_allowed: true, reason: Reason::Approved { rules: rules.clone() } };
    }

    authorize::enforce(exchange, decision).map_err(|denial| {
        let model = call.prompt.get().map_or("", |prompt| &prompt.model);
        let id = exchange.request.id;
        let advice = format!(
            "Policies don't allow this use of `{model}`. An administrator sees why with `octeliumctl why {id}`."
        );
        if denial.detail.is_some() { denial } else { denial.with_detail(Detail::Advice(advice)) }
    })?;
    exchange.outcome.config = config?;
    selected
}

/// Decides a line as the pipeline does a call. Nobody could review a batch, so a line that needs approval is denied.
fn decide_line(cx: RouteContext<'_>, call: &Call, exchange: &mut Exchange) -> Result<Decided, Rejection> {
    let now = Now::read();
    let decided = pipeline::decide(cx, exchange, now);
    cx.proxy.views.last_uses.note(cx.route, exchange.session().map(AsRef::as_ref), &decided.decision, now.unix);
    authorize::enforce(exchange, decided.decision.clone()).map_err(|denial| {
        let model = call.prompt.get().map_or("", |prompt| &prompt.model);
        let who = if denial.detail.is_some() { "the task's limits" } else { "policies" };
        Rejection::new(Code::Denied, format!("{who} don't allow this request to `{model}`"))
    })?;
    exchange.outcome.config = decided.config.clone()?;
    Ok(decided)
}
