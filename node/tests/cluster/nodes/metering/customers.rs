//! The customers, their two plans, and the Service that they pay for.

use serde_json::{Value, json};

use crate::{
    migration::keys::import,
    support::{api::Api, manifest::resource},
};

pub const SERVICE: &str = "geo";
pub const PRICE_MICRO_DOLLARS: u64 = 2_000;
const PLANS: [&str; 2] = ["uncapped", "capped"];
const QUOTA: u64 = 1_000;
/// The burst limit would make the plans' quota last too long for a test.
const SMALL_QUOTA: u64 = 100;
const BURST_PER_SECOND: u64 = 20;

/// It has no burst limit, so that a crash has much of it to lose.
pub const BUSY: Customer = Customer(0);
pub const CAPPED_AT_CRASH: Customer = Customer(1);
pub const UNCAPPED_AT_PARTITION: Customer = Customer(2);
pub const CAPPED_AT_PARTITION: Customer = Customer(3);
/// They call as fast as they can. All others are modest.
pub const GREEDY: [Customer; 4] = [BUSY, CAPPED_AT_CRASH, UNCAPPED_AT_PARTITION, CAPPED_AT_PARTITION];

/// A User with one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Customer(pub usize);

impl Customer {
    pub fn name(self) -> String {
        format!("customer-{}", self.0)
    }

    pub fn key(self) -> String {
        format!("key-of-customer-{:08}", self.0)
    }

    fn plan(self) -> &'static str {
        PLANS[self.0 % PLANS.len()]
    }

    /// Whether its plan is the ceiling.
    pub fn is_capped(self) -> bool {
        self.plan() == "capped"
    }

    pub fn is_greedy(self) -> bool {
        GREEDY.contains(&self)
    }

    pub fn quota(self) -> u64 {
        if self.is_greedy() && self != BUSY { SMALL_QUOTA } else { QUOTA }
    }
}

/// Makes the Groups of the plans, and so many customers.
pub async fn enroll(api: &Api, count: usize) {
    let mut documents = Vec::from(PLANS.map(|plan| resource("Group", plan, json!({}))));
    let mut keys = Vec::new();
    for customer in (0..count).map(Customer) {
        let name = customer.name();
        let credential = json!({ "type": "API_KEY", "user": name, "expiresAt": "2027-03-01T00:00:00Z" });
        documents.push(resource("User", &name, json!({ "type": "WORKLOAD", "groups": [customer.plan()] })));
        documents.push(resource("Credential", &name, credential));
        keys.push((name, customer.key()));
    }
    api.apply(&documents).await;

    let keys: Vec<_> = keys.iter().map(|(name, key)| (name.as_str(), key.as_str())).collect();
    import(api, &keys, false).await.unwrap();
}

/// The Service and the Budgets.
pub fn offer(upstream: &str) -> [Value; 3] {
    let burst = json!({
        "name": "burst",
        "condition": { "match": format!("ctx.user.metadata.name != '{}'", BUSY.name()) },
        // By default, the limit would refuse every request at a node without a quorum.
        "rateLimit": { "limit": BURST_PER_SECOND, "window": "1s", "key": { "perUser": true }, "onUnavailable": "LOCAL" },
    });
    let service = json!({
        "upstream": upstream,
        "allow": { "groups": PLANS },
        "price": format!("0.{PRICE_MICRO_DOLLARS:06}"),
        "config": { "http": { "plugins": [burst] } },
    });

    let [uncapped, capped] = PLANS.map(budget);
    [resource("Service", SERVICE, service), uncapped, capped]
}

fn budget(plan: &str) -> Value {
    let exceptions: Vec<_> = GREEDY
        .into_iter()
        .filter(|customer| customer.plan() == plan && customer.quota() != QUOTA)
        .map(|customer| json!({ "user": customer.name(), "amount": customer.quota().to_string() }))
        .collect();
    let spec = json!({
        "for": { "group": plan },
        "services": [SERVICE],
        "every": "MONTH",
        "unit": "REQUESTS",
        "perUser": QUOTA.to_string(),
        "exceptions": exceptions,
        "isCeiling": plan == "capped",
    });
    resource("Budget", plan, spec)
}
