//! What a node remembers of its losses.

use std::{fs, path::Path};

use octelium_records::{
    access::{Now, Owner},
    gaps::{Cause, Data, Gap, Gaps, RunningFile, describe},
    versioned::Format,
};
use tempfile::tempdir;

const HOUR: i64 = 3600 * 1_000_000_000;

fn start(path: &Path) -> Gaps {
    let gaps = Gaps::at(path.to_owned());
    gaps.set_now(Now { wall: 0, counted: 9 * HOUR });
    gaps.save();
    gaps
}

fn at(data: Data, hour: i64) -> Gap {
    Gap::new(data, Cause::FullDisk, hour * HOUR..=hour * HOUR)
}

/// What was lost and why, for each gap.
pub fn kinds(gaps: &Gaps) -> Vec<(Data, Cause)> {
    gaps.list(&|_| true).iter().map(|gap| (gap.data(), gap.cause())).collect()
}

#[test]
fn what_waits_is_lost_only_if_the_process_ends() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("gaps");
    let gaps = start(&path);
    gaps.note_waiting(at(Data::Records, 2));
    gaps.note_waiting(at(Data::Statistics, 2));
    gaps.end_waiting(Data::Statistics);
    gaps.save();

    assert_eq!(kinds(&gaps), []);
    assert_eq!(
        describe(start(&path).list(&|_| true)),
        ["has lost records from 1970-01-01T02:00:00Z to 1970-01-01T09:00:00Z: its disk was nearly full"]
    );
}

#[test]
fn a_torn_write_leaves_the_one_before_and_a_later_version_is_left_alone() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("gaps");
    let gaps = start(&path);
    for hour in 1..=3 {
        gaps.note(at(Data::Records, hour));
        gaps.save();
    }
    let mut bytes = fs::read(&path).unwrap();
    bytes[30] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert_eq!(kinds(&start(&path)).len(), 2);

    let later = Format { magic: *b"OCTLGAPS", version: 2 }.encode(b"");
    let later = [&(later.len() as u32).to_le_bytes()[..], &later].concat();
    fs::write(&path, &later).unwrap();
    let gaps = start(&path);
    gaps.note(at(Data::Records, 1));
    gaps.save();
    assert_eq!(fs::read(&path).unwrap(), later);
}

#[test]
fn any_number_of_losses_fits_and_none_is_forgotten() {
    let directory = tempdir().unwrap();
    let path = directory.path().join("gaps");
    let gaps = start(&path);
    let size = path.metadata().unwrap().len();
    let owner = |hour: i64| Owner::Team(hour.max(100) as u64);
    (1..1200).for_each(|hour| gaps.note(at(Data::Bodies, hour).of_owner(owner(hour))));
    gaps.save();

    let all = start(&path).list(&|_| true);
    for hour in 1..1200 {
        let has = |gap: &Gap| gap.overlaps(hour * HOUR..=hour * HOUR) && gap.owner().is_none_or(|it| it == owner(hour));
        assert!(all.iter().any(has), "{hour}");
    }
    assert_eq!((describe(all).len(), path.metadata().unwrap().len()), (4, size));
}

#[test]
fn a_process_that_did_not_stop_leaves_a_crash_and_no_gap() {
    const MINUTE: i64 = HOUR / 60;
    let directory = tempdir().unwrap();
    let path = directory.path().join("gaps");
    let run = |hour: i64| RunningFile::create(directory.path().join("running"), &start(&path), hour * HOUR);
    let crashes = |hours: std::ops::Range<i64>| {
        let found = start(&path).crashes(&(hours.start * HOUR..hours.end * HOUR));
        Vec::from_iter(found.iter().map(|crash| (crash.since / MINUTE, crash.until / MINUTE)))
    };

    run(1).remove();
    run(2).note(2 * HOUR + 30 * MINUTE);
    assert_eq!(crashes(0..99), []);
    run(3);
    // It is down for a day.
    run(27).remove();
    assert_eq!(crashes(0..99), [(149, 240)]);
    assert_eq!((crashes(0..2), crashes(4..99), kinds(&start(&path))), (vec![], vec![], vec![]));

    for day in 2..70 {
        run(24 * day);
    }
    let all = crashes(0..9999);
    assert_eq!((all.len(), all[0].0, all[63].1), (64, 149, (24 * 68 + 1) * 60));
}
