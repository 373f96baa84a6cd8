//! When a backup is due, the leader notes its attempt, makes the backup, checks it, uploads it, and notes the result.

use std::sync::Arc;

use octelium_api::{
    Kind, archive,
    core::cluster_config::spec::{Archive, archive::Backups},
    name, text,
};
use octelium_consensus::{State, tick};
use octelium_tokens::seal;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};
use tonic::Code;
use uuid::Uuid;
use zeroize::Zeroizing;

use super::{
    CHECK_EVERY, Destination, Payload, Retention, Retries, Settings, Upload, UploadKind, abridged, blocking,
    configured, interruptions,
    note::Note,
    progress,
    retention::{Limits, TIME_FORMAT},
    sentence, version_of_secret,
};
use crate::{
    Control, Inner,
    change::{clock::Now, rejection::Rejection},
    cluster::backup,
};

pub(super) const FOLDER: &str = "backups/";
/// Takes those that fail their check. They still hold the data, but must not displace one that passed.
const REFUSED_FOLDER: &str = "refused/";
/// A wall clock that is further ahead of the counted time is more likely wrong than back from an outage.
const OUTAGE_SECONDS_MAX: i64 = 30 * 86_400;

impl Control {
    /// Makes the scheduled backups whenever this node leads. Goes on until it is dropped.
    pub async fn archive_backups(self, destination: Arc<dyn Destination>) {
        let (inner, store) = (&self.inner, &self.inner.store);
        loop {
            tick::sleep(CHECK_EVERY).await;
            let is_scheduled = configured(&store.state()).is_some_and(|archive| archive.backups.is_some());
            // A new leader may not have applied its whole log yet.
            if !is_scheduled || !store.replica.is_leader() || store.catch_up().await.is_err() {
                continue;
            }
            let Some(settings) = Settings::of(&store.state()) else { continue };
            let Some(backups) = &settings.archive.backups else { continue };
            let schedule = Schedule { inner, archive: &settings.archive, backups, destination: &*destination };
            let leading = async {
                while store.replica.is_leader() {
                    tick::sleep(CHECK_EVERY).await;
                }
            };
            tokio::select! {
                // Nothing may go on to a place that was withdrawn.
                biased;
                () = settings.changed(inner) => interruptions::forgive(store).await,
                () = leading => {}
                () = Box::pin(schedule.run()) => {}
            }
        }
    }
}

struct Schedule<'a> {
    inner: &'a Arc<Inner>,
    archive: &'a Archive,
    backups: &'a Backups,
    destination: &'a dyn Destination,
}

impl Schedule<'_> {
    async fn run(&self) {
        let (store, mut retries) = (&self.inner.store, Retries::new());
        let pause = loop {
            match interruptions::take_over(store).await {
                Ok(pause) => break pause,
                Err(error) => sleep(retries.failed("a backup", &error)).await,
            }
        };
        sleep(pause).await;

        let mut refused_at = None;
        loop {
            let attempt = match Note::read(store) {
                // Periods count from here, also if no attempt ever ends.
                None => Note::at(store.now()).write(store).await,
                Some(last) if self.is_due(&last) => Box::pin(self.back_up(last, &mut refused_at)).await,
                Some(_) => Ok(()),
            };
            let Err(error) = attempt.map_err(|error| abridged(&error)) else {
                retries = Retries::new();
                tick::sleep(CHECK_EVERY).await;
                continue;
            };
            let pause = retries.failed("a backup", &error);
            if let Some(mut note) =
                Note::read(store).filter(|note| note.error != error || note.attempting_node.is_some())
            {
                note.attempting_node = None;
                note.error = error;
                note.write(store).await.ok(); // repeated after the next attempt
            }
            sleep(pause).await;
        }
    }

    fn secret(&self) -> &str {
        archive::passphrase_secret(self.archive).unwrap_or_default()
    }

    fn has_moved(&self, last: &Note) -> bool {
        !last.url.starts_with(&archive::url_of(self.archive, FOLDER))
    }

    fn is_due(&self, last: &Note) -> bool {
        let [_, age] = last.ages(self.inner.store.now());
        let has_new_passphrase = last.passphrase_version != version_of_secret(&self.inner.store.state(), self.secret());
        age >= archive::period(self.backups) || self.has_moved(last) || has_new_passphrase || !last.error.is_empty()
    }

    /// `refused_at`: when one that failed its check was last stored. That happens once in a period, not at each attempt.
    async fn back_up(&self, mut last: Note, refused_at: &mut Option<Instant>) -> Result<(), String> {
        let store = &self.inner.store;
        store.catch_up().await.map_err(|rejection| rejection.to_string())?;
        let state = store.state().without_counts();
        let now = store.now();
        let wanted = Limits::of(self.backups);
        let former = last.limits.filter(|_| !self.has_moved(&last));
        let limits = former.map_or(wanted, |former| former.toward(wanted, now.counted().unix()));
        if former.is_some() {
            last.limits = Some(limits);
        }
        last.attempting_node = Some(store.replica.node_id());
        last.write(store).await?;

        let mut note = Note::at(now);
        note.limits = Some(limits);
        // No jump of a clock may put an older backup last.
        note.named_unix = time_in_name(now).max(last.named_unix + 1);
        note.passphrase_version = version_of_secret(&state, self.secret());
        let cluster = cluster_id(&state);
        let (data, refusal) = self.make(&state).await?;
        drop(state);

        let folder = if refusal.is_some() { REFUSED_FOLDER } else { FOLDER };
        let name = object_name(folder, note.named_unix, &cluster);
        note.url = archive::url_of(self.archive, &name);
        note.bytes = data.bytes();
        let retention = Retention::new(cluster, limits, now.confirmed().unix());
        let upload = Upload { name, data, kind: UploadKind::Backup(Some(retention)), is_probe: false };
        if let Some(refusal) = refusal {
            if refused_at.is_none_or(|at| at.elapsed() >= archive::period(self.backups)) {
                self.destination.put(self.archive, upload).await.map_err(sentence)?;
                *refused_at = Some(Instant::now());
            }
            return Err(format!("it went to `{REFUSED_FOLDER}`, since a new cluster couldn't restore it: {refusal}"));
        }
        self.destination.put(self.archive, upload).await.map_err(sentence)?;

        // Only the note is repeated: the backup is there.
        let mut retries = Retries::new();
        while let Err(error) = note.write(store).await {
            sleep(retries.failed("a backup", &error)).await;
        }
        tracing::info!(url = note.url, bytes = note.bytes, "a backup was archived");
        Ok(())
    }

    /// The file, and what a new cluster would refuse it for.
    async fn make(&self, state: &State) -> Result<(Payload, Option<String>), String> {
        let inner = self.inner.clone();
        let stored = state.by_name(Kind::Secret, self.secret());
        let secret = stored.and_then(|stored| seal::open_data(&inner.store.sealing, stored));
        let secret = secret.ok_or_else(|| format!("Secret `{}` can't be opened", self.secret()))?;
        let secret = Zeroizing::new(text::plain(secret.to_vec()));
        let turn = inner.backup_turn().await.map_err(|status| status.message().to_owned())?;
        // A restore brings the schedule before the keys and the usage. Half of it must not become the newest backup.
        if progress::is_busy_elsewhere(&inner.store.replica).await {
            return Err("another node is restoring or making a backup".to_owned());
        }

        let mut spool = self.destination.spool();
        // The thread holds the turn, so it must end soon after this future is dropped.
        let (caller, _waiting) = oneshot::channel::<()>();
        blocking(move || {
            let _turn = turn;
            let written = backup::create(&inner, archive::passphrase(&secret), |part| match caller.is_closed() {
                true => Err(Rejection::new(Code::Cancelled, "nobody waits for the backup")),
                false => spool.write(part).map_err(|error| Rejection::new(Code::ResourceExhausted, error.to_string())),
            })?;

            let file = spool.finish();
            let parts = file.clone().take_while(|_| !caller.is_closed());
            let refusal = backup::rehearse(&inner.store, written, parts).err().map(|rejection| rejection.to_string());
            Ok::<_, Rejection>((file, refusal))
        })
        .await
    }
}

/// The end of the ClusterConfig's uid, which a restore doesn't carry into another cluster.
fn cluster_id(state: &State) -> String {
    let uid = state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG).map_or("", |stored| stored.object.uid());
    uid.rsplit('-').next().unwrap_or_default().to_owned()
}

/// The counted time alone lags after an outage, and on an old copy of the data it is before backups that exist.
fn time_in_name(now: Now) -> i64 {
    let (wall, counted) = (now.unix(), now.counted().unix());
    if wall - counted > OUTAGE_SECONDS_MAX { counted } else { wall.max(counted) }
}

/// The random part keeps two leaders apart, and a cluster from one that began with a copy of its data.
pub(super) fn object_name(folder: &str, unix: i64, cluster: &str) -> String {
    let time = chrono::DateTime::from_timestamp(unix, 0).unwrap_or_default().format(TIME_FORMAT);
    format!("{folder}{time}-{cluster}-{:08x}.backup", Uuid::new_v4().as_fields().0)
}
