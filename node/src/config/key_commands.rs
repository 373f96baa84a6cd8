//! `sealingKeyWrap` and `sealingKeyUnwrap`: the operator's commands that encrypt and decrypt the sealing key.

use std::{
    env, fs,
    io::{self, Read, Write},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Arc, mpsc::sync_channel},
    thread,
    time::Duration,
};

use anyhow::{Result, bail};
use octelium_consensus::seal::{WRAPPED_BYTES_MAX, Wrapper};
use rustix::process::{Pid, Signal, kill_process_group};
use zeroize::Zeroizing;

use super::Settings;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The most characters of a command's error that a message repeats.
const ERROR_CHARS_MAX: usize = 500;

/// Where the programs of Vault, OpenBao and the clouds keep credentials, below their user's home.
const CREDENTIALS: [&str; 4] = [".vault-token", ".aws", ".azure", ".config/gcloud"];
/// The home in the image, and the one that it had up to 0.5.0.
const IMAGE_HOME: &str = "/home/octelium";
const FORMER_IMAGE_HOME: &str = "/var/lib/octelium";

type Printed = Zeroizing<Vec<u8>>;

struct Commands {
    wrap: Vec<String>,
    unwrap: Vec<String>,
}

pub(crate) fn check(settings: &Settings) -> Result<Option<Arc<dyn Wrapper>>> {
    let has_program = |command: &[String]| command.first().is_some_and(|program| !program.is_empty());
    match (settings.sealing_key_wrap.clone(), settings.sealing_key_unwrap.clone()) {
        (None, None) => Ok(None),
        (Some(wrap), Some(unwrap)) if has_program(&wrap) && has_program(&unwrap) => {
            Ok(Some(Arc::new(Commands { wrap, unwrap })))
        }
        _ => bail!(
            "sealingKeyWrap and sealingKeyUnwrap: give each a program and its arguments. To stop wrapping, set sealingKeyWrap to `[none]`"
        ),
    }
}

fn credentials_in(home: &Path) -> Vec<&'static str> {
    CREDENTIALS.into_iter().filter(|name| home.join(name).exists()).collect()
}

/// Whether a program other than `octeliumctl` keeps files in this home. A cache, or the history of a shell, is no sign of that.
fn has_dotfiles(home: &Path) -> bool {
    let names = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.file_name());
    let is_kept =
        |name: &str| name.starts_with('.') && ![".config", ".cache"].contains(&name) && !name.ends_with("_history");
    names(home.to_owned()).any(|name| is_kept(&name.to_string_lossy()))
        || names(home.join(".config")).any(|name| name != "octelium")
}

/// Other programs, such as `gpg` and `sops`, have places of their own. Those count until the new home is in use.
fn is_still_needed(former: &Path, home: &Path) -> bool {
    !credentials_in(former).is_empty() || (has_dotfiles(former) && !has_dotfiles(home))
}

/// Set while a container has its credential where an earlier image looked for it. Without it, the node wouldn't start.
fn former_home() -> Option<&'static str> {
    let is_needed =
        env::var_os("HOME")? == IMAGE_HOME && is_still_needed(Path::new(FORMER_IMAGE_HOME), Path::new(IMAGE_HOME));
    is_needed.then_some(FORMER_IMAGE_HOME)
}

/// Wrapping is of no use if a copy of the data directory includes the way to unwrap.
pub(crate) fn credential_warning(data_dir: &Path) -> Option<String> {
    // In a container, that home is the volume with the data directory.
    let data_dir = former_home().map_or(data_dir, Path::new);
    let directory = data_dir.display();
    let found = credentials_in(data_dir).join(", ");
    if !found.is_empty() {
        return Some(format!(
            "{directory} holds {found}, so a copy of it may be enough to unwrap the sealing key: replace that credential with one in \
             a home elsewhere"
        ));
    }

    let home = former_home().map_or(PathBuf::from(env::var_os("HOME")?), PathBuf::from).canonicalize().ok()?;
    home.starts_with(data_dir.canonicalize().ok()?).then(|| {
        format!("the node's home is in {directory}, where a KMS's program may store its credential: give its user another home")
    })
}

/// Arguments may hold a credential.
impl std::fmt::Debug for Commands {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("…")
    }
}

impl Wrapper for Commands {
    fn is_on(&self) -> bool {
        self.wrap != ["none"]
    }

    fn encrypt(&self, key: &[u8]) -> Result<Printed, String> {
        run(&self.wrap, key, TIMEOUT).map_err(|fault| format!("`sealingKeyWrap` {fault}"))
    }

    fn decrypt(&self, wrapped: &[u8]) -> Result<Printed, String> {
        run(&self.unwrap, wrapped, TIMEOUT).map_err(|fault| format!("`sealingKeyUnwrap` {fault}"))
    }
}

fn run(command: &[String], input: &[u8], timeout: Duration) -> Result<Printed, String> {
    let mut program = Command::new(&command[0]);
    // In a group of its own, so that a timeout also ends what a script has started.
    program.args(&command[1..]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    program.envs(former_home().map(|home| ("HOME", home)));
    let child = program.spawn().map_err(|error| format!("can't run {}: {error}", command[0]))?;
    let (group, input) = (Pid::from_child(&child), Zeroizing::new(input.to_vec()));
    let (sender, receiver) = sync_channel(1);
    thread::spawn(move || sender.send(communicate(child, &input)).ok());
    let Ok(result) = receiver.recv_timeout(timeout) else {
        kill_process_group(group, Signal::KILL).ok();
        return Err(format!("didn't finish within {timeout:?}: check that the KMS can be reached"));
    };
    let (status, output, errors) = result.map_err(|error| format!("failed: {error}"))?;
    match output.len() {
        length if length > WRAPPED_BYTES_MAX => Err(format!("printed more than {WRAPPED_BYTES_MAX} bytes")),
        _ if !status.success() => Err(format!("failed ({status}): {}", redacted(&errors))),
        // A pipeline hides the failure of its first program.
        _ if output.trim_ascii().is_empty() => Err(format!("printed no result: {}", redacted(&errors))),
        _ => Ok(output),
    }
}

fn communicate(mut child: Child, input: &[u8]) -> io::Result<(ExitStatus, Printed, Printed)> {
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let (mut output, mut errors) = (Zeroizing::new(Vec::with_capacity(WRAPPED_BYTES_MAX)), Printed::default());
    let most = WRAPPED_BYTES_MAX as u64 + 1;
    let read = thread::scope(|scope| {
        // A command that fails before it reads says why in its status.
        scope.spawn(|| stdin.map(|mut pipe| pipe.write_all(input)));
        scope.spawn(|| {
            let mut pipe = stderr?;
            pipe.by_ref().take(most).read_to_end(&mut errors).ok()?;
            io::copy(&mut pipe, &mut io::sink()).ok()
        });
        stdout.map(|pipe| pipe.take(most).read_to_end(&mut output)).transpose()
    });
    let status = child.wait()?;
    read.map(|_| (status, output, errors))
}

/// One line, without the words that could hold the key or a token, as a script with `set -x` prints them.
fn redacted(errors: &[u8]) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    // An AppRole's secret ID is a UUID, and other tokens are broken up by `-` and `_` too.
    let is_token = |run: &str| run.len() >= 32 && run.matches(char::is_numeric).count() >= 4;
    let could_be_secret = |word: &str| {
        word.split(is_separator).any(|run| run.len() >= 24 && run.contains(char::is_numeric))
            || word.split(|c| is_separator(c) && !"-_~+".contains(c)).any(is_token)
    };
    let text = String::from_utf8_lossy(errors);
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    let words: Vec<_> = words.map(|word| if could_be_secret(word) { "…" } else { word }).collect();
    if words.is_empty() {
        "it gave no reason".to_owned()
    } else {
        words.join(" ").chars().take(ERROR_CHARS_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_shows_its_cause_and_no_credential() {
        let errors = b"+ login secret_id=6a174c20-f6de-a53c-74d2-6018fcceff64\nPUT https://vault:8200/v1/auth: denied";
        assert_eq!(redacted(errors), "+ login … PUT https://vault:8200/v1/auth: denied");
    }

    #[test]
    fn the_former_home_serves_any_program_until_the_new_one_is_in_use() {
        for (files, is_needed) in [
            ("former/data former/.config/octelium", false),
            ("former/.gnupg", true),
            ("former/.config/sops", true),
            ("former/.gnupg new/.bash_history new/.cache", true),
            ("former/.gnupg new/.gnupg", false),
            ("former/.cache new/.aws", false),
            ("former/.aws new/.cache", true),
        ] {
            let root = tempfile::tempdir().unwrap();
            for file in files.split(' ') {
                fs::create_dir_all(root.path().join(file)).unwrap();
            }
            assert_eq!(is_still_needed(&root.path().join("former"), &root.path().join("new")), is_needed, "{files}");
        }
    }

    #[test]
    fn a_command_that_hangs_is_ended() {
        let command = ["/bin/sh", "-c", "tail -f /dev/null | cat"].map(str::to_owned);
        assert!(run(&command, b"key", Duration::from_millis(50)).unwrap_err().contains("didn't finish"));
    }
}
