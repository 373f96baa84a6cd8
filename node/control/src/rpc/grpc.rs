//! All gRPC services behind one [`tower::Service`], chosen by the request's path.

mod receive;

use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::Duration,
};

use http::{Request, Response};
use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    auth::main_service_server::MainServiceServer as AuthServer,
    control::{control_service_server::ControlServiceServer, login_service_server::LoginServiceServer},
    core::main_service_server::MainServiceServer as CoreServer,
    descriptor,
    rpc::server::{Dispatch, Server},
    user::main_service_server::MainServiceServer as UserServer,
};
use octelium_policy::OwnedRequest;
use tokio::time::timeout;
use tonic::{Status, body::Body};
use tonic_health::{
    pb::health_server::HealthServer,
    server::{HealthReporter, HealthService},
};
use tower::{Service, util::BoxCloneSyncService};
use uuid::Uuid;

use crate::{
    Caller, Inner,
    change::{
        own_views::OwnView,
        rights::{self, Rights},
        store,
    },
    cluster::key_rotation,
    identity::login::Logins,
    rpc::{auth_service::AuthApi, control_service::ControlApi, core_service::CoreApi, user_service::UserApi},
};

/// The largest change that is read, with some room for what wraps it.
const APPLY_BYTES_MAX: usize = 128 * 1024 * 1024 + 64 * 1024;
/// Any other call of the same service, and the changes of teams.
const CONTROL_BYTES_MAX: usize = 16 * 1024 * 1024 + 64 * 1024;
/// A Secret with both halves fits.
const CORE_BYTES_MAX: usize = 4 * 1024 * 1024;
const AUTH_BYTES_MAX: usize = 64 * 1024;
/// For own views, `ListPermissions`, `ListEvents` and the methods about tasks and marks, which need no Policy. 1,000 questions fit.
const QUESTIONS_BYTES_MAX: usize = 256 * 1024;
/// An own view gives its place back after this time, even if its message never ends.
const OWN_VIEW_WITHIN: Duration = Duration::from_secs(60);
/// The own views of the User API, which has no [`Rights`].
const USER_LISTS: [&str; 2] =
    ["/octelium.api.main.user.v1.MainService/ListService", "/octelium.api.main.user.v1.MainService/ListNamespace"];

/// See [`crate::Control::grpc`].
#[derive(Clone)]
pub struct Grpc {
    core: CoreServer,
    auth: AuthServer,
    login: LoginServiceServer,
    user: UserServer,
    control: ControlServiceServer,
    inner: Arc<Inner>,
}

type Boxed = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// What generic clients ask for: which methods there are, and whether they are served.
struct Tools {
    reflection: Boxed,
    /// The older version of reflection.
    reflection_alpha: Boxed,
    health: Boxed,
}

/// Makes what all calls share. That takes some milliseconds, for which otherwise the first caller would wait, and every
/// other call on its thread.
pub fn prepare() {
    descriptor::is_read(""); // makes the pool too
}

impl Tools {
    /// Made when first asked for: reflection holds all descriptors twice more, and few clients use it.
    fn shared() -> &'static Self {
        static TOOLS: OnceLock<Tools> = OnceLock::new();
        TOOLS.get_or_init(|| Self::new().expect("the generated descriptors are valid"))
    }

    fn new() -> Result<Self, tonic_reflection::server::Error> {
        let builder = || {
            tonic_reflection::server::Builder::configure()
                .register_encoded_file_descriptor_set(descriptor::BYTES)
                .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        };
        // Always SERVING: a node that answers serves.
        let health = HealthService::from_health_reporter(HealthReporter::new());
        Ok(Self {
            reflection: Boxed::new(builder().build_v1()?),
            reflection_alpha: Boxed::new(builder().build_v1alpha()?),
            health: Boxed::new(HealthServer::new(health)),
        })
    }
}

impl Grpc {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self {
            inner: inner.clone(),
            core: CoreServer::new(Arc::new(CoreApi(inner.clone()))),
            auth: AuthServer::new(Arc::new(AuthApi(inner.clone()))).max_decoding_message_size(AUTH_BYTES_MAX),
            login: LoginServiceServer::new(Arc::new(Logins(inner.clone()))).max_decoding_message_size(AUTH_BYTES_MAX),
            user: UserServer::new(Arc::new(UserApi(inner.clone()))).max_decoding_message_size(AUTH_BYTES_MAX),
            control: ControlServiceServer::new(Arc::new(ControlApi(inner))),
        }
    }
}

impl Service<Request<Body>> for Grpc {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Some(caller) = request.extensions().get::<Caller>() else { return self.dispatch(request) };
        let store = &self.inner.store;
        let is_shut_out = key_rotation::is_shut_out(&store.replica, &caller.session_uid);
        let session = Uuid::try_parse(&caller.session_uid).ok().and_then(|uid| store.views.sessions.get(uid.as_u128()));
        let mut is_own_view = USER_LISTS.contains(&request.uri().path());
        if let Some(call) = request.extensions().get::<Arc<OwnedRequest>>().filter(|call| rights::applies_to(call)) {
            let rights = Arc::new(Rights::of(store, session.clone(), call.clone()).in_use(store));
            is_own_view = rights.is_own_view();
            request.extensions_mut().insert(rights);
        }

        let admit = |session: Arc<SessionEntry>| self.inner.own_views.admit(&session, &self.inner.hooks.clock);
        let admitted = session.filter(|_| is_own_view).map(admit);
        let answering: Answer = match admitted {
            None => self.dispatch(request),
            Some(Ok(view)) => as_own_view(view, self.dispatch(request)),
            Some(Err(cause)) => Box::pin(async move { Ok(Status::from(cause).into_http()) }),
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                true = is_shut_out => Ok(Status::unauthenticated("the cluster's keys were replaced").into_http()),
                answer = answering => answer,
            }
        })
    }
}

impl Grpc {
    fn dispatch(&mut self, request: Request<Body>) -> Answer {
        let path = request.uri().path().strip_prefix('/').and_then(|path| path.split_once('/'));
        let is_read = descriptor::is_read(request.uri().path());
        let has_changes = path.is_some_and(|(_, method)| {
            matches!(method, "Apply" | "TestPolicies" | "ReplayAccessLog" | "CompareAccess")
        }) && !request.extensions().get::<Arc<Rights>>().is_some_and(|rights| rights.is_by_role());
        match path.map(|(service, _)| service) {
            Some("octelium.api.main.user.v1.MainService") if is_read => {
                self.after_catch_up(self.user.clone().call(request))
            }
            // What a change may do depends on what there is: a Policy that somebody has just attached can't be deleted.
            Some("octelium.api.main.core.v1.MainService") => {
                self.after_catch_up(within_memory(&self.core, CORE_BYTES_MAX, request))
            }
            Some("octelium.api.main.auth.v1.MainService") => self.auth.call(request),
            Some("octelium.control.v1.LoginService") => self.login.call(request),
            Some("octelium.api.main.user.v1.MainService") => self.user.call(request),
            Some("octelium.control.v1.ControlService") if has_changes => {
                within_memory(&self.control, APPLY_BYTES_MAX, request)
            }
            Some("octelium.control.v1.ControlService")
                if matches!(path, Some((_, "ListPermissions" | "ListEvents" | "ClearMarks")))
                    || request.extensions().get::<Arc<Rights>>().is_some_and(|rights| rights.is_own_view())
                    || path.is_some_and(|(_, method)| crate::identity::tasks::METHODS.contains(&method)) =>
            {
                within_memory(&self.control, QUESTIONS_BYTES_MAX, request)
            }
            Some("octelium.control.v1.ControlService") => within_memory(&self.control, CONTROL_BYTES_MAX, request),
            Some(tool) if tool.starts_with("grpc.") => {
                if request.extensions().get::<Caller>().is_none() {
                    return Box::pin(async { Ok(Status::unauthenticated("log in first").into_http()) });
                }
                match tool {
                    "grpc.reflection.v1.ServerReflection" => Tools::shared().reflection.clone().call(request),
                    "grpc.reflection.v1alpha.ServerReflection" => {
                        Tools::shared().reflection_alpha.clone().call(request)
                    }
                    "grpc.health.v1.Health" => Tools::shared().health.clone().call(request),
                    _ => unknown(),
                }
            }
            _ => unknown(),
        }
    }
}

type Answer = <Grpc as Service<Request<Body>>>::Future;

impl Grpc {
    /// Makes a call once this node has every change that was acknowledged anywhere before.
    fn after_catch_up(&self, reading: Answer) -> Answer {
        let replica = self.inner.store.replica.clone();
        Box::pin(async move {
            if let Err(error) = store::catch_up(&replica).await {
                return Ok(Status::unavailable(error.to_string()).into_http());
            }
            reading.await
        })
    }
}

fn as_own_view(view: OwnView, answering: Answer) -> Answer {
    Box::pin(async move {
        let late = |_| Ok(Status::deadline_exceeded("the call took too long; try again").into_http());
        timeout(OWN_VIEW_WITHIN, view.run(answering)).await.unwrap_or_else(late)
    })
}

fn within_memory<S>(server: &Server<S>, bytes_max: usize, request: Request<Body>) -> Answer
where
    S: Dispatch + Send + Sync + ?Sized + 'static,
{
    let mut server = server.clone().max_decoding_message_size(bytes_max);
    Box::pin(async move {
        match receive::message(request, bytes_max).await {
            Ok(request) => server.call(request).await,
            Err(status) => Ok(status.into_http()),
        }
    })
}

fn unknown() -> <Grpc as Service<Request<Body>>>::Future {
    Box::pin(async { Ok(Status::unimplemented("this server has no such service").into_http()) })
}
