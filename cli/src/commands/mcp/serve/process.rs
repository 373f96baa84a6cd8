//! One process of a server: its start, its handshake and its end.

use std::{io, process::Stdio, time::Duration};

use anyhow::{Context, Result, bail};
use octelium_mcp::{Message, Method, Version, raw};
use tempfile::TempDir;
use tokio::{
    io::AsyncWriteExt,
    process::{Child, ChildStdin},
    sync::mpsc,
    time::timeout,
};

use super::{
    caller::Caller,
    hello::Hello,
    launch::Launch,
    message::{CLIENT, LEGACY, json, modern_request},
    stdout::{Line, Stdout},
};

/// `npx` and `uvx` download the server at its first start.
const START_WITHIN: Duration = Duration::from_secs(120);
const STOP_WITHIN: Duration = Duration::from_secs(2);
/// How long the output of a process that has exited is still read. A child of its own may hold the pipe open.
const LAST_OUTPUT_WITHIN: Duration = Duration::from_millis(100);
const ENDED: &str = "it ended before it responded to `initialize`";

pub struct Process {
    /// The ID of the child, and of its process group.
    pub id: u32,
    child: Child,
    input: ChildStdin,
    output: Stdout,
    temporary: Option<TempDir>,
    _watchdog: Option<Child>,
}

impl Process {
    pub fn spawn(launch: &Launch, caller: Caller) -> Result<Self> {
        let (mut command, temporary) = launch.command(caller)?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        octelium_platform::in_own_group(command.as_std_mut());
        let mut child =
            command.spawn().with_context(|| format!("can't run {}", command.as_std().get_program().display()))?;
        let id = child.id().context("it has no ID")?;
        Ok(Self {
            id,
            input: child.stdin.take().context("it has no stdin")?,
            output: Stdout::new(child.stdout.take().context("it has no stdout")?),
            _watchdog: watchdog(id, temporary.as_ref()),
            child,
            temporary,
        })
    }

    pub async fn greet(&mut self) -> Result<Hello> {
        timeout(START_WITHIN, self.handshake()).await.context("it did not respond to `initialize` on its stdout")?
    }

    /// `initialize` comes first, because a legacy server may not respond to anything else, while a modern one refuses it.
    async fn handshake(&mut self) -> Result<Hello> {
        // Without `roots`: a caller's would replace the directories that the operator has allowed.
        let (version, capabilities) = (LEGACY.name(), r#"{"sampling":{},"elicitation":{}}"#);
        let params =
            format!(r#"{{"protocolVersion":"{version}","capabilities":{capabilities},"clientInfo":{CLIENT}}}"#);
        let response =
            self.exchange(0, Message::request("0", Method::Initialize.name(), &params)).await.context(ENDED)?;
        let [result, error] = json(&response).pick(["result", "error"]);
        if result.is_object() {
            write(&mut self.input, Message::request("", Method::Initialized.name(), "{}")).await.context(ENDED)?;
            return Ok(Hello { is_modern: false, result: raw(result).to_owned() });
        }
        let response = self.exchange(1, modern_request(1, Method::Discover.name(), "{}")).await.unwrap_or_default();
        let result = json(&response).get("result");
        if !result.get("supportedVersions").items().any(|name| name.text().as_deref() == Some(Version::MODERN.name())) {
            bail!("it refused `server/discover` and `initialize`: {}", raw(error));
        }
        Ok(Hello { is_modern: true, result: raw(result).to_owned() })
    }

    /// The response, or `None` if the process ends first.
    async fn exchange(&mut self, id: u64, request: String) -> Option<String> {
        write(&mut self.input, request).await.ok()?;
        loop {
            if let Line::Message(message) = self.output.next().await?
                && json(&message).get("id").count() == Some(id)
                && !json(&message).get("method").is_set()
            {
                return Some(message);
            }
        }
    }

    /// Carries messages both ways until the process or one of its pipes ends.
    pub async fn relay(&mut self, queue: &mut mpsc::Receiver<String>, receive: impl Fn(Line)) {
        let Self { child, input, output, .. } = self;
        let writing = async {
            while let Some(line) = queue.recv().await
                && write(input, line).await.is_ok()
            {}
        };
        let reading = async {
            while let Some(line) = output.next().await {
                receive(line);
                // Lets its caller take it, before a burst fills that caller's queue.
                tokio::task::yield_now().await;
            }
        };
        tokio::pin!(reading);
        tokio::select! {
            () = &mut reading => return,
            () = writing => {}
            _ = child.wait() => {}
        }
        timeout(LAST_OUTPUT_WITHIN, reading).await.ok();
    }

    /// Closes the server's input, then sends SIGTERM, and then SIGKILL, as the protocol asks.
    pub async fn stop(mut self) {
        drop(self.input);
        if timeout(STOP_WITHIN, self.child.wait()).await.is_err() {
            octelium_platform::terminate_group(self.id);
            timeout(STOP_WITHIN, self.child.wait()).await.ok();
        }
        octelium_platform::kill_group(self.id);
        self.child.kill().await.ok();
        // A browser's profile has thousands of files.
        tokio::task::spawn_blocking(move || drop(self.temporary)).await.ok();
    }
}

/// A shell in the server's process group, which does what [`Process::stop`] does if the bridge is killed: its input then
/// ends. `PR_SET_PDEATHSIG` would reach only `npx`, and not the server that it has started.
fn watchdog(group: u32, temporary: Option<&TempDir>) -> Option<Child> {
    const SCRIPT: &str = r#"trap '' HUP TERM; read -r _; sleep 2; kill 0; sleep 2; rm -rf -- "$@"; kill -9 0"#;
    let mut shell = tokio::process::Command::from(octelium_platform::script_in_group(group, SCRIPT)?);
    shell.arg("watchdog").args(temporary.map(TempDir::path)).env_clear();
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    shell.spawn().ok()
}

async fn write(input: &mut ChildStdin, message: String) -> io::Result<()> {
    // In JSON, line ends can only be white space.
    let mut line = message.into_bytes();
    line.iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r')).for_each(|byte| *byte = b' ');
    line.push(b'\n');
    input.write_all(&line).await
}
