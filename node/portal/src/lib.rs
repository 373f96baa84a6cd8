//! The pages at the cluster's domain: log-in, second factors, approvals, and a person's own Services, Sessions and keys. The
//! [`console`] is there too.
//!
//! Pages are rendered here, and only passkeys and the playground need a script. All decisions are those of [`Logins`].

#![allow(missing_docs, reason = "a part of the node, in which a comment must say more than the name")]

mod assets;
mod chart;
pub mod console;
mod flow;
pub mod gateway;
mod month;
mod page;
mod pages;
mod records;
mod tasks;
mod visit;
mod words;

use std::sync::Arc;

pub use assets::asset;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Method};
use octelium_actors::sessions::SessionEntry;
use octelium_control::{
    ClientInfo, OwnView,
    login::{Logins, Reason, Refusal},
    user_tokens::CALLBACK_PREFIX,
};
pub use pages::{
    apis::is_public as is_public_documentation,
    notice::{denied, form_not_sent, refused},
};

use self::{
    pages::{
        account, apis, approvals, approve, calls, connect, consent, factors, invite, keys, login, logout, notice,
        playground, service, usage,
    },
    visit::Visit,
};

type Response = http::Response<Bytes>;
type Outcome = Result<Response, Refusal>;

pub struct Request {
    pub method: Method,
    pub path: String,
    pub query: String,
    pub headers: HeaderMap,
    /// That of a POST.
    pub body: Bytes,
    pub is_https: bool,
    pub client: ClientInfo,
    /// The ID of its access record.
    pub decision: String,
    pub api: console::api::Api,
    pub gateway: gateway::Gateway,
}

/// A response, and what its access record says.
pub struct Answer {
    pub response: Response,
    /// Values of `Set-Cookie`.
    pub cookies: Vec<String>,
    pub step: &'static str,
    /// Its name, if one takes part.
    pub provider: String,
    pub session: Option<Arc<SessionEntry>>,
    pub refusal: Option<Refusal>,
    /// A call whose answer takes the place of `response`.
    pub play: Option<Box<gateway::Play>>,
}

pub fn answer(logins: Logins, request: Request) -> impl Future<Output = Answer> {
    // Boxed, so that the pages are compiled here, and not by each caller.
    futures_util::FutureExt::boxed(respond(logins, request))
}

async fn respond(logins: Logins, request: Request) -> Answer {
    let mut visit = Visit::new(logins, request);
    let response = match Box::pin(route(&mut visit)).await {
        Ok(response) => response,
        Err(refusal) => notice::refusal(&mut visit, refusal),
    };
    visit.finish(response)
}

async fn route(visit: &mut Visit) -> Outcome {
    if console::entrance::is_path(&visit.request.path) {
        return Ok(console::entrance::answer(visit).await);
    }
    if let Some(provider) = visit.request.path.strip_prefix("/logout/").filter(|_| visit.request.method == Method::POST)
    {
        let provider = provider.to_owned();
        return Ok(Box::pin(logout::by_provider(visit, provider)).await);
    }
    let path = match visit.request.path.strip_prefix(connect::PATH) {
        Some(_) if visit.request.path.starts_with(CALLBACK_PREFIX) => "/connect/callback/HOST".to_owned(),
        Some(service) if octelium_api::name::is_service(service) => "/connect/SERVICE".to_owned(),
        _ if visit.request.path.starts_with(octelium_control::approvals::PATH) => "/approvals/ID".to_owned(),
        _ if let Some(path) = service::route(&visit.request.path) => path,
        _ => apis::route(&visit.request.path).unwrap_or_else(|| visit.request.path.clone()),
    };
    macro_rules! routes {
        ($($method:ident $path:literal => $step:literal $page:path,)*) => {
            match (&visit.request.method, path.as_str()) {
                $((&Method::$method, $path) => {
                    visit.step = $step;
                    visit.admit().await?;
                    within(visit.own_view.take(), Box::pin($page(visit))).await
                })*
                _ => Err(Reason::NotFound.because("the portal has no such page for this method")),
            }
        };
    }
    routes! {
        GET "/" => "portal" account::services,
        GET "/services/SERVICE" => "portal" service::show,
        GET "/services/SERVICE/ca.pem" => "portal" service::download_ca,
        GET "/playground" => "portal" playground::show,
        POST "/playground" => "playground" playground::call,
        GET "/apis/SERVICE" => "portal" apis::list,
        GET "/apis/SERVICE/operation" => "portal" apis::show,
        GET "/apis/SERVICE/openapi.json" => "portal" apis::download,
        GET "/sessions" => "portal" account::sessions,
        POST "/sessions" => "logout" account::end_sessions,
        GET "/connections" => "portal" connect::list,
        POST "/connections" => "connection" connect::end,
        GET "/connect/callback/HOST" => "connection" connect::callback,
        GET "/connect/SERVICE" => "connection" connect::show,
        GET "/approvals" => "portal" approvals::list,
        GET "/approvals/ID" => "portal" approvals::show,
        POST "/approvals/ID" => "approval" approvals::decide,
        GET "/tasks" => "portal" pages::tasks::show,
        POST "/tasks" => "portal" pages::tasks::act,
        GET "/teams" => "portal" pages::teams::show,
        POST "/teams" => "portal" pages::teams::answer,
        GET "/calls" => "portal" calls::show,
        GET "/usage" => "portal" usage::show,
        GET "/keys" => "portal" keys::list,
        POST "/keys" => "key" keys::create,
        POST "/keys/delete" => "key" keys::delete,
        GET "/login" => "login" login::show,
        GET "/login/start" => "start" login::start,
        POST "/login/passkey" => "passkey" login::passkey,
        GET "/callback" => "callback" login::callback,
        GET "/logout" => "logout" logout::show,
        POST "/logout" => "logout" logout::end,
        GET "/invite" => "invitation" invite::show,
        POST "/invite" => "invitation" invite::open,
        POST "/invite/accept" => "invitation" invite::accept,
        GET "/callback/success/approval" => "approval" approve::show_client,
        POST "/callback/success/approval" => "approval" approve::answer_client,
        GET "/oauth2/authorize" => "consent" consent::ask,
        POST "/oauth2/authorize" => "consent" consent::ask,
        GET "/device" => "device" approve::show_device,
        POST "/device" => "device" approve::answer_device,
        GET "/authenticators" => "portal" factors::list,
        GET "/authenticators/verify" => "factor" factors::ask,
        POST "/authenticators/verify" => "factor" factors::verify,
        GET "/authenticators/add" => "registration" factors::offer,
        POST "/authenticators/add" => "registration" factors::add,
        POST "/authenticators/skip" => "factor" factors::skip,
        POST "/authenticators/remove" => "registration" factors::remove,
        POST "/authenticators/recovery" => "registration" factors::renew_recovery,
    }
}

async fn within(view: Option<OwnView>, page: BoxFuture<'_, Outcome>) -> Outcome {
    match view {
        Some(view) => view.run(page).await,
        None => page.await,
    }
}

/// Reads a query as the log-in page does, for whoever feeds it arbitrary texts. Returns where it would lead.
#[doc(hidden)]
pub fn parse_flow(query: &str, origin: &str) -> (String, Option<String>) {
    let flow = flow::Flow::parse(query);
    (flow.query(), flow.destination(origin, None))
}
