//! Each node uploads its closed files of records, the oldest first.

use std::{io, sync::Arc, time::Duration};

use octelium_api::core::cluster_config::spec::Archive;
use octelium_consensus::tick;
use octelium_records::access::{ClosedFile, Store};
use tokio::time::{Instant, timeout};

use super::{
    CHECK_EVERY, Destination, Payload, Retries, Settings, Upload, UploadKind, abridged, blocking, configured, sentence,
};
use crate::{Control, Inner, change::memory};

const LIST_EVERY: Duration = Duration::from_secs(5);
/// How long a node that stops goes on uploading.
const LAST_WITHIN: Duration = Duration::from_secs(3);

impl Control {
    /// Uploads this node's records while `spec.archive` asks for that. Goes on until it is dropped.
    pub async fn archive_records(self, files: Option<Arc<Store>>, destination: Arc<dyn Destination>) {
        let inner = &*self.inner;
        let Some(files) = files else {
            inner.archive.progress.lock().keeps_none = true;
            return std::future::pending().await;
        };
        // The stored state may name a place that was withdrawn since.
        inner.store.views.freshness.caught_up().await;
        loop {
            tick::sleep(CHECK_EVERY).await;
            let Some(settings) = self.archives_records().then(|| Settings::of(&inner.store.state())).flatten() else {
                inner.archive.progress.lock().failure = None;
                continue;
            };
            let uploader = Uploader { inner, files: &files, archive: &settings.archive, destination: &*destination };
            tokio::select! {
                biased;
                () = settings.changed(inner) => {}
                () = Box::pin(uploader.run()), if settings.archive.records => {}
            }
        }
    }

    /// Uploads what is left, briefly: a node that stops may never start again.
    pub async fn archive_last_records(&self) {
        if !self.archives_records() {
            return;
        }
        let memory = &self.inner.archive;
        memory.ask_for_flush();
        if timeout(LAST_WITHIN, memory.flushed()).await.is_err() || !memory.records().error.is_empty() {
            tracing::warn!("some records aren't archived; they stay on this node's disk for its next start");
        }
    }

    fn archives_records(&self) -> bool {
        configured(&self.inner.store.state()).is_some_and(|archive| archive.records)
    }
}

struct Uploader<'a> {
    inner: &'a Inner,
    files: &'a Arc<Store>,
    archive: &'a Archive,
    destination: &'a dyn Destination,
}

impl Uploader<'_> {
    async fn run(&self) {
        let (memory, mut retries) = (&self.inner.archive, Retries::new());
        // So that a wrong setting shows now, and not when the hour ends.
        memory.ask_for_flush();
        loop {
            let flushes_asked = memory.progress.lock().flushes_asked;
            let error = self.upload_all(memory.is_flushing()).await.err().map(|error| abridged(&error));
            let pause = match &error {
                Some(error) => retries.failed("records", error),
                None => {
                    retries = Retries::new();
                    LIST_EVERY
                }
            };
            {
                let mut progress = memory.progress.lock();
                let since = progress.failure.as_ref().map_or_else(Instant::now, |(since, _)| *since);
                progress.failure = error.map(|error| (since, error));
                progress.flushes_done = flushes_asked;
            }
            timeout(pause, memory.flush_asked.notified()).await.ok(); // either begins the next round
        }
    }

    /// A fault of the node's own disk is reported, but holds up no other file.
    async fn upload_all(&self, closes_open_files: bool) -> Result<(), String> {
        let mut outcome = Ok(());
        if closes_open_files {
            let closed = self.on_disk(Store::close_now).await;
            outcome = closed.map_err(|error| format!("the open files can't be closed: {error}"));
        }
        let mut waiting = self.on_disk(|files| Ok(files.closed_files())).await?;
        waiting.retain(|file| !file.is_uploaded);
        self.inner.archive.progress.lock().waiting_files = waiting.len() as u64;
        for ClosedFile { name, date, bytes, .. } in waiting {
            let object = format!("records/date={date}/{:016x}-{name}", self.inner.store.replica.node_id());
            // The file, and its copy with opened bodies.
            let reserving = memory::reserve(2 * bytes as usize, "an upload of records");
            let reservation = reserving.await.map_err(|rejection| rejection.to_string())?;
            let uploading = Arc::new(name.clone());
            self.inner.archive.progress.lock().uploading = Arc::downgrade(&uploading);
            match self.read(name.clone()).await {
                Ok(Some(data)) => {
                    let data = Payload::new(data, reservation);
                    let upload = Upload { name: object, data, kind: UploadKind::Records, is_probe: false };
                    self.destination.put(self.archive, upload).await.map_err(sentence)?;
                    let marked = self.on_disk(move |files| unless_deleted(files.mark_uploaded(&name))).await;
                    outcome =
                        outcome.and(marked.map(drop).map_err(|error| format!("an upload can't be noted: {error}")));
                }
                Ok(None) => {}
                Err(error) => {
                    outcome = Err(format!("{name} can't be read: {error}"));
                    continue;
                }
            }
            self.inner.archive.progress.lock().waiting_files -= 1;
        }
        outcome
    }

    async fn read(&self, name: String) -> Result<Option<Vec<u8>>, String> {
        self.on_disk(move |files| unless_deleted(files.read_closed(&name))).await
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let files = self.files.clone();
        blocking(move || work(&files)).await
    }
}

/// Retention may delete a file at any time.
fn unless_deleted<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
