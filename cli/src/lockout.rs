//! Changes that would lock their own author out of the API. The server refuses them unless the call says that it is intended.

use crate::{
    exit::{self, Exit},
    output, prompt, rpc,
};

/// The gRPC metadata that allows such a change.
pub const ALLOWED: &str = "allow-lockout";
/// The reason of the server's refusal, see [`rpc::Error::reason`].
const REASON: &str = "LOCKOUT";

/// `--force` and `--yes`
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct Force {
    /// Make the change even if it locks you out of the API. Asks for confirmation
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation. Without a terminal, this is the only way to confirm
    #[arg(short, long)]
    pub yes: bool,
}

impl Force {
    /// `Some` if `--force` was given.
    pub fn forced(self) -> Option<Forced> {
        self.force.then_some(Forced { yes: self.yes, dry_run: false })
    }
}

/// `--force` was given.
#[derive(Debug, Clone, Copy)]
pub struct Forced {
    /// Don't ask for confirmation.
    pub yes: bool,
    /// Nothing is changed, so no confirmation is needed.
    pub dry_run: bool,
}

/// Whether `error` refuses a lockout that is intended: by `--force`, and a confirmation if one is needed.
///
/// # Errors
/// If the confirmation is denied, or there is no terminal to ask at.
pub fn is_intended(error: &anyhow::Error, forced: Option<Forced>) -> anyhow::Result<bool> {
    let error = error.downcast_ref::<rpc::Error>().filter(|error| error.reason() == Some(REASON));
    let (Some(error), Some(forced)) = (error, forced) else { return Ok(false) };
    if forced.dry_run || forced.yes {
        output::warning(error.message());
        return Ok(true);
    }
    if !prompt::possible() {
        let text = format!("--force needs --yes when there is no terminal to confirm at: {}", error.message());
        return Err(exit::Error::new(Exit::Denied, text).into());
    }
    if prompt::confirmed(&format!("{}.\nLock yourself out?", error.message()))? {
        return Ok(true);
    }
    Err(exit::Error::new(Exit::Failed, "nothing was changed").into())
}
