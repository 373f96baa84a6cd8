//! The real binary: its words, its signals, and what it keeps through crashes, damage and a full disk.

use std::{fs, io::Write, path::Path};

use octelium_api::core::ListUserOptions;
use serde_json::json;
use tonic::Code;

use crate::{
    fixtures::process::Quickstart,
    support::{
        api::{Api, by_name, deletion},
        disk::Disk,
        http::{Connection, get},
        manifest::{self, secret, service, workload},
        process::{Process, command, run},
        soon, until,
    },
};

#[tokio::test]
async fn check_tells_what_is_wrong_and_exits_with_1() {
    let fine = run(&["check", "--domain", "example.com"]).await;
    assert_eq!((fine.code, fine.errors.as_str()), (Some(0), ""), "{fine:?}");
    assert!(fine.out.starts_with("the settings are valid: domain example.com"), "{fine:?}");
    for (arguments, expected) in [
        (
            &["check"][..],
            "octelium-node: domain is not set: give --domain, OCTELIUM_NODE_DOMAIN or `domain` in the file\n",
        ),
        (&["check", "--domain", "Example.com"], "domain: `Example.com` is not a domain"),
        (
            &["check", "--domain", "a.com", "--listen", "localhost:80"],
            "listen: `localhost:80` must start with https:// or http://",
        ),
        (&["check", "--domain", "a.com", "--workers", "0"], "workers: 0 is not between 1 and 1024"),
        (&["check", "--domain", "a.com", "--head-timeout", "10"], "headTimeout: `10` is not a duration"),
        (&["check", "--domain", "a.com", "--resolve", "x"], "resolve: `x` must be"),
        (&["check", "--domain", "a.com", "--tls-key", "x"], "tlsCertificate and tlsKey must be set together"),
        (&["check", "--config", "/no/such/file"], "reading /no/such/file"),
    ] {
        let exit = run(arguments).await;
        assert_eq!((exit.code, exit.out.as_str()), (Some(1), ""), "{arguments:?}: {exit:?}");
        assert!(exit.errors.contains(expected), "{arguments:?}: {}", exit.errors);
    }
    assert_eq!(run(&["check", "--no-such-flag"]).await.code, Some(2));
}

/// A guess that is wrong would write no log, or one where nobody looks.
#[tokio::test]
async fn other_words_for_a_setting_are_understood_or_told() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("node.yaml");
    let check = async |text: &[u8], variable: &str| {
        fs::write(&file, text).unwrap();
        let mut check = command(&["check", "--config", file.to_str().unwrap()]);
        let output = check.current_dir(&directory).env(variable, "x").output().await.unwrap();
        String::from_utf8(output.stderr).unwrap()
    };
    let wide: Vec<u8> = "\u{feff}domain: a.com\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let whole = directory.path().canonicalize().unwrap().join("audit").display().to_string();
    for (text, expected) in [
        (&b"domain: a.com\nlog: Warning\naccessLog: none"[..], ""),
        (b"domain: a.com\naccessLog: no", ""),
        (b"domain: a.com\naccessLog: False\nheadTimeout: 1m30s", ""),
        (&wide, ""),
        (b"domain: a.com\naccessLog: audit", &whole),
        (
            b"domain: a.com\nlog: verbose",
            "log: `verbose` isn't a log level: choose off, error, warn, info, debug, trace",
        ),
        (b"domain: a.com\nlog:\xc2\xa0info", "node.yaml:2:5: U+00A0 (no-break space) is invisible"),
        (b"domain: a.com\nlog: \xe9", "line 2 is not UTF-8"),
    ] {
        let errors = check(text, "X").await;
        assert!(errors.contains(expected) && errors.is_empty() == expected.is_empty(), "{expected}: {errors}");
    }
    let errors = check(b"domain: a.com", "OCTELIUM_NODE_ACCESSLOG").await;
    assert!(errors.contains("OCTELIUM_NODE_ACCESSLOG isn't a setting; did you mean"), "{errors}");
    assert!(!directory.path().join("audit").exists());

    let node = Process::start(directory.path(), &["--log", "WARNING,octelium_node=info"], &[]).await.unwrap();
    assert_eq!(node.signal("TERM").await.code, Some(0), "it said that it is ready");
}

/// What `start` would fail for stands in no setting alone; and a start that fails for it has made nothing.
#[tokio::test]
async fn check_tries_the_files_that_the_settings_name() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    fs::write(path("file"), "").unwrap();
    let base = ["--domain", "a.com", "--data-dir", &path("data"), "--listen", "https://127.0.0.1:0"];
    for (more, expected) in [
        (vec!["--tls-certificate", "/no/chain", "--tls-key", "/no/key"], "tlsCertificate: reading /no/chain"),
        (vec!["--access-log", "/no/such/access.log"], "accessLog: there is no directory /no/such; create it"),
        (vec!["--access-log", directory.path().to_str().unwrap()], "is a directory; name a file"),
    ] {
        let exit = run(&[&["check"], &base[..], &more].concat()).await;
        assert_eq!(exit.code, Some(1), "{more:?}: {exit:?}");
        assert!(exit.errors.contains(expected), "{more:?}: {}", exit.errors);
    }
    let exit = run(&["check", "--domain", "a.com", "--data-dir", &path("file/data")]).await;
    assert!(exit.errors.contains("file is not a directory"), "{}", exit.errors);
    assert_eq!(run(&[&["check"], &base[..]].concat()).await.code, Some(0));

    let exit =
        run(&[&["start"], &base[..], &["--tls-certificate", "/no/chain", "--tls-key", "/no/key"]].concat()).await;
    assert!(exit.errors.contains("tlsCertificate: reading /no/chain"), "{}", exit.errors);
    assert!(!Path::new(&path("data")).exists(), "nothing was made");
}

#[tokio::test]
async fn a_file_is_read_strictly_and_flags_and_environment_win_over_it() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("node.yaml");
    let path = file.to_str().unwrap();
    fs::write(&file, "domain: file.example\nworkers: 3\n").unwrap();
    assert_eq!(
        run(&["check", "--config", path]).await.out,
        "the settings are valid: domain file.example, 3 worker(s)\n"
    );
    let flag = run(&["check", "--config", path, "--domain", "flag.example"]).await;
    assert_eq!(flag.out, "the settings are valid: domain flag.example, 3 worker(s)\n");
    let mut with_environment = command(&["check", "--config", path]);
    let output = with_environment.env("OCTELIUM_NODE_DOMAIN", "env.example").output().await.unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "the settings are valid: domain env.example, 3 worker(s)\n");
    fs::write(&file, "domain: file.example\nworkesr: 3\n").unwrap();
    let exit = run(&["check", "--config", path]).await;
    assert_eq!(exit.code, Some(1));
    assert!(exit.errors.contains(path) && exit.errors.contains("workesr"), "{}", exit.errors);
}

/// What the user made of the demo is the user's; a Credential that was made anew has another client, which is shown.
#[tokio::test]
async fn a_second_quickstart_takes_no_change_back() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let client = || fs::read_to_string(data.join("client/build-bot.json")).unwrap();
    let first = Quickstart::start(&data, None, &[]).await;
    let api = first.api(&data).await;
    api.core().delete_service(deletion("demo")).await.unwrap();
    api.core().delete_credential(deletion("build-bot-oauth2")).await.unwrap();
    let old = client();
    first.stop().await;

    let second = Quickstart::start(&data, None, &[]).await;
    assert!(second.text.contains("Credential build-bot-oauth2 is gone"), "{}", second.text);
    let api = second.api(&data).await;
    assert_eq!(api.core().get_service(by_name("demo")).await.unwrap_err().code(), Code::NotFound);
    api.apply_text(include_str!("../../../docs/quickstart/1-people.yaml")).await;
    second.stop().await;

    let third = Quickstart::start(&data, None, &[]).await;
    let new: serde_json::Value = serde_json::from_str(&client()).unwrap();
    assert_ne!(client(), old);
    let (id, secret) = (new["clientId"].as_str().unwrap(), new["clientSecret"].as_str().unwrap());
    assert!(third.text.contains(id) && third.text.contains(secret), "{}", third.text);
    let address = ([127, 0, 0, 1], third.port).into();
    let host = format!("octelium.localhost:{}", third.port);
    let form = format!("grant_type=client_credentials&client_id={id}&client_secret={secret}");
    let ask = crate::support::http::post(&host, "/oauth2/token", form);
    let ask = ask.header("Content-Type", "application/x-www-form-urlencoded");
    let mut connection = Connection::tls_as(address, "octelium.localhost", &data.join("ca.pem")).await;
    assert_eq!(connection.call(&ask).await.status, 200);
    drop(connection);
    third.stop().await;
}

/// A plain start after one with several nodes goes on with all of them: one alone has no majority.
#[tokio::test]
async fn a_quickstart_goes_on_with_the_nodes_that_are_there() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let first = Quickstart::start(&data, None, &["--nodes", "3"]).await;
    let port = first.port;
    assert!(!first.text.contains("One node"), "{}", first.text);
    first.stop().await;
    // The nodes know each other by their ports.
    let second = Quickstart::start(&data, Some(port), &[]).await;
    until("all nodes", async || {
        fs::read_to_string(data.with_extension("out")).unwrap().contains("The cluster has 3 nodes").then_some(())
    })
    .await;
    second.stop().await;
}

/// The first five minutes: a cluster, a demo Service, 401, a token, 200, 403; and a second start that changes nothing.
#[tokio::test]
async fn the_quickstart_works_as_it_says_and_starts_again() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("octelium-data");
    let (mut before, mut shown) = (Vec::new(), String::new());
    for round in 0..2 {
        let quickstart = Quickstart::start(&data, None, &[]).await;
        let (port, text) = (quickstart.port, &quickstart.text);
        let expected = if round == 0 {
            "Created a cluster in "
        } else {
            "Started with the existing data; no resource was changed."
        };
        assert!(text.starts_with(expected), "{text}");
        assert!(text.lines().count() <= 24, "more than one screen:\n{text}");

        let address = ([127, 0, 0, 1], port).into();
        let ca = data.join("ca.pem");
        let client: serde_json::Value =
            serde_json::from_slice(&fs::read(data.join("client/build-bot.json")).unwrap()).unwrap();
        let (id, secret) = (client["clientId"].as_str().unwrap(), client["clientSecret"].as_str().unwrap());
        assert!(round == 0 || shown == secret, "the same client as before");
        secret.clone_into(&mut shown);
        assert!(text.contains(id) && text.contains(secret) && text.contains(ca.to_str().unwrap()), "{text}");

        // What it says to type, byte for byte but for the program that sends it.
        let host = |name: &str| format!("{name}octelium.localhost:{port}");
        let root = fs::read_to_string(data.join("root.token")).unwrap();
        let api = Api::anonymous(address, &ca, "octelium-api.octelium.localhost").log_in(&root).await;
        let connect = async || Connection::tls_as(address, "demo.octelium.localhost", &ca).await;
        let mut connection = connect().await;
        assert_eq!(connection.call(&get(&host("demo."), "/")).await.short(), (401, "UNAUTHENTICATED"));
        let form = format!("grant_type=client_credentials&client_id={id}&client_secret={secret}");
        let ask = crate::support::http::post(&host(""), "/oauth2/token", form);
        let granted = connection.call(&ask.header("Content-Type", "application/x-www-form-urlencoded")).await;
        let token = granted.json()["access_token"].as_str().unwrap().to_owned();
        let hello = connection.call(&get(&host("demo."), "/hello").token(&token)).await;
        assert_eq!((hello.status, &hello.json()["upstreamCredential"]), (200, &json!("accepted")));
        let delete = crate::support::http::Call::new("DELETE", &host("demo."), "/hello").token(&token);
        let denied = connection.call(&delete).await;
        assert_eq!(denied.short(), (403, "DENIED"));
        let log = data.join("access.log");
        until("the decision in the access log", async || {
            fs::read_to_string(&log)
                .unwrap()
                .lines()
                .find(|line| line.contains(denied.decision()) && line.contains("POLICY_MATCH"))
                .map(drop)
        })
        .await;

        // Log-ins are counted in their Credentials.
        let mut now = api.versions().await;
        now.retain(|(kind, ..)| *kind != "Credential");
        if round == 1 {
            assert_eq!(now, before, "a second start changes nothing");
        }
        before = now;
        drop((api, connection));
        quickstart.stop().await;
    }
    for (file, mode) in [("root.token", 0o600), ("client/build-bot.json", 0o600), ("sealing.key", 0o600), ("", 0o700)] {
        use std::os::unix::fs::PermissionsExt;
        assert_eq!(fs::metadata(data.join(file)).unwrap().permissions().mode() & 0o777, mode, "{file}");
    }
}

fn crypto() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
}

#[tokio::test]
async fn signals_stop_it_in_order() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    for (signal, is_new) in [("INT", true), ("TERM", false)] {
        let node = Process::start(directory.path(), &[], &[]).await.unwrap();
        // As soon as it says that it serves.
        let exit = node.signal(signal).await;
        assert_eq!(exit.code, Some(0), "{}", exit.errors);
        assert!(exit.errors.contains("stopped"), "{}", exit.errors);
        assert_eq!(exit.errors.contains("WARN made a new cluster of"), is_new, "{}", exit.errors);
        assert_eq!(exit.errors.contains("WARN no edition was set"), is_new, "{}", exit.errors);
    }
}

/// SIGHUP after the file was moved away, as logrotate does it, while requests go on: each has its record, once and whole.
#[tokio::test]
async fn the_access_log_is_rotated_under_load() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    let log = directory.path().join("access.log");
    let old = |number: usize| log.with_extension(format!("log.{number}"));
    let http = node.http;
    let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
    let load = tokio::spawn(async move {
        let mut connection = Connection::plain(http).await;
        let mut count = 0;
        while stopped.try_recv().is_err() {
            assert_eq!(connection.call(&get("nobody", &format!("/{count}"))).await.status, 404);
            count += 1;
        }
        count
    });
    for round in 0..5 {
        until("records", async || (fs::metadata(&log).ok()?.len() > 10_000).then_some(())).await;
        fs::rename(&log, old(round)).unwrap();
        node.send("HUP").await;
        until("the new file", async || log.exists().then_some(())).await;
    }
    // Where it can't be opened anew, records go on into the file that is open.
    fs::rename(&log, old(5)).unwrap();
    fs::create_dir(&log).unwrap();
    node.send("HUP").await;
    let errors = directory.path().join("errors");
    until("the complaint", async || {
        fs::read_to_string(&errors).unwrap().contains("the access log can't be reopened").then_some(())
    })
    .await;
    stop.send(()).unwrap();
    let count: usize = load.await.unwrap();
    assert_eq!(node.signal("TERM").await.code, Some(0));

    let text: String = (0..6).map(|number| fs::read_to_string(old(number)).unwrap()).collect();
    let records = text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).expect(line));
    let paths: Vec<_> =
        records.map(|record| record["entry"]["info"]["http"]["request"]["path"].as_str().unwrap().to_owned()).collect();
    assert_eq!(paths, (0..count).map(|number| format!("/{number}")).collect::<Vec<_>>());
}

/// Two nodes on one data directory, or on one port, would take each other's work.
#[tokio::test]
async fn a_second_node_does_not_start_beside_the_first() {
    crypto();
    let (directory, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    let exit = Process::start(directory.path(), &[], &[]).await.err().expect("the directory is in use");
    assert_eq!(exit.code, Some(1));
    assert!(exit.errors.contains("is in use by another process"), "{}", exit.errors);
    let address = format!("http://{}", node.http);
    let exit = Process::start(other.path(), &["--listen", &address], &[]).await.err().expect("the port is in use");
    assert_eq!(exit.code, Some(1));
    assert!(exit.errors.contains(&format!("listening on {}", node.http)), "{}", exit.errors);
}

/// What was acknowledged is there after every crash, and what wasn't is there as a whole or not at all.
#[tokio::test]
async fn killed_in_the_middle_of_changes_it_keeps_all_that_it_acknowledged() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    let mut acknowledged: Vec<String> = Vec::new();
    for round in 0..5 {
        let node = Process::start(directory.path(), &[], &[]).await.unwrap();
        let api = node.api().await;
        let check = async || {
            let users = api.core().list_user(ListUserOptions::default()).await.unwrap().into_inner();
            assert!(users.list_response_meta.is_some_and(|meta| !meta.has_more), "one page holds all");
            let names: Vec<_> = users.items.into_iter().map(|user| user.metadata.unwrap().name).collect();
            for name in &acknowledged {
                assert!(names.contains(name), "round {round}: {name} was acknowledged and is lost");
            }
            // Each change made two.
            for name in names.iter().filter(|name| name.ends_with("-a")) {
                let twin = name.replace("-a", "-b");
                assert!(names.contains(&twin), "round {round}: half of a change");
            }
        };
        check().await;
        // Several callers at once, until the node is gone under them.
        let (acks, mut acked) = tokio::sync::mpsc::channel(1000);
        let callers: Vec<_> = (0..3)
            .map(|caller| {
                let (api, acks) = (api.clone(), acks.clone());
                tokio::spawn(async move {
                    for number in 0..1000 {
                        let name = format!("u{round}-{caller}-{number}");
                        let text = manifest::text(&[workload(&format!("{name}-a")), workload(&format!("{name}-b"))]);
                        if api.try_apply(&text).await.is_err() {
                            return;
                        }
                        acks.send(name).await.unwrap();
                    }
                })
            })
            .collect();
        drop(acks);
        for _ in 0..6 + round {
            let name = soon("an acknowledged change", acked.recv()).await.unwrap();
            acknowledged.extend([format!("{name}-a"), format!("{name}-b")]);
        }
        node.kill().await;
        while let Some(name) = acked.recv().await {
            acknowledged.extend([format!("{name}-a"), format!("{name}-b")]);
        }
        for caller in callers {
            caller.await.unwrap();
        }
    }
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    let api = node.api().await;
    for name in &acknowledged {
        api.core().get_user(by_name(name)).await.unwrap();
    }
    assert_eq!(node.signal("TERM").await.code, Some(0));
}

/// Damage in the middle of the log is told, with what to do, and nothing is repaired by guessing.
#[tokio::test]
async fn a_damaged_log_is_not_started_from() {
    crypto();
    let directory = tempfile::tempdir().unwrap();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    node.api().await.apply(&[workload("alice")]).await;
    let data = node.data_dir.clone();
    assert_eq!(node.signal("TERM").await.code, Some(0));

    let log = data.join("raft/log");
    let segment = fs::read_dir(&log).unwrap().next().unwrap().unwrap().path();
    let whole = fs::read(&segment).unwrap();
    let mut damaged = whole.clone();
    let at = damaged.iter().rposition(|byte| *byte != 0).unwrap() / 2;
    damaged[at] ^= 1;
    fs::write(&segment, &damaged).unwrap();
    let exit = Process::start(directory.path(), &[], &[]).await.err().expect("the log is damaged");
    assert_eq!(exit.code, Some(1));
    for part in [segment.to_str().unwrap(), "is damaged at byte", "let this one join them as a new one"] {
        assert!(exit.errors.contains(part), "{part}: {}", exit.errors);
    }
    assert_eq!(fs::read(&segment).unwrap(), damaged, "left as it was found");

    // The same for a key that isn't the cluster's.
    fs::write(&segment, &whole).unwrap();
    let key = data.join("sealing.key");
    let own = fs::read(&key).unwrap();
    let another = format!("octelium-sealing-key-v1 {}\n", "ab".repeat(32));
    fs::write(&key, another).unwrap();
    let exit = Process::start(directory.path(), &[], &[]).await.err().expect("the key is another");
    assert!(exit.errors.contains("put back the key that this data directory was made with"), "{}", exit.errors);

    fs::write(&key, own).unwrap();
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    node.api().await.core().get_user(by_name("alice")).await.unwrap();
    assert_eq!(node.signal("TERM").await.code, Some(0));
}

/// Records of the access log that were lost so far.
async fn lost_records(node: &Process) -> u64 {
    let figures = Connection::plain(node.metrics.unwrap()).await.call(&get("node", "/metrics")).await.text();
    let mut lines = figures.lines();
    let number = lines.find_map(|line| line.strip_prefix("octelium_access_log_lost_records_total "));
    number.unwrap().parse().unwrap()
}

/// Where neither records nor the node's own words can be written, requests are served all the same, and with room again there are
/// records again.
#[tokio::test]
async fn a_full_disk_for_logs_loses_records_and_nothing_else() {
    crypto();
    let (Some(disk), data) = (Disk::mount(8), tempfile::tempdir().unwrap()) else { return };
    std::os::unix::fs::symlink(data.path(), disk.path().join("data")).unwrap();
    let node = Process::start(disk.path(), &["--metrics-listen", "127.0.0.1:0"], &[]).await.unwrap();
    let ask = async |path: &str| Connection::plain(node.http).await.call(&get("nobody", path)).await.status;
    let lost = async || lost_records(&node).await;
    assert_eq!((ask("/before").await, lost().await), (404, 0));

    let ballast = disk.path().join("ballast");
    let mut file = fs::File::create(&ballast).unwrap();
    while file.write_all(&[1; 4096]).is_ok() || file.write_all(&[1]).is_ok() {}
    drop(file);
    // Losses are told until that can't be written either, and after that there are more of them.
    let told = || fs::metadata(disk.path().join("errors")).unwrap().len();
    until("losses that can't be told", async || {
        let before = (lost().await, told());
        for _ in 0..20 {
            assert_eq!(ask("/during").await, 404);
        }
        until("the writer", async || (lost().await > before.0).then_some(())).await;
        (told() == before.1).then_some(())
    })
    .await;
    fs::remove_file(&ballast).unwrap();
    until("a record of what comes after", async || {
        assert_eq!(ask("/after").await, 404);
        fs::read_to_string(disk.path().join("access.log")).unwrap().contains("/after").then_some(())
    })
    .await;
    assert_eq!(node.signal("TERM").await.code, Some(0));
}

/// With a full disk requests are served and changes refused, by a node that is started anew too. With room again it goes on by itself, and
/// everything that was acknowledged is there.
#[tokio::test]
async fn a_full_disk_refuses_changes_and_nothing_else() {
    crypto();
    let Some(disk) = Disk::mount(48) else { return };
    // Only the data is on the small disk.
    let directory = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(disk.path(), directory.path().join("data")).unwrap();
    let metrics = ["--metrics-listen", "127.0.0.1:0"];
    let node = Process::start(directory.path(), &metrics, &[]).await.unwrap();
    let api = node.api().await;
    let direct = json!({ "isAnonymous": true, "authorization": null, "config": { "upstream": null, "http": { "response": { "direct": { "statusCode": 204, "inline": "" } } } } });
    api.apply(&[workload("first"), service("svc", "http://a.example", direct)]).await;
    let is_full = async |node: &Process| {
        let figures = Connection::plain(node.metrics.unwrap()).await.call(&get("node", "/metrics")).await.text();
        figures.contains("\noctelium_disk_full 1")
    };
    assert!(!is_full(&node).await);

    let mut acknowledged = Vec::new();
    let ballast = disk.fill();
    let refused = api.try_apply(&workload("refused").to_string()).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused:?}");
    assert!(refused.message().contains("make room there") && refused.message().contains("nothing was changed"));
    let serves = async |node: &Process| Connection::plain(node.http).await.call(&get("svc", "/")).await.status == 204;
    assert!(serves(&node).await && is_full(&node).await);
    api.core().get_user(by_name("first")).await.unwrap();

    // Killed, since an orderly end would write more.
    node.kill().await;
    let node = Process::start(directory.path(), &metrics, &[]).await.unwrap();
    assert!(serves(&node).await && is_full(&node).await);
    fs::remove_file(&ballast).unwrap();
    let api = node.api().await;
    api.apply(&[workload("second")]).await;
    assert!(!is_full(&node).await);

    // Filled by changes alone, it keeps what it acknowledged.
    let refused = loop {
        let name = format!("secret-{}", acknowledged.len());
        match api.try_apply(&secret(&name, &"x".repeat(200_000)).to_string()).await {
            Ok(_) => acknowledged.push(name),
            Err(status) => break status,
        }
    };
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused:?}");
    assert_eq!(node.signal("TERM").await.code, Some(0));
    let node = Process::start(directory.path(), &[], &[]).await.unwrap();
    // A log-in is a change too.
    disk.grow(64);
    let api = node.api().await;
    for name in &acknowledged {
        api.core().get_secret(by_name(name)).await.unwrap();
    }
    assert_eq!(node.signal("TERM").await.code, Some(0));
}

/// The access log stops first, so that the state has room; it says so once, counts what it loses, and goes on.
#[tokio::test]
async fn the_access_log_leaves_room_for_the_state() {
    crypto();
    let Some(disk) = Disk::mount(48) else { return };
    let more = ["--metrics-listen", "127.0.0.1:0", "--access-log-free-bytes-min", "16000000"];
    let node = Process::start(disk.path(), &more, &[]).await.unwrap();
    let ask = async |path: &str| Connection::plain(node.http).await.call(&get("nobody", path)).await.status;
    let records = || fs::read_to_string(disk.path().join("access.log")).unwrap();
    assert_eq!(ask("/before").await, 404);
    until("the first record", async || records().contains("/before").then_some(())).await;

    let ballast = disk.path().join("ballast");
    let free = || rustix::fs::statvfs(disk.path()).map(|found| found.f_bavail * found.f_frsize).unwrap();
    let mut file = fs::File::create(&ballast).unwrap();
    while free() >= 15_000_000 {
        file.write_all(&[1; 100_000]).unwrap();
    }
    drop(file);
    let errors = || fs::read_to_string(disk.path().join("errors")).unwrap();
    let mut asked = 0;
    until("that records are lost", async || {
        assert_eq!(ask("/during").await, 404);
        asked += 1;
        errors().contains("accessLogFreeBytesMin").then_some(())
    })
    .await;
    // Changes go on.
    node.api().await.apply(&[workload("alice")]).await;
    assert_eq!(ask("/lost").await, 404);
    // The login, the change and that request have a record each.
    until("the loss of all", async || (lost_records(&node).await == asked + 3).then_some(())).await;
    fs::remove_file(&ballast).unwrap();
    until("records again", async || {
        assert_eq!(ask("/after").await, 404);
        records().contains("/after").then_some(())
    })
    .await;
    assert!(!records().contains("/lost"));
    let exit = node.signal("TERM").await;
    assert_eq!((exit.code, exit.errors.matches("accessLogFreeBytesMin").count()), (Some(0), 1), "{}", exit.errors);
    assert!(exit.errors.contains("access-log records were lost"), "{}", exit.errors);
}
