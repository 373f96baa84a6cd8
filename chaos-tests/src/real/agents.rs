//! Two coding agents spend one budget after the other: one has default budgets, with even numbers, and the other ceilings.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use octelium_consensus::spawn::boxed;
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    EQUAL_WITHIN, QUIET,
    faults::{Fault, Faults, Tools},
    load::World,
    models::{AT_ONCE, Callers, MODEL_NAMES, agent_call, agent_service},
    nodes::Nodes,
    servers::Servers,
};
use crate::{
    invariants::answered_budget::{End, ModelCall, Promise},
    sim::Random,
};

const DOLLARS: u64 = 15;
pub const PROMISE: Promise = Promise { limit: DOLLARS * 1_000_000, journaled_within: 100_000_000 };
/// Enough for each call of a few minutes to have its own row of usage.
const USERS: u64 = 128;
/// The pauses of OpenAI's and Anthropic's SDKs before their retries, unless the response names one.
const BACKOFFS: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(1)];
const RAN_OUT: [&str; 2] = ["default budgets that ran out", "ceilings that ran out"];

/// Makes faults for about `length`. Nodes that run an old version are upgraded in its first half.
///
/// # Errors
/// If the run can't be made.
pub async fn run(world: &World, nodes: &mut Nodes, length: Duration, seed: u64) -> Result<()> {
    ensure!(nodes.network.can_cut(), "--agents cuts the network, which needs root, iproute2 and iptables");
    let servers = Servers::start(nodes.network.host(), world.history.clone()).await?;
    let callers = Arc::new(prepare(world, &servers).await?);
    nodes.healed(EQUAL_WITHIN, 0.0).await.context("the nodes don't get the manifests")?;
    let mut tools = Tools::find(nodes);
    tools.faults.retain(|fault| matches!(fault, Fault::Kill | Fault::Power | Fault::Restart | Fault::Cut(_)));
    let mut faults = Faults::new(&world.history, tools, seed);

    world.history.expect(&RAN_OUT);
    let (mut tasks, mut random) = (JoinSet::new(), Random::new(seed));
    let newest = [0, 1].map(|first| Arc::new(AtomicU64::new(first)));
    for newest in newest.iter().cycle().take(2 * AT_ONCE) {
        tasks.spawn(boxed(spend(callers.clone(), newest.clone(), Random::new(random.below(u64::MAX)))));
    }
    let mut rest = length;
    if nodes.upgraded.is_some() {
        rest /= 2;
        for node in world.nodes() {
            faults.until(nodes, Instant::now() + rest / u32::try_from(nodes.len())?).await?;
            faults.make(nodes, Fault::Upgrade, node).await?;
        }
    }
    if nodes.is_old_excused {
        // What a killed node of 0.3.0 has left held may block the present budgets for good.
        for newest in &newest {
            newest.fetch_add(2, Relaxed);
        }
    }
    faults.until(nodes, Instant::now() + rest).await?;
    sleep(QUIET).await;
    tasks.shutdown().await;
    callers.finish().await;
    Ok(())
}

async fn prepare(world: &World, servers: &Servers) -> Result<Callers> {
    let number = "ctx.request.http.headers['x-budget']";
    let [is_even, is_odd] = [0, 1].map(|rest| format!("int({number}) % 2 == {rest}"));
    let budgets = [
        ("typical", &*is_even, DOLLARS, json!({ "key": { "eval": number } })),
        ("ceiling", &*is_odd, DOLLARS, json!({ "key": { "eval": number }, "estimate": "BOUND", "outputCap": "CAP" })),
        // It never runs out, but each call needs two budgets at once.
        ("team", "true", 1_000_000, json!({ "key": { "eval": "'all'" } })),
    ];
    world.api(0).await?.apply(&agent_service("ai", servers.upstream, &budgets)).await?;
    let (mut users, random) = (Vec::new(), &mut Random::new(0));
    for user in 0..USERS {
        users.push((user, world.visitor(random, user).await?));
    }
    Ok(Callers { world: world.clone(), service: "ai", users, model_names: MODEL_NAMES })
}

async fn spend(callers: Arc<Callers>, newest: Arc<AtomicU64>, mut random: Random) {
    loop {
        let (present, takes) = (newest.load(Relaxed), Duration::from_millis(50 + random.below(500)));
        // Earlier budgets must keep their counts.
        let budget = if random.chance(3) { present - 2 * random.below(present / 2 + 1) } else { present };
        // Nothing is cached: after a crash, a prompt that was new to its node is charged in full, whatever the provider billed.
        let call = ModelCall { budget, is_ceiling: budget % 2 == 1, takes, ..agent_call(&mut random, 0) };
        let end = call_with_retries(&callers, call, &mut random).await;
        if end == End::Refused && newest.fetch_max(budget + 2, Relaxed) == budget {
            callers.world.history.did(RAN_OUT[usize::from(call.is_ceiling)]);
        }
        sleep(Duration::from_millis(random.below(200))).await;
    }
}

/// Each attempt goes to any node, as behind a load balancer.
async fn call_with_retries(callers: &Callers, call: ModelCall, random: &mut Random) -> End {
    let mut backoffs = BACKOFFS.into_iter();
    loop {
        let (end, answer) = callers.call(ModelCall { node: callers.world.any(random), ..call }).await;
        let Some(backoff) = backoffs.next().filter(|_| !matches!(end, End::Answered | End::Refused)) else {
            return end;
        };
        let seconds = answer.and_then(|answer| answer.message.header("retry-after")?.parse().ok());
        sleep(seconds.filter(|seconds| (1..=60).contains(seconds)).map_or(backoff, Duration::from_secs)).await;
    }
}
