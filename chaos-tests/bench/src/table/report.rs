//! Writes the table as Markdown, with the versions and the hardware.

use std::{fmt::Write, fs, process::Command};

use anyhow::{Context, Result};

use super::{
    contender::Program,
    measure::{Figures, LATENCY_FACTOR},
    peers::Peer,
    rows::{Kind, Row},
};
use crate::{
    Options,
    load::Pattern,
    statistics::{median, ratios, spread},
};

/// With more of the gateways' core used by other programs, a row gets a warning.
const DISTURBANCE_MAX: f64 = 0.1;

pub struct Line {
    pub row: &'static Row,
    /// What the node is compared with.
    pub other: Program,
    pub figures: Result<Figures>,
}

impl Line {
    pub fn progress(&self) -> String {
        let text = match &self.figures {
            Err(error) => format!("failed: {error:#}"),
            Ok(figures) if figures.disturbance.is_empty() => self.cells(figures),
            Ok(figures) => {
                let [node, peer] = figures.busy.each_ref().map(|busy| median(busy) * 100.0);
                format!("{}; the node used {node:.0} % of the core, the peer {peer:.0} %", self.cells(figures))
            }
        };
        format!("{}: {text}", self.row.name)
    }

    fn cells(&self, Figures { values: [node, other], .. }: &Figures) -> String {
        let figure = |values: &[f64]| match (self.row.kind, median(values)) {
            (Kind::Http1(Pattern::Paced(_)), micros) => format!("{:.2} ms", micros / 1000.0),
            (Kind::Http1(_) | Kind::Http2 { .. }, micros) => format!("{micros:.1} µs"),
            (Kind::IdleCpu, percent) => format!("{percent:.2} % of a core"),
            (Kind::ConnectionMemory, kib) => format!("{kib:.1} KiB"),
            (Kind::IdleMemory | Kind::FileSize, mib) => format!("{mib:.1} MiB"),
        };
        let ratio = match &ratios(node, other)[..] {
            [only] => format!("{only:.2}"),
            all => spread(all, 2),
        };
        format!("{} | {}: {} | {ratio}", figure(node), name(&self.other), figure(other))
    }
}

pub fn markdown(node: &Program, lines: &[Line], options: &Options) -> Result<String> {
    let mut text = "| Row | Measured | Node | Peer | Ratio |\n|---|---|---|---|---|\n".to_owned();
    let (mut versions, mut disturbed) = (vec![format!("Octelium {}", version(node)?)], Vec::new());
    for line in lines {
        let cells = line.figures.as_ref().map_or("failed | |".to_owned(), |figures| line.cells(figures));
        writeln!(text, "| `{}` | {} | {cells} |", line.row.name, line.row.title)?;
        let Ok(figures) = &line.figures else { continue };
        if !matches!(line.other, Program::Peer(Peer::Floor | Peer::FewerCustomers)) {
            let peer = format!("{} {}", name(&line.other), version(&line.other)?);
            if !versions.contains(&peer) {
                versions.push(peer);
            }
        }
        let share = median(&figures.disturbance);
        if share > DISTURBANCE_MAX {
            disturbed.push(format!("`{}` ({:.0} %)", line.row.name, share * 100.0));
        }
    }
    writeln!(text, "\nVersions: {}.\nHardware: {}.", versions.join(", "), machine()?)?;
    let (rounds, window) = (options.rounds, options.window_ms);
    writeln!(
        text,
        "Rounds: {rounds}, with windows of {window} ms ({} ms for latency).",
        window * u64::from(LATENCY_FACTOR)
    )?;
    if !disturbed.is_empty() {
        writeln!(text, "Other programs used part of the gateways' core during {}.", disturbed.join(", "))?;
    }
    Ok(text)
}

fn name(other: &Program) -> &'static str {
    match other {
        Program::Node(_) => "baseline",
        Program::Peer(peer) => peer.name(),
    }
}

fn version(program: &Program) -> Result<String> {
    let flag = if matches!(program, Program::Peer(Peer::Nginx | Peer::HaProxy)) { "-v" } else { "--version" };
    let output = Command::new(program.file()?).arg(flag).output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    let mut numbers = text.split(|letter: char| letter != '.' && !letter.is_ascii_digit());
    let found = numbers.find(|number| number.split('.').filter(|part| !part.is_empty()).count() == 3);
    Ok(found.with_context(|| format!("no version in {text:?}"))?.to_owned())
}

pub fn machine() -> Result<String> {
    let value = |text: &str, key: &str| {
        let rest = text.lines().find_map(|line| line.strip_prefix(key));
        rest.map_or("unknown", |rest| rest.trim_matches(['\t', ' ', ':', '=', '"'])).to_owned()
    };
    let (cpus, system) = (fs::read_to_string("/proc/cpuinfo")?, fs::read_to_string("/etc/os-release")?);
    let cores = cpus.lines().filter(|line| line.starts_with("processor")).count();
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let kernel = kernel.trim().split(['-', '+']).next().unwrap_or_default();
    Ok(format!("{} with {cores} cores, {}, Linux {kernel}", value(&cpus, "model name"), value(&system, "PRETTY_NAME")))
}
