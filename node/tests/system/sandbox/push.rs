//! A person approves what real git pushes to git's own server.

use std::{io::Write, path::Path};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use flate2::{
    Compression,
    write::{GzEncoder, ZlibEncoder},
};
use octelium_api::user::{
    DecideApprovalRequest, GetApprovalRequest, ListApprovalRequest, decide_approval_request::Decision,
};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;

use crate::support::{
    api::Api,
    cluster::Cluster,
    fixtures::git,
    http::{Answer, full, get, post},
    llm::person,
    manifest::service,
    sandbox::output,
    shell::Run,
    skip,
    upstream::Upstream,
};

const PUSH: &str = "application/x-git-receive-pack-request";
const FETCH: &str = "application/x-git-upload-pack-request";
const TARGET: &str = "/app.git/git-receive-pack";
const SET_UP: &str = r#"
    git config --global user.name Agent
    git config --global user.email agent@example.com
    git config --global init.defaultBranch main
    git config --global http.extraHeader "Authorization: Bearer $TOKEN"
    git config --global --add http.extraHeader "Host: $HOST"
    git init --bare --object-format "$FORMAT" app.git
    git -C app.git config receive.advertisePushOptions true
    git -C app.git config receive.certNonceSeed seed
    git init --object-format "$FORMAT"
    git remote add origin "$URL/app.git"
    git commit --allow-empty -m First
    git push origin main"#;

/// A repository with one commit, and an agent that has pushed it freely and then read an issue.
struct Forge {
    cluster: Cluster,
    upstream: Upstream,
    home: TempDir,
    token: String,
    reviewer: Api,
}

impl Forge {
    async fn start(object_format: &str) -> Option<Self> {
        if !Path::new("/usr/bin/git").exists() {
            skip("there is no git; .ci/tools/git installs it");
            return None;
        }
        let cluster = Cluster::start().await;
        let home = tempfile::tempdir().unwrap();
        let root = home.path().to_owned();
        let upstream = Upstream::start(move |seen| git::serve(&root, seen)).await;
        let reviewer = cluster.api.with(&person(&cluster.api, "rita", &["reviewers"]).await);
        let token = person(&cluster.api, "ann", &[]).await;

        let spec = json!({
            "require": [
                { "when": "ctx.request.http.path == '/issues/1'", "mark": "untrusted" },
                { "marked": ["untrusted"], "writes": true, "approval": { "group": "reviewers" } },
                { "when": "ctx.request.http.path.startsWith('/archive.git/')", "readOnly": true },
            ],
        });
        cluster.api.apply(&[service("git", &upstream.url(), spec)]).await;

        let forge = Self { cluster, upstream, home, token, reviewer };
        forge.run(&format!("FORMAT={object_format}{SET_UP}")).await.ok();
        forge.cluster.call(&get("git", "/issues/1").token(&forge.token)).await;
        Some(forge)
    }

    async fn run(&self, script: &str) -> Run {
        let mut command = Command::new("/bin/sh");
        command.args(["-ec", script]).current_dir(self.home.path()).env_clear().env("HOME", self.home.path());
        command.envs([("PATH", "/usr/bin:/bin"), ("GIT_CONFIG_NOSYSTEM", "1"), ("TOKEN", &self.token)]);
        output(command.env("HOST", full("git")).env("URL", format!("http://{}", self.cluster.http))).await
    }

    fn pushes(&self) -> Vec<Vec<u8>> {
        let all = self.upstream.seen().into_iter().filter(|seen| seen.target.ends_with("/git-receive-pack"));
        all.map(|seen| seen.body).collect()
    }

    /// What git prints of a push that doesn't reach the server.
    async fn refused(&self, script: &str) -> String {
        let before = self.pushes().len();
        let run = self.run(script).await;
        assert!(run.code == 1 && run.errors.contains("[remote rejected]"), "{run:?}");
        assert_eq!(self.pushes().len(), before);
        run.errors
    }

    /// Answers the approval that a refusal names, and returns what the reviewer has seen.
    async fn decide(&self, refusal: &str, decision: Decision) -> String {
        let id = id_in(refusal).to_owned();
        let shown = self.reviewer.user().get_approval(GetApprovalRequest { id: id.clone() }).await.unwrap();
        let reason = if decision == Decision::Reject { "Not today" } else { "" }.to_owned();
        self.reviewer
            .user()
            .decide_approval(DecideApprovalRequest { id, decision: decision.into(), reason })
            .await
            .unwrap();

        let call = shown.into_inner().call.unwrap();
        format!("{}: {}\n{}", call.operation, call.summary, String::from_utf8_lossy(&call.content))
    }

    async fn push_with_approval(&self, push: &str) -> String {
        let shown = self.decide(&self.refused(push).await, Decision::Approve).await;
        self.run(push).await.ok();
        shown
    }

    async fn post(&self, target: &str, content_type: &str, body: &[u8]) -> Answer {
        self.cluster.call(&post("git", target, body).header("Content-Type", content_type).token(&self.token)).await
    }
}

fn id_in(refusal: &str) -> &str {
    &refusal.split_once("octeliumctl approve ").expect(refusal).1[..15]
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no `{part}` in:\n{text}");
    }
}

#[tokio::test]
async fn a_large_push_needs_one_approval_however_git_packs_it() {
    let Some(forge) = Forge::start("sha1").await else { return };
    let commit = r#"git clone "$URL/app.git" new && git -c protocol.version=0 clone "$URL/app.git" old
        for n in 1 2 3 4; do seq ${n}00 > list; git add list; git commit -m "Step $n" -m "$(seq 300)"; done
        head -c 2097152 /dev/urandom > data && git add data && git commit -m 'Add data'"#;
    forge.run(commit).await.ok();

    let refusal = forge.refused("git -c pack.threads=8 push origin main").await;
    assert_has(&refusal, &["remote: APPROVAL_REQUIRED: A person must", "main -> main (APPROVAL_REQUIRED)"]);
    let shown = forge.decide(&refusal, Decision::Approve).await;
    let tip = forge.run("git rev-parse main").await.ok();
    assert_has(
        &shown,
        &[
            "git push: 5 commits (2.0 MiB) to main of /app.git",
            "Fast-forward: refs/heads/main",
            &tip,
            ": Step 1 (Agent)",
        ],
    );

    forge.run("git -c pack.window=0 -c pack.compression=0 push origin main").await.ok();
    assert_eq!(forge.run("git -C app.git rev-parse main").await.ok(), tip);
    let all = forge.reviewer.user().list_approval(ListApprovalRequest { all: true }).await.unwrap();
    assert_eq!(all.get_ref().items.len(), 1);

    let denied = forge.refused(r#"git init --bare archive.git && git push "$URL/archive.git" main"#).await;
    assert_has(&denied, &["remote: DENIED: ", "Decision ID"]);
    let too_large =
        "head -c 34000000 /dev/zero > data && git commit -am More && git -c pack.compression=0 push origin main";
    assert_has(&forge.refused(too_large).await, &["APPROVAL_UNAVAILABLE", "more than 33554432 bytes"]);
}

#[tokio::test]
async fn the_approver_sees_each_kind_of_push() {
    let Some(forge) = Forge::start("sha256").await else { return };
    forge.run("git commit --allow-empty --amend -m Rewritten && git tag -m Release v1").await.ok();
    let shown = forge.push_with_approval("git push --force --atomic -o ci.skip origin main v1").await;
    assert_has(
        &shown,
        &["possibly forced: refs/heads/main", "Create: refs/tags/v1", "Option: ci.skip", ": Release (Agent)"],
    );
    assert_has(&forge.push_with_approval("git push origin :v1").await, &["Delete: refs/tags/v1"]);

    let signer = r"printf '%s\n' '#!/bin/sh' 'cat > /dev/null; printf \\n[GNUPG:]\ SIG_CREATED\ D >&2' \
        'echo -----BEGIN PGP SIGNATURE-----; echo; echo $$; echo -----END PGP SIGNATURE-----' > sign; chmod +x sign
        git -C app.git config gpg.program /bin/true";
    forge.run(signer).await.ok();
    let shown = forge.push_with_approval("git -c gpg.program=./sign push --signed origin main:signed").await;
    assert_has(&shown, &["Create: refs/heads/signed", "Signed: ", "Base, not shown: "]);

    forge
        .run(r#"git clone --depth 1 "$URL/app.git" shallow && git -C shallow commit --allow-empty -m Next"#)
        .await
        .ok();
    assert_has(&forge.push_with_approval("git -C shallow push").await, &["Shallow at: ", ": Next (Agent)"]);

    let many = |count| format!("git push origin $(seq -f main:refs/heads/b%g {count})");
    assert_has(&forge.decide(&forge.refused(&many(100)).await, Decision::Reject).await, &["to 100 refs", "b100\n"]);
    assert_has(&forge.refused(&many(100)).await, &["APPROVAL_REJECTED", "Not today"]);
    assert_has(&forge.refused(&many(500)).await, &["its refs take more than 64 KiB"]);
}

#[tokio::test]
async fn only_a_download_of_git_lfs_is_no_write() {
    const BATCH: &str = "/app.git/info/lfs/objects/batch";
    const LFS: &str = "application/vnd.git-lfs+json; charset=utf-8";
    // As git-lfs 3.3 sends it.
    const DOWNLOAD: &str = r#"{"operation":"download","objects":[{"oid":"01","size":3}],
        "transfers":["lfs-standalone-file","basic","ssh"],"ref":{"name":"refs/heads/main"},"hash_algo":"sha256"}"#;

    let Some(forge) = Forge::start("sha1").await else { return };
    let before = forge.upstream.seen().len();
    for (target, content_type, body, code) in [
        (BATCH, LFS, DOWNLOAD.replace("download", "upload").as_str(), "APPROVAL_REQUIRED"),
        (BATCH, LFS, r#"{"operation":"download","Operation":"upload"}"#, "APPROVAL_REQUIRED"),
        (BATCH, LFS, r#"{"operation":"download","operation":"upload"}"#, "BODY_INVALID"),
        (BATCH, LFS, "", "APPROVAL_REQUIRED"),
        (BATCH, "application/x-www-form-urlencoded", DOWNLOAD, "APPROVAL_REQUIRED"),
        ("/issues?/info/lfs/objects/batch", LFS, DOWNLOAD, "APPROVAL_REQUIRED"),
        ("/app.git/info/lfs/locks", LFS, DOWNLOAD, "APPROVAL_REQUIRED"),
    ] {
        assert_eq!(forge.post(target, content_type, body.as_bytes()).await.code(), code, "{target} {body}");
    }
    assert_eq!(forge.upstream.seen().len(), before);

    forge.post(BATCH, LFS, DOWNLOAD.as_bytes()).await;
    assert_eq!(forge.upstream.seen()[before].body, DOWNLOAD.as_bytes());
}

/// The push with one more blob in its pack.
fn with_blob(push: &[u8]) -> Vec<u8> {
    let (commands, pack) = push.split_at(push.windows(4).position(|bytes| bytes == b"PACK").unwrap());
    let mut pack = [&pack[..pack.len() - 20], &[0x36]].concat();
    pack[11] += 1;

    let mut encoder = ZlibEncoder::new(pack, Compression::fast());
    encoder.write_all(b"secret").unwrap();
    let pack = encoder.finish().unwrap();
    [commands, &pack, digest(&SHA1_FOR_LEGACY_USE_ONLY, &pack).as_ref()].concat()
}

#[tokio::test]
async fn nothing_else_passes_as_an_approved_push_or_as_a_fetch() {
    let Some(forge) = Forge::start("sha1").await else { return };
    let push = forge.pushes().remove(0);
    let before = forge.upstream.seen().len();
    forge.decide(&forge.post(TARGET, PUSH, &push).await.text(), Decision::Approve).await;

    let replaced = |at: usize, bytes: &[u8]| [&push[..at], bytes, &push[at + bytes.len()..]].concat();
    let other_commit = replaced(45, &[b'1'; 40]);
    let shown = forge.decide(&forge.post(TARGET, PUSH, &other_commit).await.text(), Decision::Reject).await;
    assert_has(&shown, &["git push: 0 commits", "Base, not shown: 1111", "Not shown: 1 unconnected commit"]);

    for other in [replaced(4, b"1"), replaced(97, b"r"), with_blob(&push), [&push[..], b"more"].concat()] {
        assert_eq!(forge.post(TARGET, PUSH, &other).await.short(), (200, "APPROVAL_REQUIRED"));
    }
    assert_eq!(forge.post("/other.git/git-receive-pack", PUSH, &push).await.code(), "APPROVAL_REQUIRED");
    for (target, content_type) in [
        ("/issues", PUSH),
        ("/issues?/git-receive-pack", PUSH),
        ("/issues", FETCH),
        ("/issues?/git-upload-pack", FETCH),
        ("/issues;/git-upload-pack", FETCH),
        ("/app.git/git-upload-pack", "text/plain"),
    ] {
        assert_eq!(forge.post(target, content_type, b"0000").await.short(), (403, "APPROVAL_REQUIRED"), "{target}");
    }
    assert_eq!(forge.post("/repos/git-upload-pack", FETCH, br#"{"private": false}"#).await.code(), "BODY_INVALID");
    assert_eq!(forge.post(TARGET, PUSH, b"0000").await.status, 200);
    assert_eq!(forge.upstream.seen().len(), before);

    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&push).unwrap();
    let gzipped = post("git", TARGET, encoder.finish().unwrap()).header("Content-Encoding", "gzip");
    forge.cluster.call(&gzipped.header("Content-Type", PUSH).token(&forge.token)).await;
    assert_eq!(forge.post(TARGET, PUSH, &push).await.code(), "APPROVAL_REQUIRED");
    assert_eq!(forge.pushes(), [&push[..]; 2]);

    // With this header, the approval is stored as an older node would: by the bytes.
    let older = replaced(97, b"p");
    let call = post("git", TARGET, &older).header("Content-Type", PUSH).header("X-Http-Method", "POST");
    let refusal = forge.cluster.call(&call.token(&forge.token)).await;
    assert_has(&forge.decide(&refusal.text(), Decision::Approve).await, &["PACK"]);
    forge.post(TARGET, PUSH, &older).await;
    assert_eq!(forge.pushes().last(), Some(&older));
}
