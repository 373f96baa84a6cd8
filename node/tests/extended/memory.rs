//! A node under a limit of memory that the kernel enforces.

mod control;

use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    process::Command,
    task::JoinSet,
};

use crate::{
    fixtures::{
        cache::stats,
        memory::{Stage, chat},
    },
    support::{
        http::{get, post},
        process::command,
        skip::skip,
        until,
    },
};

const LIMIT_BYTES: usize = 512 << 20;
/// The bound in `docs/src/overload.md`.
const PEAK_BYTES_MAX: usize = LIMIT_BYTES + LIMIT_BYTES / 10;
const LOAD_FOR: Duration = Duration::from_secs(20);

/// A control group in which a new one can have a limit of memory.
#[derive(Debug, PartialEq)]
enum Parent {
    Version1(PathBuf),
    Version2(PathBuf),
}

impl Parent {
    /// `groups` is the text of `/proc/self/cgroup`.
    fn find(mount: &Path, groups: &str) -> Option<Self> {
        let own = |marker: &str| groups.lines().find_map(|line| Some(line.split_once(marker)?.1));
        if let Some(path) = own(":memory:/") {
            return Some(Self::Version1(mount.join("memory").join(path)));
        }

        // In version 2, only the root can both have processes and limit its children. So this is usually a group above our own.
        let limits_children = |group: &&Path| {
            let controllers = fs::read_to_string(group.join("cgroup.subtree_control")).unwrap_or_default();
            controllers.split_whitespace().any(|name| name == "memory")
        };
        mount.join(own("0::/")?).ancestors().find(limits_children).map(|group| Self::Version2(group.to_owned()))
    }
}

/// A new control group, which is removed when it is dropped. No other group is changed.
struct Group(PathBuf);

impl Group {
    fn new() -> io::Result<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        let (parent, limit, swap) = match Parent::find(Path::new("/sys/fs/cgroup"), &groups) {
            Some(Parent::Version1(parent)) => (parent, "memory.limit_in_bytes", "memory.swappiness"),
            Some(Parent::Version2(parent)) => (parent, "memory.max", "memory.swap.max"),
            None => return Err(io::Error::other("no group above it has `memory` in cgroup.subtree_control")),
        };
        let path = parent.join(format!("octelium-test-{}", std::process::id()));
        fs::create_dir(&path)?;

        let group = Self(path);
        fs::write(group.0.join(limit), LIMIT_BYTES.to_string()).expect("the test's own group takes a limit");
        // A kernel without swap lacks this file.
        fs::write(group.0.join(swap), "0").ok();
        Ok(group)
    }

    /// Runs the node inside it.
    fn command(&self) -> Command {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", r#"echo $$ > "$0" && exec "$@""#]).arg(self.0.join("cgroup.procs"));
        shell.arg(command(&[]).as_std().get_program()).env_clear().env("NO_COLOR", "1").kill_on_drop(true);
        shell
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        // A node that was killed takes a moment to leave it.
        let start = Instant::now();
        while fs::remove_dir(&self.0).is_err() && start.elapsed() < crate::support::PATIENCE {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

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
fn the_parent_is_the_nearest_group_that_limits_its_children() {
    let mount = tempfile::tempdir().unwrap();
    let path = |group: &str| mount.path().join(group);
    let find = |groups: &str| Parent::find(mount.path(), groups);
    assert_eq!(find("0::/"), None);

    for (group, controllers) in [("", "memory pids\n"), ("slice", "cpu memory\n"), ("slice/job", "")] {
        fs::create_dir_all(path(group)).unwrap();
        fs::write(path(group).join("cgroup.subtree_control"), controllers).unwrap();
    }
    assert_eq!(find("0::/"), Some(Parent::Version2(path(""))));
    assert_eq!(find("0::/slice/job"), Some(Parent::Version2(path("slice"))));
    assert_eq!(find("4:memory:/job\n0::/"), Some(Parent::Version1(path("memory/job"))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_load_at_once_is_shed_within_512_mib() {
    let group = match Group::new() {
        Ok(group) => group,
        Err(error) => return skip(&format!("it needs root and a control group for memory: {error}")),
    };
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
