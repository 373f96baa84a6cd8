//! Requests as `multipart/form-data`.

use octelium_llm::{Prompt, Protocol, Recognized, form};

const MODEL: &str = "--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\nm\r\n";

fn model_of(body: &str) -> Option<String> {
    let route = Recognized::of("POST", "/v1/audio/transcriptions", Protocol::OpenAi)?;
    Prompt::read(&route, body.as_bytes()).ok().map(|prompt| prompt.model.to_string())
}

#[test]
fn a_form_in_which_a_server_might_find_another_model_is_refused() {
    let with = |headers: &str, value: &str| model_of(&format!("{MODEL}--b\r\n{headers}\r\n\r\n{value}\r\n--b--\r\n"));
    let named = |rest: &str| with(&format!("Content-Disposition: form-data; {rest}"), "other");
    for rest in [
        "name=\"file\"; filename=\"é.wav\"",
        "name=file; filename=a; filename*=utf-8''a",
        "name=\"include[]\"",
        "name=a\r\nContent-Transfer-Encoding: binary",
        "name=a\r\ncontent-transfer-encoding:8BIT",
    ] {
        assert_eq!(named(rest).as_deref(), Some("m"), "{rest}");
    }
    for rest in [
        "name=\"model\"",
        "name=Model",
        "name=\"model[]\"",
        "name=\"a\"; name=\"model\"",
        "name*=utf-8''model",
        "name=\"mod\\el\"",
        "name=\"mod%65l\"",
        "name=\"a\"; filename=\"x; name=model\"",
        r#"name=a; filename="x;NAME *0 = model;""#,
        r#"name=a; filename="x\" name=\"model""#,
        r#"name=a; filename="x\\"; name="model""#,
        r#"filename="x\"; name="a""#,
        r#"name=a; filename="x"y"z""#,
        r#"name=a; filename=x"; name=model; y=""#,
        "name=\"a\"\r\n ; name=\"model\"",
        "name=\"a\"\nContent-Disposition: form-data; name=\"model\"",
        "name=\"a\"\r\nContent-Disposition: form-data; name=\"model\"",
        "name=\"a\"\r\nContent-Transfer-Encoding: base64",
    ] {
        assert_eq!(named(rest), None, "{rest}");
    }
    assert_eq!(with("Content-Disposition: form-data; name=a", &format!("\n{MODEL}")), None);
    for body in [MODEL.to_owned(), format!("x\r\n{MODEL}--b--"), format!("{MODEL}--b--\r\n{MODEL}--b--")] {
        assert_eq!(model_of(&body), None, "{body}");
    }
}

#[test]
fn the_content_type_names_one_boundary() {
    let is_announced =
        |rest: &str| form::is_announced(format!("multipart/form-data{rest}").as_bytes(), MODEL.as_bytes());
    assert!(["; boundary=b", ";boundary=\"b\"", "; charset=UTF-8; boundary=b"].into_iter().all(is_announced));
    assert!(
        !["", "; boundary=c", "; boundary=b; boundary=c", "; boundary=b; boundary*=c"].into_iter().any(is_announced)
    );
}

/// Python and JavaScript write a quote as `%22`, and Go as `\"`.
#[test]
fn a_file_keeps_the_name_that_an_sdk_has_written() {
    for name in ["a;b.pdf", "a; v=2; new name.pdf", "%22é%22; 報告.pdf", r#"5\"; \"é\""#, r"a\\b;", ""] {
        let head = format!("\r\nContent-Disposition: form-data; name=\"file\"; filename=\"{name}\"\r\n\r\n");
        let body = format!("--b{head}x\r\n{MODEL}--b--\r\n");
        assert_eq!(model_of(&body).as_deref(), Some("m"), "{name}");
        let mut reader = form::Reader::new(b"multipart/form-data; boundary=b");
        reader.push(body.as_bytes());
        let head = form::Head { name: "file".to_owned(), bytes: head.into() };
        assert_eq!(reader.piece().unwrap(), Some(form::Piece::Head(head)));
    }
}
