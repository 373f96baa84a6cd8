//! Where a request comes from. All entrances take the same stages up to the decision, and differ only in those with effects.
//!
//! Such a stage needs a [`Proxy`], and gets one only by naming every entrance, or through [`Entrance::for_effect`].

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    sync::Arc,
};

use octelium_actors::{
    access::ANONYMOUS,
    rehearsal::{Answer, Question, Seen},
    router::{Access, Route},
    sessions::entry::LiveToken,
};
use octelium_http::Response;
use octelium_policy::OwnedRequest;

use crate::{
    Proxy,
    decision::{authorize, configure::GeneratedConfigs, context::RequestContext},
    exchange::{Caller, Exchange, Request},
    identity::{authenticate::TokenVerifier, oauth},
    protocol,
    respond::{Code, Rejection},
};

/// Where a request comes from, with the worker that serves it.
#[derive(Clone, Copy)]
pub(crate) enum Entrance<'a> {
    /// A caller has sent it.
    Connection(&'a Rc<Proxy>),
    /// The call of a tool from an API has become it.
    Tool(&'a Rc<Proxy>),
    /// The portal sends it for a person.
    Portal(&'a Rc<Proxy>),
    /// It is never sent.
    Rehearsal(&'a Rehearsal<'a>),
}

/// What the stages without effects need, so that they also run without a node.
#[derive(Clone, Copy)]
pub(crate) struct Means<'a> {
    pub verifier: &'a TokenVerifier,
    pub generated: &'a GeneratedConfigs,
    /// Where the cluster is reached from outside. Only responses depend on it.
    pub public_url: &'a str,
}

impl<'a> Means<'a> {
    #[inline]
    pub fn of(proxy: &'a Proxy) -> Self {
        Self { verifier: &proxy.token_verifier, generated: &proxy.generated_configs, public_url: &proxy.public_url }
    }
}

impl<'a> Entrance<'a> {
    /// The entrance of a request that is sent.
    #[inline]
    pub fn of(proxy: &'a Rc<Proxy>, request: &Request) -> Self {
        match (&request.tool, &request.portal_caller) {
            (Some(_), _) => Self::Tool(proxy),
            (None, Some(_)) => Self::Portal(proxy),
            (None, None) => Self::Connection(proxy),
        }
    }

    #[inline]
    pub fn means(self) -> Means<'a> {
        match self {
            Self::Connection(proxy) | Self::Tool(proxy) | Self::Portal(proxy) => Means::of(proxy),
            Self::Rehearsal(rehearsal) => rehearsal.means,
        }
    }

    /// The worker, unless it is a rehearsal. What that then leaves out must be [noted](Rehearsal::skip).
    #[inline]
    pub fn proxy(self) -> Option<&'a Proxy> {
        match self {
            Self::Connection(proxy) | Self::Tool(proxy) | Self::Portal(proxy) => Some(proxy),
            Self::Rehearsal(_) => None,
        }
    }

    /// The worker, for a stage with an effect. A rehearsal notes that it skips `stage`.
    #[inline]
    pub fn for_effect(self, stage: &'static str) -> Option<&'a Rc<Proxy>> {
        match self {
            Self::Connection(proxy) | Self::Tool(proxy) | Self::Portal(proxy) => Some(proxy),
            Self::Rehearsal(rehearsal) => {
                rehearsal.skip(stage);
                None
            }
        }
    }
}

/// A request that is never sent, and what the stages have found out about it.
pub(crate) struct Rehearsal<'a> {
    pub question: &'a Question,
    pub means: Means<'a>,
    /// The worker that asks MCP servers and providers for their lists, if any may.
    pub lister: Option<&'a Rc<Proxy>>,
    pub seen: RefCell<Seen>,
    has_reached_rules: Cell<bool>,
}

impl<'a> Rehearsal<'a> {
    pub fn new(question: &'a Question, means: Means<'a>, lister: Option<&'a Rc<Proxy>>) -> Self {
        let unknown = question.address.is_empty().then_some("address").into_iter().collect();
        let seen = RefCell::new(Seen { unknown, ..Seen::default() });
        Self { question, means, lister, seen, has_reached_rules: Cell::new(false) }
    }

    /// Notes a stage that isn't run, by the name that explanations give it.
    #[cold]
    pub fn skip(&self, stage: &'static str) {
        let skipped = &mut self.seen.borrow_mut().skipped;
        if !skipped.contains(&stage) {
            skipped.push(stage);
        }
    }

    /// Goes on at the Service that a Gateway's routes have chosen. `admitted` is what its route says of a missing certificate.
    ///
    /// # Errors
    /// If the question is about another Service.
    pub fn enter_routed(&self, route: &Arc<Route>, admitted: Result<(), Rejection>) -> Result<(), Rejection> {
        if !Arc::ptr_eq(route, &self.question.route) {
            let cause =
                "without its dot segments and the gateway's credentials, it goes to another route; ask about that";
            return Err(Rejection::new(Code::PathInvalid, cause));
        }
        // A question has no certificate. What the rules would say with one is still worth telling.
        self.seen.borrow_mut().obstacle = admitted.err();
        Ok(())
    }

    /// The Service that the question is about.
    #[cold]
    pub fn route(&self) -> &'a Arc<Route> {
        let Question { route, routes, host, .. } = self.question;
        if **host == *routes.domain {
            self.skip("the gateway's own endpoints");
        }
        route
    }

    /// Stands in for authentication: the caller counts as having shown a valid token of its Session.
    ///
    /// # Errors
    /// If the Service would refuse that token.
    #[cold]
    pub fn identify(&self, exchange: &mut Exchange, route: &Route) -> Result<(), Rejection> {
        let Question { routes, session, is_assumed, now_unix_nanos, .. } = self.question;
        match &exchange.request.tool {
            Some(tool) => tool.check_operation(&exchange.request)?,
            None => authorize::hide_credentials(&mut exchange.request, self.means.verifier, routes),
        }
        let has_optional_token = route.is_anonymous_variant() && self.question.token_holder().is_some();
        if route.access != Access::Session && !has_optional_token {
            return Ok(());
        }

        let unauthenticated = |cause| Rejection::new(Code::Unauthenticated, cause);
        let session = session.clone().ok_or_else(|| unauthenticated("no credential"))?;
        if !is_assumed {
            if exchange.request.tool.is_none() {
                oauth::check_audience(Some(route), &session).map_err(unauthenticated)?;
            }
            route.check_session(&session, now_unix_nanos / 1_000_000_000)?;
        }
        self.skip("authentication");
        exchange.caller = Some(Caller { session, token: LiveToken { id: 0, until_unix: 0 } });
        Ok(())
    }

    /// Keeps what rules see. Whatever refuses the request from here on does so only if they allow it.
    pub fn reach_rules(&self, exchange: &Exchange) {
        self.has_reached_rules.set(true);
        self.keep_request(&exchange.request);
    }

    fn keep_request(&self, request: &Request) {
        let seen = &mut *self.seen.borrow_mut();
        seen.request = OwnedRequest::whole(&RequestContext::new(request, None));
        seen.anonymous_variant = request.route.clone().filter(|route| route.is_anonymous_variant());
        protocol::complete_rehearsal(request, self.question, seen);
    }

    /// `ending` is what the pipeline has returned: the gateway's own response, if it gives one before any rule is asked.
    pub fn finish(&self, exchange: &Exchange, ending: Result<Option<Response>, Rejection>) -> Seen {
        if self.has_reached_rules.get() {
            let seen = self.seen.take();
            let obstacle = seen.obstacle.or(ending.err());
            return Seen { obstacle, config: exchange.outcome.config.clone(), ..seen };
        }

        self.keep_request(&exchange.request);
        let mut seen = self.seen.take();
        let decision = exchange.outcome.decision.clone();
        match (ending, decision) {
            (Ok(response), decision) => {
                let decision = decision.unwrap_or(ANONYMOUS);
                seen.answer = response.map(|response| Answer { decision, status: response.status.as_u16() });
            }
            // A gate has closed one of the gateway's own pages.
            (Err(denial), Some(decision)) if !decision.is_allowed => {
                seen.answer = Some(Answer { decision, status: denial.code.status().as_u16() });
            }
            (Err(refusal), _) => seen.refusal = Some(refusal),
        }
        seen
    }
}
