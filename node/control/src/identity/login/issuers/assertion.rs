//! Starts a short Session for a program that shows a token of its platform.

use std::{sync::Arc, time::Duration};

use octelium_actors::{
    issuers::{Issuer, Vouched},
    sessions::SessionEntry,
};
use octelium_api::{
    Kind, Object,
    auth::{AuthenticateWithAssertionRequest, SessionToken},
    core::{Scope, session::status},
    duration,
    meta::ObjectReference,
};
use octelium_login::jwt::Unverified;
use tonic::{Response, Status};
use uuid::Uuid;

use super::{Stage, TokenRefusal, Verified, invalid, withdrawal::KEY_ANNOTATION};
use crate::{
    ClientInfo,
    change::rejection::Rejection,
    identity::{
        auth::{
            self,
            credential::session_of,
            scope,
            session::{self, By, New, Tokens},
        },
        login::{Logins, Reason, Refusal},
    },
};

const SESSION_LIFE: Duration = Duration::from_secs(60 * 60);

/// What the access log says of an assertion. It goes with the answer, among its extensions or as the source of its [`Status`].
#[derive(Clone, thiserror::Error)]
#[error("an assertion for `{provider}`")]
pub struct Asserted {
    /// Its name; empty if none was found.
    pub provider: String,
    /// The new Session, if this node's view has it.
    pub outcome: Result<Option<Arc<SessionEntry>>, Refusal>,
}

impl std::fmt::Debug for Asserted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

impl From<TokenRefusal> for Asserted {
    fn from(TokenRefusal { provider, refusal, .. }: TokenRefusal) -> Self {
        Self { provider, outcome: Err(refusal) }
    }
}

impl Logins {
    /// `AuthenticateWithAssertion`.
    pub(crate) async fn authenticate(
        &self,
        request: AuthenticateWithAssertionRequest,
        client: &ClientInfo,
    ) -> Result<Response<SessionToken>, Status> {
        let scopes = scope::parse_all(&request.scopes).map_err(|error| Rejection::at("scopes", error))?;
        let (named, kind) = (request.identity_provider_ref.unwrap_or_default(), session::kind_for(client));
        let refused = match self.assert(&request.assertion, &named, (kind, scopes), client).await {
            Ok((tokens, asserted)) => {
                let mut response = auth::answer(Some(tokens))?;
                response.extensions_mut().insert(asserted);
                return Ok(response);
            }
            Err(refused) => refused,
        };
        // Anyone can get a genuine token of a shared issuer, so no answer tells of Users or rules.
        let mut status = match refused.refusal.reason {
            _ if refused.is_passing() => Status::unavailable("the assertion can't be verified now; try again"),
            Reason::TooManyAttempts => Status::resource_exhausted(Reason::TooManyAttempts.sentence()),
            Reason::NotAdmitted | Reason::RuleFailed | Reason::Blocked | Reason::LimitReached => {
                Status::permission_denied("the assertion isn't admitted; the node's access log says why")
            }
            _ => Status::unauthenticated("the assertion isn't accepted; the node's access log says why"),
        };
        if !refused.is_passing() {
            self.0.throttle.failed(client, self.now_unix());
        }
        status.set_source(Arc::new(Asserted::from(refused)));
        Err(status)
    }

    /// Starts a Session of this type and with these scopes. `named` may narrow the providers down. Callers count failures.
    pub(crate) async fn assert(
        &self,
        text: &str,
        named: &ObjectReference,
        (kind, scopes): (status::Type, Vec<Scope>),
        client: &ClientInfo,
    ) -> Result<(Tokens, Asserted), TokenRefusal> {
        // It often comes from a file, with a line break.
        let token = Unverified::parse(text.trim()).map_err(invalid)?;
        if !self.0.throttle.slow_down(client, self.now_unix()).await {
            return Err(Reason::TooManyAttempts.because("too many failures from this address").into());
        }
        self.0.store.catch_up_views().await.map_err(Refusal::from)?;
        let issuers = self.issuers();
        let is_named = |issuer: &Issuer| {
            ["", issuer.name()].contains(&&*named.name) && ["", issuer.object().uid()].contains(&&*named.uid)
        };
        let possible: Vec<_> =
            issuers.all().filter(|issuer| !issuer.block.is_bearer_only && is_named(issuer)).collect();
        let vouch = |issuer: &Arc<Issuer>, verified: Verified| {
            let vouched = issuers.vouch(issuer, &verified.claims, self.0.store.now().unix_nanos())?;
            Ok((issuer.clone(), vouched, verified.fingerprint))
        };
        let (issuer, vouched, fingerprint) = self.identify(&token, &possible, "without `isBearerOnly`", vouch).await?;
        let started = self.start_session(&issuer, &fingerprint, &vouched, (kind, scopes), client).await;
        started.map_err(|refusal| Stage::User.refuses(&issuer, refusal))
    }

    async fn start_session(
        &self,
        issuer: &Issuer,
        fingerprint: &str,
        Vouched { user, info, proof, .. }: &Vouched,
        (kind, scopes): (status::Type, Vec<Scope>),
        client: &ClientInfo,
    ) -> Result<(Tokens, Asserted), Refusal> {
        let life_max = Some(issuer.block.session_duration.as_ref().and_then(duration::to_std).unwrap_or(SESSION_LIFE));
        let done = self.change(|plan| {
            let state = plan.state().clone();
            let present = |kind, of: &Object| {
                let stored = state.get(kind, of.uid()).map(|stored| &stored.object);
                stored.filter(|object| object.resource_version() == of.resource_version())
            };
            let present =
                present(Kind::IdentityProvider, issuer.object()).and(present(Kind::User, &user.user.stored().object));
            let Some(Object::User(user)) = present else {
                return Err(Reason::Unavailable.because("the provider or the User was changed meanwhile"));
            };
            if session::has_left(plan.state(), user) {
                return Err(Reason::Blocked.because("the User is disabled or locked"));
            }
            let new = New { user, by: By::Person(info, proof), kind, scopes: scopes.clone(), life_max, client };
            let mut session = session::make_for_person(plan, &new)?;
            let annotations = &mut session.metadata.get_or_insert_default().annotations;
            annotations.insert(KEY_ANNOTATION.to_owned(), fingerprint.to_owned());
            Ok(plan.make(session))
        });
        let done = done.await?;
        let tokens = session_of(done.object(&done.value)).and_then(|it| session::tokens(it, &self.0.token_keys()));
        let tokens = tokens.ok_or_else(|| Reason::Unavailable.because("the tokens can't be made now"))?;
        let entry = Uuid::parse_str(&done.value.1).ok().and_then(|uid| self.0.store.views.sessions.get(uid.as_u128()));
        Ok((tokens, Asserted { provider: issuer.name().to_owned(), outcome: Ok(entry) }))
    }
}
