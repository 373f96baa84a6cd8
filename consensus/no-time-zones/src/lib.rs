//! Spares the build a database of time zones. `openraft` uses `display-more`, which depends on `chrono-tz` 0.8 and never names it.
//!
//! It can go when `display-more` drops that dependency.
