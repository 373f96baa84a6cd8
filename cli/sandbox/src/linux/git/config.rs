//! Reads and edits a file of git's settings (git-config(1)). It keeps comments, and follows no include.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// Each key is compared with its section, so a long one would make a file slow to read.
const SECTION_BYTES_MAX: usize = 1024;

/// As git compares it: in lower case, except for the subsection.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// With its subsection after a dot.
    pub section: Rc<str>,
    pub name: String,
}

/// The values of each key. One without `=` is `None`.
pub type Values = BTreeMap<Key, Vec<Option<String>>>;

#[derive(Default)]
pub struct Config {
    pub values: Values,
    sections: Vec<Section>,
}

#[derive(Default)]
struct Section {
    name: Rc<str>,
    header: Vec<u8>,
    lines: Vec<Line>,
}

struct Line {
    /// `None` for a comment or a blank line.
    key: Option<Key>,
    text: Vec<u8>,
}

impl Key {
    pub fn subsection(&self) -> Option<&str> {
        Some(self.section.split_once('.')?.1)
    }

    /// The key with `*` for its subsection, such as `remote.*.url`.
    pub fn pattern(&self) -> String {
        match self.section.split_once('.') {
            Some((section, _)) => format!("{section}.*.{}", self.name),
            None => format!("{}.{}", self.section, self.name),
        }
    }
}

impl Config {
    /// `None` for what git refuses, and for a zero byte, at which git would end a key early.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text).to_vec();
        if text.contains(&0) {
            return None;
        }
        if text.last().is_some_and(|last| *last != b'\n') {
            text.push(b'\n');
        }

        let mut config = Self::default();
        let mut section = Section::default();
        let mut reader = Reader(&text);
        while !reader.0.is_empty() {
            let start = reader.0;
            let consumed = |reader: &Reader| start[..start.len() - reader.0.len()].to_vec();
            let key = match reader.next_except(b" \t\r")? {
                b'[' => {
                    let name = reader.header().filter(|name| name.len() <= SECTION_BYTES_MAX)?.into();
                    config.sections.push(section);
                    section = Section { name, header: consumed(&reader), lines: Vec::new() };
                    continue;
                }
                b'\n' => None,
                b'#' | b';' => reader.skip_line().map(|()| None)?,
                first if first.is_ascii_alphabetic() => {
                    let (name, value) = reader.entry(first)?;
                    let key = Key { section: section.name.clone(), name };
                    config.values.entry(key.clone()).or_default().push(value);
                    Some(key)
                }
                _ => return None,
            };
            section.lines.push(Line { key, text: consumed(&reader) });
        }
        config.sections.push(section);
        Some(config)
    }

    pub fn get(&self, key: &Key) -> &[Option<String>] {
        self.values.get(key).map_or(&[], Vec::as_slice)
    }

    /// The file with other values for these keys.
    pub fn with(&self, changes: &Values) -> Vec<u8> {
        let mut added: BTreeMap<&str, String> = BTreeMap::new();
        for (key, values) in changes {
            added.entry(&key.section).or_default().extend(values.iter().map(|value| line(key, value.as_deref())));
        }
        let changed: BTreeSet<_> = added.keys().copied().collect();

        let mut text = Vec::new();
        for Section { name, header, lines } in &self.sections {
            let kept = lines.iter().filter(|line| line.key.as_ref().is_none_or(|key| !changes.contains_key(key)));
            let mut body: Vec<u8> = kept.flat_map(|line| &line.text).copied().collect();
            body.extend(added.remove(&**name).unwrap_or_default().bytes());
            if !(changed.contains(&**name) && body.trim_ascii().is_empty()) {
                text.extend(header.iter().chain(&body));
            }
        }

        for (name, body) in added.iter().filter(|(_, body)| !body.is_empty()) {
            let header = match name.split_once('.') {
                Some((section, subsection)) => format!("[{section} {}]\n", quoted(subsection)),
                None => format!("[{name}]\n"),
            };
            text.extend(header.bytes().chain(body.bytes()));
        }
        text
    }
}

fn line(Key { name, .. }: &Key, value: Option<&str>) -> String {
    match value {
        None => format!("\t{name}\n"),
        Some(value) if value.contains([' ', '\t', '\r', '\n', '#', ';', '"', '\\']) => {
            format!("\t{name} = {}\n", quoted(value))
        }
        Some(value) => format!("\t{name} = {value}\n"),
    }
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"))
}

fn is_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'-'
}

/// The rest of a file. Each method returns `None` for a syntax error.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn next(&mut self) -> Option<u8> {
        if self.0.starts_with(b"\r\n") {
            self.0 = &self.0[1..];
        }
        self.0.split_off_first().copied()
    }

    fn next_except(&mut self, skipped: &[u8]) -> Option<u8> {
        std::iter::from_fn(|| self.next()).find(|byte| !skipped.contains(byte))
    }

    fn skip_line(&mut self) -> Option<()> {
        while self.next()? != b'\n' {}
        Some(())
    }

    /// Reads what follows `[`.
    fn header(&mut self) -> Option<String> {
        let mut name = Vec::new();
        loop {
            match self.next()? {
                b']' if !name.is_empty() => return String::from_utf8(name).ok(),
                b' ' | b'\t' | b'\r' => break,
                byte if is_name(byte) || byte == b'.' => name.push(byte.to_ascii_lowercase()),
                _ => return None,
            }
        }
        self.next_except(b" \t\r").filter(|byte| *byte == b'"')?;

        name.push(b'.');
        loop {
            let byte = match self.next()? {
                b'"' => return (self.next()? == b']').then(|| String::from_utf8_lossy(&name).into_owned()),
                b'\\' => self.next()?,
                byte => byte,
            };
            name.push(Some(byte).filter(|byte| *byte != b'\n')?);
        }
    }

    /// Reads a name and its value, up to the end of their line.
    fn entry(&mut self, first: u8) -> Option<(String, Option<String>)> {
        let mut name = String::new();
        let mut byte = first;
        while is_name(byte) {
            name.push(byte.to_ascii_lowercase().into());
            byte = self.next()?;
        }
        if matches!(byte, b' ' | b'\t') {
            byte = self.next_except(b" \t")?;
        }
        match byte {
            b'\n' => Some((name, None)),
            b'=' => Some((name, Some(self.value()?))),
            _ => None,
        }
    }

    fn value(&mut self) -> Option<String> {
        let mut value = Vec::new();
        // Spaces count only between other characters.
        let mut length = 0;
        let mut is_quoted = false;
        loop {
            match self.next()? {
                b'\n' if is_quoted => return None,
                b'\n' => break,
                b'#' | b';' if !is_quoted => break self.skip_line()?,
                space @ (b' ' | b'\t' | b'\r') if !is_quoted => {
                    value.extend((!value.is_empty()).then_some(space));
                    continue;
                }
                b'"' => is_quoted = !is_quoted,
                b'\\' => match self.next()? {
                    b'\n' => {}
                    b'n' => value.push(b'\n'),
                    b't' => value.push(b'\t'),
                    b'b' => value.push(8),
                    byte @ (b'\\' | b'"') => value.push(byte),
                    _ => return None,
                },
                byte => value.push(byte),
            }
            length = value.len();
        }
        Some(String::from_utf8_lossy(&value[..length]).into_owned())
    }
}
