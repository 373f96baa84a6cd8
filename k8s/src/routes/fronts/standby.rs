//! Corrects the endpoints of fronts where no leader does: there is none, or it doesn't reach the API server.
//!
//! Every pod runs this. It needs nothing of the replicated state, and leaves the ports as they are.

use std::{collections::BTreeMap, time::Duration};

use futures_util::{StreamExt, stream};
use octelium_api::backoff::Backoff;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{
    WATCH_SECONDS, WRITES_AT_ONCE,
    objects::{self, Pod, SLICES, items},
};
use crate::{
    Error, Release, Resource,
    members::objects::{labels, list, text},
    watch::{Reflector, Selector},
};

/// The leader has this long to write first.
const LEADER_WITHIN: Duration = Duration::from_secs(1);

/// Keeps the routes' Kubernetes Services at the pods that are ready, until it is dropped.
pub async fn follow_pods(release: Release) {
    let selector = |labels: &str| Selector::default().timeout(WATCH_SECONDS).labels(labels);
    let mut slices =
        Reflector::everywhere(&release, SLICES, selector(&objects::own_slices(&release)), objects::project);
    let mut pods = Reflector::new(&release, Resource::PODS, selector(&labels(&release)), objects::pod);
    let (mut backoff, mut failure) = (Backoff::default(), None);
    loop {
        tokio::select! {
            () = changed(&mut slices, &mut pods) => backoff.reset(),
            () = sleep(backoff.pause()), if failure.is_some() => {}
        }
        let following = async {
            loop {
                changed(&mut slices, &mut pods).await;
            }
        };
        timeout(LEADER_WITHIN, following).await.ok();
        let last = failure.take();
        if pods.is_listed()
            && slices.objects().values().any(|slice| correction(&release, slice, pods.objects()).is_some())
            && let Err(error) = Box::pin(correct(&release, slices.objects())).await
        {
            failure = Some(error.code);
            if failure != last {
                tracing::warn!(%error, "the routes' Kubernetes Services can't follow the pods now");
            }
        }
    }
}

async fn changed(slices: &mut Reflector<Value>, pods: &mut Reflector<Pod>) {
    tokio::select! {
        _ = slices.changed() => {}
        _ = pods.changed() => {}
    }
}

/// A pod whose watches lag undoes nothing: it lists the pods anew, and changes only slices that are older than that list.
async fn correct(release: &Release, slices: &BTreeMap<String, Value>) -> Result<(), Error> {
    let pods = list(release, Resource::PODS, |pod| serde_json::from_value(pod.clone()).ok().map(objects::pod)).await?;
    let pods = pods.into_iter().filter_map(|(name, pod)| Some((name, pod?))).collect();
    let writes: Vec<_> = slices.values().map(|slice| write(release, slice, &pods)).collect();
    let results: Vec<_> = stream::iter(writes).buffer_unordered(WRITES_AT_ONCE).collect().await;
    results.into_iter().collect()
}

async fn write(release: &Release, slice: &Value, pods: &BTreeMap<String, Pod>) -> Result<(), Error> {
    let Some(patch) = correction(release, slice, pods) else { return Ok(()) };
    let metadata = &slice["metadata"];
    match release.within(&text(&metadata["namespace"])).patch(SLICES, &text(&metadata["name"]), &patch).await {
        // Somebody else was first, which the watch will show.
        Ok(_) | Err(Error { code: 404 | 409, .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

fn correction(release: &Release, slice: &Value, pods: &BTreeMap<String, Pod>) -> Option<Value> {
    let (found, wanted) = (&slice["endpoints"], objects::endpoints(release, slice["addressType"].as_str()?, pods));
    let is_current = items(found).count() == items(&wanted).count() && objects::covers(found, &wanted);
    let version = &slice["metadata"]["resourceVersion"];
    (!is_current).then(|| json!({ "metadata": { "resourceVersion": version }, "endpoints": wanted }))
}
