//! Puts one request of a batch through the stages of a single call, up to where that would be sent.

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use octelium_actors::router::models::{Models, Target};
use octelium_http::{Body, Response};
use octelium_llm::{
    Endpoint, Recognized,
    batch::Line,
    edit::Change,
    json::{self, Json},
    references,
};
use octelium_translate::Way;

use super::{
    Files, invalid,
    notes::{Notes, outdated},
};
use crate::{
    decision::in_flight,
    exchange::{Exchange, Request},
    inbound::body,
    llm::{
        Call, ModelContext, budgets,
        outgoing::Incoming,
        plan::Plan,
        stages::{self, Admitted, Origin},
        stored,
    },
    protocol::{self, Protocol},
    respond::Rejection,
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
        let lister = crate::llm::normalize::Lister::Worker(crate::RouteContext { proxy, route, routes });
        protocol::read_body(Some(proxy), lister, &mut exchange, route, reads).await?;
        let (models, admitted) = self.admit(&call, &mut exchange).await?;
        let cx = ModelContext { proxy, route, routes, call: &call, models: &models, recognized: &recognized };
        let plan = self.plan(cx, &exchange, &admitted).await?;
        let body = match self.uploaded {
            Some(_) => sent.clone(),
            None => rewritten(&exchange.request, &recognized, &plan, admitted.body).await?,
        };
        let start = sent.as_ptr().addr() - line.as_ptr().addr();
        let pieces = [line.slice(..start), body, line.slice(start + sent.len()..)];
        let custom_id = Json::new(&line).get("custom_id").text().unwrap_or_default().into_owned();
        Ok(Checked { pieces, custom_id, exchange, call, recognized, models, plan, guards: admitted.guards })
    }

    fn recognize(self, path: &str) -> Result<Recognized, Rejection> {
        let (protocol, service) = (self.files.call.protocol, self.files.route.llm.as_ref());
        Recognized::of("POST", path, protocol)
            .filter(|route| {
                route.protocol == protocol
                    && route.endpoint.names_model()
                    && !route.endpoint.is_storage()
                    && route.endpoint != Endpoint::ClientSecret
                    && !route.endpoint.is_of_cohere()
            })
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
        Exchange::child(request, self.files.caller())
    }

    /// Runs the stages. The batch's record gets the first denial, and what guards have done.
    async fn admit(self, call: &Rc<Call>, exchange: &mut Exchange) -> Result<(Arc<Models>, Admitted), Rejection> {
        let mut passed = None;
        let keep = async |cx: ModelContext<'_>, _: &mut Exchange, admitted| {
            passed = Some((cx.models.clone(), admitted));
            Ok(Response::new(StatusCode::OK))
        };
        let origin = self.uploaded.map_or(Origin::BatchLine, Origin::Recheck);
        let result = Box::pin(stages::run(origin, self.files.of_route(), call, exchange, keep)).await;
        let denial = exchange.outcome.decision.take_if(|decision| !decision.is_allowed);
        self.files.denial.set(self.files.denial.take().or(denial));
        self.files.call.guards.extend(&call.guards);
        result.map(|_| passed.expect("only `keep` makes a response"))
    }

    async fn plan(self, cx: ModelContext<'_>, exchange: &Exchange, admitted: &Admitted) -> Result<Plan, Rejection> {
        let ModelContext { route, recognized, .. } = cx;
        let Admitted { body, prompt, .. } = admitted;
        let model = &prompt.model;
        if prompt.is_background {
            return Err(invalid("a batch has no background responses; leave `background` out"));
        }
        if prompt.is_stream {
            return Err(invalid("a batch has no streams; leave `stream` out"));
        }
        let mut plan = Plan::new(cx, exchange, admitted)?;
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
        budgets::prepare(&mut plan, recognized.endpoint, route.llm.as_ref().and_then(|service| service.output_max()))
            .map_err(|why| why.refuse(&self.files.call))?;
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
