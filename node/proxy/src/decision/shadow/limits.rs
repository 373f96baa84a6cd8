//! Counts a request in the shadow rate limits that it gets as far as.

use std::{rc::Rc, sync::Arc};

use octelium_actors::{router::Routes, sessions::SessionEntry};
use octelium_http::Body;
use octelium_plugins::{RequestEdits, Spent, shadow::Shadow};

use super::{Kind, Shadows, Verdict, sight::Sight};
use crate::{Proxy, decision::authorize, exchange::Request, plugins};

/// The shadows of a phase that a request has yet to pass.
pub(crate) struct Limits<'a> {
    pub proxy: &'a Rc<Proxy>,
    pub routes: &'a Routes,
    pub request: &'a Request,
    pub session: Option<&'a Arc<SessionEntry>>,
    pub shadows: Rc<Shadows>,
    pub left: &'a [Arc<Shadow>],
}

impl Limits<'_> {
    /// Starts those that come before the real plugin at `place`.
    pub fn reach(&mut self, place: usize, edits: &RequestEdits, body: &mut Body) {
        let (reached, left) = self.left.split_at(self.left.partition_point(|shadow| shadow.place <= place));
        self.left = left;
        for shadow in reached {
            let mut sight = Sight::new(&self.shadows, self.request, self.session, shadow.reads(), (edits, &mut *body));
            if shadow.reads().headers {
                // Before authentication, the request still has them.
                authorize::hide_credentials(&mut sight.request, &self.proxy.token_verifier, self.routes);
            }
            if shadow.sees_edits() {
                plugins::edit_head(&mut sight.request, edits);
            }
            self.shadows.spawn(
                Kind::RateLimit,
                shadow.name().clone(),
                count(self.proxy.clone(), shadow.clone(), sight),
            );
        }
    }
}

async fn count(proxy: Rc<Proxy>, shadow: Arc<Shadow>, mut sight: Sight) -> Option<Verdict> {
    let (route, session) = (sight.route.clone(), sight.session.clone());
    let caller = session.as_deref().map(plugins::caller);
    let selected = sight.look(|context| shadow.select(&route.reference.name, context, caller)).await;
    let (limit, key) = match selected.flatten() {
        Ok(selected) => selected?,
        Err(rejection) => return Some(rejection.into()),
    };
    match plugins::spend(&proxy, &route, (&sight.request, session.as_ref()), limit, &key).await {
        Spent::Admitted { receipt, .. } => {
            if let Some(receipts) = sight.request.protocol.receipts() {
                receipts.add(receipt);
            }
            None
        }
        Spent::Held(_) => None,
        Spent::Exceeded { .. } => Some(limit.exceeded().into()),
        Spent::Unavailable => Some(limit.unavailable().into()),
    }
}
