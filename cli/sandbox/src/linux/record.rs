//! Records what a run found at its start, so that it or a later process can finish it.
//!
//! Each run has a directory in the state, which it keeps locked while it lives. A lock on the directory above lets only one
//! run begin or end at a time, since several may share a repository.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::{
    at, children, disarm,
    files::{self, Changed, Identity, OWNER_ONLY},
    git::{self, private, references::References},
    inventory::{Entries, Inventory, Kind, Scope},
    layout::Layout,
    state::{State, make},
};
use crate::{Error, Finished, Incomplete, Output};

const FILE: &str = "record";

#[derive(Serialize, Deserialize)]
pub struct Record {
    project: OsString,
    roots: Vec<OsString>,
    /// The directories that the sandbox can't change. The kernel removes the mount of one that is replaced outside.
    trusted: Vec<(OsString, Identity)>,
    pub began: Changed,
    pub copies: Vec<private::ConfigCopy>,
    pub references: References,
    /// The person's files, by the paths at which git reads them.
    pub entries: Entries,
    /// Whether `entries` lacks some, since the search was cut short.
    pub is_partial: bool,
    stage: Stage,
}

/// Only a run that is `Begun` matters to the others. Otherwise, they would undo the person's changes for as long as it is kept.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Stage {
    Begun,
    /// Its end has missed a root, and is repeated once all are back.
    Missing,
    /// Its end has missed something else, and is repeated only if the person asks.
    Incomplete,
}

pub struct Run {
    directory: PathBuf,
    record: Record,
    /// `None` if another process has it, because the run lives.
    lock: Option<File>,
}

/// Finishes this person's sandboxes whose `run` was killed, or whose end was incomplete.
///
/// # Errors
/// If the state can't be read.
pub fn finish(incomplete: Incomplete, output: Output) -> Result<Finished, Error> {
    let mut finished = Finished::default();
    let Some(state) = State::existing() else { return Ok(finished) };
    let _turn = lock(&state.runs()?)?;

    let is_due = |run: &Run| match run.record.stage {
        Stage::Begun => run.lock.is_some(),
        Stage::Missing if run.record.has_its_roots() => true,
        Stage::Missing | Stage::Incomplete => incomplete != Incomplete::Skip,
    };
    let mut runs = Run::all(&state)?;
    while let Some(index) = runs.iter().position(is_due) {
        let run = runs.remove(index);
        let cause = if run.record.stage == Stage::Begun { "`run` was killed" } else { "end was incomplete" };
        (output.warn)(&format!("finishing the sandbox in {:?}, whose {cause}", run.record.project));
        finished.is_incomplete |= !run.finish(&runs, &state, incomplete, output)?;
        finished.ended += 1;
    }
    finished.running = runs.iter().filter(|run| run.is_begun()).count();
    Ok(finished)
}

impl Record {
    fn has_its_roots(&self) -> bool {
        self.roots.iter().all(|root| files::metadata(root.as_ref()).is_ok())
    }

    /// Whether finishing it does all that `later` still needs. A project that is too large would otherwise keep a record for
    /// each of its runs.
    fn covers(&self, later: &Self) -> bool {
        let is_alike = self.stage == later.stage && self.roots == later.roots;
        is_alike && self.began < later.began && later.copies.iter().all(|copy| copy.is_settled)
    }

    fn write(&self, directory: &Path) -> Result<(), Error> {
        let file = directory.join(FILE);
        let bytes = postcard::to_vec(self).map_err(io::Error::other)?;
        files::write(&file, &bytes, OWNER_ONLY).map_err(at(&file))
    }
}

impl Run {
    /// Gives the sandbox its copies of git's settings, and records the rest.
    pub fn begin(layout: &mut Layout) -> Result<Self, Error> {
        let runs = layout.state.runs()?;
        let _turn = lock(&runs)?;
        let mut others = Self::all(&layout.state)?;
        others.retain(Self::is_begun);
        let directory = make(&runs.join(files::random_name()))?;
        let own_lock = lock(&directory)?;
        let began = Changed::of(&own_lock.metadata()?);

        let mut copies = Vec::new();
        for repository in layout.repositories.clone() {
            if !layout.mounts.is_writable(&repository.join("config")) {
                continue;
            }
            let place = make(&directory.join(copies.len().to_string()))?;
            match private::ConfigCopy::new(&repository, &place, is_shared(&repository, &others)) {
                Ok(copy) => copies.push(copy),
                Err(error) => go_without_copy(layout, &repository, &error),
            }
        }

        // If the start gets no further, this is enough to undo the links. It has no roots, since no command has run.
        let mut record = Record {
            project: layout.project.clone().into(),
            roots: Vec::new(),
            trusted: Vec::new(),
            began,
            copies,
            references: References::default(),
            entries: Entries::new(),
            is_partial: false,
            stage: Stage::Begun,
        };
        record.write(&directory)?;
        record.copies.retain(|copy| {
            let diverted = copy.divert(is_shared(copy.repository(), &others));
            match &diverted {
                Ok(()) => layout.mounts.replace(&copy.repository().join(private::DIRECTORY), copy.place().into()),
                Err(error) => go_without_copy(layout, copy.repository(), error),
            }
            diverted.is_ok()
        });

        let roots = layout.writable.iter().cloned().collect();
        let mut inventory = Inventory::of(Scope { roots, trusted: Default::default(), began: None });
        record.references = References::of(&persons_entries(&inventory, &others), &record.copies, &layout.home);
        inventory.add(&record.references);

        let is_in_roots = |path: &&Path| layout.writable.iter().any(|root| path.starts_with(root));
        let trusted = layout.mounts.unchangeable().filter(is_in_roots);
        record.roots = layout.writable.iter().map(OsString::from).collect();
        record.trusted = trusted.filter_map(|path| Some((path.into(), Identity::of(path)?))).collect();
        record.entries = persons_entries(&inventory, &others);
        record.is_partial = inventory.gap.is_some() || others.iter().any(|other| other.record.is_partial);
        record.write(&directory)?;
        Ok(Self { directory, record, lock: Some(own_lock) })
    }

    /// Call it once no process of the sandbox is left.
    pub fn end(self, state: &State, output: Output) -> Result<(), Error> {
        let _turn = lock(&state.runs()?)?;
        let mut others = Self::all(state)?;
        others.retain(|other| other.directory != self.directory);
        self.finish(&others, state, Incomplete::Skip, output).map(drop)
    }

    fn is_begun(&self) -> bool {
        self.record.stage == Stage::Begun
    }

    /// Returns whether nothing is left to do.
    fn finish(mut self, others: &[Self], state: &State, incomplete: Incomplete, output: Output) -> Result<bool, Error> {
        let record = &self.record;
        let trusted = record.trusted.iter().filter(|(path, then)| Identity::of(path.as_ref()).as_ref() == Some(then));
        let scope = Scope {
            roots: record.roots.iter().map(PathBuf::from).collect(),
            trusted: trusted.map(|(path, _)| path.into()).collect(),
            began: Some(record.began),
        };
        let report = disarm::run(record, scope, &state.ever_writable()?, |repository| is_shared(repository, others));
        for copy in &mut self.record.copies {
            copy.is_settled |= report.settled.iter().any(|settled| settled == copy.repository());
        }

        let is_complete = report.print(output);
        let is_done = is_complete || incomplete == Incomplete::Discard;
        if !is_done {
            (output.warn)("fix that and run `octeliumctl finish sandbox`, or add --discard to give up");
            self.record.stage = if self.record.has_its_roots() { Stage::Incomplete } else { Stage::Missing };
            if !others.iter().any(|other| other.record.covers(&self.record)) {
                return self.record.write(&self.directory).map(|()| false);
            }
        }

        // It goes first, since the command may have made its copies hard to remove.
        let file = self.directory.join(FILE);
        fs::remove_file(&file).map_err(at(&file))?;
        fs::remove_dir_all(&self.directory).ok();
        Ok(is_done)
    }

    fn all(state: &State) -> Result<Vec<Self>, Error> {
        let mut runs = Vec::new();
        for directory in children(&state.runs()?) {
            let file = directory.join(FILE);
            let record = match fs::read(&file).and_then(|bytes| postcard::from_bytes(&bytes).map_err(io::Error::other))
            {
                Ok(record) => record,
                // That run has changed nothing yet, or is finished.
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    fs::remove_dir_all(&directory).ok();
                    continue;
                }
                Err(error) => return Err(Error::Record(file, error)),
            };
            let lock = Some(File::open(&directory).map_err(at(&directory))?).filter(|lock| lock.try_lock().is_ok());
            runs.push(Self { directory, record, lock });
        }
        Ok(runs)
    }
}

fn go_without_copy(layout: &mut Layout, repository: &Path, error: &io::Error) {
    let config = repository.join("config");
    layout.warnings.insert(format!("the sandbox gets no copy of {config:?} to change: {error}"));
    git::protect_file(layout, &config);
}

/// Where another run is unfinished, only its record tells the person's files from those of its command.
fn persons_entries(inventory: &Inventory, others: &[Run]) -> Entries {
    let found =
        inventory.entries.iter().map(|(path, entry)| (private::usual_path(path.as_ref()).into(), entry.clone()));
    let mut entries: Entries = found.collect();
    for Run { record, .. } in others {
        let is_covered = |path: &Path| record.roots.iter().any(|root| path.starts_with(root));
        entries.retain(|path, entry| entry.kind == Kind::Unasked || !is_covered(path.as_ref()));

        let is_needed = |path: &Path| inventory.scope.roots.iter().any(|root| path.starts_with(root));
        let theirs =
            record.entries.iter().filter(|(path, entry)| entry.kind != Kind::Unasked && is_needed(path.as_ref()));
        entries.extend(theirs.map(|(path, entry)| (path.clone(), entry.clone())));
    }
    entries
}

fn is_shared(repository: &Path, others: &[Run]) -> bool {
    let begun = others.iter().filter(|other| other.is_begun());
    begun.flat_map(|other| &other.record.copies).any(|copy| copy.repository() == repository)
}

/// Waits for the lock, which lasts until the file is closed.
fn lock(directory: &Path) -> Result<File, Error> {
    File::open(directory).and_then(|file| file.lock().map(|()| file)).map_err(at(directory))
}
