//! The cluster's account at the CA. It is created on first use, and stored as a sealed key.

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use instant_acme::{Account, AccountCredentials, ExternalAccountKey, NewAccount};
use octelium_api::validate::acme::secret_of;
use octelium_consensus::state::keyspace;
use octelium_control::certificates::Edit;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{context::Context, failure::Failure, subject::digest, transport::Transport};

#[derive(Serialize, Deserialize)]
struct StoredAccount {
    /// The address that the CA was last told.
    email: String,
    credentials: serde_json::Value,
}

/// One account for each CA and external account, so that going back to earlier settings finds it again.
fn key(context: &Context) -> String {
    let external = context.settings.acme.external_account.as_ref().map_or("", |account| &account.key_id);
    format!("{}{}", keyspace::ACME_ACCOUNTS, digest(format!("{} {external}", context.settings.directory).as_bytes()))
}

/// Reads the CA's directory, and opens or creates the account.
pub(crate) async fn connect(context: &Context) -> Result<Account, Failure> {
    let (acme, key) = (&context.settings.acme, key(context));
    let builder = Account::builder_with_http(Box::new(Transport(Arc::new(context.client(acme.tls.as_ref())?))));
    let mailto = format!("mailto:{}", acme.email);
    let contact: Vec<&str> = (!acme.email.is_empty()).then_some(mailto.as_str()).into_iter().collect();
    let stored = context.control.open_key(&key).and_then(|bytes| serde_json::from_slice::<StoredAccount>(&bytes).ok());
    let known = stored.and_then(|stored| Some((AccountCredentials::deserialize(&stored.credentials).ok()?, stored)));
    if let Some((credentials, mut stored)) = known {
        let account = builder.from_credentials(credentials).await?;
        if stored.email != acme.email {
            // An outdated address must not hold up renewals.
            match account.update_contacts(&contact).await {
                Ok(()) => {
                    stored.email.clone_from(&acme.email);
                    context.save(&key, &stored).await;
                }
                Err(error) => {
                    tracing::warn!(reason = %Failure::from(error), "the CA's account can't be updated with the new email address")
                }
            }
        }
        return Ok(account);
    }
    // An older node answers no challenge, and would show a wildcard for the control API.
    if let Err(error) = context.replica.require(octelium_consensus::Level::ACCOUNTING).await {
        return Err(Failure::local(format!("{error}; ACME begins once all nodes are upgraded")));
    }
    let external = match &acme.external_account {
        Some(account) => {
            let key = base64_secret(context, secret_of(account.key.as_ref()))?;
            Some(ExternalAccountKey::new(account.key_id.clone(), &key))
        }
        None => None,
    };
    let new =
        NewAccount { contact: &contact, terms_of_service_agreed: acme.agree_to_terms, only_return_existing: false };
    let (account, credentials) = builder.create(&new, acme.directory_url.clone(), external.as_ref()).await?;
    let credentials = serde_json::to_value(credentials).map_err(Failure::local)?;
    context.save(&key, &StoredAccount { email: acme.email.clone(), credentials }).await;
    tracing::info!(account = account.id(), "an ACME account was created");
    Ok(account)
}

/// Lets the next connection create a new account.
pub(crate) async fn forget(context: &Context) {
    context.commit(&[Edit::DeleteKey(&key(context))]).await;
}

/// Decodes a Secret. CAs hand out keys in base64url, and DNS servers in plain base64.
pub fn base64_secret(context: &Context, name: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let text = Zeroizing::new(context.secret(name)?.trim_end_matches('=').replace('+', "-").replace('/', "_"));
    // The decoder's error would quote a character of the key.
    URL_SAFE_NO_PAD
        .decode(&*text)
        .map(Zeroizing::new)
        .map_err(|_| Failure::local(format!("Secret `{name}` isn't base64")))
}
