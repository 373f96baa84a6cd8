//! Reads the Secret with which a Notifier signs, by [Standard Webhooks](https://www.standardwebhooks.com).

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use octelium_api::text;
use zeroize::Zeroizing;

const PREFIX: &[u8] = b"whsec_";

/// # Errors
/// A sentence, if the Secret's data holds no key.
pub fn key(name: &str, data: &[u8]) -> Result<Zeroizing<Vec<u8>>, String> {
    let secret = text::secret(data);
    let bytes = match secret.strip_prefix(PREFIX) {
        Some(rest) => {
            str::from_utf8(rest).ok().and_then(|rest| STANDARD_NO_PAD.decode(rest.trim_end_matches('=')).ok())
        }
        None => Some(secret.to_vec()),
    };
    let key = bytes.filter(|bytes| !bytes.is_empty()).map(Zeroizing::new);
    key.ok_or_else(|| format!("Secret `{name}` is empty, or has no Base64 after `whsec_`"))
}

/// Why a receiver may be unable to verify or trust the signatures.
pub fn warning(name: &str, data: &[u8]) -> Option<String> {
    let fault = match key(name, data) {
        Err(fault) => return Some(fault),
        Ok(_) if !text::secret(data).starts_with(PREFIX) => {
            "doesn't begin with `whsec_`, so its text is the key, while Standard Webhooks libraries decode it and reject the signatures"
        }
        Ok(key) if !(24..=64).contains(&key.len()) => "doesn't have the 24 to 64 bytes that Standard Webhooks asks for",
        Ok(_) => return None,
    };
    Some(format!("Secret `{name}` {fault}; use `whsec_` and the output of `openssl rand -base64 32`"))
}
