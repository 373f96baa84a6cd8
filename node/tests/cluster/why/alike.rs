//! `why` and the request path decide alike, for generated policies and requests. `WHY_SEED` picks others.

use std::sync::Arc;

use octelium_api::control::{SampleCaller, SampleRequest, explanation::Verdict};
use octelium_consensus::SealingKey;
use octelium_control::why::{Recorded, Rights, World};
use octelium_proxy::rehearsal::Offline;
use serde_json::{Value, json};

use super::samples::{request, try_sample, user};
use crate::support::{
    cluster::{Cluster, DOMAIN},
    manifest::{resource, service},
    until,
    upstream::Upstream,
};

const SERVICES: usize = 12;
const REQUESTS: usize = 480;
/// Of so many requests, one is also explained in full, and one by the node.
const SAMPLED: usize = 16;

const TERMS: [&str; 16] = [
    "ctx.request.http.method == 'GET'",
    "ctx.request.http.path.startsWith('/admin')",
    "ctx.request.http.uri.endsWith('x=1')",
    "ctx.request.http.queryParams.x == '1'",
    "ctx.request.http.headers['x-team'] in ['red', '(']",
    "has(ctx.request.http.headers.authorization)",
    "int(ctx.request.http.headers['x-team']) > 1",
    "ctx.request.http.bodyMap.count < 3",
    "ctx.request.http.size > 0",
    "ctx.request.ip == '127.0.0.1'",
    "ctx.request.http.host.matches(r'^s\\d\\.')",
    "'dev' in ctx.user.spec.groups",
    "ctx.groups.exists(g, g.metadata.name == 'ops' || false)",
    "ctx.user.spec.attrs.level > 1",
    "(ctx.user.metadata.name == 'u0' ? true : ctx.request.http.method == 'POST')",
    "ctx.session.status.type == 'CLIENTLESS'",
];
const TARGETS: [&str; 11] = [
    "/",
    "/admin",
    "//admin",
    "/a/../admin",
    "/%61dmin;v",
    "/a?x=1",
    "/a?y=2;x=1",
    "/a?x=2&x=1",
    "/a%2Fb/../c",
    "/admin.",
    "/a%20b",
];

struct Dice(u64);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn expression(&mut self, depth: usize) -> String {
        match self.below(if depth < 2 { 6 } else { 1 }) {
            3 => format!("!({})", self.expression(depth + 1)),
            4 => format!("{} && {}", self.expression(depth + 1), self.expression(depth + 1)),
            5 => format!("({} || {})", self.expression(depth + 1), self.expression(depth + 1)),
            _ => self.pick(&TERMS).to_owned(),
        }
    }

    fn condition(&mut self) -> Value {
        let rego = "package octelium.condition\nmatch if input.ctx.request.http.queryParams.x == \"1\"";
        match self.below(10) {
            0 => json!({ "not": self.expression(1) }),
            1 => json!({ "opa": { "inline": rego } }),
            2 | 3 => {
                json!({ self.pick(&["all", "any", "none"]): { "of": [{ "match": self.expression(1) }, { "match": self.expression(1) }] } })
            }
            _ => json!({ "match": self.expression(0) }),
        }
    }

    fn policy(&mut self, name: &str) -> Value {
        let rules: Value = (0..=self.below(3))
            .map(|number| {
                let (effect, priority) = (self.pick(&["ALLOW", "ALLOW", "DENY"]), self.pick(&[-1, 0, 0, 1]));
                json!({ "name": format!("{name}-{number}"), "effect": effect, "priority": priority, "condition": self.condition() })
            })
            .collect();
        let enforcement: Value = (0..self.pick(&[0, 0, 1, 2]))
            .map(|number| json!({ "effect": if number == 0 { "IGNORE" } else { "ENFORCE" }, "condition": self.condition() }))
            .collect();
        json!({ "rules": rules, "enforcementRules": enforcement })
    }

    fn service(&mut self, name: &str, url: &str) -> Value {
        let other = json!({ "name": "other", "upstream": { "url": url } });
        let spec = json!({
            "authorization": { "policies": [self.pick(&["p0", "p1"])], "inlinePolicies": [{ "spec": self.policy(name) }] },
            "dynamicConfig": { "configs": [other], "rules": [{ "condition": self.condition(), "configName": "other" }] },
        });
        service(name, url, spec)
    }

    fn request(&mut self) -> SampleRequest {
        let url = format!("http://s{}.{DOMAIN}{}", self.below(SERVICES), self.pick(&TARGETS));
        let body = self.pick(&["", "", r#"{"count": 1}"#, r#"{"count": 5}"#, r#"{"count": "x"}"#, "[]"]);
        let team = self.pick(&["X-Team: red", "X-Team: 2", "X_Team: red", "X-Other: 1"]);
        let headers = vec![team.to_owned(), "Content-Type: application/json".to_owned()];
        SampleRequest { headers, body: body.into(), ..request(if body.is_empty() { "GET" } else { "POST" }, &url) }
    }
}

fn bytes(sample: &SampleRequest, token: &str) -> Vec<u8> {
    let rest = sample.url.trim_start_matches("http://");
    let (host, target) = rest.split_at(rest.find('/').unwrap());
    let (method, headers, length) = (&sample.method, sample.headers.join("\r\n"), sample.body.len());
    let head = format!(
        "{method} {target} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}\r\n{headers}\r\nContent-Length: {length}\r\n\r\n"
    );
    [head.as_bytes(), &sample.body].concat()
}

/// The verdict, the reason or else the code, and the rule.
fn decision(record: &Value) -> (Verdict, &str, &str) {
    let common = &record["entry"]["common"];
    let rule = common["reason"]["details"]["policyMatch"]["ruleName"].as_str().unwrap_or_default();
    match common["reason"]["type"].as_str() {
        Some(reason) => (Verdict::from_str_name(common["status"].as_str().unwrap()).unwrap(), reason, rule),
        None => (Verdict::Refused, record["error"]["code"].as_str().unwrap(), rule),
    }
}

#[tokio::test]
async fn why_and_the_request_path_decide_alike() {
    let mut dice = Dice(std::env::var("WHY_SEED").map_or(1, |seed| seed.parse().unwrap()));
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let mut documents: Vec<_> =
        (0..SERVICES).map(|number| dice.service(&format!("s{number}"), &upstream.url())).collect();
    documents.extend(["p0", "p1"].map(|name| resource("Policy", name, dice.policy(name))));
    documents.push(resource("Group", "dev", json!({ "authorization": { "policies": ["p1"] } })));
    documents.push(resource(
        "Group",
        "ops",
        json!({ "authorization": { "inlinePolicies": [{ "spec": dice.policy("ops") }] } }),
    ));
    cluster.api.apply(&documents).await;
    let mut tokens = Vec::new();
    for spec in [json!({}), json!({ "groups": ["dev"], "attrs": { "level": 2 } }), json!({ "groups": ["dev", "ops"] })]
    {
        tokens.push(cluster.api.caller_of(&format!("u{}", tokens.len()), spec).await);
    }

    let mut sent = Vec::new();
    for _ in 0..REQUESTS {
        let (caller, sample, mut connection) = (dice.below(tokens.len()), dice.request(), cluster.connect().await);
        connection.send(bytes(&sample, &tokens[caller])).await;
        let id = connection.answer().await.header("x-request-id").unwrap().to_owned();
        sent.push((SampleCaller { address: "127.0.0.1".to_owned(), ..user(&format!("u{caller}")) }, sample, id));
    }
    let records = until("all records", async || {
        let log = std::fs::read_to_string(cluster.log_path()).unwrap();
        let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n')).map(str::to_owned);
        let id_in = |line: &str| line.split_once(r#""id":""#).unwrap().1[..32].to_owned();
        let by_id: std::collections::HashMap<_, _> = lines.map(|line| (id_in(&line), line)).collect();
        sent.iter().map(|(.., id)| by_id.get(id).cloned()).collect::<Option<Vec<_>>>()
    });
    let records = records.await;

    for ((caller, sample, _), line) in sent.iter().zip(&records).step_by(SAMPLED) {
        let record: Value = serde_json::from_str(line).unwrap();
        let explanation = try_sample(&cluster.api, caller.clone(), sample.clone()).await.unwrap();
        let rule = explanation.rules.iter().find(|rule| rule.is_deciding).map_or("", |rule| &rule.name);
        let reason = if explanation.reason.is_empty() { &explanation.code } else { &explanation.reason };
        assert_eq!((explanation.verdict(), &**reason, rule), decision(&record), "{sample:?}\n{explanation:#?}");
        assert_eq!(explanation.config, record["config"].as_str().unwrap_or_default(), "{sample:?}");
    }
    let state = cluster.node.control.watch().borrow().clone();
    let judged = tokio::task::spawn_blocking(move || {
        let world = World::new(state, DOMAIN, Arc::new(Offline::new(Arc::new(SealingKey::generate()))));
        let mut verdicts = Vec::new();
        for (number, ((caller, sample, _), line)) in sent.iter().zip(&records).enumerate() {
            let record: Value = serde_json::from_str(line).unwrap();
            let case = world.sample(caller, sample, 0).unwrap();
            let decided = case.decide();
            let rule = decided.rule.as_ref().map_or("", |rule| &rule.name);
            assert_eq!((decided.verdict, decided.reason, rule), decision(&record), "{caller:?} {sample:?}");
            if number % SAMPLED == 1 {
                // The first part of a rule is all of its condition.
                for rule in case.explain(&Rights::ALL).rules {
                    assert_eq!(rule.parts[0].value == "true", rule.outcome().as_str_name() == "MATCHED", "{rule:#?}");
                }
            }
            // From the record, it may be unknown but never the opposite.
            let recorded = Recorded::parse(line.as_bytes()).unwrap();
            let replayed = world.replay(&recorded).decide();
            if let Some(verdict) = recorded.verdict() {
                let is_excused = replayed.verdict == Verdict::Unknown && !replayed.unknown.is_empty();
                assert!(replayed.verdict == verdict || is_excused, "{replayed:?} {sample:?}\n{line}");
                verdicts.push(replayed.verdict);
            }
        }
        verdicts
    });
    let verdicts = judged.await.unwrap();
    for verdict in [Verdict::Allowed, Verdict::Denied, Verdict::Unknown] {
        assert!(verdicts.contains(&verdict), "no replay was {verdict:?}");
    }
}
