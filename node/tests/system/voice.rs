//! Voice conversations from outside programs.

mod chromium;
mod sandbox;
