//! A caller's connection, and the exchanges that its requests begin.

use std::{cell::OnceCell, net::IpAddr, rc::Rc, sync::Arc};

use http::header;
use octelium_http::{Headers, Request};

use super::{
    admission::ConnectionPermit,
    client_address::{self, Networks},
};
use crate::{
    Now, Proxy,
    exchange::{self, Exchange, Outcome, Peer},
    observe::{telemetry::timeline::Timeline, trace::Trace},
    protocol::Protocol,
    respond::{self, Code, Rejection},
    upstream::forwarded::ForwardedHost,
};

/// The requests of one connection.
pub struct Connection {
    /// The worker's proxy.
    pub proxy: Rc<Proxy>,
    /// Who is at the other end.
    pub peer: Rc<Peer>,
    /// Counts the connection and its requests.
    pub permit: Rc<ConnectionPermit>,
    /// Set if the other end is a proxy whose `X-Forwarded-For` is believed.
    pub trusted_proxy: Option<TrustedProxy>,
}

/// A connection from a trusted proxy.
pub struct TrustedProxy {
    pub address: IpAddr,
    /// The networks of all trusted proxies.
    pub trusted: Arc<Networks>,
}

impl Connection {
    /// Who sent a request with these headers.
    pub fn peer_of(&self, headers: &Headers) -> Rc<Peer> {
        let Some(TrustedProxy { address, trusted }) = &self.trusted_proxy else { return self.peer.clone() };
        let ip = client_address::client(*address, headers, trusted).to_string().into();
        let is_tls = self.peer.is_tls;
        Rc::new(Peer {
            ip,
            is_tls,
            is_https: is_tls || client_address::is_https(headers),
            tls_name: OnceCell::new(),
            certificate: OnceCell::new(),
            tunnel: None,
            service_host: self.peer.service_host.clone(),
            is_redirected: self.peer.is_redirected,
            local_port: self.peer.local_port,
            port_terms: self.peer.port_terms,
        })
    }

    /// Counts a request among those under way. It must be [charged](Exchange::charge) before it waits for anything.
    ///
    /// # Errors
    /// If there are too many.
    pub fn admit_request(&self, exchange: &mut Exchange) -> Result<(), Rejection> {
        let permit = self.permit.request().map_err(|setting| Rejection::new(Code::Overloaded, setting))?;
        exchange.request.permit = Some(permit);
        Ok(())
    }

    /// The exchange that a request begins.
    #[inline]
    pub fn exchange(&self, mut request: Request, now: &Now) -> Exchange {
        let options = self.proxy.access_log.options();
        let declared_bytes = request.body.length();
        let port = exchange::port(&request.headers, &request.host);
        // Rules may read the header too, and must find the Service in it that is really asked.
        if let Some(tunnel) = &self.peer.tunnel {
            request.headers.remove(header::HOST);
            request.headers.try_append(&header::HOST, tunnel.host.as_bytes());
        }
        let trace =
            Trace::of(&request.headers, self.trusted_proxy.is_some(), &self.proxy.random).sampled_by(options.sampler);
        let (timeline, peer) = (Timeline::new(&options, &mut request.body), self.peer_of(&request.headers));
        let (begun, epoch) = ((self.proxy.next_id(), now.time), self.proxy.in_flight.epoch());
        let forwarded_host = self.trusted_proxy.as_ref().and_then(|_| ForwardedHost::read(&request, port));
        let mut exchange = Exchange::new(request, begun, (peer, port, declared_bytes), (trace, timeline), epoch);
        exchange.request.forwarded_host = forwarded_host;
        exchange
    }
}

impl Exchange {
    /// The exchange of a request of which nothing is known yet.
    #[inline(always)]
    pub(crate) fn new(
        request: Request,
        (id, started): (exchange::Id, std::time::SystemTime),
        (peer, port, declared_bytes): (Rc<Peer>, Option<u16>, Option<u64>),
        (trace, timeline): (Trace, Timeline),
        epoch: u64,
    ) -> Self {
        let error_format = respond::ErrorFormat::of(&request.headers);
        let target = request.target.into();
        Self {
            request: exchange::Request {
                id,
                trace,
                timeline,
                started,
                peer,
                port,
                host: request.host,
                method: request.method,
                decoded_path: None,
                target,
                has_readings: false,
                version: request.version,
                error_format,
                headers: request.headers,
                has_headers: true,
                declared_bytes,
                body: request.body,
                wants_upgrade: request.wants_upgrade,
                interims: request.interims,
                buffered: None,
                reservation: None,
                body_map: None,
                cors: None,
                protocol: Protocol::Http,
                operation: None,
                tool: None,
                portal_caller: None,
                forwarded_host: None,
                egress: None,
                approvals: None,
                route: None,
                marks_known: crate::decision::closed::MarksKnown::No,
                routes_index: u64::MAX,
                routed: None,
                upstream_session: None,
                permit: None,
                user: None,
                team: None,
                is_of_teams_user: false,
            },
            caller: None,
            outcome: Outcome { received_bytes: declared_bytes.unwrap_or_default(), ..Outcome::default() },
            epoch,
            guard: None,
        }
    }
}
