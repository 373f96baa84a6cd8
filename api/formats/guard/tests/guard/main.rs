//! The guards, without a node.

#![allow(clippy::unwrap_used, reason = "helpers of tests fail as tests do")]

mod bodies;
mod imported;
mod properties;
mod sample;
mod services;
mod streams;

use std::sync::Arc;

use octelium_guard::{Action, Matcher, Patterns, Personal, Scanner};

const CARD: &str = "4111 1111 1111 1111";

fn scanner(patterns: &[(Matcher<'_>, Action)]) -> Scanner {
    Scanner::new(Arc::new(Patterns::new(patterns).unwrap()), patterns.iter().map(|_| "<\"own\">".into()).collect())
}

fn built_in(action: Action) -> Vec<(Matcher<'static>, Action)> {
    let personal = [Personal::Email, Personal::CreditCard, Personal::Iban, Personal::UsSsn].map(Matcher::Personal);
    personal.into_iter().chain([Matcher::Secrets(&[])]).map(|matcher| (matcher, action)).collect()
}

fn redactor() -> Scanner {
    scanner(&built_in(Action::Redact))
}

/// It is put together here, so that no scanner of repositories takes it for a key.
fn aws_key() -> String {
    ["AK", "IA", "IOSFODNN7EXAMPLE"].concat()
}
