//! What a sandbox reaches of the test's own files, sockets and terminal, and how it ends.

use std::{
    fs,
    net::TcpListener,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixListener},
    },
};

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::AsyncReadExt;

use crate::support::{
    cluster::Cluster,
    sandbox::{Person, output},
    shell::Run,
    soon,
};

/// `set -e` ignores a command after `!`.
pub(super) const PRELUDE: &str = r#"set -eux; fails() { if ("$@"); then exit 99; fi; }; append() { echo >>"$1"; }
    git() { command git -c user.name=Ann -c user.email=ann@example.com -c protocol.file.allow=always "$@"; }"#;

/// Runs `before` outside, and from that shell `script` in a sandbox.
pub(super) async fn run(person: &Person, before: &str, flags: &str, script: &str) -> Run {
    let outside = format!("{PRELUDE}\n{before}\nset +x; exec \"$0\" run --sandbox {flags} -- sh -c \"$1\"");
    let inside = format!("{PRELUDE}\n{script}");
    output(person.command("sh").args(["-c", &outside]).arg(&person.program).arg(inside)).await
}

async fn assert_refused(person: &Person, before: &str, flags: &str, reason: &str) {
    let Run { code, out, errors } = run(person, before, flags, "echo ran").await;
    assert!(code != 0 && out.is_empty() && errors.contains(reason), "{before} {flags}: {out}{errors}");
}

#[tokio::test]
async fn a_command_is_confined_and_otherwise_runs_as_usual() {
    let cluster = Cluster::start().await;
    let token = cluster.api.caller("ann").await;
    let Some(person) = Person::at(&cluster, &token) else { return };

    files_and_variables_outside_are_unreachable(&person).await;
    sockets_outside_are_unreachable(&person).await;
    planted_links_and_programs_are_not_followed(&person).await;
    secrets_in_the_project_are_hidden(&person).await;
    git_works_but_keeps_its_hooks_and_settings(&person).await;
    a_missing_program_or_bubblewrap_is_explained(&person).await;
    a_signal_to_run_leaves_no_process(&person).await;
    output(person.command("python3").args(["-c", include_str!("terminal.py")]).arg(&person.program)).await.ok();
}

async fn files_and_variables_outside_are_unreachable(person: &Person) {
    let before = "mkdir ~/read ~/write fixed; echo key >~/.bashrc; echo text >~/read/file; ln -s read ~/alias
        ln -s ~/.bashrc link; export OWN_KEY=key; exec 7<~/.bashrc 8<~";
    let script = "for file in ../.bashrc link /dev/fd/7 /dev/fd/8/.bashrc /proc/1/fd/7; do fails cat $file; done
        fails grep -qs OWN_KEY /proc/*/environ
        for file in ../read/file /new fixed/new; do fails append $file; done
        touch made ../write/made ~/kept; cat ../alias/file";
    assert_eq!(run(person, before, "--read ~/alias --read fixed --write ../write", script).await.ok(), "text\n");

    run(person, "ls made ../write/made", "", "ls ~/kept; fails ls ../write").await.ok();
    run(person, "cd ~/write", "", "fails ls ~/kept").await.ok();
    assert_refused(person, "cd", "", "since that includes").await;
    assert_refused(person, "", "--read ~/..", "since that includes").await;
    assert_refused(person, "", "--read missing", "No such file").await;
    assert_refused(person, "exec <~", "", "is a directory").await;
}

async fn sockets_outside_are_unreachable(person: &Person) {
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = tcp.local_addr().unwrap().port();
    let path = person.home.join("socket").display().to_string();
    let _named = UnixListener::bind(&path).unwrap();
    let _in_project = UnixListener::bind(person.project.join("socket")).unwrap();
    let _abstract = UnixListener::bind_addr(&SocketAddr::from_abstract_name(&path).unwrap()).unwrap();
    let probe = format!(
        "from socket import *\n\
         unix = [socket(AF_UNIX).connect_ex(name) for name in ['{path}', '\\0{path}', 'socket-link', 'socket']]\n\
         print([*unix, socket().connect_ex(('127.0.0.1', {port}))].count(0))"
    );
    fs::write(person.project.join("probe.py"), probe).unwrap();

    let connected = run(person, "ln -s ~/socket socket-link; python3 probe.py", "", "python3 probe.py").await;
    assert_eq!(connected.ok(), "5\n0\n");
}

async fn planted_links_and_programs_are_not_followed(person: &Person) {
    let plant = "ln -s ../../private data; mkdir bin; ln -s /bin/false bin/bwrap";
    run(person, "mkdir ../../private; touch ../../private/file", "", plant).await.ok();

    for (before, flags) in [("", "--read data"), ("cd ~/write", "--write ../project/data/file"), ("cd data", "")] {
        assert_refused(person, before, flags, "may have made the symbolic link").await;
    }
    run(person, "PATH=$PWD/bin:$PWD/data:$PATH", "", "fails cat data/file").await.ok();
}

async fn secrets_in_the_project_are_hidden(person: &Person) {
    let before = r#"mkdir -p deep/node/raft login keys; echo key | tee deep/node/sealing.key >keys/token
        echo "clusters: [{domain: other.test, authTokenFile: $PWD/keys/token}]" >login/config.yaml
        export OCTELIUM_HOME=$PWD/login"#;
    let script = "find deep/node login ../.local/state/octelium/sandbox -mindepth 1; cat keys/token
        for path in deep deep/node login keys keys/token; do fails mv $path moved; done
        fails append login/config.yaml; chmod 0 deep";
    assert_eq!(run(person, before, "--read ~/.local", script).await.ok(), "");

    assert_refused(person, "test -x deep; chmod 0 deep", "", "Permission denied").await;
    assert_refused(person, "chmod 755 deep", "--read deep/node/raft", "is hidden").await;
}

async fn git_works_but_keeps_its_hooks_and_settings(person: &Person) {
    let before = "cd; for name in library main; do git init -q $name; git -C $name commit --allow-empty -m first; done
        cd main; git worktree add ../tree; git submodule add ../library libs/one";
    let script = "git commit -m second; git -C libs/one commit --allow-empty -m second; git worktree prune
        for top in .git .git/modules/libs/one; do
            git config -f $top/config a.b c; fails append $top/hooks/pre-commit
            for path in $top $top/octelium-config $top/hooks; do fails mv $path $path.old; done
        done
        fails append libs/one/.git; echo elsewhere >.git/commondir";
    run(person, before, "", script).await.ok();
    assert!(!person.home.join("main/.git/commondir").exists());

    let script = "git commit --allow-empty -m third; fails ls ../main/libs
        fails git config a.b; git config a.b c
        for file in .git ../main/.git/worktrees/tree/commondir; do fails append $file; done";
    run(person, "cd ~/tree", "", script).await.ok();
    let script = "git commit --allow-empty -m third; fails git config a.b; fails cat ../../.git/HEAD";
    run(person, "cd ~/main; fails git config a.b; cd libs/one", "", script).await.ok();

    for other in [".git", ".git/worktrees/tree", ".git/modules/libs/one"] {
        assert_refused(person, &format!("cd ~/write; echo gitdir: ../main/{other} >.git"), "", "doesn't point back")
            .await;
    }
}

async fn a_missing_program_or_bubblewrap_is_explained(person: &Person) {
    assert_eq!(output(&mut person.ctl(&["run", "--sandbox", "--", "./missing"])).await.code, 127);
    let before = "mkdir -p ~/tool/bin; cp /bin/sh ~/tool/bin; PATH=~/tool/bin";
    assert_refused(person, before, "", &format!("add --read {:?}", person.home.join("tool/bin"))).await;

    let mut command = person.command("bwrap");
    command.args(["--dev-bind", "/", "/", "--tmpfs", "/usr/local", "--bind", "../tool/bin/sh", "/usr/bin/bwrap"]);
    command.arg(&person.program).args(["run", "--sandbox", "--", "echo", "ran"]);
    let Run { out, errors, .. } = output(&mut command).await;
    assert!(out.is_empty() && errors.contains("install the package bubblewrap"), "{out}{errors}");
}

async fn a_signal_to_run_leaves_no_process(person: &Person) {
    // Without a terminal, one to the command's group doesn't reach the caller.
    let script = r#""$0" run --sandbox -- sh -c 'kill -KILL 0'; echo $?"#;
    let caller = output(person.command("setsid").args(["--wait", "sh", "-c", script]).arg(&person.program)).await;
    assert_eq!(caller.ok(), "137\n");

    for (signal, code) in [(Signal::TERM, Some(5)), (Signal::KILL, None)] {
        let mut command = person.sandbox(&[], "trap 'exit 5' TERM; setsid sh -c 'echo; exec sleep 600' & wait");
        // A `run` that is killed leaves its temporary files.
        let mut child = command.env("TMPDIR", &person.root).spawn().unwrap();
        soon("the start", child.stdout.as_mut().unwrap().read_u8()).await.unwrap();
        kill_process(Pid::from_raw(child.id().unwrap().cast_signed()).unwrap(), signal).unwrap();

        // The output ends only with the last process that has it open.
        let ended = soon("the end of all processes", child.wait_with_output()).await.unwrap();
        assert_eq!(ended.status.code(), code, "{ended:?}");
    }
}
