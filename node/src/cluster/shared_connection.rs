//! One connection to another node, shared by all requests to it. It is made in a task of its own: if a request can't
//! wait for it, the next one finds it made.

use std::{panic::AssertUnwindSafe, sync::Arc};

use futures_util::FutureExt;
use octelium_consensus::spawn::boxed;
use tokio::sync::watch;

/// Clones are handles to the same connection.
#[derive(Debug)]
pub struct SharedConnection<S>(Arc<watch::Sender<State<S>>>);

#[derive(Debug)]
enum State<S> {
    /// Nobody has needed it yet.
    Unused,
    /// It is being made.
    Making,
    Open(S),
    /// The last try failed.
    Failed(String),
}

impl<S> Clone for SharedConnection<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S> Default for SharedConnection<S> {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(State::Unused)))
    }
}

impl<S: Clone + Send + Sync + 'static> SharedConnection<S> {
    /// The connection, if it is open or as soon as it is; `connect` makes one if there is none, and ends by itself.
    ///
    /// # Errors
    /// Why it can't be made.
    pub async fn get(
        &self,
        is_open: impl Fn(&S) -> bool,
        connect: impl FnOnce() -> futures_util::future::BoxFuture<'static, Result<S, String>>,
    ) -> Result<S, String> {
        let mut state = self.0.subscribe();
        let begins = self.0.send_if_modified(|state| {
            let is_there = match state {
                State::Making => true,
                State::Open(connection) => is_open(connection),
                State::Unused | State::Failed(_) => false,
            };
            if !is_there {
                *state = State::Making;
            }
            !is_there
        });
        if begins {
            let (shared, connecting) = (self.clone(), connect());
            #[allow(clippy::disallowed_methods, reason = "it ends by itself, whether or not somebody waits for it")]
            tokio::spawn(boxed(async move {
                // Else a panic would leave the connection in the making for ever.
                let made = AssertUnwindSafe(connecting).catch_unwind().await;
                shared.0.send_replace(match made {
                    Ok(Ok(connection)) => State::Open(connection),
                    Ok(Err(reason)) => State::Failed(reason),
                    Err(_) => State::Failed("connecting panicked".to_owned()),
                });
            }));
        }
        let made = state.wait_for(|state| !matches!(state, State::Making)).await;
        match made.as_deref() {
            Ok(State::Open(connection)) => Ok(connection.clone()),
            Ok(State::Failed(reason)) => Err(reason.clone()),
            _ => Err("the connection was given up".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::atomic::{AtomicU32, Ordering::SeqCst},
        time::Duration,
    };

    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn who_cannot_wait_leaves_a_connection_to_the_next() {
        let (shared, tries) = (SharedConnection::<u32>::default(), Arc::new(AtomicU32::new(0)));
        let get = |is_open: bool| {
            let tries = tries.clone();
            let connect = move || {
                async move {
                    sleep(Duration::from_millis(900)).await;
                    match tries.fetch_add(1, SeqCst) {
                        0 => Err("nobody is there".to_owned()),
                        number => Ok(number),
                    }
                }
                .boxed()
            };
            let shared = shared.clone();
            async move { shared.get(|_| is_open, connect).await }
        };
        let patience = Duration::from_millis(500);
        assert!(timeout(patience, get(true)).await.is_err());
        assert_eq!(timeout(patience, get(true)).await.unwrap(), Err("nobody is there".to_owned()), "one try for both");
        assert!(timeout(patience, get(true)).await.is_err());
        assert_eq!(timeout(patience, get(true)).await.unwrap(), Ok(1));
        assert_eq!(timeout(patience, get(true)).await.unwrap(), Ok(1), "it is kept");
        assert_eq!(get(false).await, Ok(2), "a broken one is made anew");
        assert_eq!(tries.load(SeqCst), 3);
    }
}
