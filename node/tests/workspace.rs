//! The workspace as `docs/src/architecture.md` draws it, and the pages that must not fall behind the code.

#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]

mod workspace {
    mod fields;
    mod formats;
    mod schema;
    mod tiers;
    mod uses;
}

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
const ROOMS: [(&str, &[&str]); 42] = [
    (".ci/wrap-up", &[]),
    ("actors", &["api", "consensus", "guard", "http", "llm", "mcp", "openapi", "plugins", "policy"]),
    ("api", &["catalog", "wire"]),
    ("api/catalog", &[]),
    ("api/files", &["api"]),
    ("api/formats/a2a", &["json", "mcp"]),
    ("api/formats/bill", &["llm"]),
    ("api/formats/git", &[]),
    ("api/formats/guard", &["llm"]),
    ("api/formats/http", &[]),
    ("api/formats/json", &[]),
    ("api/formats/llm", &["catalog", "json"]),
    ("api/formats/markdown", &[]),
    ("api/formats/mcp", &["json"]),
    ("api/formats/openapi", &[]),
    ("api/formats/translate", &["llm"]),
    ("api/nouns", &["api"]),
    ("api/platform", &[]),
    ("api/routes", &["api"]),
    ("api/tunnel", &["platform"]),
    ("api/wire", &[]),
    ("chaos-tests", &["actors", "api", "consensus"]),
    // Runs whole processes and links none of them. The guards alone are also measured by themselves.
    ("chaos-tests/bench", &["api", "consensus", "guard"]),
    ("chaos-tests/bench/voice-load", &[]),
    (
        "chaos-tests/fuzz",
        &[
            "a2a",
            "actors",
            "api",
            "bill",
            "consensus",
            "control",
            "files",
            "git",
            "guard",
            "http",
            "http1",
            "http2",
            "llm",
            "login",
            "markdown",
            "mcp",
            "nouns",
            "openapi",
            "platform",
            "plugins",
            "policy",
            "portal",
            "proxy",
            "records",
            "routes",
            "tokens",
            "translate",
            "tunnel",
        ],
    ),
    ("cli", &["api", "bill", "files", "llm", "mcp", "nouns", "openapi", "platform", "routes", "sandbox", "tunnel"]),
    ("cli/sandbox", &["platform"]),
    ("consensus", &["api", "platform"]),
    ("k8s", &["api", "consensus", "control", "routes"]),
    (
        "node",
        &[
            "actors",
            "api",
            "consensus",
            "control",
            "files",
            "http",
            "http1",
            "http2",
            "k8s",
            "llm",
            "login",
            "nouns",
            "openapi",
            "platform",
            "policy",
            "portal",
            "proxy",
            "records",
            "telemetry",
            "testkit",
            "tokens",
            "tunnel",
        ],
    ),
    (
        "node/control",
        &[
            "actors",
            "api",
            "consensus",
            "http",
            "llm",
            "login",
            "mcp",
            "openapi",
            "policy",
            "records",
            "tokens",
            "tunnel",
        ],
    ),
    ("node/http1", &["http"]),
    ("node/http2", &["http", "http1"]),
    ("node/login", &["api", "http"]),
    ("node/portal", &["actors", "api", "control", "files", "mcp", "nouns", "openapi", "tokens"]),
    (
        "node/proxy",
        &[
            "a2a",
            "actors",
            "api",
            "consensus",
            "git",
            "guard",
            "http",
            "http1",
            "http2",
            "json",
            "llm",
            "markdown",
            "mcp",
            "openapi",
            "platform",
            "plugins",
            "policy",
            "records",
            "telemetry",
            "tokens",
            "translate",
            "tunnel",
        ],
    ),
    ("node/records", &[]),
    ("node/telemetry", &[]),
    ("node/testkit", &["api", "control", "node", "routes", "tokens", "tunnel"]),
    ("node/tokens", &["api", "consensus"]),
    ("plugins", &["api", "http", "json", "openapi", "policy"]),
    ("policy", &["api"]),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the room lies in the workspace").to_owned()
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn cargo(arguments: &[&str]) -> String {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| env!("CARGO").to_owned());
    let output = Command::new(cargo).args(arguments).arg("--offline").current_dir(root()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("cargo writes UTF-8")
}

fn packages() -> Vec<Value> {
    let metadata: Value =
        serde_json::from_str(&cargo(&["metadata", "--format-version=1", "--no-deps"])).expect("cargo writes JSON");
    let packages = metadata["packages"].as_array().expect("there are packages");
    // These replace dependencies.
    let patches = ["lru", "no-proofs-macros", "vstd"];
    packages.iter().filter(|package| patches.iter().all(|name| package["name"] != *name)).cloned().collect()
}

/// Each package that Cargo would compile, with its features.
fn features(selection: &[&str]) -> BTreeSet<String> {
    let tree = cargo(&[&["tree", "--color=never", "--prefix=none", "--format={p} {f}"], selection].concat());
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn the_tests_compile_nothing_again_that_cargo_programs_has_built() {
    let (programs, tests) = (features(&["--workspace", "--edges=no-dev"]), features(&["--workspace"]));
    let again: Vec<_> = programs.difference(&tests).collect();
    assert!(again.is_empty(), "tests add features to {again:#?}: add them in chaos-tests/Cargo.toml too");
}

#[test]
fn only_a_build_of_the_whole_workspace_can_inject_faults() {
    let can_inject =
        |selection| features(selection).iter().any(|line| line.split([' ', ',']).any(|word| word == "planted"));
    assert!(can_inject(&["--workspace", "--edges=no-dev"]));
    assert!(!can_inject(&["--edges=no-dev"]));
}

#[test]
fn the_count_of_skipped_tests_comes_last() {
    assert_eq!(packages().iter().filter_map(|package| package["name"].as_str()).max(), Some("octelium-wrap-up"));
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

/// The modules of `node/src`, lowest first.
const LAYERS: &str = "data_dir join_token tasks startup outbound config sealed system certificates archive probes operator cluster tunnel telemetry \
                      endpoints served files listener pod admin node quickstart policy_test";

/// The modules of `node/control/src`, lowest first.
const CONTROL_LAYERS: &str = "change resources reports identity cluster events notify probes explain pools rpc";

/// The path, layer and code of each file of a library, except its root. Comments are left out.
fn layered_files(top: &str, layers: &str) -> Vec<(PathBuf, usize, String)> {
    let top = root().join(top);
    let (mut paths, mut files) = (vec![top.clone()], Vec::new());
    while let Some(path) = paths.pop() {
        let relative = path.strip_prefix(&top).unwrap();
        if path.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension() == Some("rs".as_ref()) && !["lib.rs", "main.rs"].map(Path::new).contains(&relative) {
            let module = name_at(relative.to_str().unwrap());
            let layer = layers.split(' ').position(|layer| layer == module);
            let text = fs::read_to_string(&path).unwrap();
            let code = text.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//")).collect();
            files.push((relative.to_owned(), layer.unwrap_or_else(|| panic!("{module} has no layer")), code));
        }
    }
    files
}

/// The identifier or `*` with which `text` begins.
fn name_at(text: &str) -> &str {
    text.split(|sign: char| !sign.is_alphanumeric() && !matches!(sign, '_' | '*')).next().unwrap_or_default()
}

/// The names at the crate's root that a path or a tree of imports reaches, from a module `depth` levels below the root.
fn root_names(path: &str, depth: usize) -> Vec<&str> {
    let path = path.trim_start();
    if let Some(rest) = path.strip_prefix("crate::") {
        return root_names(rest, 0);
    }
    if let Some(rest) = path.strip_prefix("super::") {
        return root_names(rest, depth.saturating_sub(1));
    }
    let (mut braces, mut names) = (0, Vec::new());
    for (at, sign) in path.char_indices() {
        braces += i32::from(sign == '{') - i32::from(sign == '}');
        match (braces, sign) {
            (..=0, _) => break,
            (1, '{' | ',') => names.extend(root_names(&path[at + 1..], depth)),
            _ => {}
        }
    }
    match (depth, name_at(path)) {
        (_, "") => names,
        // The last two give the root itself another name.
        (0, name) | (1, name @ "super") | (_, name @ "crate") => vec![name],
        _ => names,
    }
}

/// The same for all paths in a formatted file.
fn imports(code: &str, depth: usize) -> BTreeSet<&str> {
    let (mut names, mut inline_modules, mut start) = (BTreeSet::new(), Vec::new(), 0);
    for line in code.split_inclusive('\n') {
        let indent = line.len() - line.trim_start().len();
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [.., "mod", _, "{"] => inline_modules.push(indent),
            ["}"] => inline_modules.retain(|opened| *opened != indent),
            _ => {}
        }
        for word in ["crate::", "super::", "crate as ", "super as "] {
            for (at, _) in line.match_indices(word) {
                names.extend(root_names(&code[start + at..], depth + inline_modules.len()));
            }
        }
        start += line.len();
    }
    names
}

/// Beside lower layers, a file may name only the types that `lib.rs` defines. A re-export would hide its layer.
fn assert_layered(top: &str, layers: &str) {
    let lib = read(&format!("{top}/lib.rs"));
    let is_shared = |name: &str| {
        ["struct ", "enum "].iter().flat_map(|item| lib.split(item).skip(1)).any(|rest| name_at(rest) == name)
    };
    for (path, layer, code) in layered_files(top, layers) {
        for import in imports(&code, path.iter().count()) {
            let is_allowed = is_shared(import) || layers.split(' ').take(layer + 1).any(|lower| lower == import);
            assert!(is_allowed, "{top}/{} imports `{import}`, which is no lower layer", path.display());
        }
    }
}

#[test]
fn the_modules_of_the_node_import_only_lower_ones() {
    assert_layered("node/src", LAYERS);
}

#[test]
fn the_layers_of_control_import_only_lower_ones() {
    assert_layered("node/control/src", CONTROL_LAYERS);
}

/// The modules of `node/proxy/src`, lowest first. Those on one line may import each other.
const PROXY_LAYERS: [&str; 6] = [
    "hex memo random route_context share tap",
    "inbound identity decision upstream observe plugins guard grpc metering \
     budgets built_in entrance exchange protocol respond response_guard shutdown",
    "a2a",
    "llm",
    "mcp",
    "boxed console_call dependencies pipeline playground pools rehearsal",
];

/// The files and folders that may import a higher module.
const PROXY_EXCEPTIONS: [(&str, &str); 8] = [
    ("protocol", "a2a"),
    ("protocol", "llm"),
    ("protocol", "mcp"),
    // These send requests of their own through the pipeline's stages.
    ("plugins/cache", "pipeline"),
    ("llm/dialect/fallbacks", "pipeline"),
    ("llm/stages", "pipeline"),
    ("llm/voice/admit", "pipeline"),
    ("mcp/api", "pipeline"),
];

#[test]
fn the_proxy_reaches_models_and_mcp_only_through_protocol() {
    let layer = |module: &str| PROXY_LAYERS.iter().position(|line| line.split(' ').any(|name| name == module));
    for (path, _, code) in layered_files("node/proxy/src", &PROXY_LAYERS.join(" ")) {
        let module = name_at(path.to_str().unwrap());
        let may_use = |other: &str| {
            let is_other_protocol = matches!((module, other), ("mcp", "llm") | ("llm" | "mcp", "a2a"));
            let is_lower = layer(other).is_some() && layer(other) <= layer(module) && !is_other_protocol;
            is_lower
                || PROXY_EXCEPTIONS.iter().any(|(from, to)| path.with_extension("").starts_with(from) && *to == other)
        };
        for import in imports(&code, path.iter().count()) {
            let is_shared = ["BUILT_IN_TIMEOUT", "Connection", "Now", "Proxy", "RouteContext"].contains(&import);
            assert!(is_shared || may_use(import), "node/proxy/src/{} may not import `{import}`", path.display());
        }
        // These reach a protocol's call without an import.
        let code = code.replace("(_)", "");
        for (protocol, ways) in [
            ("a2a", [".a2a()", "Protocol::A2a("]),
            ("llm", [".llm()", "Protocol::Llm("]),
            ("mcp", [".mcp()", "Protocol::Mcp("]),
        ] {
            let is_used = ways.iter().any(|way| code.contains(way));
            assert!(
                !is_used || may_use(protocol),
                "node/proxy/src/{} must ask `Protocol` about {protocol}",
                path.display()
            );
        }
    }
}

/// Any layer can add methods to these types, and a call needs no import. Calls are found by the usual names of receivers.
#[test]
fn the_layers_of_control_call_no_methods_of_higher_ones() {
    let files = layered_files("node/control/src", CONTROL_LAYERS);
    for owner in ["Control", "Inner", "Store", "Plan"] {
        let (opening, receiver) = (format!("\nimpl {owner} {{"), format!("{}.", owner.to_lowercase()));
        let (mut layers, mut calls) = (BTreeMap::new(), Vec::new());
        for (path, layer, code) in &files {
            let mut note_calls = |code: &str, receiver: &str| {
                let code: String = code.split_whitespace().collect();
                calls.extend(code.split(receiver).skip(1).map(|rest| (path, layer, name_at(rest).to_owned())));
            };
            note_calls(&code.replace("self.0.", "inner."), &receiver);
            for block in code.split(&opening).skip(1).filter_map(|rest| rest.split("\n}").next()) {
                layers.extend(block.split(" fn ").skip(1).map(|rest| (name_at(rest), layer)));
                note_calls(block, "self.");
            }
        }
        assert!(!calls.is_empty(), "nothing uses {owner}");
        for (path, layer, method) in calls {
            let is_allowed = layers.get(method.as_str()).is_none_or(|defined| *defined <= layer);
            assert!(is_allowed, "{} calls {owner}::{method} of a higher layer", path.display());
        }
    }
}

#[test]
fn imports_are_found_however_they_are_written() {
    for (code, depth, expected) in [
        ("use crate::{A, b::{c, d}};\nfn f() { $crate::e::f() }", 2, "A b e"),
        ("use super::{a, super::b};\nuse super::super::{c::d, e};", 2, "b c e"),
        ("mod tests {\n    use super::*;\n    use super::super::a;\n}\nuse super::b;", 1, "a b"),
        ("use crate::*;\nuse crate as a;\nuse super::super as b;", 2, "* crate super"),
        ("pub(crate) use super::super::a;", 3, ""),
    ] {
        assert_eq!(Vec::from_iter(imports(code, depth)).join(" "), expected, "{code}");
    }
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
        [name.replace("GatewayApi", "GatewayAPI"), env.to_owned(), format!("--{flag}")]
    };
    command.get_arguments().map(setting).collect()
}

#[test]
fn every_setting_has_its_row_and_every_row_its_setting() {
    let page = read("docs/src/configuration.md");
    let rows = |heading: &str| {
        let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
        section.lines().filter(|line| line.starts_with("| `")).collect::<Vec<&str>>()
    };
    let mut of_file = Vec::new();
    for [name, env, flag] in settings::<Settings>() {
        // The page gives this rule instead of each variable.
        assert_eq!(env, format!("OCTELIUM_NODE_{}", flag[2..].replace('-', "_").to_uppercase()));
        of_file.push(format!("| `{name}` |"));
    }
    let of_quickstart: Vec<String> =
        settings::<Options>().iter().map(|[_, env, flag]| format!("| `{flag}` | `{env}` |")).collect();
    for (rows, starts) in [(rows("Settings"), of_file), (rows("`octelium-node quickstart`"), of_quickstart)] {
        for start in &starts {
            let count = rows.iter().filter(|row| row.starts_with(start.as_str())).count();
            assert_eq!(count, 1, "no row begins with {start}");
        }
        assert_eq!(rows.len(), starts.len(), "a row has no setting");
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
fn every_page_is_listed_and_every_link_leads_somewhere() {
    let top = root().join("docs/src");
    let mut all = BTreeSet::new();
    pages(&top, &mut all);
    let mut listed = BTreeSet::new();
    for index in ["docs/src/SUMMARY.md", "CONTRIBUTING.md", "docs/src/adr/README.md"] {
        let path = root().join(index);
        listed.extend(links(&read(index)).map(|(file, _)| path.with_file_name(file)));
    }
    let unlisted: Vec<_> = all.iter().filter(|page| !listed.contains(&top.join(page))).collect();
    assert!(unlisted.is_empty(), "no index lists {unlisted:?}");
    let at_the_root = ["README.md", "CONTRIBUTING.md", "SECURITY.md"].map(|name| root().join(name));
    let of_examples =
        fs::read_dir(root().join("examples")).unwrap().map(|entry| entry.unwrap().path().join("README.md"));
    for page in all.iter().map(|page| top.join(page)).chain(at_the_root).chain(of_examples) {
        let text = fs::read_to_string(&page).unwrap();
        for (file, anchor) in links(&text) {
            let target = if file.is_empty() { page.clone() } else { page.parent().unwrap().join(file) };
            assert!(target.exists(), "{}: {file} leads nowhere", page.display());
            let is_found = anchor.is_empty() || has_anchor(&fs::read_to_string(&target).unwrap(), anchor);
            assert!(is_found, "{}: {file} has no heading #{anchor}", page.display());
        }
    }
}

#[test]
fn every_failure_mode_names_tests_that_exist() {
    let mut paths = Vec::from(["actors/src", "chaos-tests/tests", "consensus/src", "node"].map(|top| root().join(top)));
    let mut code = String::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            code += &fs::read_to_string(path).unwrap();
        }
    }
    let functions: BTreeSet<_> = code.split("fn ").map(name_at).collect();
    let page = read("docs/src/failure-modes.md");
    for row in page.split_once("|---|\n").unwrap().1.lines() {
        let tests = row.split_once("<!-- tests: ").and_then(|(_, rest)| rest.strip_suffix(" --> |"));
        assert!(tests.is_some_and(|tests| tests.split(' ').all(|test| functions.contains(test))), "{row}");
    }
}
