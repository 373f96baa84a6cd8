//! `run --sandbox` on bubblewrap, with git and curl.

mod confinement;
mod push;
mod relay;
