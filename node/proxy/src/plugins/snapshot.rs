//! The copy of a request that plugins keep.

use std::{cell::OnceCell, sync::Arc};

use octelium_actors::{router::Route, sessions::SessionEntry};
use octelium_http::Body;
use octelium_plugins::{Host, RequestEdits, RequestHead, Snapshot};
use octelium_policy::{Context, Reads, Request, Value};

use super::PluginHost;
use crate::{Now, decision::context::RequestContext, exchange, inbound::body};

pub(super) struct RequestCopy {
    request: exchange::Request,
    route: Arc<Route>,
    session: Option<Arc<SessionEntry>>,
    body_map: OnceCell<Result<Option<(Value, body::MapReservation)>, ()>>,
}

/// Applies edits to the head of a copy.
pub(crate) fn edit_head(request: &mut exchange::Request, edits: &RequestEdits) {
    edits.apply(&mut request.headers);
    if let Some(method) = edits.method() {
        request.method = method.clone();
    }
    if let Some(target) = edits.target() {
        request.target = target.to_owned().into();
        // A plugin that leaves another path than a canonical one has failed, and its edits are gone.
        request.canonicalize().ok();
    }
}

impl RequestCopy {
    pub(super) fn new(host: &PluginHost<'_>, edited: Option<(&RequestEdits, &Body)>) -> Self {
        let mut request = host.request.copy();
        host.replace_claims(&mut request.headers);
        if let Some((edits, body)) = edited {
            edit_head(&mut request, edits);
            if edits.has_body() {
                (request.buffered, request.declared_bytes) = (body.as_whole(), body.length());
                (request.body_map, request.reservation) = (None, None);
            }
        }
        // A large body that a plugin has written isn't parsed yet, and a script would do that on the worker.
        let is_as_sent = edited.is_none_or(|(edits, _)| !edits.has_body());
        let is_read = is_as_sent && (host.route.reads.body || host.route.reads.body_map);
        let bytes_max = if is_read { body::rule_bytes_max(&request, host.route.body) } else { 0 };
        request.buffered.take_if(|bytes| bytes.len() > bytes_max.max(body::POLICY_BYTES_MAX));
        Self { request, route: host.route.clone(), session: host.session.cloned(), body_map: OnceCell::new() }
    }
}

impl Snapshot for RequestCopy {
    fn head(&self) -> RequestHead<'_> {
        self.request.head()
    }

    fn is_grpc(&self) -> bool {
        RequestContext::new(&self.request, None).grpc().is_some()
    }

    fn show(&self, reads: Reads, shows_id: bool, look: &mut dyn FnMut(&Context<'_>)) {
        let request = RequestContext::new(&self.request, None).showing_id(shows_id);
        let parsed = (reads.body_map && self.request.body_map.is_none())
            .then(|| self.body_map.get_or_init(|| body::map_of_copy(&self.request).map_err(drop)));
        let request = match parsed {
            Some(Ok(map)) => request.with_body_map(map.as_ref().map(|(map, _)| map)),
            Some(Err(())) => request.with_unread_body(),
            None => request,
        };
        let now = Now::at(self.request.started).unix_nanos;
        look(&octelium_actors::context_of(&self.route, self.session.as_deref(), Some(&request), now));
    }
}
