//! The two programs that call a cluster's API. `octeliumctl` administers it; `octelium` serves and reaches its Services
//! through a tunnel. They share settings and the Session.

#![allow(clippy::disallowed_methods, reason = "a command reads the clock; nothing here decides about access")]

mod access;
mod browser;
mod budgets;
mod channel;
mod client;
mod columns;
mod commands;
mod config;
mod diff;
mod exit;
mod fetch;
mod files;
mod help;
mod input;
mod jsonpath;
mod keys;
mod kinds;
mod listing;
mod lockout;
mod manifests;
mod names;
mod nouns;
mod output;
mod pages;
mod period;
mod progress;
mod prompt;
mod rpc;
mod selector;
mod session;
mod signal_logout;
mod state;
mod table;
mod targets;
mod time;
mod tips;
mod trace;
mod writer;

use std::{process::ExitCode, sync::OnceLock};

use clap::CommandFactory;
use clap_complete::CompleteEnv;
use octelium_api::portable;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The name of the running program, for messages that say what to type.
static PROGRAM: OnceLock<&str> = OnceLock::new();

fn program() -> &'static str {
    PROGRAM.get().copied().unwrap_or("octeliumctl")
}

/// An error in the arguments, the environment or config.yaml. The exit code is 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UsageError(pub String);

/// Runs `octeliumctl`.
pub fn octeliumctl() -> ExitCode {
    octelium_sandbox::init(output::warning, output::error);
    // If a shell asks for completions, this prints them and exits.
    CompleteEnv::with_factory(|| nouns::for_completion(commands::Arguments::command())).complete();
    finish(run(commands::run(commands::parse())))
}

/// Runs `octelium`.
pub fn octelium() -> ExitCode {
    PROGRAM.get_or_init(|| "octelium");
    finish(run(client::run()))
}

fn finish(result: anyhow::Result<()>) -> ExitCode {
    // A command that fails may have made some of its changes.
    access::print();
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<exit::Differences>() => ExitCode::FAILURE,
        // Those of Windows don't fit into an `ExitCode`.
        Err(ref error) if let Some(exit::OfCommand(code)) = error.downcast_ref() => std::process::exit(*code),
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

fn run(command: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    // Fails only if a provider is installed already, which then is this one.
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(command);
    // A look-up of a name can't be interrupted, and isn't waited for.
    runtime.shutdown_background();
    result
}
