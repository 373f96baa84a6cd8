//! The part of `cluster/quickstart_ai.rs` that needs an outside program.

use crate::{
    fixtures::quickstart_ai::{Gateway, chat},
    support::{
        browser::run_script_at,
        http::{Connection, post},
        process::client_program,
        skip, soon,
    },
};

#[tokio::test]
async fn without_a_key_the_printed_lines_work_as_pasted() {
    if !std::path::Path::new("/usr/bin/curl").exists() {
        return skip("there is no curl; .ci/tools/book installs it");
    }
    if !std::path::Path::new("/usr/bin/bwrap").exists() {
        return skip("there is no bubblewrap");
    }
    let directory = tempfile::tempdir().unwrap();
    let home = tempfile::tempdir().unwrap();
    let Some(octeliumctl) = client_program("octeliumctl") else { return };
    let gateway = Gateway::start(&directory.path().join("data"), &[], &[]).await;
    gateway.says("Took no key from the environment");
    gateway.says(r#"returned "You said: Hello, gateway" and cost $0.000021."#);
    let text = &gateway.quickstart.text;
    assert!(text.lines().filter(|line| !line.contains("certutil")).count() <= 25, "more than one screen:\n{text}");
    assert_eq!(text.matches(&gateway.key()).count(), 2, "{text}");

    let (_, commands) = text.split_once("in this directory:").unwrap();
    let (commands, _) = commands.split_once("Ctrl-C").unwrap();
    let sees_data = "octeliumctl run --name open -- test -s data/root.token";
    let hides_data = "octeliumctl run --sandbox -- test ! -e data/root.token";
    let commands = format!("{commands}\n{sees_data}\n{hides_data}");
    let mut shell = tokio::process::Command::new("bash");
    shell.args(["-ec", &commands]).env_clear().env("HOME", home.path()).current_dir(directory.path());
    shell.env("PATH", format!("{}:/usr/bin:/bin", octeliumctl.parent().unwrap().display()));
    let output = soon("the pasted lines", shell.output()).await.unwrap();
    let out = String::from_utf8_lossy(&output.stdout).to_lowercase();
    assert!(output.status.success(), "{out}{}", String::from_utf8_lossy(&output.stderr));
    for expected in ["x-octelium-cost: 0.000021", "you said: hello, gateway", "you said: hello, sandbox"] {
        assert!(out.contains(expected), "{expected}: {out}");
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("confined: 1 model call, 0 tool calls, $0.000021 of $0.50\n"), "{errors}");
    assert!(errors.contains("root.token; --sandbox prevents that"), "{errors}");
    let anonymous = post("localhost", "/v1/chat/completions", chat("demo").to_string());
    assert_eq!(Connection::plain(gateway.address).await.call(&anonymous).await.status, 401);
}

#[tokio::test]
async fn a_real_browser_does_the_days_work_as_administrator_and_owner_but_not_as_viewer() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let gateway = Gateway::start(&data, &[], &[]).await;
    let invitation = gateway.quickstart.text.split_whitespace().find(|word| word.contains("/invite#")).unwrap();
    let url = url::Url::parse(invitation).unwrap();
    let variables = [("INPUT", invitation), ("PORTAL", &url.origin().ascii_serialization())];
    run_script_at("daily.mjs", &data, ([127, 0, 0, 1], url.port().unwrap()).into(), &variables).await;
}
