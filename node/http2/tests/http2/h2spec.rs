//! h2spec, the conformance suite for HTTP/2 and HPACK, against `serve` on a loopback socket.

use std::process::Command;

use http::Request;
use octelium_http::Body;
use octelium_http1::Drain;
use octelium_http2::{Limits, serve};
use tokio::net::TcpListener;
use tokio::runtime::Builder;
use tokio::task::{LocalSet, spawn_blocking, spawn_local};

use crate::skip::tool;
use crate::support::{act, full, text};

#[test]
fn all_cases_of_h2spec_pass() {
    let Some(program) = tool("h2spec/h2spec") else { return };
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let output = LocalSet::new().block_on(&runtime, async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        // An answer before the request's end would race with the faults that h2spec sends after the head.
        let handler = act(async |request: Request<Body>| {
            request.into_body().collect(1 << 20).await.ok();
            text(full("a body of some bytes"))
        });
        spawn_local(async move {
            loop {
                let (socket, handler) = (listener.accept().await.unwrap().0, handler.clone());
                socket.set_nodelay(true).unwrap();
                spawn_local(async move { serve(socket, &Limits::default(), &*handler, &Drain::new()).await.ok() });
            }
        });
        let mut command = Command::new(program);
        command.args(["--host", "127.0.0.1", "--port", &port, "--strict", "--timeout", "10"]);
        spawn_blocking(move || command.output()).await.unwrap().unwrap()
    });
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("146 tests, 146 passed"), "{report}{}", String::from_utf8_lossy(&output.stderr));
}
