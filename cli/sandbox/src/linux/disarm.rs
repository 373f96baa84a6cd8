//! The end of a run. It moves aside what the command has left for git to run, carries over harmless settings, and names
//! what other tools would run. Nothing is deleted.

use std::{
    ffi::OsStr,
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use super::{
    files::{self, Changed, Content, OWNER_ONLY},
    git::{
        config::Config,
        index::{self, Verdict},
        private::{self, ConfigCopy},
        settings::{self, Merged},
        targets::Targets,
    },
    inventory::{Entry, Inventory, Kind, Scope},
    record::Record,
};
use crate::Output;

/// The command chooses how much there is to tell. This bounds each list of the report.
const ITEMS_MAX: usize = 40;

#[derive(Default)]
pub struct Report {
    carried: Vec<String>,
    disarmed: Vec<String>,
    unasked: Vec<PathBuf>,
    failures: Vec<String>,
    /// The repositories whose copies a second attempt must leave alone.
    pub settled: Vec<PathBuf>,
}

struct Ending<'a> {
    record: &'a Record,
    targets: Targets<'a>,
    report: Report,
}

/// `is_shared` tells whether another run still has a copy of a repository's settings.
pub fn run(record: &Record, scope: Scope, ever_writable: &[PathBuf], is_shared: impl Fn(&Path) -> bool) -> Report {
    let mut inventory = Inventory::of(scope);
    inventory.add(&record.references);
    for copy in record.copies.iter().filter(|copy| copy.is_settled || copy.is_diverted()) {
        // Whatever has replaced the link is merged below.
        inventory.entries.remove(copy.repository().join("config").as_os_str());
        if copy.is_settled {
            inventory.entries.remove(private::outside(copy.repository()).as_os_str());
        }
    }

    let targets = Targets { inventory: &inventory, copies: &record.copies, ever_writable };
    let mut ending = Ending { record, targets, report: Report::default() };
    if let Some((path, error)) = &inventory.gap {
        let failure =
            format!("the search was cut short at {path:?} ({error}), so git may still run what it has missed");
        ending.report.failures.push(failure);
    }
    for (path, entry) in &inventory.entries {
        let path = Path::new(path);
        if let Err(error) = ending.check(path, entry).and_then(|()| ending.separate(path, &entry.content)) {
            ending.tell_failure(path, &error);
        }
    }
    for copy in record.copies.iter().filter(|copy| !copy.is_settled) {
        let carried = ending.carry_over(copy, is_shared(copy.repository()));
        let is_released = carried.is_ok() || !copy.is_diverted();
        if is_released && files::metadata(copy.repository()).is_ok() {
            ending.report.settled.push(copy.repository().into());
        }
        if let Err(error) = carried {
            let config = copy.repository().join("config");
            ending.report.failures.push(format!("cannot update {config:?} ({error}); check it before you run git"));
        }
    }

    let mut judge = index::Judge::new(record.began);
    for path in &inventory.indexes {
        if let Err(error) = ending.check_index(path, &mut judge) {
            ending.tell_failure(path, &error);
        }
    }
    ending.report
}

impl Ending<'_> {
    fn check(&mut self, path: &Path, Entry { kind, content }: &Entry) -> io::Result<()> {
        let usual_path = private::usual_path(path);
        let earlier = self.record.entries.get(usual_path.as_os_str()).map(|entry| &entry.content);
        let is_unchanged = match earlier {
            Some(earlier) => earlier == content,
            None => self.record.is_partial && Changed::of(&files::metadata(path)?) < self.record.began,
        };
        if is_unchanged {
            return Ok(());
        }
        // The person has named such a file with `--write`.
        if *kind == Kind::Unasked || self.targets.inventory.scope.roots.contains(path) {
            self.report.unasked.push(path.into());
            return Ok(());
        }

        let directory = usual_path.parent().unwrap_or(path);
        let is_harmless = match (kind, content) {
            (Kind::Config, Content::File { bytes, mode }) => {
                let base = match earlier {
                    Some(Content::File { bytes, .. }) => Config::parse(bytes),
                    Some(_) => None,
                    None => Some(Config::default()),
                };
                if let Some((base, changed)) = base.zip(Config::parse(bytes)) {
                    let merged = settings::merge(&base, &changed, &base, &usual_path, &self.targets);
                    return self.filter(path, merged, *mode);
                }
                false
            }
            (Kind::Hook, Content::File { .. }) => self.is_persons_hook(path.file_name(), content),
            (Kind::GitFile, _) => self.targets.git_directory_of(directory).is_some(),
            (Kind::CommonDirectory, _) => self.targets.is_worktree(directory),
            (Kind::Rebase, Content::File { bytes, .. }) => {
                let mut steps = bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_start);
                !steps.any(|step| step.starts_with(b"x") || step.starts_with(b"exec"))
            }
            _ => false,
        };
        if is_harmless {
            return Ok(());
        }

        self.move_aside(path)?;
        match earlier.filter(|_| *kind != Kind::Rebase) {
            Some(Content::File { bytes, mode }) => files::write(path, bytes, *mode)?,
            Some(Content::Link(target)) => files::link(path, target)?,
            _ => return Ok(()),
        }
        self.report.disarmed.push(format!("restored {path:?} as it was before the run"));
        Ok(())
    }

    fn check_index(&mut self, path: &Path, judge: &mut index::Judge) -> io::Result<()> {
        match judge.judge(path)? {
            Verdict::Untouched => Ok(()),
            Verdict::Harmless(content) => self.separate(path, &content),
            Verdict::Harmful => self.move_aside(path),
        }
    }

    /// Gives a file with hard links an inode of its own. Through such a link, a later run could change it in a read-only
    /// directory, which isn't searched.
    fn separate(&self, path: &Path, content: &Content) -> io::Result<()> {
        let Content::File { bytes, mode } = content else { return Ok(()) };
        let is_linked = files::metadata(path).is_ok_and(|file| file.nlink() > 1);
        let is_named = self.targets.inventory.scope.roots.contains(path);
        if is_linked && !is_named { files::write(path, bytes, *mode) } else { Ok(()) }
    }

    /// A new worktree has copies of the hooks that are under version control.
    fn is_persons_hook(&self, name: Option<&OsStr>, content: &Content) -> bool {
        let mut hooks = self.record.entries.iter().filter(|(_, entry)| entry.kind == Kind::Hook);
        hooks.any(|(path, entry)| Path::new(path).file_name() == name && entry.content == *content)
    }

    fn move_aside(&mut self, path: &Path) -> io::Result<()> {
        let aside = files::move_aside(path)?;
        self.report.disarmed.push(format!("moved {path:?} to {aside:?}, since it could make git run a program"));
        Ok(())
    }

    /// Replaces settings that the command has changed in place with their harmless part.
    fn filter(&mut self, path: &Path, merged: Merged, mode: u32) -> io::Result<()> {
        if !merged.urls.is_empty() {
            self.report.carried.push(format!("kept in {path:?}: {}", first(&merged.urls).join(", ")));
        }
        if merged.left_out.is_empty() {
            return Ok(());
        }
        let aside = files::aside_of(&private::usual_path(path));
        files::rename(path, &aside)?;
        self.tell_left_out(path, &merged, &aside);
        files::write(path, &merged.text, mode)
    }

    fn carry_over(&mut self, copy: &ConfigCopy, is_shared: bool) -> io::Result<()> {
        let config = copy.repository().join("config");
        let mut versions = vec![copy.read()];
        if copy.is_diverted() {
            // A program such as `sed -i` has replaced the link, and nothing tells whether it ran inside.
            if let Some(replacement) = files::read(&config).ok().filter(|content| !private::is_link(content)) {
                self.move_aside(&config)?;
                versions.push(Ok(replacement));
            }
            copy.release(is_shared)?;
        }

        let path = private::outside(copy.repository());
        for version in versions {
            let Content::File { bytes, .. } = version? else { return Err(io::Error::other("its copy can't be read")) };
            if bytes == copy.base {
                continue;
            }
            let Content::File { bytes: current, mode } = files::read(&path)? else {
                return Err(io::Error::other("it is no regular file"));
            };

            let aside = files::aside_of(&config);
            let [Some(base), Some(changed), Some(onto)] =
                [&copy.base, &bytes, &current].map(|text| Config::parse(text))
            else {
                files::write(&aside, &bytes, OWNER_ONLY)?;
                self.report.disarmed.push(format!("left out of {config:?}: all of {aside:?}, for a syntax error"));
                continue;
            };
            let merged = settings::merge(&base, &changed, &onto, &config, &self.targets);
            if !merged.carried.is_empty() {
                files::write(&path, &merged.text, mode)?;
                self.report.carried.push(format!("carried over to {config:?}: {}", first(&merged.carried).join(", ")));
            }
            if !merged.left_out.is_empty() {
                files::write(&aside, &bytes, OWNER_ONLY)?;
                self.tell_left_out(&config, &merged, &aside);
            }
        }
        Ok(())
    }

    fn tell_failure(&mut self, path: &Path, error: &io::Error) {
        self.report.failures.push(format!("cannot disarm {path:?} ({error}); check it before you run git"));
    }

    fn tell_left_out(&mut self, path: &Path, merged: &Merged, aside: &Path) {
        let keys = first(&merged.left_out).join(", ");
        self.report.disarmed.push(format!("left out of {path:?}: {keys}. The command's version is {aside:?}"));
    }
}

impl Report {
    /// Returns whether all was searched and disarmed.
    pub fn print(mut self, output: Output) -> bool {
        first(&self.carried).iter().for_each(|line| (output.note)(line));
        first(&self.disarmed).iter().for_each(|line| (output.warn)(line));

        // Those at the top act first, and many deeper ones must not hide them.
        self.unasked.sort_by_cached_key(|path| path.components().count());
        let unasked: Vec<_> = self.unasked.iter().map(|path| format!("{path:?}")).collect();
        if !unasked.is_empty() {
            let files = first(&unasked).join("\n  ");
            (output.warn)(&format!("other tools may run these new or changed files unasked, so read them:\n  {files}"));
        }

        first(&self.failures).iter().for_each(|line| (output.warn)(line));
        self.failures.is_empty()
    }
}

/// The first items, and the number of the others.
fn first(items: &[String]) -> Vec<String> {
    let others = items.len().saturating_sub(ITEMS_MAX);
    items.iter().take(ITEMS_MAX).cloned().chain((others > 0).then(|| format!("and {others} more"))).collect()
}
