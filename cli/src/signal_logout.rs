//! Ends a temporary Session, one that isn't stored, when a signal ends this process.

use std::{process, thread};

use tokio::sync::watch;

use crate::{channel, config::Settings, session};

/// Holds the refresh token of the Session to end.
pub struct SignalLogout(watch::Sender<Option<String>>);

impl SignalLogout {
    /// Waits for signals in a thread of its own, since a question at the terminal blocks the other threads.
    ///
    /// `handles_interrupts`: the command handles Ctrl-C itself.
    ///
    /// # Errors
    /// If the system has no more threads.
    pub fn watch(settings: &Settings, handles_interrupts: bool) -> std::io::Result<Self> {
        let (own, shared) = watch::channel(None::<String>);
        let settings = settings.clone();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        thread::Builder::new().name("signal-logout".to_owned()).spawn(move || {
            runtime.block_on(async {
                let code = signalled(handles_interrupts).await;
                let token = shared.borrow().clone();
                if let Some(token) = token
                    && let Ok(channel) = channel::open(&settings, session::LOGOUT_TIMEOUT)
                {
                    // If this fails, the Session expires soon.
                    session::end(channel, &token).await.ok();
                }
                process::exit(code)
            })
        })?;
        Ok(Self(own))
    }

    /// Sets the Session's current refresh token; `None` if it has ended.
    pub fn set_refresh_token(&self, refresh_token: Option<&str>) {
        self.0.send_replace(refresh_token.filter(|token| !token.is_empty()).map(str::to_owned));
    }
}

/// Waits for a signal that ends the process. Returns the exit code that shells use for it.
pub(crate) async fn signalled(handles_interrupts: bool) -> i32 {
    let interrupted = async {
        // If no handler can be registered, the signal ends the process as usual.
        if handles_interrupts || tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        () = interrupted => 130,
        () = octelium_platform::terminated() => 143,
    }
}
