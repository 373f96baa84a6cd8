//! What all Authenticators share: who owes one, who may add or remove one, and what showing one does to a Session.

use std::sync::Arc;

use octelium_actors::{
    login::{add_groups, settings},
    sessions::{SessionEntry, gate},
};
use octelium_api::{
    Kind, Object,
    core::{
        Authenticator, AuthenticatorList, Session, User,
        authenticator::{self, spec::State as Approval, status::Type},
        cluster_config::spec::authenticator::{enforcement_rule, rule},
        login_context,
        session::status::{
            AuthenticatorAction as Action, Proof,
            authentication::{
                Info,
                info::{self, Aal, Details, authenticator::Mode},
            },
        },
        user,
    },
    login::{self, Assurance},
    meta::Metadata,
};
use octelium_consensus::{State, Stored};
use octelium_policy::Value;
use uuid::Uuid;

use super::{Logins, Reason, Refusal, browser, codes, passkeys};
use crate::{
    Inner,
    change::{
        clock::Now,
        plan::{Id, Plan, lasting_reference},
        random,
    },
    identity::{auth::session, recovery},
};

/// How recent a proof must be to change factors or to make a key.
const RECENT_SECONDS: i64 = 10 * 60;
const PER_USER_MAX: usize = 32;
const UNREGISTERED_SECONDS: i64 = 60 * 60;
const LABEL_BYTES_MAX: usize = 100;

/// One of a User's Authenticators.
#[derive(Clone)]
pub struct Factor {
    pub(crate) stored: Arc<Stored>,
    pub resource: Authenticator,
}

/// What a registration has led to.
pub struct Registered {
    /// Whether it waits for an administrator.
    pub is_pending: bool,
    /// New ones, if it is the User's first second factor.
    pub recovery_codes: Vec<String>,
}

impl Factor {
    pub(crate) fn all_of(state: &State, user_uid: &str) -> Vec<Self> {
        let of = |stored: &Arc<Stored>| {
            Some(Self { stored: stored.clone(), resource: stored.object.clone().try_into().ok()? })
        };
        state.owned_by(Kind::Authenticator, user_uid).filter_map(of).collect()
    }

    pub fn name(&self) -> &str {
        self.stored.object.name()
    }

    /// What its owner called it. `spec` has only ASCII, so the metadata's form counts as long as they agree.
    pub fn label(&self) -> &str {
        let plain = self.resource.spec.as_ref().map_or("", |spec| &spec.display_name);
        let typed = self.resource.metadata.as_ref().map(|metadata| metadata.display_name.as_str());
        typed.filter(|typed| ascii(typed) == plain).unwrap_or(plain)
    }

    pub fn r#type(&self) -> Type {
        self.resource.status.as_ref().map(|status| status.r#type()).unwrap_or_default()
    }

    pub fn is_registered(&self) -> bool {
        self.resource.status.as_ref().is_some_and(|status| status.is_registered)
    }

    /// Whether it can be shown now.
    pub fn is_usable(&self) -> bool {
        self.is_registered() && self.resource.spec.as_ref().is_some_and(|spec| spec.state() == Approval::Active)
    }

    /// Whether it is usable, and more than recovery codes.
    pub fn counts(&self) -> bool {
        self.is_usable() && self.r#type() != Type::Recovery
    }

    pub(crate) fn status(&mut self) -> &mut authenticator::Status {
        self.resource.status.get_or_insert_default()
    }

    /// Writes a use into the plan. Of two uses at once the second conflicts.
    pub(super) fn count_use(&mut self, plan: &mut Plan, secret: Option<Vec<u8>>) {
        let status = self.status();
        status.successful_authentications = status.successful_authentications.wrapping_add(1);
        status.last_used_at = Some(plan.now().timestamp());
        if let Some((id, secret)) = plan.edit(&self.stored, self.resource.clone()).zip(secret) {
            plan.set_secret(&id, secret);
        }
    }
}

/// Whether its registration was never finished.
pub(crate) fn is_abandoned(authenticator: &Authenticator, now: Now) -> bool {
    let made = authenticator.metadata.as_ref().and_then(|metadata| metadata.created_at).unwrap_or_default();
    authenticator.status.as_ref().is_none_or(|status| !status.is_registered)
        && made.seconds + UNREGISTERED_SECONDS < now.unix()
}

/// Notes in a person's new Session whether it owes a second factor.
pub(crate) fn enforce(inner: &Inner, plan: &Plan, user: &User, session: &mut Session) {
    let state = plan.state();
    let Some(block) = settings(state).and_then(|spec| spec.authenticator.as_ref()) else { return };
    let Some(status) = &session.status else { return };
    // The browser that approved it has shown two factors.
    let is_inherited = !status.is_browser && status.proof.as_ref().is_some_and(|proof| proof.aal() >= Aal::Aal2);
    if is_inherited || user.spec.as_ref().is_none_or(|spec| spec.r#type() != user::spec::Type::Human) {
        return;
    }
    let mut factors = Factor::all_of(state, user.metadata.as_ref().map_or("", |metadata| &metadata.uid));
    factors.retain(Factor::counts);
    let (rules, required, recommended) = match factors.is_empty() {
        true => (&block.registration_enforcement_rules, Action::RegistrationRequired, Action::RegistrationRecommended),
        false => {
            (&block.authentication_enforcement_rules, Action::AuthenticationRequired, Action::AuthenticationRecommended)
        }
    };
    if rules.is_empty() {
        return;
    }
    let mut user = user.clone();
    add_groups(state, &mut user);
    let list =
        AuthenticatorList { items: factors.into_iter().map(|factor| factor.resource).collect(), ..Default::default() };
    let mut ctx = vec![
        ("user", Value::from_generated(&user)),
        ("session", Value::from_generated(session)),
        ("authenticatorList", Value::from_generated(&list)),
    ];
    let provider = status.proof.as_ref().and_then(|proof| proof.identity_provider_ref.as_ref());
    let provider = provider.and_then(|by| state.get(Kind::IdentityProvider, &by.uid));
    ctx.extend(provider.map(|stored| ("identityProvider", Value::from_object(&stored.object))));
    let conditions =
        rules.iter().map(|rule| (rule.condition.as_ref(), rule.effect() == enforcement_rule::Effect::Enforce));
    let first = inner.login.rules.first::<login_context::Enforcement>(conditions, &Value::map(ctx), plan.now());
    session.status.get_or_insert_default().set_authenticator_action(match first.map(|index| rules[index].effect()) {
        Some(enforcement_rule::Effect::Enforce) => required,
        Some(enforcement_rule::Effect::Recommend) => recommended,
        _ => Action::Unset,
    });
}

/// What the User must have shown to change factors or to make a key. Who has a factor must show it, or a stolen password
/// could add another.
fn assurance_for_changes(factors: &[Factor]) -> Assurance {
    Assurance {
        aal: if factors.iter().any(Factor::counts) { Aal::Aal2 } else { Aal::Aal1 },
        age_max: Some(RECENT_SECONDS),
    }
}

/// How showing an Authenticator is recorded in a Session.
pub(super) fn info_of(authenticator: &Authenticator, mode: Mode) -> Info {
    let r#type = authenticator.status.as_ref().map(|status| status.r#type()).unwrap_or_default();
    let fido = info::authenticator::info::Fido {
        user_present: true,
        user_verified: true,
        is_passkey: true,
        ..Default::default()
    };
    let details = info::Authenticator {
        authenticator_ref: Some(lasting_reference(&authenticator.clone().into())),
        r#type: r#type.into(),
        info: (r#type == Type::Fido)
            .then_some(info::authenticator::Info { r#type: Some(info::authenticator::info::Type::Fido(fido)) }),
        mode: mode.into(),
    };
    let (r#type, aal) = (info::Type::Authenticator.into(), Aal::Aal2.into());
    Info { r#type, details: Some(Details::Authenticator(details)), aal, ..Info::default() }
}

/// The proof that an Authenticator gives now.
pub(super) fn proof_at(now: Now) -> Proof {
    Proof { aal: Aal::Aal2.into(), aal_at: Some(now.timestamp()), at: Some(now.timestamp()), ..Proof::default() }
}

/// Asks the ClusterConfig's `postAuthenticationRules` about an Authenticator that was shown.
pub(super) fn check_rules(
    inner: &Inner,
    plan: &Plan,
    (user, session): (&User, Option<&Session>),
    authenticator: &Authenticator,
    info: &Info,
) -> Result<(), Refusal> {
    let block = settings(plan.state()).and_then(|spec| spec.authenticator.as_ref());
    let Some(rules) = block.map(|block| &block.post_authentication_rules).filter(|rules| !rules.is_empty()) else {
        return Ok(());
    };
    let mut user = user.clone();
    add_groups(plan.state(), &mut user);
    let mut ctx = vec![
        ("authenticator", Value::from_generated(authenticator)),
        ("user", Value::from_generated(&user)),
        ("info", Value::from_generated(info)),
    ];
    ctx.extend(session.map(|session| ("session", Value::from_generated(session))));
    let conditions = rules.iter().map(|rule| (rule.condition.as_ref(), rule.effect() != rule::Effect::Allow));
    match inner.login.rules.first::<login_context::Factor>(conditions, &Value::map(ctx), plan.now()) {
        Some(index) if rules[index].effect() != rule::Effect::Allow => {
            let cause = format!("authenticator.postAuthenticationRules[{index}] {:?} denies it", rules[index].name);
            Err(Reason::NotAdmitted.because(cause))
        }
        _ => Ok(()),
    }
}

/// An Authenticator of the User that isn't in the plan yet, nor registered.
pub(super) fn new_authenticator(plan: &Plan, user: &User, r#type: Type, label: &str) -> Result<Authenticator, Refusal> {
    let owner = lasting_reference(&user.clone().into());
    if plan.state().count_owned_by(Kind::Authenticator, &owner.uid) >= PER_USER_MAX {
        return Err(Reason::LimitReached.because(format!("the User has {PER_USER_MAX} Authenticators")));
    }
    let own = user
        .spec
        .as_ref()
        .and_then(|spec| spec.authentication.as_ref())
        .map(|block| block.authenticator_default_state());
    let cluster =
        settings(plan.state()).and_then(|spec| spec.authenticator.as_ref()).map(|block| block.default_state());
    let state = own.into_iter().chain(cluster).find(|state| *state != Approval::Unknown).unwrap_or(Approval::Active);
    let name = format!("{}-{}", r#type.as_str_name().to_ascii_lowercase(), random::alphanumeric(10));
    let display_name = display_name(label);
    Ok(Authenticator {
        spec: Some(authenticator::Spec { display_name: ascii(&display_name), state: state.into() }),
        metadata: Some(Metadata { name, uid: Uuid::new_v4().to_string(), display_name, ..Metadata::default() }),
        status: Some(authenticator::Status { user_ref: Some(owner), r#type: r#type.into(), ..Default::default() }),
        ..Authenticator::default()
    })
}

/// A name that a person typed, as one short line.
pub(super) fn display_name(label: &str) -> String {
    let mut name: String = label.trim().chars().filter(|sign| !sign.is_control()).take(LABEL_BYTES_MAX).collect();
    name.truncate(name.floor_char_boundary(LABEL_BYTES_MAX));
    name
}

fn ascii(name: &str) -> String {
    name.chars().map(|sign| if sign.is_ascii() { sign } else { '?' }).collect()
}

/// A Session with its User and their Authenticators, as a plan has them.
pub(crate) struct Holder {
    pub stored: Arc<Stored>,
    pub session: Session,
    pub stored_user: Arc<Stored>,
    pub user: User,
    pub factors: Vec<Factor>,
}

impl Holder {
    /// A Session that is open to everything but, perhaps, for a factor that it owes.
    pub fn read(plan: &Plan, entry: &SessionEntry) -> Result<Self, Refusal> {
        if recovery::is_closed(plan.state()) {
            return Err(Reason::SessionEnded.because("the cluster's keys are being replaced"));
        }
        let ended = || Reason::SessionEnded.because("the Session or its User is gone");
        let stored = plan.state().get(Kind::Session, &entry.reference.uid).ok_or_else(ended)?.clone();
        let stored_user = plan.state().get(Kind::User, &entry.user.reference.uid).ok_or_else(ended)?.clone();
        let (Object::Session(session), Object::User(user)) = (stored.object.clone(), stored_user.object.clone()) else {
            return Err(ended());
        };
        // Whoever has stolen a cookie could time a request so that it meets its owner's step-up.
        if entry.status().map(|status| status.step_ups) != session.status.as_ref().map(|status| status.step_ups) {
            return Err(Reason::Expired.because("the Session has stepped up meanwhile"));
        }
        if gate::closed_beside_factors(entry).is_some()
            || session::is_blocked(&session)
            || session::has_left(plan.state(), &user)
        {
            return Err(Reason::Blocked.because("the Session or its User is pending, locked or disabled"));
        }
        Ok(Self { factors: Factor::all_of(plan.state(), stored_user.object.uid()), stored, session, stored_user, user })
    }

    /// The same for a Session that owes nothing.
    pub fn complete(plan: &Plan, entry: &SessionEntry) -> Result<Self, Refusal> {
        let holder = Self::read(plan, entry)?;
        match holder.session.status.as_ref().is_some_and(|status| login::is_owed(status.authenticator_action())) {
            true => Err(Reason::ProofNeeded.because("the Session still needs a second factor")),
            false => Ok(holder),
        }
    }

    /// Refuses a Session that may not change factors or make a key now.
    pub fn recent(self, now: Now) -> Result<Self, Refusal> {
        if self.user.spec.as_ref().is_none_or(|spec| spec.r#type() != user::spec::Type::Human) {
            return Err(Reason::NotOffered.because("only HUMAN Users have Authenticators"));
        }
        let status = self.session.status.as_ref().ok_or_else(|| Reason::SessionEnded.because("it has no status"))?;
        let is_owed = login::is_owed(status.authenticator_action());
        // The provider's AAL2 doesn't replace a factor that the rules ask for.
        let cause = if is_owed && self.factors.iter().any(Factor::counts) {
            "the Session still needs a second factor"
        } else if !is_owed && !status.scopes.is_empty() {
            "the Session is limited by scopes"
        } else if !assurance_for_changes(&self.factors).is_met_or_vouched(status, now.unix()) {
            "the Session's last authentication is too old or too weak"
        } else {
            return Ok(self);
        };
        Err(Reason::ProofNeeded.because(cause))
    }

    pub fn factor(&self, name: &str) -> Result<Factor, Refusal> {
        let found = self.factors.iter().find(|factor| factor.name() == name || factor.stored.object.uid() == name);
        found.cloned().ok_or_else(|| Reason::NotFound.because("you have no such Authenticator"))
    }

    pub fn new_authenticator(&self, plan: &Plan, r#type: Type, label: &str) -> Result<Authenticator, Refusal> {
        new_authenticator(plan, &self.user, r#type, label)
    }

    /// Raises the Session to AAL2. `renews_tokens`: its earlier tokens end, as they were given for one factor.
    pub fn prove(
        mut self,
        inner: &Inner,
        plan: &mut Plan,
        shown: &Authenticator,
        renews_tokens: bool,
    ) -> Result<Id, Refusal> {
        let is_asked_for =
            self.session.status.as_ref().is_some_and(|status| status.authenticator_action() != Action::Unset);
        let info = info_of(shown, if is_asked_for { Mode::Mfa } else { Mode::Default });
        check_rules(inner, plan, (&self.user, Some(&self.session)), shown, &info)?;
        let status = self.session.status.get_or_insert_default();
        browser::add_proof(status, &proof_at(plan.now()));
        (status.authenticator_action, status.wrong_codes) = (0, 0);
        status.step_ups += u32::from(status.is_browser);
        if renews_tokens {
            session::reauthenticate(&mut self.session, info, plan.now());
            let earlier = &mut self.session.status.get_or_insert_default().last_authentications;
            earlier.iter_mut().for_each(|authentication| authentication.token_id.clear());
        } else {
            browser::set_info(status, &info);
        }
        plan.edit(&self.stored, self.session).ok_or_else(|| Reason::Unavailable.because("the Session is changed twice"))
    }

    /// Plans a verified Authenticator with its secret. `before`: its unregistered form, if that is stored.
    pub fn register(
        self,
        inner: &Inner,
        plan: &mut Plan,
        (mut authenticator, before): (Authenticator, Option<&Arc<Stored>>),
        secret: Vec<u8>,
    ) -> Result<Registered, Refusal> {
        authenticator.status.get_or_insert_default().is_registered = true;
        plan.record_as_self_service(self.stored_user.object.name());
        let id = match before {
            Some(stored) => plan.edit(stored, authenticator.clone()),
            None => Some(plan.make(authenticator.clone())),
        };
        id.iter().for_each(|id| plan.set_secret(id, secret.clone()));
        let is_pending = authenticator.spec.as_ref().is_none_or(|spec| spec.state() != Approval::Active);
        let mut recovery_codes = Vec::new();
        // Codes that outlasted their factors may be an intruder's, and must not come alive with this one.
        if !self.factors.iter().any(Factor::counts) {
            // Only a page can show new ones, and nobody gets any for a factor that may still be rejected.
            if !is_pending && self.session.status.as_ref().is_some_and(|status| status.is_browser) {
                recovery_codes = codes::replace_recovery(plan, &self)?;
            } else {
                let old = self.factors.iter().filter(|factor| factor.r#type() == Type::Recovery);
                old.for_each(|codes| plan.drop(&codes.stored));
            }
        }
        if is_pending {
            // So that two registrations at once conflict.
            let mut session = self.session;
            session.status.get_or_insert_default().last_used_at = Some(plan.now().timestamp());
            plan.edit(&self.stored, session);
        } else {
            self.prove(inner, plan, &authenticator, false)?;
        }
        Ok(Registered { is_pending, recovery_codes })
    }
}

impl Logins {
    /// The Authenticators of the Session's User.
    pub fn factors(&self, session: &SessionEntry) -> Vec<Factor> {
        Factor::all_of(&self.0.store.state(), &session.user.reference.uid)
    }

    /// What the Session must have shown to change factors or to make a key.
    pub fn assurance_for_changes(&self, session: &SessionEntry) -> Assurance {
        assurance_for_changes(&self.factors(session))
    }

    /// Whether it is the last passkey of a User who logs in with no provider.
    pub fn is_only_way_in(&self, session: &SessionEntry, factor: &Factor) -> bool {
        let is_passkey = |factor: &Factor| factor.is_usable() && passkeys::is_for_login(&factor.resource);
        is_passkey(factor)
            && self.has_passkey_login()
            && session.user.resource().is_some_and(|user| login::links(user).is_empty())
            && self.factors(session).into_iter().filter(is_passkey).count() == 1
    }

    pub async fn rename_factor(&self, session: &SessionEntry, name: &str, label: &str) -> Result<(), Refusal> {
        let done = self.change(|plan| {
            let holder = Holder::complete(plan, session)?;
            if holder.session.status.as_ref().is_some_and(|status| !status.scopes.is_empty()) {
                return Err(Reason::ProofNeeded.because("the Session is limited by scopes"));
            }
            let mut factor = holder.factor(name)?;
            factor.resource.spec.get_or_insert_default().display_name = ascii(&display_name(label));
            factor.resource.metadata.get_or_insert_default().display_name = display_name(label);
            plan.edit(&factor.stored, factor.resource);
            Ok(())
        });
        done.await.map(drop)
    }

    /// Recovery codes go with the last factor.
    pub async fn remove_factor(&self, session: &SessionEntry, name: &str) -> Result<(), Refusal> {
        let done = self.change(|plan| {
            let holder = Holder::read(plan, session)?.recent(plan.now())?;
            let removed = holder.factor(name)?;
            if self.is_only_way_in(session, &removed) {
                return Err(Reason::OnlyPasskey.because("the User has no other passkey and no provider"));
            }
            let others = || holder.factors.iter().filter(|other| other.name() != removed.name());
            plan.record_as_self_service(holder.stored_user.object.name());
            plan.drop(&removed.stored);
            if !others().any(|other| other.is_registered() && other.r#type() != Type::Recovery) {
                others().filter(|other| other.r#type() == Type::Recovery).for_each(|codes| plan.drop(&codes.stored));
            }
            Ok(())
        });
        done.await.map(drop)
    }

    /// Goes on without a factor that is only recommended.
    pub async fn skip_factor(&self, session: &SessionEntry) -> Result<(), Refusal> {
        let done = self.change(|plan| {
            let mut holder = Holder::complete(plan, session)?;
            holder.session.status.get_or_insert_default().authenticator_action = 0;
            plan.edit(&holder.stored, holder.session);
            Ok(())
        });
        done.await.map(drop)
    }
}
