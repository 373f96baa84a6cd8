//! Exports telemetry by OTLP on a thread of its own, which follows the ClusterConfig and collects the metrics.

mod connection;
mod plan;
mod response;
mod sender;

use std::{
    cell::{LazyCell, RefCell},
    io,
    rc::Rc,
    sync::Arc,
    thread,
    time::{Duration, SystemTime},
};

use octelium_actors::view::Published;
use octelium_api::{Kind, Object, core::cluster_config::spec};
use octelium_consensus::{SealingKey, State, spawn::spawn_local};
use octelium_proxy::{
    Now,
    observe::telemetry::{metrics::USERS, unix_nanos},
    upstream::{forward::connect::Dialer, secrets::Secrets},
};
use octelium_telemetry::{Signal, metrics::Deltas, otlp, queue::Queue};
use tokio::{
    runtime::{Builder, LocalOptions},
    sync::{oneshot, watch},
    task::JoinHandle,
    time::{Instant, sleep_until, timeout_at},
};

use self::{connection::Client, plan::Plan};
use super::{metrics::Sources, own};
use crate::{
    config::{Config, destination::Destination},
    tasks::{Monitor, OnReturn},
};

/// How long the last exports may take when the node stops.
const FINISH_WITHIN: Duration = Duration::from_secs(3);

/// How much nicer the thread is than the workers: requests go first, and it still gets a quarter of a busy core.
const NICENESS: i32 = 5;

/// The exporter's thread. It also ends when this is dropped.
pub struct Exporter {
    /// The log index of the settings that workers use.
    pub index: Arc<Published>,
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
}

impl Exporter {
    /// Starts the thread. When this returns, workers know what to record.
    ///
    /// # Errors
    /// If the thread or its runtime can't be made.
    pub async fn start(
        config: &Config,
        sources: Sources,
        sealing: Arc<SealingKey>,
        monitor: Monitor,
    ) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let ((ready, is_ready), (end, ended)) = (oneshot::channel(), oneshot::channel());
        let config = config.clone();
        let index = Arc::<Published>::default();
        let own_index = index.clone();
        own::export_to(&sources.telemetry);
        thread::Builder::new().name(own::EXPORTER_THREAD.into()).spawn(move || {
            octelium_platform::lower_thread_priority(NICENESS);
            let runtime = match Builder::new_current_thread().enable_all().build_local(LocalOptions::default()) {
                Ok(runtime) => runtime,
                Err(error) => return drop(ready.send(Err(error))),
            };
            let client = Rc::new(Client {
                dialer: Dialer::new(config.egress.clone()),
                secrets: Secrets::new(sealing),
                routes: sources.views.routes.clone(),
            });
            let exports = Exports {
                config,
                sources,
                client,
                monitor,
                index: own_index,
                finishing: watch::Sender::new(false),
                started: Now::read().time,
                running: Vec::new(),
            };
            runtime.block_on(exports.run(ready, stopped));
            end.send(()).ok(); // nobody waits if the node was dropped
        })?;
        is_ready.await.map_err(io::Error::other)??;
        Ok(Self { index, stop, ended })
    }

    /// Exports what is queued, and the last values of the metrics. The workers have ended before.
    pub async fn finish(self) {
        drop(self.stop);
        if !matches!(tokio::time::timeout(2 * FINISH_WITHIN, self.ended).await, Ok(Ok(()))) {
            tracing::error!("the exporter of telemetry failed");
        }
    }
}

struct Exports {
    config: Config,
    sources: Sources,
    client: Rc<Client>,
    monitor: Monitor,
    index: Arc<Published>,
    finishing: watch::Sender<bool>,
    started: SystemTime,
    running: Vec<Export>,
}

/// One signal on its way to one receiver.
struct Export {
    target: (Destination, otlp::Envelope),
    queue: Arc<Queue>,
    task: JoinHandle<()>,
    /// `None` unless the receiver takes metrics as changes.
    deltas: Option<Deltas>,
}

impl Drop for Export {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Exports {
    async fn run(self, ready: oneshot::Sender<io::Result<()>>, stopped: oneshot::Receiver<()>) {
        // The queues outlive a restart.
        let (monitor, this, mut ready) = (self.monitor.clone(), RefCell::new(self), Some(ready));
        let following = async {
            monitor.supervise("exporter", OnReturn::Restart, || Self::follow(&this, ready.take())).await;
            // Workers that drain still record.
            std::future::pending().await
        };
        tokio::select! {
            () = following => {}
            _ = stopped => {}
        }
        this.into_inner().finish().await;
    }

    async fn follow(this: &RefCell<Self>, ready: Option<oneshot::Sender<io::Result<()>>>) {
        let mut states = this.borrow().sources.replica.watch();
        let state = states.borrow_and_update().clone();
        let mut applied = spec_of(&state).cloned();
        let mut interval = this.borrow_mut().apply(applied.clone());
        this.borrow().index.advance(state.index());
        drop(state);
        if let Some(ready) = ready {
            ready.send(Ok(())).ok(); // the start may have been interrupted
        }
        let mut collected = Instant::now();
        loop {
            tokio::select! {
                Ok(()) = states.changed() => {
                    let state = states.borrow_and_update().clone();
                    if spec_of(&state) != applied.as_ref() {
                        applied = spec_of(&state).cloned();
                        interval = this.borrow_mut().apply(applied.clone());
                    }
                    this.borrow().index.advance(state.index());
                }
                () = sleep_until(collected + interval) => {
                    collected = Instant::now();
                    this.borrow_mut().collect(false);
                }
            }
        }
    }

    /// Starts and ends exports, and tells the workers what to record. Returns the interval of metrics.
    fn apply(&mut self, spec: Option<spec::Telemetry>) -> Duration {
        let plan = Plan::new(&self.config, spec.unwrap_or_default(), self.sources.replica.node_id());
        let mut earlier = std::mem::take(&mut self.running);
        for destination in plan.destinations {
            let (name, signal) = (destination.receiver.clone(), destination.signal);
            let target = (destination, plan.envelope.clone());
            let known =
                earlier.iter().position(|export| export.queue.receiver == name && export.queue.signal == signal);
            let export = match known.map(|index| earlier.swap_remove(index)) {
                Some(export) if export.target == target => export,
                // What has waited for a wrong address goes to the corrected one.
                Some(mut export) => self.start(target, export.queue.clone(), export.deltas.take()),
                None => self.start(target, Arc::new(Queue::new(name, signal)), None),
            };
            self.running.push(export);
        }
        let telemetry = &self.sources.telemetry;
        telemetry.registry.set_series_max(plan.series_max);
        telemetry.registry.set_enabled(&USERS, plan.options.by_user);
        telemetry.configure(plan.options, self.running.iter().map(|export| export.queue.clone()).collect());
        plan.interval
    }

    fn start(&self, target: (Destination, otlp::Envelope), queue: Arc<Queue>, deltas: Option<Deltas>) -> Export {
        // A new receiver must not get all that was ever counted as the change of one interval.
        let from_now = || Deltas::after(&self.sources.collect(), unix_nanos(Now::read().time));
        let deltas = target.0.is_delta.then(|| deltas.unwrap_or_else(from_now));
        let send = {
            let (client, target, queue) = (self.client.clone(), target.clone(), queue.clone());
            let finishing = self.finishing.subscribe();
            move || sender::run(client.clone(), target.clone(), queue.clone(), finishing.clone())
        };
        let task = spawn_local(self.monitor.clone().supervise("export_sender", OnReturn::Finish, send));
        Export { target, queue, task, deltas }
    }

    fn collect(&mut self, is_last: bool) {
        let (sources, started, now) = (&self.sources, unix_nanos(self.started), unix_nanos(Now::read().time));
        let families = LazyCell::new(|| sources.collect());
        let cumulative = LazyCell::new(|| otlp::metrics(&families, started, now));
        for export in self.running.iter_mut().filter(|export| export.queue.signal == Signal::Metrics) {
            match &mut export.deltas {
                None => export.queue.replace(&cumulative),
                Some(deltas) if is_last || export.queue.is_idle() => {
                    export.queue.append(&deltas.encode(&families, now))
                }
                // What waits can't be replaced. The next collection covers this interval too.
                Some(_) => {}
            }
        }
    }

    async fn finish(mut self) {
        self.collect(true);
        self.finishing.send_replace(true);
        let deadline = Instant::now() + FINISH_WITHIN;
        for Export { queue, task, .. } in &mut self.running {
            if timeout_at(deadline, &mut *task).await.is_err() {
                task.abort();
                task.await.ok(); // its batch is back in the queue now
            }
            if let lost @ 1.. = queue.items() {
                let (receiver, signal) = (&queue.receiver, queue.signal.name());
                tracing::warn!(receiver, signal, lost, "telemetry is lost: the node stopped before it was exported");
            }
        }
    }
}

fn spec_of(state: &State) -> Option<&spec::Telemetry> {
    match &state.list(Kind::ClusterConfig).next()?.object {
        Object::ClusterConfig(config) => config.spec.as_ref()?.telemetry.as_ref(),
        _ => None,
    }
}
