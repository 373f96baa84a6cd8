//! What a release stored and handed out is good with this version: tokens, Secrets, manifests, backups. The files are described in
//! `consensus/tests/replay/README.md`.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use octelium_api::{
    Kind,
    auth::SessionToken,
    control::{
        ApplyRequest, RestoreBackupRequest,
        restore_backup_request::{Begin, Part},
        result::Operation,
    },
    manifest,
};
use prost::Message;

use crate::support::{Cluster, put};

/// When the files were made.
const MADE: Duration = Duration::from_secs(1_797_883_600);
/// Of the Credentials `root-later` and `bot-auth-token`, and the token of `bot-access-token`.
const ROOT: &str =
    "AQOyIYr1QRpE-Icy100X284ASvBSVy1JTUmBqnvVyP4NyAAAAABuxFxsAaKaJV2qCB9gpr0ngkia0E5eWASqrtJHR-oCZXL4qy0ACmpZQcOB8A";
const BOT: &str =
    "AQNJGTi1IaZAcIMpwL-Qp2vfGmoqH7xLTbmtjYcFBR5dQAAAAABuxFxsAaKaJV2qCB9YSdmrsQ6ODLG7PXMbrDyuUY3DALv5Se6TdsN845iP0Q";
const ACCESS: &str =
    "AQFbz2bWDfhEAJkcEg38W0uqsaqYMzdIT8KTpTyvmUAlWAAAAABrKbqsAaKaJV2qCB_jHNjwh6UyCgFBwZvE3MWyx2Vru5d0J_LOAJwpJI6bJA";

fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../consensus/tests/replay/format-1").join(name)
}

async fn cluster() -> Cluster {
    Cluster::of_release(&file("data"), SystemTime::UNIX_EPOCH + MADE).await
}

/// What `octeliumctl` keeps of a Session, as it was then.
#[derive(Clone, PartialEq, Message)]
struct Kept {
    #[prost(btree_map = "string, message", tag = "1")]
    domains: std::collections::BTreeMap<String, Domain>,
}

#[derive(Clone, PartialEq, Message)]
struct Domain {
    #[prost(message, optional, tag = "1")]
    token: Option<SessionToken>,
}

#[tokio::test]
async fn tokens_of_format_1_count() {
    let cluster = cluster().await;
    for (token, user) in [(ROOT, "root"), (BOT, "build-bot")] {
        let session = cluster.log_in(token).await.unwrap();
        assert_eq!(cluster.caller_of(&session.access_token).user_name, user);
    }
    assert_eq!(cluster.caller_of(ACCESS).user_name, "build-bot", "the token of an ACCESS_TOKEN Credential");
    let kept = Kept::decode(fs::read(file("octelium.db")).unwrap().as_slice()).unwrap();
    let kept = kept.domains.into_values().next().unwrap().token.unwrap();
    assert_eq!(cluster.caller_of(&kept.access_token).user_name, "build-bot");
    let renewed = cluster.refresh(&kept.refresh_token).await.unwrap();
    assert_eq!(cluster.caller_of(&renewed.access_token).user_name, "build-bot");
}

#[tokio::test]
async fn what_format_1_sealed_opens_and_what_it_exported_is_unchanged() {
    let cluster = cluster().await;
    let state = cluster.replica.state();
    for (kind, name, holds) in [(Kind::Secret, "key", "the-upstreams-key"), (Kind::Config, "settings", "levels")] {
        let data = octelium_tokens::seal::open_data(cluster.sealing(), state.by_name(kind, name).unwrap()).unwrap();
        assert!(data.windows(holds.len()).any(|part| part == holds.as_bytes()), "{kind} {name}");
    }
    assert_unchanged(&cluster, &file("export.yaml"), 24).await;
}

#[tokio::test]
async fn what_0_2_0_exported_is_unchanged() {
    let made = SystemTime::UNIX_EPOCH + Duration::from_secs(1_798_283_824);
    let cluster = Cluster::of_release(&file("../0.2.0/data"), made).await;
    assert_unchanged(&cluster, &file("../0.2.0/export.yaml"), 11).await;
}

async fn assert_unchanged(cluster: &Cluster, export: &Path, count: usize) {
    let text = fs::read_to_string(export).unwrap();
    let documents = manifest::parse("export.yaml", &text, &manifest::Limits::default()).unwrap();
    assert_eq!(documents.len(), count);
    let changes = documents.into_iter().map(|document| put(document.object)).collect();
    let answer =
        cluster.apply_request(ApplyRequest { changes, dry_run: true, ..ApplyRequest::default() }).await.unwrap();
    let changed: Vec<_> = answer.results.iter().filter(|result| result.operation() != Operation::Unchanged).collect();
    assert!(changed.is_empty(), "{changed:#?}");
}

#[tokio::test]
async fn a_backup_of_format_1_restores_into_a_new_cluster() {
    let cluster = Cluster::start_at(SystemTime::UNIX_EPOCH + MADE).await;
    let begin = Begin { passphrase: b"correct horse battery staple".to_vec(), ..Begin::default() };
    let parts = [Part::Begin(begin), Part::Data(fs::read(file("backup.octelium")).unwrap())];
    let parts: Vec<_> = parts.into_iter().map(|part| RestoreBackupRequest { part: Some(part) }).collect();
    let done = cluster.extra().restore_backup(tokio_stream::iter(parts)).await.unwrap().into_inner();
    assert!(done.created >= 15, "{done:?}");
    cluster.log_in(BOT).await.expect("the tokens of Credentials go on");
}
