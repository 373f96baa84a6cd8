//! `export`: writes resources as manifests. Applying them again changes nothing.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::Context;
use clap::ValueEnum;
use clap_complete::ArgValueCandidates;
use octelium_api::{Kind, Object, kubernetes};

use super::apply::check;
use crate::{
    UsageError,
    files::PrivateFile,
    kinds,
    output::{self, Format},
    pages, portable,
    progress::Progress,
    session::Cluster,
};

/// The exported kinds, in the order that other tools need to apply them.
const EXPORTED: [Kind; Kind::WRITTEN.len()] = Kind::WRITTEN;

/// What to write, and where.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Export only these kinds. Default: all kinds that manifests describe
    #[arg(value_parser = kinds::parse, value_name = "KIND", add = ArgValueCandidates::new(kinds::candidates))]
    kinds: Vec<Kind>,
    /// `yaml` (the default) or `json` prints that format to stdout. Anything else is a file, or a directory with one
    /// file for each kind
    #[arg(short, long, visible_alias = "output", value_name = "FORMAT|FILE|DIR", value_hint = clap::ValueHint::AnyPath)]
    out: Option<PathBuf>,
    /// Include system resources. `apply` accepts them only unchanged
    #[arg(long)]
    include_system: bool,
    /// Include resources that Kubernetes owns. `apply` accepts them only with --take-over
    #[arg(long)]
    include_kubernetes: bool,
    /// Overwrite existing files
    #[arg(long)]
    force: bool,
}

/// Writes the manifests.
///
/// # Errors
/// If a kind can't be exported or listed, or a file is there already.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    if let Some(kind) = arguments.kinds.iter().find(|kind| !EXPORTED.contains(kind)) {
        let reason = kind.made_by().unwrap_or("no manifest describes it");
        return Err(UsageError(format!("a {kind} can't be exported: {reason}")).into());
    }
    let chosen = |kind: &Kind| arguments.kinds.is_empty() || arguments.kinds.contains(kind);
    let progress = Progress::start("reading resources".to_owned());
    let (mut files, mut exported) = (Vec::new(), 0);
    let kinds: Vec<Kind> = EXPORTED.into_iter().filter(chosen).collect();
    // Resources refer to each other, so all are read as they were at one moment.
    let found = pages::every(cluster, &kinds, |kind| progress.say(format!("reading resources: {kind}"))).await?;
    for (kind, objects) in found {
        let Some(mut objects) = objects else {
            output::note(&format!("the server has no resources of kind {kind} yet"));
            continue;
        };
        // `apply` refuses what stands for Gateways and routes.
        objects.retain(|object| kubernetes::owner_kind(object).is_none());
        let all = objects.len();
        objects.retain(|object| arguments.include_kubernetes || kubernetes::owner(object).is_none());
        if objects.len() < all {
            let owned = super::apply::count(all - objects.len(), "resource");
            output::note(&format!("{kind}: skipped {owned} that Kubernetes owns; see --include-kubernetes"));
        }
        objects.retain(|object| is_wanted(object, arguments.include_system));
        if !objects.is_empty() {
            exported += objects.len();
            files.push((kind, objects));
        }
    }
    drop(progress);
    let all = || files.iter().flat_map(|(_, objects)| objects);
    let path = arguments.out.as_deref().unwrap_or(Path::new("yaml"));
    if let Some(format) = format(path.as_os_str()) {
        if arguments.out.is_some() && path.exists() {
            output::note(&format!(
                "-o {0} is a format; to write to the path of that name, pass -o ./{0}",
                path.display()
            ));
        }
        return Ok(output::result(&match format {
            Format::Yaml => yaml(all()),
            Format::Json => {
                output::document(&output::list(all().map(portable::object).collect::<Vec<_>>().iter()), format)?
            }
        })?);
    }
    let mut stale = Vec::new();
    let written = if is_directory(path) {
        std::fs::create_dir_all(path).with_context(|| path.display().to_string())?;
        let is_written = |kind: &Kind| files.iter().any(|(written, _)| written == kind);
        stale.extend(EXPORTED.into_iter().filter(|kind| chosen(kind) && !is_written(kind)));
        files.iter().map(|(kind, objects)| (path.join(file_name(*kind)), yaml(objects.iter()))).collect()
    } else {
        vec![(path.to_owned(), yaml(all()))]
    };
    write(&written, arguments.force)?;
    for file in stale.into_iter().map(|kind| path.join(file_name(kind))).filter(|file| file.exists()) {
        output::warning(&format!(
            "{} was not overwritten, because there is no resource of its kind; applying the directory would create the \
             resources in it again",
            file.display()
        ));
    }
    Ok(output::result(&format!("{} written to {}\n", super::apply::count(exported, "resource"), path.display()))?)
}

/// The format that the value of `-o` names, if it is exactly the name of one.
fn format(value: &OsStr) -> Option<Format> {
    Format::from_str(value.to_str()?, false).ok()
}

/// Whether `-o` names a directory: one that exists, a path with a trailing slash, or a new one such as `./yaml`.
fn is_directory(path: &Path) -> bool {
    let is_named_like_a_format = path.file_name().and_then(format).is_some() && !path.exists();
    path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/") || is_named_like_a_format
}

fn yaml<'a>(objects: impl Iterator<Item = &'a Object>) -> String {
    objects.map(document).collect::<Vec<_>>().join("---\n")
}

/// Whether `apply` would accept the resource. If not, a warning is printed.
fn is_wanted(object: &Object, include_system: bool) -> bool {
    let (kind, name) = (object.kind(), object.name());
    let is_system = object.metadata().is_some_and(|metadata| metadata.is_system) && kind != Kind::ClusterConfig;
    if is_system || octelium_api::name::is_acme_secret(kind, name) {
        return include_system;
    }
    match check::violations(&portable::object(object), SystemTime::now()).next() {
        // A Credential that expired, for example, can't be created again.
        Some(violation) => {
            output::warning(&format!("{kind} {name} is skipped, because `apply` would reject it: {violation}"));
            false
        }
        None => true,
    }
}

/// The manifest of one resource.
fn document(object: &Object) -> String {
    let comment = if object.kind().has_data() {
        "# Its data is not exported. If this manifest has no data, `apply` keeps the stored data.\n"
    } else {
        ""
    };
    format!("{comment}{}", portable::yaml(object))
}

fn file_name(kind: Kind) -> String {
    format!("{}.yaml", kind.name().to_ascii_lowercase())
}

/// Writes all files or none.
fn write(files: &[(PathBuf, String)], force: bool) -> anyhow::Result<()> {
    let begin = |(path, text): &(PathBuf, String)| {
        let mut file = PrivateFile::begin(Path::new(path), force)?;
        file.write(text.as_bytes())?;
        Ok(file)
    };
    let begun: Vec<PrivateFile> = files.iter().map(begin).collect::<anyhow::Result<_>>()?;
    begun.into_iter().try_for_each(PrivateFile::finish)
}

#[cfg(test)]
mod tests {
    use octelium_api::{core, manifest, meta::Metadata};

    use super::*;

    fn secret(is_system: bool) -> Object {
        let metadata = Metadata {
            name: "key".into(),
            uid: "u".into(),
            resource_version: "v".into(),
            is_system,
            ..Default::default()
        };
        core::Secret { metadata: Some(metadata), spec: Some(core::secret::Spec::default()), ..Default::default() }
            .into()
    }

    #[test]
    fn a_document_is_read_back_and_has_no_data() {
        let text = document(&secret(false));
        assert!(text.starts_with("# Its data is not exported."), "{text}");
        let read = manifest::parse("key.yaml", &text, &manifest::Limits::default()).unwrap();
        assert_eq!(read[0].object, portable::object(&secret(false)));
        assert_eq!(check::errors(&read, SystemTime::now()), Vec::<String>::new());
    }

    #[test]
    fn what_the_system_made_is_left_out() {
        assert!(is_wanted(&secret(false), false));
        assert!(!is_wanted(&secret(true), false) && is_wanted(&secret(true), true));
    }
}
