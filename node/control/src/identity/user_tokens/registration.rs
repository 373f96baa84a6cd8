//! The client that the gateway has registered at an issuer, for the whole cluster. A node marks the record through the log,
//! registers, and stores the result before anybody uses it.
//!
//! Each connection keeps a copy of the client that made it, so registering again orphans no refresh token.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use octelium_actors::router::user_token::UserClient;
use octelium_api::Kind;
use octelium_consensus::{State, Stored, Write, seal::head, spawn::boxed, state::keyspace::REGISTRATIONS};
use octelium_login::{
    reach::Reach,
    registration::{Credentials, Endpoint, SCOPES_MAX},
};
use octelium_tokens::{
    browser::{derive, random},
    seal,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use zeroize::Zeroizing;

use super::{
    PATIENCE,
    consent::STATE_SECONDS,
    http_client,
    renew::{MARK_LASTS, MARK_SECONDS_MAX, PAUSE_SECONDS},
};
use crate::{
    Inner,
    change::{keys::open_key, plan::Plan},
    identity::login::{Logins, Reason, Refusal},
};

/// What one upstream needs of the client.
pub(super) struct Need {
    pub issuer: String,
    /// What [`upstream_id`] makes.
    pub upstream: String,
    pub scopes: Vec<String>,
    pub redirect_uri: String,
    pub endpoint: Endpoint,
    pub reach: Reach,
}

/// As it is sealed.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Registration {
    issuer: String,
    /// Those that use it. Each is in one registration, however many issuers it names in turn.
    upstreams: BTreeSet<String>,
    client: Option<Registered>,
    /// Set while a node registers, which then no other does.
    mark: Option<Mark>,
    failure: Option<Failure>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Registered {
    credentials: Credentials,
    redirect_uri: String,
    scopes: Vec<String>,
    /// From then on, its secret could expire while a person is at the provider.
    replace_unix: i64,
}

#[derive(Serialize, Deserialize)]
struct Mark {
    id: String,
    since_unix: i64,
}

/// The last attempt's, which answers the same upstream for a moment.
#[derive(Clone, Serialize, Deserialize)]
struct Failure {
    upstream: String,
    cause: String,
    is_passing: bool,
    at_unix: i64,
}

enum Step {
    Use(Credentials),
    /// The client fits, but the upstream is new to it.
    Join,
    Fail(Refusal),
    Wait,
    Register,
}

/// Stands for all that decides which issuer an upstream has. Unlike a binding, it outlasts other edits of the Service.
pub(super) fn upstream_id(client: &UserClient) -> String {
    derive("upstream", format!("{} {}", client.upstream, client.block.issuer_url).as_bytes())
}

fn upstreams_of(service: &Stored) -> Vec<String> {
    UserClient::all(&service.object).iter().filter(|one| one.block.client_id.is_empty()).map(upstream_id).collect()
}

fn key_name(issuer: &str) -> String {
    format!("{REGISTRATIONS}{}", derive("issuer", issuer.as_bytes()))
}

impl Failure {
    fn refusal(&self) -> Refusal {
        match self.is_passing {
            true => Reason::ProviderUnavailable.because(format!("the gateway can't register now: {}", self.cause)),
            false => Reason::ProviderInvalid.because(format!(
                "the gateway can't register: {}; set `scopes`, `registration` or `clientID`",
                self.cause
            )),
        }
    }
}

impl Registration {
    fn open(inner: &Inner, state: &State, name: &str) -> Option<Self> {
        serde_json::from_slice(&open_key(state, &inner.store.sealing, name)?).ok()
    }

    /// An empty one if there is none.
    fn at(inner: &Inner, state: &State, issuer: &str) -> Self {
        Self { issuer: issuer.to_owned(), ..Self::open(inner, state, &key_name(issuer)).unwrap_or_default() }
    }

    fn all(inner: &Inner, state: &State) -> Vec<Self> {
        state.key_names(REGISTRATIONS).filter_map(|name| Self::open(inner, state, name)).collect()
    }

    /// Replaces it unless another node comes first. Without upstreams, it is deleted.
    fn write(&self, inner: &Inner, plan: &mut Plan) {
        let name = key_name(&self.issuer);
        if self.upstreams.is_empty() {
            return plan.key(Write::DeleteKey { name });
        }
        let json = Zeroizing::new(serde_json::to_vec(self).expect("it has only texts and numbers"));
        let was = plan.state().key(&name).map(|sealed| head(sealed).to_vec());
        plan.key(Write::PutKeyIf { sealed: seal::seal_key(&inner.store.sealing, &name, &json), name, was });
    }

    /// Writes it as the only one of this upstream.
    fn write_for(mut self, inner: &Inner, plan: &mut Plan, upstream: &str) {
        if self.upstreams.insert(upstream.to_owned()) {
            retain_upstreams(inner, plan, |other| other != upstream);
        }
        self.write(inner, plan);
    }

    fn step(&self, inner: &Inner, need: &Need) -> Step {
        let now = inner.store.now().unix();
        let fits = |client: &Registered| {
            now < client.replace_unix
                && client.redirect_uri == need.redirect_uri
                && need.scopes.iter().all(|scope| client.scopes.contains(scope))
        };
        let is_recent =
            |failure: &Failure| failure.upstream == need.upstream && (now - failure.at_unix).abs() < PAUSE_SECONDS;
        let is_abandoned = |mark: &Mark| {
            now - mark.since_unix > MARK_SECONDS_MAX || inner.user_tokens.awaited_for(&mark.id) > MARK_LASTS
        };
        match self {
            Self { client: Some(client), .. } if fits(client) => match self.upstreams.contains(&need.upstream) {
                true => Step::Use(client.credentials.clone()),
                false => Step::Join,
            },
            Self { failure: Some(failure), .. } if is_recent(failure) => Step::Fail(failure.refusal()),
            Self { mark: Some(mark), .. } if !is_abandoned(mark) => Step::Wait,
            _ => Step::Register,
        }
    }

    /// A provider may hold a client to the scopes that it has registered, so those of other Services stay.
    fn scopes_with(&self, need: &Need) -> Vec<String> {
        let earlier = self.client.iter().flat_map(|client| &client.scopes);
        let all = need.scopes.iter().chain(earlier.filter(|scope| !need.scopes.contains(scope)));
        all.take(2 * SCOPES_MAX).cloned().collect()
    }
}

impl Logins {
    /// What providers show people.
    pub(super) fn client_name(&self) -> String {
        format!("Octelium at {}", self.0.store.domain)
    }

    /// The cluster's client at an issuer, which is registered first if none fits.
    pub(super) async fn registered(&self, need: Need) -> Result<Credentials, Refusal> {
        let getting = timeout(PATIENCE, Box::pin(self.await_registration(Arc::new(need)))).await;
        getting.unwrap_or_else(|_| Err(Reason::ProviderUnavailable.because("the gateway is still registering")))
    }

    async fn await_registration(&self, need: Arc<Need>) -> Result<Credentials, Refusal> {
        let turn = self.0.user_tokens.turn(&key_name(&need.issuer), 1).await;
        let turn = Arc::new(turn.map_err(|cause| Reason::ProviderUnavailable.because(cause))?);
        let mut feed = self.0.store.replica.watch();
        loop {
            let state = feed.borrow_and_update().clone();
            match Registration::at(&self.0, &state, &need.issuer).step(&self.0, &need) {
                Step::Use(credentials) => return Ok(credentials),
                Step::Fail(refusal) => return Err(refusal),
                Step::Wait => drop(timeout(Duration::from_secs(1), feed.changed()).await),
                Step::Join => {
                    let joining = self.change(|plan| {
                        Registration::at(&self.0, plan.state(), &need.issuer).write_for(&self.0, plan, &need.upstream);
                        Ok(())
                    });
                    joining.await?;
                }
                Step::Register => {
                    let (logins, need, turn) = (self.clone(), need.clone(), turn.clone());
                    #[allow(
                        clippy::disallowed_methods,
                        reason = "it must outlive its caller; `turn` bounds how many run"
                    )]
                    let registering = tokio::spawn(boxed(async move {
                        let _turn = turn;
                        Box::pin(logins.register_client(&need)).await
                    }));
                    if let Some(credentials) =
                        registering.await.map_err(|error| Reason::Unavailable.because(error))??
                    {
                        return Ok(credentials);
                    }
                }
            }
        }
    }

    /// `None` if another node has come first.
    async fn register_client(&self, need: &Need) -> Result<Option<Credentials>, Refusal> {
        let (inner, id) = (&*self.0, random());
        let http = need.reach.confine(http_client(inner).map_err(|cause| Reason::Unavailable.because(cause))?);
        let marking = self.change(|plan| {
            let present = Registration::at(inner, plan.state(), &need.issuer);
            if !matches!(present.step(inner, need), Step::Register) {
                return Ok(None);
            }
            let scopes = present.scopes_with(need);
            let mark = Some(Mark { id: id.clone(), since_unix: plan.now().unix() });
            Registration { mark, failure: None, ..present }.write_for(inner, plan, &need.upstream);
            Ok(Some(scopes))
        });
        let Some(scopes) = marking.await?.value else { return Ok(None) };
        let outcome = need.endpoint.register(&http, &self.client_name(), &need.redirect_uri, &scopes).await;
        let now = self.now_unix();
        let outcome = match outcome.map_err(Refusal::from) {
            Ok(credentials) => {
                tracing::info!(issuer = need.issuer, "the gateway has registered as a client");
                let replace_unix =
                    credentials.expires_unix.map_or(i64::MAX, |at| at - ((at - now) / 2).min(STATE_SECONDS));
                Ok(Registered { credentials, redirect_uri: need.redirect_uri.clone(), scopes, replace_unix })
            }
            Err(Refusal { reason, cause, .. }) => {
                let is_passing = reason == Reason::ProviderUnavailable;
                Err(Failure { upstream: need.upstream.clone(), cause, is_passing, at_unix: now })
            }
        };
        let storing = self.change(|plan| {
            let mut present = Registration::at(inner, plan.state(), &need.issuer);
            if present.mark.take_if(|mark| mark.id == id).is_none() {
                return Ok(false);
            }
            match outcome.clone() {
                Ok(client) => present.client = Some(client),
                Err(failure) => present.failure = Some(failure),
            }
            present.write(inner, plan);
            Ok(true)
        });
        let is_stored = storing.await?.value;
        outcome.map(|client| is_stored.then_some(client.credentials)).map_err(|failure| failure.refusal())
    }
}

/// The client at an issuer as it is, also if it is due to be replaced.
pub(super) fn present(inner: &Inner, issuer: &str) -> Option<Credentials> {
    Some(Registration::at(inner, &inner.store.state(), issuer).client?.credentials)
}

/// Forgets a client that its issuer no longer knows, unless it was replaced already.
pub(super) fn forget(inner: &Inner, plan: &mut Plan, issuer: &str, client_id: &str) {
    let mut present = Registration::at(inner, plan.state(), issuer);
    if present.client.take_if(|client| client.credentials.id == client_id).is_some() {
        present.write(inner, plan);
    }
}

/// Forgets the registrations of a Service's upstreams, and returns their issuers.
pub(super) fn reset(inner: &Inner, plan: &mut Plan, service: &str) -> Vec<String> {
    let own = plan.state().by_name(Kind::Service, service).map(|stored| upstreams_of(stored)).unwrap_or_default();
    let mut all = Registration::all(inner, plan.state());
    all.retain(|one| own.iter().any(|upstream| one.upstreams.contains(upstream)));
    all.iter().for_each(|one| plan.key(Write::DeleteKey { name: key_name(&one.issuer) }));
    all.into_iter().map(|one| one.issuer).collect()
}

/// The upstreams that registrations have, and no Service has any more.
pub(super) fn unused(inner: &Inner, state: &State) -> BTreeSet<String> {
    let mut unused: BTreeSet<_> = Registration::all(inner, state).into_iter().flat_map(|one| one.upstreams).collect();
    for service in state.list(Kind::Service) {
        if unused.is_empty() {
            break;
        }
        for upstream in upstreams_of(service) {
            unused.remove(&upstream);
        }
    }
    unused
}

pub(super) fn retain_upstreams(inner: &Inner, plan: &mut Plan, is_kept: impl Fn(&str) -> bool) {
    for mut one in Registration::all(inner, plan.state()) {
        let count = one.upstreams.len();
        one.upstreams.retain(|upstream| is_kept(upstream));
        if one.upstreams.len() < count {
            one.write(inner, plan);
        }
    }
}
