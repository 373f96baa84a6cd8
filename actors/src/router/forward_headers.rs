//! `forwardHeaders`, compiled.

use octelium_http::normalized_name;

/// Names of headers, or their beginnings with a `*` after them.
#[derive(Debug)]
pub struct HeaderNames(Box<[String]>);

impl HeaderNames {
    /// Whether it has this name, in any spelling.
    pub fn contains(&self, name: &[u8]) -> bool {
        self.0.iter().any(|pattern| matches(pattern, name))
    }
}

impl FromIterator<String> for HeaderNames {
    fn from_iter<T: IntoIterator<Item = String>>(names: T) -> Self {
        Self(names.into_iter().collect())
    }
}

/// Whether a header's name fits a pattern in lower case.
#[inline]
pub fn matches(pattern: &str, name: &[u8]) -> bool {
    let (start, name) = match pattern.as_bytes() {
        [start @ .., b'*'] => (start, name.get(..start.len()).unwrap_or(name)),
        whole => (whole, name),
    };
    let is_same = |(a, b): (&u8, &u8)| a == b || normalized_name(&[*a]).eq(normalized_name(&[*b]));
    start.len() == name.len() && start.iter().zip(name).all(is_same)
}
