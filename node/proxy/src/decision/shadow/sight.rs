//! The request as a shadow's expressions would see it if they were real, body included.

use std::sync::Arc;

use bytes::Bytes;
use octelium_actors::{router::Route, sessions::SessionEntry};
use octelium_api::core::service::spec::Mode;
use octelium_http::Body;
use octelium_plugins::{
    BufferError, RequestEdits, buffer,
    compression::{Coding, decode},
};
use octelium_policy::{Context, Reads};

use super::{
    Shadows,
    mirror::{NO_ROOM, mirror},
};
use crate::{
    Now,
    decision::context::RequestContext,
    exchange::Request,
    grpc,
    inbound::body::{self, Reserver},
    respond::{Code, Rejection},
    share::Owner,
};

pub(super) struct Sight {
    pub request: Request,
    pub route: Arc<Route>,
    pub session: Option<Arc<SessionEntry>>,
    reads: Reads,
    owner: Owner,
    reserver: Reserver,
    /// A copy of the body and its coding, if it is read.
    body: Option<(Body, Result<Option<Coding>, Rejection>)>,
}

impl Sight {
    /// `body` is the request's body after `edits`.
    pub fn new(
        shadows: &Shadows,
        request: &Request,
        session: Option<&Arc<SessionEntry>>,
        reads: Reads,
        (edits, body): (&RequestEdits, &mut Body),
    ) -> Self {
        let reserver = Reserver::spare(shadows.owner());
        let body = (reads.body || reads.body_map).then(|| {
            match request.buffered.clone().filter(|_| request.protocol.has_fixed_body()) {
                // Real expressions share the texts that are made of it, so it stays as it came.
                Some(prompt) => (Body::full(prompt), Ok(None)),
                None if body.is_end() => (Body::empty(), Ok(None)),
                None => (mirror(body, reserver.reserve()), Coding::of_body(&edits.applied(&request.headers))),
            }
        });
        let (route, session, owner) = (shadows.route.clone(), session.cloned(), shadows.owner());
        Self { request: request.copy(), route, session, reads, owner, reserver, body }
    }

    /// What `look` makes of `ctx`, once the body has passed.
    ///
    /// # Errors
    /// If the body is one that would be refused, or there is no copy of it.
    pub async fn look<T>(&mut self, look: impl FnOnce(&Context<'_>) -> T) -> Result<T, Rejection> {
        let mut map = None;
        if let Some((body, coding)) = self.body.take() {
            let bytes = self.read(body, coding?).await?;
            if self.reads.body_map && !bytes.is_empty() {
                map = Some(body::map_of(&self.request, self.owner, &bytes, self.reserver.reserve()).await?);
            }
            self.request.buffered = Some(bytes);
        }
        let seen = {
            let request = RequestContext::new(&self.request, None).with_body_map(map.as_ref().map(|(map, _)| map));
            let now = Now::at(self.request.started).unix_nanos;
            look(&octelium_actors::context_of(&self.route, self.session.as_deref(), Some(&request), now))
        };
        (self.request.buffered, self.request.body_map, self.request.reservation) = (None, None, None);
        if self.reads.texts {
            self.request.protocol.drop_texts();
        }
        Ok(seen)
    }

    async fn read(&self, mut body: Body, coding: Option<Coding>) -> Result<Bytes, Rejection> {
        if self.route.mode == Mode::Grpc {
            grpc::check_encoding(&self.request, self.reads)?;
        }
        let limit = body::rule_bytes_max(&self.request, self.route.body);
        let bytes = buffer::whole(&mut body, limit, || self.reserver.reserve()).await.map_err(|error| match error {
            BufferError::Broken(error) if error != NO_ROOM => {
                Rejection::new(Code::BodyBroken, "it reads the body, which wasn't passed on to its end")
            }
            error => error.into(),
        })?;
        match coding {
            Some(coding) => decode(coding, bytes, limit, self.reserver.reserve()).await,
            None => Ok(bytes),
        }
    }
}
