//! Shows the tools of an MCP Service as a User would see them. Only a worker can ask its servers, so the one that has brought
//! the call does that.

use std::sync::Arc;

use octelium_actors::sessions::{SessionEntry, table};
use octelium_api::{
    Kind, Object,
    control::{PreviewToolsRequest, PreviewToolsResponse},
    long_form,
};
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Request};

use crate::{
    Caller, Inner,
    change::rejection::Rejection,
    reports::scope::{self, Scope},
};

/// What a worker is asked to list.
pub struct ToolsQuestion {
    /// The uid of the Service.
    pub service: String,
    pub session: Arc<SessionEntry>,
    /// As in the request.
    pub with_definitions: bool,
    /// Takes the tools, or a sentence about the Service.
    pub reply: oneshot::Sender<Result<PreviewToolsResponse, String>>,
}

pub(crate) async fn preview(
    inner: &Inner,
    scope: &Scope,
    request: &Request<PreviewToolsRequest>,
) -> Result<PreviewToolsResponse, Rejection> {
    let (state, PreviewToolsRequest { service, user, with_definitions }) = (inner.store.state(), request.get_ref());
    let service = scope::find(&state, scope, Kind::Service, service, "service")?;
    let session = match request.extensions().get::<Caller>().filter(|_| user.is_empty()) {
        Some(caller) => table::entry(&state, Arc::default(), &caller.session_uid),
        None => {
            // The servers are told who asks, so a team can't ask for anybody else.
            let user = scope::find(&state, scope, Kind::User, user, "user")?;
            let is_public =
                matches!(service, Object::Service(service) if service.spec.as_ref().is_some_and(long_form::is_public));
            table::assumed(&state, Arc::default(), user, is_public, Vec::new())
        }
    };
    let session = session.ok_or_else(|| Rejection::new(Code::Unauthenticated, "the Session is gone"))?;
    let (reply, replied) = oneshot::channel();
    if let Some(worker) = request.extensions().get::<mpsc::Sender<ToolsQuestion>>() {
        worker
            .try_send(ToolsQuestion {
                service: service.uid().to_owned(),
                session,
                with_definitions: *with_definitions,
                reply,
            })
            .ok();
    } else {
        drop(reply);
    }
    let answer =
        replied.await.map_err(|_| Rejection::new(Code::Unavailable, "this node can't ask the servers; try again"))?;
    let answer = answer.map_err(|sentence| {
        Rejection::new(Code::FailedPrecondition, format!("Service `{}`: {sentence}", service.name()))
    })?;
    let spec = if let Object::Service(service) = service { service.spec.as_ref() } else { None };
    let pins_config = spec.and_then(octelium_api::mcp::pins_config).filter(|_| *with_definitions);
    Ok(PreviewToolsResponse { pins_config: pins_config.unwrap_or_default().to_owned(), ..answer })
}
