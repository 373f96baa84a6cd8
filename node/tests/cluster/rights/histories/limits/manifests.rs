//! The resources of a world.

use std::net::SocketAddr;

use octelium_api::{compose::KEY_USER, name::canonical_service};
use serde_json::{Value, json};

use super::{
    Name,
    world::{ALIASES, BUDGETED, Demand, Fact, Holder, KEYS, PAYER, Place, Scope, TEAMS, When, World},
};
use crate::support::{
    llm::with,
    manifest::{at, inline, resource, rule, secret, workload},
};

/// Those that no world changes. A token of output costs a dollar.
pub fn fixed() -> Vec<Value> {
    let price = json!({ "input_cost_per_token": 0, "output_cost_per_token": 1 });
    let prices = json!({ "small": price, "small-20260101": price, "large": price, "carrier": price });
    let at_models = rule("ALLOW", "ctx.service.metadata.name == 'ai.default'");
    let mut all = vec![
        resource("Group", "leads", json!({ "authorization": inline(&[at_models]) })),
        resource("Group", "admins", json!({ "authorization": { "policies": ["octelium-api-full-access"] } })),
        with(resource("Config", "prices", json!({})), json!({ "data": { "value": prices.to_string() } })),
        // At one host, providers with the same Secret would be one account with the same models.
        secret("one", "key-of-one"),
        secret("two", "key-of-two"),
        with(workload("own"), json!({ "metadata": { "annotations": { KEY_USER: "true" } } })),
        workload("bot.red"),
    ];
    for (index, listed) in BUDGETED.iter().enumerate() {
        let spec = json!({ "for": { "user": PAYER }, "models": [listed], "every": "MONTH", "total": 1_000_000 });
        all.push(resource("Budget", &format!("budget-{index}"), spec));
    }
    all
}

impl Scope {
    /// Keys and tasks have the same.
    pub fn fields(self) -> Value {
        match self {
            Self::Whole => json!({}),
            Self::Service(name) => json!({ "services": [name] }),
            Self::Model(name) => json!({ "models": [name] }),
            Self::Tool => json!({ "tools": ["read"] }),
        }
    }
}

impl World {
    pub fn documents(&self, upstream: SocketAddr, expires_at: &str) -> Vec<Value> {
        let attached = [vec!["of-staff"], self.attached(Holder::Staff)].concat();
        let listed = self.tiny_budget().unwrap_or("two/large");
        let tiny = json!({ "models": [listed], "every": "MONTH", "total": "0.01", "isCeiling": true });

        let mut all = vec![
            self.service_document(upstream),
            resource("Policy", "of-staff", self.policy(Holder::Staff)),
            resource("Group", "staff", json!({ "authorization": { "policies": attached } })),
            resource("Budget", "tiny", tiny),
        ];
        all.extend(TEAMS.map(|team| self.team_document(team, upstream)));
        all.extend(KEYS.map(|(key, user)| self.key_document(key, user, expires_at)));
        all
    }

    fn service_document(&self, upstream: SocketAddr) -> Value {
        let url = format!("http://{upstream}");
        let mut spec = json!({
            "require": self.requirements(Holder::Service),
            "authorization": {
                "policies": self.attached(Holder::Service),
                "inlinePolicies": [{ "spec": { "rules": self.rules(Holder::Service) } }],
            },
        });

        if self.has_models() {
            spec = with(spec, json!({ "mode": "LLM", "isPublic": true, "config": { "llm": self.llm(&url) } }));
        } else if self.is_agent() {
            spec = with(spec, json!({ "upstream": format!("{url}/agent"), "config": { "http": { "a2a": {} } } }));
        } else {
            let route = json!({ "path": "/admin", "upstream": url, "require": self.requirements(Holder::Route) });
            spec = with(spec, json!({ "upstream": url, "routes": [self.with_allow(Place::Route, route)] }));
        }
        resource("Service", self.service, self.with_allow(Place::Service, spec))
    }

    fn llm(&self, url: &str) -> Value {
        let kind = if self.has_voice { "OPENAI" } else { "ANTHROPIC" };
        let providers = ["one", "two"].map(|name| {
            let url = format!("{url}/{name}/v1");
            let provider = json!({ "type": kind, "name": name, "url": url, "fromSecret": name });
            self.with_allow(Place::Provider(name), provider)
        });

        let target =
            |model: Name| model.split_once('/').map(|(config, model)| json!({ "config": config, "model": model }));
        let mut models = vec![json!({ "name": "any/*", "targets": [target("one/*")] })];
        for alias in ALIASES {
            let targets = Vec::from_iter(self.behind(alias).into_iter().map(target));
            models.push(self.with_allow(Place::Alias(alias), json!({ "name": alias, "targets": targets })));
        }
        let routes = ["BATCHES", "REALTIME"];
        json!({ "providers": providers, "models": models, "prices": { "fromConfig": "prices" }, "passThrough": routes })
    }

    fn with_allow(&self, place: Place, owner: Value) -> Value {
        let listed = |entries: &[Name]| {
            Vec::from_iter(entries.iter().copied().filter(|&it| it == PAYER || self.has(Fact::Listed(place, it))))
        };
        let users = listed(&[PAYER, "bob", "cat", "own"]);
        let allow = json!({ "users": users, "groups": listed(&["staff"]), "teams": listed(&TEAMS) });
        if self.has(Fact::Allow(place)) { with(owner, json!({ "allow": allow })) } else { owner }
    }

    fn team_document(&self, team: Name, upstream: SocketAddr) -> Value {
        let shares = self.facts.iter().filter_map(|fact| match *fact {
            Fact::Share(to, only) if to == team => Some(json!({ "name": self.service, "models": only.as_slice() })),
            _ => None,
        });
        let people = match team {
            "red" => json!({ "owners": { "users": ["ann"] } }),
            _ => json!({ "members": { "users": ["ann", "bob"] } }),
        };
        let spec = with(people, json!({ "sharedServices": Value::from_iter(shares), "upstreams": [upstream] }));
        resource("Namespace", team, json!({ "team": spec }))
    }

    fn key_document(&self, key: Name, user: Name, expires_at: &str) -> Value {
        let team = if key == "blue-key" { "blue" } else { "" };
        let mut spec = json!({ "type": "API_KEY", "user": user, "expiresAt": expires_at, "team": team });
        if key == self.key {
            let inline = json!([{ "spec": self.policy(Holder::Key) }]);
            spec["authorization"] = json!({ "policies": self.attached(Holder::Key), "inlinePolicies": inline });
            spec["grants"] = Value::from_iter(self.has(Fact::KeyGrant).then_some(self.service));
            if let Some(scope) = self.key_scope() {
                spec["scope"] = scope.fields();
            }
            if self.may_administer {
                spec["scope"]["mayAdminister"] = json!(true);
            }
        }
        resource("Credential", key, spec)
    }

    fn attached(&self, holder: Holder) -> Vec<Name> {
        Vec::from_iter(self.has(Fact::HttpReadOnly(holder)).then_some("http-read-only"))
    }

    fn policy(&self, holder: Holder) -> Value {
        json!({ "rules": self.rules(holder), "require": self.requirements(holder) })
    }

    fn rules(&self, holder: Holder) -> Value {
        let wide = rule("ALLOW", &format!("ctx.service.metadata.name == '{}'", canonical_service(self.service)));
        Value::from_iter(self.facts.iter().filter_map(|fact| match *fact {
            Fact::WideRule(of, priority) if of == holder => Some(at(priority, wide.clone())),
            _ => None,
        }))
    }

    fn requirements(&self, holder: Holder) -> Value {
        Value::from_iter(self.facts.iter().filter_map(|fact| match *fact {
            Fact::Require(of, when, demand) if of == holder => Some(self.requirement(when, demand)),
            _ => None,
        }))
    }

    fn requirement(&self, when: When, demand: Demand) -> Value {
        let mark = if self.is_of_team() { "private.red" } else { "private" };
        let when = match when {
            When::Always => json!({}),
            When::Posting if self.is_agent() => json!({ "when": "ctx.request.a2a.method == 'SendMessage'" }),
            When::Posting => json!({ "when": "ctx.request.http.method == 'POST'" }),
            When::SmallModel => json!({ "when": "'small' in ctx.request.llm.providerModels" }),
            When::Missing => json!({ "when": "ctx.service.spec.attrs.tier == 'gold'" }),
            When::Failing => json!({ "when": "int(ctx.service.metadata.name) > 0" }),
            When::Marked => json!({ "marked": [mark] }),
        };
        let demand = match demand {
            Demand::Mark => json!({ "mark": mark }),
            Demand::Approval if self.is_of_team() => json!({ "approval": {} }),
            Demand::Approval => json!({ "approval": { "group": "leads" } }),
            Demand::ReadOnly => json!({ "readOnly": true }),
        };
        with(when, demand)
    }
}
