//! Puts one request of a batch through the stages of a single call, up to where that would be sent.

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use octelium_actors::router::{
    EffectiveConfig,
    models::{Models, Target},
};
use octelium_http::{Body, Response};
use octelium_llm::{
    Prompt, Recognized,
    batch::Line,
    edit::Change,
    json::{self, Json},
    references,
};
use octelium_plugins::Selected;
use octelium_translate::Way;

use super::{
    Files, invalid,
    notes::{Notes, label},
};
use crate::{
    Now, authorize, body, configure,
    context::RequestContext,
    exchange::{Exchange, Request},
    guard::Guards,
    in_flight,
    llm::{Call, ModelContext, admit, amend, budgets, guards, outgoing::Incoming, plan::Plan, stored},
    plugins,
    protocol::{self, Protocol},
    respond::{Code, Rejection},
};

/// A request that has passed.
pub(super) struct Checked {
    /// What stands before its body, the body for the provider, and the rest.
    pub pieces: [Bytes; 3],
    pub custom_id: String,
    pub exchange: Exchange,
    pub call: Rc<Call>,
    pub recognized: Recognized,
    pub models: Arc<Models>,
    /// With one candidate.
    pub plan: Plan,
    /// The labels of those that apply to it.
    pub guards: Vec<String>,
}

/// What is known of a request from its batch.
#[derive(Clone, Copy)]
pub(super) struct Checker<'a> {
    pub files: &'a Files,
    /// Where the earlier ones go.
    pub home: Option<&'a Arc<Target>>,
    /// Set if it is at the provider already, and can't be changed.
    pub uploaded: Option<&'a Notes>,
}

fn outdated(what: &str) -> Rejection {
    invalid(format!("{what} has changed since the upload; upload the file again"))
}

impl Checker<'_> {
    pub async fn check(self, line: Bytes) -> Result<Checked, Rejection> {
        let Files { proxy, route, routes, .. } = self.files;
        let (protocol, whole) = (self.files.call.protocol, line.clone());
        let read =
            move |bytes: &[u8]| Line::read(protocol, bytes).map(|line| (line.path, whole.slice_ref(line.body.raw())));
        let (path, sent) = body::offload(self.files.exchange.request.owner(), &line, read).await?.map_err(invalid)?;
        let recognized = self.recognize(&path)?;
        let call = Rc::new(Call::new(protocol, Some(recognized.clone())));
        let mut exchange = self.exchange(&call, path, &sent);
        let reads = in_flight::reads(exchange.session(), route);
        protocol::read_body(Some(proxy), &mut exchange, route, reads).await?;
        let (config, selected) = self.decide(&mut exchange)?;
        let models = config.models.clone().filter(|_| config.direct.is_none());
        let models = models.ok_or_else(|| invalid("the Service sends this request to no model"))?;
        if !selected.is_empty() {
            let running = plugins::on_request(self.files.of_route(), &mut exchange, (&config.plugins, &[]), selected);
            if let Some(response) = Box::pin(running).await? {
                return Err(invalid(format!("a plugin answers this request itself, with status {}", response.status)));
            }
        }
        let cx = ModelContext { proxy, route, routes, call: &call, models: &models, recognized: &recognized };
        let mut read = admit::after_plugins(cx, &mut exchange).await?;
        let guards = self.guard(cx, &mut exchange, &mut read).await?;
        if !models.amendments.is_empty() {
            let selected = amend::Selected::new(&exchange, route, &models.amendments)?;
            let is_written = route.configs().any(|own| Arc::ptr_eq(own, &config));
            match self.uploaded {
                None => read = Box::pin(selected.apply(cx, &exchange.request, read)).await?,
                // The provider's copy was amended at the upload, and the caller's own lines are gone.
                Some(notes) if selected.changes_body() && (notes.revision != route.revision || !is_written) => {
                    return Err(outdated("the Service, whose plugins change requests,"));
                }
                Some(_) => selected.only_note(&call),
            }
        }
        let plan = self.plan(cx, &exchange, &read).await?;
        let body = match self.uploaded {
            Some(_) => sent.clone(),
            None => rewritten(&exchange.request, &recognized, &plan, read.0).await?,
        };
        let start = sent.as_ptr().addr() - line.as_ptr().addr();
        let pieces = [line.slice(..start), body, line.slice(start + sent.len()..)];
        let custom_id = Json::new(&line).get("custom_id").text().unwrap_or_default().into_owned();
        Ok(Checked { pieces, custom_id, exchange, call, recognized, models, plan, guards })
    }

    fn recognize(self, path: &str) -> Result<Recognized, Rejection> {
        let (protocol, service) = (self.files.call.protocol, self.files.route.llm.as_ref());
        Recognized::of("POST", path, protocol)
            .filter(|route| route.protocol == protocol && route.endpoint.names_model())
            .filter(|route| service.is_some_and(|service| service.serves(route.endpoint)))
            .ok_or_else(|| invalid("`url` must be one of this Service's routes, such as /v1/chat/completions"))
    }

    /// The same call, alone.
    fn exchange(self, call: &Rc<Call>, path: String, sent: &Bytes) -> Exchange {
        let body = self.uploaded.map_or(sent.clone(), |notes| {
            let user =
                if notes.end_user.is_empty() { Change::Remove } else { Change::Set(json::string(&notes.end_user)) };
            notes.with_asked_model(Json::new(sent), vec![("user", user), ("safety_identifier", Change::Remove)]).into()
        });
        let mut request = self.files.exchange.request.copy();
        request.headers.insert(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
        request.headers.insert(&header::CONTENT_LENGTH, &body.len().into());
        let request = Request {
            target: path.into(),
            decoded_path: None,
            has_readings: false,
            declared_bytes: Some(body.len() as u64),
            body: Body::full(body),
            protocol: Protocol::Llm(call.clone()),
            ..request
        };
        Exchange::child(request, self.files.exchange.caller.clone())
    }

    /// Its configuration, and the plugins that it passes.
    fn decide(self, exchange: &mut Exchange) -> Result<(Arc<EffectiveConfig>, Vec<Selected>), Rejection> {
        let Files { proxy, route, denial, .. } = self.files;
        let (config, mut selected) = {
            let (request, session) = (RequestContext::new(&exchange.request, None), exchange.session());
            let entry = session.map(AsRef::as_ref);
            let context = octelium_actors::context_of(route, entry, Some(&request), Now::read().unix_nanos);
            let decision = authorize::decide(route, session, &context);
            if !decision.is_allowed {
                denial.set(denial.take().or(Some(decision)));
                let prompt = exchange.request.protocol.llm().and_then(|call| call.prompt.get());
                let model = prompt.map_or("", |prompt| &prompt.model);
                return Err(Rejection::new(Code::Denied, format!("policies don't allow this request to `{model}`")));
            }
            let config = configure::choose(route, &context, &proxy.generated_configs)?;
            let config = config.ok_or_else(|| Rejection::new(Code::UpstreamMissing, "no configuration applies"))?;
            // A script that has edited a line would edit it again.
            let all: &[_] = if self.uploaded.is_some() { &[] } else { &config.plugins };
            let selected = plugins::select(all, route, entry, &context)?;
            (config, selected)
        };
        selected.retain(|one| one.inspects(&config.plugins));
        exchange.outcome.config = Some(config.clone());
        Ok((config, selected))
    }

    /// Returns the labels of the guards that apply.
    async fn guard(
        self,
        cx: ModelContext<'_>,
        exchange: &mut Exchange,
        read: &mut (Bytes, Rc<Prompt>),
    ) -> Result<Vec<String>, Rejection> {
        let ModelContext { route, call, models, .. } = cx;
        let Some(guards) = Guards::select(cx.of_route(), exchange, &models.guards)? else {
            return Ok(Vec::new());
        };
        let config = route.configs().find(|config| config.models.as_ref().is_some_and(|own| Arc::ptr_eq(own, models)));
        if config.is_none() && guards.iter().any(|guard| guard.on_response) {
            return Err(invalid("results can't pass the guards of a generated configuration; tell the administrator"));
        }
        let labels: Vec<_> =
            guards.iter().map(|guard| label(config.map_or("?", |config| &config.name), &guard.name)).collect();
        let passed = self.uploaded.filter(|notes| notes.revision == route.revision && config.is_some());
        if passed.is_some_and(|notes| labels.iter().all(|label| notes.passed_guards.contains(label))) {
            return Ok(labels);
        }
        let before = read.clone();
        let keep = async |_: &mut Exchange, guarded| {
            *read = guarded;
            Ok(Response::new(StatusCode::OK))
        };
        let result = Box::pin(guards::around(cx, guards, exchange, before.clone(), keep)).await;
        self.files.call.guards.extend(&call.guards);
        result?;
        if self.uploaded.is_some() && before.0 != read.0 { Err(outdated("what guards remove")) } else { Ok(labels) }
    }

    async fn plan(
        self,
        cx: ModelContext<'_>,
        exchange: &Exchange,
        (body, prompt): &(Bytes, Rc<Prompt>),
    ) -> Result<Plan, Rejection> {
        let ModelContext { route, recognized, .. } = cx;
        let model = &prompt.model;
        if prompt.is_background {
            return Err(invalid("a batch has no background responses; leave `background` out"));
        }
        if prompt.is_stream {
            return Err(invalid("a batch has no streams; leave `stream` out"));
        }
        let mut plan = Plan::new(cx, exchange, prompt.clone())?;
        plan.candidates.retain(|candidate| candidate.way == Way::Same && self.files.has_routes(&candidate.target));
        if plan.candidates.is_empty() {
            return Err(invalid(format!("no provider of `{model}` has this API, and batches aren't translated")));
        }
        plan.candidates
            .retain(|candidate| self.home.is_none_or(|home| home.config.name == candidate.target.config.name));
        if let Some(notes) = self.uploaded {
            plan.candidates
                .retain(|candidate| notes.models.get(&**model).is_some_and(|sent| **sent == *candidate.model));
        }
        match (plan.candidates.is_empty(), self.uploaded) {
            (true, Some(_)) => return Err(outdated(&format!("the target of `{model}`"))),
            (true, None) => {
                return Err(invalid(format!(
                    "`{model}` isn't at the first request's provider; put it into another batch"
                )));
            }
            (false, None) => stored::follow(cx, exchange, &mut plan, body).await?,
            (false, Some(notes)) if stored::refuses_raw_ids(route) && !notes.has_only_owned_ids => {
                // All IDs are raw in the provider's copy, so any of them may be another's.
                let has_ids = |body: &[u8]| references::find(body, &mut |_| Err(())).is_err();
                if body::offload(exchange.request.owner(), body, has_ids).await? {
                    return Err(outdated("`ownedIDsOnly`"));
                }
            }
            (false, Some(_)) => {}
        }
        budgets::prepare(&mut plan, recognized.endpoint, route.llm.as_ref().and_then(|service| service.output_max()))?;
        // OpenAI takes one model in a file, so `choose` must not spread its lines over the targets of one account.
        let home = self.home.and_then(|home| plan.candidates.iter().position(|it| Arc::ptr_eq(&it.target, home)));
        plan.candidates = vec![plan.candidates.swap_remove(home.unwrap_or_default())];
        let candidate = &plan.candidates[0];
        let is_lowered = candidate.output_max.is_some_and(|max| prompt.output_max.is_none_or(|sent| sent > max));
        let is_sent = recognized.endpoint.has_output()
            && !recognized.endpoint.is_passed()
            && candidate.target.overrides.omitted_limit.is_none();
        if self.uploaded.is_some() && is_lowered && is_sent { Err(outdated("the limit on output")) } else { Ok(plan) }
    }
}

async fn rewritten(
    request: &Request,
    recognized: &Recognized,
    plan: &Plan,
    mut body: Bytes,
) -> Result<Bytes, Rejection> {
    let reserver = body::Reserver::of(request);
    if let Some(accounts) = &plan.accounts {
        body = accounts.opened(&body, plan, false, &reserver).await?.map_err(|refused| invalid(refused.message))?.0;
    }
    let incoming = Incoming { target: None, body, reserver };
    let outgoing = incoming.rewritten(request, recognized, plan, &plan.candidates[0], None).await?;
    Ok(outgoing.map_err(|refused| invalid(refused.message))?.body)
}
