//! `octelium-node preview`: what an upgrade to this program changes for the cluster of a backup.

use std::{
    fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use octelium_api::{
    archive::{self, PASSPHRASE_BYTES},
    text,
};
use octelium_control::{
    archive::BackupError,
    upgrade_preview::{CHANGES, Error, Invalid, Preview, Release, Touched},
};
use zeroize::Zeroizing;

/// The resources that are named for one change, without `--all`.
const NAMES_MAX: usize = 20;
/// More than the longest passphrase takes in UTF-16.
const PASSPHRASE_FILE_BYTES_MAX: u64 = 4096;
/// A smaller state is no concern for any usual node.
const NOTABLE_STATE_BYTES: usize = 64 << 20;
const LINE_CHARS_MAX: usize = 110;

/// The command's arguments.
#[derive(clap::Args)]
pub struct Options {
    /// A file from `octeliumctl backup`, or a scheduled backup
    backup: PathBuf,
    /// Read the backup's passphrase from this file, or from standard input for `-`
    #[arg(long, value_name = "FILE")]
    passphrase_file: PathBuf,
    /// The release that the cluster runs, such as 0.6.0. Default: the oldest that can have made the backup
    #[arg(long, value_name = "RELEASE", value_parser = release)]
    from: Option<Release>,
    /// Name all resources that a change touches, instead of the first 20
    #[arg(long)]
    all: bool,
}

fn release(name: &str) -> Result<Release, String> {
    let found = Release::LISTED.into_iter().find(|release| release.name() == name.trim_start_matches('v'));
    found.ok_or_else(|| format!("expected {}", Release::LISTED.map(Release::name).join(" or ")))
}

/// Returns the text to print.
///
/// # Errors
/// If the backup or its passphrase can't be read.
pub fn run(options: &Options) -> Result<String> {
    let reading = |path: &Path| format!("reading {}", path.display());
    let backup = File::open(&options.backup).with_context(|| reading(&options.backup))?;
    let saved = read_passphrase(&options.passphrase_file).with_context(|| reading(&options.passphrase_file))?;

    let decoded = Zeroizing::new(text::decode(saved.to_vec()).map_or_else(|_| saved.to_vec(), String::into_bytes));
    // A byte-order mark was once a part of the passphrase, and an editor may have added blank lines since the backup.
    let mut candidates = vec![archive::passphrase(&decoded), text::secret(&decoded), archive::passphrase(&saved)];
    candidates.retain(|candidate| PASSPHRASE_BYTES.contains(&candidate.len()));
    candidates.dedup();
    ensure!(
        !candidates.is_empty(),
        "{} must hold a passphrase of {} to {} bytes",
        options.passphrase_file.display(),
        PASSPHRASE_BYTES.start(),
        PASSPHRASE_BYTES.end()
    );

    let mut attempts = candidates.into_iter().map(|passphrase| Preview::of(&backup, passphrase, options.from));
    let opened = attempts.find(|attempt| !matches!(attempt, Err(Error::Backup(BackupError::Sealed))));
    let preview = opened.unwrap_or(Err(BackupError::Sealed.into())).with_context(|| reading(&options.backup))?;

    // A reason may quote what a team has written.
    let report = Report { preview, options }.to_string();
    Ok(text::escape_controls(&report, |sign| sign.escape_default().to_string()).into_owned())
}

fn read_passphrase(path: &Path) -> std::io::Result<Zeroizing<Vec<u8>>> {
    let source: Box<dyn Read> =
        if path == Path::new("-") { Box::new(std::io::stdin()) } else { Box::new(File::open(path)?) };
    let mut bytes = Zeroizing::new(Vec::new());
    source.take(PASSPHRASE_FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

struct Report<'a> {
    preview: Preview,
    options: &'a Options,
}

impl fmt::Display for Report<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Preview { domain, created_at, release, detected, state_bytes, invalid, touched } = &self.preview;
        writeln!(f, "The backup of {domain} from {created_at} was made by {}.", detected.name())?;
        match (self.options.from, detected) {
            (Some(_), _) => writeln!(f, "These are the changes since {}.", release.name())?,
            (None, Release::V0_4) => {
                writeln!(f, "If the cluster has moved to 0.5.0 and hardly changed since, add `--from 0.5.0`.")?
            }
            (None, Release::V0_3) => writeln!(f, "Only the changes since 0.4.0 are listed.")?,
            (None, Release::V0_5 | Release::V0_6 | Release::Current) => {}
        }

        if !invalid.is_empty() {
            writeln!(f, "\nInvalid in this version. Correct these first:")?;
        }
        for Invalid { resource, reason, is_closed } in invalid {
            let effect = match is_closed {
                true => "will refuse all requests",
                false => "stays stored, but `apply` will refuse it, and a rule that doesn't compile denies",
            };
            writeln!(f, "\n- {} {} {effect}.", resource.kind(), resource.read().object.name())?;
            wrap(f, " ", reason)?;
        }

        self.changes(f, true, "Needs action:")?;
        self.changes(f, false, "Also changes:")?;
        if touched.iter().all(Vec::is_empty) {
            writeln!(f, "\nNo change touches its resources.")?;
        }

        if *state_bytes > NOTABLE_STATE_BYTES {
            writeln!(
                f,
                "\nIts resources take about {} MiB of each node's memory, without Sessions and usage.",
                state_bytes >> 20
            )?;
            writeln!(f, "A node that has too little refuses additions. See overload.md#the-size-of-the-state")?;
        }

        let older = if *release < Release::LISTED[0] { " and details/older-releases.md" } else { "" };
        writeln!(f, "\nA backup doesn't show nodes' settings, Kubernetes' routes, or what clients and scripts do.")?;
        write!(f, "For those, read upgrading.md{older} in the manual.")
    }
}

impl Report<'_> {
    fn changes(&self, f: &mut fmt::Formatter<'_>, needs_action: bool, heading: &str) -> fmt::Result {
        let all = CHANGES.iter().zip(&self.preview.touched);
        let listed = all.filter(|(change, touched)| change.needs_action == needs_action && !touched.is_empty());
        for (index, (change, touched)) in listed.enumerate() {
            if index == 0 {
                writeln!(f, "\n{heading}")?;
            }
            writeln!(f)?;
            wrap(f, "-", &self.names(touched))?;
            wrap(f, " ", change.effect)?;
            wrap(f, " ", &format!("{} See {}", change.remedy, change.page))?;
        }
        Ok(())
    }

    fn names(&self, resources: &[Touched]) -> String {
        let name = |Touched { resource, rule }: &Touched| {
            let rule = rule.as_ref().map(|path| format!(" ({path})")).unwrap_or_default();
            format!("{} {}{rule}", resource.kind(), resource.read().object.name())
        };
        let mut names: Vec<_> = resources.iter().map(name).collect();
        names.sort_unstable();
        if !self.options.all && names.len() > NAMES_MAX {
            names.truncate(NAMES_MAX);
            names.push(format!("and {} more, which `--all` names", resources.len() - NAMES_MAX));
        }
        names.join(", ")
    }
}

/// Writes a paragraph of a list's item.
fn wrap(f: &mut fmt::Formatter<'_>, bullet: &str, text: &str) -> fmt::Result {
    let mut line = bullet.to_owned();
    for word in text.split_whitespace() {
        if line.len() + word.len() >= LINE_CHARS_MAX {
            writeln!(f, "{line}")?;
            " ".clone_into(&mut line);
        }
        line.extend([" ", word]);
    }
    writeln!(f, "{line}")
}
