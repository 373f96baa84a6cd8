//! External processors.

mod faults;
mod processing;

use crate::{
    fixtures::ext_proc::{
        assert_failed, bodies,
        mock::{Message, Server},
        start,
    },
    support::{
        http::{Call, get},
        upstream::{Reply, Upstream},
    },
};

#[tokio::test]
async fn p_e05_a_body_above_32_mib_is_not_buffered() {
    const BYTES: usize = (32 << 20) + 1;
    let upstream =
        Upstream::start(|_| Reply::Last([&b"HTTP/1.1 200 OK\r\n\r\n"[..], &vec![b'x'; BYTES]].concat())).await;
    let cluster = start(&upstream, &Server::answering(Message::pass).await, bodies("BUFFERED")).await;
    assert_failed(&cluster, &cluster.call(&get("svc", "/")).await, "more than 33554432 bytes").await;
    let upload = Call::new("PUT", "svc", "/").header("Content-Length", &BYTES.to_string());
    assert_eq!(cluster.call(&upload).await.short(), (413, "BODY_TOO_LARGE"));
}
