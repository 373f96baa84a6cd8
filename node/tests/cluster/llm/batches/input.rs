//! Unusual, broken and large uploads.

use serde_json::json;

use super::{Setup, assert_says, submit};
use crate::support::{
    batches::calls::{form, lines, upload},
    llm::ask::{Format, chat, post_json},
};

#[tokio::test]
async fn a_file_works_in_any_order_of_parts_or_the_cause_is_named() {
    let setup = Setup::start(json!({})).await;
    let (good, forbidden) = (lines(&[chat("gpt-a")]), lines(&[chat("gpt-forbidden")]));
    let wide: Vec<_> = format!("\u{feff}{good}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for turn in 0..2 {
        let call = |content: &[u8]| {
            let mut parts = [("purpose", &b"batch"[..]), ("file", content)];
            parts.rotate_left(turn);
            form(&parts)
        };
        let second = good.replace("r0", "r1");
        let of_windows = format!("\u{feff}\n{good}\n \n{}", second.trim().replace(',', ",\r")).replace('\n', "\r\n");
        setup.id(call(of_windows.as_bytes())).await;
        assert_eq!(setup.account.files()[turn], format!("{good}{second}"));
        assert_says(&*setup.send(call(&wide)).await, 400, "UTF-16");
        for (content, status, words) in [
            (format!("{good}\n{forbidden}"), 403, "line 3: policies"),
            (format!("{{}}\n{forbidden}"), 400, "line 1: it must be a JSON object"),
            (format!("{good}{}", &good[..50]), 400, "line 2: it must be one whole JSON object"),
            (good.replace("chat/completions", "batches"), 400, "line 1: `url` must be"),
            (lines(&[chat("gpt-a"), Format::Responses.to("a")]), 400, "line 2: all lines"),
            (String::new(), 400, ""),
        ] {
            assert_says(&*setup.send(call(content.as_bytes())).await, status, words);
        }
    }
    let (file, batch, other) = (("file", good.as_bytes()), ("purpose", &b"batch"[..]), ("purpose", &b"vision"[..]));
    let mut cut = upload("batch", &good);
    cut.body.truncate(cut.body.len() - 6);
    for (call, words) in [
        (form(&[other, file, batch]), "one `purpose`"),
        (form(&[batch, file, file]), "two parts"),
        (form(&[file, other]), "send `purpose` before `file`"),
        (form(&[file]), "no `purpose`"),
        (form(&[batch]), "no part `file`"),
        (cut, "no last boundary"),
        (upload("batch", &good).header("Content-Encoding", "gzip"), "Content-Encoding"),
        (post_json("ai", "/v1/messages/batches", r#"{"requests":[]}"#), "a list of objects"),
    ] {
        assert_says(&*setup.send(call).await, 400, words);
    }
    assert_eq!(setup.account.seen().len(), 2);
    assert_eq!(setup.content(&setup.id(form(&[("file", b"text"), other])).await).await, "text");
}

#[tokio::test]
async fn each_request_needs_a_custom_id_of_its_own() {
    let setup = Setup::start(json!({})).await;
    for format in [Format::Chat, Format::Messages] {
        for id in [r#""r0""#, r#""\u00720""#, r#""""#, "2", "null"] {
            let mut call = submit(&["a", "a", "b"].map(|model| format.to(model)));
            call.body = String::from_utf8(call.body).unwrap().replace(r#""r2""#, id).into();
            assert_says(&*setup.send(call).await, 400, " 3: `custom_id` must be");
        }
    }
    assert!(setup.account.seen().is_empty());
}

/// `octelium-bench --llm batch` does the same with 200 MB.
#[tokio::test]
async fn a_large_batch_is_streamed_and_its_last_line_can_still_stop_it() {
    let setup = Setup::start(json!({})).await;
    for format in [Format::Chat, Format::Messages] {
        let asks = |count| vec![format.to("a").saying(&"a".repeat(50_000)); count];
        assert_eq!(setup.results(&asks(30)).await.lines().count(), 30);
        let (stored, memory) = (setup.account.objects().len(), setup.gateway.nodes[0].peak_memory());
        let forbidden = vec![format.to("forbidden")];
        assert_says(&*setup.send(submit(&[asks(400), forbidden.clone()].concat())).await, 403, " 401: policies");
        assert_says(&*setup.send(submit(&[forbidden, asks(100)].concat())).await, 403, " 1: policies");
        let grown = setup.gateway.nodes[0].peak_memory().saturating_sub(memory);
        assert!(grown < 16, "{grown} MiB for 20 MB");
        assert_eq!(setup.account.objects().len(), stored);
    }
}
