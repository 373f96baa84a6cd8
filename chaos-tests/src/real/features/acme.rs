//! Waits for the certificates of all public Services, and sees what the nodes serve.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result, ensure};
use futures_util::future::join_all;
use octelium_api::control::{ListCertificatesRequest, certificate::State};
use tokio::time::{Instant, timeout};

use super::{Features, PATIENCE};
use crate::{
    invariants::certified::Certificates,
    real::{
        client::connect_tls,
        nodes::{DOMAIN, HTTPS},
        patiently,
        pebble::Pebble,
    },
};

const ISSUED_WITHIN: Duration = Duration::from_secs(90);
/// An order has so long before a pause is ended again.
const CHANGE_EVERY: Duration = Duration::from_secs(10);

pub async fn finish(features: &Features) {
    let Some(pebble) = &features.pebble else { return };
    let mut names: BTreeSet<_> = features.hosts.lock().iter().cloned().chain([DOMAIN.to_owned()]).collect();
    let (mut changes, mut change_at) = (0, Instant::now());
    let issued = patiently(ISSUED_WITHIN, async || {
        let api = features.world.api(0).await?;
        let listed = api.control().list_certificates(ListCertificatesRequest {}).await?.into_inner().certificates;
        names.extend(listed.iter().map(|one| one.name.clone()));
        // After a failed challenge, the next order is due in minutes. A change of the settings ends that pause.
        if let Some(failing) = listed.iter().find(|one| one.state() == State::Failing)
            && Instant::now() >= change_at
        {
            println!("ending the pause of {}, after: {}", failing.name, failing.last_error);
            (changes, change_at) = (changes + 1, Instant::now() + CHANGE_EVERY);
            api.apply(&pebble.settings(changes)).await?;
        }
        let is_valid = |name: &&String| listed.iter().any(|one| one.name == **name && one.state() == State::Valid);
        let missing: Vec<_> = names.iter().filter(|name| !is_valid(name)).collect();
        ensure!(missing.is_empty(), "{missing:?}");
        Ok(())
    });
    let missing =
        issued.await.err().map(|error| format!("acme: not issued {ISSUED_WITHIN:?} after the faults: {error:#}"));

    let (mut served, deadline) = (Vec::new(), Instant::now() + PATIENCE);
    for name in names {
        // The last certificate may not have reached each node yet.
        let at = |node| patiently(deadline - Instant::now(), serving(features, pebble, node, &name));
        let at_nodes = join_all(features.world.nodes().map(at)).await;
        served.push((name, at_nodes.into_iter().map(|one| one.map_err(|error| format!("{error:#}"))).collect()));
    }
    let ((orders, invalid), mut inner) = (pebble.orders(), features.world.history.inner.lock());
    inner.broken.extend(missing);
    inner.certificates = Some(Certificates { served, orders, invalid });
}

/// Gets the certificate that a node shows, if the CA has issued it for this name.
fn serving(features: &Features, pebble: &Pebble, node: usize, name: &str) -> impl AsyncFnMut() -> Result<Vec<u8>> {
    async move || {
        let address = (features.world.addresses[node], HTTPS).into();
        let stream = timeout(PATIENCE, connect_tls(address, name, &pebble.root)).await??;
        Ok(stream.get_ref().1.peer_certificates().and_then(<[_]>::first).context("no certificate")?.to_vec())
    }
}
