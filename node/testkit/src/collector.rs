//! The real OpenTelemetry Collector behind mutual TLS. It writes what it receives to a file, which tests read.

use std::{fs, io::Read, path::PathBuf, process::Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::{manifest::resource, tool, until, upstream::Authority};

pub struct Collector {
    /// The URL for OTLP/gRPC.
    pub grpc: String,
    /// The URL for OTLP/HTTP.
    pub http: String,
    directory: TempDir,
    program: PathBuf,
    child: Option<Child>,
}

impl Collector {
    /// `None` where it isn't installed.
    pub async fn start() -> Option<Self> {
        let (program, directory) = (tool("telemetry/otelcol")?, tempfile::tempdir().unwrap());
        let ports = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = ports.map(|port| port.local_addr().unwrap());
        let [grpc, http] = addresses.map(|address| format!("https://{address}"));
        let mut this = Self { grpc, http, directory, program, child: None };
        let authority = Authority::new();
        let (certificate, key) = authority.certificate(&["127.0.0.1"]);
        let tls = json!({ "cert_file": "cert.pem", "key_file": "key.pem", "client_ca_file": "ca.pem" });
        let [grpc, http] = addresses.map(|address| json!({ "endpoint": address, "tls": tls }));
        let pipeline = json!({ "receivers": ["otlp"], "exporters": ["file"] });
        let config = json!({
            "receivers": { "otlp": { "protocols": { "grpc": grpc, "http": http } } },
            "exporters": { "file": { "path": "out.json", "flush_interval": "50ms" } },
            "service": {
                "telemetry": { "metrics": { "level": "none" } },
                "pipelines": { "logs": pipeline, "metrics": pipeline, "traces": pipeline },
            },
        });
        let texts = [authority.pem, certificate.pem(), key.serialize_pem(), config.to_string()];
        for (name, text) in ["ca.pem", "cert.pem", "key.pem", "config.yaml"].into_iter().zip(texts) {
            fs::write(this.path(name), text).unwrap();
        }
        this.run().await;
        Some(this)
    }

    /// Starts the process, with an empty file.
    pub async fn run(&mut self) {
        let mut command = Command::new(&self.program);
        command.args(["--config", "config.yaml"]).current_dir(&self.directory).stdin(Stdio::null()).kill_on_drop(true);
        let mut child = command.stderr(fs::File::create(self.path("errors")).unwrap()).spawn().unwrap();
        until("the collector", async || {
            assert!(child.try_wait().unwrap().is_none(), "{}", self.read("errors"));
            self.read("errors").contains("Everything is ready").then_some(())
        })
        .await;
        self.child = Some(child);
    }

    pub async fn kill(&mut self) {
        self.child.take().unwrap().kill().await.unwrap();
    }

    pub fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// A file that the collector is still writing may end in the middle of a character.
    pub fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).unwrap()).into_owned()
    }

    /// The resources that send everything here by gRPC. `telemetry` has the other members of `spec.telemetry`.
    pub fn manifests(&self, mut telemetry: Value) -> [Value; 2] {
        let mut secret = resource("Secret", "otlp-client", json!({ "data": { "value": self.read("cert.pem") } }));
        secret["data"] = json!({ "value": self.read("key.pem") });
        let tls = json!({ "trustedCAs": [self.read("ca.pem")], "clientCertificate": { "fromSecret": "otlp-client" } });
        telemetry["receivers"] = json!([{ "name": "main", "endpoint": self.grpc, "protocol": "GRPC", "tls": tls }]);
        telemetry["metrics"]["interval"] = json!({ "seconds": 1 });
        [secret, resource("ClusterConfig", "default", json!({ "telemetry": telemetry }))]
    }

    /// All items of a signal (`Logs`, `Spans` or `Metrics`), each with its `resource`, and with plain JSON for values.
    pub fn all(&self, signal: &str) -> Vec<Value> {
        self.read("out.json").split_inclusive('\n').flat_map(|line| items(line, signal)).collect()
    }

    /// The newest item that matches, once there is one. No line is parsed twice.
    pub async fn find(&self, signal: &str, matches: impl Fn(&Value) -> bool) -> Value {
        let (mut file, mut unparsed) = (fs::File::open(self.path("out.json")).unwrap(), Vec::new());
        until(&format!("one of the {signal}"), async || {
            file.read_to_end(&mut unparsed).unwrap();
            let end = unparsed.iter().rposition(|byte| *byte == b'\n')?;
            let lines = String::from_utf8(unparsed.drain(..=end).collect()).unwrap();
            lines.split_inclusive('\n').rev().find_map(|line| items(line, signal).into_iter().rfind(&matches))
        })
        .await
    }

    /// The final log record of the request with this id.
    pub async fn record(&self, id: &str) -> Value {
        self.find("Logs", |log| log["body"]["metadata"]["id"] == id).await
    }

    /// The spans of the request to this path, the server span first.
    pub async fn trace(&self, path: &str) -> Vec<Value> {
        let server = self.find("Spans", |span| span["attributes"]["url.path"] == path).await;
        self.all("Spans").into_iter().filter(|span| span["traceId"] == server["traceId"]).collect()
    }
}

/// The items in one line of the collector's file. There are none if the line is incomplete or has another signal.
fn items(line: &str, signal: &str) -> Vec<Value> {
    let outer = format!("resource{signal}");
    if !line.ends_with('\n') || !line[2..].starts_with(&outer) {
        return Vec::new();
    }
    let inner = if signal == "Logs" { "logRecords".to_owned() } else { signal.to_lowercase() };
    let request = plain(&serde_json::from_str::<Value>(line).unwrap()[&outer][0]);
    let mut items = request[format!("scope{signal}")][0][&inner].as_array().unwrap().clone();
    for item in &mut items {
        item["resource"] = request["resource"]["attributes"].clone();
    }
    items
}

/// Turns OTLP's `AnyValue`s and lists of `KeyValue`s into what they stand for.
fn plain(value: &Value) -> Value {
    let list = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let map = |pairs: &Value| {
        list(pairs).iter().map(|pair| (pair["key"].as_str().unwrap().to_owned(), plain(&pair["value"]))).collect()
    };
    match value {
        Value::Array(items) => items.iter().map(plain).collect(),
        Value::Object(members) => match members.iter().next().map(|(key, value)| (key.as_str(), value)) {
            None => Value::Null,
            Some(("stringValue" | "boolValue" | "doubleValue", value)) => value.clone(),
            Some(("intValue", digits)) => digits.as_str().unwrap().parse().unwrap(),
            Some(("arrayValue", array)) => list(&array["values"]).iter().map(plain).collect(),
            Some(("kvlistValue", pairs)) => map(&pairs["values"]),
            _ => members
                .iter()
                .map(|(key, value)| (key.clone(), if key == "attributes" { map(value) } else { plain(value) }))
                .collect(),
        },
        _ => value.clone(),
    }
}

/// Asserts that `found` has the members of `expected`, at any depth. `null` stands for an absent member.
#[track_caller]
pub fn assert_has(found: &Value, expected: Value) {
    fn has(found: &Value, expected: &Value) -> bool {
        match expected {
            Value::Object(members) => members.iter().all(|(key, value)| has(&found[key], value)),
            _ => found == expected,
        }
    }
    assert!(has(found, &expected), "expected {expected}\n      in {found}");
}
