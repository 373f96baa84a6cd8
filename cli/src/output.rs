//! Writes results to stdout and everything else to stderr.

use std::{
    borrow::Cow,
    env,
    io::{self, ErrorKind, IsTerminal, Write},
    sync::atomic::{AtomicBool, Ordering},
};

use clap::ValueEnum;
pub use octelium_api::portable::without_secrets;
use octelium_api::{API_VERSION, Object, manifest};
pub use octelium_files::{plain, plain_json};
use serde_json::{Value, json};

/// An output format for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// One JSON document
    Json,
    /// One YAML document
    #[value(alias = "yml")]
    Yaml,
}

/// A colour of the terminal's palette.
#[derive(Debug, Clone, Copy)]
pub enum Colour {
    /// Gone, failed.
    Red,
    /// New.
    Green,
    /// Noteworthy.
    Yellow,
    /// Places.
    Cyan,
}

/// `text` in a colour, or as it is where colours aren't wanted.
pub fn paint(text: &str, colour: Colour, coloured: bool) -> String {
    let code = match colour {
        Colour::Red => 31,
        Colour::Green => 32,
        Colour::Yellow => 33,
        Colour::Cyan => 36,
    };
    if coloured { format!("\u{1b}[{code}m{text}\u{1b}[0m") } else { text.to_owned() }
}

/// Whether stdout shows colours.
pub fn coloured() -> bool {
    io::stdout().is_terminal() && colours_wanted()
}

fn colours_wanted() -> bool {
    env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Writes a result. A reader that went away is no failure of the command.
///
/// # Errors
/// If stdout can't be written for another reason.
pub fn result(text: &str) -> io::Result<()> {
    part(text).map(|_| ())
}

/// Writes a part of a result. Returns whether stdout still has a reader.
///
/// # Errors
/// If stdout can't be written for another reason.
pub fn part(text: &str) -> io::Result<bool> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error),
    }
}

/// Turns stderr off. During completion, a shell would show it in the middle of the command line.
pub fn hush() {
    HUSHED.store(true, Ordering::Relaxed);
}

static HUSHED: AtomicBool = AtomicBool::new(false);

/// Prints an error.
pub fn error(text: &str) {
    tell("error", text, Colour::Red);
}

/// Prints a warning.
pub fn warning(text: &str) {
    tell("warning", text, Colour::Yellow);
}

/// Prints a note.
pub fn note(text: &str) {
    tell("note", text, Colour::Cyan);
}

/// Prints an error with its position, in the form that editors read: `file:line:column: message`.
pub fn diagnostic(text: &str) {
    writeln!(io::stderr(), "{}", plain(text)).ok();
}

fn tell(label: &str, text: &str, colour: Colour) {
    if HUSHED.load(Ordering::Relaxed) {
        return;
    }
    let coloured = io::stderr().is_terminal() && colours_wanted();
    // A failure to write to stderr can't be reported anywhere.
    writeln!(io::stderr(), "{}: {}", paint(label, colour, coloured), plain(text)).ok();
}

/// Arbitrary text: unchanged in a pipe, and with its control characters escaped in a terminal.
pub fn any(text: &str) -> Cow<'_, str> {
    if io::stdout().is_terminal() { plain(text) } else { Cow::Borrowed(text) }
}

/// `value` in `format`, ending with a line break.
///
/// # Errors
/// If the value has no such form.
pub fn document(value: &Value, format: Format) -> anyhow::Result<String> {
    let mut text = match format {
        Format::Json => plain_json(&serde_json::to_string_pretty(value)?).into_owned(),
        Format::Yaml => match serde_saphyr::to_string(value)? {
            text if plain(&text) == text => text,
            // This writer leaves direction marks unescaped, and JSON is YAML too.
            _ => return document(value, Format::Json),
        },
    };
    if !text.ends_with('\n') {
        text.push('\n');
    }
    Ok(text)
}

/// A resource as a document, never with secret data.
pub fn object(object: &Object) -> Value {
    manifest::to_json(&without_secrets(object))
}

/// Resources of any kinds as one document, never with secret data.
pub fn list<'a>(objects: impl Iterator<Item = &'a Object>) -> Value {
    json!({ "apiVersion": API_VERSION, "kind": "List", "items": objects.map(object).collect::<Vec<_>>() })
}

/// A resource in `format`, its fields in declared order as far as the format has one; never with secret data.
///
/// # Errors
/// See [`document`].
pub fn resource(object: &Object, format: Format) -> anyhow::Result<String> {
    match format {
        Format::Json => document(&self::object(object), format),
        Format::Yaml => Ok(manifest::to_yaml(&without_secrets(object))),
    }
}

/// One line of an endless list: the cells, separated by two spaces.
pub fn line(cells: &[String]) -> String {
    let cells: Vec<_> = cells.iter().map(|cell| plain(&cell.replace('\n', ",")).into_owned()).collect();
    format!("{}\n", cells.join("  ").trim_end())
}

#[cfg(test)]
mod tests {
    use octelium_api::core;

    use super::*;

    #[test]
    fn terminals_are_not_steered() {
        assert_eq!(plain("naïve ✓\n\tx"), "naïve ✓\n\tx");
        assert_eq!(plain("a\u{1b}[31mb\r\u{7}\u{9b}"), "a\\u{1b}[31mb\\u{d}\\u{7}\\u{9b}");
        assert_eq!(plain("a\u{202e}b"), "a\\u{202e}b");
    }

    #[test]
    fn a_secret_value_is_never_shown() {
        let secret = core::Secret {
            data: Some(core::secret::Data { r#type: Some(core::secret::data::Type::Value("hunter2".into())) }),
            ..Default::default()
        };
        assert!(!object(&secret.into()).to_string().contains("hunter2"));
    }

    #[test]
    fn documents_end_with_a_line_break() {
        let value = serde_json::json!({"items": [], "kind": "ServiceList"});
        assert_eq!(document(&value, Format::Json).unwrap(), "{\n  \"items\": [],\n  \"kind\": \"ServiceList\"\n}\n");
        assert_eq!(document(&value, Format::Yaml).unwrap(), "items: []\nkind: ServiceList\n");
    }

    #[test]
    fn colours_wrap_only_where_wanted() {
        assert_eq!(paint("x", Colour::Red, true), "\u{1b}[31mx\u{1b}[0m");
        assert_eq!(paint("x", Colour::Red, false), "x");
    }
}
