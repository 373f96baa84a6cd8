//! `import keys`: a table of keys that another gateway has issued.

use std::fs;

use serde_json::json;

use crate::support::{
    cluster::Cluster,
    http::get,
    manifest::resource,
    shell::{Run, Shell, shell},
    upstream::Upstream,
};

const ACME: &str = "62eb165c070a41d5c1b58d9d3d725ca1";
const ZETA: &str = "sk-Kq3_x7Zr-0aBcDeFgHiJkL";
/// That of [`ZETA`].
const DIGEST: &str = "2dc6fb2a42e5220e3312db74da7975f343b1e4c8897d2f2f6d5b3fe800909fb3";

async fn import(shell: &Shell<'_>, table: &[u8], flags: &[&str]) -> Run {
    let path = shell.path("keys.csv");
    fs::write(&path, table).unwrap();
    shell.run(&[&["import", "keys", &path], flags].concat()).await
}

#[tokio::test]
async fn all_keys_of_a_table_begin_to_work_or_none() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let Some(shell) = shell(&cluster).await else { return };
    let orders = json!({ "upstream": upstream.url(), "allow": { "users": ["root"] } });
    cluster.api.apply(&[resource("Service", "orders", orders)]).await;
    let statuses = async || {
        let mut all = Vec::new();
        for key in [ACME, ZETA] {
            all.push(cluster.call(&get("orders", "/").token(key)).await.status);
        }
        all
    };

    let defaults = ["--service", "orders", "--expire-in", "1y"];
    for (row, told) in [
        (format!("zeta,{ACME},,"), "line 3: an earlier row has the same key"),
        (format!("acme,{ZETA},,"), "line 3: an earlier row has the same name"),
        (format!("{ZETA},zeta,,"), "line 3: `name` is not"),
        ("zeta,short,,".to_owned(), "line 3: `key`: expected one key"),
        (format!("zeta,{ZETA},Orders,"), "line 3: `service` is not"),
        (format!("zeta,{ZETA},missing,"), "line 3: there is no Service `missing.default`"),
        (format!("zeta,{ZETA},,01/02/2030"), "line 3: `expires`: write a date"),
        (format!("root,{ZETA},,"), "line 3: another User `root` exists already"),
    ] {
        let table = format!("name,key,service,expires\nacme,{ACME},,\n{row}\n");
        let run = import(&shell, table.as_bytes(), &defaults).await;
        assert!(run.code != 0 && run.errors.contains(told), "{run:?}");
        assert!(!run.errors.contains(ACME) && !run.errors.contains(ZETA), "{run:?}");
    }

    // As a German Excel saves it, and then as PowerShell does.
    let table =
        format!("\u{feff}Name;API Key;SHA-256;Budget;Rate limit\r\nacme;{ACME};;20/day;\r\nzeta;;{DIGEST};;2/hour\r\n");
    let dry = import(&shell, table.as_bytes(), &[&defaults[..], &["--dry-run"]].concat()).await;
    assert_eq!(dry.ok(), "2 keys imported (dry run)\n");
    assert_eq!(statuses().await, [401, 401]);

    let wide: Vec<_> = table.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(import(&shell, &wide, &defaults).await.ok(), "2 keys imported\n");
    assert_eq!(statuses().await, [200, 200]);
    assert_eq!(cluster.api.get_credential("zeta").await.spec.unwrap().rate_limit, "2/hour");
    shell.run(&["get", "budget", "acme"]).await.ok();

    shell.run(&["delete", "key", "acme"]).await.ok();
    let again = import(&shell, &wide, &defaults).await;
    assert!(again.out == "0 keys imported\n" && again.errors.contains("ended since"), "{again:?}");
    assert_eq!(statuses().await, [401, 200]);
}

#[tokio::test]
async fn an_import_that_was_cut_off_is_finished_by_the_next() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let Some(shell) = shell(&cluster).await else { return };
    let orders = json!({ "upstream": upstream.url(), "allow": { "users": ["root"] } });
    cluster.api.apply(&[resource("Service", "orders", orders)]).await;

    // These are the resources that it creates before any key works.
    let create = "create key acme --service orders --budget 20/day --expire-in 1d --dry-run -o yaml";
    let prepared = shell.run(&Vec::from_iter(create.split(' '))).await.ok();
    shell.run_with(&["apply", "-f", "-"], &[], &prepared).await.ok();

    let table = |budget: &str| format!("name,key,service,budget,expires\nacme,{ACME},orders,{budget},90d\n");
    let other = import(&shell, table("5/day").as_bytes(), &[]).await;
    assert!(other.code != 0 && other.errors.contains("another Budget `acme`"), "{other:?}");
    assert_eq!(import(&shell, table("20/day").as_bytes(), &[]).await.ok(), "1 key imported\n");
    assert_eq!(cluster.call(&get("orders", "/").token(ACME)).await.status, 200);
}
