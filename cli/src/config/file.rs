//! Reads `config.yaml`, however an editor saved it.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use anyhow::Context;
use octelium_api::{suggest::did_you_mean, text};

use super::{Document, read_bounded};
use crate::UsageError;

const KEYS: [&str; 8] =
    ["currentDomain", "clusters", "name", "domain", "address", "caFile", "authTokenFile", "serviceURLs"];
/// Word processors put these in the place of `"` and `'`. YAML reads them as a part of the value.
const CURLY_QUOTES: [char; 8] = ['“', '”', '„', '‘', '’', '‚', '«', '»'];

/// Reads the file. A missing file is like an empty one.
///
/// # Errors
/// If the file can't be read or is invalid.
pub fn read(path: &Path) -> anyhow::Result<Document> {
    let text = read_text(path).with_context(|| path.display().to_string())?;
    let document = parse(&text).and_then(|document| check(&document, path.parent().unwrap_or(path)).map(|()| document));
    Ok(document.map_err(|error| UsageError(format!("{}: {error}", path.display())))?)
}

/// Whether the file has comments, which are lost when it is written again.
pub fn has_comments(path: &Path) -> bool {
    read_text(path).is_ok_and(|text| text.lines().any(|line| is_comment(line) || line.contains(" #")))
}

/// The text, with `\n` as its line break.
fn read_text(path: &Path) -> anyhow::Result<String> {
    let bytes = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        file => read_bounded(file?)?,
    };
    let text = text::decode_yaml(bytes).map_err(|error| UsageError(error.to_string()))?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

fn parse(text: &str) -> Result<Document, String> {
    // An empty document is no mapping, but a file without settings is valid.
    if text.lines().all(|line| line.trim().is_empty() || is_comment(line)) {
        return Ok(Document::default());
    }
    // Templates often quote numbers and booleans.
    let options = serde_saphyr::options! { coerce_quoted_scalars: true };
    serde_saphyr::from_str_with_options(text, options).map_err(|error| match cause(text) {
        Some(cause) => format!("{cause}\n{error}"),
        None => error.to_string(),
    })
}

/// The likely cause of a parser error, if the parser's own message wouldn't show it.
fn cause(text: &str) -> Option<String> {
    if let Some(found) = text::invisible_in_yaml(text).next() {
        return Some(format!("line {} contains {}; retype the line", found.line, found.character()));
    }
    (1..).zip(text.lines()).filter(|(_, line)| !is_comment(line) && !line.trim().is_empty()).find_map(
        |(number, line)| {
            let content = line.trim_start_matches([' ', '\t', '-']);
            if line[..line.len() - content.len()].contains('\t') {
                return Some(format!("line {number} is indented with a tab; use spaces"));
            }
            let key = content.split_once(':')?.0.trim_end().trim_matches(['"', '\'']);
            if key.starts_with(CURLY_QUOTES) {
                return Some(format!("line {number} has curly quotes; use straight quotes or none"));
            }
            let hint = if KEYS.contains(&key) { String::new() } else { did_you_mean(key, KEYS) };
            (!hint.is_empty()).then(|| format!("line {number}: unknown key `{key}`{hint}"))
        },
    )
}

/// Rejects values that look right and aren't. Paths are relative to `home`.
///
/// # Errors
/// If a value has curly quotes or invisible characters, or a URL has no scheme.
pub fn check(document: &Document, home: &Path) -> Result<(), String> {
    // A file that exists is meant, whatever its name.
    let missing = |path: &Option<PathBuf>| {
        path.as_ref().filter(|path| !home.join(path).exists()).map(|path| path.display().to_string())
    };
    let mut values = vec![("currentDomain", document.current_domain.clone())];
    for cluster in &document.clusters {
        for url in cluster.service_urls.values() {
            if !["http://", "https://"].iter().any(|scheme| url.starts_with(scheme)) {
                return Err(format!("serviceURLs: `{url}` is not a URL such as http://127.0.0.1:4000"));
            }
            values.push(("serviceURLs", Some(url.clone())));
        }
        values.extend([
            // Joiners are a regular part of emoji and of some scripts.
            ("name", cluster.name.as_ref().map(|name| name.replace(['\u{200c}', '\u{200d}'], ""))),
            ("domain", Some(cluster.domain.clone())),
            ("address", cluster.address.clone()),
            ("caFile", missing(&cluster.ca_file)),
            ("authTokenFile", missing(&cluster.auth_token_file)),
        ]);
    }
    for (key, value) in values {
        let Some(value) = value else { continue };
        if let Some(found) = text::invisible(&value).next() {
            return Err(format!("{key}: `{value}` contains {}; retype the value", found.character()));
        }
        if value.starts_with(CURLY_QUOTES) {
            return Err(format!("{key}: {value} has curly quotes; use straight quotes or none"));
        }
    }
    Ok(())
}
