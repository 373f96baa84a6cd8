//! A processor that misbehaves, in each way at each stage, costs the request that it handles and no other.

use futures_util::future::join_all;
use h2::Reason;
use serde_json::json;
use tokio::net::TcpStream;

use crate::{
    fixtures::ext_proc::{
        BODY_MODES, all_parts, anonymous,
        ends::{Content, Ends, Outcome},
        mock::{STAGES, Server, Stage, Stream, field, framed, number},
        plugin,
    },
    support::cluster::Cluster,
};

const FAULTS: [&str; 13] = [
    "hangs",
    "resets",
    "error-status",
    "no-status",
    "garbage",
    "no-answer",
    "compressed",
    "huge",
    "cut",
    "wrong-direction",
    "wrong-part",
    "floods-timeouts",
    "floods-chunks",
];

async fn commit(fault: &str, stage: Stage, stream: &mut Stream) {
    let index = stage as usize - 1;
    match fault {
        "hangs" => {}
        "resets" => stream.outgoing.send_reset(Reason::INTERNAL_ERROR),
        "error-status" => stream.end(13),
        "no-status" => stream.outgoing.send_data(bytes::Bytes::new(), true).unwrap(),
        "garbage" => assert!(stream.send(&[0xff; 40]).await),
        "no-answer" => assert!(stream.send(&[]).await),
        "compressed" => assert!(stream.send_unframed(&[1, 0, 0, 0, 0]).await),
        "huge" => assert!(stream.send_unframed(&[0, 0xff, 0xff, 0xff, 0xff]).await),
        "cut" => {
            stream.send_unframed(&[0, 0, 0, 0, 9, 1]).await;
            stream.end(0);
        }
        "wrong-direction" => assert!(stream.send(&field(STAGES[index ^ 1] as u32, [])).await),
        "wrong-part" => assert!(stream.send(&field(STAGES[(index + 4) % 6] as u32, [])).await),
        "floods-timeouts" => flood(&field(10, number(1, 5)), stage, stream).await,
        "floods-chunks" => {
            flood(&field(STAGES[2 + index % 2] as u32, field(1, field(3, field(3, [])))), stage, stream).await
        }
        other => unreachable!("{other}"),
    }
    while stream.next().await.is_some() {}
}

/// Only one stage has a frame for each message: tiny frames on all streams at once are a flood of the connection, which HTTP/2's own guard ends.
async fn flood(message: &[u8], stage: Stage, stream: &mut Stream) {
    let frame = framed(message).repeat(if stage == Stage::RequestHeaders { 1 } else { 500 });
    while stream.send_unframed(&frame).await {}
}

/// A request for `/STAGE/FAULT` gets that fault at that stage.
async fn misbehave(mut stream: Stream) {
    let mut path = None;
    while let Some(message) = stream.next().await {
        let path = path.get_or_insert_with(|| message.header(":path").unwrap());
        if let Some(fault) = path.strip_prefix(&format!("/{:?}/", message.stage)) {
            return commit(fault, message.stage, &mut stream).await;
        }
        stream.send(&message.pass()).await;
    }
    stream.end(0);
}

fn is_whole(Outcome { upstream, client }: &Outcome) -> bool {
    upstream.as_ref().is_some_and(|seen| seen.body == "hello")
        && client.as_ref().is_some_and(|seen| seen.start == "200" && seen.body == "hello" && !seen.trailers.is_empty())
}

/// Whether the failure came through: as 502 or, once the response has begun, by cutting it off.
fn has_failed(mode: &str, stage: Stage, Outcome { upstream, client }: &Outcome) -> bool {
    let is_refused = client.as_ref().is_some_and(|seen| seen.start == "502" && seen.body.contains("PROCESSOR_FAILED"));
    match stage {
        Stage::RequestHeaders | Stage::RequestBody | Stage::RequestTrailers => is_refused && upstream.is_none(),
        Stage::ResponseHeaders => is_refused,
        Stage::ResponseBody if mode == "BUFFERED" => is_refused,
        Stage::ResponseBody | Stage::ResponseTrailers => is_refused || client.is_none(),
    }
}

/// Runs each fault at each stage in each mode, with a sound request beside each.
async fn check(on_error: &str, is_right: impl Fn(&str, Stage, &str, &Outcome) -> bool) {
    let (cluster, ends, processor) = (Cluster::start().await, Ends::start().await, Server::processor(misbehave).await);
    let name = |mode: &str| mode.to_lowercase().replace('_', "-");
    let services = BODY_MODES.map(|mode| {
        let mut plugin = plugin(&processor.address, all_parts(mode));
        plugin["onError"] = json!(on_error);
        anonymous(&name(mode), &ends.url(), &[plugin])
    });
    cluster.api.apply(&services).await;
    let exchange = async |mode: &str, target: &str| {
        ends.exchange(TcpStream::connect(cluster.http).await.unwrap(), &name(mode), target, Content::BodyAndTrailers)
            .await
    };
    for fault in FAULTS {
        let case = async |(mode, stage): (&'static str, Stage)| {
            let target = format!("/{stage:?}/{fault}");
            let (faulty, sound) = tokio::join!(exchange(mode, &target), exchange(mode, "/"));
            assert!(is_right(mode, stage, fault, &faulty), "{mode} {target}: {faulty:?}");
            assert!(is_whole(&sound), "beside {mode} {target}: {sound:?}");
        };
        join_all(BODY_MODES.into_iter().flat_map(|mode| STAGES.map(|stage| case((mode, stage))))).await;
    }
}

#[tokio::test]
async fn each_fault_fails_its_own_request() {
    check("DENY", |mode, stage, _, outcome| has_failed(mode, stage, outcome)).await;
}

#[tokio::test]
async fn where_errors_are_allowed_a_body_passes_whole_or_not_at_all() {
    check("ALLOW", |mode, stage, fault, outcome| {
        let has_sent_chunks = match stage {
            Stage::RequestHeaders | Stage::ResponseHeaders => false,
            Stage::RequestBody | Stage::ResponseBody => fault == "floods-chunks",
            Stage::RequestTrailers | Stage::ResponseTrailers => true,
        };
        if mode == "FULL_DUPLEX_STREAMED" && has_sent_chunks {
            // A reset can overtake the chunks.
            has_failed(mode, stage, outcome) || fault == "resets" && is_whole(outcome)
        } else {
            is_whole(outcome)
        }
    })
    .await;
}
