//! Decides which of a command's changes to git's settings are kept. Only listed keys are, with checked values.

use std::{collections::BTreeSet, path::Path};

use super::{
    config::{Config, Key, Values},
    targets::Targets,
};
use crate::linux::files;

/// No value of these names a program, a file or a host.
const PLAIN: &str = "core.autocrlf core.eol core.ignorecase core.logallrefupdates core.precomposeunicode \
    core.quotepath core.safecrlf core.sparsecheckout core.sparsecheckoutcone core.symlinks \
    extensions.relativeworktrees extensions.worktreeconfig index.sparse \
    branch.*.description branch.*.gh-merge-base branch.*.merge branch.*.rebase branch.*.vscode-merge-base \
    submodule.active submodule.*.active submodule.*.branch lfs.repositoryformatversion lfs.*.access lfs.*.locksverify \
    user.email user.name color.ui diff.algorithm fetch.prune gc.auto init.defaultbranch merge.conflictstyle merge.ff \
    pull.ff pull.rebase push.autosetupremote push.default rebase.autosquash rebase.autostash rerere.enabled";
/// These are plain too, but only for a remote that has a URL. git takes the name of any other for a path.
const OF_REMOTE: [&str; 4] = ["fetch", "gh-resolved", "prune", "tagopt"];
const VALUE_BYTES_MAX: usize = 4096;
const SHOWN_CHARS_MAX: usize = 120;

pub struct Merged {
    pub text: Vec<u8>,
    /// The keys, quoted for a terminal. A URL has its value, since the person's next push may go there.
    pub carried: Vec<String>,
    /// Those of `carried` that have a URL.
    pub urls: Vec<String>,
    pub left_out: Vec<String>,
}

struct Judge<'a> {
    changed: &'a Config,
    onto: &'a Config,
    /// The URLs of the person's own remotes, which the command may rename.
    known_urls: BTreeSet<&'a str>,
    repository: &'a Path,
    /// Whether these are the main settings of a repository that the command has made.
    is_new: bool,
    targets: &'a Targets<'a>,
}

/// Applies the harmless differences between `base` and `changed` to `onto`. Where that differs from `base` too, it wins.
/// `file` is the path at which git reads them.
pub fn merge(base: &Config, changed: &Config, onto: &Config, file: &Path, targets: &Targets) -> Merged {
    let repository = file.parent().unwrap_or(file);
    let is_main = file.ends_with("config") && targets.inventory.git_directories.contains(repository);
    let is_new = is_main && onto.values.is_empty();

    let remotes = onto.values.iter().filter(|(key, _)| key.pattern() == "remote.*.url");
    let known_urls = remotes.flat_map(|(_, urls)| urls.iter().flatten()).map(String::as_str).collect();
    let judge = Judge { changed, onto, known_urls, repository, is_new, targets };

    let mut changes = Values::new();
    let mut carried = Vec::new();
    let mut with_urls = Vec::new();
    let mut left_out = Vec::new();
    for key in BTreeSet::from_iter(base.values.keys().chain(changed.values.keys())) {
        let values = changed.get(key);
        // `git init` in an existing repository turns `core.filemode` off, because it tests that on the link.
        if values == base.get(key) || values == onto.get(key) || key.pattern() == "core.filemode" {
            continue;
        }

        let name = format!("{}.{}", key.section, key.name);
        if onto.get(key) != base.get(key) {
            left_out.push(shown(&name) + " (also changed outside)");
        } else if judge.allows(key) {
            let may_be_url = matches!(key.name.as_str(), "url" | "pushurl" | "remote" | "pushremote" | "pushdefault");
            let urls = values.iter().flatten().filter(|value| may_be_url && value.contains([':', '/']));
            let label = shown(&name) + if values.is_empty() { " (removed)" } else { "" };
            let shown_urls: String = urls.map(|url| format!(" = {}", shown(without_user(url)))).collect();
            with_urls.extend((!shown_urls.is_empty()).then(|| label.clone() + &shown_urls));
            carried.push(label + &shown_urls);
            changes.insert(key.clone(), values.to_vec());
        } else {
            left_out.push(shown(&name));
        }
    }
    Merged { text: onto.with(&changes), carried, urls: with_urls, left_out }
}

impl Judge<'_> {
    /// A key that isn't listed can't be removed either, since it may forbid something.
    fn allows(&self, key: &Key) -> bool {
        let values = self.changed.get(key);
        let all = |test: &dyn Fn(&str) -> bool| {
            values.iter().map(|value| value.as_deref().unwrap_or("true")).all(|value| is_text(value) && test(value))
        };
        let subsection = key.subsection().unwrap_or_default();
        if !is_text(subsection) {
            return false;
        }

        match key.pattern().as_str() {
            // Another value would break an existing repository.
            "core.bare" | "core.repositoryformatversion" | "extensions.objectformat" | "extensions.refstorage"
                if self.is_new =>
            {
                all(&|_| true)
            }
            "core.repositoryformatversion" => self.onto.get(key) == [Some("0".into())] && values == [Some("1".into())],
            // git removes it when it turns on `extensions.worktreeConfig`, or all worktrees would count as bare.
            "core.bare" => values.is_empty(),
            "core.worktree" => all(&|tree| self.targets.is_tree_of(self.repository, tree)),
            "remote.*.url" if values.is_empty() => !self.is_in_tree(subsection),
            // Even `git status` fetches missing objects from a promisor remote.
            "remote.*.url" if self.is_promisor(subsection) => all(&|url| self.known_urls.contains(url)),
            "remote.*.promisor" | "remote.*.partialclonefilter" => {
                values.is_empty() || self.has_known_url(subsection) && all(&|_| true)
            }
            "extensions.partialclone" => values.len() <= 1 && all(&|remote| self.has_known_url(remote)),
            "remote.*.url" | "remote.*.pushurl" | "submodule.*.url" => all(&|url| self.is_url(url)),
            "branch.*.remote" | "branch.*.pushremote" | "remote.pushdefault" => {
                all(&|remote| remote == "." || self.has_url(remote) || self.is_url(remote))
            }
            "submodule.*.update" => all(&|mode| matches!(mode, "checkout" | "merge" | "none" | "rebase")),
            pattern if pattern.starts_with("remote.*.") => {
                OF_REMOTE.contains(&key.name.as_str()) && all(&|_| self.has_url(subsection))
            }
            pattern => PLAIN.split_whitespace().any(|plain| plain == pattern) && all(&|_| true),
        }
    }

    fn is_url(&self, url: &str) -> bool {
        self.known_urls.contains(url) || self.targets.is_harmless_url(url)
    }

    /// Whether the remote is a promisor before the merge.
    fn is_promisor(&self, remote: &str) -> bool {
        let extension = Key { section: "extensions".into(), name: "partialclone".into() };
        let is_set = |name| !self.onto.get(&key_of(remote, name)).is_empty();
        let is_named = self.onto.get(&extension).iter().flatten().any(|named| named == remote);
        is_named || is_set("promisor") || is_set("partialclonefilter")
    }

    /// Whether the remote has only URLs of the person's after the merge.
    fn has_known_url(&self, remote: &str) -> bool {
        let is_known = |url: &Option<String>| url.as_deref().is_some_and(|url| self.known_urls.contains(url));
        self.has_url(remote) && self.changed.get(&key_of(remote, "url")).iter().all(is_known)
    }

    /// Whether the remote has a URL after the merge.
    fn has_url(&self, remote: &str) -> bool {
        let key = key_of(remote, "url");
        // A new remote must have only one, since they are checked again for each key that names it.
        match self.changed.get(&key) {
            [] => false,
            [_] if self.onto.get(&key).is_empty() => self.allows(&key),
            _ => !self.onto.get(&key).is_empty(),
        }
    }

    /// Whether git would push to a path in the working tree, once no remote has this name.
    fn is_in_tree(&self, remote: &str) -> bool {
        [remote.to_owned(), format!("{remote}.git")]
            .iter()
            .any(|name| files::metadata(&self.repository.with_file_name(name)).is_ok())
    }
}

fn key_of(remote: &str, name: &str) -> Key {
    Key { section: format!("remote.{remote}").into(), name: name.into() }
}

/// Whether it is short, is no option, can't drive a terminal, and was UTF-8.
fn is_text(text: &str) -> bool {
    let is_odd = |sign: char| sign.is_control() && sign != '\n' || sign == char::REPLACEMENT_CHARACTER;
    text.len() <= VALUE_BYTES_MAX && !text.starts_with('-') && !text.contains(is_odd)
}

/// Leaves out what precedes the host, which may be a password.
fn without_user(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split('/').next().filter(|_| rest != url).unwrap_or_default();
    authority.rfind('@').map_or(url, |at| &rest[at + 1..])
}

fn shown(text: &str) -> String {
    format!("{:?}", text.chars().take(SHOWN_CHARS_MAX).collect::<String>())
}
