//! `octelium-node restart`.

use std::{cell::Cell, fs, net::SocketAddr, os::unix::fs::symlink, path::Path, time::Duration};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream, UnixListener},
    process::Command,
    time::{MissedTickBehavior, interval},
};

use crate::{
    ports::free,
    support::{
        by_tier,
        cluster::Cluster,
        http::{Connection, get, post},
        llm::{Gateway, ask::chat},
        manifest::service,
        process::{self, Exit, Process},
        until,
        upstream::Upstream,
    },
};

pub(super) fn open(name: &str, url: &str) -> Value {
    service(name, url, json!({ "isAnonymous": true, "authorization": null }))
}

async fn try_restart(data_dir: &Path) -> Exit {
    process::run(&["restart", "--data-dir", data_dir.to_str().unwrap()]).await
}

pub(super) async fn restart(node: &Process) {
    let exit = try_restart(&node.data_dir).await;
    assert!(exit.code == Some(0) && exit.out.contains("has restarted"), "{exit:?}");
}

async fn assert_refused(data_dir: &Path, code: i32, reason: &str) {
    let exit = try_restart(data_dir).await;
    assert!(exit.code == Some(code) && exit.errors.contains(reason), "{reason}: {exit:?}");
}

#[tokio::test]
async fn many_restarts_under_load_refuse_no_connection_and_lose_no_request() {
    let (gateway, upstream) =
        (Gateway::with(&["--drain-timeout", "1h", "--handshake-timeout", "5m"], &[]).await, Upstream::ok().await);
    gateway.apply(&[service("web", &upstream.url(), json!({}))]).await;
    let (node, call) = (gateway.nodes[0].process(), post("web", "/", "once").token(&gateway.ann));
    let (mut idle, silent) = (Connection::plain(node.http).await, Connection::plain(node.https).await);
    assert_eq!(idle.call(&call).await.status, 200);
    restart(node).await;
    assert_eq!(idle.call(&call).await.status, 200);
    assert_eq!(silent.secure("web", &node.ca_file()).await.call(&call).await.status, 200);
    drop(idle);

    let (is_done, sent) = (Cell::new(false), Cell::new(3));
    let caller = async |keeps_alive: bool| {
        let (mut connection, mut pace) = (Connection::plain(node.http).await, interval(Duration::from_millis(40)));
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !is_done.get() {
            pace.tick().await;
            let answer = connection.call(&call).await;
            assert_eq!(answer.short(), (200, ""));
            sent.set(sent.get() + 1);
            if !keeps_alive || answer.header("connection") == Some("close") {
                connection = Connection::plain(node.http).await;
            }
        }
    };
    let prober = async {
        let mut pace = interval(Duration::from_millis(100));
        while !is_done.get() {
            pace.tick().await;
            for address in [node.https, node.metrics.unwrap()] {
                TcpStream::connect(address).await.unwrap();
            }
        }
    };
    let restarts = by_tier(8, 20);
    tokio::join!(caller(true), caller(false), prober, async {
        for _ in 0..restarts {
            restart(node).await;
        }
        is_done.set(true);
    });
    assert_eq!(upstream.seen().len(), sent.get());
    until("all starts", async || {
        (gateway.nodes[0].read("errors").matches(" ready ").count() == restarts + 2).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_restart_checks_the_new_program_and_follows_its_settings() {
    let directory = tempfile::tempdir().unwrap();
    let [program, file, data, log] = ["node", "node.yaml", "data", "log"].map(|name| directory.path().join(name));
    let [kept, dropped, added] = [free(), free(), free()];
    let configure = |changes: Value, second: SocketAddr| {
        let listen = [format!("http://{kept}"), format!("https://{second}")];
        let all =
            json!({ "domain": "example.com", "dataDir": data, "accessLog": "off", "workers": 2, "listen": listen });
        fs::write(&file, crate::support::llm::with(all, changes).to_string()).unwrap();
    };
    let install = |target: &str| {
        fs::remove_file(&program).ok();
        symlink(target, &program).unwrap();
    };
    let starts = || fs::read_to_string(&log).unwrap().matches(" ready ").count();
    configure(json!({}), dropped);
    install(env!("CARGO_BIN_EXE_octelium-node"));
    let mut command = Command::new(&program);
    command.args(["start", "--config"]).arg(&file).env_clear().stderr(fs::File::create(&log).unwrap());
    let _node = command.kill_on_drop(true).spawn().unwrap();
    until("the node", async || (starts() == 1).then_some(())).await;

    for (target, reason) in [("/bin/false", "check` failed"), ("/bin/true", "too old"), ("missing", "No such file")] {
        install(target);
        assert_refused(&data, 1, reason).await;
    }
    install(env!("CARGO_BIN_EXE_octelium-node"));
    let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
    for (changes, reason) in [
        (json!({ "wrokers": 1 }), "wrokers"),
        (json!({ "domain": "example.org" }), "must stay"),
        (json!({ "dataDir": directory.path().join("other") }), "stop the node first"),
        (json!({ "metricsListen": taken.local_addr().unwrap() }), "already in use"),
    ] {
        configure(changes, dropped);
        assert_refused(&data, 1, reason).await;
    }
    assert_eq!(starts(), 1);

    for workers in [3, 1] {
        configure(json!({ "workers": workers }), added);
        let exit = try_restart(&data).await;
        assert_eq!(exit.code, Some(0), "{exit:?}");
        // The kernel spreads them over all sockets, including those of former workers.
        for _ in 0..20 {
            assert_eq!(Connection::plain(kept).await.call(&get("nobody", "/")).await.status, 404);
        }
        assert!(TcpStream::connect(added).await.is_ok() && TcpStream::connect(dropped).await.is_err());
    }
    // No check looks at this file, which a start replaces.
    fs::remove_file(data.join("ca.pem")).unwrap();
    fs::create_dir(data.join("ca.pem")).unwrap();
    assert_refused(&data, 1, "the node has stopped: ").await;
}

#[tokio::test]
async fn a_restart_waits_for_a_model_call_and_a_signal_makes_it_a_stop() {
    let mut gateway = Gateway::with(&["--drain-timeout", "1h"], &[]).await;
    gateway.apply(&[gateway.service("ai", json!({}))]).await;
    let node = &gateway.nodes[0];
    let logged = async |text: &str, count: usize| {
        until(text, async || (node.read("errors").matches(text).count() == count).then_some(())).await
    };
    for (round, code) in [(1, 0), (2, 1)] {
        let mut stream = gateway.open(&chat("gpt-stalled").stream()).await;
        stream.read_until(|text| text.contains("Hello")).await;
        let (exit, ()) = tokio::join!(try_restart(&node.process().data_dir), async {
            logged("draining", round).await;
            assert_eq!(gateway.ask(&chat("gpt-ok")).await.status, 200);
            assert_refused(&node.process().data_dir, 1, "already").await;
            if round == 2 {
                node.process().send("TERM").await;
                logged("into a stop", 1).await;
            }
            gateway.openai.release(1);
            assert!(stream.finish().await.text().contains("[DONE]"));
        });
        assert_eq!(exit.code, Some(code), "{exit:?}");
    }
    assert_eq!(gateway.nodes[0].process.take().unwrap().ended().await.code, Some(0));
}

#[tokio::test]
async fn the_command_says_why_a_node_cannot_restart() {
    // Like a quickstart's, this node shares its process.
    let cluster = Cluster::start().await;
    assert_refused(cluster.node.ca_file.parent().unwrap(), 1, "A quickstart").await;
    let directory = tempfile::tempdir().unwrap();
    assert_refused(directory.path(), 3, "no node runs").await;
    let old = UnixListener::bind(directory.path().join("node.sock")).unwrap();
    tokio::join!(assert_refused(directory.path(), 3, "too old"), async {
        let mut stream = BufReader::new(old.accept().await.unwrap().0);
        stream.read_line(&mut String::new()).await.unwrap();
        stream.write_all(b"{\"refused\":\"the request can't be read: unknown variant `restart`\"}\n").await.unwrap();
    });
}
