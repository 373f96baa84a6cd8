//! Tests an issuer of tokens or certificates before any program does.

use octelium_actors::issuers::{Issuer, certificate_settings, settings};
use octelium_api::{
    Kind,
    control::{
        CheckIdentityProviderRequest, CheckIdentityProviderResponse,
        check_identity_provider_response::{Check, check::State},
    },
    validate,
};

use crate::{
    change::rejection::Rejection,
    identity::login::{
        Logins,
        check::{check, failed_fetch},
    },
};

impl Logins {
    /// `None` unless the provider is of type `oidcIdentityToken` or `clientCertificate`.
    pub(in crate::identity::login) async fn check_issuer(
        &self,
        request: &CheckIdentityProviderRequest,
    ) -> Option<Result<CheckIdentityProviderResponse, Rejection>> {
        let issuers = self.issuers();
        let issuer = issuers.get(&request.name).or_else(|| issuers.of_certificates(&request.name))?;
        let (shown, field) = match issuer.is_for_certificates() {
            true => ("certificates", "certificateProviders"),
            false => ("tokens", "bearerProviders"),
        };
        if request.trial.is_some() {
            return Some(Err(Rejection::at("trial", "this provider is for programs, and has no log-in page")));
        }
        let mut checks = Vec::new();
        if issuer.is_off {
            checks.push(check(
                "state",
                State::Warning,
                format!("it is disabled or locked, so its {shown} are refused"),
            ));
        }
        let spec = if let Some((spec, ..)) = certificate_settings(issuer.object()) {
            checks.extend(issuer.authorities().iter().map(|authority| {
                let (name, days) = (&authority.name, (authority.valid_unix.end - self.now_unix()) / 86_400);
                match authority.valid_unix.contains(&self.now_unix()) {
                    true => check("CA", State::Passed, format!("`{name}` is valid for {days} more days")),
                    false => check("CA", State::Failed, format!("`{name}` is expired, or not valid yet")),
                }
            }));
            Some(spec)
        } else {
            checks.push(self.check_keys(issuer).await);
            let (claim, audience) = self.audience(issuer);
            checks.push(check("audience", State::Passed, format!("tokens need `{audience}` in `{claim}`")));
            settings(issuer.object()).map(|(spec, ..)| spec)
        };
        let rules = spec.map_or(0, |spec| spec.user_rules.len());
        checks.push(match (issuers.count_identities(issuer.name()), rules) {
            (0, 0) => check("users", State::Warning, "no User has an identity here, and there are no `userRules`"),
            (identities, rules) => check("users", State::Passed, format!("identities: {identities}, rules: {rules}")),
        });
        let state = self.0.store.state();
        let is_it = |to: &validate::Reference| to.kind == Kind::IdentityProvider && to.name == request.name;
        let mut services = state.list(Kind::Service).map(|service| validate::references(&service.object));
        let needs_service = issuer.block.is_bearer_only || issuer.is_for_certificates();
        if needs_service && !services.any(|references| references.iter().any(is_it)) {
            checks.push(check("services", State::Warning, format!("no Service lists it in `{field}`")));
        }
        Some(Ok(CheckIdentityProviderResponse { checks, ..Default::default() }))
    }

    /// Fetches them anew, whatever this node remembers.
    async fn check_keys(&self, issuer: &Issuer) -> Check {
        let fetched = match self.signer(issuer) {
            Ok(cached) => cached.fetch_anew().await,
            Err(refusal) => return check("keys", State::Failed, refusal.cause),
        };
        match fetched {
            Ok(signer) if signer.keys.count() == 0 => {
                check("keys", State::Failed, "the issuer has no RSA, EC or Ed25519 key for signatures")
            }
            Ok(signer) => {
                check("keys", State::Passed, format!("{} for signatures by {}", signer.keys.count(), signer.issuer))
            }
            Err(error) => failed_fetch("keys", &error),
        }
    }
}
