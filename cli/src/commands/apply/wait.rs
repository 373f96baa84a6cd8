//! Waiting until requests are decided by what was applied, and its containers are ready.

use std::time::Duration;

use anyhow::Context;
use octelium_api::{Kind, Object, container, control::WaitForIndexRequest, manifest::Document};
use tokio::time::Instant;

use crate::{
    exit::{self, Exit},
    kinds, output,
    progress::Progress,
    session::Cluster,
};

/// A server that can't tell is asked again after so long.
const AGAIN_AFTER: Duration = Duration::from_millis(200);
/// The server waits no longer at a time.
const PERIOD_MAX: Duration = Duration::from_secs(30);
/// A node waits so long for a change to take effect, and then responds anyway.
const NODE_WAITS: Duration = Duration::from_secs(5);
const SLOW_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits without being asked if the change may still be compiled: it has a Config, such as an OpenAPI document, or `took` long.
///
/// # Errors
/// If it isn't in effect in time.
pub(crate) async fn if_slow(
    cluster: &mut Cluster,
    index: u64,
    documents: &[Document],
    took: Duration,
) -> anyhow::Result<()> {
    if took < NODE_WAITS && !documents.iter().any(|document| document.object.kind() == Kind::Config) {
        return Ok(());
    }
    match in_effect(cluster, index, Instant::now() + SLOW_TIMEOUT, SLOW_TIMEOUT).await {
        // The change itself may have taken away the right to ask.
        Err(error) if exit::of(&error) != Exit::Timeout => {
            output::warning(&format!("{error:#}"));
            Ok(())
        }
        done => done,
    }
}

/// Waits until the state at `index` is in effect and the containers of `documents` are ready, for at most `timeout`.
///
/// # Errors
/// If it isn't in time, with a code of its own, or the server can't tell.
pub(crate) async fn until(
    cluster: &mut Cluster,
    index: u64,
    documents: &[Document],
    timeout: Duration,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + timeout;
    in_effect(cluster, index, deadline, timeout).await?;
    let services: Vec<_> =
        documents.iter().map(|document| &document.object).filter(|object| has_containers(object)).collect();
    for service in &services {
        ready(cluster, &kinds::full_name(Kind::Service, service.name()), deadline, timeout).await?;
    }
    if services.is_empty() {
        return Ok(());
    }
    // The other nodes have to learn the addresses of the replicas, too.
    in_effect(cluster, 0, deadline.max(Instant::now() + Duration::from_secs(5)), timeout).await
}

fn has_containers(object: &Object) -> bool {
    matches!(object, Object::Service(service) if service.spec.iter().any(|spec| !container::all(spec).is_empty()))
}

/// A failure is shown at once, but doesn't end the wait: an image may still be pushed, a machine be added.
async fn ready(cluster: &mut Cluster, name: &str, deadline: Instant, timeout: Duration) -> anyhow::Result<()> {
    let progress = Progress::start(format!("waiting for Service {name}"));
    let mut shown = String::new();
    loop {
        let found = cluster.core(async |core| kinds::get(core, Kind::Service, name).await).await;
        let found = found.context("the change was made, but whether its containers are ready is not known")?;
        let Object::Service(service) = &found else { return Ok(()) };
        let Some(summary) = container::summary(service).filter(|summary| !summary.is_ready) else { return Ok(()) };
        let state = output::plain(&summary.text);
        if Instant::now() >= deadline {
            let text =
                format!("the change was made, but Service {name} isn't ready after {} s: {state}", timeout.as_secs());
            return Err(exit::Error::new(Exit::Timeout, text).into());
        }
        if !summary.reason.is_empty() && summary.reason != shown {
            output::warning(&format!("Service {name}: {state}"));
            shown.clone_from(&summary.reason);
        }
        progress.say(format!("waiting for Service {name}: {state}"));
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

async fn in_effect(cluster: &mut Cluster, index: u64, deadline: Instant, timeout: Duration) -> anyhow::Result<()> {
    let _progress = Progress::start("waiting until the change is in effect".to_owned());
    let mut reached = 0;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            let text = format!(
                "the change was made (index {index}), but after {} s the gateway is still at index {reached}",
                timeout.as_secs()
            );
            return Err(exit::Error::new(Exit::Timeout, text).into());
        }
        let period = u32::try_from(left.min(PERIOD_MAX).as_millis()).unwrap_or(u32::MAX).max(1);
        let request = WaitForIndexRequest { index, timeout_milliseconds: period };
        let answer = cluster
            .control(async |control| control.wait_for_index(request).await)
            .await
            .context("the change was made, but whether it is in effect is not known")?;
        if answer.reached {
            return Ok(());
        }
        reached = answer.index;
        // While there is no leader, the answer comes at once.
        tokio::time::sleep(AGAIN_AFTER.min(left)).await;
    }
}
