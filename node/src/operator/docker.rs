//! Runs the managed containers of a single node with Docker or Podman. They outlive the node, which finds them again by
//! their labels.

mod engine;
mod probe;
mod replicas;
mod spec;

use std::{collections::BTreeMap, path::PathBuf};

use octelium_consensus::spawn::boxed;
use octelium_control::{Control, containers::Workloads};
use tokio::{sync::watch, task::JoinSet};

use self::{engine::Engine, replicas::Replicas};

/// Goes on until it is dropped. `node` tells this node's containers from those of others on the same machine.
pub(crate) async fn run(socket: PathBuf, node: u64, control: Control) {
    let mut workloads = match Workloads::new(&control).await {
        Ok(workloads) => workloads,
        Err(error) => return tracing::warn!(%error, "managed containers can't be read now"),
    };
    let engine = Engine { socket, node: format!("{node:016x}") };
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<String, watch::Sender<_>>::new());
    let mut inventory = std::pin::pin!(async {
        let names = engine.names().await;
        engine.warn_if_exposed().await;
        names
    });
    let (mut is_listed, mut found) = (false, Vec::new());
    loop {
        // A name without a workload has containers to remove.
        let known = running.keys().cloned().chain(found.drain(..)).map(|name| (name, None));
        let wanted = workloads.iter().map(|workload| (workload.object_name(&engine.node), Some(workload.clone())));
        for (name, workload) in known.chain(wanted).collect::<BTreeMap<_, _>>() {
            if let Some(task) = running.get(&name) {
                task.send_if_modified(|old| std::mem::replace(old, workload) != *old);
            } else {
                let (sender, receiver) = watch::channel(workload);
                tasks.spawn(boxed(Replicas::new(name.clone(), engine.clone(), control.clone()).run(receiver)));
                running.insert(name, sender);
            }
        }
        tokio::select! {
            () = workloads.changed() => {}
            names = &mut inventory, if !is_listed => (is_listed, found) = (true, names),
            Some(ended) = tasks.join_next() => {
                // The restart of the controller has a backoff, and is counted.
                if let Err(Ok(panic)) = ended.map_err(|error| error.try_into_panic()) {
                    std::panic::resume_unwind(panic);
                }
                running.retain(|_, task| !task.is_closed());
            }
        }
    }
}
