//! Decides what is visible. All that a sandbox could write, in this run or an earlier one, is untrusted input.

use std::{
    collections::BTreeSet,
    env,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{Component, Path, PathBuf},
};

use rustix::{io::Errno, process::getuid};

use super::{
    at, children, git,
    mounts::{Mount, Mounts},
    programs,
    search::{Found, holds_secrets},
    state::{SECRET, State, WRITABLE},
};
use crate::{Error, HOME, Options};

/// As in the kernel.
const LINKS_MAX: usize = 40;

pub struct Layout {
    pub project: PathBuf,
    pub mounts: Mounts,
    pub warnings: BTreeSet<String>,
    /// The project, and the other paths that the person has made writable.
    pub writable: Vec<PathBuf>,
    /// The directories of git whose settings get a private copy.
    pub repositories: BTreeSet<PathBuf>,
    pub state: State,
    /// The person's own.
    pub home: PathBuf,
    /// No mount may contain one of these.
    reserved: Vec<PathBuf>,
    ever_writable: Vec<PathBuf>,
}

/// Where a path ends, and the links on the way.
#[derive(Default)]
pub struct Resolved {
    pub path: PathBuf,
    pub links: Vec<PathBuf>,
}

impl Layout {
    pub fn new(options: &Options, bubblewrap: &Path) -> Result<Self, Error> {
        let home = env::home_dir().and_then(|home| home.canonicalize().ok()).ok_or(Error::NoHome)?;
        let state = State::open(&home)?;
        // The temporary directory has the sockets of other runs.
        let reserved = [home.clone(), env::temp_dir(), "/proc".into(), "/dev".into(), "/run".into()];
        let mut layout = Self {
            project: env::current_dir()?,
            mounts: Mounts::default(),
            warnings: BTreeSet::new(),
            writable: Vec::new(),
            repositories: BTreeSet::new(),
            home,
            reserved: reserved.iter().flat_map(|path| path.canonicalize()).collect(),
            ever_writable: state.ever_writable()?,
            state,
        };
        layout.ever_writable.push(layout.project.clone());

        let writable = layout.add_writable(options.write, bubblewrap)?;
        let mut named = writable.clone();
        for path in options.read {
            let path = layout.add_readable(path)?;
            layout.mounts.protect(&path);
            named.push(path);
        }
        programs::add(&mut layout, options.program)?;

        let mut found = Found::default();
        named.iter().for_each(|path| found.search(path));
        // An installation in `/opt` is shown as a whole.
        let installations = children(Path::new("/opt")).into_iter().filter(|path| layout.mounts.is_visible(path));
        found.secrets.extend(installations.flat_map(|path| children(&path)).filter(|path| holds_secrets(path)));
        git::protect(&mut layout, &found.working_trees, &writable)?;
        // Even on a read-only mount, they accept connections.
        for socket in found.sockets.iter().filter(|socket| !named.contains(socket)) {
            layout.mounts.hide(socket);
            layout.warnings.insert(format!("the socket {socket:?} is hidden, unless you name it with --write"));
        }
        // The next run starts this program outside.
        layout.mounts.protect(&env::current_exe()?);
        for secret in secrets(options.secrets, &named, found.secrets, &layout.state)? {
            layout.hide(&secret, &named)?;
        }

        layout.state.extend(WRITABLE, &writable)?;
        layout.mounts.insert(HOME, Mount::Write(layout.state.home_of(&layout.project)?));
        layout.writable = writable;
        Ok(layout)
    }

    /// Adds the project, these paths, and the repositories of those that are worktrees. Returns them all.
    fn add_writable(&mut self, paths: &[PathBuf], bubblewrap: &Path) -> Result<Vec<PathBuf>, Error> {
        // The person's `cd` may have followed a link.
        let typed = env::var_os("PWD").map(PathBuf::from);
        let typed = typed.filter(|typed| typed.canonicalize().is_ok_and(|path| path == self.project));
        let project = typed.unwrap_or_else(|| self.project.clone());

        let mut writable = Vec::new();
        for path in [&project].into_iter().chain(paths) {
            let path = self.admit(path)?;
            if let Some(repository) = git::repository_outside(&path, paths)? {
                writable.push(self.admit(&repository)?);
            }
            writable.push(path);
        }
        for path in &writable {
            if bubblewrap.starts_with(path) {
                return Err(Error::TooWide(path.clone(), bubblewrap.into()));
            }
            self.mounts.insert(path, Mount::Write(path.clone()));
        }
        Ok(writable)
    }

    pub fn add_readable(&mut self, path: &Path) -> Result<PathBuf, Error> {
        let path = self.admit(path)?;
        if !self.mounts.is_visible(&path) {
            self.mounts.insert(&path, Mount::Read(path.clone()));
        }
        Ok(path)
    }

    /// Checks that a path may be mounted, adds the links on its way, and returns where it ends.
    pub fn admit(&mut self, path: &Path) -> Result<PathBuf, Error> {
        let Resolved { path, links } = Resolved::of(path).map_err(at(path))?;
        if let Some(link) = links.iter().find(|link| self.ever_writable.iter().any(|top| link.starts_with(top))) {
            return Err(Error::UntrustedLink(link.clone(), path));
        }
        if let Some(reserved) = self.reserved.iter().find(|reserved| reserved.starts_with(&path)) {
            return Err(Error::TooWide(path, reserved.clone()));
        }
        if links.iter().chain([&path]).any(|step| step.starts_with("/proc")) {
            return Err(Error::Hidden(path, "/proc".into()));
        }
        for link in links {
            self.mounts.insert(&link, Mount::Link(link.read_link().map_err(at(&link))?));
        }
        Ok(path)
    }

    fn hide(&mut self, secret: &Path, named: &[PathBuf]) -> Result<(), Error> {
        let Resolved { path, links } = match Resolved::of(secret) {
            Ok(resolved) => resolved,
            Err(error) if self.can_unlock(secret, &error) => return Err(Error::Path(secret.into(), error)),
            Err(_) => return Ok(()),
        };
        if let Some(inside) = named.iter().find(|named| named.starts_with(&path)) {
            return Err(Error::Hidden(inside.clone(), path));
        }
        // The command could redirect it, and the next run would hide something else.
        if let Some(link) = links.into_iter().find(|link| self.mounts.is_writable(link)) {
            return Err(Error::UntrustedLink(link, path));
        }
        self.mounts.hide(&path);
        Ok(())
    }

    /// Whether `chmod` inside would reveal a path that can't be examined now.
    fn can_unlock(&self, path: &Path, error: &io::Error) -> bool {
        let locked = self.project.join(path).ancestors().find_map(|above| above.canonicalize().ok());
        error.kind() == ErrorKind::PermissionDenied
            && locked.is_some_and(|locked| self.mounts.is_writable(&locked) && is_own(&locked))
    }
}

fn is_own(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.uid() == getuid().as_raw())
}

/// All that must be hidden, with directories before what is in them.
fn secrets(
    known: &[PathBuf],
    named: &[PathBuf],
    mut found: Vec<PathBuf>,
    state: &State,
) -> Result<BTreeSet<PathBuf>, Error> {
    for path in known.iter().chain(named).flat_map(|path| path.canonicalize()) {
        found.extend(path.ancestors().filter(|above| holds_secrets(above)).map(PathBuf::from));
    }

    // They are remembered, since a run could add directories until the search ends too early.
    let mut found = state.extend(SECRET, &found)?;
    found.retain(|directory| holds_secrets(directory) || directory.join("raft").try_exists().is_err());
    Ok(found.into_iter().chain(known.iter().cloned()).chain([state.directory.clone()]).collect())
}

impl Resolved {
    pub fn of(path: &Path) -> io::Result<Self> {
        let mut resolved = Self::default();
        resolved.follow(&std::path::absolute(path)?)?;
        Ok(resolved)
    }

    fn follow(&mut self, path: &Path) -> io::Result<()> {
        for component in path.components().filter(|component| *component != Component::CurDir) {
            if component == Component::ParentDir {
                self.path.pop();
                continue;
            }
            let next = self.path.join(component);
            if !next.symlink_metadata()?.is_symlink() {
                self.path = next;
            } else if self.links.len() < LINKS_MAX {
                let target = next.read_link()?;
                self.links.push(next);
                self.follow(&target)?;
            } else {
                return Err(Errno::LOOP.into());
            }
        }
        Ok(())
    }
}
