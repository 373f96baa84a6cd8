//! The callers' CA and its predecessors, as the state holds them.
//!
//! A predecessor goes on signing until its overlap ends, and its successors vouch for it meanwhile. So callers can trust either.

use aws_lc_rs::digest;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use octelium_consensus::{SealingKey, State, Write, state::keyspace};
use octelium_tokens::seal;
use tonic::Code;
use zeroize::Zeroizing;

use crate::{
    Control,
    change::{keys::open_key, plan::Plan, rejection::Rejection},
};

/// Begins the names of all that listeners make certificates from.
pub const PREFIX: &str = "ca/";
pub const KEY: &str = keyspace::CA_KEY;
pub const CERTIFICATE: &str = keyspace::CA_CERTIFICATE;
/// With a number that grows.
pub(crate) const FORMER_PREFIX: &str = keyspace::FORMER_CAS;
/// With the digest of a key, it marks a CA that was replaced. Backups have these marks too.
const REPLACED_PREFIX: &str = keyspace::REPLACED_CAS;
/// After a theft, no earlier backup's keys may come back, also not those of a CA that has no mark of its own.
const ALL_REPLACED: &str = "replaced-ca/all";
/// Each one makes chains longer.
const FORMERS_MAX: usize = 4;

pub struct Authority {
    /// Until when it signs.
    pub until_unix: i64,
    /// Its key and its certificate.
    pub pem: Zeroizing<String>,
}

impl Control {
    /// The oldest first. The last is the present one, which has no end.
    pub fn callers_authorities(&self, state: &State) -> Vec<Authority> {
        let sealing = &self.inner.store.sealing;
        formers(state, sealing).into_iter().chain([present(state, sealing)]).collect()
    }
}

pub(crate) fn text(state: &State, sealing: &SealingKey, name: &str) -> Zeroizing<String> {
    Zeroizing::new(String::from_utf8_lossy(&open_key(state, sealing, name).unwrap_or_default()).into_owned())
}

fn present(state: &State, sealing: &SealingKey) -> Authority {
    let [key, certificate] = [KEY, CERTIFICATE].map(|name| text(state, sealing, name));
    Authority { until_unix: i64::MAX, pem: Zeroizing::new([key.as_str(), certificate.as_str()].concat()) }
}

fn former(state: &State, sealing: &SealingKey, name: &str) -> Option<Authority> {
    let stored = text(state, sealing, name);
    let (until, pem) = stored.split_once('\n')?;
    Some(Authority { until_unix: until.parse().ok()?, pem: Zeroizing::new(pem.to_owned()) })
}

/// The oldest first.
pub(crate) fn formers(state: &State, sealing: &SealingKey) -> Vec<Authority> {
    state.key_names(FORMER_PREFIX).filter_map(|name| former(state, sealing, name)).collect()
}

pub(crate) fn check_room(state: &State, sealing: &SealingKey, now_unix: i64) -> Result<(), Rejection> {
    if formers(state, sealing).iter().filter(|former| former.until_unix > now_unix).count() < FORMERS_MAX {
        return Ok(());
    }
    let message =
        format!("{FORMERS_MAX} earlier CAs of callers still work: leave this key out, or end them by an overlap of 0");
    Err(Rejection::new(Code::FailedPrecondition, message))
}

/// Makes the present CA a predecessor. No earlier one outlasts it.
pub(crate) fn step_back(plan: &mut Plan, sealing: &SealingKey, overlap_seconds: u32) {
    let (state, now) = (plan.state().clone(), plan.now().unix());
    let mut writes = vec![(mark(text(&state, sealing, KEY).as_bytes()), Zeroizing::new(String::new()))];
    for (number, Authority { until_unix, pem }) in
        formers(&state, sealing).into_iter().chain([present(&state, sealing)]).enumerate()
    {
        let until = until_unix.min(now + i64::from(overlap_seconds));
        if until > now {
            writes.push((format!("{FORMER_PREFIX}{number:04}"), Zeroizing::new(format!("{until}\n{}", *pem))));
        }
    }
    plan.delete_keys(FORMER_PREFIX, |_| true);
    for (name, value) in writes {
        plan.key(Write::PutKey { sealed: seal::seal_key(sealing, &name, value.as_bytes()), name });
    }
}

/// Forgets the predecessors whose time is over.
pub(crate) fn sweep(plan: &mut Plan, sealing: &SealingKey) {
    let (state, now) = (plan.state().clone(), plan.now().confirmed().unix());
    plan.delete_keys(FORMER_PREFIX, |name| former(&state, sealing, name).is_some_and(|it| it.until_unix <= now));
}

/// Makes [`was_replaced`] true for every key.
pub(crate) fn distrust_backups(plan: &mut Plan, sealing: &SealingKey) {
    plan.key(Write::PutKey { sealed: seal::seal_key(sealing, ALL_REPLACED, b""), name: ALL_REPLACED.to_owned() });
}

/// Whether a rotation of this cluster has replaced the CA with this key.
pub(crate) fn was_replaced(state: &State, key: &[u8]) -> bool {
    state.key(&mark(key)).or(state.key(ALL_REPLACED)).is_some()
}

fn mark(key: &[u8]) -> String {
    format!("{REPLACED_PREFIX}{}", URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, key)))
}
