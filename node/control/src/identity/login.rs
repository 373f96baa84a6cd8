//! The log-in of people: everything that the portal's pages, and the command line's calls, can do.
//!
//! A log-in that has only begun is stored nowhere. Its state travels sealed, and is spent in the change that makes the Session.

mod address;
mod approval;
mod back_channel;
mod browser;
mod cached;
mod check;
mod codes;
mod console;
mod device_code;
mod documentation;
mod exchange;
mod factors;
pub(crate) mod id_jag;
pub(crate) mod issuers;
mod offers;
mod overview;
mod own_views;
mod passkeys;
mod people;
mod personal_keys;
mod provider;
mod providers;
mod recheck;
mod record;
mod refusal;
mod rounds;
mod rules;
pub mod snippets;
mod spent;
mod subject_tokens;
mod urgent;

use std::sync::Arc;

use octelium_actors::{login as state, router::Routes, sessions::SessionEntry};
use octelium_api::{Kind, core::service::spec::config::Tls};
use octelium_http::client::HttpClient;
use octelium_tokens::{TokenKeys, sealer::Sealer};
use parking_lot::Mutex;
use tonic::Code;

pub use self::{
    address::Address,
    approval::Callback,
    browser::{Browser, LoggedIn},
    codes::TotpOffer,
    console::{Borrowed, CallingToken},
    device_code::DeviceRequest,
    documentation::{Documentation, Place, has_public_documentation},
    factors::{Factor, Registered},
    issuers::{Asserted, KubernetesApi, TokenRefusal},
    offers::{OwnAuthority, Protocol},
    passkeys::Challenge,
    personal_keys::{Namesake, Revoked},
    provider::{Attempt, Begin, Finished, ProviderResponse},
    refusal::{Reason, Refusal},
};
pub(crate) use self::{
    device_code::{Polled, occupancy},
    exchange::Exchanger,
    factors::{Holder, enforce as enforce_factors, is_abandoned},
    record::{count_suspended, is_suspended},
    spent::{Once, sweep},
};
use crate::{
    ClientInfo, Control, Inner,
    change::{
        operation,
        own_views::OwnView,
        plan::{Actor, Plan},
        store::Done,
    },
};

/// Begins the keys that hold what is spent, and open device codes.
pub(crate) const KEY_PREFIX: &str = "login/";
pub(crate) const DEVICE_CODE_PREFIX: &str = device_code::PREFIX;

/// Makes a client with a provider's settings for TLS.
pub type HttpClients = Box<dyn Fn(&Control, Option<&Tls>) -> Result<Arc<dyn HttpClient>, String> + Send + Sync>;

/// What a node remembers for log-ins. All of it can be lost.
#[derive(Default)]
pub(crate) struct Memory {
    /// Fetches the metadata documents of OAuth clients, which must not hold up providers.
    documents: std::sync::OnceLock<Arc<dyn HttpClient>>,
    providers: providers::Providers,
    rules: rules::Rules,
    polls: device_code::Polls,
    documentation: documentation::Queue,
    /// Whether this node begins no more rechecks. Those under way hold it for reading.
    has_stopped_rechecks: tokio::sync::RwLock<bool>,
    /// The JWKS, with the keys and the minute for which it was made. Anyone may ask for it, and deriving it takes time.
    identity_keys: Mutex<Option<(Arc<TokenKeys>, i64, String)>>,
}

/// The control plane's side of log-ins. Clones are handles to the same one.
#[derive(Clone)]
pub struct Logins(pub(crate) Arc<Inner>);

/// A provider on the log-in page.
pub struct Choice {
    pub name: String,
    pub label: String,
}

impl Control {
    pub fn logins(&self) -> Logins {
        Logins(self.inner.clone())
    }

    /// Waits until requests are decided by every change that any node has acknowledged. Returns `false` if that can't be confirmed.
    pub async fn catch_up(&self) -> bool {
        self.inner.store.catch_up_views().await.is_ok()
    }

    /// `GET /.well-known/jwks.json`.
    pub fn identity_keys(&self) -> String {
        let (keys, now) = (self.token_keys(), self.inner.store.now().unix());
        let mut known = self.inner.login.identity_keys.lock();
        known.take_if(|(of, minute, _)| !Arc::ptr_eq(of, &keys) || *minute != now / 60);
        known.get_or_insert_with(|| (keys.clone(), now / 60, keys.identity_keys(now))).2.clone()
    }
}

impl Logins {
    /// Finds a page of the portal its place in the share that the User's calls of the API count in too.
    pub fn admit_page(&self, session: &SessionEntry) -> Result<OwnView, Refusal> {
        self.0.own_views.admit(session, &self.0.hooks.clock).map_err(|cause| Reason::TooManyCalls.because(cause))
    }

    pub fn now_unix(&self) -> i64 {
        self.0.store.now().unix()
    }

    pub fn routes(&self) -> Arc<Routes> {
        self.0.store.views.routes.load_full()
    }

    pub fn sealer(&self) -> Sealer {
        Sealer::new(&self.0.token_keys())
    }

    /// The origin of the portal, as browsers write it.
    pub fn origin(&self) -> String {
        self.origin_of(&self.0.store.domain)
    }

    pub fn origin_of(&self, host: &str) -> String {
        octelium_tokens::browser::origin_of(host, &self.0.public_url)
    }

    pub fn has_passkey_login(&self) -> bool {
        state::has_passkey_login(&self.0.store.state())
    }

    /// The providers that people can choose from.
    pub fn choices(&self) -> Vec<Choice> {
        let state = self.0.store.state();
        let choices = state.list(Kind::IdentityProvider).filter_map(|stored| {
            let provider = state::offered(stored)?;
            let labels = [&provider.spec.as_ref()?.display_name, &provider.metadata.as_ref()?.display_name];
            let name = stored.object.name().to_owned();
            Some(Choice { label: labels.into_iter().find(|label| !label.is_empty()).unwrap_or(&name).clone(), name })
        });
        choices.collect()
    }

    pub(crate) fn document_client(&self) -> Result<Arc<dyn HttpClient>, Refusal> {
        let clients = self.0.hooks.login_clients.as_ref();
        let clients = clients.ok_or_else(|| Reason::Unavailable.because("this node has no HTTP client"))?;
        // A client costs nothing before its first request.
        let new = clients(&Control { inner: self.0.clone() }, None).map_err(|it| Reason::Unavailable.because(it))?;
        Ok(self.0.login.documents.get_or_init(|| new).clone())
    }

    /// Makes a change. Many tabs at many nodes may all write one User, so it is tried more often than others.
    pub(crate) async fn change<T: Send>(
        &self,
        mut build: impl FnMut(&mut Plan) -> Result<T, Refusal> + Send,
    ) -> Result<Done<T>, Refusal> {
        let actor = Actor { operation: operation::LOGIN.to_owned(), ..Actor::default() };
        let mut rounds = 1..4;
        loop {
            match self.0.store.change(&actor, &mut build).await {
                Err(refusal) if refusal.code == Some(Code::OutOfRange) && rounds.next().is_some() => {}
                done => return done,
            }
        }
    }

    /// Runs an attempt that strangers can make, and slows down an address whose attempts keep failing.
    async fn throttled<T>(
        &self,
        client: &ClientInfo,
        attempt: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        if !self.0.throttle.slow_down(client, self.now_unix()).await {
            return Err(Reason::TooManyAttempts.because("too many failures from this address"));
        }
        attempt.await.inspect_err(|refusal| {
            if !matches!(refusal.reason, Reason::Unavailable | Reason::ProviderUnavailable) {
                self.0.throttle.failed(client, self.now_unix());
            }
        })
    }
}
