//! API keys with a scope and a Budget: many that call rarely, and others that come and go.

use std::{
    cell::RefCell,
    collections::VecDeque,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use serde_json::{Value, json};

use super::{
    NODES,
    bill::CALL_MICRODOLLARS,
    caller::{Caller, Callers},
    control::{CONTROL, CORE, text},
    member::Member,
    request,
};
use crate::{
    client::Response,
    llm::chat::{self, Chat, Pace},
};

/// No multiple of the nodes, so that each key meets them all.
const RARE_KEYS: usize = 1000;
/// Within this time, all nodes have reported a key's calls.
const LIFETIME: Duration = Duration::from_secs(40);
/// With two revisions each, so many keys fill the history's room for routine on nodes with 512 MiB.
const FILLING_KEYS: usize = 2000;
/// It pays for four calls.
const SMALL_BUDGET: &str = "0.00116";

struct Key {
    name: String,
    token: String,
}

pub fn start(callers: &mut Callers) {
    // Within a quarter of an hour, every node has compiled all their Sessions, which take over 20 MiB.
    callers.add_filling("keys: rare calls with imported ones", 300, async |caller| {
        ask(caller, &rare(caller.round % RARE_KEYS), "fast").await?.expect(200, "piece19").map(drop)
    });

    let living = RefCell::new(VecDeque::new());
    // This fills the history's routine revisions in 20 minutes.
    let period_millis = |round| if round < FILLING_KEYS { 600 } else { 1200 };
    callers.add_slowing("keys: from creation to deletion", period_millis, async move |caller| {
        let key = create_and_use(caller).await?;
        living.borrow_mut().push_back((Instant::now(), key));
        let oldest = living.borrow_mut().pop_front_if(|(used, _)| used.elapsed() > LIFETIME);
        if let Some((_, key)) = oldest {
            check_and_delete(caller, &key).await?;
        }
        Ok(())
    });
}

fn rare(number: usize) -> Key {
    Key { name: format!("rare-{number}"), token: format!("sk-of-another-gateway-{number}") }
}

pub async fn import_rare(member: &Member) -> Result<()> {
    let mut changes = Vec::new();
    let mut keys = Vec::new();
    for Key { name, token } in (0..RARE_KEYS).map(rare) {
        changes.extend(resources(&name, "100"));
        let hash: String =
            digest(&SHA256, token.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        keys.push(json!({ "name": name, "sha256": hash }));
    }

    member.administer([CONTROL, "Apply"], json!({ "changes": changes })).await?;
    member.administer([CONTROL, "ImportKeys"], json!({ "keys": keys })).await.map(drop)
}

/// The changes that `create key --model fast --budget` makes.
fn resources(name: &str, dollars: &str) -> [Value; 3] {
    let expiry = (jiff::Timestamp::now() + Duration::from_hours(24)).to_string();
    let scope = json!({ "services": ["metered.default"], "models": ["fast"] });
    let key =
        json!({ "type": "API_KEY", "user": name, "expiresAt": expiry, "scope": scope, "grants": scope["services"] });
    let budget = json!({ "for": { "key": name }, "every": "MONTH", "total": dollars, "autoDelete": true });
    let user = json!({ "name": name, "annotations": { "octelium-delete-with-key": "true" } });
    [
        json!({ "put": { "kind": "User", "metadata": user, "spec": { "type": "WORKLOAD" } } }),
        json!({ "put": { "kind": "Credential", "metadata": { "name": name }, "spec": key } }),
        json!({ "put": { "kind": "Budget", "metadata": { "name": name }, "spec": budget } }),
    ]
}

async fn ask(caller: &mut Caller, key: &Key, model: &str) -> Result<Response> {
    let response =
        caller.send(&request("metered", chat::PATH, &key.token, &Chat::small(Pace::Whole).body(model))).await?;
    if response.status == 200 {
        *caller.soak.bill.calls_by_key.borrow_mut().entry(key.name.clone()).or_default() += 1;
    }
    Ok(response)
}

/// The key calls every node at once. Every fourth uses up its Budget.
async fn create_and_use(caller: &mut Caller) -> Result<Key> {
    let name = format!("brief-{}", caller.round);
    let is_small = caller.round.is_multiple_of(4);
    let changes = resources(&name, if is_small { SMALL_BUDGET } else { "100" });
    let member = caller.member();
    member.administer([CONTROL, "Apply"], json!({ "changes": changes })).await?;
    let issued =
        member.administer([CORE, "GenerateCredentialToken"], json!({ "credentialRef": { "name": name } })).await?;
    let key = Key { name, token: text(&issued, "/accessToken/accessToken")? };

    for _ in 0..NODES {
        caller.move_on();
        ask(caller, &key, "fast").await?.expect(200, "piece19")?;
    }
    ask(caller, &key, "smart").await?.expect(403, "")?;
    // This Service admits every User.
    caller.expect(&request("sluggish", "/", &key.token, "{}"), 403, "").await?;

    if is_small {
        ask(caller, &key, "fast").await?.expect(200, "piece19")?;
        caller.move_on();
        ask(caller, &key, "fast").await?.expect_error("BUDGET_EXCEEDED")?;
    }
    Ok(key)
}

async fn check_and_delete(caller: &mut Caller, key: &Key) -> Result<()> {
    let budget = caller.member().administer([CORE, "GetBudget"], json!({ "name": key.name })).await?;
    let dollars: f64 = text(&budget, "/status/total/spent")?.parse()?;
    let calls = caller.soak.bill.calls_by_key.borrow()[&key.name];
    ensure!((dollars * 1e6).round() as u64 == calls * CALL_MICRODOLLARS, "after {calls} calls, a key has {budget}");

    caller.member().administer([CORE, "DeleteCredential"], json!({ "name": key.name })).await?;
    ask(caller, key, "fast").await?.expect(401, "").map(drop)
}
