//! Makes one team after the other. Its owner writes inside and outside it at all nodes, is removed, and goes on trying.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use futures_util::future::join_all;
use octelium_api::meta::GetOptions;
use tokio::time::sleep;
use tonic::Code;

use super::{Features, PATIENCE};
use crate::{
    invariants::confined::{Act, TeamCall},
    real::{
        client::{code_of, person},
        history::LAG_MAX,
        patiently,
    },
    sim::Random,
};

const WRITTEN: &str = "writes of a team's owner";
const CONFINED: &str = "writes refused outside a team";
const SHUT_OUT: &str = "calls refused after leaving a team";
pub const DEEDS: [&str; 3] = [WRITTEN, CONFINED, SHUT_OUT];
/// A team that nobody owns.
pub const MANIFEST: &str = "kind: Namespace\nmetadata: {name: other}\nspec: {team: {}}\n";
/// How often an owner calls each node before it is removed.
const ROUNDS: usize = 4;
/// So many of the last owners go on calling.
const FORMER_MAX: usize = 4;
const AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The User `lead-N`, whose Group `leads-N` owns `team-N`.
struct Owner {
    number: u64,
    token: String,
    removed: Option<u64>,
}

pub async fn run(features: Arc<Features>, mut random: Random) {
    let (world, mut former) = (&features.world, Vec::<Owner>::new());
    for number in 0..u64::MAX {
        let Ok(owner) = found(&features, world.any(&mut random), number).await else {
            sleep(AGAIN_AFTER).await;
            continue;
        };
        for _ in 0..ROUNDS {
            let mut calls = Vec::new();
            for node in world.nodes() {
                let act = if random.chance(50) { Act::Inside } else { Act::Outside };
                calls.push(call(&features, &owner, node, act, random.next()));
                if let Some(gone) = former.get(random.below(FORMER_MAX as u64) as usize) {
                    calls.push(call(&features, gone, node, if random.chance(50) { Act::Inside } else { Act::Read }, 0));
                }
            }
            join_all(calls).await;
            sleep(features.pace / 4).await;
        }
        // A node learns of the first from its view of Sessions, and of the second from its state.
        let removal = if random.chance(50) { person(&format!("lead-{number}"), "") } else { namespace(number, "") };
        while world.apply(world.any(&mut random), &removal).await.is_err() {
            sleep(AGAIN_AFTER).await;
        }
        former.insert(0, Owner { removed: Some(world.history.now()), ..owner });
        former.truncate(FORMER_MAX);
    }
}

fn namespace(number: u64, team: &str) -> String {
    format!("kind: Namespace\nmetadata: {{name: team-{number}}}\nspec: {{team: {{{team}}}}}\n")
}

fn owners(number: u64) -> String {
    format!("owners: {{groups: [leads-{number}]}}")
}

async fn found(features: &Features, node: usize, number: u64) -> Result<Owner> {
    let api = features.world.api(node).await?;
    let token = api.add_person(&format!("lead-{number}"), &format!("leads-{number}")).await?;
    api.apply(&namespace(number, &owners(number))).await?;
    Ok(Owner { number, token, removed: None })
}

/// The name of a new Secret, and a change that creates it. `choice` decides how it leaves the team.
fn change(features: &Features, team: u64, call: usize, act: Act, choice: u64) -> (String, String) {
    let (own, upstream) = (format!(".team-{team}"), features.servers.upstream);
    let service = format!("{{mode: HTTP, config: {{upstream: {{url: \"http://{upstream}\"}}}}}}");
    let (suffix, more) = match choice % 4 {
        _ if act != Act::Outside => (&*own, String::new()),
        0 => ("", String::new()),
        1 => (".other", String::new()),
        2 => (&*own, format!("---\nkind: Service\nmetadata: {{name: api{own}}}\nspec: {service}\n")),
        _ => (&*own, format!("---\n{}", namespace(team, &(owners(team) + ", allowAnonymous: true")))),
    };
    let name = format!("note-{call}{suffix}");
    let text = format!("kind: Secret\nmetadata: {{name: {name}}}\nspec: {{}}\ndata: {{value: note}}\n{more}");
    (name, text)
}

async fn call(features: &Features, owner: &Owner, node: usize, act: Act, choice: u64) {
    let (world, history) = (&features.world, &features.world.history);
    let (number, text) = {
        let calls = &mut history.inner.lock().team_calls;
        let (secret, text) = change(features, owner.number, calls.len(), act, choice);
        calls.push(TeamCall { act, secret, node, sent: history.now(), removed: owner.removed, ..TeamCall::default() });
        (calls.len() - 1, text)
    };
    let calling = async {
        let api = world.anonymous(node)?.with(&owner.token)?;
        let team = GetOptions { name: format!("team-{}", owner.number), ..GetOptions::default() };
        match act {
            Act::Read => drop(api.core().get_namespace(team).await?),
            _ => drop(api.apply(&text).await?),
        }
        anyhow::Ok(())
    };
    let result = calling.await;
    let inner = &mut *history.inner.lock();
    let call = &mut inner.team_calls[number];
    call.is_accepted = result.is_ok();
    let deed = match result.as_ref().err().map(code_of) {
        None if act == Act::Inside => WRITTEN,
        Some(Code::PermissionDenied | Code::InvalidArgument) if act == Act::Outside => CONFINED,
        Some(Code::PermissionDenied) if call.is_after_removal(LAG_MAX) => SHUT_OUT,
        _ => return,
    };
    inner.deeds.add(deed, call.sent);
}

/// Finds out which of the Secrets exist.
///
/// # Errors
/// If the cluster doesn't tell.
pub async fn finish(features: &Features) -> Result<()> {
    let (api, history) = (features.world.api(0).await?, &features.world.history);
    let calls = history.inner.lock().team_calls.clone();
    for (number, call) in calls.iter().enumerate().filter(|(_, call)| call.act != Act::Read) {
        let looking = patiently(PATIENCE, async || {
            match api.core().get_secret(GetOptions { name: call.secret.clone(), ..GetOptions::default() }).await {
                Err(status) if status.code() != Code::NotFound => Err(status.into()),
                found => Ok(found.is_ok()),
            }
        });
        let is_stored = looking.await?;
        history.inner.lock().team_calls[number].is_stored = is_stored;
    }
    Ok(())
}
