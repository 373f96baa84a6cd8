//! Checks the targets of a Service's models. Only a worker can reach them, so the one that has brought the call does that.

use octelium_api::{
    Kind,
    control::{CheckModelsRequest, CheckModelsResponse},
    validate,
};
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Request};

use crate::{
    Inner,
    change::rejection::Rejection,
    reports::scope::{self, Scope},
};

/// What a worker is asked to check.
pub struct ModelsQuestion {
    /// With the Service's uid in place of its name.
    pub request: CheckModelsRequest,
    /// Takes the results, or a sentence about the Service.
    pub reply: oneshot::Sender<Result<CheckModelsResponse, String>>,
}

pub(crate) async fn check(
    inner: &Inner,
    scope: &Scope,
    request: Request<CheckModelsRequest>,
) -> Result<CheckModelsResponse, Rejection> {
    let (_, extensions, mut request) = request.into_parts();
    let state = inner.store.state();
    let service = scope::find(&state, scope, Kind::Service, &request.service, "service")?;
    if let Some(lent) = validate::references(service).iter().find(|it| it.kind == Kind::Secret && !scope.has(&it.name))
    {
        let message = format!(
            "no Budget limits a check, so only an administrator can make one with the lent Secret `{}`",
            lent.name
        );
        return Err(scope::refusal("service", message));
    }
    let service = service.reference();
    request.service = service.uid;
    let unavailable = || Rejection::new(Code::Unavailable, "this node can't reach the providers; try again");
    let (reply, replied) = oneshot::channel();
    let worker = extensions.get::<mpsc::Sender<ModelsQuestion>>().ok_or_else(unavailable)?;
    worker.try_send(ModelsQuestion { request, reply }).map_err(|_| unavailable())?;
    let refused =
        |sentence| Rejection::new(Code::FailedPrecondition, format!("Service `{}`: {sentence}", service.name));
    replied.await.map_err(|_| unavailable())?.map_err(refused)
}
