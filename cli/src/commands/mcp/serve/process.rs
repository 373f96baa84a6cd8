//! Runs the server's process, and starts it again at the first request after it has died.

use std::{ffi::OsString, io, process::Stdio, time::Duration};

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    process::{Child, ChildStdin, ChildStdout, Command},
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};

use super::{
    hub::{CALLS_MAX, Hub},
    message::{self, LEGACY},
};
use crate::output;

/// `npx` and `uvx` download the server at its first start.
const START_WITHIN: Duration = Duration::from_secs(120);
const BETWEEN_STARTS_MIN: Duration = Duration::from_secs(1);
const STOP_WITHIN: Duration = Duration::from_secs(2);
/// How long the output of a process that has exited is still read. A child of its own may hold the pipe open.
const LAST_OUTPUT_WITHIN: Duration = Duration::from_millis(100);
const LINE_BYTES_MAX: usize = 16 << 20;
/// For each process, so that it can't flood the terminal.
const WARNINGS_MAX: usize = 10;

pub struct Supervisor<'a> {
    command: &'a [OsString],
    hub: &'a Hub,
    process: Option<Process>,
    started: Instant,
}

/// Dropping it kills the process and those that it has started.
struct Process {
    child: Child,
    /// The id of the child, and of its process group.
    id: u32,
    input: Option<ChildStdin>,
    output: Output,
    queue: mpsc::Receiver<String>,
}

struct Output {
    reader: BufReader<ChildStdout>,
    line: Vec<u8>,
    warnings: usize,
}

impl<'a> Supervisor<'a> {
    pub fn new(command: &'a [OsString], hub: &'a Hub) -> Self {
        Self { command, hub, process: None, started: Instant::now() }
    }

    pub async fn start(&mut self) -> Result<()> {
        self.started = Instant::now();
        let (program, arguments) = self.command.split_first().context("there is no command")?;
        // A call may add its cancellation and a ping.
        let (sender, queue) = mpsc::channel(4 * CALLS_MAX);
        let process = Process::spawn(Command::new(program).args(arguments), queue);
        let process = self.process.insert(process.with_context(|| format!("can't run {}", program.display()))?);
        let hello = timeout(START_WITHIN, process.initialize(self.hub)).await;
        self.hub.started(sender, hello.context("the server did not respond to `initialize` on its stdout")??);
        output::diagnostic(&format!("Started the server as process {}", process.id));
        Ok(())
    }

    /// Never returns.
    pub async fn keep_running(&mut self) {
        loop {
            if let Some(process) = &mut self.process {
                process.relay(self.hub).await;
                self.hub.stopped();
                self.process = None;
                output::warning("the server has ended; the next request starts it again");
            }
            self.hub.wanted().await;
            sleep_until(self.started + BETWEEN_STARTS_MIN).await;
            if let Err(error) = self.start().await {
                output::error(&format!("{error:#}"));
                self.process = None;
                self.hub.failed_to_start();
            }
        }
    }

    /// Closes the server's input, then sends SIGTERM, and then SIGKILL, as the protocol asks.
    pub async fn stop(self) {
        let Some(mut process) = self.process else { return };
        process.input = None;
        if timeout(STOP_WITHIN, process.child.wait()).await.is_err() {
            #[cfg(unix)]
            process.signal(rustix::process::Signal::TERM);
            if timeout(STOP_WITHIN, process.child.wait()).await.is_err() {
                process.child.kill().await.ok();
            }
        }
    }
}

impl Process {
    fn spawn(command: &mut Command, queue: mpsc::Receiver<String>) -> Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).env_remove("OCTELIUM_AUTH_TOKEN");
        #[cfg(unix)]
        command.process_group(0);
        let mut child = command.spawn()?;
        let reader = BufReader::new(child.stdout.take().context("it has no stdout")?);
        let output = Output { reader, line: Vec::new(), warnings: 0 };
        Ok(Self { id: child.id().context("it has no id")?, input: child.stdin.take(), output, child, queue })
    }

    /// Returns the server's result.
    async fn initialize(&mut self, hub: &Hub) -> Result<Value> {
        const ENDED: &str = "the server ended before it responded to `initialize`";
        // Without `roots`: one caller's would change the directories that the server offers to all.
        let params = json!({
            "protocolVersion": LEGACY.name(),
            "capabilities": { "sampling": {}, "elicitation": {} },
            "clientInfo": { "name": "octeliumctl", "version": env!("CARGO_PKG_VERSION") },
        });
        let input = self.input.as_mut().context(ENDED)?;
        write(input, message::request(0, "initialize", params).to_string()).await.context(ENDED)?;
        let mut response = loop {
            let message = self.output.next(hub).await.context(ENDED)?;
            if message["id"] == 0 && message.get("method").is_none() {
                break message;
            }
        };
        if !response["result"].is_object() {
            bail!("the server refused `initialize`: {}", response["error"]);
        }
        write(input, message::notification("notifications/initialized", json!({})).to_string()).await.context(ENDED)?;
        Ok(response["result"].take())
    }

    /// Carries messages both ways until the process or one of its pipes ends.
    async fn relay(&mut self, hub: &Hub) {
        let Self { child, input: Some(input), output, queue, .. } = self else { return };
        let writing = async {
            while let Some(line) = queue.recv().await
                && write(input, line).await.is_ok()
            {}
        };
        let reading = async {
            while let Some(message) = output.next(hub).await {
                hub.receive(message);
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

    #[cfg(unix)]
    fn signal(&self, signal: rustix::process::Signal) {
        if let Some(group) = i32::try_from(self.id).ok().and_then(rustix::process::Pid::from_raw) {
            // It fails if the whole group has ended already.
            rustix::process::kill_process_group(group, signal).ok();
        }
    }
}

#[cfg(unix)]
impl Drop for Process {
    fn drop(&mut self) {
        self.signal(rustix::process::Signal::KILL);
    }
}

async fn write(input: &mut ChildStdin, mut line: String) -> io::Result<()> {
    line.push('\n');
    input.write_all(line.as_bytes()).await
}

impl Output {
    /// The next message, or `None` at the end of the output.
    async fn next(&mut self, hub: &Hub) -> Option<Value> {
        loop {
            if !self.read_part().await? {
                let is_message = self.line.starts_with(b"{");
                while !self.read_part().await? {}
                self.warn("skipped a line of more than 16 MiB");
                if is_message {
                    hub.fail_only_call("the server's response is larger than 16 MiB");
                }
                continue;
            }
            // Text without a line break may precede a message.
            let start = self.line.iter().position(|byte| *byte == b'{').unwrap_or_default();
            match serde_json::from_slice::<Value>(&self.line[start..]) {
                Ok(message) if message["jsonrpc"] == "2.0" && message::has_valid_params(&message) => {
                    return Some(message);
                }
                _ if self.warnings >= WARNINGS_MAX || self.line.trim_ascii().is_empty() => {}
                _ => {
                    let start = String::from_utf8_lossy(&self.line[..self.line.len().min(200)]);
                    let text = format!("skipped output that is not JSON-RPC: {}", start.trim_end());
                    self.warn(&text);
                }
            }
        }
    }

    /// Reads to the end of the line or to the limit. Returns whether the line has ended.
    async fn read_part(&mut self) -> Option<bool> {
        self.line.clear();
        let count = (&mut self.reader).take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut self.line).await.ok()?;
        (count > 0).then(|| count < LINE_BYTES_MAX || self.line.ends_with(b"\n"))
    }

    fn warn(&mut self, text: &str) {
        if self.warnings < WARNINGS_MAX {
            self.warnings += 1;
            output::warning(text);
        }
    }
}
