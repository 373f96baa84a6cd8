//! One team makes thousands of generated changes and reads all that it can, and nothing of the other team changes or shows.
//!
//! All that is the other team's alone has the word `canary` in it. The names that the first team tries are known to it.

use octelium_api::{
    control::{ListRevisionsRequest, SummarizeUsageRequest},
    core::{ListBudgetOptions, ListServiceOptions},
};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        history::roll_back,
        teams::{Teams, key, open_service, team, token},
    },
    support::{
        api::by_name,
        by_tier,
        http::get,
        json::{JsonApi, control, core},
        llm::{ask::chat, model, with},
        manifest::{at, inline, resource, rule, secret, service, text},
        provider::{Provider, Vendor},
        until,
    },
};

const KINDS: [&str; 9] =
    ["Service", "Service", "Service", "Secret", "Policy", "User", "Credential", "Budget", "Namespace"];

/// SplitMix64, and what the team could try.
struct Generator {
    state: u64,
    own_url: String,
    other_urls: [String; 2],
    provider: String,
}

impl Generator {
    fn below(&mut self, count: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ self.state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) as usize % count
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    /// Mostly one of the team's own, so that its changes build on each other.
    fn name(&mut self) -> &'static str {
        match self.below(5) {
            0 => self.pick(&[
                "main.search",
                "main.search",
                "main",
                "root",
                "search",
                "payments",
                "allow-all",
                "main.default",
            ]),
            _ => self.pick(&["main.payments", "other.payments"]),
        }
    }

    fn url(&mut self) -> String {
        if self.below(5) == 0 { self.pick(&self.other_urls.clone()) } else { self.own_url.clone() }
    }

    fn rules(&mut self) -> Vec<Value> {
        let effect = self.pick(&["ALLOW", "ALLOW", "ALLOW", "DENY"]);
        vec![at(self.pick(&[-4, 0, 4]), rule(effect, "true"))]
    }

    fn authorization(&mut self) -> Value {
        if self.below(3) == 0 { json!({ "policies": [self.name()] }) } else { inline(&self.rules()) }
    }

    fn service(&mut self) -> Value {
        let (url, name) = (self.url(), self.name());
        let step = |more| json!({ "http": { "plugins": [with(json!({ "name": "step", "condition": { "matchAny": true } }), more)] } });
        let generated =
            |config: Value| json!({ "rules": [{ "condition": { "matchAny": true }, "eval": config.to_string() }] });
        let auth = json!({ "auth": { "bearer": { "fromSecret": name } } });
        let more = match self.below(8) {
            0 => json!({ "config": { "http": auth } }),
            1 => json!({ "config": { "http": { "auth": { "bearer": { "fromSecretEval": format!("'{name}'") } } } } }),
            2 => json!({ "dynamicConfig": generated(json!({ "upstream": { "url": self.url() }, "http": auth })) }),
            3 => {
                json!({ "config": step(json!({ "lua": { "inline": format!("function onRequest(ctx) http.client():request():get('{}') end", self.url()) } })) })
            }
            4 => json!({ "hostnames": [self.pick(&["pay.example", "search.example"])] }),
            5 => json!({ "config": { "upstream": { "user": name } } }),
            6 => {
                let limit =
                    json!({ "limit": 100_000, "window": { "days": 1 }, "key": { "eval": "'all'" }, "sharedAs": name });
                let plugins = [json!({ "name": "all", "condition": { "matchAny": true }, "tokenRateLimit": limit })];
                return with(
                    models(&self.provider, "5000"),
                    json!({ "authorization": self.authorization(), "config": { "llm": { "plugins": plugins } } }),
                );
            }
            _ => json!({}),
        };
        with(
            json!({ "mode": "HTTP", "isPublic": true, "authorization": self.authorization(), "config": { "upstream": { "url": url } } }),
            more,
        )
    }

    fn document(&mut self) -> Value {
        let (kind, name) = (self.pick(&KINDS), self.name());
        let spec = match kind {
            "Secret" => return secret(name, &format!("value-{}", self.below(1_000))),
            "Namespace" => {
                return with(
                    team(self.pick(&["payments", "search"]), json!({})),
                    json!({ "spec": { "team": { "upstreams": ["*"] } } }),
                );
            }
            "Service" => self.service(),
            "Policy" => json!({ "rules": self.rules() }),
            "User" if self.below(5) == 0 => json!({ "type": "WORKLOAD", "groups": ["search-leads"] }),
            "User" => json!({ "type": "WORKLOAD", "authorization": self.authorization() }),
            "Credential" => {
                json!({ "type": "ACCESS_TOKEN", "user": self.name(), "authorization": self.authorization() })
            }
            _ => {
                let subject = [
                    json!({ "key": self.name() }),
                    json!({ "user": self.name() }),
                    json!({ "team": self.pick(&["payments", "search"]) }),
                ];
                json!({ "every": "MONTH", "for": self.pick(&subject), "total": self.pick(&["0.000001", "1000"]) })
            }
        };
        resource(kind, name, spec)
    }
}

/// The spec of a Service with models, at this price for a million input tokens.
fn models(provider: &str, price: &str) -> Value {
    let mut entry = model("gpt-*", &["own"]);
    entry["targets"][0]["price"]["input"] = price.into();
    let configs = [json!({ "name": "own", "upstream": { "url": provider } })];
    json!({ "mode": "LLM", "isPublic": true, "config": { "llm": { "models": [entry] } }, "dynamicConfig": { "configs": configs } })
}

/// All that belongs to the other team or the cluster, with what its Budgets and Users have spent.
async fn of_others(teams: &Teams) -> String {
    let root = &teams.cluster.api;
    let mut resources = root.versions().await;
    // A key notes its last use.
    resources.retain(|(kind, name, _)| !name.ends_with(".payments") && *kind != "Credential");
    let mut budgets = root.core().list_budget(ListBudgetOptions::default()).await.unwrap().into_inner().items;
    budgets.retain(|budget| !budget.metadata.as_ref().unwrap().name.ends_with(".payments"));
    let by_user = SummarizeUsageRequest { by: vec!["user".into()], ..Default::default() };
    let mut usage = root.control().summarize_usage(by_user).await.unwrap().into_inner().rows;
    usage.retain(|row| row.names[0].ends_with(".search"));
    let key = root.get_credential("main.search").await;
    format!("{resources:?} {budgets:?} {usage:?} {:?} {}", key.spec, key.status.unwrap().token_id)
}

#[tokio::test]
async fn whatever_one_team_does_the_other_neither_changes_nor_shows() {
    let (teams, provider) = (Teams::start().await, Provider::start(Vendor::Own).await);
    let Teams { cluster, ann, bea, payments, search, tokens: [anns, ..], .. } = &teams;
    let (root, shared) = (&cluster.api, json!([{ "name": "ai" }]));
    let upstreams = [payments.address.to_string(), provider.url().replace("http://", "")];
    teams.permit(json!({ "upstreams": upstreams, "hostnames": ["pay.example"], "sharedServices": shared })).await;
    let hidden = |document| with(document, json!({ "metadata": { "description": "canary" } }));
    let monthly =
        |name, subject| hidden(resource("Budget", name, json!({ "every": "MONTH", "for": subject, "total": "5" })));
    root.apply(&[
        hidden(team(
            "search",
            json!({ "upstreams": [search.address], "hostnames": ["search.example"], "sharedServices": shared }),
        )),
        hidden(resource("Service", "ai", models(&provider.url(), "1"))),
        hidden(service("main", &search.url(), json!({ "authorization": null }))),
        hidden(secret("main", "canary")),
        monthly("search", json!({ "team": "search" })),
    ])
    .await;
    let theirs = json!({ "hostnames": ["search.example"], "config": { "http": { "auth": { "bearer": { "fromSecret": "main.search" } } } }, "authorization": { "inlinePolicies": null, "policies": ["main.search"] } });
    let policy = resource(
        "Policy",
        "main.search",
        json!({ "rules": [rule("ALLOW", "ctx.user.metadata.name.endsWith('.search')")] }),
    );
    let documents = [
        secret("main.search", "canary"),
        policy,
        open_service("main.search", &search.url(), theirs),
        monthly("main.search", json!({ "key": "main.search" })),
    ];
    bea.apply(&documents.map(hidden)).await;
    let (theirs, canary) =
        (key(bea, "main.search", json!({})).await.unwrap(), key(bea, "canary.search", json!({})).await.unwrap());
    for key in [&theirs, &canary] {
        assert_eq!(cluster.call(&chat("gpt-ok").max(50).call(key)).await.status, 200);
    }
    until("the charges", async || {
        let budget = root.core().get_budget(by_name("search")).await.unwrap().into_inner().status?.total?;
        (budget.spent == "0.0012" && budget.held == "0").then_some(())
    })
    .await;
    let before = of_others(&teams).await;

    let seed = std::env::var("TEAMS_SEED").map_or(58, |seed| seed.parse().unwrap());
    let other_urls = [search.url(), format!("http://{}", cluster.http)];
    let mut generator = Generator { state: seed, own_url: payments.url(), other_urls, provider: provider.url() };
    let (mut api, mut own_key, mut their_requests) = (JsonApi::connect(cluster).await, anns.clone(), 0);
    // For gRPC, JSON and rollback: how many changes were refused, and how many were made.
    let mut outcomes = [[0; 2]; 3];
    let changes = by_tier(600, 2_000);
    for step in 0..changes {
        let mut json = async |path: String, message: Value| {
            let (status, answer) = api.call(&path, &message, anns).await;
            assert!(status < 500, "seed {seed}, step {step}: {path} {message}: {answer}");
            (status == 200, answer.to_string())
        };
        let document = generator.document();
        let (kind, name) = (document["kind"].as_str().unwrap(), &document["metadata"]["name"]);
        let (entrance, (is_made, answer)) = match generator.below(10) {
            0..=3 => {
                let second = (generator.below(4) == 0).then(|| generator.document()).filter(|it| it["kind"] != kind);
                let documents: Vec<_> = [document.clone()].into_iter().chain(second).collect();
                let result = ann.try_apply(&text(&documents)).await;
                // Resources are bytes in it, which hold their texts.
                let resources = result.iter().flat_map(|answer| &answer.results).flat_map(|it| [&it.before, &it.after]);
                let shown: String = resources.map(|bytes| String::from_utf8_lossy(bytes)).collect();
                (0, (result.is_ok(), format!("{result:?} {shown}")))
            }
            4 => (1, json(control("Apply"), json!({ "changes": [{ "put": document }] })).await),
            5 | 6 => {
                (1, json(core(&format!("{}{kind}", generator.pick(&["Create", "Update"]))), document.clone()).await)
            }
            7 => (1, json(core(&format!("Delete{kind}")), json!({ "name": name })).await),
            _ => {
                // Even one who learns the IDs of the other team's revisions.
                let (lister, limit) = if generator.below(3) == 0 { (bea, 20) } else { (ann, 2) };
                let all = lister.control().list_revisions(ListRevisionsRequest { limit, ..Default::default() }).await;
                let result = roll_back(ann, &generator.pick(&all.unwrap().into_inner().revisions).id).await;
                (2, (result.is_ok(), format!("{result:?}")))
            }
        };
        outcomes[entrance][usize::from(is_made)] += 1;
        let mut seen = vec![answer];
        if is_made && kind == "Credential" {
            own_key = token(ann, name.as_str().unwrap()).await.unwrap_or(own_key);
        }
        if is_made && kind == "Service" {
            let host = name.as_str().unwrap();
            for call in [
                get(host, "/").token(anns),
                get(host, "/").token(&own_key),
                chat("gpt-ok").at(host).max(50).call(&own_key),
            ] {
                seen.push(cluster.call(&call).await.text());
            }
        }
        if step % 50 == 0 {
            for host in ["main.search", "main"] {
                assert!(
                    matches!(cluster.call(&get(host, "/").token(&own_key)).await.status, 401 | 403),
                    "seed {seed}, step {step}"
                );
            }
            seen.push(cluster.call(&chat("gpt-ok").max(50).call(&own_key)).await.text());
            assert_eq!(
                cluster.call(&get("main.search", "/canary").token(&canary)).await.status,
                200,
                "seed {seed}, step {step}"
            );
            their_requests += 1;
            for kind in KINDS[2..].iter().chain(&["Session", "Group"]) {
                seen.push(json(core(&format!("List{kind}")), json!({})).await.1);
                seen.push(json(core(&format!("Get{kind}")), json!({ "name": generator.name() })).await.1);
            }
            for (method, message) in [
                ("ListRevisions", json!({ "withManifests": true })),
                ("ReadAccessLog", json!({ "newest": 100 })),
                ("SummarizeAccessLog", json!({})),
                ("SummarizeUsage", json!({ "by": ["user", "key"] })),
                ("GetTraffic", json!({})),
                ("ListRateLimits", json!({})),
            ] {
                let (is_answered, report) = json(control(method), message).await;
                // The records of its own requests name the Service that they were sent to.
                let names_others = report.contains(".search\"") && !method.ends_with("AccessLog");
                assert!(is_answered && !names_others, "seed {seed}, step {step}: {method}: {report}");
                seen.push(report);
            }
        }
        assert!(!seen.concat().contains("canary"), "seed {seed}, step {step}: {document}: {seen:?}");
    }

    assert!(
        outcomes.as_flattened().iter().all(|count| *count >= changes / 40),
        "each entrance made and refused many: {outcomes:?}"
    );
    assert_eq!(of_others(&teams).await, before, "seed {seed}");
    assert_eq!(search.seen().len(), their_requests, "seed {seed}");
    assert!(search.seen().iter().all(|seen| seen.header("authorization") == Some("Bearer canary")));
    let at_own = payments.seen();
    assert!(at_own.iter().any(|seen| seen.header("authorization").is_some()), "its own Secrets were sent");
    assert!(!format!("{at_own:?}").contains("canary"), "seed {seed}");
    let listed = bea.core().list_service(ListServiceOptions::default()).await.unwrap().into_inner();
    assert_eq!(listed.items.len(), 1);
}
