//! PolicyTests with and without a cluster, and `diff --impact`.

mod files;
mod impact;

use std::{
    fs,
    path::Path,
    sync::LazyLock,
    time::{Duration, SystemTime},
};

use prost_types::Timestamp;
use serde_json::json;
use tempfile::TempDir;

use crate::support::{
    manifest::{resource, text},
    process, soon,
};

static MANIFESTS: LazyLock<String> = LazyLock::new(|| {
    let next_year = Timestamp::from(SystemTime::now() + Duration::from_secs(365 * 86_400));
    include_str!("policy_test/manifests.yaml").replace("NEXT-YEAR", &next_year.to_string())
});
const TESTS: &str = include_str!("policy_test/tests.yaml");
const PASSED: &str = "ok    http: 15 requests\nok    agents: 5 requests\n20 passed, 0 failed, against ";

/// A directory with the folder `shop`.
fn folder(manifests: &str, tests: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let shop = directory.path().join("shop");
    fs::create_dir(&shop).unwrap();
    fs::write(shop.join("manifests.yaml"), manifests).unwrap();
    fs::write(shop.join("tests.yaml"), tests).unwrap();
    directory
}

/// The exit code, stdout, stderr and JUnit report of `octelium-node test`.
async fn offline(directory: &Path) -> (i32, String, String, String) {
    let mut command = process::command(&["test", "shop", "--domain", "octelium.test", "--junit", "report.xml"]);
    command.current_dir(directory).env("HOME", directory).env("TMPDIR", directory);
    let output = soon("the end of the tests", command.output()).await.unwrap();
    assert_eq!(fs::read_dir(directory).unwrap().count(), 2, "only the report is written");
    let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    (output.status.code().unwrap(), out, errors, fs::read_to_string(directory.join("report.xml")).unwrap())
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no `{part}` in:\n{text}");
    }
}

#[tokio::test]
async fn a_folder_is_tested_without_a_cluster() {
    let upstream =
        |name, upstream| resource("Service", name, json!({ "mode": "HTTP", "config": { "upstream": upstream } }));
    let elsewhere = text(&[
        upstream("boxed", json!({ "container": { "image": "nginx", "port": 80 } })),
        upstream("pods", json!({ "kubernetesService": { "name": "web", "namespace": "shop", "port": "80" } })),
        resource("Secret", "kept", json!({})),
    ]);
    let directory = folder(&format!("{}---\n{elsewhere}", *MANIFESTS), "");
    // As Windows PowerShell saves it.
    let saved = format!("\u{feff}{}", TESTS.replace('\n', "\r\n"));
    let saved: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(directory.path().join("shop/tests.yaml"), saved).unwrap();
    let (code, out, errors, xml) = offline(directory.path()).await;
    assert_eq!((code, out), (0, format!("{PASSED}11 manifests without a cluster\n")), "{errors}");
    assert_has(&errors, &["the cluster has the data of Secret `kept`, Secret `provider-key`"]);
    assert_has(&xml, &[r#"<testsuites tests="20" failures="0""#, r#"name="ci may not DELETE orders/items/7""#]);
}

#[tokio::test]
async fn only_the_expected_decision_passes() {
    let tests = "\
kind: PolicyTest
metadata: {name: wrong}
spec:
  tests:
  - caller: {user: ci}
    allow:
    - DELETE orders/items?a&b
    - {request: orders, rule: office}
    - PUT orders
    deny:
    - orders
    - ordres
  - caller: {user: nobody}
    deny: [orders]
  - caller: {groups: [nobody]}
    deny: [orders]
";
    let (code, out, errors, xml) = offline(folder(&MANIFESTS, tests).path()).await;
    assert_eq!(code, 1, "{out}{errors}");
    assert_has(
        &out,
        &[
            "shop/tests.yaml:7:7: ci may DELETE orders/items?a&b: it is denied with NO_POLICY_MATCH\n    DENIED",
            r#"✗ ctx.request.http.method == "GET""#,
            "8:7: ci may use orders: it is allowed by the rule `read` of Policy `orders`, not by the rule `office`",
            "9:7: ci may PUT orders: the decision depends on what the test leaves out: address",
            "11:7: ci may not use orders: it is allowed by the rule `read` of Policy `orders`",
            "12:7: ci may not use ordres: it is refused with HOST_UNKNOWN before any rule is evaluated",
            "14:12: nobody may not use orders: there is no User `nobody`",
            "16:12: a member of nobody may not use orders: there is no Group `nobody`",
            "FAIL  wrong: 7 of 7 requests\n0 passed, 7 failed",
        ],
    );
    assert_has(&xml, &[r#"failures="7""#, "items?a&#38;b", r#"file="shop/tests.yaml" line="7""#]);
}

#[tokio::test]
async fn a_folder_that_is_invalid_or_has_no_test_does_not_pass() {
    for (manifests, tests, error) in [
        (MANIFESTS.clone(), "# later\n".to_owned(), "there is no PolicyTest"),
        (
            MANIFESTS.clone(),
            TESTS.replacen("allow:", "alow:", 1),
            "shop/tests.yaml:6:5: spec.tests[0].alow: unknown key",
        ),
        // Only the compiler, and only the planner, find these.
        (MANIFESTS.replacen("http.method", "http.methd", 1), TESTS.to_owned(), "shop/manifests.yaml:24:"),
        (
            MANIFESTS.replace("[orders]", "[order]"),
            TESTS.to_owned(),
            "spec.authorization.policies[0]: there is no Policy `order`",
        ),
    ] {
        let (code, out, errors, xml) = offline(folder(&manifests, &tests).path()).await;
        assert_eq!((code, out.as_str()), (2, ""), "{errors}");
        assert_has(&errors, &[error]);
        assert_has(&xml, &[r#"errors="1""#, error]);
    }
}
