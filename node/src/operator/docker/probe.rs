//! Readiness and liveness probes, with the defaults and thresholds of Kubernetes.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Result, anyhow};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::rt::{TokioExecutor, TokioIo};
use octelium_api::container::{Probe, probe::Type};
use tokio::{
    net::TcpStream,
    task::JoinSet,
    time::{Instant, timeout},
};

use super::engine::{self, Listed};

/// An engine's proxy accepts every connection, and closes it within this time if the container doesn't listen.
const PROXY_CLOSES_WITHIN: Duration = Duration::from_millis(300);
/// An empty `HealthCheckRequest` and the answer SERVING, each in its gRPC frame.
const GRPC_CHECK: &[u8] = &[0; 5];
const GRPC_SERVING: &[u8] = &[0, 0, 0, 0, 2, 8, 1];

/// One probe of one run of a container.
pub struct Prober {
    pub is_healthy: bool,
    began: Instant,
    asked: Option<Instant>,
    /// Results in a row that contradict `is_healthy`.
    streak: u64,
}

impl Prober {
    pub fn new(is_healthy: bool) -> Self {
        Self { is_healthy, began: Instant::now(), asked: None, streak: 0 }
    }

    /// Asks the container if it is time.
    pub async fn poll(&mut self, probe: &Probe, container: &Listed) {
        let or = |set: i32, default: u64| if set > 0 { set.unsigned_abs().into() } else { default };
        let period = if self.is_healthy { or(probe.period_seconds, 10) } else { or(probe.period_seconds, 1) };
        let (since, seconds) = self.asked.map_or((self.began, or(probe.initial_delay_seconds, 0)), |at| (at, period));
        let Some(address) = container.published(port(probe)).filter(|_| since.elapsed().as_secs() >= seconds) else {
            return;
        };
        self.asked = Some(Instant::now());
        let answer = timeout(Duration::from_secs(or(probe.timeout_seconds, 1)), Box::pin(ask(probe, address))).await;
        let has_passed = matches!(answer, Ok(Ok(true)));
        self.streak = if has_passed == self.is_healthy { 0 } else { self.streak + 1 };
        if self.streak >= if has_passed { or(probe.success_threshold, 1) } else { or(probe.failure_threshold, 3) } {
            (self.is_healthy, self.streak) = (has_passed, 0);
        }
    }
}

pub fn port(probe: &Probe) -> u32 {
    match &probe.r#type {
        Some(Type::HttpGet(get)) => get.port,
        Some(Type::TcpSocket(socket)) => socket.port,
        Some(Type::Grpc(grpc)) => grpc.port,
        None => 0,
    }
}

async fn ask(probe: &Probe, address: SocketAddr) -> Result<bool> {
    let stream = TcpStream::connect(address).await?;
    match &probe.r#type {
        Some(Type::HttpGet(get)) => {
            let request = Request::get(if get.path.is_empty() { "/" } else { &get.path });
            Ok((200..400).contains(&engine::send(stream, request, None).await?.0.status().as_u16()))
        }
        Some(Type::Grpc(_)) => {
            let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
            let (mut sender, connection) = handshake.await?;
            let _connection = JoinSet::from_iter([connection]);
            let request = Request::post(format!("http://{address}/grpc.health.v1.Health/Check"))
                .header("content-type", "application/grpc")
                .header("te", "trailers")
                .body(Full::<Bytes>::from(GRPC_CHECK))?;
            let body = Limited::new(sender.send_request(request).await?, 1024).collect().await;
            Ok(body.map_err(|error| anyhow!(error))?.to_bytes() == GRPC_SERVING)
        }
        _ => Ok(matches!(timeout(PROXY_CLOSES_WITHIN, stream.peek(&mut [0])).await, Err(_) | Ok(Ok(1)))),
    }
}
