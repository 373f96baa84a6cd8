//! Each invariant sees the break that it is there for.

mod answered;
mod answered_budget;
mod answered_window;
mod approved_once;
mod certified;
mod charged_once;
mod concurrent;
mod confined;
mod happened;
mod held_back;
mod kept;
mod log_time;
mod logged_in_once;
mod one_effect;
mod one_leadership;
mod partial;
mod queued;
mod register;
mod replaced;
mod revoked;
mod rotated;
mod tool_calls;
