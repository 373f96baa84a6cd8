//! Endpoints that the gateway answers itself. No Service can take their place.

use std::{pin::Pin, rc::Rc, sync::Arc};

use bytes::Bytes;
use octelium_actors::{
    approval::{Found, Wanted},
    router::Routes,
    sessions::{
        SessionEntry,
        voice::{Secret, SecretRequest},
    },
};
use octelium_api::{core::session::status::MarkSource, user::Approval};
use octelium_http::Response;
pub use octelium_plugins::compression::Coding;

use super::{Now, Proxy, exchange::Exchange, respond::Rejection};

pub type ResponseFuture<'a> = Pin<Box<dyn Future<Output = Result<Response, Rejection>> + 'a>>;
pub type SessionFuture<'a> = Pin<Box<dyn Future<Output = Result<Arc<SessionEntry>, Rejection>> + 'a>>;
pub type SecretFuture<'a> = Pin<Box<dyn Future<Output = Result<Secret, Rejection>> + 'a>>;

/// What a person is told at a Service's host.
pub enum Notice<'a> {
    /// `url`: that of the page. `is_blocked`: a gate has refused it, not a policy.
    Denied {
        session: &'a SessionEntry,
        url: &'a str,
        is_blocked: bool,
    },
    /// A form needs a log-in first. `code`: that of the refusal.
    FormNotSent {
        login_url: &'a str,
        code: &'a str,
    },
    CookiesBlocked,
    /// A link of a handshake is damaged or was made for another host.
    InvalidLink,
}

/// The gateway's own endpoints, e.g. those of OAuth2.
pub trait BuiltInEndpoints {
    /// Whether the request is for one of these endpoints. Only the host and the path of the exchange are known yet.
    fn serves(&self, exchange: &Exchange, routes: &Routes) -> bool;

    /// Answers such a request.
    fn answer<'a>(
        &'a self,
        proxy: &'a Rc<Proxy>,
        exchange: &'a mut Exchange,
        routes: &'a Routes,
        now: Now,
    ) -> ResponseFuture<'a>;

    /// A page for a refusal with this decision ID.
    fn page(&self, notice: Notice<'_>, decision: &str) -> Response;

    /// The Session of a JWT that one of these providers has signed.
    fn verify_jwt<'a>(&'a self, providers: &'a [String], token: &'a str) -> SessionFuture<'a>;

    /// Waits until the views have all that any node has acknowledged. Returns `false` if that can't be confirmed.
    fn catch_up(&self) -> Pin<Box<dyn Future<Output = bool> + '_>>;

    /// Waits until the views have the key of owned IDs. Returns `false` while a member is too old for it.
    fn ensure_owner_key(&self) -> Pin<Box<dyn Future<Output = Result<bool, Rejection>> + '_>>;

    /// The approval that was asked for this request and isn't used yet. It waits for a pending one as long as the request would.
    fn find_approval(&self, wanted: Wanted) -> Pin<Box<dyn Future<Output = Result<Option<Found>, Rejection>> + '_>>;

    /// Uses up the request's approval if that has the ID `to_use`, and then returns it in state `USED`. Otherwise it returns the
    /// request's present one, which it makes if there is none.
    fn approval(
        &self,
        wanted: Wanted,
        to_use: Option<String>,
    ) -> Pin<Box<dyn Future<Output = Result<Approval, Rejection>> + '_>>;

    /// Waits until the view of Sessions has all marks that any node has acknowledged.
    fn catch_up_marks(&self) -> Pin<Box<dyn Future<Output = Result<(), Rejection>> + '_>>;

    /// Gives these marks to the Session with the uid `owner`. Returns the names of those that it lacked.
    fn mark(
        &self,
        owner: String,
        marks: Vec<MarkSource>,
    ) -> Pin<Box<dyn Future<Output = Result<Vec<String>, Rejection>> + '_>>;

    /// Starts a task of the exchange's caller, as a browser's token for voice.
    fn create_client_secret(&self, exchange: &Exchange, request: SecretRequest) -> SecretFuture<'_>;

    /// Tries to give such a task more time. The view of Sessions shows the result.
    fn renew_client_secret(&self, task: String) -> Pin<Box<dyn Future<Output = ()> + '_>>;

    /// Sends an MCP letter to all nodes, this one included. Returns the answers of those that give one.
    fn ask_nodes(&self, letter: Vec<u8>) -> Pin<Box<dyn Future<Output = Vec<Bytes>> + '_>>;
}
