//! `config.yaml` as people and Windows save it: it is read like a clean file, or rejected with the cause.

use std::fs;

use crate::server::{DOMAIN, Run, Server, TOKEN};

const CLEAN: &str = "\
# Our clusters
currentDomain: example.com
clusters:
- name: prod
  domain: example.com
  address: 10.0.0.1:8443
  caFile: ca.pem
";

fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
}

fn view(server: &Server, bytes: impl AsRef<[u8]>) -> Run {
    fs::write(server.home().join("config.yaml"), bytes).unwrap();
    server.run(&["config", "view"])
}

#[test]
fn encodings_line_breaks_and_trailing_spaces_change_nothing() {
    let server = Server::start();
    let expected = view(&server, CLEAN).out;
    assert!(expected.contains("caFile: ca.pem\n"), "{expected}");
    for bytes in [
        format!("\u{feff}{CLEAN}").into_bytes(),
        utf_16(&CLEAN.replace('\n', "\r\n"), u16::to_le_bytes),
        utf_16(CLEAN, u16::to_be_bytes),
        CLEAN.replace('\n', "\r\n").into_bytes(),
        CLEAN.replace('\n', "\r").into_bytes(),
        CLEAN.replace('\n', " \t \n").into_bytes(),
        CLEAN.replace("Our clusters", "Our\u{a0}“clusters”").into_bytes(),
        CLEAN.trim_end().as_bytes().to_vec(),
    ] {
        let run = view(&server, &bytes);
        assert_eq!(run.out, expected, "{:?}: {}", String::from_utf8_lossy(&bytes), run.err);
    }
}

#[test]
fn a_typing_error_is_rejected_with_its_cause() {
    let server = Server::start();
    for (clean, typed, cause) in [
        ("  address", "\taddress", "line 6 is indented with a tab"),
        ("  address", "\u{a0}\u{a0}address", "line 6 contains U+00A0 (no-break space)"),
        ("caFile: ", "caFile:\u{a0}", "line 7 contains U+00A0 (no-break space)"),
        ("ca.pem", "ca.pem\u{a0}", "contains U+00A0 (no-break space)"),
        ("prod", "pr\u{200b}od", "contains U+200B (zero-width space)"),
        ("prod", "“prod”", "name: “prod” has curly quotes"),
        ("ca.pem", "‘ca.pem’", "caFile: ‘ca.pem’ has curly quotes"),
        ("caFile", "“caFile”", "line 7 has curly quotes"),
        ("caFile", "CAFile", "line 7: unknown key `CAFile`; did you mean `caFile`?"),
        ("currentDomain", "current_domain", "did you mean `currentDomain`?"),
        ("  caFile", "  address: 10.0.0.2\n  caFile", "duplicate"),
    ] {
        let run = view(&server, CLEAN.replace(clean, typed));
        assert!(run.code == 2 && run.err.contains("config.yaml: ") && run.err.contains(cause), "{typed}: {run:?}");
    }
    let run = view(&server, b"clusters:\n- {name: caf\xe9, domain: example.com}\n");
    assert!(run.code == 2 && run.err.contains("line 2 is not UTF-8"), "{run:?}");
}

#[test]
fn a_login_keeps_the_comments_of_a_utf_16_file() {
    let server = Server::start();
    let (path, bytes) = (server.home().join("config.yaml"), utf_16(CLEAN, u16::to_le_bytes));
    fs::write(&path, &bytes).unwrap();
    let address = server.address();
    let run =
        server.run(&["login", "--domain", DOMAIN, "--address", &address, "--ca-file=ca.pem", "--auth-token", TOKEN]);
    assert!(run.code == 0 && run.err.contains("config.yaml has comments"), "{run:?}");
    assert_eq!(fs::read(path).unwrap(), bytes);
}
