//! A real Kubernetes API server with its controllers, started by `k8s/testenv api`, and releases of the chart in it.
//! There is no kubelet: pods are created but never run, so a test starts nodes itself and writes the status of pods.

use std::{
    path::{Path, PathBuf},
    process::{Child, Stdio},
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{io::AsyncWriteExt, process::Command, sync::Mutex};

use crate::{
    fixtures::containers::{PATIENCE, eventually, pause},
    support::skip,
};

const TESTENV: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../k8s/testenv");
const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../k8s/chart");
const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/tools/kubernetes/bin");

/// How often the shared server checks whether any test still uses it.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// What kubectl says for a while after a CRD was created or changed, or the API server has started. Neither Helm nor `/readyz`
/// waits for discovery and the caches.
const NOT_SERVED_YET: [&str; 5] = [
    "the server doesn't have a resource type",
    "no matches for kind",
    "the server could not find the requested resource",
    "the server is currently unable to handle the request",
    "storage is (re)initializing",
];

fn program(name: &str) -> PathBuf {
    std::env::var_os("OCTELIUM_TESTENV_PROGRAMS").map_or_else(|| PathBuf::from(PROGRAMS), PathBuf::from).join(name)
}

/// Returns the standard output of a command that succeeds, or the standard error of one that fails.
pub async fn run(command: &mut Command, input: &str) -> Result<String, String> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    // A command may fail before it reads its input.
    let write = async move { stdin.write_all(input.as_bytes()).await.ok() };
    let (_, output) = tokio::join!(write, tokio::time::timeout(PATIENCE, child.wait_with_output()));
    let output = output.unwrap_or_else(|_| panic!("waited in vain: {command:?}")).unwrap();
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// etcd, the API server and the controllers. They end when this is dropped, or with the tests' process.
pub struct Server {
    supervisor: Child,
    directory: TempDir,
    namespaces: AtomicUsize,
    /// The first release that installed the CRDs of resources. Two first installations at once would both try to create them.
    crds_owner: Mutex<Option<String>>,
    /// What `kubectl api-resources` listed last.
    pub(super) resources: Mutex<Vec<Value>>,
}

impl Server {
    /// The server of all tests that run at the moment. `None` means that the test is skipped.
    pub async fn shared() -> Option<Arc<Self>> {
        static SHARED: Mutex<Weak<Server>> = Mutex::const_new(Weak::new());
        let mut shared = SHARED.lock().await;
        if let Some(server) = shared.upgrade() {
            return Some(server);
        }
        let server = Self::own().await?;
        *shared = Arc::downgrade(&server);
        // This reference bridges the gap between one test and the next.
        let kept = Arc::clone(&server);
        std::thread::spawn(move || {
            while Arc::strong_count(&kept) > 1 {
                std::thread::sleep(IDLE_CHECK_INTERVAL);
            }
        });
        Some(server)
    }

    /// A server for a test that stops it or changes CRDs. `None` means that the test is skipped.
    pub async fn own() -> Option<Arc<Self>> {
        if !program("kube-apiserver").exists() {
            skip("there is no kube-apiserver; .ci/tools/kubernetes installs it");
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        let mut command = std::process::Command::new(TESTENV);
        command.arg("api").env("OCTELIUM_TESTENV_STATE", directory.path()).stdin(Stdio::null()).stdout(Stdio::null());
        // With one thread, Kubernetes needs an eighth less CPU time.
        command.env("GOMAXPROCS", "1");
        let mut server = Self {
            supervisor: command.spawn().unwrap(),
            directory,
            namespaces: AtomicUsize::new(0),
            crds_owner: Mutex::new(None),
            resources: Mutex::default(),
        };
        eventually("the API server starts", async || {
            assert!(server.supervisor.try_wait().unwrap().is_none(), "k8s/testenv api has failed");
            server.file("ready").exists().then_some(())
        })
        .await;
        Some(Arc::new(server))
    }

    /// Kills the API server. etcd keeps its objects.
    pub async fn stop(&self) {
        self.testenv("stop-api").await;
    }

    /// Starts the API server again on the same port, and waits until it is ready.
    pub async fn start(&self) {
        self.testenv("start-api").await;
    }

    /// Installs the chart as `gateway` in a new namespace. `domain` and `image` have defaults here.
    pub async fn install(self: &Arc<Self>, values: Value) -> Release {
        let namespace = format!("test-{}", self.namespaces.fetch_add(1, Ordering::Relaxed));
        self.install_as(&namespace, "gateway", values).await
    }

    /// Installs or upgrades the release `name` in `namespace`.
    pub async fn install_as(self: &Arc<Self>, namespace: &str, name: &str, values: Value) -> Release {
        let mut all = json!({ "domain": "example.com", "image": { "repository": "registry.test/octelium" } });
        all.as_object_mut().unwrap().extend(values.as_object().unwrap().clone());
        let mut helm = self.client("helm", namespace);
        helm.args(["upgrade", "--install", "--create-namespace", name, CHART, "--values", "-"]);

        let release = format!("{namespace}/{name}");
        // Routes have a CRD of their own.
        let has_routes = all.get("ingress").or(all.get("gatewayAPI")).is_some();
        let mut owner = self.crds_owner.lock().await;
        if !has_routes && owner.as_ref().is_some_and(|owner| *owner != release) {
            // Comparing them takes most of Helm's time. `k8s/check` tests how releases share them.
            helm.arg("--set=crds.install=false");
            // The next costliest step downloads all schemas, although the API server checks each object itself.
            helm.arg("--disable-openapi-validation");
        } else if all["gitops"]["enabled"] != false {
            owner.get_or_insert(release);
        }
        run(&mut helm, &all.to_string()).await.unwrap();
        drop(owner);

        let release = Release {
            server: Arc::clone(self),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            kubeconfig: self.file(&format!("{namespace}.{name}.kubeconfig")),
        };
        let token = release.kubectl(&["create", "token", name, "--duration=24h"]).await;
        let mut config: Value = serde_json::from_str(&read(&self.file("admin.kubeconfig"))).unwrap();
        config["users"][0]["user"] = json!({ "token": token.trim() });
        config["contexts"][0]["context"]["namespace"] = json!(namespace);
        std::fs::write(&release.kubeconfig, config.to_string()).unwrap();
        release
    }

    /// Creates a namespace without a release. The result only serves to act there.
    pub async fn create_namespace(self: &Arc<Self>, namespace: &str) -> Release {
        let there = self.namespace(namespace);
        there.kubectl(&["create", "namespace", namespace]).await;
        there
    }

    /// The same for a namespace that exists.
    pub fn namespace(self: &Arc<Self>, namespace: &str) -> Release {
        let (server, namespace) = (Arc::clone(self), namespace.to_owned());
        Release { server, namespace, name: String::new(), kubeconfig: PathBuf::new() }
    }

    /// Bash with the administrator's kubectl and this project's programs. It stops at the first command that fails.
    pub fn shell(&self, script: &str) -> Command {
        let own = Path::new(env!("CARGO_BIN_EXE_octelium-node")).with_file_name("");
        let path = std::env::join_paths([program(""), own, "/usr/bin".into(), "/bin".into()]).unwrap();
        let mut command = Command::new("bash");
        command.env_clear().env("PATH", path).env("KUBECONFIG", self.file("admin.kubeconfig"));
        command.args(["-euo", "pipefail", "-c", script]);
        command
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    async fn testenv(&self, verb: &str) {
        run(Command::new(TESTENV).arg(verb).env("OCTELIUM_TESTENV_STATE", self.directory.path()), "").await.unwrap();
    }

    fn client(&self, name: &str, namespace: &str) -> Command {
        let mut command = Command::new(program(name));
        command.env_clear().env("HOME", self.directory.path()).env("KUBECONFIG", self.file("admin.kubeconfig"));
        // `kubectl diff` runs `diff`.
        command.env("PATH", "/usr/bin:/bin");
        // They end too soon for collecting garbage to be worth its time.
        command.env("GOGC", "off");
        command.args(["--namespace", namespace]);
        command
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let mut down = std::process::Command::new(TESTENV);
        down.arg("down").env("OCTELIUM_TESTENV_STATE", self.directory.path()).status().ok();
        self.supervisor.kill().ok();
        self.supervisor.wait().ok();
    }
}

pub(super) fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

/// An installed chart. Its methods act in its namespace, as the administrator of Kubernetes.
pub struct Release {
    pub server: Arc<Server>,
    pub namespace: String,
    pub name: String,
    /// For the setting `kubeconfig`: the release's ServiceAccount and namespace.
    pub kubeconfig: PathBuf,
}

impl Release {
    /// Runs kubectl with `input` on its standard input. The error is what it wrote to standard error.
    pub async fn try_kubectl(&self, arguments: &[&str], input: &str) -> Result<String, String> {
        let start = Instant::now();
        loop {
            match run(self.server.client("kubectl", &self.namespace).args(arguments), input).await {
                Err(error) if NOT_SERVED_YET.iter().any(|text| error.contains(text)) && start.elapsed() < PATIENCE => {
                    pause(start).await;
                }
                result => return result,
            }
        }
    }

    pub async fn kubectl(&self, arguments: &[&str]) -> String {
        self.try_kubectl(arguments, "").await.unwrap_or_else(|error| panic!("kubectl {arguments:?}: {error}"))
    }

    /// Applies YAML text or a JSON value.
    pub async fn apply(&self, manifest: impl ToString) {
        self.try_kubectl(&["apply", "--filename=-"], &manifest.to_string()).await.unwrap();
    }

    pub async fn list(&self, kind: &str) -> Vec<Value> {
        let list: Value = serde_json::from_str(&self.kubectl(&["get", kind, "--output=json"]).await).unwrap();
        list["items"].as_array().unwrap().clone()
    }

    /// Waits until the object exists and `holds` for it. A failure shows the object as it was last seen.
    pub async fn wait(&self, kind: &str, name: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let start = Instant::now();
        loop {
            match self.get(kind, name).await {
                Some(object) if holds(&object) => return object,
                last => assert!(start.elapsed() < PATIENCE, "waited in vain for {kind}/{name}: {:#}", json!(last)),
            }
            pause(start).await;
        }
    }

    /// The calls of the release's ServiceAccount so far, oldest first, from the audit log: `watch /api/v1/…?…`.
    pub fn calls(&self) -> Vec<String> {
        let account = format!("system:serviceaccount:{}:{}", self.namespace, self.name);
        read(&self.server.file("audit.log"))
            .lines()
            // The last line may be half written.
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .filter(|event| event["user"]["username"] == account.as_str())
            .map(|event| format!("{} {}", event["verb"].as_str().unwrap(), event["requestURI"].as_str().unwrap()))
            .collect()
    }
}
