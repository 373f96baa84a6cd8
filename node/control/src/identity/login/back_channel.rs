//! A provider reports a log-out, without the browser.

use octelium_api::Kind;
use octelium_login::{
    jwt::Expected,
    logout::{AGE_SECONDS_MAX, Logout},
};

use super::{Logins, Reason, Refusal, record, spent::Once};
use crate::ClientInfo;

impl Logins {
    /// Ends the log-ins that a logout token names. It also works while the provider is disabled, or they would come back with it.
    pub async fn log_out_by_provider(&self, client: &ClientInfo, name: &str, token: &str) -> Result<(), Refusal> {
        let verifying = async {
            let unknown = || Reason::NotFound.because("there is no OpenID provider of this name");
            let stored = self.0.store.state().by_name(Kind::IdentityProvider, name).cloned().ok_or_else(unknown)?;
            let provider = Some(self.provider(&stored)?).filter(|it| it.oidc().is_some()).ok_or_else(unknown)?;
            let (audience, now_unix) = (provider.client().id, self.now_unix());
            let verified = provider.verified(|known| {
                Logout::verify(&known.keys, token, &Expected { issuer: &known.metadata.issuer, audience, now_unix })
            });
            let logout = verified.await?;
            Ok((logout, provider))
        };
        let (logout, provider) = self.throttled(client, verifying).await?;
        let secret = format!("logout {} {}", provider.issuer(), logout.id);
        let once = Once { secret: &secret, expires_unix: logout.issued_unix + AGE_SECONDS_MAX };
        // The log-in may be so new that this node lacks it.
        self.0.store.catch_up().await?;
        let ending = self.change(|plan| {
            once.spend(&self.0, plan)?;
            for name in record::ended_by(plan.state(), &provider, &logout) {
                record::end(plan, &name, "a back-channel log-out");
            }
            Ok(())
        });
        ending.await.map(drop)
    }
}
