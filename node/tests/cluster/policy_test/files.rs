//! The file of a PolicyTest, and the reports of its results.

use std::fs;

use octelium_api::{
    control::{PolicyTest, PolicyTestResult},
    manifest::{self, Document, Limits},
};
use octelium_files::{DotFiles, Manifests, Report, check, junit, read};

const TEST: &str = "\
kind: PolicyTest
metadata: {name: orders}
spec:
  tests:
    - caller: {user: ci}
      allow:
        - GET orders/items
        - {request: tools, tool: search, arguments: {q: é}, address: 203.0.113.7, time: 2027-01-02T03:00:00Z}
      deny:
        - DELETE orders/items/7?a=<b>&c
";

fn read_bytes(bytes: &[u8]) -> Manifests {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("t.yaml"), bytes).unwrap();
    read(&[folder.path().to_owned()], DotFiles::Skip).unwrap()
}

fn parse(text: &str) -> Result<Vec<Document<PolicyTest>>, Vec<String>> {
    let parsed = manifest::parse_all("t.yaml", text, &Limits::default());
    let tests = parsed.map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>())?.tests;
    let errors = check::test_errors(&tests);
    if errors.is_empty() { Ok(tests) } else { Err(errors) }
}

#[test]
fn a_test_is_the_same_however_it_is_saved() {
    let windows = format!("\u{feff}{}", TEST.replace('\n', "\r\n"));
    let little: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [windows.as_bytes(), &little, &big] {
        let Manifests { documents, tests, errors, empty, .. } = read_bytes(bytes);
        assert!(documents.is_empty() && errors.is_empty() && empty.is_empty(), "{errors:?}");
        assert_eq!(tests[0].object, parse(TEST).unwrap()[0].object);
        assert_eq!(tests[0].locate("spec.tests[0].deny[0]").line, 10);
    }
}

#[test]
fn mistakes_are_told_at_their_place() {
    for (right, wrong, error) in [
        ("PolicyTest", "PolicyTests", "1:7: kind: unknown kind `PolicyTests`; did you mean `PolicyTest`?"),
        ("{name: orders}", "{}", "2:11: metadata.name: missing"),
        ("allow:", "alow:", "6:7: spec.tests[0].alow: unknown key; did you mean `allow`?"),
        ("{user: ci}", "{}", "5:15: spec.tests[0].caller: needs exactly one of"),
        ("{user: ci}", "{user: ci, groups: [ops]}", "5:15: spec.tests[0].caller: needs exactly one of"),
        ("{user: ci}", "{key: ci, scopes: [api]}", "5:33: spec.tests[0].caller.scopes: only for a User"),
        ("GET orders/items", "GET /items", "7:11: spec.tests[0].allow[0].request: expected a Service"),
        ("GET orders/items", "get orders", "7:11: spec.tests[0].allow[0].request: expected a Service"),
        ("GET orders/items", "GET", "7:11: spec.tests[0].allow[0].request: expected a Service"),
        ("tool: search", "model: gpt", "8:51: spec.tests[0].allow[1].arguments: needs `tool`"),
        ("203.0.113.7", "203.0.113.0/24", "8:70: spec.tests[0].allow[1].address: expected an IP address"),
        ("2027", "2300", "8:89: spec.tests[0].allow[1].time: out of range"),
    ] {
        let errors = parse(&TEST.replace(right, wrong)).unwrap_err();
        assert!(errors.len() == 1 && errors[0].starts_with(&format!("t.yaml:{error}")), "{errors:?}");
    }
    let twice = parse(&format!("{TEST}---\n{TEST}")).unwrap_err();
    assert_eq!(twice, ["t.yaml:13:18: metadata.name: PolicyTest `orders` is already given at t.yaml:1:1"]);
    assert!(check::has_tests(&[]).is_err());
}

#[test]
fn whatever_is_accepted_has_a_request_and_a_report() {
    const PIECES: [&str; 8] = ["", "\n", ": ", "- ", "[]", "&a ", "\"\\0<\"", "\u{ffff}"];
    let text: Vec<char> = TEST.chars().collect();
    let mut seed = 45_u64;
    let mut below = |end: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % end
    };
    for _ in 0..500 {
        let (mut text, start) = (text.clone(), below(text.len() - 8));
        text.splice(start..start + below(8), PIECES[below(PIECES.len())].chars());
        let Ok(tests) = parse(&text.into_iter().collect::<String>()) else { continue };
        let requests = tests.iter().flat_map(|test| test.object.expectations()).count();
        let xml = junit::of(&Report::new(&tests, vec![PolicyTestResult::default(); requests]).unwrap());
        assert!(requests > 0 && !xml.contains(['\0', '\u{ffff}']));
        assert_eq!(xml.matches('<').count(), 5 + 4 * requests, "{xml}");
    }
}

#[test]
fn reports_name_the_request_and_its_line() {
    let tests = parse(TEST).unwrap();
    let passed = PolicyTestResult { has_passed: true, ..Default::default() };
    let failed = PolicyTestResult { message: "\"no\"\u{1b}".to_owned(), ..Default::default() };
    assert!(Report::new(&tests, vec![passed.clone()]).is_err(), "a missing result is no pass");
    let report = Report::new(&tests, vec![passed.clone(), passed, failed]).unwrap();
    assert!(!report.has_passed());
    assert_eq!(
        report.text("here"),
        "t.yaml:10:11: ci may not DELETE orders/items/7?a=<b>&c: \"no\"\\u{1b}\n\n\
         FAIL  orders: 1 of 3 requests\n2 passed, 1 failed, here\n"
    );
    let xml = junit::of(&report);
    for part in [
        r#"<testsuites tests="3" failures="1" errors="0">"#,
        r#"name="ci may use tools with tool search from 203.0.113.7 at 2027-01-02T03:00:00Z" file="t.yaml" line="8"/>"#,
        r#"7?a=&#60;b&#62;&#38;c" file="t.yaml" line="10">"#,
        r#"<failure message="&#34;no&#34;\u{1b}">"#,
    ] {
        assert!(xml.contains(part), "{xml}");
    }
}
