//! Voice over WebSocket: OpenAI's Realtime and Gemini Live, untranslated (`docs/src/voice.md`).
//!
//! The [`handshake`] passes the pipeline as a call that costs nothing, with the steps in [`admit`]. Then the [`relay`] moves
//! messages from one [`socket`] to the other until their [`close`], and shows each to the [`conversation`]. That has rules
//! [`decide`] what the caller sends, keeps the [`charges`] of responses, and seals Gemini's [`handles`].
//! A browser gets a [`secret`], and shows it as a [`subprotocol`].

pub(crate) mod admit;
mod charges;
mod close;
mod conversation;
pub(super) mod decide;
mod handles;
pub(super) mod handshake;
mod maximum;
pub(super) mod relay;
mod secret;
mod socket;
pub(super) mod subprotocol;
