//! Tells an upstream who calls, by a signed JWT. A signature costs several requests' work, so each worker reuses its tokens.

use std::{
    cell::RefCell,
    ops::Range,
    rc::Rc,
    sync::{Arc, Weak},
};

use http::header;
use octelium_actors::{
    router::{Route, Routes, header_rules::IdentityToken},
    sessions::{SessionEntry, UserEntry},
};
use octelium_consensus::SealingKey;
use octelium_http::{
    Headers,
    occupancy::{Occupancy, WhenFull},
};
use octelium_policy::BoundedMap;
use octelium_tokens::{browser::origin_of, identity::LIFE_SECONDS};
use serde_json::{Value, json};

use crate::{
    Now,
    exchange::Exchange,
    identity::authenticate::TokenVerifier,
    respond::{Code, Rejection},
};

/// The most tokens that a worker keeps.
const TOKENS_MAX: usize = 16_384;
/// Tokens are dated back by this much: many libraries refuse one from the future.
const BACKDATED_SECONDS: i64 = 10;

/// One worker's identity tokens.
pub struct IdentityTokens {
    keys: TokenVerifier,
    public_url: Rc<str>,
    /// By the Session's uid and the address of the block.
    known: RefCell<BoundedMap<(u128, usize), Known, TOKENS_MAX>>,
}

struct Known {
    /// The whole header line.
    line: Box<str>,
    /// The first half of its life.
    fresh: Range<i64>,
    /// What it was made from. Holding them keeps their addresses from being reused.
    user: Weak<UserEntry>,
    service: Arc<str>,
    _block: Arc<IdentityToken>,
}

impl IdentityTokens {
    pub fn new(sealing: Arc<SealingKey>, public_url: Rc<str>) -> Self {
        Self { keys: TokenVerifier::new(sealing), public_url, known: RefCell::default() }
    }

    /// Sets the header of the block, in place of any that the caller sent.
    pub(crate) fn set(
        &self,
        block: &Arc<IdentityToken>,
        exchange: &Exchange,
        route: &Route,
        routes: &Routes,
        headers: &mut Headers,
    ) -> Result<(), Rejection> {
        headers.remove_all_spellings(&block.header);
        let Some(session) = exchange.disclosed_session() else { return Ok(()) };
        let (key, now) = ((session.uid, Arc::as_ptr(block).addr()), Now::at(exchange.request.started).unix);
        let name = block.header.as_str();
        let all = &mut *self.known.borrow_mut();
        let is_good = |known: &&Known| {
            known.fresh.contains(&now)
                && known.user.as_ptr() == Arc::as_ptr(&session.user)
                && known.service == route.uid
        };
        if let Some(known) = all.get(&key).filter(is_good) {
            headers.append_line(&known.line, name.len());
            return Ok(());
        }
        let now = Now::read().unix;
        let token =
            self.keys.sign_identity(routes, &claims(session, Some(block), route, routes, &self.public_url, now), now);
        let token =
            token.ok_or_else(|| Rejection::new(Code::HeaderInvalid, "there is no key for the identity token"))?;
        let scheme = if block.header == header::AUTHORIZATION { "Bearer " } else { "" };
        let line: Box<str> = format!("{name}: {scheme}{token}\r\n").into();
        headers.append_line(&line, name.len());
        all.sweep_before_growth(|known| known.fresh.contains(&now));
        let fresh = now - BACKDATED_SECONDS..now - BACKDATED_SECONDS + LIFE_SECONDS / 2;
        all.insert(
            key,
            Known {
                line,
                fresh,
                user: Arc::downgrade(&session.user),
                service: route.uid.clone(),
                _block: block.clone(),
            },
        );
        Ok(())
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        Occupancy::new("identity_tokens", WhenFull::Evict, self.known.borrow().count(), TOKENS_MAX)
    }
}

/// What the token says. Without a block, it names no Group.
///
/// A team's upstream gets it too, so it must say nothing that [`octelium_policy::Value::abridged`] leaves out.
pub(crate) fn claims(
    session: &SessionEntry,
    block: Option<&IdentityToken>,
    route: &Route,
    routes: &Routes,
    public_url: &str,
    now_unix: i64,
) -> Value {
    let user = &session.user;
    let is_named = |group: &&str| block.is_some_and(|block| block.groups.iter().any(|named| named == group));
    let mut claims = json!({
        "iss": origin_of(&routes.domain, public_url),
        "aud": origin_of(&route.fqdn, public_url),
        "sub": user.reference.uid,
        "sid": session.reference.uid,
        "iat": now_unix - BACKDATED_SECONDS,
        "exp": now_unix - BACKDATED_SECONDS + LIFE_SECONDS,
        "preferred_username": user.reference.name,
        "groups": user.groups.names().filter(is_named).collect::<Vec<_>>(),
    });
    let email = user.resource().and_then(|user| user.spec.as_ref()).map(|spec| &spec.email);
    let name = user.resource().and_then(|user| user.metadata.as_ref()).map(|metadata| &metadata.display_name);
    if let Some(email) = email.filter(|email| !email.is_empty()) {
        claims["email"] = json!(email);
    }
    if let Some(act) = session.act() {
        claims["act"] = act;
    }
    claims["name"] = json!(name.filter(|name| !name.is_empty()).unwrap_or(&user.reference.name));
    claims
}
