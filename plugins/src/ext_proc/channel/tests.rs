//! Timeouts and bounds of a stream, under paused time and without a driver.

use std::{task::Waker, time::Duration};

use octelium_api::{core::service::spec::config::http::plugin, duration};
use octelium_http::{Body, BodyError, Source};
use prost::Message;
use tokio::time::{Instant, timeout};

use super::*;
use crate::{
    Phase,
    ext_proc::{ExtProc, proto, streamed::StreamedBody},
    step::PluginType,
};

fn channel(body: BodyMode) -> (Channel, Rc<Conversation>) {
    let block = plugin::ExtProc {
        r#type: Some(plugin::ext_proc::Type::Address(String::new())),
        max_message_timeout: Some(duration::from_std(Duration::from_secs(10))),
        ..plugin::ExtProc::default()
    };
    let ExtProc(config) =
        ExtProc::compile(&block, crate::Source { name: "p", path: "", phase: Phase::PostAuth, is_shadow: false })
            .unwrap();
    let conversation = Rc::new(Conversation {
        config,
        modes: Cell::new(Modes { request: Mode { body, ..Mode::NOTHING }, response: Mode::NOTHING }),
        excused: None,
        is_grpc: false,
        stream: Rc::default(),
        metadata: Vec::new(),
        driver: Cell::new(None),
    });
    (Channel::new(&conversation, Direction::Request, AttributeValues::default()), conversation)
}

fn receive(Conversation { stream, config, .. }: &Conversation, message: &proto::ProcessingResponse) {
    assert!(stream.borrow_mut().receive(message.encode_to_vec().into(), config.message_timeout_max).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_processor_gets_more_time_once_and_up_to_the_limit() {
    for (asked, millis) in [(&[][..], 800), (&[10], 10_100), (&[11], 800), (&[-1], 800), (&[2, 9], 2_100)] {
        let ((mut channel, conversation), start) = (channel(BodyMode::None), Instant::now());
        channel.send_headers(Part::Headers, true, |_| {});
        for &seconds in asked {
            assert!(timeout(Duration::from_millis(100), channel.reply()).await.is_err());
            let override_message_timeout = Some(prost_types::Duration { seconds, nanos: 0 });
            receive(&conversation, &proto::ProcessingResponse { override_message_timeout, ..Default::default() });
        }
        assert!(matches!(channel.reply().await, Err(End::Failed(_))));
        assert_eq!(start.elapsed().as_millis(), millis, "{asked:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn in_full_duplex_a_pause_of_the_body_is_not_the_processors() {
    struct Silent;
    impl Source for Silent {
        fn poll_next(&mut self, _: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
            Poll::Pending
        }
    }
    for (mode, fails) in [(BodyMode::Streamed, true), (BodyMode::FullDuplex, false)] {
        let paused = Body::prefixed("first".into(), Body::from_source(Silent));
        let mut body = Body::from_source(StreamedBody::new(channel(mode).0, paused));
        assert_eq!(matches!(timeout(Duration::from_secs(60), body.next()).await, Ok(Some(Err(_)))), fails);
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_is_read_no_faster_than_the_processor_takes_it() {
    for (mode, rounds, kib) in
        [(BodyMode::FullDuplex, 1, 128), (BodyMode::FullDuplex, 10, 1280), (BodyMode::Streamed, 10, 256)]
    {
        let (channel, conversation) = channel(mode);
        let (mut body, mut sent) = (StreamedBody::new(channel, Body::full(vec![0; 4 << 20])), 0);
        for _ in 0..rounds {
            assert!(body.poll_next(&mut Context::from_waker(Waker::noop())).is_pending());
            sent += std::iter::from_fn(|| conversation.stream.borrow_mut().take_outgoing())
                .map(|piece| piece.len())
                .sum::<usize>();
        }
        assert_eq!(sent >> 10, kib, "{mode:?}");
    }
}

#[test]
fn a_processor_is_read_no_faster_than_its_chunks_are_taken() {
    let (mut channel, conversation) = channel(BodyMode::FullDuplex);
    channel.send_body("first".into(), false);
    let mut answer = proto::PartResponse::default();
    let chunk = proto::StreamedBodyResponse { body: vec![0; 64 << 10].into(), end_of_stream: false };
    answer.response.body_mutation.mutation = Some(proto::Mutation::Streamed(chunk));
    let message = proto::ProcessingResponse { response: Some(proto::Kind::RequestBody(answer)), ..Default::default() };
    let flood = || {
        for _ in (0..1000).take_while(|_| conversation.stream.borrow().can_receive()) {
            receive(&conversation, &message);
        }
        conversation.stream.borrow().inbox_bytes
    };
    assert_eq!(flood() >> 16, 4);
    // The answer to this may come behind more chunks.
    Channel::new(&conversation, Direction::Response, AttributeValues::default()).send_headers(
        Part::Headers,
        true,
        |_| {},
    );
    assert_eq!(flood() >> 20, 8);
}
