//! Shows the system, and the installations that `PATH` leads to.

use std::{
    collections::BTreeSet,
    env,
    path::{Path, PathBuf},
};

use super::{
    children,
    layout::{Layout, Resolved},
};
use crate::Error;

const SYSTEM: [&str; 6] = ["/usr", "/bin", "/sbin", "/lib", "/lib64", "/sys/devices/system/cpu"];
/// Not the settings of git, npm, pip or Maven, which may hold credentials.
const IN_ETC: &str = "alternatives ca-certificates crypto-policies debian_version fonts inputrc ld.so.cache locale.alias \
    localtime maven/logging maven/m2.conf mime.types nsswitch.conf os-release pki/ca-trust pki/java pki/tls/cert.pem \
    pki/tls/certs pki/tls/openssl.cnf protocols services ssl/cert.pem ssl/certs ssl/openssl.cnf terminfo timezone";
/// The starts of names in `/etc` that end with a version.
const RUNTIMES: [&str; 4] = ["java", "perl", "php", "python"];
/// The rest of the directory above a `bin` may be anything, such as another project.
const BESIDE_BIN: [&str; 8] = ["lib", "lib64", "libexec", "include", "share", "pyvenv.cfg", "Cellar", "opt"];

/// Fails if the program exists only outside.
pub fn add(layout: &mut Layout, program: &Path) -> Result<(), Error> {
    let etc = Path::new("/etc");
    let mut system = Vec::from(SYSTEM.map(PathBuf::from));
    system.extend(IN_ETC.split_whitespace().map(|name| etc.join(name)));
    system.extend(children(etc).into_iter().filter(|path| is_of_runtime(path)));
    system.iter().for_each(|path| add_if_safe(layout, path));

    let directories: Vec<_> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    for directory in directories.iter().filter(|directory| directory.is_absolute() && directory.is_dir()) {
        installation(directory).iter().for_each(|path| add_if_safe(layout, path));
    }

    let candidates = match program.components().count() {
        1 => directories.iter().map(|directory| directory.join(program)).collect(),
        _ => vec![program.to_owned()],
    };
    let mut first_error = None;
    for candidate in candidates.iter().filter(|candidate| candidate.is_file()) {
        match add_program(layout, candidate) {
            Ok(()) => return Ok(()),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    first_error.map_or(Ok(()), Err)
}

fn is_of_runtime(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    RUNTIMES.iter().any(|runtime| name.starts_with(runtime))
}

/// Nobody has named this path, so it is left out if it is missing, untrusted or in the home.
fn add_if_safe(layout: &mut Layout, path: &Path) {
    if path.canonicalize().is_ok_and(|path| !path.starts_with(&layout.home) || layout.home == Path::new("/")) {
        layout.add_readable(path).ok();
    }
}

fn add_program(layout: &mut Layout, program: &Path) -> Result<(), Error> {
    if let Ok(file) = layout.admit(program) {
        parts_of(&file).iter().for_each(|path| add_if_safe(layout, path));
    }

    let Resolved { path, links } = Resolved::of(program)?;
    let outside = links.iter().chain([&path]).filter(|step| !layout.mounts.is_visible(step));
    let missing: BTreeSet<_> = outside.flat_map(|step| parts_of(step)).filter(|part| part.exists()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    // `~/.local/share` has the data of all programs.
    let flags = missing.iter().filter(|part| !part.ends_with(".local/share")).map(|part| format!(" --read {part:?}"));
    Err(Error::ProgramOutside(program.into(), flags.collect()))
}

/// What a program needs. That is only its file, unless it lies in an installation.
fn parts_of(file: &Path) -> Vec<PathBuf> {
    let directory = file.parent().unwrap_or(file);
    let parts = installation(directory);
    if parts == [directory] && !directory.starts_with("/opt") { vec![file.into()] } else { parts }
}

/// What the programs in a directory need.
fn installation(directory: &Path) -> Vec<PathBuf> {
    if directory.starts_with("/opt") {
        return vec![directory.components().take(3).collect()];
    }
    if let Some(modules) = directory.ancestors().filter(|above| above.ends_with("node_modules")).last() {
        // A global installation has its `node` beside it.
        let prefix = modules.ancestors().nth(2).filter(|_| modules.ends_with("lib/node_modules"));
        return prefix.map(|prefix| prefix.join("bin")).into_iter().chain([modules.into()]).collect();
    }

    let mut parts = vec![directory.to_owned()];
    if directory.ends_with("bin") && directory != Path::new("/bin") {
        parts.extend(BESIDE_BIN.map(|name| directory.with_file_name(name)));
    }
    parts
}
