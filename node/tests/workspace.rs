//! The workspace as `docs/src/architecture.md` draws it, and the pages that must not fall behind the code.

#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use clap::Args;
use octelium_node::{config::Settings, quickstart::Options};
use serde_json::Value;

/// Each package's place, and the packages of the workspace that it may know, its tests included.
/// A new arrow is a decision: it is drawn in `docs/src/architecture.md` and entered here.
const ROOMS: [(&str, &[&str]); 19] = [
    ("actors", &["api", "consensus", "http", "plugins", "policy"]),
    ("api", &[]),
    ("api/http", &[]),
    ("api/tunnel", &[]),
    ("chaos-tests", &["actors", "api", "consensus"]),
    // Runs whole processes and links none of them.
    ("chaos-tests/bench", &[]),
    (
        "chaos-tests/fuzz",
        &[
            "actors",
            "api",
            "consensus",
            "control",
            "http",
            "http1",
            "http2",
            "plugins",
            "policy",
            "proxy",
            "tokens",
            "tunnel",
        ],
    ),
    ("cli", &["api", "tunnel"]),
    ("consensus", &["api"]),
    ("k8s", &["api", "consensus", "control"]),
    (
        "node",
        &[
            "actors",
            "api",
            "consensus",
            "control",
            "http",
            "http1",
            "http2",
            "k8s",
            "policy",
            "proxy",
            "telemetry",
            "tokens",
            "tunnel",
        ],
    ),
    ("node/control", &["actors", "api", "consensus", "policy", "tokens", "tunnel"]),
    ("node/http1", &["http"]),
    ("node/http2", &["http", "http1"]),
    (
        "node/proxy",
        &["actors", "api", "consensus", "http", "http1", "http2", "plugins", "policy", "telemetry", "tokens"],
    ),
    ("node/telemetry", &[]),
    ("node/tokens", &["api", "consensus"]),
    ("plugins", &["api", "http", "policy"]),
    ("policy", &["api"]),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the room lies in the workspace").to_owned()
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn packages() -> Vec<Value> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| env!("CARGO").to_owned());
    let output = Command::new(cargo)
        .args(["metadata", "--format-version=1", "--no-deps", "--offline"])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo writes JSON");
    let packages = metadata["packages"].as_array().expect("there are packages");
    // These two have the names of the crates that they replace.
    packages.iter().filter(|package| package["name"] != "base2histogram" && package["name"] != "lru").cloned().collect()
}

#[test]
fn packages_are_named_after_their_rooms_and_know_only_whom_they_may() {
    let allowed: BTreeMap<_, _> = ROOMS.into_iter().collect();
    let mut seen = BTreeSet::new();
    for package in packages() {
        let manifest = Path::new(package["manifest_path"].as_str().expect("a path"));
        let place = manifest.parent().and_then(|place| place.strip_prefix(root()).ok()).expect("below the root");
        let place = place.to_str().expect("a plain name");
        let room = place.rsplit('/').next().unwrap_or(place);
        assert_eq!(package["name"], format!("octelium-{room}"), "the package in {place}/");
        let Some(allowed) = allowed.get(place) else { panic!("{place}/ is a new room: enter it with its arrows") };
        // Of every sort: what only tests or a build script know is an arrow too.
        for dependency in package["dependencies"].as_array().expect("a list") {
            let name = dependency["name"].as_str().expect("a name");
            if let Some(known) = name.strip_prefix("octelium-") {
                assert!(allowed.contains(&known), "{place} may not know {known}");
            }
        }
        seen.insert(place.to_owned());
    }
    assert!(
        seen.iter().map(String::as_str).eq(allowed.keys().copied()),
        "rooms that are gone: {allowed:?}, not {seen:?}"
    );
}

/// Served members that nothing in the node goes by, and why they are served all the same. A member that is none of these and read nowhere
/// would be accepted and do nothing: it is refused, or read.
const READ_BY_OTHERS: [(&str, &str); 6] = [
    ("attrs", "policies see them in `ctx`"),
    ("User.Spec.Info", "for people, and for policies in `ctx.user`"),
    ("Config.Data", "for programs that read Configs by the API"),
    ("Authenticator.Spec", "nothing makes Authenticators yet; what a backup has of them is kept"),
    ("Device.Spec", "the same"),
    ("listenHTTP2", "every Service is reached over HTTP/2 as well: there is nothing to switch on"),
];

/// Source files of the rooms that act on resources, without their tests: the words of each, in lower case and without underscores.
fn words_of_sources() -> Vec<BTreeSet<String>> {
    fn collect(below: &Path, into: &mut Vec<BTreeSet<String>>) {
        for entry in fs::read_dir(below).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                collect(&path, into);
            } else if path.extension().is_some_and(|extension| extension == "rs") && !path.ends_with("tests.rs") {
                let text = fs::read_to_string(&path).unwrap();
                let code = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
                let code: Vec<&str> = code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
                let code = code.join("\n");
                let words = code.split(|sign: char| !sign.is_ascii_alphanumeric() && sign != '_');
                into.push(words.map(|word| word.replace('_', "").to_ascii_lowercase()).collect());
            }
        }
    }
    let mut files = Vec::new();
    for room in ["actors", "consensus", "k8s", "node", "node/control", "node/proxy", "plugins", "policy"] {
        collect(&root().join(room).join("src"), &mut files);
    }
    files
}

#[test]
fn every_served_member_is_read() {
    let files = words_of_sources();
    let supported = read("api/src/supported.txt");
    let mut excused = BTreeSet::new();
    let lines = supported.lines().filter(|line| !line.starts_with('#'));
    for (message, members) in lines.filter_map(|line| line.split_once(": ")) {
        // What reads a member names the message, too, or the member that holds it.
        let parent = message.trim_end_matches(".Spec").rsplit('.').next().unwrap_or(message).to_ascii_lowercase();
        for member in members.split_whitespace() {
            let name = member.to_ascii_lowercase();
            let is_read = files.iter().any(|words| words.contains(&name) && words.contains(&parent));
            let excuse = READ_BY_OTHERS.iter().find(|(other, _)| *other == member || message.starts_with(other));
            match excuse {
                Some((other, _)) if !is_read => _ = excused.insert(*other),
                _ => assert!(
                    is_read,
                    "{message}.{member} is served, and nothing reads it: refuse it, or say why in READ_BY_OTHERS"
                ),
            }
        }
    }
    assert_eq!(excused.len(), READ_BY_OTHERS.len(), "an excuse isn't needed any more: only {excused:?} are");
}

/// `(name in a file, environment, flag)`, where there are such.
fn settings<A: Args>() -> Vec<[String; 3]> {
    let command = A::augment_args(clap::Command::new("settings"));
    let setting = |argument: &clap::Arg| {
        let flag = argument.get_long().expect("every setting has a flag");
        let env = argument.get_env().and_then(|env| env.to_str()).expect("every setting has a variable");
        let mut words = flag.split('-');
        let first = words.next().unwrap_or_default().to_owned();
        let name = words.fold(first, |name, word| name + &word[..1].to_uppercase() + &word[1..]);
        [name, env.to_owned(), format!("--{flag}")]
    };
    command.get_arguments().map(setting).collect()
}

#[test]
fn every_setting_has_its_row_and_every_row_its_setting() {
    let page = read("docs/src/configuration.md");
    let rows: Vec<&str> =
        page.lines().filter(|line| line.starts_with("| `") && line.contains("OCTELIUM_NODE_")).collect();
    let of_file = settings::<Settings>();
    let of_quickstart = settings::<Options>();
    for [name, env, flag] in &of_file {
        let row = format!("| `{name}` | `{env}` | `{flag}` |");
        assert_eq!(rows.iter().filter(|line| line.starts_with(&row)).count(), 1, "no row begins with {row}");
    }
    for [_, env, flag] in &of_quickstart {
        let row = format!("| `{flag}` | `{env}` |");
        assert_eq!(rows.iter().filter(|line| line.starts_with(&row)).count(), 1, "no row begins with {row}");
    }
    assert_eq!(rows.len(), of_file.len() + of_quickstart.len(), "a row has no setting");
}

/// `cargo install --git` doesn't read the repository's configuration.
#[test]
fn the_install_command_sets_the_variables_of_the_cargo_configuration() {
    let (page, configuration) = (read("docs/src/install.md"), read(".cargo/config.toml"));
    let command = page.lines().find(|line| line.contains("cargo install --locked --git")).unwrap();
    for line in configuration.lines().filter(|line| !line.starts_with('#') && *line != "[env]") {
        assert!(command.contains(&line.replace([' ', '"'], "")), "`{command}` lacks {line}");
    }
}

/// Paths of all pages below `docs/src`, relative to it.
fn pages(below: &Path, into: &mut BTreeSet<PathBuf>) {
    let top = root().join("docs/src");
    for entry in fs::read_dir(below).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            pages(&path, into);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            into.insert(path.strip_prefix(&top).unwrap().to_owned());
        }
    }
}

/// The file and the anchor of each link in `text` within the repository. Either may be empty.
fn links(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://")).map(|target| target.split_once('#').unwrap_or((target, "")))
}

/// Whether a heading in `text` has this anchor, as mdBook and GitHub make them.
fn has_anchor(text: &str, anchor: &str) -> bool {
    text.lines().filter(|line| line.starts_with('#')).any(|line| {
        let words = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.chars().filter(|sign| sign.is_alphanumeric() || matches!(sign, '-' | '_')).eq(anchor.chars())
    })
}

#[test]
fn every_page_is_in_the_summary_and_every_link_leads_somewhere() {
    let top = root().join("docs/src");
    let mut all = BTreeSet::new();
    pages(&top, &mut all);
    let summary = read("docs/src/SUMMARY.md");
    let listed: BTreeSet<PathBuf> = links(&summary).map(|(file, _)| PathBuf::from(file)).collect();
    let expected: BTreeSet<PathBuf> = all.iter().filter(|page| **page != Path::new("SUMMARY.md")).cloned().collect();
    assert_eq!(listed, expected);
    let readme = root().join("README.md");
    for page in all.iter().map(|page| top.join(page)).chain([readme]) {
        let text = fs::read_to_string(&page).unwrap();
        for (file, anchor) in links(&text) {
            let target = if file.is_empty() { page.clone() } else { page.parent().unwrap().join(file) };
            assert!(target.exists(), "{}: {file} leads nowhere", page.display());
            let is_found = anchor.is_empty() || has_anchor(&fs::read_to_string(&target).unwrap(), anchor);
            assert!(is_found, "{}: {file} has no heading #{anchor}", page.display());
        }
    }
}
