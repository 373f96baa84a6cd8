//! A rotation outlives its command, its leader, and a crash at each step that writes a file.

use std::fs;

use octelium_api::control::{Rotation, node::Role, rotation::Step};

use super::support::{Site, key_files, status};
use crate::{
    fixtures::nodes::voters,
    support::{
        cluster::DOMAIN,
        http::{Connection, get},
        process::run,
    },
};

/// A directory under the name of a temporary file keeps a node from finishing a step. Two nodes take turns, so that the next
/// one is in place before the rotation gets there.
const HOLDS: [(Step, &str); 4] = [
    (Step::Distribute, "sealing.key.new"),
    (Step::Introduce, "sealing.key.new"),
    (Step::Switch, "cluster/ca.pem.new"),
    (Step::Retire, "sealing.key.new"),
];
const JWKS: &str = "/.well-known/jwks.json";

async fn leader(site: &Site) -> usize {
    loop {
        let nodes = voters(&site.api(0), 3).await.nodes;
        if let Some(leader) = nodes.iter().find(|node| node.role() == Role::Leader) {
            return site.members.iter().position(|member| member.id() == leader.id).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_survives_kills_at_each_step_and_names_the_node_that_it_waits_for() {
    let Some(mut site) = Site::start().await else { return };
    let before = key_files(&site.members[0]);
    // The command goes to node 0, which has to store the key itself.
    let held = [1, 2, 1, 2];
    let blocks: Vec<_> = held.iter().zip(HOLDS).map(|(at, (_, name))| site.members[*at].data().join(name)).collect();
    fs::create_dir(&blocks[0]).unwrap();
    let waited = site.run(&["cluster", "rotate", "--timeout", "1ms"]).await;
    assert!(waited.code == 8 && waited.errors.contains("the rotation goes on"), "{waited:?}");

    let refused = site.run(&["cluster", "rotate", "--compromised", "--yes"]).await;
    assert!(refused.code == 6 && refused.errors.contains("another rotation is under way"), "{refused:?}");
    let token = run(&["token", "create", "--data-dir", site.members[0].data().to_str().unwrap()]).await;
    assert!(token.errors.contains("no node can join while keys are rotated"), "{token:?}");

    for (turn, (step, name)) in HOLDS.into_iter().enumerate() {
        let (index, id) = (held[turn], site.members[held[turn]].id());
        let waits_for = |obstacle: &'static str| {
            let id = id.clone();
            move |it: &Rotation| {
                it.step() == step
                    && matches!(&it.pending[..], [one] if one.node == id && one.obstacle.contains(obstacle))
            }
        };
        site.rotation(name, waits_for(if step == Step::Switch { "ca.pem" } else { "sealing.key" })).await;
        // In the first turn the leader is the node that has started the rotation. In the second, some nodes seal with the new key.
        let leader = leader(&site).await;
        if turn < 2 && leader != index {
            site.members[leader].process.take().unwrap().kill().await;
            site.restart(leader).await;
        }
        site.members[index].process.take().unwrap().kill().await;
        site.rotation("a node that is away", waits_for("doesn't answer")).await;
        let told = site.ok(&["cluster", "rotate", "--status"]).await;
        assert!(told.contains(&format!("waiting for node {id} ({})", site.places[index])), "{told}");
        assert_eq!(status(&site.members[0], &site.token).await, 200);
        // However long a step takes, upstreams can fetch the new key from the time that it is made.
        let jwks = Connection::plain(site.members[0].process().http).await.call(&get(DOMAIN, JWKS)).await.json();
        assert_eq!(jwks["keys"].as_array().unwrap().len(), if step == Step::Distribute { 1 } else { 2 });

        // What a crash in the middle of the write leaves.
        fs::remove_dir(&blocks[turn]).unwrap();
        fs::write(&blocks[turn], "octelium-seal").unwrap();
        if let Some(next) = blocks.get(turn + 1) {
            fs::create_dir(next).unwrap();
        }
        site.restart(index).await;
    }
    site.rotation("the end", |it| it.step() == Step::Done).await;
    site.assert_replaced(&before);
    for member in &site.members {
        assert_eq!(status(member, &site.token).await, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_is_abandoned_if_its_key_is_lost_with_a_node() {
    let Some(mut site) = Site::start().await else { return };
    let before = key_files(&site.members[1]);
    let blocks = [1, 2].map(|at| site.members[at].data().join("sealing.key.new"));
    blocks.iter().for_each(|block| fs::create_dir(block).unwrap());
    assert_eq!(site.run(&["cluster", "rotate", "--timeout", "1ms"]).await.code, 8);
    site.rotation("both nodes' obstacles", |it| it.pending.len() == 2).await;

    site.members[0].process.take().unwrap().kill().await;
    site.ok(&["cluster", "remove", &site.members[0].id()]).await;
    site.rotation("its end", |it| it.step() == Step::Abandoned).await;
    assert!(site.ok(&["cluster", "rotate", "--status"]).await.contains("no key was replaced"));
    assert_eq!((key_files(&site.members[1]), status(&site.members[1], &site.token).await), (before.clone(), 200));

    blocks.iter().for_each(|block| fs::remove_dir(block).unwrap());
    site.ok(&["cluster", "rotate"]).await;
    site.assert_replaced(&before);
    assert_eq!(status(&site.members[2], &site.token).await, 200);
}
