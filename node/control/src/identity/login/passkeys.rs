//! Passkeys: for a log-in, as a second factor, and by invitation.

use aws_lc_rs::digest;
use octelium_actors::{login::has_passkey_login, sessions::SessionEntry};
use octelium_api::{
    Kind, Object,
    core::{
        Authenticator, User,
        authenticator::{
            spec::State,
            status::{Info, Type, info},
        },
        credential,
        session::status::authentication::info::authenticator::Mode,
        user,
    },
    login,
};
use octelium_login::passkey::{self, Assertion, Ceremony, Key, RelyingParty};
use octelium_tokens::{TokenKind, seal};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Browser, Factor, Holder, LoggedIn, Logins, Reason, Refusal, Registered, factors, spent::Once};
use crate::{
    change::plan::{Actor, Id, Plan},
    identity::auth::{
        credential::{PresentedToken, VerifiedCredential, verify_credential},
        session,
    },
};

const CHALLENGE_SECONDS: i64 = 15 * 60;

/// A ceremony for a page.
pub struct Challenge {
    /// The JSON for `navigator.credentials`.
    pub options: String,
    /// Comes back with the browser's response.
    pub state: String,
}

#[derive(Serialize, Deserialize)]
struct Begun {
    state: String,
    expires_unix: i64,
}

/// What a ceremony is for, and whose it is. Its state opens only for the same.
enum Purpose<'a> {
    Login(&'a Browser),
    Invitation(&'a Browser, &'a str),
    Show(&'a SessionEntry),
    Add(&'a SessionEntry),
    /// With the ID of the request's approval.
    Approve(&'a SessionEntry, &'a str),
}

impl Purpose<'_> {
    fn binding(&self) -> String {
        match self {
            Self::Login(browser) => format!("passkey login {}", browser.id),
            Self::Invitation(browser, token) => format!("passkey invitation {} {token}", browser.id),
            Self::Show(session) => format!("passkey show {}", session.reference.uid),
            Self::Add(session) => format!("passkey add {}", session.reference.uid),
            Self::Approve(session, id) => format!("passkey approve {} {id}", session.reference.uid),
        }
    }
}

impl Begun {
    fn once(&self) -> Once<'_> {
        Once { secret: &self.state, expires_unix: self.expires_unix }
    }
}

fn fido(authenticator: &Authenticator) -> Option<&info::Fido> {
    match authenticator.status.as_ref()?.info.as_ref()?.r#type.as_ref()? {
        info::Type::Fido(fido) => Some(fido),
        _ => None,
    }
}

fn key_id(factor: &Factor) -> Option<&Vec<u8>> {
    fido(&factor.resource).map(|fido| &fido.id)
}

/// A key that was added beside a provider stays a second factor, also after the User is unlinked.
pub(super) fn is_for_login(authenticator: &Authenticator) -> bool {
    fido(authenticator).is_some_and(|fido| fido.is_passkey)
}

/// An Authenticator for a key that the User doesn't have yet.
fn authenticator_of(plan: &Plan, user: &User, key: &Key, label: &str) -> Result<Authenticator, Refusal> {
    let known = Factor::all_of(plan.state(), user.metadata.as_ref().map_or("", |metadata| &metadata.uid));
    if known.iter().any(|factor| key_id(factor) == Some(&key.id)) {
        return Err(Reason::PasskeyInvalid.because("the key is registered already"));
    }
    let id_hash = digest::digest(&digest::SHA256, &key.id).as_ref().to_vec();
    let fido =
        info::Fido { id: key.id.clone(), id_hash, is_passkey: login::links(user).is_empty(), ..Default::default() };
    let mut authenticator = factors::new_authenticator(plan, user, Type::Fido, label)?;
    authenticator.status.get_or_insert_default().info = Some(Info { r#type: Some(info::Type::Fido(fido)) });
    Ok(authenticator)
}

/// Refuses a User who may not log in with a passkey alone.
fn check_user(plan: &Plan, user: &User) -> Result<(), Refusal> {
    let name = user.metadata.as_ref().map_or("", |metadata| &metadata.name);
    if !has_passkey_login(plan.state()) {
        Err(Reason::NotOffered.because("`authenticator.enablePasskeyLogin` isn't set"))
    } else if session::has_left(plan.state(), user)
        || user.spec.as_ref().is_some_and(|spec| spec.r#type() != user::spec::Type::Human)
    {
        Err(Reason::Blocked.because(format!("User `{name}` is disabled, locked or not HUMAN")))
    } else if let Err(cause) = session::check_team(plan.state(), user) {
        Err(Reason::Blocked.because(cause))
    } else if let Some(link) = login::links(user).first() {
        // The passkey would outlive their account there.
        Err(Reason::ProviderNeeded.because(format!("User `{name}` is linked to `{}`", login::provider_of(link))))
    } else {
        Ok(())
    }
}

impl Logins {
    /// Whether this build has passkeys at all.
    pub const HAS_PASSKEYS: bool = passkey::IS_BUILT;

    fn relying_party(&self) -> Result<RelyingParty, Refusal> {
        RelyingParty::new(&self.0.store.domain, &self.origin()).map_err(|error| Reason::NotOffered.because(error))
    }

    /// Slows down an address that keeps failing. Checking is cheap, so a valid key or invitation from there never waits.
    async fn delay_failures<T>(&self, browser: &Browser, outcome: Result<T, Refusal>) -> Result<T, Refusal> {
        let has_failed = outcome.as_ref().is_err_and(|refusal| refusal.reason != Reason::Unavailable);
        if has_failed && self.0.throttle.failed(&browser.client, self.now_unix()) {
            self.0.throttle.pause().await;
        }
        outcome
    }

    fn challenge(&self, purpose: &Purpose<'_>, ceremony: Ceremony) -> Challenge {
        let now = self.now_unix();
        let begun = Begun { state: ceremony.state, expires_unix: now + CHALLENGE_SECONDS };
        Challenge { options: ceremony.options, state: self.sealer().pack(&purpose.binding(), &begun, now) }
    }

    fn begun(&self, purpose: &Purpose<'_>, state: &str) -> Result<Begun, Refusal> {
        let begun = self.sealer().unpack(&purpose.binding(), state);
        begun.ok_or_else(|| Reason::Expired.because("the challenge was for another browser or Session"))
    }

    fn begin_registration(&self, purpose: &Purpose<'_>, user: &User) -> Result<Challenge, Refusal> {
        let metadata = user.metadata.clone().unwrap_or_default();
        let known = Factor::all_of(&self.0.store.state(), &metadata.uid).iter().filter_map(key_id).cloned().collect();
        let is_for_login = self.has_passkey_login() && login::links(user).is_empty();
        let owner = (Uuid::parse_str(&metadata.uid).unwrap_or_default(), metadata.name.as_str());
        Ok(self.challenge(purpose, self.relying_party()?.begin_registration(owner, known, is_for_login)?))
    }

    /// Verifies an assertion by one of these keys, and spends its challenge.
    fn verify(
        &self,
        plan: &mut Plan,
        factors: &[Factor],
        begun: &Begun,
        assertion: &Assertion,
    ) -> Result<Authenticator, Refusal> {
        let is_it = |factor: &&Factor| factor.is_usable() && key_id(factor).is_some_and(|id| id == assertion.key_id());
        let unknown = || Reason::PasskeyInvalid.because("the key is unknown, or isn't active");
        let mut factor = factors.iter().find(is_it).ok_or_else(unknown)?.clone();
        let stored = seal::open_data(&self.0.store.sealing, &factor.stored).ok_or_else(unknown)?;
        begun.once().spend(&self.0, plan)?;
        let key = self.relying_party()?.finish_authentication(&begun.state, assertion, &stored)?;
        factor.count_use(plan, Some(key.stored));
        Ok(factor.resource)
    }

    fn open_by_passkey(
        &self,
        plan: &mut Plan,
        browser: &Browser,
        user: &User,
        shown: &Authenticator,
    ) -> Result<Id, Refusal> {
        let info = factors::info_of(shown, Mode::Passkey);
        factors::check_rules(&self.0, plan, (user, None), shown, &info)?;
        self.open_session(plan, browser, user, &info, &factors::proof_at(plan.now()), false)
    }

    pub fn begin_passkey_login(&self, browser: &Browser) -> Result<Challenge, Refusal> {
        Ok(self.challenge(&Purpose::Login(browser), self.relying_party()?.begin_authentication(&[])?))
    }

    pub async fn log_in_by_passkey(&self, browser: &Browser, state: &str, response: &str) -> Result<LoggedIn, Refusal> {
        let attempt = async {
            let (begun, assertion) = (self.begun(&Purpose::Login(browser), state)?, Assertion::parse(response)?);
            let uid = assertion.user().unwrap_or_default().to_string();
            let done = self.change(|plan| {
                let shown = self.verify(plan, &Factor::all_of(plan.state(), &uid), &begun, &assertion)?;
                let Some(Object::User(user)) = plan.get(Kind::User, &uid).cloned() else {
                    return Err(Reason::PasskeyInvalid.because("the key's User is gone"));
                };
                check_user(plan, &user)?;
                if !is_for_login(&shown) {
                    return Err(Reason::ProviderNeeded.because("the key was added as a second factor"));
                }
                self.open_by_passkey(plan, browser, &user, &shown)
            });
            self.logged_in(&done.await?.value)
        };
        self.delay_failures(browser, attempt.await).await
    }

    /// Whether people can reach a page on which they show one.
    pub(crate) fn takes_passkeys(&self) -> bool {
        self.routes().offers_login && self.relying_party().is_ok()
    }

    /// `None` if the User has no passkey.
    pub fn begin_showing_passkey(&self, session: &SessionEntry) -> Option<Challenge> {
        self.begin_assertion(&Purpose::Show(session), session)
    }

    /// The same for a challenge that is good only for the approval with this ID.
    pub(crate) fn begin_approving(&self, session: &SessionEntry, id: &str) -> Option<Challenge> {
        self.begin_assertion(&Purpose::Approve(session, id), session)
    }

    /// Verifies the response to it, and spends it.
    pub(crate) fn verify_approving(
        &self,
        plan: &mut Plan,
        (holder, session): (&Holder, &SessionEntry),
        id: &str,
        state: &str,
        response: &str,
    ) -> Result<(), Refusal> {
        let (begun, assertion) = (self.begun(&Purpose::Approve(session, id), state)?, Assertion::parse(response)?);
        let shown = self.verify(plan, &holder.factors, &begun, &assertion)?;
        let info = factors::info_of(&shown, Mode::Mfa);
        factors::check_rules(&self.0, plan, (&holder.user, Some(&holder.session)), &shown, &info)
    }

    fn begin_assertion(&self, purpose: &Purpose<'_>, session: &SessionEntry) -> Option<Challenge> {
        let ids: Vec<_> =
            self.factors(session).iter().filter(|factor| factor.is_usable()).filter_map(key_id).cloned().collect();
        let ceremony = self.relying_party().ok().filter(|_| !ids.is_empty())?.begin_authentication(&ids).ok()?;
        Some(self.challenge(purpose, ceremony))
    }

    pub async fn show_passkey(&self, session: &SessionEntry, state: &str, response: &str) -> Result<(), Refusal> {
        let (begun, assertion) = (self.begun(&Purpose::Show(session), state)?, Assertion::parse(response)?);
        if assertion.user().is_some_and(|uid| uid.to_string() != session.user.reference.uid) {
            return Err(Reason::PasskeyInvalid.because("the key is another User's"));
        }
        let done = self.change(|plan| {
            let holder = Holder::read(plan, session)?;
            let shown = self.verify(plan, &holder.factors, &begun, &assertion)?;
            holder.prove(&self.0, plan, &shown, false)
        });
        done.await.map(drop)
    }

    pub fn begin_adding_passkey(&self, session: &SessionEntry) -> Option<Challenge> {
        self.begin_registration(&Purpose::Add(session), session.user.resource()?).ok()
    }

    pub async fn add_passkey(
        &self,
        session: &SessionEntry,
        state: &str,
        response: &str,
        label: &str,
    ) -> Result<Registered, Refusal> {
        let begun = self.begun(&Purpose::Add(session), state)?;
        let key = self.relying_party()?.finish_registration(&begun.state, response)?;
        let done = self.change(|plan| {
            let holder = Holder::read(plan, session)?.recent(plan.now())?;
            begun.once().spend(&self.0, plan)?;
            let authenticator = authenticator_of(plan, &holder.user, &key, label)?;
            holder.register(&self.0, plan, (authenticator, None), key.stored.clone())
        });
        Ok(done.await?.value)
    }

    fn invited(&self, plan: &Plan, text: &str) -> Result<VerifiedCredential, Refusal> {
        let token = self.0.token_keys().verify(text, TokenKind::Credential, plan.now().unix());
        let token = token.map_err(|error| Reason::InvitationInvalid.because(error))?;
        let presented =
            PresentedToken { token: text, wanted: credential::spec::Type::Invitation, verifier: &[], is_use: true };
        let verified =
            verify_credential(plan, &token, &presented).map_err(|error| Reason::InvitationInvalid.because(error))?;
        check_user(plan, &verified.user)?;
        Ok(verified)
    }

    /// The name of the invited User, and their registration. It spends nothing.
    pub async fn open_invitation(&self, browser: &Browser, token: &str) -> Result<(String, Challenge), Refusal> {
        let attempt = async {
            self.0.store.catch_up().await?;
            let VerifiedCredential { user, .. } = self.invited(&self.0.store.plan(&Actor::default()), token)?;
            let challenge = self.begin_registration(&Purpose::Invitation(browser, token), &user)?;
            Ok((user.metadata.unwrap_or_default().name, challenge))
        };
        self.delay_failures(browser, attempt.await).await
    }

    /// Registers the passkey, spends the invitation and logs in, all in one change.
    pub async fn accept_invitation(
        &self,
        browser: &Browser,
        token: &str,
        state: &str,
        response: &str,
    ) -> Result<LoggedIn, Refusal> {
        let begun = self.begun(&Purpose::Invitation(browser, token), state)?;
        let key = self.relying_party()?.finish_registration(&begun.state, response)?;
        let done = self.change(|plan| {
            let invited = self.invited(plan, token)?;
            begun.once().spend(&self.0, plan)?;
            plan.record_as_self_service(invited.user.metadata.as_ref().map_or("", |metadata| &metadata.name));
            plan.drop(&invited.stored);
            let mut authenticator = authenticator_of(plan, &invited.user, &key, "Passkey")?;
            // The invitation is the administrator's approval.
            authenticator.spec.get_or_insert_default().set_state(State::Active);
            authenticator.status.get_or_insert_default().is_registered = true;
            let id = plan.make(authenticator.clone());
            plan.set_secret(&id, key.stored.clone());
            self.open_by_passkey(plan, browser, &invited.user, &authenticator)
        });
        self.logged_in(&done.await?.value)
    }
}
