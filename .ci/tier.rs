//! Lets a costly test be smaller outside the full tier. Tests that don't use `node/testkit` include this file with `#[path]`.

/// Returns `full` with `CI_TIER=full`, which `.ci/run full` sets, and otherwise `gate`.
pub fn by_tier<T>(gate: T, full: T) -> T {
    if std::env::var_os("CI_TIER").is_some_and(|tier| tier == "full") { full } else { gate }
}
