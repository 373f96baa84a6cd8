//! Passes signals on to a child. It stays in this process's group, so that it has the terminal and a shell sees one job.

use std::{convert::Infallible, fs::File, future, io, task::Poll};

use rustix::{
    process::{Pid, Signal, WaitId, WaitIdOptions, getpgrp, kill_current_process_group, kill_process, waitid},
    termios::tcgetpgrp,
};
use tokio::signal::unix::{self, SignalKind};

/// Catches the signals that would end this process.
pub struct SignalRelay(Vec<(Signal, unix::Signal)>);

impl SignalRelay {
    /// Call it before the child starts.
    ///
    /// # Errors
    /// If no handler can be registered.
    pub fn new() -> io::Result<Self> {
        let signals = [Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2, Signal::CHILD];
        signals.into_iter().map(catch).collect::<io::Result<_>>().map(Self)
    }

    /// Passes them on. Drop the future when the child has been waited for: its ID may then be another program's.
    pub async fn pass_to(mut self, child: u32) -> Infallible {
        let Some(child) = i32::try_from(child).ok().and_then(Pid::from_raw) else { future::pending::<!>().await };
        // Only now, so that the child has inherited it as ignored under `nohup`.
        self.0.extend(catch(Signal::HUP).ok());
        loop {
            match self.next().await {
                // A program that reads Ctrl-Z as a key may stop only itself, and the shell would go on waiting.
                Signal::CHILD if has_stopped(child) && is_in_foreground() => {
                    kill_current_process_group(Signal::TSTP).ok();
                }
                Signal::CHILD => {}
                // The terminal has sent it to the child too, and agents exit at a second Ctrl-C.
                Signal::INT | Signal::QUIT if is_in_foreground() => {}
                signal => {
                    kill_process(child, signal).ok();
                }
            }
        }
    }

    async fn next(&mut self) -> Signal {
        future::poll_fn(|context| {
            let mut all = self.0.iter_mut();
            let caught = all.find_map(|(signal, stream)| stream.poll_recv(context).is_ready().then_some(*signal));
            caught.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

fn catch(signal: Signal) -> io::Result<(Signal, unix::Signal)> {
    Ok((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?))
}

fn has_stopped(child: Pid) -> bool {
    let change = waitid(WaitId::Pid(child), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG);
    matches!(change, Ok(Some(status)) if status.stopped())
}

fn is_in_foreground() -> bool {
    File::open("/dev/tty").is_ok_and(|terminal| tcgetpgrp(terminal) == Ok(getpgrp()))
}
