//! The token by which a provider reports a log-out (OpenID Connect Back-Channel Logout 1.0, §2.4 and §2.6).

use serde_json::Value;

use crate::jwt::{self, Expected, JwtError, Keys};

pub const EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";
/// The oldest token that counts, whatever its `exp`. Replays must be remembered for that long.
pub const AGE_SECONDS_MAX: i64 = 60 * 60;

/// Who has logged out. At least one of `subject` and `session` is there.
#[derive(Debug)]
pub struct Logout {
    pub subject: Option<String>,
    /// The `sid` of their session at the provider.
    pub session: Option<String>,
    /// The token's own `jti`.
    pub id: String,
    pub issued_unix: i64,
}

impl Logout {
    pub fn verify(keys: &Keys, token: &str, expected: &Expected<'_>) -> Result<Self, JwtError> {
        let claims = keys.verify_without_subject(token, expected)?;
        // These two keep it apart from an ID token.
        if !claims.get("events").and_then(|events| events.get(EVENT)).is_some_and(Value::is_object) {
            return Err(JwtError::Missing("events"));
        }
        if claims.contains_key("nonce") {
            return Err(JwtError::Mismatch { claim: "nonce", found: "set".to_owned(), expected: "absent".to_owned() });
        }
        // A malformed `sid` must not widen the log-out to all of the person's sessions.
        let text = |name: &'static str| match claims.get(name) {
            None => Ok(None),
            Some(Value::String(text)) if !text.is_empty() => Ok(Some(text.clone())),
            Some(_) => Err(JwtError::Missing(name)),
        };
        let (subject, session) = (text("sub")?, text("sid")?);
        if subject.is_none() && session.is_none() {
            return Err(JwtError::Missing("sub"));
        }
        let issued_unix = jwt::time(&claims, "iat")?.ok_or(JwtError::Missing("iat"))?;
        match expected.now_unix.saturating_sub(issued_unix).saturating_sub(AGE_SECONDS_MAX) {
            late @ 1.. => Err(JwtError::Expired(late)),
            _ => Ok(Self { subject, session, id: text("jti")?.ok_or(JwtError::Missing("jti"))?, issued_unix }),
        }
    }
}
