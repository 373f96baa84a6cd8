//! How fast the guards read a prompt, on one core and without a node.

use std::{
    hint::black_box,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use octelium_guard::{Action, Matcher, Patterns, Personal, Scanner, Scopes, Shape};
use serde_json::json;

const SIZES: [(&str, usize); 4] = [("1 KiB", 1 << 10), ("64 KiB", 64 << 10), ("1 MiB", 1 << 20), ("30 MiB", 30 << 20)];
/// Of several windows of this length, the fastest counts: others may have lost the core.
const WINDOW: Duration = Duration::from_millis(30);

/// Each text is repeated to the size. None has a match, so that all of it is read.
const TEXTS: [(&str, &str); 10] = [
    ("English", include_str!("../../../docs/src/architecture.md")),
    ("Rust", include_str!("../../../node/proxy/src/pipeline.rs")),
    ("Chinese", "网关先核对调用者的身份，再把请求交给模型。回答在返回之前也会被检查。\n"),
    ("JSON with numbers", r#"{"id":102938,"at":"2026-12-01T10:15:00Z","price":1299.95,"tags":["new","sale"]},"#),
    ("Hostile: groups of digits", "4444 "),
    ("Hostile: beginnings of IBANs", "DE00 "),
    ("Hostile: beginnings of keys", "sk-eyJ-AQ-"),
    ("Hostile: beginnings of addresses", "a@a-a.1 "),
    ("Hostile: heads of private keys", concat!("-----BEGIN ", "PRIVATE KEY-----")),
    ("Hostile: escapes", "\\\"\n"),
];

/// Prints MB/s of the request's body, for one guard with all built-in patterns.
pub fn run() -> Result<()> {
    let personal = [Personal::Email, Personal::CreditCard, Personal::Iban, Personal::UsSsn].map(Matcher::Personal);
    let all: Vec<_> =
        personal.into_iter().chain([Matcher::Secrets(&[])]).map(|matcher| (matcher, Action::Redact)).collect();
    let patterns = Arc::new(Patterns::new(&all).map_err(|(_, reason)| anyhow!(reason))?);
    println!("| MB/s | {} |\n|---|---|---|---|---|", SIZES.map(|(name, _)| name).join(" | "));
    for (name, text) in TEXTS {
        let speeds = SIZES.map(|(_, bytes)| speed(&patterns, &prompt(text, bytes)));
        println!("| {name} | {} |", speeds.into_iter().collect::<Result<Vec<_>>>()?.join(" | "));
    }
    Ok(())
}

fn prompt(text: &str, bytes: usize) -> Vec<u8> {
    let length = bytes * text.len() / (json!(text).to_string().len() - 2);
    let mut content = text.repeat(length / text.len() + 1);
    content.truncate(content.floor_char_boundary(length));
    json!({ "model": "m", "messages": [{ "role": "user", "content": content }] }).to_string().into_bytes()
}

fn speed(patterns: &Arc<Patterns>, body: &[u8]) -> Result<String> {
    let mut best = 0_f64;
    for _ in 0..5 {
        let (start, mut bytes) = (Instant::now(), 0);
        while start.elapsed() < WINDOW {
            let mut scanner = Scanner::new(patterns.clone(), Arc::default());
            black_box(scanner.body(black_box(body), Shape::Request(Scopes::CONTENT))?);
            bytes += body.len();
        }
        best = best.max(bytes as f64 / start.elapsed().as_secs_f64() / 1e6);
    }
    Ok(format!("{best:.0}"))
}
