//! HTTP/2 load comes from h2load. A client built on the `h2` crate would use more CPU than the gateway.

use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};

use super::{
    contender::{Contender, installed},
    rows::Row,
};
use crate::{
    client::{PATIENCE, SERVER_NAME},
    upstream::http2::MESSAGE,
};

/// Calls `mark` at the start and at the end of the window, and returns the number of requests between them.
///
/// The warm-up uses the same connections, so that neither the handshakes nor the abrupt end count.
pub fn run(
    row: &Row,
    streams: usize,
    contender: &Contender,
    [warm_up, window]: [Duration; 2],
    mut mark: impl FnMut() -> Result<()>,
) -> Result<usize> {
    let mut command = Command::new("timeout");
    command.arg((warm_up + window + PATIENCE).as_secs().to_string()).arg(installed("h2load")?);
    command.args([format!("-c{}", row.connections), format!("-m{streams}"), format!("-H:authority: {SERVER_NAME}")]);
    command.args([format!("--warm-up-time={}ms", warm_up.as_millis()), format!("--duration={}ms", window.as_millis())]);
    let mut path = "/api/items";
    if row.scenario == "grpc" {
        let file = contender.directory.path().join("message");
        fs::write(&file, &*MESSAGE)?;
        command.args(["-Hcontent-type: application/grpc", "-Hte: trailers", "-d"]).arg(file);
        path = "/bench.Echo/Call";
    }
    command.arg(format!("{}://{}{path}", if row.is_tls { "https" } else { "http" }, contender.target.address));

    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut output = String::new();
    let read = BufReader::new(child.stdout.take().context("no output")?).lines().try_for_each(|line| {
        let line = line? + "\n";
        output += &line;
        if line.starts_with("Main benchmark duration is") { mark() } else { Ok(()) }
    });
    let status = child.wait()?;
    read?;
    ensure!(status.success() && output.contains("Application protocol: h2"), "h2load failed: {output}");

    let number_before = |label: &str| {
        let digits = output.rsplit_once(label).and_then(|(before, _)| before.rsplit([' ', '(']).next());
        digits.and_then(|digits| digits.parse::<usize>().ok()).with_context(|| format!("h2load failed: {output}"))
    };
    let (done, succeeded, bytes) = (number_before(" done,")?, number_before(" succeeded,")?, number_before(") data")?);
    // A gRPC error has status 200 and no body. Streams that were open at the start may have had their body before it.
    let with_body = bytes / row.body_bytes + row.connections * streams;
    ensure!(succeeded.min(with_body) >= done, "only {} of {done} requests succeeded", succeeded.min(with_body));
    Ok(done)
}
