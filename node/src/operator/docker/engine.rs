//! Calls of Docker's Engine API, which Podman serves too.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::{Engine as _, engine::general_purpose::URL_SAFE};
use bytes::Bytes;
use http::{Request, StatusCode, request::Builder};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use octelium_api::container::registry;
use octelium_control::containers::Login;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::UnixStream,
    task::JoinSet,
    time::{sleep, timeout},
};

pub const NODE_LABEL: &str = "octelium.com/node";
pub const CONTAINER_LABEL: &str = "octelium.com/container";
pub const REVISION_LABEL: &str = "octelium.com/revision";
pub const PORT_LABEL: &str = "octelium.com/port";

/// For a call, which may wait for a container to stop.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
const PULL_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// Of the progress of a pull, only this much of the end is kept.
const TAIL_BYTES: usize = 16 << 10;

#[derive(Clone)]
pub struct Engine {
    pub socket: PathBuf,
    /// The value of [`NODE_LABEL`]. No other containers are listed.
    pub node: String,
}

/// An item of the list of containers.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Listed {
    pub id: String,
    /// `created`, `running`, `exited` and others.
    pub state: String,
    /// For people: `Exited (1) 2 seconds ago`.
    pub status: String,
    labels: BTreeMap<String, String>,
    ports: Option<Vec<Port>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Port {
    private_port: u32,
    public_port: Option<u16>,
}

impl Listed {
    pub fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    pub fn is_running(&self) -> bool {
        self.state == "running"
    }

    /// Where this machine reaches a port of the container.
    pub fn published(&self, port: u32) -> Option<SocketAddr> {
        let same = self.ports.iter().flatten().filter(|known| known.private_port == port && self.is_running());
        same.filter_map(|known| known.public_port).map(|public| ([127, 0, 0, 1], public).into()).next()
    }

    /// Where it gets requests.
    pub fn address(&self) -> Option<SocketAddr> {
        self.published(self.label(PORT_LABEL).parse().ok()?)
    }
}

impl Engine {
    /// The [`CONTAINER_LABEL`] of each container of this node, once the engine answers.
    pub async fn names(&self) -> Vec<String> {
        loop {
            match self.list(CONTAINER_LABEL).await {
                Ok(all) => return all.iter().map(|one| one.label(CONTAINER_LABEL).to_owned()).collect(),
                Err(_) => sleep(Duration::from_secs(5)).await,
            }
        }
    }

    /// Warns if other hosts can reach the ports that containers publish on 127.0.0.1. Docker 28 closed that way.
    pub async fn warn_if_exposed(&self) {
        let Ok((_, about)) = self.call(Request::get("/version"), None).await else { return };
        // Podman calls its component `Podman Engine`.
        let mut components = about["Components"].as_array().into_iter().flatten();
        let version = components.find(|one| one["Name"] == "Engine").and_then(|one| one["Version"].as_str());
        let is_old = |version: &&str| version.split('.').next().and_then(|major| major.parse().ok()) < Some(28_u32);
        if let Some(version) = version.filter(is_old) {
            tracing::warn!(
                version,
                "before Docker 28, other hosts on the local network can reach managed containers and bypass the gateway: upgrade Docker"
            );
        }
    }

    /// This node's containers that have a label: `name` or `name=value`.
    pub async fn list(&self, label: &str) -> Result<Vec<Listed>> {
        let filters = json!({ "label": [format!("{NODE_LABEL}={}", self.node), label] }).to_string();
        let request = Request::get(format!("/containers/json?all=true&filters={}", encoded(&filters)));
        let mut all: Vec<Listed> = serde_json::from_value(checked(self.call(request, None).await?)?)?;
        all.retain(|one| one.label(NODE_LABEL) == self.node);
        Ok(all)
    }

    /// Returns the new container's id, or `None` if its image isn't on this machine.
    pub async fn create(&self, name: &str, spec: &Value) -> Result<Option<String>> {
        match self.call(Request::post(format!("/containers/create?name={name}")), Some(spec)).await? {
            (StatusCode::NOT_FOUND, _) => Ok(None),
            answer => Ok(Some(checked(answer)?["Id"].as_str().context("the answer has no id")?.to_owned())),
        }
    }

    /// `action`: `start`, `stop` or `kill`.
    pub async fn act(&self, id: &str, action: &str) -> Result<()> {
        checked(self.call(Request::post(format!("/containers/{id}/{action}")), None).await?).map(drop)
    }

    pub async fn remove(&self, id: &str) -> Result<()> {
        self.act(id, "stop").await.ok(); // the removal kills what still runs
        checked(self.call(Request::delete(format!("/containers/{id}?force=true&v=true")), None).await?).map(drop)
    }

    pub async fn pull(&self, image: &str, login: Option<&Login>) -> Result<()> {
        // Without a tag, Docker would pull all tags.
        let tag = if image.rsplit('/').next().is_some_and(|last| last.contains(':')) { "" } else { "&tag=latest" };
        let mut request = Request::post(format!("/images/create?fromImage={}{tag}", encoded(image)));
        // Docker would show the password to whichever registry the image names.
        let is_for_image = |login: &&Login| login.server.replace("index.docker.io", "docker.io") == registry(image);
        if let Some(Login { server, username, password }) = login.filter(is_for_image) {
            let login = json!({ "username": username, "password": password.as_str(), "serveraddress": server });
            request = request.header("x-registry-auth", URL_SAFE.encode(login.to_string()));
        }
        // A failure may follow the status 200, as the last line of the progress.
        let pull = async {
            let (mut response, _connection) = send(self.connect().await?, request, None).await?;
            let mut tail = Vec::new();
            while let Some(frame) = response.frame().await {
                tail.extend(frame?.into_data().unwrap_or_default());
                tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
            }
            let last = tail.trim_ascii().rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
            let last = checked((response.status(), serde_json::from_slice(last).unwrap_or_default()))?;
            match last["errorDetail"]["message"].as_str().or(last["error"].as_str()) {
                Some(message) => bail!("{message}"),
                None => Ok(()),
            }
        };
        timeout(PULL_TIMEOUT, pull).await.context("the pull takes too long")?
    }

    async fn call(&self, request: Builder, body: Option<&Value>) -> Result<(StatusCode, Value)> {
        let call = async {
            let (response, _connection) = send(self.connect().await?, request, body).await?;
            let status = response.status();
            let body = Limited::new(response, ANSWER_BYTES_MAX).collect().await.map_err(|error| anyhow!(error))?;
            Ok((status, serde_json::from_slice(&body.to_bytes()).unwrap_or_default()))
        };
        timeout(CALL_TIMEOUT, call).await.context("containerSocket: the engine doesn't answer")?
    }

    async fn connect(&self) -> Result<UnixStream> {
        let stream = UnixStream::connect(&self.socket).await;
        stream.with_context(|| format!("containerSocket: connecting to {}", self.socket.display()))
    }
}

/// One request over HTTP/1.1. The connection ends when the set with its task is dropped.
pub(crate) async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    mut request: Builder,
    body: Option<&Value>,
) -> Result<(http::Response<Incoming>, JoinSet<hyper::Result<()>>)> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let connection = JoinSet::from_iter([connection]);
    if body.is_some() {
        request = request.header("content-type", "application/json");
    }
    let body = Full::<Bytes>::from(body.map(Value::to_string).unwrap_or_default());
    Ok((sender.send_request(request.header("host", "localhost").body(body)?).await?, connection))
}

fn checked((status, body): (StatusCode, Value)) -> Result<Value> {
    ensure!(status.as_u16() < 400, "{}", body["message"].as_str().unwrap_or(status.as_str()));
    Ok(body)
}

fn encoded(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
