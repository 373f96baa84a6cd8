//! The stage of `llm.reasoning` and the plugins `tools`, `prompt`, `model` and `reasoning` (`docs/src/prompts.md`).
//!
//! It changes the body, and notes the model and the reasoning in the call: [`plan`](super::plan) finds the targets of the one, and
//! [`outgoing`](super::outgoing) writes the other as each target takes it.

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use octelium_actors::{
    access,
    router::{
        Route,
        models::{
            Models,
            amend::{Amendments, Rule, Source},
        },
    },
};
use octelium_llm::{
    Prompt, Reasoning,
    amend::{self, Amendment, Step},
    json::{self, Json},
};
use octelium_plugins::buffer;
use octelium_policy::{Budget, Context, Expression, Value};

use super::{
    Call, ModelContext, admit,
    misses::versions::{Author, Version},
};
use crate::{
    Now,
    decision::{context::RequestContext, in_flight},
    exchange::{Exchange, Request},
    inbound::body,
    protocol::Protocol,
    respond::{Code, Rejection},
};

/// The longest text or definition that an expression may make.
const TEXT_BYTES_MAX: usize = 256 << 10;
pub(super) const MODEL_BYTES_MAX: usize = 256;

/// What has been decided for a call.
#[derive(Default)]
pub(crate) struct Amended {
    /// The name that is served in place of the caller's, and the plugin that says so.
    pub model: Option<(Arc<str>, Arc<str>)>,
    pub reasoning: Option<Reasoning>,
    /// The plugin that says so.
    pub reasoning_plugin: Option<Arc<str>>,
    /// The tools that the model gets, if the body has changed.
    pub tools: Option<Vec<Arc<str>>>,
    pub removed_tools: Vec<String>,
}

fn of(request: &Request) -> Option<&Amended> {
    request.protocol.llm()?.amended.get().map(|amended| &**amended)
}

/// The name that a plugin has put in place of the caller's.
pub(super) fn model(request: &Request) -> Option<&Arc<str>> {
    of(request)?.model.as_ref().map(|(name, _)| name)
}

pub(super) fn reasoning(request: &Request) -> Option<&Reasoning> {
    of(request)?.reasoning.as_ref()
}

/// What a rehearsal can tell without the body: why no model would be found for a call, or its tools be refused.
pub(crate) fn obstacle(call: &Call, exchange: &Exchange, models: &Models) -> Option<Rejection> {
    let names_model = call.route.as_ref().is_some_and(|route| route.endpoint.names_model());
    let asked = &*call.prompt.get().filter(|_| names_model)?.model;
    let route = exchange.request.route.as_ref().filter(|_| !models.amendments.models.is_empty());
    let chosen = match route.map(|route| Selected::new(exchange, route, &models.amendments)) {
        Some(Ok(selected)) => selected.amended.model,
        // Its expressions may read what a rehearsal doesn't know.
        Some(Err(rejection)) => return (rejection.code == Code::PromptDenied).then_some(rejection),
        None => None,
    };
    let name = chosen.as_ref().map_or(asked, |(name, _)| &**name);
    match models.find(name) {
        Some(_) => super::plan::tool_models::obstacle(call, exchange, models, name),
        None => Some(super::normalize::unknown_model(exchange, name)),
    }
}

/// The plugins whose conditions hold for a request, with what their expressions have made.
pub(super) struct Selected<'a> {
    steps: Vec<Step>,
    /// One for each step.
    rules: Vec<&'a Rule<Amendment<Source>>>,
    /// Those of a computed model.
    pub marks: Vec<Arc<str>>,
    amended: Amended,
}

/// A value, and the rule that has made it.
type Said<'r, T> = (T, &'r Rule<Source<T>>);

struct Evaluator<'e, 'c> {
    context: &'e Context<'c>,
    budget: Budget,
}

fn failed(plugin: &str, why: impl std::fmt::Display) -> Rejection {
    Rejection::new(Code::ConfigInvalid, format!("an expression of `{plugin}` {why}"))
}

impl Evaluator<'_, '_> {
    /// A plugin may restrict or grant, so neither guess would be safe for a condition that fails.
    fn applies<T>(&mut self, rule: &Rule<T>) -> Result<bool, Rejection> {
        let Some(condition) = &rule.condition else { return Ok(true) };
        condition.holds_for_some_reading(self.context, &mut self.budget).map_err(|error| {
            Rejection::new(Code::ConditionFailed, format!("the condition of `{}`: {error}", rule.name))
        })
    }

    fn text(&mut self, plugin: &str, expression: &Expression, is_tool: bool) -> Result<Arc<str>, Rejection> {
        let text: Arc<str> = match expression.evaluate(self.context, None, &mut self.budget) {
            Ok(Value::String(text)) => text,
            Ok(map @ Value::Map(_)) if is_tool => map.to_json().to_string().into(),
            Ok(other) => return Err(failed(plugin, format_args!("makes {}, not a string", other.type_of().name()))),
            Err(error) => return Err(failed(plugin, format_args!("fails: {error}"))),
        };
        match () {
            () if text.len() > TEXT_BYTES_MAX => {
                Err(failed(plugin, format_args!("makes more than {TEXT_BYTES_MAX} bytes")))
            }
            () if is_tool && (json::check(text.as_bytes()).is_err() || !Json::new(text.as_bytes()).is_object()) => {
                Err(failed(plugin, "makes no JSON object"))
            }
            () => Ok(text),
        }
    }

    /// What the last rule says that applies and says anything.
    fn last<'r, T: Clone>(
        &mut self,
        rules: &'r [Rule<Source<T>>],
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<Said<'r, T>>, Rejection> {
        for rule in rules.iter().rev() {
            let text = match &rule.action {
                _ if !self.applies(rule)? => continue,
                Source::Fixed(value) => return Ok(Some((value.clone(), rule))),
                Source::Eval(expression) => self.text(&rule.name, expression, false)?,
            };
            if !text.is_empty() {
                return Ok(Some((parse(&text).ok_or_else(|| failed(&rule.name, "makes no valid value"))?, rule)));
            }
        }
        Ok(None)
    }
}

/// The further marks that this request would set if it named this model. `None` unless policies would allow it without an approval.
pub(super) fn ask_for(exchange: &Exchange, route: &Route, model: &Arc<str>, now: i64) -> Option<Vec<Arc<str>>> {
    let call = exchange.request.protocol.llm()?;
    let prompt = call.prompt.get()?;
    if prompt.model == *model {
        return Some(Vec::new());
    }
    let other = Call::new(call.protocol, call.route.clone());
    other.prompt.get_or_init(|| Rc::new(Prompt { model: model.clone(), ..Prompt::clone(prompt) }));
    let request = Request { protocol: Protocol::Llm(Rc::new(other)), ..exchange.request.copy() };
    let reads = in_flight::reads(exchange.session(), route);
    let reparsed = reads.body_map.then(|| body::reparse_map(&request).ok().flatten()).flatten();
    let of_request = RequestContext::new(&request, None).with_body_map(reparsed.as_ref());
    let session = exchange.session().map(AsRef::as_ref);
    let context = octelium_actors::context_of(route, session, Some(&of_request), now);
    let marks = if reads.mark_rules { octelium_actors::marks::set_by(route, session, &context) } else { Vec::new() };
    access::decide(route, session, &context).is_allowed.then_some(marks)
}

impl<'a> Selected<'a> {
    /// Expressions see the request as the caller has sent it.
    pub fn new(exchange: &Exchange, route: &Route, all: &'a Amendments) -> Result<Self, Rejection> {
        let (request, session) = (&exchange.request, exchange.session().map(AsRef::as_ref));
        let reparsed = all.reads.body_map.then(|| body::reparse_map(request).ok().flatten()).flatten();
        let of_request = RequestContext::new(request, None).with_body_map(reparsed.as_ref());
        let now = Now::at(request.started).unix_nanos;
        let context = octelium_actors::context_of(route, session, Some(&of_request), now);
        let mut evaluator = Evaluator { context: &context, budget: Budget::default() };
        let (mut steps, mut rules) = (Vec::new(), Vec::new());
        for rule in &all.of_body {
            if evaluator.applies(rule)? {
                let is_tool = matches!(rule.action, Amendment::Tools(_));
                let amendment = rule.action.try_map(|source| match source {
                    Source::Fixed(text) => Ok(text.clone()),
                    Source::Eval(expression) => evaluator.text(&rule.name, expression, is_tool),
                })?;
                steps.push(Step { amendment, trusts_history: rule.condition.is_none() });
                rules.push(rule);
            }
        }
        let is_name = |name: &str| name.len() <= MODEL_BYTES_MAX && !name.contains(char::is_control);
        let model = evaluator.last(&all.models, |name| is_name(name).then(|| Arc::<str>::from(name)))?;
        // A written name is the operator's choice, as a target's is. A computed one may be the caller's.
        let marks = match &model {
            Some((name, Rule { name: plugin, action: Source::Eval(_), .. })) => ask_for(exchange, route, name, now)
                .ok_or_else(|| {
                    let cause = format!("The plugin `{plugin}` has chosen `{name}`, which policies don't allow you.");
                    Rejection::new(Code::PromptDenied, cause)
                })?,
            _ => Vec::new(),
        };
        let model = model.map(|(name, rule)| (name, rule.name.clone()));
        let reasoning = evaluator.last(&all.reasoning, Reasoning::parse)?;
        let (reasoning, reasoning_plugin) = reasoning.map(|(amount, rule)| (amount, rule.name.clone())).unzip();
        Ok(Self { steps, rules, marks, amended: Amended { model, reasoning, reasoning_plugin, ..Amended::default() } })
    }

    /// Whether it changes more than the model's name.
    pub fn changes_body(&self) -> bool {
        !self.steps.is_empty() || self.amended.reasoning.is_some()
    }

    /// For a body that has been amended before.
    pub fn only_note(self, call: &Call) {
        call.amended.get_or_init(|| Box::new(self.amended));
    }

    /// The request as limits, the cache, budgets and targets get it.
    pub async fn apply(
        mut self,
        cx: ModelContext<'_>,
        request: &Request,
        (mut bytes, mut prompt): (Bytes, Rc<Prompt>),
    ) -> Result<(Bytes, Rc<Prompt>), Rejection> {
        let ModelContext { route, call, recognized, .. } = cx;
        if !self.steps.is_empty() && !recognized.endpoint.is_passed() {
            // For the new body and the part of it that is being written.
            let reservation = body::Reserver::of(request).wait_for(2 * bytes.len()).await?;
            let (own, steps) = (recognized.clone(), std::mem::take(&mut self.steps));
            let keeps_versions = call.report.borrow().versions.is_some();
            let work = move |sent: &[u8]| {
                let mut made = Vec::new();
                let observe = |index: usize, body: &[u8]| {
                    made.extend(keeps_versions.then(|| (index, Version::of(own.endpoint, body))))
                };
                let amended = amend::apply_observed(&own, sent, &steps, observe);
                (amended, made, reservation)
            };
            let (amended, made, reservation) = body::offload(request.owner(), &bytes, work).await?;
            if let Some(versions) = &mut call.report.borrow_mut().versions {
                for (index, version) in made {
                    versions.add(Author::Plugins(vec![self.rules[index].name.clone()]), version);
                }
            }
            let amended = amended.map_err(|(index, error)| refusal(self.rules[index], &error))?;
            self.amended.removed_tools = amended.removed_tools;
            if let Some(changed) = amended.body {
                bytes = buffer::counted(changed.into(), reservation)?;
                prompt = Rc::new(admit::prompt(recognized, request, &bytes).await?);
                self.amended.tools = Some(prompt.tools.clone());
                route.llm.iter().try_for_each(|service| admit::check_limits(&prompt, service))?;
            }
        }
        self.only_note(call);
        Ok((bytes, prompt))
    }
}

fn refusal(rule: &Rule<Amendment<Source>>, error: &amend::Error) -> Rejection {
    let cause = match error {
        amend::Error::Tool(_) if !rule.deny_message.is_empty() => rule.deny_message.to_string(),
        _ => format!("The plugin `{}` {error}.", rule.name),
    };
    Rejection::new(Code::PromptDenied, cause)
}
