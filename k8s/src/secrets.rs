//! Kubernetes Secrets that resources refer to. Each is read and watched by its name: the gateway never lists Secrets.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use futures_util::{StreamExt, TryStreamExt};
use kube::api::{WatchEvent, WatchParams};
use octelium_api::backoff::Backoff;
use serde_json::Value;
use tokio::{
    sync::{Semaphore, mpsc},
    task::{AbortHandle, JoinError, JoinSet},
    time::{Instant, sleep, timeout},
};
use zeroize::Zeroizing;

use crate::{APP, Error, MANAGED_BY_LABEL, NAME_LABEL, Release, Resource};

/// Each watch takes a connection. Further Secrets are read every [`POLL_EVERY`].
const WATCHES_MAX: usize = 128;
const POLL_EVERY: Duration = Duration::from_secs(60);
/// So many watches of one Secret have to fail in a row.
const WARN_AFTER_FAILURES: u32 = 3;
/// Reads at the same time.
const READS_MAX: usize = 8;
/// The API server ends a watch after 290 seconds. One that lasts longer has lost its connection.
const WATCH_TIMEOUT: Duration = Duration::from_secs(300);

type Content = Result<BTreeMap<String, Zeroizing<Vec<u8>>>, Error>;

/// See the module. Dropping it ends its watches.
pub struct Secrets {
    reader: Arc<Reader>,
    known: BTreeMap<String, (AbortHandle, Option<Content>)>,
    tasks: JoinSet<()>,
    updates: mpsc::Receiver<(String, Content)>,
}

struct Reader {
    release: Release,
    reads: Semaphore,
    watches: Semaphore,
    bytes_max: usize,
    updates: mpsc::Sender<(String, Content)>,
}

impl Secrets {
    /// Follows no Secret yet.
    pub fn new(release: &Release) -> Self {
        Self::limited(release, WATCHES_MAX, usize::MAX)
    }

    /// The same with fewer watches. It refuses a Secret whose entries have more than `bytes_max`.
    pub fn limited(release: &Release, watches_max: usize, bytes_max: usize) -> Self {
        let (sender, updates) = mpsc::channel(64);
        let (reads, watches) = (Semaphore::new(READS_MAX), Semaphore::new(watches_max));
        let reader = Arc::new(Reader { release: release.clone(), reads, watches, bytes_max, updates: sender });
        Self { reader, known: BTreeMap::new(), tasks: JoinSet::new(), updates }
    }

    /// Follows these Secrets from now on, and no others.
    pub fn want(&mut self, names: BTreeSet<String>) {
        for (_, (task, _)) in self.known.extract_if(.., |name, _| !names.contains(name)) {
            task.abort();
        }
        std::iter::from_fn(|| self.tasks.try_join_next()).for_each(propagate_panic);
        for name in names {
            let follow = |name: &String| (self.tasks.spawn(self.reader.clone().follow(name.clone())), None);
            self.known.entry(name).or_insert_with_key(follow);
        }
    }

    /// An entry of a Secret; `None` until the API server has answered. While it is away, the last answer stays.
    pub fn get(&self, name: &str, key: &str) -> Option<Result<&[u8], Error>> {
        let missing = || Error::new(404, "SecretNotFound", format!("Kubernetes Secret `{name}` has no key `{key}`"));
        Some(match self.known.get(name)?.1.as_ref()? {
            Ok(entries) => entries.get(key).map(|value| value.as_slice()).ok_or_else(missing),
            Err(error) => Err(error.clone()),
        })
    }

    /// Waits until Secrets have changed, and returns their names. Nothing is lost if it is cancelled.
    pub async fn changed(&mut self) -> BTreeSet<String> {
        let (mut changed, mut updates) = (BTreeSet::new(), Vec::new());
        while changed.is_empty() {
            tokio::select! {
                _ = self.updates.recv_many(&mut updates, usize::MAX) => {}
                Some(ended) = self.tasks.join_next() => propagate_panic(ended),
            }
            for (name, content) in updates.drain(..) {
                if let Some((_, known)) = self.known.get_mut(&name)
                    && known.replace(content) != *known
                {
                    changed.insert(name);
                }
            }
        }
        changed
    }
}

/// Has the controller restarted: nothing else would follow that Secret again.
fn propagate_panic(ended: Result<(), JoinError>) {
    if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
        std::panic::resume_unwind(panic);
    }
}

impl Reader {
    async fn follow(self: Arc<Self>, name: String) {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
        if !(1..=253).contains(&name.len()) || name.starts_with('.') || !name.chars().all(is_allowed) {
            let message = "the name of a Kubernetes Secret has lower-case letters, digits, `-` and `.`";
            return self.publish(&name, Err(Error::new(400, "Invalid", message))).await;
        }
        if self.release.private_secrets.contains(&name) {
            return self.publish(&name, Err(private(&name))).await;
        }
        let (mut backoff, mut failures) = (Backoff::default(), 0_u32);
        loop {
            let began = Instant::now();
            let ended = timeout(WATCH_TIMEOUT, Box::pin(self.read_and_watch(&name))).await;
            let is_failure = matches!(ended, Ok(Err(_))) && began.elapsed() < POLL_EVERY;
            failures = if is_failure { failures.saturating_add(1) } else { 0 };
            match ended {
                Ok(Err(error)) if error.is_transient() && failures == WARN_AFTER_FAILURES => {
                    tracing::warn!(name, %error, "a Kubernetes Secret can't be watched, so its changes arrive late");
                }
                Ok(Err(error)) if error.is_transient() => {}
                Ok(Err(error)) => self.publish(&name, Err(error)).await,
                Ok(Ok(())) | Err(_) => backoff = Backoff::default(),
            }
            sleep(backoff.pause()).await;
        }
    }

    async fn read_and_watch(&self, name: &str) -> Result<(), Error> {
        let Ok(_watching) = self.watches.try_acquire() else {
            self.read(name).await?;
            sleep(POLL_EVERY).await;
            return Ok(());
        };
        // The watch starts before the read, so that no change falls between them.
        let by_name = WatchParams::default().fields(&format!("metadata.name={name}"));
        let mut events = self.release.api(Resource::SECRETS).watch(&by_name, "").await?.boxed();
        let mut version = self.read(name).await?;
        while let Some(event) = events.try_next().await? {
            match event {
                WatchEvent::Error(status) => return Err(kube::Error::Api(status).into()),
                WatchEvent::Bookmark(_) => {}
                WatchEvent::Added(secret) if secret.0.metadata.resource_version == version => {}
                // An event may be older than the last read, so its content isn't used.
                _ => version = self.read(name).await?,
            }
        }
        Ok(())
    }

    /// Returns the version that it found.
    async fn read(&self, name: &str) -> Result<Option<String>, Error> {
        let _reading = self.reads.acquire().await;
        let secret = self.release.get(Resource::SECRETS, name).await?;
        self.publish(name, content(name, secret.as_ref(), self.bytes_max)).await;
        Ok(secret.and_then(|secret| Some(secret["metadata"]["resourceVersion"].as_str()?.to_owned())))
    }

    async fn publish(&self, name: &str, content: Content) {
        self.updates.send((name.to_owned(), content)).await.ok(); // fails only when this task is being ended
    }
}

fn content(name: &str, secret: Option<&Value>, bytes_max: usize) -> Content {
    let missing = || Error::new(404, "SecretNotFound", format!("there is no Kubernetes Secret `{name}`"));
    let secret = secret.ok_or_else(missing)?;
    let labels = &secret["metadata"]["labels"];
    // Helm keeps a release's values in a Secret.
    let is_system =
        matches!(secret["type"].as_str(), Some("kubernetes.io/service-account-token" | "helm.sh/release.v1"));
    if is_system || labels[NAME_LABEL] == APP || labels[MANAGED_BY_LABEL] == APP {
        return Err(private(name));
    }
    let decoded = |value: &Value| STANDARD.decode(value.as_str()?).ok().map(Zeroizing::new);
    let entries = secret["data"].as_object().into_iter().flatten();
    let entries: BTreeMap<_, _> = entries.filter_map(|(key, value)| Some((key.clone(), decoded(value)?))).collect();
    if entries.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() > bytes_max {
        let message = format!("Kubernetes Secret `{name}` has more than {} KiB: use a smaller one", bytes_max >> 10);
        return Err(Error::new(413, "SecretRefused", message));
    }
    Ok(entries)
}

fn private(name: &str) -> Error {
    let message = format!("Kubernetes Secret `{name}` belongs to a gateway, a ServiceAccount or Helm: use another one");
    Error::new(403, "SecretRefused", message)
}
