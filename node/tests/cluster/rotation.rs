//! `octeliumctl cluster rotate` on real nodes: under traffic here, with faults and after a theft in the modules.

mod cookie;
mod faults;
pub mod support;
mod theft;

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use octelium_api::{
    control::{GetClusterRequest, result::Operation},
    core::credential_token,
};
use serde_json::Value;
use tokio::{task::JoinSet, time::interval};

use self::support::{PACE, PASSPHRASE, Site, key_files, status, trusts};
use crate::{
    fixtures::{
        nodes::Member,
        people::support::{Office, PORTAL, WIKI, approved_device, sessions_of, who},
    },
    support::{
        api::by_name,
        by_tier,
        http::{Connection, get},
        manifest::secret,
        shell::shell,
        until,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_keys_are_replaced_under_traffic_and_nothing_fails_or_ends() {
    let Some(mut site) = Site::start().await else { return };
    let (api, old_ca) = (site.api(1), site.path("old-ca.pem"));
    site.ok(&["backup", &site.shown("before"), "--passphrase-file", &site.shown(PASSPHRASE)]).await;
    api.caller("bob").await;
    // More than one batch.
    let many: Vec<_> = (0..600).map(|number| secret(&format!("many-{number}"), "value")).collect();
    api.apply(&many).await;
    let read = async || api.core().get_secret(by_name("upstream-key")).await.unwrap().into_inner();
    let (before, stored) = (key_files(&site.members[0]), read().await);

    let (stops, mut callers) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
    for member in &site.members {
        let (address, ca, token, stops) = (member.process().https, old_ca.clone(), site.token.clone(), stops.clone());
        callers.spawn(async move {
            let mut pace = interval(PACE * by_tier(4, 1));
            while !stops.load(Ordering::Relaxed) {
                pace.tick().await;
                let mut connection = Connection::tls(address, "api", &ca).await;
                assert_eq!(connection.call(&get("api", "/").token(&token)).await.status, 200);
            }
        });
    }
    // Secrets and tokens that one node makes meanwhile work at another at once.
    let (writer, other, stopped) = (api.clone(), site.members[2].process().http, stops.clone());
    let writing = tokio::spawn(async move {
        let (mut round, mut pace) = (0, interval(PACE * by_tier(4, 1)));
        while round == 0 || !stopped.load(Ordering::Relaxed) {
            pace.tick().await;
            round += 1;
            writer.apply(&[secret("changing", &round.to_string())]).await;
            let credential_token::Type::AccessToken(new) = writer.generate("bob-key").await else { unreachable!() };
            let answer = Connection::plain(other).await.call(&get("api", "/").token(&new.access_token)).await;
            assert_eq!(answer.status, 200, "{answer:?}");
        }
        round
    });
    let run = site.run(&["cluster", "rotate"]).await;
    stops.store(true, Ordering::Relaxed);
    callers.join_all().await;
    let last = writing.await.unwrap();
    assert!(run.errors.contains("has started, and goes on if this command is interrupted"), "{run:?}");
    let out = run.ok();
    assert!(out.contains("has replaced: sealing, tokens, nodes-ca, gossip, callers-ca"), "{out}");
    assert!(out.contains("Callers that trust an earlier CA work until"), "{out}");

    let after = site.assert_replaced(&before);
    assert_eq!(fs::read_to_string(site.path("ca.pem")).unwrap(), after[2], "the command line has the new CA");
    assert_eq!(read().await, stored, "sealing again is no change");
    assert!(site.ok(&["history", "-o", "json"]).await.contains("nodes-ca"));
    // Whoever trusts only the new CA gets in too, and gossip goes on.
    assert!(trusts(site.members[2].process().https, &site.path("ca.pem")).await);
    until("gossip", async || {
        let nodes = api.control().get_cluster(GetClusterRequest {}).await.ok()?.into_inner().nodes;
        (nodes.iter().filter(|node| node.is_heard == Some(true)).count() == 2).then_some(())
    })
    .await;

    // One key by itself, and one after another.
    site.ok(&["cluster", "rotate", "nodes-ca"]).await;
    let [sealing, nodes, callers] = key_files(&site.members[1]);
    assert!(sealing == after[0] && nodes != after[1] && callers == after[2]);
    site.ok(&["cluster", "rotate", "sealing"]).await;

    // A node that starts or joins now has only the new keys. A backup opens all that is sealed.
    site.members[0].process.take().unwrap().kill().await;
    site.restart(0).await;
    let invitation = site.members[1].invitation("10m").await;
    let joined = Member::start(&["--join", &invitation]).await;
    assert_eq!(key_files(&joined), key_files(&site.members[0]));
    assert_eq!((status(&site.members[0], &site.token).await, status(&joined, &site.token).await), (200, 200));
    site.ok(&["backup", &site.shown("after"), "--passphrase-file", &site.shown(PASSPHRASE)]).await;
    let repeated = site.api(0).apply(&[many, vec![secret("changing", &last.to_string())]].concat()).await;
    assert!(repeated.results.iter().all(|result| result.operation() == Operation::Unchanged), "no write was lost");

    site.restore("before").await;
    assert_eq!(key_files(&site.members[0])[2], after[2], "a restore undoes no rotation");
    assert_eq!(status(&site.members[0], &site.token).await, 200);
}

#[tokio::test]
async fn cookies_outlive_a_rotation_but_not_a_theft_and_an_old_ca_ends_with_its_overlap() {
    let office = Office::start().await;
    let (browser, node) = (office.logged_in("alice").await, &office.cluster.node);
    let Some(shell) = shell(&office.cluster).await else { return };
    let rotate = async |more: &[&str]| shell.run(&[&["cluster", "rotate"], more].concat()).await;
    let keep_ca = |name: &str| {
        let path = std::path::PathBuf::from(shell.path(name));
        fs::copy(&node.ca_file, &path).unwrap();
        path
    };
    assert_eq!(rotate(&["--status"]).await.ok(), "No key has been rotated\n");
    assert_eq!(rotate(&["--compromised"]).await.code, 2, "it must be confirmed");
    assert_eq!(rotate(&["--compromised", "--yes", "sealing"]).await.code, 2);

    let first = keep_ca("first.pem");
    rotate(&[]).await.ok();
    let second = keep_ca("second.pem");
    rotate(&["callers-ca", "tokens"]).await.ok();
    for ca in [&first, &second, &node.ca_file] {
        assert!(trusts(office.cluster.https, ca).await, "{ca:?}");
    }
    assert_eq!(who(&browser).await, "alice");

    rotate(&["callers-ca", "--ca-overlap", "2s"]).await.ok();
    until("the overlap's end", async || (!trusts(office.cluster.https, &first).await).then_some(())).await;
    assert!(!trusts(office.cluster.https, &second).await && trusts(office.cluster.https, &node.ca_file).await);

    let poll = approved_device(&office.logged_in("mallory").await).await;
    let done: Value = serde_json::from_str(&rotate(&["--compromised", "--yes", "-o", "json"]).await.ok()).unwrap();
    assert_eq!(done["step"], "DONE");
    assert!(done["exposed"].to_string().contains("used by IdentityProvider"), "{done}");
    let again = office.browser();
    assert_eq!(again.post(PORTAL, &format!("{PORTAL}/oauth2/token"), &poll).await.json()["error"], "expired_token");
    browser.cookies(WIKI).iter().for_each(|(name, value)| again.set_cookie(WIKI, name, value));
    assert_eq!(again.fetch(WIKI, "GET", &format!("{WIKI}/.octelium/whoami")).await.status, 401);
    assert_eq!(who(&office.logged_in("alice").await).await, "alice");
    let root = office.cluster.api.with(shell.run(&["token"]).await.ok().trim());
    assert_eq!(sessions_of(&root, "alice").await.len(), 1);
}
