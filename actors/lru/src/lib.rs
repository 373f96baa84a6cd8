//! Gives `chitchat` 0.11 a current `lru`. The 0.17 that it asks for is unsound (RUSTSEC-2026-0253) and has no fixed release.

pub use patched::LruCache;
