//! Reads a backup, and makes the changes that lead to its configuration.
//!
//! What fits into one plan is checked as one. Otherwise its `people` stay compressed, and it is checked and written in `parts`.

mod edition;
mod footprint;
mod parts;
mod people;
mod prune;
mod quickstart;
mod summary;

use std::{fs::File, io, sync::Arc, time::Duration};

use bytes::Bytes;
use octelium_api::{
    Kind,
    control::{RestoreBackupRequest, RestoreBackupResponse, restore_backup_request::Part},
    validate,
};
use octelium_consensus::{
    Write,
    spawn::spawn_blocking,
    state::{TOKEN_KEY_PREFIX, keyspace},
};
use octelium_tokens::seal;
use prost::Message;
use tokio::{sync::mpsc, time::Instant};
use tonic::{Code, Status, Streaming};
use zeroize::Zeroizing;

use self::{
    footprint::Footprint,
    people::{Batch, People},
    summary::Summary,
};
use super::{
    BYTES_MAX, Content, Head, KINDS, Key, check, damaged,
    document::{BATCH_BYTES, BATCH_RESOURCES, Document, Names, Purpose, place_of},
    file, is_kept,
    ledger::{Ledger, Namesakes, Uids, source_of},
    reader::{DecodedResource, Reader, parts_of},
};
use crate::{
    Control, Inner,
    change::{
        plan::{self, Actor, Plan},
        rejection::Rejection,
        upgrade,
    },
    cluster::{
        callers_ca::{self, KEY as CA_KEY},
        rotation,
    },
    resources::apply::CHANGE_BYTES_MAX,
};

/// About what the deletion of a User or key takes with its Sessions: in a log entry, and in a plan.
const DELETION_BYTES: usize = 512;
const PLANNED_DELETION_BYTES: usize = 4 << 10;
const IMPORTED_AT_ONCE_MAX: usize = 10_000;
/// How long an upload may take. A large one may take longer if it keeps the rate below.
const UPLOAD_WITHIN: Duration = Duration::from_secs(600);
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;

/// What the administrator meets after a restore into another cluster.
const IN_A_NEW_CLUSTER: [&str; 2] = [
    "the backup's CA replaces this cluster's: from then on, give octeliumctl the old ca.pem, which `octelium-node ca` prints again",
    "the old cluster's token of root isn't valid here: keep this cluster's, or run `octelium-node rescue`",
];
const IN_PARTS: &str = "this restore takes several changes; if it is interrupted, run it again";

/// A backup that was received whole.
pub struct Upload {
    contents: Contents,
    dry_run: bool,
    allows_lockout: bool,
    /// Who becomes one, if a quickstart moves to this cluster.
    administrator: String,
}

/// Which cluster a backup must be of.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Origin {
    #[default]
    SameDomain,
    Quickstart,
}

impl Origin {
    fn check(self, here: &str, there: &str) -> Result<(), Rejection> {
        let remedy = match self {
            Self::SameDomain if here == there => return Ok(()),
            Self::SameDomain if there == quickstart::DOMAIN => "add `--from-quickstart --admin NAME`",
            Self::SameDomain => "use `export` and `apply`",
            Self::Quickstart if here == quickstart::DOMAIN => "unset OCTELIUM_HOME, and log in to the server",
            Self::Quickstart if there == quickstart::DOMAIN => return Ok(()),
            Self::Quickstart => "`--from-quickstart` takes only a quickstart's",
        };
        Err(damaged(format!("the backup is of the cluster at `{there}`, this one is at `{here}`: {remedy}")))
    }
}

impl Upload {
    /// Receives it, and checks each document as it comes.
    ///
    /// # Errors
    /// If it is damaged, of another cluster, too large or too slow.
    pub async fn receive(inner: &Arc<Inner>, mut parts: Streaming<RestoreBackupRequest>) -> Result<Self, Status> {
        let began = Instant::now();
        let first = parts.message().await?.and_then(|request| request.part);
        let Some(Part::Begin(begin)) = first else {
            return Err(Rejection::at("begin", "must come first").into());
        };
        let passphrase = Zeroizing::new(begin.passphrase);
        check(&passphrase)?;
        let origin = match (begin.from_quickstart, begin.administrator.is_empty()) {
            (false, true) => Origin::SameDomain,
            (true, false) if !begin.prune => Origin::Quickstart,
            _ => return Err(Rejection::at("fromQuickstart", "goes with `administrator`, and without `prune`").into()),
        };
        // Stretching the passphrase, opening and compiling take their time; other calls go on meanwhile.
        let (sender, mut receiver) = mpsc::channel(4);
        let reading = spawn_blocking({
            let inner = inner.clone();
            let parts = std::iter::from_fn(move || receiver.blocking_recv().map(Ok));
            move || Contents::read(&inner, origin, begin.dry_run, begin.prune, passphrase, parts)
        });
        let mut received = 0;
        loop {
            let deadline = began + UPLOAD_WITHIN + Duration::from_secs(received / BYTES_PER_SECOND_MIN);
            let request = tokio::time::timeout_at(deadline, parts.message()).await;
            let request = request.map_err(|_| Status::deadline_exceeded("the backup came too slowly"))??;
            let data = match request.map(|request| request.part) {
                None => break,
                Some(Some(Part::Data(data))) => data,
                Some(_) => return Err(Rejection::at("begin", "must come once").into()),
            };
            received += data.len() as u64;
            // With some room for what wraps it.
            if received > BYTES_MAX + BYTES_MAX / 8 {
                return Err(Rejection::at("data", format!("more than {} MiB", BYTES_MAX >> 20)).into());
            }
            if sender.send(Bytes::from(data)).await.is_err() {
                // The reader has found an error.
                break;
            }
        }
        drop(sender);
        let contents = reading.await.map_err(|_| Status::unavailable("the check was interrupted"))??;
        Ok(Self {
            contents,
            dry_run: begin.dry_run,
            allows_lockout: begin.allow_lockout,
            administrator: begin.administrator,
        })
    }
}

impl Control {
    /// Restores a backup from a file on this node, whatever policies say. Returns warnings.
    ///
    /// # Errors
    /// As those of `RestoreBackup`.
    pub async fn restore_file(&self, passphrase: &[u8], file: File) -> Result<Vec<String>, Status> {
        check(passphrase)?;
        let _alone = self.inner.backup_turn().await?;
        let (inner, passphrase) = (self.inner.clone(), Zeroizing::new(passphrase.to_vec()));
        let reading = spawn_blocking(move || {
            Contents::read(&inner, Origin::SameDomain, false, false, passphrase, parts_of(file))
        });
        let contents = reading.await.map_err(|_| Status::unavailable("the check was interrupted"))??;
        let upload = Upload { contents, dry_run: false, allows_lockout: true, administrator: String::new() };
        let actor = Actor { operation: "found".to_owned(), ..Actor::default() };
        Ok(restore(&self.inner, &actor, upload).await?.warnings)
    }
}

#[derive(Default)]
struct Contents {
    origin: Origin,
    prunes: bool,
    /// See [`enter`].
    knows_keys: bool,
    head: Head,
    names: Names,
    documents: Vec<Document>,
    /// Whether it is too large for one plan. Only then are there `people`.
    is_large: bool,
    people: Vec<Batch>,
    /// Those of the `people` that are also among the documents, since an earlier one refers to them.
    referenced: Names,
    keys: Vec<(String, Zeroizing<Vec<u8>>)>,
    /// The names of the records of imported keys, which may be too many for one change.
    imported: Vec<String>,
    ledger: Ledger,
    footprint: Footprint,
}

impl Contents {
    fn read(
        inner: &Inner,
        origin: Origin,
        is_dry_run: bool,
        prunes: bool,
        passphrase: Zeroizing<Vec<u8>>,
        parts: impl Iterator<Item = io::Result<Bytes>>,
    ) -> Result<Self, Rejection> {
        let mut parts = parts.peekable();
        let beginning = parts.peek().and_then(|part| part.as_deref().ok()).unwrap_or_default();
        let for_key = footprint::reserve(file::key_memory_bytes(beginning))?;
        let mut reader = Reader::new(file::Opener::new(passphrase), parts).map_err(damaged)?;
        drop(for_key);

        let head = reader.head().clone();
        origin.check(&inner.store.domain, &head.domain)?;
        let mut contents = Self { origin, prunes, head, footprint: Footprint::new(is_dry_run), ..Self::default() };

        let now = inner.store.now();
        let own_cluster = source_of(&inner.store.state()).cluster;
        let mut people = People::default();
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        while let Some(content) = reader.next_content().map_err(damaged)? {
            let Content::Resource(resource) = content else {
                contents.add_record(content, &own_cluster)?;
                continue;
            };
            let bytes = resource.encoded_len();
            let resource = people.offer(resource)?;
            if is_kept(&resource.object, now) {
                contents.names.insert(resource.object.kind(), resource.object.name());
            }
            if people::KINDS.contains(&resource.object.kind()) {
                contents.footprint.add_compressed(bytes)?;
                continue;
            }

            batch_bytes += bytes;
            batch.push(resource);
            if batch.len() >= BATCH_RESOURCES || batch_bytes >= BATCH_BYTES {
                contents.add_resources(std::mem::take(&mut batch), inner)?;
                batch_bytes = 0;
            }
        }
        contents.add_resources(batch, inner)?;
        contents.add_people(people, inner)?;

        contents.sort();
        Ok(contents)
    }

    fn sort(&mut self) {
        let teams = plan::teams_among(self.documents.iter().map(|document| &document.whole));
        self.documents.sort_by_cached_key(|document| document.place(&teams));
    }

    fn add_resources(&mut self, batch: Vec<DecodedResource>, inner: &Inner) -> Result<(), Rejection> {
        for mut document in Document::compile(batch, inner.store.now()) {
            document.detach_bulk(&inner.store);
            self.footprint.add_document(&document)?;
            self.documents.push(document);
        }
        Ok(())
    }

    fn add_people(&mut self, people: People, inner: &Inner) -> Result<(), Rejection> {
        let pruned = |kind| prune::candidates(&inner.store.state(), &self.names, kind).count();
        let deletions: usize = people::KINDS.into_iter().filter(|_| self.prunes).map(pruned).sum();
        let fits = || {
            people.encoded_bytes + deletions * DELETION_BYTES <= CHANGE_BYTES_MAX
                && footprint::has_room(people.planned_bytes + deletions * PLANNED_DELETION_BYTES)
        };
        if self.origin == Origin::Quickstart || fits() {
            return people.finish().into_iter().try_for_each(|batch| self.add_resources(batch.read()?, inner));
        }

        // A provider's rules name Users, and Users have identities at providers.
        let earlier = self.documents.iter().filter(|document| place_of(document.whole.kind()) < place_of(Kind::User));
        for user in
            earlier.flat_map(|document| validate::references(&document.whole)).filter(|it| it.kind == Kind::User)
        {
            self.referenced.insert(user.kind, &user.name);
        }
        let batches = people.finish();
        for batch in batches.iter().filter(|batch| batch.kind == Kind::User) {
            let mut users = batch.read()?;
            users.retain(|user| self.referenced.contains(Kind::User, user.object.name()));
            self.add_resources(users, inner)?;
        }

        self.people = batches;
        self.is_large = true;
        Ok(())
    }

    fn enter_all(&self, plan: &mut Plan, purpose: Purpose<'_>) {
        enter(plan, &self.documents, self.knows_keys, purpose);
        for kind in KINDS.into_iter().filter(|_| self.prunes) {
            prune::delete(plan, &self.names, kind, usize::MAX);
        }
    }

    fn add_record(&mut self, content: Content, own_cluster: &str) -> Result<(), Rejection> {
        // A cluster never gets its own ledger back, and has little memory left if that is large.
        let is_own = self.head.source.as_ref().is_some_and(|source| source.cluster == own_cluster);
        let is_skipped = match &content {
            Content::Key(key) => key.name.starts_with(keyspace::STORED),
            Content::Spending(_) => true,
            Content::Usage(block) => block.source.cluster == own_cluster,
            Content::Head(_) | Content::Resource(_) | Content::End(_) => false,
        };
        if is_own && is_skipped {
            return Ok(());
        }

        let bytes = size_of::<Content>() + content.encoded_len();
        match content {
            Content::Usage(_) => self.footprint.add_compressed(bytes)?,
            // It needs room in the state, but none in a plan.
            Content::Spending(_) => self.footprint.add(bytes / 2)?,
            _ => self.footprint.add(bytes)?,
        }

        match content {
            Content::Key(key) if key.name.starts_with(keyspace::STORED) => self.ledger.stored.push(&key),
            Content::Key(Key { name, .. }) if name.starts_with(keyspace::IMPORTED_KEYS) => self.imported.push(name),
            Content::Key(Key { name, key }) => self.keys.push((name, Zeroizing::new(key))),
            Content::Spending(spending) => self.ledger.add_spending(spending),
            Content::Usage(block) => self.ledger.usage.entry(block.source.clone()).or_default().push(&block),
            Content::Head(_) | Content::Resource(_) | Content::End(_) => {}
        }
        Ok(())
    }
}

/// Makes the configuration what the backup says. Everything is checked before anything is changed; a large one takes several
/// changes, and one that was interrupted can be made again.
pub async fn restore(inner: &Arc<Inner>, actor: &Actor, upload: Upload) -> Result<RestoreBackupResponse, Status> {
    let Upload { contents, dry_run, allows_lockout, administrator } = upload;
    let actor = &Actor { allows_lockout: actor.allows_lockout || allows_lockout, ..actor.clone() };
    // A restore that finds nothing to do must find so in the newest state.
    inner.store.catch_up().await?;
    check_no_rotation(&inner.store.state())?;

    let mut contents = Box::new(contents);
    let cluster = inner.store.plan(actor);
    let mut notes = Vec::from_iter(edition::compare(&cluster, &contents)?);
    let own = inner.clone();
    let preparing = blocking(move || {
        let is_move = contents.origin == Origin::Quickstart;
        let steps = is_move.then(|| quickstart::convert(&mut contents, &cluster, &own.store.domain, &administrator));
        contents.knows_keys = is_same_cluster(&cluster, &contents, &own);
        notes.extend(rotation_warning(&cluster, &contents, &own));
        Ok((contents, steps.transpose()?, notes))
    });
    let (contents, steps, notes) = preparing.await?;

    let summary = Summary::new(dry_run);
    let Checked { mut contents, summary, is_one_change } = match contents.is_large {
        true => Box::pin(parts::check(inner, actor, contents, summary)).await?,
        false => Box::pin(check_whole(inner, actor, contents, summary)).await?,
    };
    contents.ledger.check(inner, &contents.head).await?;

    let mut answer = summary.finish(steps, notes);
    answer.created_at = contents.head.created_at;
    answer.domain.clone_from(&contents.head.domain);
    if !contents.knows_keys && contents.origin == Origin::SameDomain {
        answer.warnings.extend(IN_A_NEW_CLUSTER.map(str::to_owned));
    }
    if dry_run {
        answer.warnings.extend(contents.is_large.then(|| IN_PARTS.to_owned()));
        return Ok(answer);
    }

    if contents.origin == Origin::SameDomain {
        Box::pin(put_imported(inner, actor, &contents.imported)).await?;
    }
    answer.index = if is_one_change {
        let done = inner.store.change(actor, |plan| {
            contents.enter_all(plan, Purpose::Write(&inner.store.sealing));
            put_keys(plan, &contents, inner)
        });
        done.await?.index
    } else {
        Box::pin(parts::write(inner, actor, &mut contents)).await?
    };
    answer.index = answer.index.max(Box::pin(restore_ledger(inner, actor, *contents)).await?);
    Ok(answer)
}

/// A backup that the cluster accepts.
struct Checked {
    contents: Box<Contents>,
    summary: Summary,
    is_one_change: bool,
}

async fn check_whole(
    inner: &Inner,
    actor: &Actor,
    contents: Box<Contents>,
    mut summary: Summary,
) -> Result<Checked, Rejection> {
    let mut plan = inner.store.plan(actor);
    let sealing = inner.store.sealing.clone();
    let planning = blocking(move || {
        summary.add_documents(&plan, &contents.documents);
        contents.enter_all(&mut plan, Purpose::Check);
        let proposal = plan.into_proposal(&sealing)?;
        summary.add_change(&proposal);

        let bulk_bytes: usize = contents.documents.iter().map(Document::bulk_bytes).sum();
        let is_one_change = proposal.entry_bytes() + bulk_bytes <= CHANGE_BYTES_MAX;
        Ok((Checked { contents, summary, is_one_change }, proposal.writes))
    });
    let (checked, writes) = planning.await?;
    upgrade::check_restore(&inner.store.replica, &writes).await?;
    Ok(checked)
}

/// Returns the index of the last change, or 0.
async fn restore_ledger(inner: &Inner, actor: &Actor, contents: Contents) -> Result<u64, Rejection> {
    let Contents { head, names, documents, people, ledger, footprint, .. } = contents;
    // Each import reserves its own memory.
    drop(footprint);

    let state = inner.store.state();
    let is_missing = ledger.is_missing(&state, &head);
    let comparing = blocking(move || {
        let mut namesakes = Namesakes::default();
        if is_missing {
            documents.iter().for_each(|document| namesakes.add(&document.whole, &state));
            for batch in people {
                let kept = batch.read()?.into_iter().filter(|it| names.contains(batch.kind, it.object.name()));
                kept.for_each(|resource| namesakes.add(&resource.object, &state));
            }
        }
        Ok(Uids { names, namesakes })
    });
    ledger.restore(inner, actor, &head, &comparing.await?).await
}

/// Validating a large backup takes time; other calls go on meanwhile.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Rejection> + Send + 'static,
) -> Result<T, Rejection> {
    spawn_blocking(work).await.map_err(|_| Rejection::new(Code::Unavailable, "the restore was interrupted"))?
}

fn rotation_warning(cluster: &Plan, contents: &Contents, inner: &Inner) -> Option<String> {
    let own_ca = callers_ca::text(cluster.state(), &inner.store.sealing, CA_KEY);
    let has_other_ca = contents.keys.iter().any(|(name, key)| name == CA_KEY && own_ca.as_bytes() != key.as_slice());
    (has_other_ca && is_before_rotation(cluster, contents))
        .then(|| "this cluster's keys were rotated, so the backup's CA and token keys aren't restored".to_owned())
}

/// Whether this is a key that signs tokens and is here already.
fn is_known(plan: &Plan, name: &str) -> bool {
    name.starts_with(TOKEN_KEY_PREFIX) && plan.state().key(name).is_some()
}

/// Whether a rotation has replaced the backup's CA since. Its keys may be stolen ones.
fn is_before_rotation(plan: &Plan, contents: &Contents) -> bool {
    contents.keys.iter().any(|(name, key)| name == CA_KEY && callers_ca::was_replaced(plan.state(), key))
}

/// Whether the cluster is the one that the backup is of. Keys that sign tokens are replaced in time, its CA only by a rotation.
fn is_same_cluster(plan: &Plan, contents: &Contents, inner: &Inner) -> bool {
    is_before_rotation(plan, contents)
        || contents.keys.iter().any(|(name, key)| {
            let open = |sealed: &Arc<[u8]>| seal::open_key(&inner.store.sealing, name, sealed);
            is_known(plan, name)
                || name == CA_KEY && plan.state().key(name).and_then(open).is_some_and(|own| *own == **key)
        })
}

/// `knows_keys`: this cluster had the backup's keys before. Then a Credential that is missing was withdrawn since, and
/// comes back without its token.
fn enter(plan: &mut Plan, documents: &[Document], knows_keys: bool, purpose: Purpose<'_>) {
    for document in documents {
        document.enter(plan, knows_keys, purpose);
    }
}

/// Keys that came in the middle of a rotation would outlast it.
fn check_no_rotation(state: &octelium_consensus::State) -> Result<(), Rejection> {
    let message = "keys are being rotated; restore once `octeliumctl rotate cluster --status` shows the end";
    match crate::cluster::key_rotation::is_under_way(state) {
        true => Err(Rejection::new(Code::FailedPrecondition, message)),
        false => Ok(()),
    }
}

/// Writes the records of imported keys that are missing. Without its Session, a record admits nobody.
async fn put_imported(inner: &Inner, actor: &Actor, names: &[String]) -> Result<(), Rejection> {
    for part in names.chunks(IMPORTED_AT_ONCE_MAX) {
        let done = inner.store.change(actor, |plan| {
            let state = plan.shared_state();
            for name in part.iter().filter(|name| state.key(name).is_none()) {
                plan.key(Write::PutKey { name: name.clone(), sealed: seal::seal_key(&inner.store.sealing, name, b"") });
            }
            Ok::<_, Rejection>(())
        });
        done.await?;
    }
    Ok(())
}

/// A key that differs is replaced, the CA's too. A rotation is never undone.
fn put_keys(plan: &mut Plan, contents: &Contents, inner: &Inner) -> Result<(), Rejection> {
    check_no_rotation(plan.state())?;
    let is_outdated = is_before_rotation(plan, contents);
    let is_missing = |name: &str| contents.keys.iter().all(|(kept, _)| kept != name);
    if contents.prunes {
        plan.delete_keys(keyspace::PRICES, is_missing);
    }
    // The predecessors of another CA would go on signing.
    if contents.origin == Origin::SameDomain && !is_same_cluster(plan, contents, inner) {
        plan.delete_keys(callers_ca::FORMER_PREFIX, is_missing);
    }
    let mut has_new_keys = false;
    for (name, key) in contents.keys.iter().filter(|(name, _)| !is_outdated || name == keyspace::PRICES) {
        has_new_keys |= name.starts_with(TOKEN_KEY_PREFIX) && !is_known(plan, name);
        let present = plan.state().key(name).and_then(|sealed| seal::open_key(&inner.store.sealing, name, sealed));
        // The cluster's own registration is the newer one.
        if present.is_none_or(|present| *present != **key && !name.starts_with(keyspace::REGISTRATIONS)) {
            let sealed = seal::seal_key(&inner.store.sealing, name, key);
            plan.key(Write::PutKey { name: name.clone(), sealed });
        }
    }
    if has_new_keys {
        rotation::note_import(plan, &inner.store.sealing);
    }
    // A file with very many keys can make this take long enough for one to begin.
    check_no_rotation(&inner.store.state())
}
