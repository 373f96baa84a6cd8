//! The real `octeliumctl run --sandbox`, in which git clones a repository, and pushes once a person has approved.

use std::{
    fs::{self, File},
    io::Write,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::sleep,
};

use super::{
    caller::{Caller, Callers},
    tasks::approve,
};
use crate::{client::content_length, gateways::program, process::Process, upstream};

/// It replaces the only commit, so that clones don't grow.
const SCRIPT: &str = "git clone -q https://git.test/app.git && cd app
    git checkout -q --orphan next && head -c 100000 /dev/urandom >data && git add data
    git -c user.name=agent -c user.email=agent@git.test commit -qm 'Renew the data'
    git push -qf origin HEAD:refs/heads/main || echo Waiting.
    until [ -e ../approved ]; do sleep 0.2; done
    git push -qf origin HEAD:refs/heads/main && echo Pushed.";
const POLL_EVERY: Duration = Duration::from_millis(100);

pub fn start(callers: &mut Callers) {
    callers.add("sandbox: a clone and an approved push", 5000, work);
}

async fn work(caller: &mut Caller) -> Result<()> {
    let home = tempfile::tempdir()?;
    let project = tempfile::tempdir()?;
    let log = home.path().join("output");
    let file = File::create(&log)?;
    let output = || fs::read_to_string(&log);

    let mut command = Command::new(program("octeliumctl")?);
    command.env_clear().env("PATH", "/usr/bin:/bin").env("HOME", home.path());
    command.env("OCTELIUM_ACCESS_TOKEN", &caller.soak.key).args(caller.member().node.administrator().cluster());
    command.args(["run", "--sandbox", "--service=git", "--", "sh", "-ec", SCRIPT]).current_dir(project.path());
    let mut process = Process::spawn(command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file))?;

    while !output()?.contains("Waiting.") {
        ensure!(process.is_running(), "it has ended with {}", output()?);
        sleep(POLL_EVERY).await;
    }
    approve(caller, word_after(&output()?, "/approvals/")?).await?;
    File::create(project.path().join("approved"))?;
    while process.is_running() {
        sleep(POLL_EVERY).await;
    }

    let output = output()?;
    // How many requests git sends depends on its version. The summary leaves out the refused push.
    let allowed: u64 = word_after(&output, "Hosts used: git.test (")?.parse()?;
    caller.member().owe(allowed + 1);
    ensure!(output.contains("Pushed."), "the approved push failed: {output}");
    Ok(())
}

fn word_after<'t>(text: &'t str, before: &str) -> Result<&'t str> {
    let word = text.split_once(before).and_then(|(_, rest)| rest.split([' ', '\n', ')']).next());
    word.with_context(|| format!("no `{before}` in {text}"))
}

/// Creates it, and serves it on a free port.
pub fn serve_repository(directory: PathBuf) -> Result<SocketAddr> {
    git(&["init", "--bare", "--initial-branch=main"], &directory, b"")?;
    upstream::listen(0, move |stream| serve(stream, directory.clone()))
}

async fn serve(mut stream: TcpStream, repository: PathBuf) -> Result<()> {
    let mut received = Vec::new();
    while stream.read_buf(&mut received).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut request = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(head) = request.parse(&received)? else { continue };
        let Some(input) = received.get(head..head + content_length(request.headers).unwrap_or(0)) else { continue };
        let (_, service) = request.path.and_then(|path| path.rsplit_once("git-")).context("no service")?;
        ensure!(matches!(service, "upload-pack" | "receive-pack"));

        let mut arguments = vec![service, "--stateless-rpc"];
        let mut body = Vec::new();
        let mut kind = "result";
        if request.method == Some("GET") {
            let line = format!("# service=git-{service}\n");
            write!(body, "{:04x}{line}0000", line.len() + 4)?;
            arguments.push("--advertise-refs");
            kind = "advertisement";
        }
        body.extend(git(&arguments, &repository, input)?);

        let headers = format!("Content-Type: application/x-git-{service}-{kind}\r\nContent-Length: {}", body.len());
        stream.write_all(&[format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n").into_bytes(), body].concat()).await?;
        received.clear();
    }
    Ok(())
}

fn git(arguments: &[&str], repository: &Path, input: &[u8]) -> Result<Vec<u8>> {
    let mut command = Command::new("git");
    command.env_clear().args(arguments).arg(repository).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().context("git is needed")?;
    child.stdin.take().context("no input")?.write_all(input)?;

    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "git {arguments:?} failed");
    Ok(output.stdout)
}
