//! Batches and forms that are read while they arrive.

use octelium_llm::{
    Protocol,
    batch::{Error, Line, Splitter, is_input},
};

use crate::properties::{items, parts};

#[test]
fn lines_have_the_numbers_that_an_editor_shows() {
    for size in 1..20 {
        let lines = |text: &[u8]| items(Splitter::lines(8), text, size);
        assert_eq!(lines(b"\xef\xbb\xbf{}\r\n\r\n \n[]"), Ok(vec![(1, "{}".into()), (4, "[]".into())]));
        assert_eq!(lines(b"\xff\xfe{\0}\0"), Err(Error::Encoding));
        assert_eq!(lines(b"{\0}\0"), Err(Error::Encoding));
        assert_eq!(lines(b"{}\n123456789"), Err(Error::TooLarge(8)));
    }
}

#[test]
fn nothing_may_stand_beside_anthropics_requests() {
    for size in 1..20 {
        let requests = |text: &str| items(Splitter::requests(100), text.as_bytes(), size);
        let first = r#"{"a":["}\"\\",{}]}"#;
        let body = format!("{{ \"requests\" : [\n{first} , {{}} ] }}\n");
        assert_eq!(requests(&body), Ok(vec![(1, first.into()), (2, "{}".into())]));
        for end in ["", "]", ",]}", "{}]}", ",1]}", "]}x", r#"],"requests":[{}]}"#] {
            assert_eq!(requests(&[r#"{"requests":[{}"#, end].concat()), Err(Error::NoRequests), "{end}");
        }
    }
}

#[test]
fn a_line_has_one_body() {
    let read = |more: &str| {
        let line = format!(r#"{{"custom_id":"a","url":"/chat/completions","body":{{}}{more}}}"#);
        Line::read(Protocol::OpenAi, line.as_bytes()).map(|line| line.path)
    };
    assert_eq!(read("").unwrap(), "/v1/chat/completions");
    for more in [r#","body":{}"#, r#","Body":{}"#, r#","params":{}"#, r#","method":"GET""#, "}{"] {
        assert!(read(more).is_err(), "{more}");
    }
}

#[test]
fn the_start_of_a_file_shows_whether_it_is_for_a_batch() {
    for start in ["\u{feff}\n{\"body\":{},\"custom_id\":\"a\"}\n{", r#"{"custom_id":"a","body":{"#, r#"{"body":{"a"#] {
        assert!(is_input(start.as_bytes()), "{start}");
    }
    for start in ["", "%PDF", r#"{"body":"text"}"#, r#"{"custom_id":"a","response":{}}"#, r#"{"messages":["#] {
        assert!(!is_input(start.as_bytes()), "{start}");
    }
}

#[test]
fn a_form_is_read_in_any_pieces() {
    let part = |name, value| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    let form = part("file", "a--b\r\n--") + &part("empty", "") + "--b--";
    for size in 1..form.len() {
        let expected = vec![("file".to_owned(), b"a--b\r\n--".to_vec()), ("empty".to_owned(), Vec::new())];
        assert_eq!(parts(form.as_bytes(), size), Some(expected));
        assert_eq!(parts(&form.as_bytes()[..size], 9), None);
    }
}
