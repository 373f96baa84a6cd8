//! Tells the holder of a key that has ended what to do. Only a genuine token learns this, and nothing of a lock.

use chrono::DateTime;
use octelium_actors::sessions::SessionEntry;
use octelium_tokens::Token;

/// A key's token is made for a century, since it leaves its end to its Credential. That tells it from other tokens.
const KEY_LIFE_SECONDS_MIN: i64 = 50 * 365 * 24 * 60 * 60;

const REMEDY: &str =
    "Make a new one with `octeliumctl create key` or in the portal, or ask the administrator who issued it.";

/// Sentences for a genuine token that was refused. `session` is its Session, if that still exists.
pub(super) fn advice(token: &Token, session: Option<&SessionEntry>, now_unix: i64) -> Option<String> {
    let Some(session) = session else {
        // An expired key is deleted within minutes, and then can't be told from a revoked one.
        let is_key = token.expires_unix.saturating_sub(now_unix) > KEY_LIFE_SECONDS_MIN;
        return is_key.then(|| format!("This key has expired, or was revoked or replaced. {REMEDY}"));
    };

    let credential = Some(&session.credential).filter(|credential| credential.is_key && session.task.is_none())?;
    match credential.expires_unix {
        Some(seconds) if seconds <= now_unix => {
            let end = DateTime::from_timestamp(seconds, 0)?.format("%Y-%m-%d at %H:%M UTC");
            Some(format!("This key expired on {end}. {REMEDY}"))
        }
        _ if session.expires_unix <= now_unix => Some("This key was replaced. Use the new one.".to_owned()),
        _ => None,
    }
}
