//! Kubernetes Secrets that resources refer to. Each is read and watched by its name: the gateway never lists Secrets.
//! The ConfigMaps that routes refer to are followed in the same way.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use futures_util::{StreamExt, TryStreamExt};
use kube::api::{WatchEvent, WatchParams};
use octelium_api::backoff::Backoff;
use octelium_consensus::spawn::boxed;
use serde_json::Value;
use tokio::{
    sync::{Semaphore, mpsc},
    task::{AbortHandle, JoinError, JoinSet},
    time::{Instant, sleep, timeout},
};
use zeroize::Zeroizing;

use crate::{APP, Error, MANAGED_BY_LABEL, NAME_LABEL, Release, Resource, watch::WATCH_SECONDS};

/// Each watch takes a connection. Further Secrets are read every [`POLL_EVERY`].
const WATCHES_MAX: usize = 128;
const POLL_EVERY: Duration = Duration::from_secs(60);
/// So many watches of one Secret have to fail in a row.
const WARN_AFTER_FAILURES: u32 = 3;
/// Reads at the same time.
const READS_MAX: usize = 8;
/// The API server ends a watch after [`WATCH_SECONDS`]. One that lasts longer has lost its connection.
const WATCH_TIMEOUT: Duration = Duration::from_secs(WATCH_SECONDS as u64 + 5);

/// The decoded `data` of a Secret.
pub type Entries = BTreeMap<String, Zeroizing<Vec<u8>>>;
type Content<T> = Result<T, Error>;
type Project<T> = Box<dyn Fn(&str, &Value) -> Content<T> + Send + Sync>;

/// See the module. It keeps a projection `T` of each. Dropping it ends its watches.
pub struct Secrets<T = Entries> {
    reader: Arc<Reader<T>>,
    known: BTreeMap<String, (AbortHandle, Option<Content<T>>)>,
    tasks: JoinSet<()>,
    updates: mpsc::Receiver<(String, Content<T>)>,
}

struct Reader<T> {
    release: Release,
    resource: Resource,
    /// Whether names are `namespace/name`.
    is_everywhere: bool,
    project: Project<T>,
    reads: Semaphore,
    watches: Semaphore,
    updates: mpsc::Sender<(String, Content<T>)>,
}

impl Secrets {
    /// Follows no Secret yet.
    pub fn new(release: &Release) -> Self {
        Self::limited(release, WATCHES_MAX, usize::MAX)
    }

    /// The same with fewer watches. It refuses a Secret whose entries have more than `bytes_max`.
    pub fn limited(release: &Release, watches_max: usize, bytes_max: usize) -> Self {
        let project = Box::new(move |name: &str, secret: &Value| entries(name, secret, bytes_max));
        Self::of(release, Resource::SECRETS, false, watches_max, project)
    }

    /// An entry of a Secret; `None` until the API server has answered. While it is away, the last answer stays.
    pub fn get(&self, name: &str, key: &str) -> Option<Result<&[u8], Error>> {
        let missing = || Error::new(404, "SecretNotFound", format!("Kubernetes Secret `{name}` has no key `{key}`"));
        Some(match self.known.get(name)?.1.as_ref()? {
            Ok(entries) => entries.get(key).map(|value| value.as_slice()).ok_or_else(missing),
            Err(error) => Err(error.clone()),
        })
    }
}

impl<T: PartialEq + Send + 'static> Secrets<T> {
    /// For objects of `resource` in any namespace, whose names are then `namespace/name`.
    pub(crate) fn everywhere(
        release: &Release,
        resource: Resource,
        project: impl Fn(&Value) -> T + Send + Sync + 'static,
    ) -> Self {
        Self::of(release, resource, true, WATCHES_MAX, Box::new(move |_, object| Ok(project(object))))
    }

    fn of(release: &Release, resource: Resource, is_everywhere: bool, watches_max: usize, project: Project<T>) -> Self {
        let (sender, updates) = mpsc::channel(64);
        let (release, reads, watches) = (release.clone(), Semaphore::new(READS_MAX), Semaphore::new(watches_max));
        let reader = Arc::new(Reader { release, resource, is_everywhere, project, reads, watches, updates: sender });
        Self { reader, known: BTreeMap::new(), tasks: JoinSet::new(), updates }
    }

    /// Follows these Secrets from now on, and no others.
    pub fn want(&mut self, names: BTreeSet<String>) {
        for (_, (task, _)) in self.known.extract_if(.., |name, _| !names.contains(name)) {
            task.abort();
        }
        std::iter::from_fn(|| self.tasks.try_join_next()).for_each(propagate_panic);
        for name in names {
            let follow = |name: &String| (self.tasks.spawn(boxed(self.reader.clone().follow(name.clone()))), None);
            self.known.entry(name).or_insert_with_key(follow);
        }
    }

    /// The last answer, to take out of it what its comparison doesn't read.
    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut Result<T, Error>> {
        self.known.get_mut(name)?.1.as_mut()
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
                    && known.as_ref() != Some(&content)
                {
                    *known = Some(content);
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

fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
    (1..=253).contains(&name.len()) && !name.starts_with('.') && name.chars().all(is_allowed)
}

impl<T> Reader<T> {
    /// Where the object is, and its name there.
    fn locate<'n>(&self, name: &'n str) -> (Release, &'n str) {
        match name.split_once('/').filter(|_| self.is_everywhere) {
            Some((namespace, name)) => (self.release.within(namespace), name),
            None => (self.release.clone(), name),
        }
    }

    async fn follow(self: Arc<Self>, name: String) {
        let (release, there) = self.locate(&name);
        if !is_name(&release.namespace) || !is_name(there) {
            let message = "the name of a Kubernetes Secret has lower-case letters, digits, `-` and `.`";
            return self.publish(&name, Err(Error::new(400, "Invalid", message))).await;
        }
        if self.resource == Resource::SECRETS && release.private_secrets.iter().any(|private| private == there) {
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
        let (release, there) = self.locate(name);
        let by_name = WatchParams::default().timeout(WATCH_SECONDS).fields(&format!("metadata.name={there}"));
        let mut events = release.api(self.resource).watch(&by_name, "").await?.boxed();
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
        let (release, there) = self.locate(name);
        let secret = release.get(self.resource, there).await?;
        let content = match &secret {
            Some(secret) if self.resource == Resource::SECRETS && is_private(secret) => Err(private(name)),
            Some(secret) => (self.project)(name, secret),
            None => Err(Error::new(404, "SecretNotFound", format!("there is no Kubernetes Secret `{name}`"))),
        };
        self.publish(name, content).await;
        Ok(secret.and_then(|secret| Some(secret["metadata"]["resourceVersion"].as_str()?.to_owned())))
    }

    async fn publish(&self, name: &str, content: Content<T>) {
        self.updates.send((name.to_owned(), content)).await.ok(); // fails only when this task is being ended
    }
}

fn is_private(secret: &Value) -> bool {
    let labels = &secret["metadata"]["labels"];
    // Helm keeps a release's values in a Secret.
    let is_system =
        matches!(secret["type"].as_str(), Some("kubernetes.io/service-account-token" | "helm.sh/release.v1"));
    is_system || labels[NAME_LABEL] == APP || labels[MANAGED_BY_LABEL] == APP
}

fn entries(name: &str, secret: &Value, bytes_max: usize) -> Content<Entries> {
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
