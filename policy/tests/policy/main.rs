//! What policies promise, from outside.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

mod cases;
mod errors;
mod examples;
mod expressions;
mod hostile;
mod llm;
mod oracle;
mod plans;
mod reads;
#[cfg(feature = "opa")]
mod rego;
mod support;
mod values;
