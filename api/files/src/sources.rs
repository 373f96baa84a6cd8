//! Finds the manifest files in a directory and reads their text.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use anyhow::{Context, bail};

/// The limit on nested directories.
const DEPTH_MAX: usize = 64;
/// The limits on the number of files and on their total size.
const FILES_MAX: usize = 10_000;
const TOTAL_BYTES_MAX: usize = 256 << 20;

/// The text of one manifest file.
#[derive(Debug, PartialEq, Eq)]
pub struct Source {
    /// Its name in error messages.
    pub name: String,
    /// Its content.
    pub text: String,
}

/// What happens to the files and folders in a directory whose names start with a dot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DotFiles {
    /// They are skipped, because they usually belong to other tools: `.github`, `.gitlab-ci.yml`.
    Skip,
    /// They are read like the others.
    Read,
}

/// The name of an argument in messages.
pub fn name(path: &Path) -> String {
    if path == Path::new("-") { "stdin".to_owned() } else { path.display().to_string() }
}

/// Reads a file, a directory, or stdin for `-`. Returns the texts and the skipped dot files.
///
/// # Errors
/// If a file can't be read, is larger than `bytes_max` or isn't text.
pub fn read(path: &Path, dot_files: DotFiles, bytes_max: usize) -> anyhow::Result<(Vec<Source>, Vec<PathBuf>)> {
    let shown = || name(path);
    if path == Path::new("-") {
        let text = text(io::stdin().lock(), bytes_max).with_context(shown)?;
        return Ok((vec![Source { name: shown(), text }], Vec::new()));
    }
    if !fs::metadata(path).with_context(shown)?.is_dir() {
        return Ok((vec![file(path, bytes_max)?], Vec::new()));
    }
    let root = path.canonicalize().with_context(shown)?;
    let mut search = Search { root, dot_files, paths: Vec::new(), skipped: Vec::new() };
    find(path, DEPTH_MAX, &mut search)?;
    let Search { paths, skipped, .. } = search;
    let mut total = 0;
    let mut sources = Vec::with_capacity(paths.len());
    for path in paths {
        let source = file(&path, bytes_max)?;
        total += source.text.len();
        if total > TOTAL_BYTES_MAX {
            bail!("{}: the manifests are larger than {TOTAL_BYTES_MAX} bytes together", shown());
        }
        sources.push(source);
    }
    Ok((sources, skipped))
}

/// The state of a walk through the directory `root`.
struct Search {
    root: PathBuf,
    dot_files: DotFiles,
    paths: Vec<PathBuf>,
    skipped: Vec<PathBuf>,
}

/// Collects the manifests below `directory` in the order of their names.
fn find(directory: &Path, depth: usize, search: &mut Search) -> anyhow::Result<()> {
    let shown = || directory.display().to_string();
    if depth == 0 {
        bail!("{}: directories are nested deeper than {DEPTH_MAX}", shown());
    }
    let mut entries = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>).with_context(shown)?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        let r#type = entry.file_type().with_context(|| path.display().to_string())?;
        // Kubernetes mounts the files of a ConfigMap as links into such a directory. They would be read twice.
        if entry.file_name().as_encoded_bytes().starts_with(b"..") {
            continue;
        }
        if search.dot_files == DotFiles::Skip && entry.file_name().as_encoded_bytes().starts_with(b".") {
            if path.is_dir() || is_manifest(&path) {
                search.skipped.push(path);
            }
        } else if r#type.is_dir() || r#type.is_symlink() && leads_below(&path, &search.root)? {
            find(&path, depth - 1, search)?;
        } else if is_manifest(&path) && (r#type.is_file() || leads_to_file(&path, &search.root)?) {
            if search.paths.len() == FILES_MAX {
                bail!("{}: more than {FILES_MAX} manifests", search.root.display());
            }
            search.paths.push(path);
        }
    }
    Ok(())
}

/// Whether a link ends at a directory. As for files, it must be one of the directory's own; one that contains the link would be read again
/// and again.
fn leads_below(path: &Path, root: &Path) -> anyhow::Result<bool> {
    if !fs::metadata(path).is_ok_and(|target| target.is_dir()) {
        return Ok(false);
    }
    let shown = || path.display().to_string();
    let target = path.canonicalize().with_context(shown)?;
    let place = path.parent().unwrap_or(root).canonicalize().with_context(shown)?;
    if !target.starts_with(root) || place.starts_with(&target) {
        bail!("{} is a link to the directory {}: put the directory itself in its place", shown(), target.display());
    }
    Ok(true)
}

fn is_manifest(path: &Path) -> bool {
    let extension = path.extension().map(|extension| extension.to_ascii_lowercase());
    extension.is_some_and(|extension| ["yaml", "yml", "json"].iter().any(|known| extension == *known))
}

/// Whether a link ends at a regular file. It must be one of the directory's own: what a stranger's directory points to
/// elsewhere on this machine would be read, and shown in errors.
fn leads_to_file(path: &Path, root: &Path) -> anyhow::Result<bool> {
    let shown = || path.display().to_string();
    let target = path.canonicalize().with_context(shown)?;
    if !fs::metadata(&target).with_context(shown)?.is_file() {
        return Ok(false);
    }
    if !target.starts_with(root) {
        bail!("{} is a link to {}, outside of the directory", shown(), target.display());
    }
    Ok(true)
}

fn file(path: &Path, bytes_max: usize) -> anyhow::Result<Source> {
    let shown = || path.display().to_string();
    let file = File::open(path).with_context(shown)?;
    let length = file.metadata().with_context(shown)?.len();
    if length > bytes_max as u64 {
        bail!("{} has {length} bytes; a manifest has at most {bytes_max}", shown());
    }
    Ok(Source { name: shown(), text: text(file, bytes_max).with_context(shown)? })
}

/// The whole text; the length of a pipe isn't known in advance.
fn text(from: impl Read, bytes_max: usize) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    from.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        bail!("the manifest is larger than {bytes_max} bytes");
    }
    Ok(octelium_api::text::decode_yaml(bytes)?)
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn read(path: &Path, bytes_max: usize) -> anyhow::Result<Vec<Source>> {
        Ok(super::read(path, DotFiles::Skip, bytes_max)?.0)
    }

    fn names(directory: &Path) -> anyhow::Result<Vec<String>> {
        let sources = read(directory, 1_000)?;
        let prefix = format!("{}/", directory.display());
        Ok(sources.into_iter().map(|source| source.name.replace(&prefix, "")).collect())
    }

    #[test]
    fn a_directory_is_read_in_the_order_of_names() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        fs::create_dir_all(at("b/deep")).unwrap();
        for name in ["c.yaml", "a.YML", "b/2.json", "b/deep/1.yaml", "note.txt", "yaml", "b/10.yaml"] {
            fs::write(at(name), "x").unwrap();
        }
        assert_eq!(names(directory.path()).unwrap(), ["a.YML", "b/10.yaml", "b/2.json", "b/deep/1.yaml", "c.yaml"]);
    }

    #[test]
    fn a_mounted_config_map_is_read_once() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        fs::create_dir(at("..2024_01_01")).unwrap();
        fs::write(at("..2024_01_01/api.yaml"), "x").unwrap();
        symlink("..2024_01_01", at("..data")).unwrap();
        symlink("..data/api.yaml", at("api.yaml")).unwrap();
        fs::create_dir(at("..2024_01_01/more")).unwrap();
        fs::write(at("..2024_01_01/more/web.yaml"), "x").unwrap();
        symlink("..data/more", at("more")).unwrap();
        assert_eq!(names(directory.path()).unwrap(), ["api.yaml", "more/web.yaml"]);
    }

    #[test]
    fn links_in_circles_and_those_out_are_refused() {
        let outside = tempfile::tempdir().unwrap();
        fs::write(outside.path().join("key.yaml"), "secret").unwrap();
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        fs::write(at("a.yaml"), "x").unwrap();
        for target in [Path::new("."), outside.path()] {
            symlink(target, at("again")).unwrap();
            assert!(names(directory.path()).unwrap_err().to_string().contains("a link to the directory"));
            fs::remove_file(at("again")).unwrap();
        }
        symlink(outside.path().join("key.yaml"), at("key.yaml")).unwrap();
        assert!(names(directory.path()).unwrap_err().to_string().contains("outside"));
        fs::remove_file(at("key.yaml")).unwrap();
        symlink("nowhere.yaml", at("broken.yaml")).unwrap();
        assert!(names(directory.path()).is_err());
    }

    #[test]
    fn what_is_too_large_or_no_text_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(read(directory.path(), 10).unwrap(), []);
        let path = directory.path().join("a.yaml");
        fs::write(&path, "0123456789").unwrap();
        assert_eq!(read(&path, 10).unwrap()[0].text, "0123456789");
        let error = read(&path, 9).unwrap_err().to_string();
        assert!(error.contains("has 10 bytes"), "{error}");
        assert!(text(io::Cursor::new("0123456789"), 9).is_err(), "a pipe is limited too");
        fs::write(&path, b"a: 1\nb: \xff\n").unwrap();
        assert!(format!("{:#}", read(&path, 10).unwrap_err()).contains("line 2 is not UTF-8"));
        assert!(read(&directory.path().join("none.yaml"), 10).is_err());
    }
}
