//! Decides a request a second time, with all shadow rules as real ones.

use std::sync::Arc;

use octelium_actors::{
    access::{self, AccessDecision, Reason},
    plans::policies_of,
    router::Route,
    sessions::SessionEntry,
};
use octelium_policy::{Context, Effect, EvalError, Reads};

use super::{Kind, Shadows, Verdict, sight::Sight};
use crate::{
    Now, Proxy,
    decision::{context::RequestContext, in_flight},
    exchange::Exchange,
    protocol::service,
};

/// The shadow rules that could change a decision.
pub(crate) struct Rules {
    is_allowed: bool,
    reads: Reads,
    needs_approval: bool,
    /// Stands for all where none has decided: the first that reads the body or `ctx.upstream`, or else the first.
    name: Arc<str>,
}

/// Compares the decision about a request to a Service, while its parsed body is still there.
#[cold]
pub(crate) fn compare(proxy: &Proxy, exchange: &mut Exchange, route: &Arc<Route>, real: &AccessDecision, now: Now) {
    let session = exchange.session().cloned();
    let Some(rules) = Rules::of(route, session.as_deref(), real) else { return };
    let known = in_flight::reads(session.as_ref(), route);
    let lacks_body = rules.reads.body && !known.body && !known.body_map || rules.reads.body_map && !known.body_map;
    if !lacks_body || exchange.request.declared_bytes == Some(0) {
        let verdict = {
            let request = RequestContext::new(&exchange.request, None);
            let context = octelium_actors::context_of(route, session.as_deref(), Some(&request), now.unix_nanos);
            exchange.request.protocol.with_kept_tool(|| rules.verdict(route, session.as_deref(), &context))
        };
        return rules.note(proxy, exchange, route, verdict);
    }
    let shadows = Shadows::of(proxy, exchange, route);
    let mut body = std::mem::take(&mut exchange.request.body);
    let (reads, edits) = (known | rules.reads, &exchange.outcome.effects.edits);
    let mut sight = Sight::new(&shadows, &exchange.request, session.as_ref(), reads, (edits, &mut body));
    exchange.request.body = body;
    let route = route.clone();
    shadows.spawn(Kind::Rule, rules.name.clone(), async move {
        match sight.look(|context| rules.verdict(&route, session.as_deref(), context)).await.map_err(Verdict::from) {
            Ok(verdict) => verdict,
            Err(Verdict::Denied(_)) if !rules.is_allowed => None,
            Err(verdict) => Some(verdict),
        }
    });
}

fn needs_approval(decision: &AccessDecision) -> bool {
    matches!(decision.reason, Reason::Approval { .. })
}

impl Rules {
    /// `None` if there are none, or if it is plain that they would change nothing.
    pub fn of(route: &Route, session: Option<&SessionEntry>, real: &AccessDecision) -> Option<Self> {
        if !route.asks_rules(session) || matches!(real.reason, Reason::Gate(_)) {
            return None;
        }
        let all = policies_of(route, session).into_iter().flat_map(|policy| policy.shadow_rules());
        let (mut reads, mut name, mut grants) = (Reads::default(), None, false);
        let is_demanding = |reads: Reads| reads.body || reads.body_map || reads.upstream;
        for (rule, effect, own) in all {
            if name.is_none() || is_demanding(own) && !is_demanding(reads) {
                name = Some(&rule.name);
            }
            reads |= own;
            grants |= effect == Effect::Allow;
        }
        let name = name.filter(|_| real.is_allowed || needs_approval(real) || grants)?.as_str().into();
        Some(Self { is_allowed: real.is_allowed, needs_approval: needs_approval(real), reads, name })
    }

    /// `context` is that of the real decision.
    pub fn verdict(&self, route: &Route, session: Option<&SessionEntry>, context: &Context<'_>) -> Option<Verdict> {
        let would = access::decide(route, session, &Context { with_shadows: true, ..*context });
        match &would.reason {
            // A real rule would have the server asked for them.
            Reason::PolicyMatch { rule, error: Some(EvalError::Unread) }
            | Reason::NoPolicyMatch { failure: Some((rule, EvalError::Unread)) }
                if rule.is_shadow && service::asks_upstream_for_rules(route) =>
            {
                let cause =
                    format!("the rule `{}` reads a tool's annotations or arguments, which weren't at hand", rule.name);
                Some(Verdict::Unknown(cause))
            }
            _ if (would.is_allowed, needs_approval(&would)) != (self.is_allowed, self.needs_approval) => {
                Some(Verdict::Decided { is_allowed: would.is_allowed, reason: would.reason })
            }
            _ if would.is_allowed && self.reads.upstream && !route.served_upstreams.is_empty() => {
                Some(Verdict::Unknown("it reads `ctx.upstream`, which only real rules choose".to_owned()))
            }
            _ => None,
        }
    }

    pub fn note(self, proxy: &Proxy, exchange: &mut Exchange, route: &Arc<Route>, verdict: Option<Verdict>) {
        if let Some(verdict) = verdict {
            Shadows::of(proxy, exchange, route).note(Kind::Rule, self.name, verdict);
        }
    }
}
