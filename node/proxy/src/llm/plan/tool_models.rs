//! A tool that the provider runs may use a model of its own. The caller must be allowed to call that model at that provider.

use std::{rc::Rc, sync::Arc};

use octelium_actors::{
    access::{self, Reason},
    router::{
        Route,
        aliases::Serving,
        models::{Models, Resolved},
    },
    sessions::{Gate, SessionEntry},
};
use octelium_api::{scope::Lists, team::covers};
use octelium_llm::{Endpoint, Prompt, Protocol, Recognized};
use octelium_policy::Context;
use octelium_translate::Way;

use super::Candidate;
use crate::{
    Now,
    decision::{approval, context::RequestContext, in_flight},
    exchange::{Exchange, Request},
    inbound::body,
    llm::Call,
    protocol,
    respond::{Code, Rejection},
};

/// Whether the provider gets the request's hosted tools. A translation keeps only those of Messages, for Claude in a cloud.
pub(super) fn reach(candidate: &Candidate, recognized: &Recognized) -> bool {
    candidate.way == Way::Same || recognized.protocol == Protocol::Anthropic
}

/// Refuses to send `prompt` to `main` if one of its tools uses a model that the caller may not call there.
#[cold]
pub(in crate::llm) fn check(
    exchange: &Exchange,
    route: &Route,
    prompt: &Prompt,
    main: &Resolved<'_>,
) -> Result<(), Rejection> {
    let Some(call) = exchange.request.protocol.llm() else { return Ok(()) };
    let Some(sent) = call.prompt.get() else { return Ok(()) };

    // A tool that a plugin has added is the operator's choice.
    let is_callers = |model: &&Arc<str>| main.models.amendments.of_body.is_empty() || sent.tool_models.contains(model);
    for model in prompt.tool_models.iter().filter(is_callers) {
        let mut names = main.names_beside(model);
        if names.is_empty() {
            let name = format!("{}/{model}", main.target.provider);
            // A scope would look that name up, and might find another provider's wildcard.
            if exchange.session().is_some_and(|session| !is_in_all_scopes(session, &name)) {
                return Err(refusal(model, Some("Your key or task is limited to other models.".to_owned())));
            }
            names.push((name, Resolved { sent: (&**model).into(), ..*main }));
        }

        let mut advice = None;
        let is_allowed = names.iter().any(|(name, resolved)| {
            let decided =
                decide(exchange, route, call, Prompt { model: name.as_str().into(), ..Prompt::clone(sent) }, resolved);
            decided.map_err(|told| advice = told).is_ok()
        });
        if !is_allowed {
            return Err(refusal(model, advice));
        }
    }
    Ok(())
}

/// Why every target of the model with this name would be refused, for a rehearsal.
pub(in crate::llm) fn obstacle(call: &Call, exchange: &Exchange, models: &Models, name: &str) -> Option<Rejection> {
    let route = exchange.request.route.as_ref()?;
    let recognized = call.route.as_ref()?;
    // A plugin may remove the tool.
    let prompt = call.prompt.get().filter(|it| !it.tool_models.is_empty() && models.amendments.of_body.is_empty())?;

    let mut first = None;
    for (target, main) in models.find(name)?.targets.iter().zip(models.resolve(name)) {
        let Ok(candidate) = Candidate::new(route, target, Arc::from(&*main.sent), recognized, prompt) else { continue };
        let rejection = reach(&candidate, recognized).then(|| check(exchange, route, prompt, &main))?.err()?;
        first.get_or_insert(rejection);
    }
    first
}

fn is_in_all_scopes(session: &SessionEntry, name: &str) -> bool {
    let mut scopes = session.tasks().iter().map(|task| Lists::from(&task.grant)).chain(session.scope_of_key());
    scopes.all(|scope| scope.models.is_empty() || covers(scope.models, name))
}

/// Decides the same request as if it were `prompt`, which asks for `model`. The error has what the caller may know of the reason.
fn decide(
    exchange: &Exchange,
    route: &Route,
    call: &Call,
    prompt: Prompt,
    model: &Resolved<'_>,
) -> Result<(), Option<String>> {
    let mut recognized = call.route.clone();
    // A conversation's items are the input of a later response.
    if let Some(route) = recognized.as_mut().filter(|route| route.endpoint == Endpoint::Conversation) {
        route.endpoint = Endpoint::Responses;
    }
    let other = Call { prompt: Rc::new(prompt).into(), ..Call::new(call.protocol, recognized) };
    let request = Request { protocol: protocol::Protocol::Llm(Rc::new(other)), ..exchange.request.copy() };

    let reads_map = in_flight::reads(exchange.session(), route).body_map;
    let reparsed = reads_map.then(|| body::reparse_map(&request).ok().flatten()).flatten();
    let of_request = RequestContext::new(&request, None).with_body_map(reparsed.as_ref());
    let session = exchange.session().map(AsRef::as_ref);
    let context = octelium_actors::context_of(route, session, Some(&of_request), Now::at(request.started).unix_nanos);

    let decision =
        access::decide(route, session, &Context { service_view: Some(&Serving { route, model }), ..context });
    if approval::still_allows(&exchange.request, &decision) && route.may_use(model, session, &context) {
        return Ok(());
    }
    Err(match decision.reason {
        Reason::Gate(Gate::Limit(limit)) => session.map(|session| limit.advice(session)),
        _ => None,
    })
}

fn refusal(model: &str, advice: Option<String>) -> Rejection {
    let cause = format!(
        "A tool of this request would use the model `{model}`, which you may not call at this provider. Name another \
         model in the tool, or leave the tool out."
    );
    Rejection::new(Code::PromptDenied, [cause].into_iter().chain(advice).collect::<Vec<_>>().join(" "))
}
