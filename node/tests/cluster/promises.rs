//! What a release offered goes on working: commands, flags, environment variables, settings and metrics.

use std::{collections::BTreeSet, fs, path::Path};

use octelium_node::config::Settings;
use tokio::process::Command;

use crate::support::{
    cluster::Cluster,
    http::{Connection, get},
    process::client_program,
    soon,
};

/// The surface of the releases up to 0.7.0, one a line. `UPDATE=1` writes it: for a release alone, and never to make a change pass.
const RELEASED: &str = "tests/cluster/promises.txt";

fn is_update() -> bool {
    std::env::var_os("UPDATE").is_some()
}

/// Commands, flags and variables that `--help` shows, of a program and its released commands. An update adds the listed ones.
async fn commands(program: &Path, words: &mut Vec<String>, released: &str, found: &mut BTreeSet<String>) {
    let mut help = Command::new(program);
    help.args(&*words).arg("--help").env_clear().kill_on_drop(true);
    let output = soon("the help", help.output()).await.unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let name = program.file_name().unwrap().to_str().unwrap();
    let command = [&[name.to_owned()], &words[..]].concat().join(" ");
    let (mut heading, mut below) = ("", BTreeSet::new());
    assert!(output.status.success(), "gone: {command}");
    let earlier = released.lines().filter_map(|line| line.strip_prefix(command.as_str())?.strip_prefix(' '));
    below.extend(earlier.filter(|rest| !rest.starts_with(['-', '$']) && !rest.contains(' ')).map(str::to_owned));
    for line in text.lines() {
        let word = line.trim_start();
        let is_task = command == "octeliumctl" && !matches!(heading, "Global options" | "Exit codes");
        let lists_commands = is_update() && (is_task || matches!(heading, "Commands" | "Nouns"));
        match line.strip_suffix(':') {
            Some(title) if !line.starts_with(' ') => heading = title,
            // Two spaces stand before a command; more, before the rest of its description.
            _ if lists_commands && line.starts_with("  ") && !line.starts_with("   ") => {
                below.extend(word.split("  ").next().unwrap().split(", ").map(str::to_owned));
            }
            _ => {}
        }
        // Every command shows these again.
        let owner = if heading == "Global options" { name } else { &command };
        if word.starts_with('-') {
            let flags = word.split("  ").next().unwrap().split([' ', ',', '=', '[', '<']);
            found.extend(flags.filter(|flag| flag.starts_with('-')).map(|flag| format!("{owner} {flag}")));
        }
    }
    // Wherever lines are broken.
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let variables = text.split("[env: ").skip(1).filter_map(|rest| rest.split(['=', ']']).next());
    found.extend(variables.map(|variable| format!("{name} ${variable}")));
    found.insert(command);
    for next in below.into_iter().filter(|next| next != "help") {
        words.push(next);
        Box::pin(commands(program, words, released, found)).await;
        words.pop();
    }
}

async fn metrics(found: &mut BTreeSet<String>) {
    // With a receiver, the exporter has metrics too.
    let otlp_endpoint = Some(format!("http://127.0.0.1:{}", crate::ports::reserve(1)));
    let settings = Settings { metrics_listen: Some("127.0.0.1:0".to_owned()), otlp_endpoint, ..Settings::default() };
    let cluster = Cluster::with(settings).await;
    let address = cluster.node.metrics.as_ref().unwrap().address;
    let answer = Connection::plain(address).await.call(&get("metrics", "/metrics")).await;
    let text = answer.text();
    found.extend(text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(|line| format!("metric {line}")));
    for (name, labels) in text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('{')) {
        let mut parts: Vec<_> = labels.split("=\"").collect();
        parts.pop(); // the last value
        let labels = parts.iter().filter_map(|part| part.rsplit(',').next());
        found.extend(labels.map(|label| format!("metric {name} {{{label}}}")));
    }
}

#[tokio::test]
async fn what_a_release_offered_is_there() {
    let Some(octeliumctl) = client_program("octeliumctl") else { return };
    let Some(octelium) = client_program("octelium") else { return };
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(RELEASED);
    let released = fs::read_to_string(&path).unwrap();
    let mut found = BTreeSet::new();
    for program in [Path::new(env!("CARGO_BIN_EXE_octelium-node")), &octeliumctl, &octelium] {
        commands(program, &mut Vec::new(), &released, &mut found).await;
    }
    metrics(&mut found).await;
    if is_update() {
        return fs::write(path, found.into_iter().map(|line| line + "\n").collect::<String>()).unwrap();
    }
    // A lone `-` is no flag, but the bullet of a list in the help. Nor is `--tool:`, with which a wrapped line began.
    let gone: Vec<_> = released
        .lines()
        .filter(|line| !line.ends_with(" -") && !line.ends_with(" --tool:") && !found.contains(*line))
        .collect();
    assert!(released.lines().count() > 200 && gone.is_empty(), "gone: {gone:#?}");
}
