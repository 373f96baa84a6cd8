//! The JSON Schemas in yaml-language-server, set up as `docs/src/editors.md` says. `.ci/tools/editor` installs it.

use std::{
    collections::HashMap,
    fs,
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, ChildStdin, Command, Stdio},
    sync::mpsc::{Receiver, sync_channel},
    thread,
    time::Duration,
};

use octelium_api::manifest::{self, Limits};
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::page::{Block, Page, repository};
use crate::{all_pages, skip};

/// Where the package has the schemas.
const INSTALLED: &str = "/usr/share/octelium/manual/schema";
const MANIFEST: &str = "manifests/shop.yaml";
const SERVICE: &str = "kind: Service\nmetadata: {name: shop}\nspec:\n  upstream: http://10.0.0.5:8080\n";

#[test]
fn the_manual_and_the_examples_have_no_mistakes() {
    let Some(mut editor) = Editor::start() else { return };
    let mut texts = Vec::new();
    for page in all_pages() {
        for block in page.blocks() {
            texts.extend(yaml_in(block).into_iter().map(|text| (format!("{}:{}", page.name, block.line), text)));
        }
    }
    for folder in ["examples", "api/tests/examples", "../shared/examples"] {
        add_files(&repository().join(folder), &mut texts);
    }

    let mut opened = Vec::new();
    for (place, text) in texts {
        // A file for kubectl may have resources of Kubernetes among ours.
        let documents = if is_manifest(&text) { vec![text.as_str()] } else { text.split("\n---\n").collect() };
        for document in documents {
            if is_manifest(document) {
                opened.push((editor.open(MANIFEST, document), place.clone()));
            } else if is_settings(document) {
                opened.push((editor.open("node.yaml", document), place.clone()));
            }
        }
    }
    let settings = opened.iter().filter(|(uri, _)| uri.ends_with("node.yaml")).count();
    let manifests = opened.len() - settings;
    println!("{manifests} manifests and {settings} files of settings");
    assert!(manifests >= 60 && settings >= 5);

    // A file without a schema has no mistakes either.
    for name in [MANIFEST, "node.yaml"] {
        let uri = editor.open(name, "typo: 1");
        assert!(!editor.mistakes(&uri).is_empty(), "{name} has no schema");
    }

    let mut mistakes = Vec::new();
    for (uri, place) in opened {
        mistakes.extend(editor.mistakes(&uri).iter().map(|mistake| format!("{place}: {mistake}")));
    }
    assert!(mistakes.is_empty(), "{mistakes:#?}");
}

#[test]
fn mistakes_are_marked() {
    let Some(mut editor) = Editor::start() else { return };
    let with_modeline = block_of_page("yaml");
    for (name, text, expected) in [
        (MANIFEST, format!("{SERVICE}  mode: SSH"), r#"5: Value is not accepted. Valid values: "HTTP""#),
        (MANIFEST, format!("{SERVICE}  isPublc: true"), "5: Property isPublc is not allowed"),
        (MANIFEST, format!("{SERVICE}  isTLS: true"), "5: TLS on a Service's own listener is not supported"),
        (MANIFEST, format!("{SERVICE}  timeout: soon"), "5: Expected a duration"),
        (MANIFEST, format!("{SERVICE}  config: {{llm: {{}}, mcp: {{}}}}"), "5: It can't be given with `mcp`"),
        (MANIFEST, format!("{SERVICE}---\n{SERVICE}  isDisabled: 1"), "10: Incorrect type"),
        ("elsewhere.yaml", format!("{with_modeline}sepc: {{}}"), "Property sepc is not allowed"),
        ("node.yaml", "domian: example.com".to_owned(), "1: Property domian is not allowed"),
        ("node.yaml", "cacheBytesMax: big".to_owned(), "1: Expected a size"),
    ] {
        let uri = editor.open(name, &text);
        let mistakes = editor.mistakes(&uri);
        assert!(mistakes.len() == 1 && mistakes[0].contains(expected), "{text}\n{mistakes:#?}");
    }
}

#[test]
fn completions_have_descriptions_and_leave_out_what_is_unsupported() {
    let Some(mut editor) = Editor::start() else { return };
    for (name, text, offered, hidden) in [
        (MANIFEST, "kind: ".to_owned(), "PolicyTest", "Region"),
        (MANIFEST, format!("{SERVICE}  is"), "isAnonymous", "isTLS"),
        (MANIFEST, format!("{SERVICE}  mode: "), "LLM", "SSH"),
        (MANIFEST, format!("{SERVICE}  mode: "), "HTTP", "MODE_UNSET"),
        (MANIFEST, format!("{SERVICE}  timeout:\n    s"), "seconds", "upstream"),
        ("node.yaml", "domain: example.com\ndata".to_owned(), "dataDir", "domain"),
    ] {
        let uri = editor.open(name, &text);
        let position = json!({"line": text.lines().count() - 1, "character": text.lines().last().unwrap().len()});
        let list = editor.call("textDocument/completion", json!({"textDocument": {"uri": uri}, "position": position}));
        let item = |label: &str| list["items"].as_array().unwrap().iter().find(|item| item["label"] == label);
        let description = item(offered).and_then(|item| item["documentation"].as_str());
        assert!(description.is_some_and(|text| text.contains(' ')), "{offered} after {text}: {list}");
        assert_eq!(item(hidden), None, "{text}");
    }
}

/// The block of the page in this language, with the repository's schemas in place of the package's.
fn block_of_page(language: &str) -> String {
    let page = Page::read("editors.md").unwrap();
    let block = page.blocks().find(|block| block.language == language).unwrap();
    let schemas = repository().join("docs/src/schema").canonicalize().unwrap();
    block.text.replace(INSTALLED, schemas.to_str().unwrap())
}

/// A block of YAML, or the here-documents of a block of commands.
fn yaml_in(block: &Block) -> Vec<String> {
    let body = |after: &str| {
        let (end, rest) = after.split_once('\n')?;
        Some(rest.split_once(&format!("\n{}\n", end.trim_matches('\'')))?.0.to_owned())
    };
    match block.language.as_str() {
        "yaml" if block.text.contains(INSTALLED) => vec![block_of_page("yaml")],
        "yaml" => vec![block.text.clone()],
        "sh" => block.text.split("<<").skip(1).filter_map(body).collect(),
        _ => Vec::new(),
    }
}

fn add_files(folder: &Path, texts: &mut Vec<(String, String)>) {
    for path in fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            add_files(&path, texts);
        } else if path.extension().is_some_and(|extension| extension == "yaml") {
            texts.push((path.display().to_string(), fs::read_to_string(&path).unwrap()));
        }
    }
}

/// The manual has other programs' YAML too. The tests of its pages see to it that ours can be read.
fn is_manifest(text: &str) -> bool {
    text.contains("kind") && manifest::parse_all("text", text, &Limits::default()).is_ok()
}

fn is_settings(text: &str) -> bool {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), text).unwrap();
    Settings::read(file.path()).is_ok()
}

/// An editor's side of the Language Server Protocol.
struct Editor {
    server: Child,
    input: ChildStdin,
    messages: Receiver<Value>,
    home: TempDir,
    /// Numbers the requests and the files.
    count: u32,
    /// The latest diagnostics of each file, by its URI.
    diagnostics: HashMap<String, Value>,
}

impl Editor {
    fn start() -> Option<Self> {
        let program = skip::tool("editor/node_modules/yaml-language-server/bin/yaml-language-server")?;
        // The patterns of `yaml.schemas` match nothing below a folder whose name begins with a dot, as the default does.
        let home = TempDir::with_prefix("editor").unwrap();
        let mut command = Command::new(skip::tool("editor/node/bin/node")?);
        command.arg(program).arg("--stdio").env_clear().env("HOME", home.path()).current_dir(home.path());
        let mut server = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

        let input = server.stdin.take().unwrap();
        let mut output = BufReader::new(server.stdout.take().unwrap());
        // There is room for all that the server says while the test is busy writing, so neither blocks the other.
        let (sender, messages) = sync_channel(10_000);
        thread::spawn(move || std::iter::from_fn(|| read_message(&mut output)).try_for_each(|it| sender.send(it)));

        let mut editor = Self { server, input, messages, home, count: 0, diagnostics: HashMap::new() };
        let root = format!("file://{}", editor.home.path().display());
        editor.call("initialize", json!({"processId": null, "rootUri": root, "capabilities": {}}));
        editor.send(json!({"method": "initialized", "params": {}}));
        // A file that is opened before the server has its settings would be checked without a schema.
        while editor.receive()["method"] != "workspace/configuration" {}
        Some(editor)
    }

    /// Opens a new file whose path ends in `name`, and returns its URI.
    fn open(&mut self, name: &str, text: &str) -> String {
        self.count += 1;
        let uri = format!("file://{}/{}/{name}", self.home.path().display(), self.count);
        let document = json!({"uri": uri, "languageId": "yaml", "version": 1, "text": text});
        self.send(json!({"method": "textDocument/didOpen", "params": {"textDocument": document}}));
        uri
    }

    /// The diagnostics of a file, each after the number of its line.
    fn mistakes(&mut self, uri: &str) -> Vec<String> {
        while !self.diagnostics.contains_key(uri) {
            self.receive();
        }
        let describe = |found: &Value| {
            let line = found["range"]["start"]["line"].as_u64().unwrap() + 1;
            format!("{line}: {}", found["message"].as_str().unwrap())
        };
        self.diagnostics[uri].as_array().unwrap().iter().map(describe).collect()
    }

    fn call(&mut self, method: &str, parameters: Value) -> Value {
        self.count += 1;
        self.send(json!({"id": self.count, "method": method, "params": parameters}));
        loop {
            let mut message = self.receive();
            if message["id"] == self.count && message["method"].is_null() {
                assert!(message["error"].is_null(), "{message}");
                return message["result"].take();
            }
        }
    }

    fn send(&mut self, mut message: Value) {
        message["jsonrpc"] = "2.0".into();
        let body = message.to_string();
        write!(self.input, "Content-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    }

    /// Waits for the server's next message, and responds if it is a request.
    fn receive(&mut self) -> Value {
        let message = self.messages.recv_timeout(Duration::from_secs(120)).expect("the server responds");
        let parameters = &message["params"];
        match message["method"].as_str() {
            Some("textDocument/publishDiagnostics") => {
                let uri = parameters["uri"].as_str().unwrap().to_owned();
                self.diagnostics.insert(uri, parameters["diagnostics"].clone());
            }
            Some("workspace/configuration") => {
                let section = |item: &Value| if item["section"] == "yaml" { settings() } else { json!({}) };
                let sections: Value = parameters["items"].as_array().unwrap().iter().map(section).collect();
                self.send(json!({"id": message["id"], "result": sections}));
            }
            Some(_) if !message["id"].is_null() => self.send(json!({"id": message["id"], "result": null})),
            _ => {}
        }
        message
    }
}

impl Drop for Editor {
    fn drop(&mut self) {
        self.server.kill().ok();
        self.server.wait().ok();
    }
}

/// The page's settings, with both stores off, because the server would download from them.
fn settings() -> Value {
    let of_page: Value = serde_json::from_str(&block_of_page("json")).unwrap();
    json!({"schemas": of_page["yaml.schemas"], "schemaStore": {"enable": false}, "kubernetesCRDStore": {"enable": false}})
}

/// Reads one message, or `None` once the server has ended.
fn read_message(output: &mut impl BufRead) -> Option<Value> {
    let head = output.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let length = head.filter_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok()).last()?;
    let mut body = vec![0; length];
    output.read_exact(&mut body).ok()?;
    serde_json::from_slice(&body).ok()
}
