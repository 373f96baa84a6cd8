//! Supervises background tasks. Each has a name and one of these rules:
//!
//! | rule | if it returns | if it panics |
//! |---|---|---|
//! | [`Tasks::restarting`] | it is restarted | it is restarted |
//! | [`Tasks::finishing`] | it is done | it is restarted |
//! | [`Tasks::essential`] | the node exits | the node exits |
//!
//! Restarts have a backoff, but no limit: their cause may be in the replicated state, and then all nodes would exit.

use std::{
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use octelium_actors::supervisor::Restarts;
use octelium_api::backoff::Backoff;
use octelium_consensus::spawn::boxed;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep},
};

/// The backoff begins anew after a task has run for this long.
const HEALTHY_AFTER: Duration = Duration::from_secs(60);

/// Tasks that end when this is dropped, which is no failure.
pub struct Tasks {
    pub monitor: Monitor,
    running: JoinSet<()>,
}

impl Tasks {
    pub fn new(monitor: &Monitor) -> Self {
        Self { monitor: monitor.clone(), running: JoinSet::new() }
    }

    /// Runs a loop. `start` is called before this returns and for each restart, with a clone of `args`.
    pub fn restarting<A, F>(&mut self, name: &'static str, args: A, start: fn(A) -> F)
    where
        A: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn(name, OnReturn::Restart, Box::new(move || start(args.clone()).boxed()));
    }

    /// The same for work that has an end.
    pub fn finishing<A, F>(&mut self, name: &'static str, args: A, start: fn(A) -> F)
    where
        A: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn(name, OnReturn::Finish, Box::new(move || start(args.clone()).boxed()));
    }

    /// Runs a loop whose state can't be rebuilt.
    pub fn essential(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let (monitor, task) = (self.monitor.clone(), task.boxed());
        self.running.spawn(boxed(async move {
            let ending = monitor.run(name, task).await;
            monitor.fail(format!("the task `{name}` {ending}"));
        }));
    }

    fn spawn(
        &mut self,
        name: &'static str,
        rule: OnReturn,
        mut start: Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>,
    ) {
        let mut first = Some(start());
        self.running
            .spawn(boxed(self.monitor.clone().supervise(name, rule, move || first.take().unwrap_or_else(&mut start))));
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum OnReturn {
    Restart,
    Finish,
}

#[derive(Debug, PartialEq, thiserror::Error)]
enum Ending {
    #[error("returned")]
    Returned,
    #[error("panicked: {0}")]
    Panicked(String),
}

/// What all tasks of a node report to. Clones share it.
#[derive(Clone, Default)]
pub struct Monitor {
    pub restarts: Restarts,
    /// The first reason for which the node can't go on.
    failure: watch::Sender<Option<String>>,
    is_stopping: Arc<AtomicBool>,
    /// The task that is to panic.
    #[cfg(debug_assertions)]
    injected: watch::Sender<Option<&'static str>>,
}

impl Monitor {
    /// Runs and restarts a task without spawning it, so it needn't be `Send`.
    pub fn supervise<F: Future<Output = ()>>(
        self,
        name: &'static str,
        rule: OnReturn,
        mut start: impl FnMut() -> F,
    ) -> impl Future<Output = ()> {
        self.restarts.register(name);
        async move {
            let mut backoff = Backoff::default();
            loop {
                let began = Instant::now();
                // `start` itself may panic too.
                let ending = self.run(name, Box::pin(async { start().await })).await;
                if ending == Ending::Returned && (rule == OnReturn::Finish || self.is_stopping()) {
                    return;
                }
                tracing::error!(task = name, "a background task {ending}");
                if began.elapsed() >= HEALTHY_AFTER {
                    backoff.reset();
                }
                sleep(backoff.pause()).await;
                if self.is_stopping() {
                    return;
                }
                self.restarts.count(name);
            }
        }
    }

    /// Runs the body of a thread that the node can't do without.
    pub fn essential_thread<T>(&self, body: impl FnOnce() -> T) -> T {
        let result = std::panic::catch_unwind(AssertUnwindSafe(body));
        self.fail(format!("the thread `{}` ended", std::thread::current().name().unwrap_or_default()));
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Ends the node, unless it is stopping already.
    pub fn fail(&self, reason: String) {
        if !self.is_stopping() {
            self.failure.send_modify(|first| *first = first.take().or(Some(reason)));
        }
    }

    /// Resolves with the reason when something essential has ended.
    pub async fn failed(&self) -> String {
        let mut failure = self.failure.subscribe();
        let reason = failure.wait_for(Option::is_some).await.expect("this holds the sender");
        reason.clone().unwrap_or_default()
    }

    /// From now on, nothing is restarted and nothing ends the node.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
    }

    fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }

    async fn run(&self, name: &'static str, task: impl Future<Output = ()>) -> Ending {
        let Err(panic) = AssertUnwindSafe(self.injectable(name, task)).catch_unwind().await else {
            return Ending::Returned;
        };
        let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Ending::Panicked(message.unwrap_or("no message").to_owned())
    }

    #[cfg(not(debug_assertions))]
    fn injectable<F>(&self, _: &'static str, task: F) -> F {
        task
    }

    #[cfg(debug_assertions)]
    async fn injectable(&self, name: &'static str, task: impl Future<Output = ()>) {
        let mut injected = self.injected.subscribe();
        tokio::select! {
            () = task => {}
            true = async { injected.wait_for(|task| *task == Some(name)).await.is_ok() } => {
                self.injected.send_replace(None);
                panic!("injected by a test");
            }
        }
    }

    /// Makes a task panic once, for tests.
    #[cfg(debug_assertions)]
    pub fn inject_panic(&self, name: &'static str) {
        self.injected.send_replace(Some(name));
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn a_loop_is_restarted_with_growing_pauses_until_the_node_stops() {
        let (monitor, began, mut starts) = (Monitor::default(), Instant::now(), 0);
        let start = || {
            starts += 1;
            if starts == 3 {
                monitor.stop();
            }
            ready(())
        };
        monitor.clone().supervise("loop", OnReturn::Restart, start).await;
        assert_eq!((starts, monitor.restarts.read()["loop"]), (3, 2));
        assert!(began.elapsed() >= Duration::from_millis(1_500));
    }

    #[tokio::test]
    async fn a_task_that_may_finish_is_restarted_only_after_a_panic() {
        let (monitor, mut starts) = (Monitor::default(), 0);
        let start = || {
            starts += 1;
            assert!(starts > 1, "the first start panics");
            ready(())
        };
        monitor.clone().supervise("once", OnReturn::Finish, start).await;
        assert_eq!((starts, monitor.restarts.read()["once"]), (2, 1));
    }

    #[test]
    fn an_essential_thread_that_panics_is_named() {
        let monitor = Monitor::default();
        let own = monitor.clone();
        let thread = std::thread::Builder::new().name("writer".into());
        assert!(thread.spawn(move || own.essential_thread::<()>(|| panic!("a bug"))).unwrap().join().is_err());
        assert_eq!(monitor.failed().now_or_never().unwrap(), "the thread `writer` ended");
    }
}
