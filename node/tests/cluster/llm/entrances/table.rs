//! Reads `entrances.txt`, and refuses an empty cell, or an exception without a reason.

use std::collections::{BTreeMap, BTreeSet};

pub struct Table {
    /// The columns.
    pub entrances: Vec<String>,
    pub rows: Vec<Row>,
    /// The names from the code that have a column, or a reason to have none.
    pub known_entrances: BTreeSet<String>,
    /// The same for rows.
    pub known_controls: BTreeSet<String>,
}

pub struct Row {
    pub control: String,
    /// One for each entrance.
    pub outcomes: Vec<Outcomes>,
}

pub struct Outcomes {
    pub harmless: String,
    pub marked: String,
}

impl Table {
    pub fn read() -> Self {
        let text = super::read("node/tests/cluster/llm/entrances.txt");
        let mut exceptions = BTreeMap::new();
        for entry in section(&text, "exceptions") {
            let [name, outcomes, _reason, ..] = entry[..] else { panic!("{entry:?} needs an outcome and a reason") };
            assert!(exceptions.insert(name, outcomes).is_none(), "two exceptions are called `{name}`");
        }
        let matrix = section(&text, "matrix");
        let (head, lines) = matrix.split_first().unwrap();
        let entrances = &head[2..];
        for name in exceptions.keys() {
            assert!(lines.iter().any(|line| line[2..].contains(name)), "no cell has the exception `{name}`");
        }
        let row = |line: &Vec<&str>| {
            assert_eq!(line.len(), head.len(), "`{}` needs a cell for each entrance", line[0]);
            let outcomes = line[2..].iter().map(|cell| {
                let both = match *cell {
                    "yes" => line[1],
                    name => *exceptions.get(name).unwrap_or_else(|| panic!("the exception `{name}` has no reason")),
                };
                let (harmless, marked) = both.split_once('/').unwrap_or(("sent", both));
                Outcomes { harmless: harmless.to_owned(), marked: marked.to_owned() }
            });
            Row { control: line[0].to_owned(), outcomes: outcomes.collect() }
        };
        let controls: Vec<_> = lines.iter().map(|line| line[0]).collect();
        Self {
            entrances: entrances.iter().map(|name| (*name).to_owned()).collect(),
            rows: lines.iter().map(row).collect(),
            known_entrances: known(&section(&text, "entrances"), entrances),
            known_controls: known(&section(&text, "controls"), &controls),
        }
    }
}

/// The words of each entry below `[name]`. An indented line continues its entry.
fn section<'a>(text: &'a str, name: &str) -> Vec<Vec<&'a str>> {
    let (_, rest) = text.split_once(&format!("\n[{name}]\n")).unwrap();
    let lines = rest.lines().take_while(|line| !line.starts_with('['));
    let mut entries: Vec<Vec<_>> = Vec::new();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if !line.starts_with(' ') {
            entries.push(Vec::new());
        }
        entries.last_mut().unwrap().extend(line.split_whitespace());
    }
    entries
}

/// The names in entries of the forms `NAMES -> PLACES` and `NAMES -- REASON`.
fn known(entries: &[Vec<&str>], places: &[&str]) -> BTreeSet<String> {
    let mut known = BTreeSet::new();
    for entry in entries {
        let (names, rest) = entry.split_at(entry.iter().take_while(|word| !word.starts_with('-')).count());
        let is_valid = match rest {
            ["->", named @ ..] => !named.is_empty() && named.iter().all(|place| places.contains(place)),
            ["--", reason @ ..] => !reason.is_empty(),
            _ => false,
        };
        assert!(is_valid, "{names:?} needs a reason, or some of {places:?}");
        known.extend(names.iter().map(|name| (*name).to_owned()));
    }
    known
}
