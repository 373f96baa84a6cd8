//! The last known endpoints on disk, for a node that starts while the API server is away.

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, ensure};
use octelium_consensus::spawn::spawn_blocking;
use octelium_k8s::endpoints::{self, Change};
use octelium_proxy::upstream::forward::kubernetes::{self, Services};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::data_dir;

const VERSION: u32 = 1;
/// A node that was down for longer doesn't use its file: other pods may have those addresses by now.
const AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// A running node writes at least this often, so that the file's age tells how long it was down.
const RENEW_EVERY: Duration = Duration::from_secs(10 * 60);
/// The disk is also that of the Raft log, and the endpoints of a large cluster change all the time.
const BYTES_PER_SECOND: u64 = 128 << 10;
const RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
struct Contents {
    version: u32,
    services: Vec<Service>,
}

#[derive(Serialize, Deserialize)]
struct Service {
    namespace: String,
    name: String,
    ports: Vec<Port>,
}

#[derive(Serialize, Deserialize)]
struct Port {
    number: u16,
    name: String,
    addresses: BTreeSet<SocketAddr>,
}

/// The file of a namespace, or with `None` of all.
pub fn path(data_dir: &Path, namespace: Option<&str>) -> PathBuf {
    data_dir.join(namespace.map_or_else(|| "endpoints.json".to_owned(), |name| format!("endpoints-{name}.json")))
}

/// `None` if the file is missing, or can't be used.
pub(crate) async fn load(file: PathBuf) -> Option<Vec<Change>> {
    let loading = spawn_blocking(move || {
        let read = file.exists().then(|| read(&file))?;
        read.inspect_err(|error| tracing::warn!(file = %file.display(), %error, "stored endpoints are ignored")).ok()
    });
    loading.await.ok()?
}

fn read(file: &Path) -> Result<Vec<Change>> {
    ensure!(fs::metadata(file)?.modified()?.elapsed().unwrap_or_default() < AGE_MAX, "they are more than a day old");
    let Contents { version, services } = serde_json::from_slice(&fs::read(file)?)?;
    ensure!(version == VERSION, "their format has the unknown version {version}");
    let port = |Port { number, name, addresses }| endpoints::Port { number, name, addresses };
    let change = |Service { namespace, name, ports }| Change {
        namespace,
        name,
        ports: Some(ports.into_iter().map(port).collect()),
    };
    Ok(services.into_iter().map(change).collect())
}

/// Writes the endpoints that are in use, from their first change on. With `None`, it removes the file.
pub(crate) async fn keep(file: PathBuf, mut in_use: watch::Receiver<Option<Services>>) {
    let mut has_failed = false;
    in_use.changed().await.ok();
    loop {
        let (file, services) = (file.clone(), in_use.borrow_and_update().clone());
        match spawn_blocking(move || write(&file, services)).await.unwrap_or_else(|panic| Err(panic.into())) {
            Ok(bytes) => {
                has_failed = false;
                sleep(Duration::from_secs(1 + bytes / BYTES_PER_SECOND)).await;
                timeout(RENEW_EVERY, in_use.changed()).await.ok();
            }
            Err(error) => {
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(error = %format!("{error:#}"), "endpoints can't be stored for the next start now");
                }
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Returns the file's size.
fn write(file: &Path, services: Option<Services>) -> Result<u64> {
    let Some(services) = services else {
        if file.exists() {
            fs::remove_file(file)?;
        }
        return Ok(0);
    };
    let port = |port: &kubernetes::Port| Port {
        number: port.number,
        name: port.name.clone(),
        addresses: port.addresses().collect(),
    };
    let services = services.iter().map(|(namespace, name, ports)| Service {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        ports: ports.iter().map(port).collect(),
    });
    let bytes = serde_json::to_vec(&Contents { version: VERSION, services: services.collect() })?;
    data_dir::write(file, &bytes, 0o600)?;
    Ok(bytes.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_and_recent_file_of_this_version_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let (file, addresses) = (path(directory.path(), None), [SocketAddr::from(([192, 0, 2, 1], 8080))]);
        let mut services = Services::default();
        services.set("shop", "app", Some([kubernetes::Port::new(80, "http".into(), addresses)].into()));
        write(&file, Some(services)).unwrap();
        let ports = Some(vec![endpoints::Port { number: 80, name: "http".into(), addresses: addresses.into() }]);
        assert_eq!(read(&file).unwrap(), [Change { namespace: "shop".into(), name: "app".into(), ports }]);

        let opened = fs::File::open(&file).unwrap();
        opened.set_modified(opened.metadata().unwrap().modified().unwrap() - 2 * AGE_MAX).unwrap();
        assert!(read(&file).is_err());
        let whole = fs::read_to_string(&file).unwrap();
        for text in ["", &whole[..whole.len() - 1], &whole.replace("\"version\":1", "\"version\":2")] {
            fs::write(&file, text).unwrap();
            assert!(read(&file).is_err(), "{text}");
        }
        write(&file, None).unwrap();
        assert!(!file.exists());
    }
}
