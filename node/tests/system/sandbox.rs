//! `run --sandbox` on bubblewrap, with git and curl.

mod confinement;
mod ending;
mod ports;
mod push;
mod relay;
