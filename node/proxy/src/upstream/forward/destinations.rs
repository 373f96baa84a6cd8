//! Lists where a request may be sent: each endpoint of its configuration, or each Session or pod that serves the
//! endpoint.

use std::sync::Arc;

use octelium_actors::{
    router::{Delivery, Route, Share, Upstream, balancing::Standing, share},
    sessions::Serving,
};
use smallvec::SmallVec;

use super::{Forwarder, kubernetes::Pod, tunnel};
use crate::{
    Now,
    decision::{authorize, context::RequestContext, in_flight},
    exchange::Exchange,
    inbound::body,
};

/// An upstream, and the connected Session through which it is reached if it has a `user`.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) upstream: &'a Arc<Upstream>,
    pub(super) via: Option<&'a Serving>,
    /// Set if the upstream is a Kubernetes Service.
    pub(super) pod: Option<&'a Pod>,
    pub(super) share: &'a Share,
    /// How fit it is for the request.
    pub(super) standing: Standing,
}

pub(super) type Destinations<'a> = SmallVec<Destination<'a>, 4>;

impl<'a> Destination<'a> {
    pub(super) fn new(upstream: &'a Arc<Upstream>, pod: Option<&'a Pod>, share: &'a Share) -> Self {
        Self { upstream, via: None, pod, share, standing: Standing::default() }
    }

    /// What its health is kept under, and its key.
    pub(super) fn identity(self, delivery: &Delivery) -> (u64, &'a str) {
        (
            delivery.id_of(self.share) ^ self.via.map_or(0, |serving| crate::share::key(&serving.listener.key)),
            self.key(),
        )
    }

    /// The same on every node.
    pub(super) fn id(self) -> u64 {
        self.share.id() ^ self.via.map_or(0, |serving| serving.session.uid as u64)
    }

    /// What its load is kept under.
    pub(super) fn key(self) -> &'a Arc<str> {
        match (self.via, self.pod) {
            (Some(serving), _) => &serving.listener.key,
            (None, Some(pod)) => &pod.key,
            (None, None) => &self.upstream.pool_key,
        }
    }

    /// Orders the destinations for requests with this key. The Sessions of one endpoint divide its share.
    pub(super) fn rank(self, key: u64) -> (u64, u64) {
        (self.share.lot(key), self.via.map_or(0, |serving| share::mix(key ^ serving.session.uid as u64)))
    }

    /// A destination for each pod of the upstream.
    pub(super) fn of_pods(upstream: &'a Arc<Upstream>, pods: &'a [Pod]) -> Destinations<'a> {
        pods.iter().map(|pod| Self::new(upstream, Some(pod), &pod.share)).collect()
    }

    /// A destination for each listed endpoint, none of which is reached through a Session yet.
    pub(super) fn of_endpoints(delivery: &'a Delivery) -> Destinations<'a> {
        delivery
            .endpoints
            .iter()
            .zip(&delivery.shares)
            .map(|(upstream, share)| Self::new(upstream, None, share))
            .collect()
    }
}

impl Forwarder {
    /// The destinations of a request.
    ///
    /// # Errors
    /// If there is none, because no Session serves the endpoints that may.
    pub(super) fn destinations<'a>(
        &self,
        exchange: &Exchange,
        route: &Route,
        delivery: &'a Delivery,
        serving: &'a [Serving],
    ) -> std::io::Result<Destinations<'a>> {
        let mut all = Destinations::new();
        let now = std::cell::LazyCell::new(Now::read);
        for (upstream, share) in delivery.endpoints.iter().zip(&delivery.shares) {
            let direct = Destination::new(upstream, None, share);
            if upstream.user.is_none() {
                all.push(direct);
                continue;
            }
            let sessions = serving.iter().filter(|serving| serving.serves(route, upstream, now.unix));
            all.extend(sessions.map(|serving| Destination { via: Some(serving), ..direct }));
        }
        if all.is_empty() {
            let Upstream { user, host, port, .. } = &*delivery.endpoints[0];
            let user = user.as_deref().unwrap_or_default();
            return Err(tunnel::disconnected(format!("no Session of User `{user}` serves {host}:{port}")));
        }
        if serving.is_empty() {
            return Ok(all);
        }
        let reads = in_flight::reads(exchange.session(), route);
        if reads.upstream {
            // A body that can't be read again is missing, for which rules fail closed.
            let reparsed = reads.body_map.then(|| body::reparse_map(&exchange.request).ok().flatten()).flatten();
            let context = RequestContext::new(&exchange.request, None).with_body_map(reparsed.as_ref());
            let is_allowed = |serving: &Serving| {
                let is_own = exchange.outcome.is_background && exchange.request.protocol.has_own_background_requests();
                let allows = if is_own { authorize::could_allow_upstream } else { authorize::allows_upstream };
                allows(exchange.session(), route, &context, &serving.session, now.unix_nanos)
            };
            all.retain(|destination| destination.via.is_none_or(is_allowed));
        }
        if all.is_empty() {
            return Err(tunnel::disconnected("policies deny each Session that serves the upstream".to_owned()));
        }
        let is_responsive = |one: &Destination<'_>| one.via.is_none_or(|via| self.tunnels.is_responsive(&via.listener));
        if all.len() > 1 && all.iter().any(is_responsive) {
            all.retain(|destination| is_responsive(destination));
        }
        Ok(all)
    }
}
