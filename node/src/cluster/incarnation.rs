//! The number of this start of the node. Two processes with one node's data would vote twice and overwrite each other.
//! So a node that hears both listens only to the one that it heard first, and the other stops.

use std::{
    collections::HashMap,
    fmt, fs,
    path::{Path, PathBuf},
    str::FromStr,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result};
use parking_lot::Mutex;

use crate::{data_dir::write, system::handover};

/// A start that wasn't heard for this long is over. A node that is killed and started again at once has to wait for
/// that.
const SILENT: Duration = Duration::from_secs(2);
/// Nodes whose starts are remembered; a cluster has far fewer.
const REMEMBERED: usize = 1_024;

/// In the data directory: the number of the last start, and of the last one that other nodes refused.
const STARTS: &str = "starts";
const REFUSED: &str = "starts.refused";

/// One start of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Incarnation {
    /// Higher than that of each start before.
    pub number: u64,
    /// Tells two starts with one number apart, which copies of a data directory make. `octelium-node restart` keeps it.
    pub random: u64,
}

impl Incarnation {
    /// Counts one more start of the node whose data directory this is.
    ///
    /// # Errors
    /// If the number can't be read or kept.
    pub fn next(data_dir: &Path) -> Result<Self> {
        let file = data_dir.join(STARTS);
        let last = match fs::read_to_string(&file) {
            Ok(text) => text.trim().parse().with_context(|| format!("{} is damaged: remove it", file.display()))?,
            // The file may be lost while other nodes know its last number. The seconds of the clock are above it, as a
            // node isn't started every second.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => seconds_now(),
            Err(error) => return Err(error).with_context(|| format!("reading {}", file.display())),
        };
        let number: u64 = last + 1;
        write(&file, number.to_string().as_bytes(), 0o600)?;
        let random = handover::process_id(uuid::Uuid::new_v4().as_u64_pair().0);
        Ok(Self { number, random })
    }

    /// Notes in the data directory that other nodes refused this start. Otherwise a copy that is started again and
    /// again would be taken for the original's successor, once the original stops.
    pub fn mark_refused(&self, data_dir: &Path) {
        if let Err(error) = write(&data_dir.join(REFUSED), self.number.to_string().as_bytes(), 0o600) {
            tracing::error!(%error, "this data directory can't be marked as refused");
        }
    }

    /// The file that marks the last start of this data directory as refused, if it was.
    pub fn refused(data_dir: &Path) -> Option<PathBuf> {
        let number = |name: &str| fs::read_to_string(data_dir.join(name)).ok()?.trim().parse::<u64>().ok();
        let last_was_refused = number(REFUSED).is_some_and(|refused| number(STARTS) == Some(refused));
        last_was_refused.then(|| data_dir.join(REFUSED))
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.number, self.random)
    }
}

impl FromStr for Incarnation {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (number, random) = text.split_at_checked(16).filter(|_| text.len() == 32).ok_or(())?;
        let hex = |part: &str| u64::from_str_radix(part, 16).map_err(|_| ());
        Ok(Self { number: hex(number)?, random: hex(random)? })
    }
}

#[allow(clippy::disallowed_methods, reason = "a number to begin with, from which on the clock doesn't count")]
fn seconds_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// The start of each node that is listened to.
#[derive(Debug, Default)]
pub struct Incarnations(Mutex<HashMap<u64, (Incarnation, Instant)>>);

impl Incarnations {
    /// Whether to listen to this start of a node: to the known one, or to a later one once the known one was silent for
    /// [`SILENT`]. A later one in the same process needn't wait, since it has replaced the known one.
    pub fn may_speak(&self, node: u64, incarnation: Incarnation, now: Instant) -> bool {
        let mut known = self.0.lock();
        if known.len() >= REMEMBERED && !known.contains_key(&node) {
            return true;
        }
        let (latest, heard) = known.entry(node).or_insert((incarnation, now));
        let is_over = incarnation.random == latest.random || now.duration_since(*heard) >= SILENT;
        let is_successor = incarnation.number >= latest.number && is_over;
        if incarnation != *latest && !is_successor {
            return false;
        }
        (*latest, *heard) = (incarnation, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_start_has_a_higher_number_than_the_one_before() {
        let directory = tempfile::tempdir().unwrap();
        let first = Incarnation::next(directory.path()).unwrap();
        let second = Incarnation::next(directory.path()).unwrap();
        assert_eq!(second.number, first.number + 1);
        assert_eq!(second.to_string().parse(), Ok(second));
        assert!("x".repeat(32).parse::<Incarnation>().is_err() && "0".repeat(31).parse::<Incarnation>().is_err());
        let file = directory.path().join("starts");
        fs::write(&file, "99999999999\n").unwrap();
        assert_eq!(Incarnation::next(directory.path()).unwrap().number, 100_000_000_000, "whatever the clock says");
        assert_eq!(Incarnation::refused(directory.path()), None);
        Incarnation { number: 7, random: 1 }.mark_refused(directory.path());
        assert_eq!(Incarnation::refused(directory.path()), None, "there was a later one");
        Incarnation { number: 100_000_000_000, random: 1 }.mark_refused(directory.path());
        assert!(Incarnation::refused(directory.path()).is_some());
        fs::write(&file, "x").unwrap();
        assert!(Incarnation::next(directory.path()).unwrap_err().to_string().contains("is damaged"));
    }

    #[test]
    fn of_two_processes_the_one_that_is_heard_speaks() {
        let (incarnations, began) = (Incarnations::default(), Instant::now());
        let may = |node, number, random, at: u64| {
            incarnations.may_speak(node, Incarnation { number, random }, began + Duration::from_millis(at))
        };
        assert!(may(1, 5, 1, 0) && may(1, 5, 1, 1_000));
        assert!(!may(1, 5, 2, 1_500) && !may(1, 6, 2, 1_500), "a copy, while the other one is heard");
        assert!(may(2, 1, 1, 1_500));
        assert!(may(2, 2, 1, 1_501) && !may(2, 1, 1, 1_502), "a restart within one process");
        assert!(!may(1, 4, 1, 9_000), "older than what is known, and so put back from a backup");
        assert!(may(1, 6, 3, 9_000), "a successor, once the one before is silent");
        assert!(!may(1, 5, 1, 60_000), "it was put to sleep, and comes too late");
    }
}
