//! Callers' own accounts at providers, such as subscriptions: `fromCaller` (`docs/src/subscriptions.md`).
//!
//! The credential leaves the request's headers on arrival, and is added to a request only once that is ready for such a target. So no
//! rule, plugin, guard, mirror, fallback, approval or record can see it.

use std::rc::Rc;

use http::{HeaderName, HeaderValue};
use octelium_actors::router::{Routes, models::ModelRoute};
use octelium_http::Headers;

use super::{Call, plan::Candidate};
use crate::{
    exchange::Request,
    identity::{
        authenticate::{TokenVerifier, bearer_providers},
        strip_credentials::holds_credential,
    },
    respond::{Code, Rejection},
};

/// Where SDKs put a credential. The first that isn't the gateway's counts.
const SOURCES: [&str; 4] = ["authorization", "x-api-key", "x-goog-api-key", "api-key"];
/// These choose within an account, so only the caller's own gets them.
const SELECTORS: [&str; 6] = [
    "openai-organization",
    "openai-project",
    "chatgpt-account-id",
    "anthropic-workspace-id",
    "anthropic-user-profile-id",
    "x-goog-user-project",
];

/// A caller's credential for a provider.
pub(super) struct OwnAccount {
    header: &'static str,
    credential: HeaderValue,
    selectors: Headers,
}

/// Moves the caller's own credential from the headers into the call, if the Service takes one.
#[inline]
pub(super) fn take(request: &mut Request, verifier: &TokenVerifier, routes: &Routes) {
    let service = request.route.as_ref().and_then(|route| route.llm.as_ref());
    if service.is_some_and(|service| service.takes_own_accounts)
        && let Some(account) = find(request, verifier, routes)
        && let Some(call) = request.protocol.llm()
    {
        // An agent may send it in two headers.
        let secret = without_scheme(account.credential.as_bytes());
        request.headers.retain(|_, value| without_scheme(value) != secret);
        call.own_account.get_or_init(|| Rc::new(account));
    }
}

#[inline(never)]
fn find(request: &Request, verifier: &TokenVerifier, routes: &Routes) -> Option<OwnAccount> {
    let headers = &request.headers;
    let key_header = request.route.as_ref().and_then(|route| route.authentication.as_ref()?.key_header.as_ref());
    let shown = headers.get("x-octelium-auth").or_else(|| headers.get(key_header?)).filter(|value| !value.is_empty());
    // A subscription's token can be a JWT too, so only its place tells it from one for the gateway.
    let may_identify = |value: &[u8]| match shown {
        Some(shown) => memchr::memmem::find(value, shown).is_some(),
        None => bearer_providers(request).is_some() && value.contains(&b'.'),
    };

    SOURCES.into_iter().find_map(|header| {
        let value = headers.get_one(header).filter(|value| !value.is_empty())?;
        let has_other_scheme = header == "authorization" && without_scheme(value) == value;
        if has_other_scheme || may_identify(value) || holds_credential(value, verifier, routes) {
            return None;
        }

        let mut credential = HeaderValue::from_bytes(value).ok()?;
        credential.set_sensitive(true);
        let mut selectors = Headers::new();
        SELECTORS.iter().for_each(|name| selectors.copy(name, headers));
        selectors.retain(|_, value| !may_identify(value) && !holds_credential(value, verifier, routes));
        Some(OwnAccount { header, credential, selectors })
    })
}

fn without_scheme(value: &[u8]) -> &[u8] {
    value
        .split_at_checked(7)
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"bearer "))
        .map_or(value, |(_, rest)| rest)
}

/// Of the candidates with `fromCaller`, leaves those that may get this call's credential. It is meant for the model's first such
/// provider, even if the caller may not use that.
pub(super) fn select(
    call: &Call,
    model: &ModelRoute,
    candidates: &mut Vec<Candidate>,
    is_background: bool,
) -> Result<(), Rejection> {
    if !candidates.iter().any(|one| one.target.config.is_from_caller) {
        return Ok(());
    }
    let first = model.targets.iter().find(|target| target.config.is_from_caller);
    let account = first.map(|target| target.account).filter(|_| call.has_own_account() && !is_background);
    candidates.retain(|one| !one.target.config.is_from_caller || Some(one.target.account) == account);
    if candidates.is_empty() { Err(unusable()) } else { Ok(()) }
}

fn unusable() -> Rejection {
    let cause = "this model needs your own credential for its provider, with the gateway's in `X-Octelium-Auth`, as \
        `octeliumctl run --subscription` sends them; it serves no batches or background responses";
    Rejection::new(Code::PromptInvalid, cause)
}

impl Call {
    pub(crate) fn has_own_account(&self) -> bool {
        self.own_account.get().is_some()
    }

    /// Adds the caller's credential to a request that is ready for a target with `fromCaller`.
    pub(crate) fn use_own_account(&self, headers: &mut Headers) -> Result<(), Rejection> {
        let OwnAccount { header, credential, selectors } = &**self.own_account.get().ok_or_else(unusable)?;
        headers.insert(&HeaderName::from_static(header), credential);
        // Header rules may hold callers to one organization.
        for name in SELECTORS {
            if !headers.contains_key(name) {
                headers.copy(name, selectors);
            }
        }
        self.report.borrow_mut().evidence.credential = Some(credential.clone());
        Ok(())
    }

    /// Whether the last request to a provider went to the caller's own account.
    pub(super) fn has_used_own_account(&self) -> bool {
        self.own_account
            .get()
            .is_some_and(|own| self.report.borrow().evidence.credential.as_ref() == Some(&own.credential))
    }
}
