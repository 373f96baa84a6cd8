//! Takes into a document what it refers to in other local files.
//!
//! A schema becomes a component, because schemas may refer to each other in a circle. Anything else is copied to where its reference was.

use std::{
    collections::{HashMap, HashSet},
    env,
    path::{Path, PathBuf},
    rc::Rc,
};

use anyhow::{Context, Result, bail, ensure};
use octelium_files::count;
use octelium_openapi::{Part, Position, resolve};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::commands::import::names::words;

const FILES_MAX: usize = 10_000;
/// Of all files and all copies together.
const BYTES_MAX: usize = 128 << 20;
/// Levels of the result, in which a reference counts as one too.
const DEPTH_MAX: usize = 120;
const SCHEMA: Position = Position::One(Part::Schema);

/// Returns whether that changed the document, which was read from `file`.
pub fn run(document: &mut Value, file: &Path, notes: &mut Vec<String>) -> Result<bool> {
    let cwd = env::current_dir()?.canonicalize()?;
    // What comes from stdin or a pipe counts as a file in the working directory.
    let root =
        file.canonicalize().ok().filter(|path| file != Path::new("-") && path.is_file()).unwrap_or(cwd.join("-"));
    let folders = [root.parent().unwrap_or(&cwd).to_owned(), cwd];
    let section = if document.get("swagger").is_some() { "/definitions" } else { "/components/schemas" };
    let (files, names, taken, pending) = Default::default();
    let mut bundler = Bundler { root, folders, section, files, names, taken, pending, bytes: 0, is_changed: false };

    bundler.take_schemas(document)?;
    bundler.visit(document, Position::One(Part::Root), &bundler.root.clone(), 0)?;
    while let Some((name, mut schema, file)) = bundler.pending.pop() {
        bundler.visit(&mut schema, SCHEMA, &file, 0)?;
        let mut holder = &mut *document;
        for key in section.split('/').skip(1).chain([&*name]) {
            ensure!(holder.is_object() || holder.is_null(), "`{section}` must be an object");
            holder = &mut holder[key];
        }
        *holder = schema;
    }
    if !bundler.files.is_empty() {
        let [own, cwd] = &bundler.folders;
        let mut others: Vec<_> = bundler.files.keys().filter(|path| !path.starts_with(own)).collect();
        others.sort();
        notes.push(format!("bundled {} that the document refers to", count(bundler.files.len(), "file")));
        let shown = others.iter().map(|path| path.strip_prefix(cwd).unwrap_or(path).display());
        notes.extend(shown.map(|path| format!("{path} is among them, and is outside the document's folder")));
    }
    Ok(bundler.is_changed)
}

/// A file, and a fragment that begins with `#`.
type Target = (PathBuf, String);

struct Bundler {
    root: PathBuf,
    /// A stranger's document mustn't copy the files of other folders into the manifest.
    folders: [PathBuf; 2],
    /// The pointer to the document's schemas.
    section: &'static str,
    files: HashMap<PathBuf, Rc<Value>>,
    names: HashMap<Target, String>,
    taken: HashSet<String>,
    /// Schemas with their names, and the files that their references are relative to.
    pending: Vec<(String, Value, PathBuf)>,
    bytes: usize,
    is_changed: bool,
}

impl Bundler {
    /// Queues the document's own schemas first, so that `Pet: {$ref: pet.yaml}` gives that file its name.
    fn take_schemas(&mut self, document: &mut Value) -> Result<()> {
        let (mut holder, mut file) = (document, self.root.clone());
        for key in self.section.split('/').skip(1) {
            let Some(inner) = holder.get_mut(key) else { return Ok(()) };
            // What else is in a file of components is relative to that file.
            if let Some(from) = self.inline(inner, &file)? {
                file = from;
            }
            for (name, member) in inner.as_object_mut().into_iter().flatten().filter(|_| key == "components") {
                if let Some(position) = Position::One(Part::Components).child(name).filter(|_| name != "schemas") {
                    self.visit(member, position, &file, 0)?;
                }
            }
            holder = inner;
        }
        for (name, schema) in holder.as_object_mut().map(std::mem::take).unwrap_or_default() {
            self.taken.insert(name.clone());
            let only_reference =
                schema["$ref"].as_str().filter(|_| schema.as_object().is_some_and(|all| all.len() == 1));
            let target = only_reference.map(|reference| self.locate(reference, &file)).transpose()?;
            let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
            match target.filter(|target| is_plain && target.0 != self.root && !self.names.contains_key(target)) {
                Some(target) => self.queue(name, target)?,
                None => self.pending.push((name, schema, file.clone())),
            }
        }
        Ok(())
    }

    fn visit(&mut self, value: &mut Value, position: Position, file: &Path, depth: usize) -> Result<()> {
        ensure!(depth <= DEPTH_MAX, "the references in {} lead into a circle, or nest too deeply", file.display());
        if let Value::Array(items) = value {
            return items.iter_mut().try_for_each(|item| self.visit(item, position, file, depth + 1));
        }
        if position == SCHEMA {
            self.point(value.get_mut("$ref"), file)?;
            let mapping = value.pointer_mut("/discriminator/mapping").and_then(Value::as_object_mut);
            for target in mapping.into_iter().flat_map(|mapping| mapping.values_mut()) {
                // It may also be a schema's bare name.
                let is_reference = |text: &str| {
                    text.contains(['/', '#']) || [".yaml", ".yml", ".json"].iter().any(|end| text.ends_with(end))
                };
                self.point(Some(target).filter(|target| target.as_str().is_some_and(is_reference)), file)?;
            }
        }
        let is_reference = position != SCHEMA && value["$ref"].is_string();
        let reference = is_reference.then(|| value.as_object_mut()?.remove("$ref")).flatten();
        for (key, member) in value.as_object_mut().into_iter().flatten() {
            if let Some(position) = position.child(key) {
                self.visit(member, position, file, depth + 1)?;
            }
        }
        // The members beside a reference are relative to this file, and those behind it to the other.
        let Some(reference) = reference else { return Ok(()) };
        let mut copy = json!({"$ref": reference});
        if let Some(from) = self.inline(&mut copy, file)? {
            self.visit(&mut copy, position, &from, depth + 1)?;
        }
        if let (Value::Object(members), Value::Object(beside)) = (&mut copy, value.take()) {
            members.extend(beside);
        }
        *value = copy;
        Ok(())
    }

    /// Replaces a reference to another file by its target, and returns that file. One to the document itself becomes a fragment.
    fn inline(&mut self, value: &mut Value, file: &Path) -> Result<Option<PathBuf>> {
        let Some(reference) = value["$ref"].as_str() else { return Ok(None) };
        let target = self.locate(reference, file)?;
        if target.0 == self.root {
            value["$ref"] = json!(target.1);
            return Ok(None);
        }
        *value = self.copy(&target)?;
        Ok(Some(target.0))
    }

    /// Points a schema's reference into the document.
    fn point(&mut self, reference: Option<&mut Value>, file: &Path) -> Result<()> {
        let Some(Value::String(reference)) = reference else { return Ok(()) };
        let target = self.locate(reference, file)?;
        if target.0 == self.root {
            *reference = target.1;
            return Ok(());
        }
        if !self.names.contains_key(&target) {
            let stem = target.0.file_stem().unwrap_or_default().to_string_lossy();
            let stem = words(target.1.rsplit_once('/').map_or(&*stem, |(_, last)| last)).collect::<Vec<_>>().join("_");
            let mut free = [stem.clone()].into_iter().chain((2..).map(|number| format!("{stem}_{number}")));
            let name = free.find(|name| !name.is_empty() && self.taken.insert(name.clone())).unwrap_or_default();
            self.queue(name, target.clone())?;
        }
        *reference = format!("#{}/{}", self.section, self.names[&target]);
        Ok(())
    }

    fn queue(&mut self, name: String, target: Target) -> Result<()> {
        let schema = self.copy(&target)?;
        self.pending.push((name.clone(), schema, target.0.clone()));
        self.names.insert(target, name);
        Ok(())
    }

    fn locate(&mut self, reference: &str, file: &Path) -> Result<Target> {
        let (path, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let fragment = format!("#{}", if fragment == "/" { "" } else { fragment });
        if path.is_empty() {
            // Authors also write `#/components/…` in other files, and mean the document's.
            let is_own = file == self.root
                || resolve(&*self.load(file)?, &fragment).is_some()
                || !fragment.starts_with("#/components/");
            return Ok((if is_own { file } else { &self.root }.to_owned(), fragment));
        }
        if path.contains("://") || path.starts_with("//") {
            bail!(
                "`$ref: {reference}` is remote, and nothing is fetched; save that file beside the document, and refer to it by its path"
            );
        }
        let path = file.parent().unwrap_or(file).join(&*percent_decode_str(path).decode_utf8_lossy());
        let found = path.canonicalize().ok().filter(|path| path.is_file());
        let path = found.with_context(|| format!("`$ref: {reference}` in {} is no file", file.display()))?;
        ensure!(
            self.folders.iter().any(|folder| path.starts_with(folder)),
            "`$ref: {reference}` leaves the document's folder and the working directory; run the command in a folder that has both files"
        );
        // The working directory may be a home directory, with `.docker/config.json` and the like.
        let is_hidden = |below: &Path| below.iter().any(|part| part.as_encoded_bytes().starts_with(b"."));
        ensure!(
            self.folders.iter().any(|folder| path.strip_prefix(folder).is_ok_and(|below| !is_hidden(below))),
            "`$ref: {reference}` leads to a hidden file or folder, which may hold secrets; copy that file beside the document"
        );
        self.is_changed = true;
        Ok((path, fragment))
    }

    fn load(&mut self, file: &Path) -> Result<Rc<Value>> {
        if !self.files.contains_key(file) {
            ensure!(self.files.len() < FILES_MAX, "it refers to more than {FILES_MAX} files");
            let (text, value) = super::read(file)?;
            self.charge(text.len().max(value.to_string().len()))?;
            self.files.insert(file.to_owned(), Rc::new(value));
        }
        Ok(self.files[file].clone())
    }

    fn copy(&mut self, (file, fragment): &Target) -> Result<Value> {
        let whole = self.load(file)?;
        let found =
            resolve(&whole, fragment).filter(|found| found.is_object() || found.is_array() || found.is_boolean());
        let found = found.with_context(|| format!("{} has no object at `{fragment}`", file.display()))?;
        self.charge(found.to_string().len().max(256))?;
        Ok(found.clone())
    }

    fn charge(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        ensure!(self.bytes <= BYTES_MAX, "with what it refers to, it has more than {BYTES_MAX} bytes");
        Ok(())
    }
}
