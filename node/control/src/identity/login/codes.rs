//! One-time codes as second factors: TOTP and recovery codes. Tries are counted in the log, so limits hold over all nodes.

use octelium_actors::sessions::SessionEntry;
use octelium_api::core::{
    Authenticator, User,
    authenticator::{
        spec::State,
        status::{Info, Type, info},
    },
};
use octelium_login::codes;
use octelium_tokens::seal;
use prost_types::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Factor, Holder, Logins, Reason, Refusal, Registered, spent::Once};
use crate::{
    change::plan::{Id, Plan},
    identity::auth::{credential::session_of, session},
};

/// So many wrong codes in a row end a Session.
const WRONG_MAX: u32 = 5;
const TRIES_PER_HOUR: usize = 20;
const OFFER_SECONDS: i64 = 20 * 60;

/// A new secret for an authenticator app. Nothing is stored until a code confirms it.
pub struct TotpOffer {
    /// For a QR code.
    pub url: String,
    /// For typing.
    pub secret: String,
    /// Comes back with the code.
    pub state: String,
}

#[derive(Serialize, Deserialize)]
struct Offered {
    secret: Vec<u8>,
    expires_unix: i64,
}

fn binding(session: &SessionEntry) -> String {
    format!("totp {}", session.reference.uid)
}

fn used_step(authenticator: &Authenticator) -> u64 {
    match authenticator.status.as_ref().and_then(|status| status.info.as_ref()?.r#type.as_ref()) {
        Some(info::Type::Totp(totp)) => totp.last_accepted_time_step,
        _ => 0,
    }
}

/// Checks a code, and notes its time step in the Authenticator.
fn accept_totp(plan: &Plan, authenticator: &mut Authenticator, secret: &[u8], typed: &str) -> Result<(), Refusal> {
    let step = codes::check_totp(secret, typed, used_step(authenticator), plan.now().unix());
    let totp = info::Totp {
        last_accepted_time_step: step.ok_or_else(|| Reason::WrongCode.because("it isn't the app's present code"))?,
        last_accepted_at: Some(plan.now().timestamp()),
        period_seconds: codes::PERIOD_SECONDS,
        digits: codes::DIGITS,
        algorithm: info::totp::Algorithm::Sha1.into(),
        shared_secret: None,
    };
    authenticator.status.get_or_insert_default().info = Some(Info { r#type: Some(info::Type::Totp(totp)) });
    Ok(())
}

/// When the User has typed codes in the last hour, unless that was too often.
fn recent_tries(user: &User, now_unix: i64) -> Result<Vec<Timestamp>, Refusal> {
    let all = user.status.iter().flat_map(|status| &status.code_tries);
    let recent: Vec<_> = all.filter(|at| now_unix.abs_diff(at.seconds) < 60 * 60).copied().collect();
    match recent.len() < TRIES_PER_HOUR {
        true => Ok(recent),
        false => {
            Err(Reason::TooManyAttempts.because(format!("the User has typed {TRIES_PER_HOUR} codes within an hour")))
        }
    }
}

/// Plans new recovery codes in place of the User's old ones.
pub(super) fn replace_recovery(plan: &mut Plan, holder: &Holder) -> Result<Vec<String>, Refusal> {
    let (texts, stored) = codes::new_recovery_codes();
    let left = u32::try_from(texts.len()).unwrap_or_default();
    let id = match holder.factors.iter().find(|factor| factor.r#type() == Type::Recovery).cloned() {
        Some(mut old) => {
            old.status().codes_left = left;
            plan.edit(&old.stored, old.resource)
        }
        None => {
            let mut new = holder.new_authenticator(plan, Type::Recovery, "Recovery codes")?;
            new.spec.get_or_insert_default().set_state(State::Active);
            let status = new.status.get_or_insert_default();
            (status.is_registered, status.codes_left) = (true, left);
            Some(plan.make(new))
        }
    };
    id.iter().for_each(|id| plan.set_secret(id, stored.clone()));
    Ok(texts)
}

impl Logins {
    /// `again`: the state of an offer whose code was mistyped.
    pub fn offer_totp(&self, session: &SessionEntry, again: Option<&str>) -> TotpOffer {
        let (sealer, now) = (self.sealer(), self.now_unix());
        let earlier = again.and_then(|state| sealer.unpack::<Offered>(&binding(session), state));
        let offered = earlier.filter(|offered| now < offered.expires_unix);
        let offered =
            offered.unwrap_or_else(|| Offered { secret: codes::new_secret(), expires_unix: now + OFFER_SECONDS });
        TotpOffer {
            url: codes::url(&offered.secret, &self.0.store.domain, &session.user.reference.name),
            secret: codes::secret_text(&offered.secret),
            state: sealer.pack(&binding(session), &offered, now),
        }
    }

    /// Registers the app that has scanned an offer.
    pub async fn add_totp(
        &self,
        session: &SessionEntry,
        state: &str,
        typed: &str,
        label: &str,
    ) -> Result<Registered, Refusal> {
        let offered: Option<Offered> = self.sealer().unpack(&binding(session), state);
        let offered = offered.ok_or_else(|| Reason::Expired.because("the offer was for another Session"))?;
        let done = self.change(|plan| {
            let holder = Holder::read(plan, session)?.recent(plan.now())?;
            Once { secret: &codes::secret_text(&offered.secret), expires_unix: offered.expires_unix }
                .spend(&self.0, plan)?;
            let mut authenticator = holder.new_authenticator(plan, Type::Totp, label)?;
            accept_totp(plan, &mut authenticator, &offered.secret, typed)?;
            holder.register(&self.0, plan, (authenticator, None), offered.secret.clone())
        });
        Ok(done.await?.value)
    }

    /// Gives an unregistered Authenticator a new secret, and returns its `otpauth` URL.
    pub(crate) async fn begin_totp(&self, session: &SessionEntry, name: &str) -> Result<String, Refusal> {
        let secret = codes::new_secret();
        let done = self.change(|plan| {
            let factor = unregistered(&Holder::read(plan, session)?.recent(plan.now())?, name)?;
            plan.edit(&factor.stored, factor.resource).iter().for_each(|id| plan.set_secret(id, secret.clone()));
            Ok(())
        });
        done.await?;
        Ok(codes::url(&secret, &self.0.store.domain, &session.user.reference.name))
    }

    pub(crate) async fn finish_totp(&self, session: &SessionEntry, name: &str, typed: &str) -> Result<(), Refusal> {
        let done = self.change(|plan| {
            let holder = Holder::read(plan, session)?.recent(plan.now())?;
            let Factor { stored, mut resource } = unregistered(&holder, name)?;
            let secret = seal::open_data(&self.0.store.sealing, &stored);
            let secret = secret.ok_or_else(|| Reason::Invalid.because("the registration hasn't begun"))?;
            accept_totp(plan, &mut resource, &secret, typed)?;
            holder.register(&self.0, plan, (resource, Some(&stored)), secret.to_vec())
        });
        done.await.map(drop)
    }

    pub async fn new_recovery_codes(&self, session: &SessionEntry) -> Result<Vec<String>, Refusal> {
        let done = self.change(|plan| {
            let holder = Holder::complete(plan, session)?.recent(plan.now())?;
            match holder.factors.iter().any(Factor::counts) {
                true => replace_recovery(plan, &holder),
                false => Err(Reason::NotOffered.because("recovery codes need a second factor")),
            }
        });
        Ok(done.await?.value)
    }

    /// Takes a code of any of the User's apps, or a recovery code.
    pub async fn show_code(&self, session: &SessionEntry, typed: &str) -> Result<(), Refusal> {
        self.try_code(session, typed, None).await.map(drop)
    }

    /// `only`: the name of the app to ask; then the Session gets new tokens.
    pub(crate) async fn try_code(
        &self,
        entry: &SessionEntry,
        typed: &str,
        only: Option<&str>,
    ) -> Result<Option<session::Tokens>, Refusal> {
        // A flood must not queue up among everybody's changes.
        if let Some(user) = entry.user.resource() {
            recent_tries(user, self.now_unix())?;
        }
        // A wrong code is a change too, so that nobody learns the result before the try is counted.
        let done = self.change(|plan| -> Result<Result<Id, Refusal>, Refusal> {
            let mut holder = Holder::read(plan, entry)?;
            let (mut user, now) = (holder.user.clone(), plan.now());
            let mut tries = recent_tries(&user, now.unix())?;
            tries.push(now.timestamp());
            user.status.get_or_insert_default().code_tries = tries;
            plan.edit(&holder.stored_user, user);
            if let Some(shown) = self.find_code(plan, &holder, typed, only) {
                return holder.prove(&self.0, plan, &shown, only.is_some()).map(Ok);
            }
            let wrong = &mut holder.session.status.get_or_insert_default().wrong_codes;
            *wrong += 1;
            if *wrong >= WRONG_MAX {
                plan.drop(&holder.stored);
                return Ok(
                    Err(Reason::SessionEnded.because(format!("{WRONG_MAX} wrong codes have ended the Session"))),
                );
            }
            plan.edit(&holder.stored, holder.session);
            Ok(Err(Reason::WrongCode.because("no Authenticator of the User has this code")))
        });
        let done = done.await?;
        let id = done.value.clone()?;
        Ok(session_of(done.object(&id)).and_then(|session| session::tokens(session, &self.0.token_keys())))
    }

    /// The Authenticator whose code it is, which the plan then spends.
    fn find_code(&self, plan: &mut Plan, holder: &Holder, typed: &str, only: Option<&str>) -> Option<Authenticator> {
        // Recovery codes replace a factor, so they don't count while none is approved.
        let has_factor = holder.factors.iter().any(Factor::counts);
        holder.factors.iter().filter(|factor| has_factor && factor.is_usable()).cloned().find_map(|mut factor| {
            let secret = seal::open_data(&self.0.store.sealing, &factor.stored)?;
            let left = match factor.r#type() {
                Type::Totp if only.is_none_or(|name| name == factor.name()) => {
                    accept_totp(plan, &mut factor.resource, &secret, typed).ok()?;
                    None
                }
                Type::Recovery => {
                    let left = codes::spend_recovery_code(&secret, typed)?;
                    factor.status().codes_left = u32::try_from(left.len() / codes::DIGEST_BYTES).unwrap_or_default();
                    Some(left)
                }
                _ => return None,
            };
            factor.count_use(plan, left);
            Some(factor.resource)
        })
    }
}

fn unregistered(holder: &Holder, name: &str) -> Result<Factor, Refusal> {
    Some(holder.factor(name)?)
        .filter(|factor| !factor.is_registered())
        .ok_or_else(|| Reason::Invalid.because("the Authenticator is registered already"))
}
