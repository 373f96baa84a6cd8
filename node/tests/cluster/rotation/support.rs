//! Three nodes with a Service that needs a Secret, and an administrator's command line.

use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use octelium_api::control::{GetRotationRequest, Rotation};
use serde_json::json;
use tempfile::TempDir;
use tokio::{net::TcpStream, process::Command};

use crate::{
    fixtures::nodes::Member,
    nodes::three_at,
    ports::free,
    support::{
        api::Api,
        cluster::DOMAIN,
        http::{Connection, get, tls_client},
        manifest::{secret, service},
        process::client_program,
        shell::Run,
        until,
        upstream::{Reply, Upstream, answer},
    },
};

/// A file of the site.
pub const PASSPHRASE: &str = "passphrase";
/// Between two requests of one caller, so that the tests leave the processors to the nodes.
pub const PACE: Duration = Duration::from_millis(50);
const SECRET: &str = "for-the-upstream";
/// A command may wait for several elections and starts.
const COMMAND_WITHIN: Duration = Duration::from_secs(120);

pub struct Site {
    pub members: Vec<Member>,
    pub places: [String; 3],
    /// An access token for the Service `api`, whose path `/endless` never ends its response.
    pub token: String,
    /// An access token of root.
    pub root: String,
    program: PathBuf,
    directory: TempDir,
    _upstream: Upstream,
}

impl Site {
    /// `None` where there is no `octeliumctl`.
    pub async fn start() -> Option<Self> {
        rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
        let (program, places) = (client_program("octeliumctl")?, [free(), free(), free()].map(|at| at.to_string()));
        let members = three_at(&places).await;
        let upstream = Upstream::start(|seen| match seen.header("authorization") {
            _ if seen.target == "/endless" => {
                Reply::Bytes(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nmore".to_vec())
            }
            Some(shown) if shown.ends_with(SECRET) => answer("200 OK", &[], "ok"),
            _ => answer("418 No Secret", &[], ""),
        });
        let (upstream, api) = (upstream.await, members[0].api(&members[0]).await);
        let http = json!({ "auth": { "bearer": { "fromSecret": "upstream-key" } }, "header": { "identityToken": {} } });
        let more = json!({ "config": { "http": http } });
        api.apply(&[secret("upstream-key", SECRET), service("api", &upstream.url(), more)]).await;
        let (token, directory) = (api.caller("alice").await, tempfile::tempdir().unwrap());
        let mut site = Self { members, places, token, root: String::new(), program, directory, _upstream: upstream };
        for name in ["ca.pem", "old-ca.pem"] {
            fs::copy(site.members[0].process().ca_file(), site.path(name)).unwrap();
        }
        fs::write(site.path(PASSPHRASE), "correct horse battery").unwrap();
        fs::set_permissions(site.path(PASSPHRASE), fs::Permissions::from_mode(0o600)).unwrap();
        let root_token = fs::read_to_string(site.members[0].data().join("root.token")).unwrap();
        site.ok(&["login", "--auth-token", &root_token]).await;
        site.root = site.ok(&["token"]).await.trim().to_owned();
        for member in &site.members {
            until("the Service", async || (status(member, &site.token).await == 200).then_some(())).await;
        }
        Some(site)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn shown(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Root at this node.
    pub fn api(&self, index: usize) -> Api {
        let process = self.members[index].process();
        Api::anonymous(process.https, &process.ca_file(), &format!("octelium-api.{DOMAIN}")).with(&self.root)
    }

    fn first_running(&self) -> usize {
        self.members.iter().position(|member| member.process.is_some()).unwrap()
    }

    pub async fn restart(&mut self, index: usize) {
        self.members[index].restart(&["--cluster-listen", &self.places[index]]).await;
    }

    /// Waits until the rotation is as wanted.
    pub async fn rotation(&self, what: &str, is_wanted: impl Fn(&Rotation) -> bool) -> Rotation {
        let (api, mut pace) = (self.api(self.first_running()), tokio::time::interval(4 * PACE));
        until(what, async || {
            pace.tick().await;
            let rotation = api.control().get_rotation(GetRotationRequest {}).await.ok()?.into_inner();
            is_wanted(&rotation).then_some(rotation)
        })
        .await
    }

    /// `octeliumctl` at the first node that runs.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let address = self.members[self.first_running()].process().https;
        let mut command = Command::new(&self.program);
        command.args(arguments).env_clear().env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_HOME", self.path("home"));
        command.env("OCTELIUM_ADDRESS", address.to_string()).env("OCTELIUM_CA_FILE", self.path("ca.pem"));
        command.stdin(std::process::Stdio::null()).kill_on_drop(true);
        command
    }

    pub async fn run(&self, arguments: &[&str]) -> Run {
        let output = tokio::time::timeout(COMMAND_WITHIN, self.command(arguments).output()).await.unwrap().unwrap();
        let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        Run { code: output.status.code().unwrap(), out, errors }
    }

    pub async fn ok(&self, arguments: &[&str]) -> String {
        self.run(arguments).await.ok()
    }

    pub async fn restore(&self, name: &str) {
        self.ok(&["restore", &self.shown(name), "--passphrase-file", &self.shown(PASSPHRASE), "--yes"]).await;
    }

    /// Checks that the nodes that run have the same [`key_files`], with one key each and none as before.
    pub fn assert_replaced(&self, before: &[String; 3]) -> [String; 3] {
        let after = key_files(&self.members[self.first_running()]);
        for member in self.members.iter().filter(|member| member.process.is_some()) {
            assert_eq!(key_files(member), after);
        }
        for (old, new) in before.iter().zip(&after) {
            assert!(old != new && new.matches("BEGIN").count() + new.matches("octelium-sealing").count() == 1);
        }
        after
    }
}

/// The sealing key, the nodes' CA and the callers' CA.
pub fn key_files(member: &Member) -> [String; 3] {
    ["sealing.key", "cluster/ca.pem", "ca.pem"].map(|name| fs::read_to_string(member.data().join(name)).unwrap())
}

/// Of a request to the Service `api`.
pub async fn status(member: &Member, token: &str) -> u16 {
    Connection::plain(member.process().http).await.call(&get("api", "/").token(token)).await.status
}

/// Whether a caller with this CA file accepts the node.
pub async fn trusts(address: SocketAddr, ca: &Path) -> bool {
    let stream = TcpStream::connect(address).await.unwrap();
    tls_client(ca, b"h2").connect(format!("octelium-api.{DOMAIN}").try_into().unwrap(), stream).await.is_ok()
}
