//! `octeliumctl`: administers a cluster by its control API.

#![allow(clippy::disallowed_methods, reason = "a command reads the clock; nothing here decides about access")]

mod commands;
mod config;
mod connect;
mod diff;
mod exit;
mod files;
mod input;
mod jsonpath;
mod kinds;
mod lockout;
mod names;
mod output;
mod pages;
mod portable;
mod progress;
mod prompt;
mod rpc;
mod selector;
mod session;
mod signal_logout;
mod state;
mod time;

use std::process::ExitCode;

use clap::CommandFactory;
use clap_complete::CompleteEnv;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// An error in the arguments, the environment or config.yaml. The exit code is 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

fn main() -> ExitCode {
    // If a shell asks for completions, this prints them and exits.
    CompleteEnv::with_factory(commands::Arguments::command).complete();
    let arguments = commands::parse();
    match run(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(mut error) => {
            let text = format!("{error:#}");
            if let Some(error) = error.downcast_mut::<rpc::Error>() {
                // A violation that the message already contains isn't repeated.
                error
                    .take_violations()
                    .iter()
                    .filter(|violation| !text.contains(&violation.description))
                    .for_each(|violation| output::diagnostic(&violation.to_string()));
            }
            output::error(&text);
            ExitCode::from(exit::of(&error) as u8)
        }
    }
}

fn run(arguments: commands::Arguments) -> anyhow::Result<()> {
    // Fails only if a provider is installed already, which then is this one.
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(commands::run(arguments))
}
