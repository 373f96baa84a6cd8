//! What a Service accepts although its document doesn't.

use crate::Mismatch;

/// The most mismatches that are listed for one request.
const MISMATCHES_MAX: usize = 16;
/// Each of them takes another check. All of these together read no more.
const RECHECKED_BYTES_MAX: usize = 256 << 10;

/// How far the requests of an operation may differ from the document. It counts only once a strict check has failed.
#[derive(Debug, Clone, Default)]
pub struct Tolerance {
    /// Whether a null or empty value that doesn't fit counts as absent.
    pub is_lenient: bool,
    /// Fields that may be absent or have any value, as a [`Mismatch`] names them. `[]` is any item, and `*` any name.
    pub exceptions: Vec<String>,
}

pub(crate) static STRICT: Tolerance = Tolerance { is_lenient: false, exceptions: Vec::new() };

impl Tolerance {
    /// The exceptions within the body, as paths such as `.items[].price`. An empty one is the body itself.
    pub(crate) fn in_body(&self) -> impl Iterator<Item = &str> {
        self.exceptions.iter().filter_map(|field| field.strip_prefix("body"))
    }

    /// The same within one parameter, or one member of the body.
    pub(crate) fn within<'a>(&'a self, place: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.exceptions.iter().filter_map(move |field| after_key(field.strip_prefix(place)?, name))
    }

    pub(crate) fn excepts(&self, place: &str, name: &str) -> bool {
        self.within(place, name).any(str::is_empty)
    }
}

/// What follows `.key` or `.*` in a path.
pub(crate) fn after_key<'p>(path: &'p str, key: &str) -> Option<&'p str> {
    let path = path.strip_prefix('.')?;
    let mut rests = [key, "*"].into_iter().filter_map(|name| path.strip_prefix(name));
    rests.find(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

/// Finds all that is wrong with a request, by making an exception for each mismatch and checking again.
#[derive(Debug, Clone)]
pub struct Survey {
    tolerance: Tolerance,
    /// The mismatch for which the request would be refused.
    pub first: Option<Mismatch>,
    /// Those that an exception removes, with their fields as it names them.
    pub mismatches: Vec<Mismatch>,
}

impl Survey {
    /// Begins with what the Service accepts already.
    pub fn new(tolerance: &Tolerance) -> Self {
        Self { tolerance: tolerance.clone(), first: None, mismatches: Vec::new() }
    }

    /// Repeats a check that reads so many bytes. Returns its result if it passes in the end.
    pub fn run<T>(&mut self, bytes: usize, check: impl Fn(&Tolerance) -> Result<T, Mismatch>) -> Option<T> {
        for _ in 0..=RECHECKED_BYTES_MAX / bytes.max(1) {
            let mismatch = match check(&self.tolerance) {
                Ok(passed) => return Some(passed),
                Err(mismatch) => mismatch,
            };
            self.first.get_or_insert_with(|| mismatch.clone());
            let field = without_indexes(&mismatch.field);
            // The exception hasn't helped, as for a key that is given twice.
            if self.tolerance.exceptions.contains(&field) {
                self.mismatches.retain(|listed| listed.field != field);
                break;
            }
            // A caller's key `*` would stand for all keys.
            if self.mismatches.len() == MISMATCHES_MAX || field.contains('*') {
                break;
            }
            self.tolerance.exceptions.push(field.clone());
            self.mismatches.push(Mismatch { field, ..mismatch });
        }
        None
    }
}

/// `a[2].b` becomes `a[].b`.
fn without_indexes(field: &str) -> String {
    fn shortened(piece: &str) -> &str {
        Some(piece.trim_start_matches(|c: char| c.is_ascii_digit()))
            .filter(|rest| rest.starts_with(']'))
            .unwrap_or(piece)
    }
    field.split_inclusive('[').map(shortened).collect()
}
