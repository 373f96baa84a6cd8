//! The manual that a node serves, and the links to it. `system/manual.rs` has the real pages in a browser.

use std::{fs, path::Path};

use octelium_node::config::Settings;
use serde_json::json;
use tempfile::TempDir;

use crate::support::{
    cluster::{Cluster, DOMAIN},
    http::{Call, get, post},
    manifest::resource,
    process,
    shell::shell,
};

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn write(folder: &Path, name: &str, content: impl AsRef<[u8]>) {
    fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
    fs::write(folder.join(name), content).unwrap();
}

/// The manual is the directory's folder `manual`.
async fn with_manual() -> (Cluster, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), "manual/version", format!("{VERSION}\n"));
    write(directory.path(), "manual/index.html", "<h1>Start</h1>");
    let manual = Some(directory.path().join("manual").display().to_string());
    (Cluster::with(Settings { manual, ..Settings::default() }).await, directory)
}

#[tokio::test]
async fn everybody_reads_the_pages() {
    let (cluster, directory) = with_manual().await;
    assert_eq!(cluster.call(&get(DOMAIN, "/manual")).await.header("location"), Some("/manual/"));
    let start = cluster.call(&get(DOMAIN, "/manual/?search=key")).await;
    assert_eq!((start.status, start.text().as_str()), (200, "<h1>Start</h1>"));
    assert_eq!(start.header("content-type"), Some("text/html; charset=utf-8"));
    let again = get(DOMAIN, "/manual/").header("If-None-Match", start.header("etag").unwrap());
    assert_eq!(cluster.call(&again).await.status, 304);

    let index: Vec<u8> = (0..1_000_003_u32).map(|number| (number % 251) as u8).collect();
    write(directory.path(), "manual/deep/index.js", &index);
    write(directory.path(), "manual/deep/index.js.gz", "compressed");
    let mut connection = cluster.connect().await;
    connection.send(Call::new("HEAD", DOMAIN, "/manual/deep/index.js").bytes()).await;
    assert_eq!(connection.answer_to("HEAD").await.header("content-length"), Some("1000003"));
    let download = |codings| get(DOMAIN, "/manual/deep/index.js").header("Accept-Encoding", codings);
    assert!(connection.call(&download("gzip;q=0")).await.body == index);
    let compressed = connection.call(&download("br, gzip")).await;
    assert_eq!((compressed.header("content-encoding"), compressed.text().as_str()), (Some("gzip"), "compressed"));
}

#[tokio::test]
async fn nothing_else_is_read() {
    let (cluster, directory) = with_manual().await;
    for name in ["outside.txt", "manual/.hidden.txt", "manual/sealing.key", "manual/folder.html/inner.key"] {
        write(directory.path(), name, "private");
    }
    let absolute = directory.path().join("outside.txt").display().to_string();
    let long = format!("{}.html", "a".repeat(1000));
    let outside = ["../outside.txt", "%2e%2e/outside.txt", "..%2foutside.txt", "..\\outside.txt", &absolute];
    let inside = [".hidden.txt", "sealing.key", "version", "folder.html", "index.html/x.html", "none.html", &long];
    for name in outside.into_iter().chain(inside) {
        let answer = cluster.call(&get(DOMAIN, &format!("/manual/{name}"))).await;
        assert!(matches!(answer.status, 400 | 404) && !answer.text().contains("private"), "{name}: {answer:?}");
    }
    assert_eq!(cluster.call(&post(DOMAIN, "/manual/", "")).await.short(), (404, "NOT_FOUND"));
}

#[tokio::test]
async fn a_node_without_its_own_manual_says_where_the_pages_are() {
    let (upgraded, directory) = with_manual().await;
    write(directory.path(), "manual/version", "99.0.0\n");
    let off = Cluster::with(Settings { manual: Some("off".to_owned()), ..Settings::default() }).await;
    for (cluster, why) in [(upgraded, "no manual of its version"), (off, "`manual` is off")] {
        for (path, page) in [("/manual/", "docs/src/SUMMARY.md"), ("/manual/errors.html", "docs/src/errors.md")] {
            let answer = cluster.call(&get(DOMAIN, path)).await;
            assert!(answer.status == 404 && answer.text().contains(why) && answer.text().contains(page), "{answer:?}");
        }
    }

    let checked = process::run(&["check", "--domain", DOMAIN, "--manual", "/no/such/folder"]).await;
    assert!(checked.errors.contains("manual: `/no/such/folder` is neither `off` nor a folder"), "{checked:?}");
}

#[tokio::test]
async fn errors_and_the_help_link_to_their_pages() {
    let cluster = Cluster::start().await;
    let spec =
        json!({ "upstream": "http://127.0.0.1:9", "hostnames": ["shop.example.org"], "allow": { "loggedIn": true } });
    cluster.api.apply(&[resource("Service", "shop", spec)]).await;
    let page = format!("https://{DOMAIN}/manual/errors.html#unauthenticated");

    let refused = cluster.call(&get("shop", "/").header("Accept", "text/html")).await;
    assert_eq!(refused.header("link"), Some(&*format!("<{page}>; rel=\"help\"")));
    assert!(refused.text().contains(&format!("<a href=\"{page}\">UNAUTHENTICATED</a>")), "{refused:?}");
    // The cluster's domain isn't the business of a shop's customers.
    let foreign = cluster.call(&get("shop.example.org:80", "/").header("Accept", "text/html")).await;
    assert_eq!((foreign.short(), foreign.header("link")), ((401, "UNAUTHENTICATED"), None));
    assert!(!foreign.text().contains(DOMAIN));

    let Some(shell) = shell(&cluster).await else { return };
    cluster.record_of(&refused).await;
    assert!(shell.run(&["why", refused.decision()]).await.ok().contains(&format!("Manual    {page}\n")));
    let at_node = format!("Manual: https://{DOMAIN}:{}/manual", cluster.https.port());
    for (command, page) in [(&["create", "budget"][..], "budgets"), (&["set"], "changing"), (&[], "octeliumctl")] {
        let help = shell.run(&[command, &["--help"]].concat()).await.ok();
        assert!(help.ends_with(&format!("\n\n{at_node}/{page}.html\n")), "{help}");
    }
    assert!(process::run(&["rescue", "--help"]).await.out.contains("Manual: docs/src/rescue.md in the source"));
}
