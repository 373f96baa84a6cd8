//! Reads a table of keys in CSV, as people and spreadsheets save it. Any cell may hold a key, so no error quotes one.

use csv::{ReaderBuilder, StringRecord};
use octelium_nouns::KEY;

/// A title may stand above the header, in up to so many rows.
const TITLE_ROWS_MAX: usize = 20;
/// The most that `ImportKeys` takes.
const ROWS_MAX: usize = 100_000;
const DELIMITERS: &[u8] = b",;\t|";

/// The columns that are no field of a key.
pub const NAME: &str = "name";
pub const TOKEN: &str = "key";
pub const DIGEST: &str = "sha256";
pub const EXPIRY: &str = "expire-in";

/// Other headings for columns. A date and a duration can be told apart, so they share one.
const ALIASES: [(&str, &[&str]); 4] = [
    (NAME, &["keyname"]),
    (TOKEN, &["apikey", "token"]),
    (EXPIRY, &["expireat", "expires", "expiresat", "expiresin", "expiry"]),
    ("policy", &["policies"]),
];

/// Why a table can't be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("no row is a header with the columns `name`, and `key` or `sha256`; save the table as CSV")]
    NoHeader,
    #[error(
        "column {place} is unknown, and may be a limit; rename it to one of {known}, or pass --ignore-column with its heading"
    )]
    Unknown { place: usize, known: String },
    #[error("two columns stand for `{0}`")]
    Twice(&'static str),
    #[error(
        "line {line}: it has {found} cells, but the header has {expected}; put a cell with a separator into quotes"
    )]
    Cells { line: u64, found: usize, expected: usize },
    #[error("line {0}: a cell has a value, but its column has no heading")]
    NoHeading(u64),
    #[error("line {0}: a cell has a line break; is a quote missing?")]
    LineBreak(u64),
    #[error("it has no keys")]
    Empty,
    #[error("it has more than {ROWS_MAX} keys; divide it")]
    TooLong,
}

/// One key.
pub struct Row {
    pub line: u64,
    /// Those that aren't empty, each with its column.
    pub cells: Vec<(&'static str, String)>,
}

impl Row {
    pub fn get(&self, column: &str) -> Option<&str> {
        self.cells.iter().find(|(of, _)| *of == column).map(|(_, cell)| cell.as_str())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Column {
    Read(&'static str),
    Ignored,
    Unnamed,
}

/// `Rate limit`, `rate_limit` and `rateLimit` are one heading.
fn folded(heading: &str) -> String {
    heading.chars().filter(|sign| sign.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// An imported key administers nothing, so it needs no columns for that.
fn known() -> impl Iterator<Item = &'static str> {
    let fields = KEY.fields().map(|field| field.name);
    [NAME, TOKEN, DIGEST]
        .into_iter()
        .chain(fields.filter(|it| !["administer", "without-roles", "expire-at"].contains(it)))
}

fn column_of(heading: &str) -> Option<&'static str> {
    let heading = folded(heading);
    let by_alias = ALIASES.iter().find(|(_, aliases)| aliases.contains(&heading.as_str())).map(|(column, _)| *column);
    let singular = heading.strip_suffix('s').unwrap_or(&heading);
    by_alias.or_else(|| known().find(|column| folded(column) == singular))
}

fn is_header(record: &StringRecord) -> bool {
    let has = |wanted: &str| record.iter().any(|heading| column_of(heading) == Some(wanted));
    has(NAME) && (has(TOKEN) || has(DIGEST))
}

/// Text in memory can't fail to be read, and records may differ in length.
fn records(text: &str, delimiter: u8) -> impl Iterator<Item = StringRecord> {
    let reader =
        ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(text.as_bytes());
    reader.into_records().map_while(Result::ok)
}

fn columns(header: &StringRecord, ignored: &[String]) -> Result<Vec<Column>, Error> {
    let mut columns = Vec::new();
    for (index, heading) in header.iter().enumerate() {
        let column = match column_of(heading) {
            _ if ignored.iter().any(|name| folded(name) == folded(heading)) => Column::Ignored,
            Some(name) if columns.contains(&Column::Read(name)) => return Err(Error::Twice(name)),
            Some(name) => Column::Read(name),
            None if heading.trim().is_empty() => Column::Unnamed,
            None => return Err(Error::Unknown { place: index + 1, known: Vec::from_iter(known()).join(", ") }),
        };
        columns.push(column);
    }
    Ok(columns)
}

/// A record's position is that of the empty lines above it.
fn line_of(record: &StringRecord, text: &str) -> u64 {
    let Some(position) = record.position() else { return 0 };
    let rest = text.get(position.byte() as usize..).unwrap_or_default();
    position.line() + rest.bytes().take_while(|byte| *byte == b'\n').count() as u64
}

fn row(record: &StringRecord, line: u64, columns: &[Column]) -> Result<Row, Error> {
    let named = columns.iter().rposition(|column| *column != Column::Unnamed).map_or(0, |last| last + 1);
    // Either would move a limit into another column, or drop it.
    if record.len() < named || record.iter().skip(columns.len()).any(|cell| !cell.trim().is_empty()) {
        return Err(Error::Cells { line, found: record.len(), expected: columns.len() });
    }

    let mut cells = Vec::new();
    for (column, cell) in columns.iter().zip(record.iter().map(str::trim)).filter(|(_, cell)| !cell.is_empty()) {
        match column {
            // An open quote would swallow the keys after it.
            Column::Read(_) if cell.contains('\n') => return Err(Error::LineBreak(line)),
            Column::Read(name) => cells.push((*name, cell.to_owned())),
            Column::Ignored => {}
            Column::Unnamed => return Err(Error::NoHeading(line)),
        }
    }
    Ok(Row { line, cells })
}

/// Its rows below the header. The columns with the `ignored` headings are left out.
pub fn read(text: &str, ignored: &[String]) -> Result<Vec<Row>, Error> {
    // The reader counts only line feeds, and notes a record's line before it has skipped the one after a carriage return.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let has_header = |delimiter: &&u8| records(&text, **delimiter).take(TITLE_ROWS_MAX).any(|it| is_header(&it));
    let delimiter = *DELIMITERS.iter().find(has_header).ok_or(Error::NoHeader)?;

    let mut below = records(&text, delimiter).skip_while(|record| !is_header(record));
    let header = below.next().ok_or(Error::NoHeader)?;
    let columns = columns(&header, ignored)?;

    // Files that were joined have a header each.
    let filled = below.filter(|record| *record != header && record.iter().any(|cell| !cell.trim().is_empty()));
    let rows = filled
        .take(ROWS_MAX + 1)
        .map(|record| row(&record, line_of(&record, &text), &columns))
        .collect::<Result<Vec<_>, _>>()?;
    match rows.len() {
        0 => Err(Error::Empty),
        1..=ROWS_MAX => Ok(rows),
        _ => Err(Error::TooLong),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cells(text: &str) -> Result<Vec<Vec<(&'static str, String)>>, Error> {
        Ok(read(text, &["Last used".to_owned()])?.into_iter().map(|row| row.cells).collect())
    }

    #[test]
    fn every_way_to_save_a_table_has_the_same_keys() {
        let plain = cells("name,key,service,rate-limit\nacme,k1,\"a,b\",\nzeta,k2,c,5/minute\n").unwrap();
        assert_eq!(plain[0], [("name", "acme"), ("key", "k1"), ("service", "a,b")].map(|(of, it)| (of, it.to_owned())));
        for text in [
            "Name;API Key;Services;Rate limit\r\nacme;k1;a,b;\r\nzeta;k2;c;5/minute",
            "sep=;\nname;key;service;rateLimit\racme;k1;a,b;\rzeta;k2;c;5/minute\r",
            "Our keys\t\t\t\n\nname\ttoken\tservice\trate_limit\t\n acme\u{a0}\tk1\ta,b\t\t\n\t\t\t\nzeta\tk2\tc\t5/minute\n",
            "name|key|last_used|service|rate-limit\nacme|k1|x|a,b|\nname|key|last_used|service|rate-limit\nzeta|k2||c|5/minute\n",
        ] {
            assert_eq!(cells(text).unwrap(), plain, "{text}");
        }
    }

    #[test]
    fn what_could_lose_a_key_or_a_limit_is_refused() {
        for (text, expected) in [
            ("acme,k1\n", Error::NoHeader),
            ("name,key\n\n", Error::Empty),
            ("name,key,token\na,b,c", Error::Twice("key")),
            ("name,key,budget\r\nacme,k1,\r\n\r\nzeta,k2", Error::Cells { line: 4, found: 2, expected: 3 }),
            ("name,key,budget\nacme,k1,1,000/day", Error::Cells { line: 2, found: 4, expected: 3 }),
            ("name,key,\nacme,k1,20/day", Error::NoHeading(2)),
            ("name,key,description\nacme,k1,\"open\nzeta,k2,x\n", Error::LineBreak(2)),
        ] {
            assert_eq!(cells(text), Err(expected), "{text}");
        }
        assert!(matches!(cells("name,key,quota\na,b,c"), Err(Error::Unknown { place: 3, .. })));
    }

    #[test]
    fn no_damage_panics_or_has_a_key_quoted() {
        let whole = "name,key,service\nacme,topsecret,\"a,b\"\nzeta,topsecret,c\n";
        for at in 0..whole.len() {
            for sign in ["", ",", ";", "\"", "\n", "\r", "\0", "é"] {
                let damaged = [&whole[..at], sign, &whole[at + 1..]].concat();
                let told = cells(&damaged).err().map(|error| error.to_string()).unwrap_or_default();
                assert!(!told.contains("topsecret"), "{damaged}");
            }
        }
    }
}
