//! A node under a limit of memory that the kernel enforces.

mod control;

use std::{
    fs,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinSet,
};

use crate::{
    fixtures::{
        cache::stats,
        memory::{Stage, chat},
    },
    support::{
        cgroup::Cgroup,
        http::{get, post},
        until,
    },
};

const LIMIT_BYTES: usize = 512 << 20;
/// The bound in `docs/src/overload.md`.
const PEAK_BYTES_MAX: usize = LIMIT_BYTES + LIMIT_BYTES / 10;
const LOAD_FOR: Duration = Duration::from_secs(20);

/// Sends a request until it is admitted, and then reads nothing more.
async fn insist(node: SocketAddr, request: Arc<[u8]>, refused: Arc<AtomicUsize>) {
    loop {
        let (mut reader, mut writer) = TcpStream::connect(node).await.unwrap().into_split();
        let sending = async {
            writer.write_all(&request).await.ok();
            std::future::pending().await
        };
        let mut status = [0; 12];
        tokio::select! {
            () = sending => {}
            _ = reader.read_exact(&mut status) => {}
        }
        match &status[9..] {
            b"200" => std::future::pending().await,
            b"503" => _ = refused.fetch_add(1, Relaxed),
            other => assert_eq!(other, [0; 3], "{}", String::from_utf8_lossy(&request[..50])),
        }
        drop((reader, writer));
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
}

#[test]
fn a_group_is_made_below_the_nearest_one_that_limits_its_children() {
    let root = tempfile::tempdir().unwrap();
    let create = |groups: &str| Cgroup::create(root.path(), groups, 4096);
    assert!(create("0::/\n").is_err());

    for (group, controllers) in
        [("", "memory pids\n"), ("slice", "cpu memory\n"), ("slice/job", ""), ("memory/job", "")]
    {
        fs::create_dir_all(root.path().join(group)).unwrap();
        fs::write(root.path().join(group).join("cgroup.subtree_control"), controllers).unwrap();
    }
    for (groups, parent, limit_file) in [
        ("0::/\n", "", "memory.max"),
        ("0::/slice/job\n", "slice", "memory.max"),
        ("4:memory:/job\n0::/\n", "memory/job", "memory.limit_in_bytes"),
    ] {
        let group = create(groups).unwrap();
        assert_eq!(group.path().parent().unwrap(), root.path().join(parent));
        assert_eq!(fs::read_to_string(group.path().join(limit_file)).unwrap(), "4096");
        // Unlike a real group, it can't be removed while it has files.
        fs::read_dir(group.path()).unwrap().for_each(|file| fs::remove_file(file.unwrap().path()).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_load_at_once_is_shed_within_512_mib() {
    let Some(group) = Cgroup::new(LIMIT_BYTES) else { return };
    let stage = Stage::start(group.command(), &["--workers", "4"], true).await;
    assert_eq!(stage.gauge("limit_bytes").await, LIMIT_BYTES);
    stage.fill_cache(40).await;
    assert!(stats(&stage.api).await.entries >= 30);

    let kinds = [
        (chat(8 << 20), 60),
        (post("lua", "/sink", "8192"), 60),
        (post("plain", "/stall", vec![0; 32 << 20]), 100),
        (get("plain", "/1000000000"), 500),
        (get("plain", "/endless"), 500),
    ]
    .map(|(call, count)| (Arc::<[u8]>::from(call.token(&stage.token).bytes()), count, Arc::<AtomicUsize>::default()));
    let mut callers = JoinSet::new();
    let (start, mut peak, mut slowest) = (Instant::now(), 0, Duration::ZERO);
    for half in [LOAD_FOR / 2, LOAD_FOR] {
        for (request, count, refused) in &kinds {
            for _ in 0..count / 2 {
                callers.spawn(insist(stage.node.http, request.clone(), refused.clone()));
            }
        }
        while start.elapsed() < half {
            let asked = Instant::now();
            stage.assert_small_requests_pass().await;
            slowest = slowest.max(asked.elapsed());
            peak = peak.max(stage.gauge("used_bytes").await);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    // The node has ended a part of each burst, perhaps so many that it needn't refuse.
    let mut readers = Vec::new();
    until("refusals of large downloads", async || {
        for _ in 0..16 {
            readers.push(stage.slow_reader("/endless").await);
        }
        let head = stage.slow_reader("/1000000000").await.read_u128().await.ok()?.to_be_bytes();
        (head.starts_with(b"TTP/1.1 503") && stats(&stage.api).await.entries < 16).then_some(())
    })
    .await;
    let refused = kinds.each_ref().map(|(.., refused)| refused.load(Relaxed));
    let errors = fs::read_to_string(stage.directory.path().join("errors")).unwrap();
    println!("peak {} MiB, refused {refused:?}, six small calls within {slowest:?}\n{errors}", peak >> 20);
    assert!(callers.try_join_next().is_none(), "a caller got something else than a refusal");
    assert!(refused[..2].iter().all(|count| *count > 0) && errors.contains("refuses large requests"));
    // Version 1 wouldn't kill for what is in sockets. A burst may fill them for a moment.
    assert!(peak <= PEAK_BYTES_MAX, "the node used {} MiB", peak >> 20);
    assert!(stage.gauge("used_bytes").await < LIMIT_BYTES);

    drop(readers);
    callers.shutdown().await;
    // A caller's close waits behind the rest of its upload, so the node would keep that socket until its `writeTimeout`.
    stage.end_stalls();
    until("the memory's return", async || (stage.gauge("used_bytes").await < LIMIT_BYTES / 2).then_some(())).await;
    until("a large prompt", async || (stage.call(chat(1 << 20)).await.status == 200).then_some(())).await;
    assert_eq!(stage.call(get("plain", "/33554432")).await.body.len(), 32 << 20);
}
