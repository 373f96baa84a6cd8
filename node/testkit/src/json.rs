//! A caller of the control API that speaks JSON over HTTP/1.1.

use serde_json::Value;

use super::{
    cluster::Cluster,
    http::{Answer, Call, Connection, post},
};

pub const HOST: &str = "octelium-api";

/// One connection, for any number of calls and callers.
pub struct JsonApi(pub Connection);

impl JsonApi {
    pub async fn connect(cluster: &Cluster) -> Self {
        Self(cluster.connect_tls(HOST).await)
    }

    /// The status and body of the answer. `path`: `/package.Service/Method`.
    pub async fn call(&mut self, path: &str, message: &Value, token: &str) -> (u16, Value) {
        let answer = self.send(&request(path, message.to_string()).token(token)).await;
        (answer.status, answer.json())
    }

    pub async fn send(&mut self, request: &Call) -> Answer {
        self.0.call(request).await
    }
}

/// A call without a token.
pub fn request(path: &str, body: impl AsRef<[u8]>) -> Call {
    post(HOST, path, body).header("Content-Type", "application/json")
}

/// The path of a method of `core.v1.MainService`.
pub fn core(method: &str) -> String {
    format!("/octelium.api.main.core.v1.MainService/{method}")
}

/// The path of a method of `ControlService`.
pub fn control(method: &str) -> String {
    format!("/octelium.control.v1.ControlService/{method}")
}
