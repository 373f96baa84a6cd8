//! What a person's new Session may still need: a second factor, and its Device.

use anyhow::Context;
use octelium_api::{
    auth::{GetAvailableAuthenticatorRequest, authenticator::status::Type},
    user::ListNamespaceOptions,
};

use crate::{
    commands::auth::{authenticator, device, totp},
    exit::{self, Exit},
    output, rpc,
    session::Cluster,
};

/// Asks for the second factor that the Session owes, or registers the User's first one.
///
/// # Errors
/// If the Session still owes one. It is kept, so that a token for one use isn't lost.
pub(crate) async fn second_factor(cluster: &mut Cluster) -> anyhow::Result<()> {
    let program = crate::program();
    match obstacle(cluster).await.as_ref().and_then(rpc::Error::reason) {
        Some("AUTHENTICATOR_AUTHENTICATION_REQUIRED") => {
            let request = GetAvailableAuthenticatorRequest {};
            let available = cluster.auth(async |auth| auth.get_available_authenticator(request).await).await?;
            let Some(app) = available.main_authenticator else {
                let text = format!(
                    "you must show your passkey, which needs a browser: run `{program} login --web` or `--device`"
                );
                return Err(exit::Error::new(Exit::Unauthenticated, text).into());
            };
            let name = authenticator::name(&app);
            let remedy = || format!("the Session needs a second factor; run `octeliumctl auth authenticator {name}`");
            totp::show(cluster, name).await.with_context(remedy)
        }
        Some("AUTHENTICATOR_REGISTRATION_REQUIRED") => {
            output::note("this cluster requires a second factor, and you have none yet");
            let registered = authenticator::add(cluster, Type::Totp, "Authenticator app").await;
            let remedy = "the Session needs a second factor; run `octeliumctl auth create authenticator --type totp`";
            registered.map(drop).context(remedy)
        }
        _ => Ok(()),
    }
}

/// Registers this machine. The Session works without that, unless a Policy asks for a Device.
pub(crate) async fn register_device(cluster: &mut Cluster) {
    if device::is_identified()
        && let Err(error) = device::register(cluster).await
    {
        output::warning(&format!("this machine is not registered as a Device: {error:#}"));
    }
}

/// Why the Session can't be used yet, if the server names a reason. Only `GetStatus` passes an owed factor.
pub(crate) async fn obstacle(cluster: &mut Cluster) -> Option<rpc::Error> {
    let asked = cluster.user(async |user| user.list_namespace(ListNamespaceOptions::default()).await).await;
    asked.err()?.downcast::<rpc::Error>().ok().filter(|error| error.reason().is_some())
}
