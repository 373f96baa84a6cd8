//! Logging in and staying in, as people and CI jobs do it with `octeliumctl`.

use std::{fs, time::SystemTime};

use octelium_api::core::{Credential, ListSessionOptions};
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

use crate::support::{
    cluster::{Cluster, DOMAIN},
    http::{Connection, get},
    manifest::service,
    process,
    shell::shell,
    soon,
};

async fn sessions(cluster: &Cluster) -> usize {
    cluster.api.core().list_session(ListSessionOptions::default()).await.unwrap().into_inner().items.len()
}

#[tokio::test]
async fn a_token_for_curl_serves_at_services_and_at_the_api() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let direct = json!({ "config": { "upstream": null, "http": { "response": { "direct": { "inline": "ok" } } } } });
    cluster.api.apply(&[service("svc", "", direct)]).await;
    let printed = shell.run(&["token"]).await;
    assert_eq!(printed.errors, "");
    let printed = printed.ok();
    let token = printed.strip_suffix('\n').unwrap();
    assert!(!token.contains(char::is_whitespace));
    let call = get("svc", "/").header("authorization", &format!("Bearer {token}"));
    assert_eq!(cluster.call(&call).await.status, 200);
    cluster.api.with(token).core().list_session(ListSessionOptions::default()).await.unwrap();
    assert_eq!(shell.run(&["token"]).await.ok(), printed, "it is still fresh");

    // One that was stored and whose Session has ended elsewhere is never printed.
    let (file, root) = (shell.path("home/octelium.db"), cluster.node.root_token.clone().unwrap());
    let stored = fs::read(&file).unwrap();
    shell.run(&["logout"]).await.ok();
    fs::write(&file, &stored).unwrap();
    let nobody = shell.run(&["token"]).await;
    assert_eq!((nobody.code, nobody.out.as_str(), nobody.errors.contains("not logged in")), (4, "", true));
    fs::write(&file, &stored).unwrap();
    let again = shell.run_with(&["token"], &[("OCTELIUM_AUTH_TOKEN", &root)], "").await.ok();
    assert_ne!(again, printed);
    assert_eq!(shell.run(&["--logout", "token"]).await.code, 2);
}

#[tokio::test]
async fn a_session_that_nothing_keeps_ends_with_its_command() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let root = cluster.node.root_token.clone().unwrap();
    let memory = [("OCTELIUM_AUTH_TOKEN", root.as_str()), ("OCTELIUM_HOME", "mem")];
    let before = sessions(&cluster).await;
    for (arguments, code) in [(&["get", "user"][..], 0), (&["get", "user", "nobody"], 3), (&["whoami"], 0)] {
        assert_eq!(shell.run_with(arguments, &memory, "").await.code, code);
        assert_eq!(sessions(&cluster).await, before, "{arguments:?}");
    }
    // A watch ends in order after Ctrl-C; otherwise a signal ends the process, and the Session before.
    for (arguments, signal, code) in
        [(&["get", "user", "--watch"][..], "INT", 0), (&["get", "user", "--watch"], "TERM", 143)]
    {
        let mut child = shell.command(arguments, &memory).spawn().unwrap();
        // The node has the Session a moment before the program has its tokens.
        soon("the first row", child.stdout.as_mut().unwrap().read_u8()).await.unwrap();
        assert_eq!(sessions(&cluster).await, before + 1, "{signal}");
        process::send(&child, signal).await;
        let status = soon("the end of octeliumctl", child.wait()).await.unwrap();
        assert_eq!(status.code(), Some(code), "{signal}");
        assert_eq!(sessions(&cluster).await, before, "{signal}");
    }
    // A token that is printed outlives the command, but not for long.
    let token = shell.run_with(&["token"], &memory, "").await.ok();
    let session = cluster.api.session_of(&cluster, token.trim()).await;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
    assert!(session.spec.unwrap().expires_at.unwrap().seconds <= i64::try_from(now).unwrap() + 3600);
}

#[tokio::test]
async fn a_log_in_remembers_its_cluster() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let home = shell.path("new home");
    let nothing =
        [("OCTELIUM_HOME", home.as_str()), ("OCTELIUM_DOMAIN", ""), ("OCTELIUM_ADDRESS", ""), ("OCTELIUM_CA_FILE", "")];
    let (address, ca) = (cluster.https.to_string(), cluster.node.ca_file.display().to_string());
    let root = cluster.node.root_token.clone().unwrap();
    assert_eq!(shell.run_with(&["whoami"], &nothing, "").await.code, 2);
    let login = ["--domain", DOMAIN, "--address", &address, "--ca-file", &ca, "login", "--auth-token", "-"];
    shell.run_with(&login, &nothing, &root).await.ok();
    assert!(shell.run_with(&["whoami"], &nothing, "").await.ok().contains("root"));
    assert_eq!(shell.run_with(&["config", "current"], &nothing, "").await.ok(), format!("{DOMAIN}\n"));
    // Nor does the environment get into the file.
    let other = shell.path("other");
    shell.run_with(&["login", "--auth-token", "-"], &[("OCTELIUM_HOME", &other)], &root).await.ok();
    assert!(!fs::exists(format!("{other}/config.yaml")).unwrap());
}

#[tokio::test]
async fn the_end_of_roots_credential_is_told_in_time() {
    let cluster =
        Cluster::with(Settings { metrics_listen: Some("127.0.0.1:0".to_owned()), ..Settings::default() }).await;
    let metrics = cluster.node.metrics.as_ref().unwrap().address;
    let told = async || {
        let text = Connection::plain(metrics).await.call(&get("metrics", "/metrics")).await.text();
        let line =
            text.lines().find_map(|line| line.strip_prefix("octelium_root_credential_expiry_timestamp_seconds "));
        line.unwrap_or_else(|| panic!("{text}")).parse::<f64>().unwrap()
    };
    let Credential { spec, metadata, .. } = cluster.api.get_credential("root-init").await;
    let mut spec = spec.unwrap();
    assert_eq!(told().await, spec.expires_at.unwrap().seconds as f64);
    assert!(cluster.node.control.root_ends_soon().is_none());
    let Some(shell) = shell(&cluster).await else { return };
    let long = shell.run(&["whoami"]).await;
    assert_eq!((long.errors.as_str(), long.out.contains("with the Credential root-init")), ("", true), "{long:?}");

    let end = spec.expires_at.unwrap().seconds - 170 * 24 * 60 * 60;
    spec.expires_at = Some(prost_types::Timestamp { seconds: end, nanos: 0 });
    let sooner = Credential { spec: Some(spec), metadata, ..Credential::default() };
    cluster.api.core().update_credential(sooner).await.unwrap();
    assert_eq!(told().await, end as f64);
    assert_eq!(cluster.node.control.root_ends_soon().unwrap().0.credential, "root-init");
    let short = shell.run(&["whoami"]).await;
    assert!(short.errors.contains("octeliumctl create credential root-init --rotate"), "{short:?}");
    assert_eq!(
        serde_json::from_str::<Value>(&shell.run(&["whoami", "-o", "json"]).await.ok()).unwrap()["session"]["status"]["credentialRef"]
            ["name"],
        "root-init"
    );
}
