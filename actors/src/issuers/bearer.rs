//! The Session of a bearer JWT, or of a client certificate, which counts as a token here. It is in no view and no log: only the
//! workers that have seen the token hold it.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicI64, Ordering},
};

use aws_lc_rs::digest;
use octelium_api::{
    Object,
    core::{
        Session,
        identity_provider::spec::OidcIdentityToken,
        session::{self, spec::State, status},
        user,
    },
    meta::Metadata,
};
use octelium_consensus::Stored;
use octelium_policy::{Reads, Value};
use prost::Message;
use prost_types::Timestamp;
use uuid::Builder;

use super::{
    Authority, Issuer, Issuers, Refused, UserKey, Vouched, Why,
    rules::{identity_key, text},
};
use crate::{
    router::Route,
    sessions::{
        Principal, SessionEntry, Sessions,
        entry::{CredentialState, LiveToken},
    },
    subject::Resource,
};

/// What such a Session rests on.
pub struct Bearer {
    /// Who has signed the token.
    pub issuer: Arc<Issuer>,
    /// `ctx.claims`.
    pub claims: Value,
    /// A digest of the claims.
    pub id: u128,
    /// The JWT itself, for `userToken.exchange`. The root of a task has none, since it is never stored.
    pub token: OnceLock<Arc<str>>,
    /// The size of the claims as JSON.
    pub(crate) claims_bytes: usize,
    found_by: UserKey,
    key: Arc<SigningKey>,
}

/// A key of an issuer, shared by all Sessions of tokens that it has signed.
pub struct SigningKey {
    /// What identifies it among the issuer's keys.
    pub fingerprint: String,
    /// When the last of these Sessions expires.
    used_until_unix: AtomicI64,
    is_withdrawn: AtomicBool,
}

impl SigningKey {
    /// One without Sessions.
    pub fn new(fingerprint: &str) -> Self {
        Self { fingerprint: fingerprint.to_owned(), used_until_unix: 0.into(), is_withdrawn: false.into() }
    }

    /// Whether any of its Sessions hasn't expired.
    pub fn is_in_use(&self, now_unix: i64) -> bool {
        now_unix < self.used_until_unix.load(Ordering::Relaxed)
    }

    /// Ends its Sessions, with their requests in flight.
    pub fn withdraw(&self, view: &Sessions) {
        self.is_withdrawn.store(true, Ordering::Release);
        view.notify();
    }
}

impl Bearer {
    /// Whether the issuer has withdrawn the token's key. That changes no view, since fetched keys aren't in the log.
    #[inline]
    pub fn is_withdrawn(&self) -> bool {
        self.key.is_withdrawn.load(Ordering::Acquire)
    }

    /// Whether the Service lists its provider.
    pub fn is_taken_by(&self, route: &Route) -> bool {
        route.authentication.as_deref().is_some_and(|block| {
            let listed =
                if self.issuer.is_for_certificates() { &block.certificate_providers } else { &block.bearer_providers };
            listed.iter().any(|name| name == self.issuer.name())
        })
    }

    /// It stands for another User once that has one of these.
    pub(crate) fn user_keys(&self) -> [UserKey; 2] {
        [identity_key(&self.issuer, &self.claims), self.found_by.clone()]
    }

    /// All that [`Issuers::of_parent_token`] needs.
    pub(crate) fn to_parent_token(&self, expires_unix: i64) -> status::ParentToken {
        status::ParentToken {
            id: String::new(),
            provider: self.issuer.name().to_owned(),
            claims: self.claims.to_json().to_string(),
            signed_by: self.key.fingerprint.clone(),
            verified_by: verified_by(&self.issuer.block),
            expires_at: Some(Timestamp { seconds: expires_unix, nanos: 0 }),
        }
    }
}

/// The settings that say which tokens count. The keys aren't among them: a token ends only with its own.
fn trust(block: &OidcIdentityToken) -> OidcIdentityToken {
    OidcIdentityToken {
        r#type: block.r#type.clone().filter(|_| block.issuer.is_empty()),
        issuer: block.issuer.clone(),
        audience: block.audience.clone(),
        audience_claim: block.audience_claim.clone(),
        ..OidcIdentityToken::default()
    }
}

fn verified_by(block: &OidcIdentityToken) -> String {
    let settings = OidcIdentityToken { allow_id_tokens: block.allow_id_tokens, ..trust(block) };
    format!("{:032x}", u128::from_be_bytes(digest_of(settings.encode_to_vec())))
}

fn digest_of(bytes: impl AsRef<[u8]>) -> [u8; 16] {
    digest::digest(&digest::SHA256, bytes.as_ref()).as_ref().first_chunk().copied().unwrap_or_default()
}

impl Issuers {
    /// The Session of a token that `issuer` has signed. All tokens of one subject and User get the same uid on every
    /// node, so a new token doesn't reset a rate limit or lose what an MCP server has handed out.
    ///
    /// # Errors
    /// As [`Self::vouch`].
    pub fn session(
        &self,
        issuer: &Arc<Issuer>,
        key: Arc<SigningKey>,
        claims: Value,
        expires_unix: i64,
        now_unix_nanos: i64,
    ) -> Result<Arc<SessionEntry>, Refused> {
        let Vouched { user, info, proof, found_by, json } = self.vouch(issuer, &claims, now_unix_nanos)?;
        key.used_until_unix.fetch_max(expires_unix, Ordering::Relaxed);
        let subject = match text(&claims, "sub") {
            "" => format!("client {} {} {}", issuer.object().uid(), user.reference.uid, text(&claims, "client_id")),
            subject => format!("{} {} {subject}", issuer.object().uid(), user.reference.uid),
        };
        let uid = Builder::from_random_bytes(digest_of(&subject)).into_uuid();
        let id = u128::from_be_bytes(digest_of(&json));
        // Nobody can approve such a Session, so it stays closed where Sessions need that.
        let own = user.resource().and_then(|user| user.spec.as_ref()?.session.as_ref()).map(|it| it.default_state);
        let of_cluster = issuer.default_states[usize::from(user.kind != user::spec::Type::Human)];
        let state = own.into_iter().chain([of_cluster]).find(|state| *state != 0).unwrap_or(State::Active.into());
        let shown = Some(status::Authentication { info: Some(info), set_at: proof.at, ..Default::default() });
        let name = format!("{}-{}", user.reference.name, if issuer.is_for_certificates() { "cert" } else { "jwt" });
        let object = Object::from(Session {
            api_version: "core/v1".to_owned(),
            kind: "Session".to_owned(),
            metadata: Some(Metadata { name, uid: uid.to_string(), ..Metadata::default() }),
            spec: Some(session::Spec {
                expires_at: Some(Timestamp { seconds: expires_unix, nanos: 0 }),
                state,
                authorization: None,
            }),
            status: Some(session::Status {
                user_ref: Some((*user.reference).clone()),
                r#type: status::Type::Clientless.into(),
                initial_authentication: shown.clone(),
                authentication: shown,
                total_authentications: 1,
                proof: Some(proof),
                ..session::Status::default()
            }),
        });
        Ok(Arc::new(SessionEntry {
            uid: uid.as_u128(),
            reference: object.reference().into(),
            state: State::try_from(state).unwrap_or_default(),
            kind: status::Type::Clientless,
            expires_unix,
            is_locked: false,
            authenticator_action: status::AuthenticatorAction::Unset,
            scopes: Vec::new(),
            tokens: vec![LiveToken { id, until_unix: expires_unix }],
            credential: CredentialState::default(),
            key: None,
            last_use: None,
            is_provider_off: issuer.is_off,
            device: None,
            connection: None,
            task: None,
            bearer: Some(Box::new(Bearer {
                issuer: issuer.clone(),
                claims,
                id,
                token: OnceLock::new(),
                claims_bytes: json.len(),
                found_by,
                key,
            })),
            session: Resource::new(Arc::new(Stored { object, sealed: None, created_index: 0 })),
            policies: Vec::new(),
            index: self.table.changed_index(),
            reads: user.policies.iter().fold(Reads::default(), |reads, policy| reads | policy.reads()),
            was_hit: false.into(),
            principal: Principal::new(user.clone(), &CredentialState::default(), Box::default()),
            user,
        }))
    }

    /// The Session of the token that started a task at `started_unix`, if its provider would still take it. Fetched keys aren't in
    /// the log, so the control plane deletes the tasks of a withdrawn one.
    pub(crate) fn of_parent_token(&self, token: &status::ParentToken, started_unix: i64) -> Option<Arc<SessionEntry>> {
        let issuer = self.by_name.get(&token.provider).filter(|now| verified_by(&now.block) == token.verified_by)?;
        if issuer.is_for_certificates() && !issuer.authorities().iter().any(|it| it.fingerprint == token.signed_by) {
            return None;
        }
        let claims = Value::from_json(&serde_json::from_str(&token.claims).ok()?);
        let key = Arc::new(SigningKey::new(&token.signed_by));
        self.session(issuer, key, claims, token.expires_at?.seconds, started_unix.saturating_mul(1_000_000_000)).ok()
    }

    /// Whether nothing has changed that the Session of a bearer JWT was made from.
    pub fn is_current(&self, session: &SessionEntry) -> bool {
        let Some(Bearer { issuer, claims, found_by, .. }) = session.bearer.as_deref() else { return false };
        self.by_name.get(issuer.name()).is_some_and(|present| Arc::ptr_eq(present, issuer))
            && session.user.is_cached.load(Ordering::Acquire)
            // An identity comes before the rules.
            && (matches!(found_by, UserKey::Identity(..)) || self.identity(issuer, claims).is_none())
    }

    /// That Session as it is now, for a request in flight.
    ///
    /// # Errors
    /// If its key is withdrawn, or its token would be verified in another way now or no longer stands for the same User.
    pub fn renew(&self, session: &Arc<SessionEntry>, now_unix_nanos: i64) -> Result<Arc<SessionEntry>, Refused> {
        if session.bearer.as_deref().is_some_and(Bearer::is_withdrawn) {
            return Err(Why::NotAdmitted.because("the provider no longer has the token's key"));
        }
        let Some(bearer) = session.bearer.as_deref().filter(|_| !self.is_current(session)) else {
            return Ok(session.clone());
        };
        let issuer =
            self.by_name.get(bearer.issuer.name()).filter(|now| trust(&now.block) == trust(&bearer.issuer.block));
        let issuer = issuer.filter(|now| now.block.allow_id_tokens || !bearer.issuer.block.allow_id_tokens);
        let issuer = issuer.ok_or_else(|| Why::NotAdmitted.because("the provider is gone, or takes other tokens"))?;
        let is_trusted = |authority: &Authority| authority.fingerprint == bearer.key.fingerprint;
        if issuer.is_for_certificates() && !issuer.authorities().iter().any(is_trusted) {
            return Err(Why::NotAdmitted.because("the provider no longer trusts the certificate's CA"));
        }
        let renewed =
            self.session(issuer, bearer.key.clone(), bearer.claims.clone(), session.expires_unix, now_unix_nanos)?;
        if let Some((new, token)) = renewed.bearer.as_ref().zip(bearer.token.get()) {
            new.token.get_or_init(|| token.clone());
        }
        match renewed.uid == session.uid {
            true => Ok(renewed),
            false => Err(Why::NoUser.because("the token stands for another User now")),
        }
    }
}
