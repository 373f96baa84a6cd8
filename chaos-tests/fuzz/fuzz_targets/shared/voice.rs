//! Edits of a caller's message read back as they were meant, and all that begins ends once, with a usage.
//!
//! Each line is a message: the caller's after `>`, and otherwise the provider's. An empty line lets a minute pass.

use std::time::Duration;

use octelium_llm::{
    Endpoint, Prompt, Protocol, Recognized,
    json::Json,
    voice::{self, ClientEvent, Content, Edits, Event, Tracker},
};

pub fn route(protocol: Protocol) -> Recognized {
    Recognized { protocol, endpoint: Endpoint::Realtime, segment: "v1beta".into(), is_stream: true }
}

pub fn check(protocol: Protocol, input: &[u8]) {
    voice::model_in_query(&String::from_utf8_lossy(input)).ok();
    for is_by_time in [false, true] {
        let mut begun = Vec::new();
        let mut ended = Vec::new();
        for event in converse(protocol, is_by_time, input) {
            match event {
                Event::Began(key, _) => begun.push(key),
                Event::Ended(key, reading) => {
                    assert!(begun.contains(&key) && !ended.contains(&key) && reading.usage.is_some());
                    ended.push(key);
                }
                Event::Handle(_) => {}
            }
        }
        assert_eq!(begun.len(), ended.len());
    }
}

pub fn converse(protocol: Protocol, is_by_time: bool, input: &[u8]) -> Vec<Event> {
    let route = route(protocol);
    let mut tracker = Tracker::new(protocol, is_by_time);
    let mut events = Vec::new();
    let mut elapsed = Duration::ZERO;
    for line in input.split(|byte| *byte == b'\n') {
        match line.trim_ascii() {
            [] => {
                elapsed += Duration::from_secs(60);
                tracker.tick(elapsed, &mut events);
            }
            [b'>', message @ ..] => {
                let Ok(event) = ClientEvent::read(&route, message) else { continue };
                if let ClientEvent::Content(content) = &event {
                    check_edits(&route, message, content);
                }
                tracker.sent(&event);
            }
            message => {
                let known = events.len();
                tracker.received(message, &mut events).ok();
                if matches!(events.get(known), Some(Event::Handle(_))) {
                    let sealed = voice::with_new_handle(message, "sealed");
                    assert_eq!(Json::new(&sealed).get("sessionResumptionUpdate").get("newHandle").raw(), b"\"sealed\"");
                }
            }
        }
    }

    for message in tracker.cancellations() {
        assert!(matches!(ClientEvent::read(&route, &message), Ok(ClientEvent::Control)));
    }
    tracker.finish(elapsed, &mut events);
    assert!(!tracker.awaits_usage());
    events
}

fn check_edits(route: &Recognized, message: &[u8], before: &Content) {
    assert_eq!(Edits::default().apply(route.protocol, message), None);
    let handle = before.handle.as_ref().map(|_| "h");
    let edits = Edits { model: Some("m"), transcription: Some("t"), handle, output_max: Some(7) };
    let edited = edits.apply(route.protocol, message).unwrap_or_else(|| message.to_vec());
    let Ok(ClientEvent::Content(after)) = ClientEvent::read(route, &edited) else { panic!("an edit has broken it") };

    assert_eq!(&*after.prompt.model, if before.prompt.model.is_empty() { "" } else { "m" });
    assert_eq!(after.transcription.as_deref(), before.transcription.as_ref().map(|_| "t"));
    assert_eq!(after.handle.as_deref(), handle);
    assert!(after.prompt.output_max <= Some(7));
    assert_eq!(after.prompt.tools, before.prompt.tools);
    assert_eq!(Prompt::texts(route, &edited), Prompt::texts(route, message));
}
