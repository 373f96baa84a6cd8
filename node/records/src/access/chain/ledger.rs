//! What the links of a chain add up to: an entry for each file, and a header. Its messages are stored: never change or reuse a tag.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
    sync::Arc,
};

use prost::Message;

use super::{
    Anchor,
    entry::{Deletion, Digest, Entry, Fault, Provenance},
    file::File,
};
use crate::{
    access::{
        HOUR, frames,
        index::Summary,
        name::{DATA, Name},
    },
    gaps::{Cause, Data, Gap, Gaps},
};

/// Beside the present anchor's digest, so many are remembered. A proposal whose outcome is unknown may still commit.
const OFFERS_MAX: usize = 16;
/// So that a report fits into a message between nodes.
const FINDINGS_MAX: usize = 1000;

/// Some files, and the period of their records.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Tally {
    /// How many they are.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// The earliest end of a record.
    #[prost(sfixed64, tag = "2")]
    pub first: i64,
    /// The latest end of a record.
    #[prost(sfixed64, tag = "3")]
    pub last: i64,
}

impl Tally {
    fn add(&mut self, entry: &Entry) {
        self.first = if self.count == 0 { entry.first } else { self.first.min(entry.first) };
        self.last = self.last.max(entry.last);
        self.count += 1;
    }
}

/// Something that isn't as the store has left it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// What is wrong.
    pub fault: Fault,
    /// The file's name; empty for [`Fault::BrokenChain`].
    pub file: String,
    /// The start of the period that it concerns; 0 for all earlier time.
    pub first: i64,
    /// The end of that period.
    pub last: i64,
}

/// What a chain knows.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The files that have a digest and no fault.
    pub intact: Tally,
    /// Those of them whose records didn't all get their digest from the process that wrote them.
    pub late: Tally,
    /// The files that were deleted for their age, since the chain began.
    pub expired: Tally,
    /// Those that were deleted for space.
    pub evicted: Tally,
    /// Those that moved to other nodes.
    pub handed_over: Tally,
    /// The newest findings.
    pub findings: Vec<Finding>,
    /// How many there are in all.
    pub finding_count: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    /// The digests that an anchor may have, the newest last. A chain that has one also has all that was linked before it.
    #[prost(bytes = "vec", repeated, tag = "1")]
    offers: Vec<Vec<u8>>,
    /// Whether the files from before the chain have their entries.
    #[prost(bool, tag = "2")]
    is_listed: bool,
    #[prost(sfixed64, optional, tag = "3")]
    broken_at: Option<i64>,
    #[prost(message, required, tag = "4")]
    expired: Tally,
    #[prost(message, required, tag = "5")]
    evicted: Tally,
    #[prost(message, required, tag = "6")]
    handed_over: Tally,
}

#[derive(Message)]
struct Link {
    /// It is absent if it hasn't changed.
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(message, repeated, tag = "2")]
    changes: Vec<Change>,
}

#[derive(Message)]
struct Change {
    #[prost(string, tag = "1")]
    file: String,
    /// It is absent if the chain forgets the file.
    #[prost(message, optional, tag = "2")]
    entry: Option<Entry>,
}

pub struct Ledger {
    file: File,
    key: Vec<u8>,
    gaps: Arc<Gaps>,
    header: Header,
    entries: BTreeMap<Name, Entry>,
    /// The header that the file has; `None` if the file is to be written in any case.
    saved_header: Option<Header>,
    unsaved: BTreeSet<Name>,
    /// Whether the last offer covers all entries.
    is_offered: bool,
    is_failing: bool,
}

impl Ledger {
    /// Reads the chain, or begins one. The anchor may be stale.
    pub fn read(path: PathBuf, anchor: &Anchor, gaps: Arc<Gaps>) -> Self {
        let mut this = Self {
            file: File::new(path.clone(), &anchor.key),
            key: anchor.key.clone(),
            gaps,
            header: Header::default(),
            entries: BTreeMap::new(),
            saved_header: None,
            unsaved: BTreeSet::new(),
            is_offered: false,
            is_failing: false,
        };
        let mut file = File::new(path, &anchor.key);
        let is_whole = file.read(&mut |payload| this.apply(Link::decode(payload).unwrap_or_default()));

        if is_whole || this.header.offers.contains(&anchor.digest) {
            this.file = file;
            this.saved_header = Some(this.header.clone());
            this.findings().for_each(|finding| note_gap(&this.gaps, &finding));
        } else {
            // The part before the damage is out of date, and would accuse every file that has changed since.
            this.header = Header::default();
            this.entries.clear();
            this.compare_anchor(anchor);
        }
        this
    }

    fn apply(&mut self, link: Link) {
        if let Some(header) = link.header {
            self.header = header;
        }
        for Change { file, entry } in link.changes {
            let Some((name, _)) = Name::parse(&file) else { continue };
            match entry {
                Some(entry) => self.entries.insert(name, entry),
                None => self.entries.remove(&name),
            };
        }
    }

    /// See [`crate::access::Store::next_anchor`].
    pub fn next_anchor(&mut self, present: &Anchor) -> io::Result<Option<Anchor>> {
        if self.key != present.key {
            self.key = present.key.clone();
            self.file = File::new(self.file.path.clone(), &self.key);
        }
        self.compare_anchor(present);
        if self.is_offered && self.header.offers.last() == Some(&present.digest) {
            return Ok(None);
        }

        self.save()?;
        let offers = &mut self.header.offers;
        let recent = offers.split_off(offers.len().saturating_sub(OFFERS_MAX));
        offers.retain(|offer| *offer == present.digest);
        offers.extend(recent);

        let digest = self.file.head.clone();
        offers.push(digest.clone());
        self.save()?;
        self.is_offered = true;
        Ok(Some(Anchor { key: self.key.clone(), digest }))
    }

    fn compare_anchor(&mut self, anchor: &Anchor) {
        if anchor.digest.is_empty() || self.header.offers.contains(&anchor.digest) {
            return;
        }
        tracing::error!(
            "the chain of record files doesn't match the replicated state; run `octeliumctl check records`"
        );
        let now = self.gaps.latest();
        note_gap(&self.gaps, &broken_chain(now));

        self.header.broken_at = Some(now);
        // So it is found only once.
        self.header.offers.push(anchor.digest.clone());
        self.is_offered = false;
    }

    /// Saves what has changed, and logs the first of a series of failures.
    pub fn try_save(&mut self) {
        if self.unsaved.is_empty() && self.saved_header.as_ref() == Some(&self.header) {
            return;
        }
        let result = self.save();
        if let (false, Err(error)) = (std::mem::replace(&mut self.is_failing, result.is_err()), result) {
            let file = self.file.path.display();
            tracing::warn!(%file, %error, "the chain of record files can't be written; trying again");
        }
    }

    fn save(&mut self) -> io::Result<()> {
        if self.file.is_appendable() {
            let header = Some(&self.header).filter(|header| self.saved_header.as_ref() != Some(*header));
            self.file.append(&self.link(header, &mut self.unsaved.iter()))?;
            if self.file.is_long() {
                self.rewrite().ok(); // a full disk can keep the long one
            }
        } else {
            self.rewrite()?;
        }

        self.saved_header = Some(self.header.clone());
        self.unsaved.clear();
        Ok(())
    }

    pub fn rewrite(&mut self) -> io::Result<()> {
        self.file.rewrite(&self.link(Some(&self.header), &mut self.entries.keys()))
    }

    fn link(&self, header: Option<&Header>, names: &mut dyn Iterator<Item = &Name>) -> Vec<u8> {
        let changes = names.map(|name| Change { file: name.file(DATA), entry: self.entries.get(name).cloned() });
        Link { header: header.cloned(), changes: changes.collect() }.encode_to_vec()
    }

    /// Changes a file's entry, which it makes if there is none.
    fn update(&mut self, name: Name, change: impl FnOnce(&mut Entry)) {
        let known = self.entries.get(&name);
        let mut entry = known.cloned().unwrap_or_else(|| Entry::new(name));
        change(&mut entry);
        if known == Some(&entry) {
            return;
        }

        if let Some(finding) = finding(name, &entry) {
            if known.is_none_or(|known| known.fault != entry.fault) {
                tracing::error!(file = finding.file, fault = ?finding.fault, "a file of records isn't as this node has left it");
            }
            note_gap(&self.gaps, &finding);
        }
        self.entries.insert(name, entry);
        self.unsaved.insert(name);
        self.is_offered = false;
    }

    /// Must precede the making of a file.
    pub fn expect_file(&mut self, name: Name) {
        self.update(name, |_| ());
    }

    /// Must precede the arrival of another node's file.
    pub fn expect_adoption(&mut self, name: Name, provenance: Provenance, contents: Digest) {
        let replacement = Some(contents);
        let fault = provenance.fault.map(i32::from);
        self.update(name, |entry| {
            *entry = Entry { replacement, fault, is_late: !provenance.is_proven, ..Entry::new(name) }
        });
    }

    /// Must precede the rewriting of a file.
    pub fn expect_replacement(&mut self, name: Name, contents: Digest) {
        self.update(name, |entry| entry.replacement = Some(contents));
    }

    pub fn expect_deletion(&mut self, name: Name, deletion: Deletion) {
        self.update(name, |entry| entry.set_deletion(deletion));
    }

    pub fn has_digest(&self, name: Name) -> bool {
        self.entries.get(&name).is_some_and(|entry| entry.contents.is_some())
    }

    pub fn has_index(&self, name: Name, index: &Digest) -> bool {
        self.entries.get(&name).is_some_and(|entry| entry.index.as_ref() == Some(index))
    }

    pub fn has_written(&self, name: Name, written: &Digest, is_complete: bool) -> bool {
        let entry = self.entries.get(&name);
        entry.is_some_and(|entry| entry.contents.as_ref() == Some(written) && (entry.is_complete || !is_complete))
    }

    pub fn set_written(&mut self, name: Name, written: Digest, summary: Summary, is_complete: bool) {
        self.update(name, |entry| {
            entry.contents = Some(written);
            entry.is_complete = is_complete;
            set_period(entry, summary);
        });
    }

    /// Notes a file and its index as they are to stay.
    pub fn close(&mut self, name: Name, contents: Digest, index: Digest, summary: Summary) {
        self.set_written(name, contents, summary, true);
        self.update(name, |entry| {
            entry.replacement = None;
            entry.index = Some(index);
        });
    }

    /// A fault outlasts the repair of its file. Only a missing file that comes back is judged anew.
    pub fn flag(&mut self, name: Name, fault: Fault) {
        self.update(name, |entry| {
            if matches!(entry.known_fault(), None | Some(Fault::Missing)) {
                entry.set_fault(fault);
            }
        });
    }

    /// Returns whether a file may have this data. If it has stopped growing, what had no digest yet gets one.
    pub fn verify(&mut self, name: Name, data: &[u8], is_growing: bool) -> bool {
        let whole = Digest::of(data);
        if !self.entries.get(&name).is_none_or(|entry| entry.allows(data, &whole)) {
            self.flag(name, if frames::are_readable(data) { Fault::Changed } else { Fault::Damaged });
            return false;
        }

        self.update(name, |entry| {
            if entry.known_fault() == Some(Fault::Missing) {
                entry.fault = None;
            }
            let is_replaced = entry.replacement.as_ref() == Some(&whole);
            if is_replaced || !is_growing && !entry.is_complete {
                entry.is_late |= !is_replaced;
                entry.contents = Some(whole);
                entry.is_complete = true;
            }
        });
        true
    }

    pub fn provenance(&self, name: Name) -> Provenance {
        let of = |entry: &Entry| Provenance { is_proven: !entry.is_late, fault: entry.known_fault() };
        self.entries.get(&name).map(of).unwrap_or_default()
    }

    /// Finds the files that have come and gone. What is older than `kept_from` is forgotten once its file is gone.
    pub fn compare_names(&mut self, present: &BTreeSet<Name>, kept_from: i64) {
        for &name in present {
            match self.entries.get(&name) {
                None if self.header.is_listed => self.flag(name, Fault::Added),
                None => self.expect_file(name),
                Some(entry) if entry.deletion.is_some() => self.update(name, |entry| entry.deletion = None),
                Some(_) => {}
            }
        }
        self.header.is_listed = true;
        self.header.broken_at.take_if(|at| *at < kept_from);

        let gone: Vec<_> = self.entries.keys().filter(|name| !present.contains(name)).copied().collect();
        for name in gone {
            let entry = &self.entries[&name];
            let has_expired = name.made().max(name.hour).saturating_add(HOUR) < kept_from;
            match entry.fault {
                Some(_) if !has_expired => {}
                None if entry.deletion.is_none() && entry.has_records() => self.flag(name, Fault::Missing),
                _ => self.forget(name),
            }
        }

        if !self.file.is_appendable() {
            self.saved_header = None;
        }
    }

    fn forget(&mut self, name: Name) {
        if let Some(entry) = self.entries.remove(&name).filter(|entry| entry.deletion.is_some()) {
            match entry.deletion() {
                Deletion::Expired => self.header.expired.add(&entry),
                Deletion::Evicted => self.header.evicted.add(&entry),
                Deletion::HandedOver => self.header.handed_over.add(&entry),
            }
        }
        self.unsaved.insert(name);
        self.is_offered = false;
    }

    /// The newest first.
    fn findings(&self) -> impl Iterator<Item = Finding> {
        let of_files = self.entries.iter().rev().filter_map(|(name, entry)| finding(*name, entry));
        self.header.broken_at.map(broken_chain).into_iter().chain(of_files)
    }

    pub fn report(&self) -> Report {
        let Header { expired, evicted, handed_over, .. } = self.header;
        let mut report = Report {
            expired,
            evicted,
            handed_over,
            findings: self.findings().take(FINDINGS_MAX).collect(),
            finding_count: self.findings().count() as u64,
            ..Report::default()
        };

        let is_intact = |entry: &&Entry| entry.has_records() && entry.fault.is_none() && entry.deletion.is_none();
        for entry in self.entries.values().filter(is_intact) {
            report.intact.add(entry);
            if entry.is_late {
                report.late.add(entry);
            }
        }
        report
    }
}

/// After a fault, the period covers both what was written and what the file has now.
fn set_period(entry: &mut Entry, summary: Summary) {
    if summary.first > summary.last {
        return;
    }
    let is_widened = entry.fault.is_some();
    entry.first = if is_widened { entry.first.min(summary.first) } else { summary.first };
    entry.last = if is_widened { entry.last.max(summary.last) } else { summary.last };
}

fn finding(name: Name, entry: &Entry) -> Option<Finding> {
    Some(Finding { fault: entry.known_fault()?, file: name.file(DATA), first: entry.first, last: entry.last })
}

fn broken_chain(at: i64) -> Finding {
    Finding { fault: Fault::BrokenChain, file: String::new(), first: 0, last: at }
}

/// Has searches warn, and raises an event. It names no owner, since a forged file can have anybody's records.
fn note_gap(gaps: &Gaps, finding: &Finding) {
    let cause = match finding.fault {
        Fault::Damaged | Fault::Missing => Cause::Damage,
        Fault::Changed | Fault::Added | Fault::BrokenChain => Cause::Tampering,
    };
    gaps.note(Gap::new(Data::Records, cause, finding.first..=finding.last));
}
