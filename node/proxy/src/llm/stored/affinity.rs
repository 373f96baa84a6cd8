//! Sends a request to the account that has what it refers to.

use std::{collections::HashMap, rc::Rc};

use bytes::Bytes;
use octelium_actors::router::{
    Route,
    models::{Models, Target},
};
use octelium_api::core::service::spec::config::llm::Unsupported;
use octelium_llm::references::{Elsewhere, Layout};
use octelium_plugins::{Reservation, buffer};
use octelium_translate::{Refused, Way};

use super::{Home, Owner, References, conversation, home, refuses_raw_ids, request::unreachable, target_at};
use crate::{
    Proxy,
    exchange::Exchange,
    inbound::body,
    llm::{
        ModelContext, caller_key,
        plan::{Candidate, Plan},
    },
    respond::{Code, Rejection},
};

/// A body's references, and where they lead.
pub(in crate::llm) struct Accounts {
    pub references: References,
    /// [`Target::account`] by home, unless that is gone. Several configurations can stand for one account.
    by_home: HashMap<Home, Option<u64>>,
    _reservation: Box<dyn Reservation>,
}

impl Accounts {
    /// `None` if the body has no references.
    pub async fn find(
        proxy: &Proxy,
        exchange: &Exchange,
        route: &Route,
        models: &Models,
        reserver: &body::Reserver,
        bytes: &Bytes,
        has_conversation: bool,
    ) -> Result<Option<Rc<Self>>, Rejection> {
        let layout = super::layout(exchange);
        let Some(owner) = Owner::of(proxy, exchange, route).await? else {
            let cause = "interactions aren't available until all nodes are upgraded";
            return if layout == Layout::Common { Ok(None) } else { Err(Rejection::new(Code::PromptInvalid, cause)) };
        };
        let find = move |bytes: &[u8]| References::find(&owner, layout, bytes, has_conversation);
        let references = body::offload(exchange.request.owner(), bytes, find).await??;
        if references.bytes() == 0 {
            return Ok(None);
        }
        let mut by_home = HashMap::new();
        for (home, _) in references.homes() {
            by_home.entry(home).or_insert_with(|| target_at(route, models, home).map(|target| target.account));
        }
        Ok(Some(Rc::new(Self { _reservation: reserver.wait_for(references.bytes()).await?, references, by_home })))
    }

    fn is_at(&self, at: Home, target: &Target) -> bool {
        home(&target.config.name) == at || self.by_home.get(&at) == Some(&Some(target.account))
    }

    /// The latest of the `wanted` homes that one of the candidates is at.
    fn latest(&self, candidates: &[Candidate], wanted: impl Fn(&Elsewhere) -> bool) -> Option<Home> {
        let is_served = |home: &&Home| candidates.iter().any(|candidate| self.is_at(**home, &candidate.target));
        let served: Vec<_> = self.by_home.keys().filter(is_served).collect();
        self.references
            .homes()
            .find(|(home, elsewhere)| wanted(elsewhere) && served.contains(&home))
            .map(|(home, _)| home)
    }

    /// Puts the candidates of the latest home first, unless they are cooling. Returns whether another one is first now.
    pub fn prefer(&self, candidates: &mut [Candidate], caller: u64) -> bool {
        let Some(home) = self.latest(candidates, |_| true) else { return false };
        let first = std::sync::Arc::as_ptr(&candidates[0].target);
        candidates
            .sort_by_cached_key(|it| !self.is_at(home, &it.target) || it.target.health.is_cooling(&it.model, caller));
        !std::ptr::eq(first, &*candidates[0].target)
    }

    /// The body for the plan's first candidate, and the names of what it has lost.
    pub async fn opened(
        &self,
        bytes: &Bytes,
        plan: &Plan,
        is_translated: bool,
        reserver: &body::Reserver,
    ) -> Result<Result<(Bytes, Vec<String>), Refused>, Rejection> {
        let (body, dropped) = self.opened_at(bytes, &plan.candidates[0].target, is_translated, reserver).await?;
        if let Some(param) = dropped.first().filter(|_| plan.unsupported == Unsupported::Refuse) {
            let message = format!("`{param}` in this history is another account's; leave it out, or use that model");
            return Ok(Err(Refused { param: param.clone(), message }));
        }
        Ok(Ok((body, dropped)))
    }

    /// The same for any target.
    pub(super) async fn opened_at(
        &self,
        bytes: &Bytes,
        target: &Target,
        is_translated: bool,
        reserver: &body::Reserver,
    ) -> Result<(Bytes, Vec<String>), Rejection> {
        let reservation = reserver.wait_for(if self.references.is_empty() { 0 } else { bytes.len() }).await?;
        Ok(match self.references.opened(bytes, &|home| self.is_at(home, target), is_translated)? {
            Some(opening) => (buffer::counted(opening.body.into(), reservation)?, opening.dropped),
            None => (bytes.clone(), Vec::new()),
        })
    }
}

/// Checks the references of a request, and narrows and orders its candidates by them.
pub(in crate::llm) async fn follow(
    cx: ModelContext<'_>,
    exchange: &Exchange,
    plan: &mut Plan,
    bytes: &Bytes,
) -> Result<(), Rejection> {
    let ModelContext { proxy, route, models, recognized, .. } = cx;
    if !plan.prompt.has_references && !refuses_raw_ids(route) {
        return Ok(());
    }
    let reserver = body::Reserver::of(&exchange.request);
    plan.accounts =
        Box::pin(Accounts::find(proxy, exchange, route, models, &reserver, bytes, plan.prompt.has_conversation))
            .await?;
    let Plan { accounts, candidates, prompt, model, obstacle, .. } = plan;
    // What it refers to may be at a target that is closed to its caller.
    let mut refuse = |otherwise| obstacle.take().map_or(otherwise, |obstacle| *obstacle);
    let required = accounts.as_ref().and_then(|accounts| accounts.references.required());
    if prompt.has_conversation {
        required.ok_or_else(conversation::not_created)?;
        candidates.retain(|candidate| candidate.way == Way::Same);
        if candidates.is_empty() {
            let cause = "`conversation` can't be translated for this model; continue with `previous_response_id`";
            return Err(refuse(Rejection::new(Code::PromptInvalid, cause)));
        }
    } else if prompt.continues {
        candidates.retain(|candidate| candidate.way == Way::Same);
        let name = crate::llm::amend::model(&exchange.request).unwrap_or(&prompt.model);
        let all = model.targets.iter();
        let all =
            all.flat_map(|target| Candidate::new(route, target, target.model_for(name).into(), recognized, prompt));
        let untranslated = all.filter(|candidate| candidate.way == Way::Same).count();
        if untranslated == 0 && recognized.is_of_responses() {
            let cause = "Previous response not found. This model continues only the responses that the gateway has stored. \
                         Send the whole conversation instead of `previous_response_id`.";
            return Err(Rejection::new(Code::PreviousResponseNotFound, cause));
        }
        if required.is_none() && untranslated != 1 {
            let cause = "a provider's own `previous_response_id` needs a model with one target of this API, as only that one \
                         has the response; send the whole conversation";
            return Err(Rejection::new(Code::PromptInvalid, cause));
        }
    }
    if let Some(accounts) = accounts {
        // A fallback would lose all earlier turns.
        let compacted = || accounts.latest(candidates, |elsewhere| matches!(elsewhere, Elsewhere::LosesCompaction(_)));
        match required.or_else(compacted) {
            Some(home) => candidates.retain(|candidate| accounts.is_at(home, &candidate.target)),
            None => _ = accounts.prefer(candidates, caller_key(&exchange.request)),
        }
    }
    if candidates.is_empty() { Err(refuse(unreachable())) } else { Ok(()) }
}
