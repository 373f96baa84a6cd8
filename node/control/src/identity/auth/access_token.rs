//! Recognizes access tokens. An [imported](super::import) key is one too, although it has no signature and no form of its own.

use octelium_tokens::{Token, TokenError, TokenKind, imported::Peppers};

use crate::{Control, Inner};

/// The token that `text` stands for. Only its Session tells whether it still counts.
pub fn verify(inner: &Inner, text: &str, now_unix: i64) -> Result<Token, TokenError> {
    match inner.token_keys().verify(text, TokenKind::Access, now_unix) {
        Err(error @ (TokenError::Malformed | TokenError::UnknownKey)) => {
            let state = inner.store.state();
            Peppers::of(&state, &inner.store.sealing).token(&state, text).ok_or(error)
        }
        verified => verified,
    }
}

impl Control {
    /// Whether `text` is a key that was imported here, or has the form of a token of any cluster.
    pub fn is_token(&self, text: &str) -> bool {
        verify(&self.inner, text, 0) != Err(TokenError::Malformed)
    }
}
