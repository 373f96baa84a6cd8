//! `import openapi`: a Config with the document, and a Service that checks requests against it.

mod bundle;
mod repair;
mod swagger;
mod trim;

use std::path::Path;

use anyhow::{Context, Result, anyhow};
use octelium_api::{
    Object, manifest,
    name::Derived,
    text,
    validate::{
        is_key_header,
        url::{self, Url},
    },
};
use octelium_openapi::Document;
use serde_json::{Value, json};

use super::{Imported, secrets::Secrets, yaml};
use crate::{UsageError, input, output};

const FILE_BYTES_MAX: u64 = 64 << 20;
/// What a Config holds.
const CONFIG_BYTES_MAX: usize = 3 << 20;
/// Operations that are named as no tools.
const LEFT_OUT_SHOWN: usize = 20;
/// As many as a Service may name.
const MULTI_SEGMENT_MAX: usize = 32;

/// The settings of `http.openapi` that an import takes over from the Service that it replaces.
const KEPT: [&str; 6] = ["isLenient", "exceptions", "isShadow", "allowUnknown", "multiSegmentParameters", "isPublic"];

/// How requests are checked, and who may read the document.
#[derive(Debug, clap::Args)]
pub struct Checks {
    /// Refuse null and empty values that the document doesn't allow. Default: a new Service takes them as absent
    #[arg(long)]
    strict: bool,
    /// Only record the requests that don't fit, for `propose exceptions`
    #[arg(long)]
    shadow: bool,
    /// Let anybody read the whole document in the portal, without a log-in
    #[arg(long)]
    public_docs: bool,
}

impl Checks {
    /// Gives the Service these settings, over those of the `current` one.
    pub(super) fn set(&self, imported: &mut Imported, current: Option<&Object>) {
        let Some(spec) = &mut imported.spec else { return };
        let current = current.map(manifest::to_json).unwrap_or_default();
        let (old, new) = (&current["spec"]["config"]["http"]["openapi"], &mut spec["config"]["http"]["openapi"]);
        let is_kept = |key: &&str| !(old[*key].is_null() || self.strict && *key == "isLenient");
        let kept: Vec<_> = KEPT.into_iter().filter(is_kept).collect();
        kept.iter().for_each(|key| new[*key] = old[*key].clone());
        if !kept.is_empty() {
            imported.notes.push(format!("kept from the cluster's Service: {}", kept.join(", ")));
        }
        if old.is_null() && !self.strict {
            new["isLenient"] = json!(true);
        }
        if self.shadow {
            new["isShadow"] = json!(true);
        }
        if self.public_docs {
            new["isPublic"] = json!(true);
        }
    }
}

/// Prints the Config's manifest alone.
pub fn print_config(file: &Path, service: &str) -> Result<()> {
    let (mut warnings, mut notes) = (Vec::new(), Vec::new());
    let text = stored(file, &mut warnings, &mut notes)?;
    let document = Document::read(&text).with_context(|| shown(file))?;
    warnings.iter().chain(document.warnings()).for_each(|warning| output::warning(warning));
    notes.iter().for_each(|note| output::note(note));
    Ok(output::result(&config_manifest(&Derived::of(service).with("openapi"), &text))?)
}

fn config_manifest(name: &str, text: &str) -> String {
    let head = yaml::document(&json!({"kind": "Config", "metadata": {"name": name}, "spec": {}}));
    format!("{head}data:\n  value: {}", scalar(text))
}

/// Where the API runs.
#[derive(Clone, Copy)]
pub enum Upstream<'a> {
    Given(&'a Url),
    OfDocument,
    /// Where the cluster's Service says.
    Kept,
}

/// Returns the Config's manifest, and the Service.
pub fn import(file: &Path, service: &str, upstream: Upstream<'_>) -> Result<(String, Imported)> {
    let (mut warnings, mut notes) = (Vec::new(), Vec::new());
    let text = stored(file, &mut warnings, &mut notes)?;
    let document = Document::read(&text).with_context(|| shown(file))?;
    warnings.extend_from_slice(document.warnings());
    if document.operations().is_empty() {
        warnings.push("the document has no operations, so the Service refuses every request".to_owned());
    }
    let left_out = &document.tools().left_out;
    notes.extend(left_out.iter().take(LEFT_OUT_SHOWN).map(|(id, why)| format!("`{id}` can't be a tool: {why}")));
    if left_out.len() > LEFT_OUT_SHOWN {
        notes.push(format!("neither can {} more operations", left_out.len() - LEFT_OUT_SHOWN));
    }

    let config = Derived::of(service).with("openapi");
    let mut spec = json!({"mode": "HTTP", "config": {"http": {"openapi": {"fromConfig": config}}}});
    match upstream {
        Upstream::Given(url) => send_to(url, &document, &mut spec, &mut notes),
        Upstream::OfDocument => send_to(&server(&document)?, &document, &mut spec, &mut notes),
        Upstream::Kept => {}
    }
    if let Some(header) = key_header(&document) {
        spec["authentication"]["keyHeader"] = json!(header);
    }
    warnings.extend(document.key_headers().filter(|name| !is_key_header(name) && !is_own_header(name)).map(|name| {
        format!(
            "the document has a key in the header `{}`, which can't carry one; callers can send theirs as \
             `Authorization: Bearer KEY`, or in a header that you name in `authentication.keyHeader`",
            name.escape_default()
        )
    }));
    let parameters = key_parameters(&document);
    if !parameters.is_empty() {
        spec["authentication"]["keyParameters"] = json!(parameters);
    }
    let spanning: Vec<_> = document.likely_multi_segment().into_iter().take(MULTI_SEGMENT_MAX).collect();
    if !spanning.is_empty() {
        notes.push("check `multiSegmentParameters`: by their names, these parameters may have slashes".to_owned());
        spec["config"]["http"]["openapi"]["multiSegmentParameters"] = json!(spanning);
    }
    if document.has_security() {
        notes.push(
            "the gateway authenticates callers itself; if the upstream needs a credential too, add it as `http.auth`"
                .to_owned(),
        );
    }
    let imported = Imported { spec: Some(spec), secrets: Secrets::new(service), warnings, notes };
    Ok((config_manifest(&config, &text) + "---\n", imported))
}

fn send_to(upstream: &Url, document: &Document, spec: &mut Value, notes: &mut Vec<String>) {
    let (url, path) = (upstream.as_str(), upstream.path());
    spec["config"]["upstream"]["url"] = json!(url.strip_suffix(path).unwrap_or(url));
    if let Some(rewrite) = rewrite(document.base_path(), path.trim_end_matches('/')) {
        notes.push(format!(
            "a request for {}/… reaches the upstream as {}/…",
            document.base_path(),
            path.trim_end_matches('/')
        ));
        spec["config"]["http"]["path"] = rewrite;
    }
}

/// Documents also list headers that only go with a key, such as Gitea's `Sudo` and `X-GITEA-OTP`. Those must reach the upstream.
fn key_header(document: &Document) -> Option<&str> {
    let has = |name: &str, words: &[&str]| words.iter().any(|word| name.to_ascii_lowercase().contains(word));
    let is_alone = document.key_headers().count() == 1;
    let candidates = document.key_headers().filter(|name| {
        let is_companion = has(name, &["sudo", "impersonat", "-otp", "totp", "csrf", "xsrf"]);
        is_key_header(name) && !is_companion && (is_alone || has(name, &["key", "token", "secret", "auth"]))
    });
    candidates.min_by_key(|name| !has(name, &["key", "token"]))
}

/// Whether the gateway reads credentials from this header anyway.
fn is_own_header(name: &str) -> bool {
    ["authorization", "cookie"].contains(&&*name.to_ascii_lowercase())
}

/// As many as `keyParameters` takes. Gitea also lists `sudo`, which names a user.
fn key_parameters(document: &Document) -> Vec<&str> {
    let is_plain = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let is_key = |name: &&str| (1..=64).contains(&name.len()) && is_plain(name) && *name != "sudo";
    document.key_parameters().filter(is_key).take(4).collect()
}

fn shown(file: &Path) -> String {
    if file == Path::new("-") { "stdin".to_owned() } else { file.display().to_string() }
}

/// The text of a file or stdin, and what it says.
fn read(file: &Path) -> Result<(String, Value)> {
    let text = text::decode_yaml(input::read(file, FILE_BYTES_MAX)?).with_context(|| shown(file))?;
    let parsed = octelium_openapi::parse(&text).map_err(|error| match text::invisible_in_yaml(&text).next() {
        Some(found) if matches!(error, octelium_openapi::Error::Syntax(_)) => {
            anyhow!("{error}; there is an invisible character at {found}")
        }
        _ => anyhow::Error::from(error),
    });
    let mut value = parsed.with_context(|| shown(file))?;
    octelium_openapi::resolve_anchors(&mut value);
    Ok((text, value))
}

/// The text for the Config: the file's own if that needs no change, and else JSON.
fn stored(file: &Path, warnings: &mut Vec<String>, notes: &mut Vec<String>) -> Result<String> {
    let (text, mut document) = read(file)?;
    let is_swagger = document.get("swagger").is_some();
    if !is_swagger && document.get("openapi").is_none() {
        return Err(anyhow!(octelium_openapi::Error::Version).context(shown(file)));
    }
    let is_bundled = bundle::run(&mut document, file, notes).with_context(|| shown(file))?;
    if is_swagger {
        document = swagger::convert(document, warnings).with_context(|| shown(file))?;
        notes.push("converted from Swagger 2 to OpenAPI 3.0".to_owned());
    }
    // A mistake in what a node doesn't read is no reason to rewrite the file.
    let repairs = repair::run(&mut document);
    let is_repaired =
        !repairs.is_empty() && (is_bundled || text.len() >= CONFIG_BYTES_MAX || Document::read(&text).is_err());
    warnings.extend(repairs.into_iter().filter(|_| is_repaired));
    let text = match is_swagger || is_bundled || is_repaired {
        true => escaped(serde_json::to_string_pretty(&document)?),
        false => text.replace("\r\n", "\n"),
    };
    let text =
        if text.len() < CONFIG_BYTES_MAX { text } else { trim::run(document, notes).with_context(|| shown(file))? };
    Ok(format!("{}\n", text.trim_end_matches('\n')))
}

/// JSON without control characters. That is slow and only adds bytes, so a text that no Config holds stays as it is.
fn escaped(json: String) -> String {
    if json.len() < CONFIG_BYTES_MAX { output::plain_json(&json).into_owned() } else { json }
}

fn server(document: &Document) -> Result<Url, UsageError> {
    let ask = |why: &str| UsageError(format!("{why}; say where the API runs with --upstream URL"));
    let server = document.server().ok_or_else(|| ask("the document's first `servers` entry has no absolute URL"))?;
    url::provider(server)
        .map_err(|why| ask(&format!("the URL of the document's first `servers` entry can't be used ({why})")))
}

/// As in a `servers` entry, the upstream's path stands before the document's paths. Callers use the base path there.
fn rewrite(base_path: &str, upstream: &str) -> Option<Value> {
    match upstream.strip_suffix(base_path) {
        _ if upstream.is_empty() || upstream == base_path => None,
        Some(prefix) => Some(json!({"addPrefix": prefix})),
        None => Some(json!({"removePrefix": base_path, "addPrefix": upstream})),
    }
}

/// A text that ends with one line break, as the value of a key that is indented by 2. A block keeps it readable, but has no escapes.
fn scalar(text: &str) -> String {
    let needs_escape = |c: char| matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    if output::plain(text) != text || text.contains(needs_escape) {
        let quoted = output::plain_json(&Value::from(text).to_string()).into_owned();
        let escape = |c: char| if needs_escape(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
        return quoted.chars().map(escape).chain(["\n".to_owned()]).collect();
    }
    let lines = text.split_inclusive('\n').flat_map(|line| [if line == "\n" { "" } else { "    " }, line]);
    [if text.starts_with(char::is_whitespace) { "|2\n" } else { "|\n" }].into_iter().chain(lines).collect()
}
