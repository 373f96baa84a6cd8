//! `why` and the request path decide alike, for generated Services, policies and requests. `WHY_SEED` picks others.

use std::{
    collections::{BTreeSet, HashMap},
    net::SocketAddr,
    sync::Arc,
};

use octelium_api::{
    Kind,
    control::{Explanation, SampleCaller, SampleRequest, explanation::Verdict},
};
use octelium_consensus::SealingKey;
use octelium_control::why::{Recorded, Rights, World};
use octelium_proxy::rehearsal::Offline;
use serde_json::{Value, json};

use super::samples::{request, try_sample, user};
use crate::support::{
    cluster::{Cluster, DOMAIN},
    http::Connection,
    llm::{model, with},
    manifest::{merge, resource, secret, service},
    mcp::{
        self, MODERN,
        server::{Server, tool},
    },
    ports, routes, until,
    upstream::{Upstream, answer},
};

/// The plain Services. One of each other kind comes on top.
const SERVICES: usize = 16;
const REQUESTS: usize = 1000;
/// Of so many requests, one is also explained by the node.
const SAMPLED: usize = 16;

const TERMS: [&str; 21] = [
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
    "ctx.request.http.scheme == 'https'",
    "ctx.request.llm.model == 'gpt-a'",
    "ctx.request.mcp.name == 'm0_read'",
    "ctx.request.a2a.method == 'GetExtendedAgentCard'",
    "ctx.request.openapi.operation == 'add'",
];
/// What some stage takes away. Each Service denies it first, so the rule tells whether that stage has run.
const LEFTOVERS: [&str; 6] = [
    "'remote-user' in ctx.request.http.headers",
    "'x-hop' in ctx.request.http.headers",
    "'x-octelium-egress' in ctx.request.http.headers",
    "'x-api-key' in ctx.request.http.headers",
    "'key' in ctx.request.http.queryParams",
    "ctx.request.http.host == 'r2.example.org'",
];
/// `TOKEN` stands for the caller's, and `UID` for that of the Service.
const HEADERS: [&[&str]; 10] = [
    &["Remote-User: root"],
    &["Remote_User: root"],
    &["Connection: X-Hop", "X-Hop: 1"],
    &["X-Octelium-Egress: b.example.org"],
    &["X-Octelium-Egress: c.example.org"],
    &["X-Api-Key: TOKEN"],
    &["X-Api-Key: of-upstream"],
    &["CDN-Loop: octelium-UID"],
    &["Origin: https://page.test"],
    &["Origin: https://other.test"],
];
/// Targets that some stage treats in a way of its own.
const SPECIAL_TARGETS: [&str; 10] = [
    "/open",
    "/open",
    "/open/../admin",
    "/a?key=TOKEN",
    "/a?key=of-upstream",
    "/.octelium/whoami",
    "/.octelium/logout",
    "/.octelium/other",
    "/.well-known/oauth-protected-resource",
    "/r/git-upload-pack",
];
/// Each must be the reason or the code of some request, or the dice have missed a stage.
const ENDINGS: [&str; 19] = [
    "ANONYMOUS",
    "BODY_INVALID",
    "BODY_MISMATCH",
    "BODY_TOO_LARGE",
    "CORS_PREFLIGHT",
    "EGRESS_HOST_UNLISTED",
    "HEADER_INVALID",
    "LOOP_DETECTED",
    "MCP_INVALID",
    "METHOD_NOT_ALLOWED",
    "MODEL_UNKNOWN",
    "NOT_FOUND",
    "NO_POLICY_MATCH",
    "OPERATION_UNKNOWN",
    "ORIGIN_DENIED",
    "PATH_INVALID",
    "POLICY_MATCH",
    "SCOPE_UNAUTHORIZED",
    "UNAUTHENTICATED",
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

    /// An `authorization`. Most have a last rule that allows, so that requests get to the stages after the decision.
    fn authorization(&mut self, name: &str) -> Value {
        let rule = |name: &str, effect, priority, condition| json!({ "name": name, "effect": effect, "priority": priority, "condition": condition });
        let denial = |(number, term)| rule(&format!("leftover-{number}"), "DENY", -2, json!({ "match": term }));
        let mut rules: Vec<_> = LEFTOVERS.iter().enumerate().map(denial).collect();
        if name == "out" {
            // Nothing may reach the hosts of its `egress`.
            rules.push(rule("closed", "DENY", -2, json!({ "matchAny": true })));
        } else if !name.starts_with('s') || self.below(3) > 0 {
            rules.push(rule("rest", "ALLOW", 2, json!({ "matchAny": true })));
        }
        let inline = [json!({ "spec": self.policy(name) }), json!({ "spec": { "rules": rules } })];
        json!({ "policies": [self.pick(&["p0", "p1"])], "inlinePolicies": inline })
    }

    /// It has the feature of its number, and each other one by chance.
    fn service(&mut self, number: usize, url: &str) -> Value {
        let name = format!("s{number}");
        let configs = ["other", "auth"].map(|name| mcp::config(name, url));
        let mut spec = json!({
            "authorization": self.authorization(&name),
            "dynamicConfig": { "configs": configs, "rules": [{ "condition": self.condition(), "configName": "other" }] },
        });
        let http = |http| json!({ "config": { "http": http } });
        let features = [
            http(json!({ "plugins": [authorizer(self.pick(&["PRE_AUTH", "POST_AUTH"]))] })),
            http(cors()),
            http(json!({ "maxBodySize": 12 })),
            http(
                json!({ "header": { "addRequestHeaders": [{ "key": "X-A", "eval": "ctx.request.http.headers['x-team']" }] } }),
            ),
            json!({ "authentication": { "keyParameters": ["key"], "allowOAuthClients": true } }),
            json!({ "routes": [{ "path": "/open", "isAnonymous": true }] }),
            json!({ "require": [{ "readOnly": true }] }),
            http(json!({ "redirectToHTTPS": true })),
        ];
        for (at, feature) in features.into_iter().enumerate() {
            if at == number || self.below(5) == 0 {
                spec = with(spec, feature);
            }
        }
        service(&name, url, spec)
    }

    /// The Services that aren't plain, with what they name.
    fn others(&mut self, url: &str, server: &Server) -> Vec<Value> {
        let count = json!({ "type": "object", "properties": { "count": { "type": "integer", "maximum": 3 } } });
        let add =
            json!({ "operationId": "add", "requestBody": { "content": { "application/json": { "schema": count } } } });
        let document =
            json!({ "openapi": "3.1.0", "paths": { "/a": { "get": { "operationId": "read" }, "post": add } } });
        let configs = json!({ "configs": [mcp::config("oai", url), mcp::config("auth", url)] });
        let llm = json!({ "dialect": "LITELLM", "models": [model("gpt-*", &["oai"])] });
        let guarded = json!({ "plugins": [authorizer("POST_AUTH")] });
        let specs = [
            ("public", json!({ "isAnonymous": true, "authorization": { "enableAnonymous": true } })),
            ("api", json!({ "config": { "http": { "openapi": { "fromConfig": "api" } } } })),
            ("agent", json!({ "config": { "http": with(json!({ "a2a": {} }), guarded) }, "dynamicConfig": configs })),
            ("ai", json!({ "mode": "LLM", "config": { "upstream": null, "llm": llm }, "dynamicConfig": configs })),
            ("out", json!({ "egress": ["a.example.org", "b.example.org"], "config": null })),
        ];
        let mut all: Vec<_> = specs.map(|(name, spec)| service(name, url, spec)).into();
        all.push(mcp::service(&[server.config()], cors()));
        for service in &mut all {
            let authorization = self.authorization(service["metadata"]["name"].as_str().unwrap());
            merge(&mut service["spec"]["authorization"], authorization);
        }
        all.push(with(resource("Config", "api", json!({})), json!({ "data": { "value": document.to_string() } })));
        all
    }

    /// Routes of a Gateway: one with rules of its own, and two that hand over, of which one first redirects.
    fn routes(&mut self, url: &str) -> [Value; 3] {
        let handing_over = json!({ "rules": [{ "backends": [{ "weight": 1, "service": "s0.default" }] }] });
        [
            ("r0", json!({ "isAnonymous": null, "authorization": self.authorization("r0") })),
            ("r1", json!({ "route": handing_over, "config": { "http": { "redirectToHTTPS": true } } })),
            ("r2", json!({ "route": handing_over })),
        ]
        .map(|(name, more)| {
            let hostnames = json!({ "route": { "hostnames": [format!("{name}.example.org")] } });
            with(routes::route(name, url, hostnames), json!({ "spec": more }))
        })
    }

    /// Returns the name of its Service too, or that of its route.
    fn request(&mut self) -> (String, SampleRequest) {
        let name = match self.below(5) {
            0 | 1 => self.pick(&["public", "api", "agent", "ai", "out", "tools", "r0", "r1", "r2"]).to_owned(),
            _ => format!("s{}", self.below(SERVICES)),
        };
        let team = self.pick(&["X-Team: red", "X-Team: 2", "X_Team: red", "X-Other: 1"]);
        let mut headers = vec![team.to_owned(), "Content-Type: application/json".to_owned()];
        let (target, body) = self.content(&name, &mut headers);
        if self.below(2) == 0 {
            headers.extend(self.pick(&HEADERS).iter().map(|line| (*line).to_owned()));
        }
        let (method, more): (_, &[&str]) = match self.below(16) {
            0 => ("OPTIONS", &["Origin: https://page.test", "Access-Control-Request-Method: PUT"]),
            1 => ("COPY", self.pick::<&[&str]>(&[&["Destination: /admin"], &["Destination: /open"]])),
            _ => (if body.is_empty() { "GET" } else { "POST" }, &[]),
        };
        headers.extend(more.iter().map(|line| (*line).to_owned()));

        let url = match name.starts_with('r') {
            true => format!("http://{name}.example.org{target}"),
            false => format!("{}://{name}.{DOMAIN}{target}", self.pick(&["http", "http", "http", "https"])),
        };
        (name, SampleRequest { headers, body: body.into(), ..request(method, &url) })
    }

    /// The target and the body of a request to this Service.
    fn content(&mut self, service: &str, headers: &mut Vec<String>) -> (&'static str, String) {
        let rpc = |method, params| json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params }).to_string();
        let plain = self.pick(&["", "", r#"{"count": 1}"#, r#"{"count": 5}"#, r#"{"count": "x"}"#, "[]"]).to_owned();
        match (service, self.below(4)) {
            (_, 0) => (self.pick(&SPECIAL_TARGETS), plain),
            ("api", _) => (self.pick(&["/a", "/a", "/b"]), plain),
            ("ai", 1) => (self.pick(&["/health/liveliness", "/v1/models", "/v1/chat/completions"]), plain),
            ("ai", _) => {
                let messages = json!([{ "role": "user", "content": "Hello" }]);
                let chat = json!({ "model": self.pick(&["gpt-a", "gpt-b", "other"]), "messages": messages });
                (self.pick(&["/v1/chat/completions", "/chat/completions"]), chat.to_string())
            }
            ("agent", 1) => (self.pick(&["/", "/.well-known/agent-card.json"]), plain),
            ("agent", _) => ("/", rpc("GetExtendedAgentCard", json!({}))),
            ("tools", _) => {
                let name = self.pick(&["m0_read", "m0_write"]);
                let in_header = self.pick(&[name, name, "m0_read"]);
                headers.push(format!("MCP-Protocol-Version: {MODERN}"));
                headers.extend(["Mcp-Method: tools/call".to_owned(), format!("Mcp-Name: {in_header}")]);
                let meta = json!({ mcp::VERSION: MODERN, mcp::CAPABILITIES: {} });
                (
                    self.pick(&["/mcp", "/mcp/"]),
                    rpc("tools/call", json!({ "name": name, "arguments": {}, "_meta": meta })),
                )
            }
            _ => (self.pick(&TARGETS), plain),
        }
    }
}

pub fn authorizer(phase: &str) -> Value {
    let block = json!({ "config": "auth", "upstreamHeaders": ["Remote-User"] });
    json!({ "name": "ask", "phase": phase, "condition": { "matchAny": true }, "externalAuthorization": block })
}

fn cors() -> Value {
    json!({ "cors": { "allowOriginStringMatch": ["https://page.test"] } })
}

/// An upstream whose one response passes for a chat's, for an agent's card, and for the result of a request for that card.
async fn upstream() -> Upstream {
    let card = json!({ "name": "Agent", "supportedInterfaces": [{ "url": "/", "protocolBinding": "JSONRPC", "protocolVersion": "1.0" }] });
    let choice = json!({ "index": 0, "message": { "role": "assistant", "content": "Hi" }, "finish_reason": "stop" });
    let chat = json!({ "choices": [choice], "usage": { "prompt_tokens": 1, "completion_tokens": 1 } });
    let body = with(with(card.clone(), chat), json!({ "jsonrpc": "2.0", "id": 1, "result": card })).to_string();
    Upstream::start(move |_| answer("200 OK", &[("Content-Type", "application/json")], &body)).await
}

/// A request that was sent.
struct Sent {
    caller: SampleCaller,
    sample: SampleRequest,
    id: String,
}

/// Returns the request's ID.
async fn send(cluster: &Cluster, gateway: SocketAddr, sample: &SampleRequest, token: &str) -> String {
    let (scheme, rest) = sample.url.split_once("://").unwrap();
    let (host, target) = rest.split_at(rest.find('/').unwrap());
    let mut connection = match scheme {
        "https" => cluster.connect_tls(host).await,
        _ => Connection::plain(if host.ends_with(DOMAIN) { cluster.http } else { gateway }).await,
    };
    let mut head = format!("{} {target} HTTP/1.1\r\nHost: {host}\r\n", sample.method);
    if !token.is_empty() {
        head += &format!("Authorization: Bearer {token}\r\n");
    }
    head += &format!("{}\r\nContent-Length: {}\r\n\r\n", sample.headers.join("\r\n"), sample.body.len());
    connection.send([head.as_bytes(), &sample.body].concat()).await;
    let answer = connection.answer().await;
    answer.header("x-octelium-request-id").expect(&head).to_owned()
}

/// What became of a request, or would.
#[derive(Debug, PartialEq)]
struct Outcome<'a> {
    /// That of gates and rules.
    verdict: Verdict,
    reason: &'a str,
    rule: &'a str,
    /// Of any refusal but that by gates and rules.
    code: &'a str,
    config: &'a str,
}

impl<'a> Outcome<'a> {
    fn recorded(record: &'a Value) -> Self {
        let text = |pointer| record.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let code = text("/error/code");
        let (verdict, reason) = match (text("/entry/common/reason/type"), code) {
            // The record of a check of health has no decision.
            ("", "") => (Verdict::Allowed, "ANONYMOUS"),
            ("", "UNAUTHENTICATED") => (Verdict::Denied, ""),
            ("", _) => (Verdict::Refused, ""),
            (reason, _) => (Verdict::from_str_name(text("/entry/common/status")).unwrap(), reason),
        };
        let code = if verdict == Verdict::Denied && !reason.is_empty() { "" } else { code };
        Self {
            verdict,
            reason,
            rule: text("/entry/common/reason/details/policyMatch/ruleName"),
            code,
            config: text("/config"),
        }
    }

    fn explained(all: &'a Explanation) -> Self {
        let deciding = all.rules.iter().find(|rule| rule.is_deciding && all.reason == "POLICY_MATCH");
        let rule = deciding.map_or("", |rule| &rule.name);
        Self { verdict: all.present(), reason: &all.reason, rule, code: &all.code, config: &all.config }
    }
}

/// Returns the callers with their tokens, and the address of the Gateway.
async fn set_up(
    dice: &mut Dice,
    cluster: &Cluster,
    url: &str,
    server: &Server,
) -> (Vec<(SampleCaller, String)>, SocketAddr) {
    let mut documents: Vec<_> = (0..SERVICES).map(|number| dice.service(number, url)).collect();
    documents.extend(dice.others(url, server));
    documents.extend(["p0", "p1"].map(|name| resource("Policy", name, dice.policy(name))));
    documents.push(resource("Group", "dev", json!({ "authorization": { "policies": ["p1"] } })));
    documents.push(resource(
        "Group",
        "ops",
        json!({ "authorization": { "inlinePolicies": [{ "spec": dice.policy("ops") }] } }),
    ));
    // With it, the gateway serves the log-in at each host. Nobody gets as far as the provider.
    let github = json!({ "github": { "clientID": "client", "clientSecret": { "fromSecret": "client" } } });
    documents.extend([secret("client", "dummy"), resource("IdentityProvider", "github", github)]);
    cluster.api.apply(&documents).await;

    let gateway = ports::free();
    routes::open_gateway(cluster, "web", gateway).await;
    routes::put(cluster, &dice.routes(url)).await;

    let mut callers = Vec::new();
    for spec in [json!({}), json!({ "groups": ["dev"], "attrs": { "level": 2 } }), json!({ "groups": ["dev", "ops"] })]
    {
        let name = format!("u{}", callers.len());
        callers.push((user(&name), cluster.api.caller_of(&name, spec).await));
    }
    let token = cluster.api.login("scoped", json!({}), &["service:s0"]).await.access;
    let session = cluster.api.session_of(cluster, &token).await.metadata.unwrap().name;
    callers.push((SampleCaller { session, ..SampleCaller::default() }, token));
    callers.push((SampleCaller::default(), String::new()));
    (callers, gateway)
}

#[tokio::test]
async fn why_and_the_request_path_decide_alike() {
    let mut dice = Dice(std::env::var("WHY_SEED").map_or(1, |seed| seed.parse().unwrap()));
    let cluster = routes::cluster().await;
    let upstream = upstream().await;
    let server = Server::start("m0", MODERN).await;
    server.state().tools = vec![tool("read", true), tool("write", false)];
    let (callers, gateway) = set_up(&mut dice, &cluster, &upstream.url(), &server).await;
    let state = cluster.node.control.watch().borrow().clone();

    let mut sent = Vec::new();
    for _ in 0..REQUESTS {
        let (caller, token) = &callers[dice.pick(&[0, 0, 0, 1, 1, 1, 2, 2, 2, 3, 4])];
        let (name, mut sample) = dice.request();
        let uid = state.by_name(Kind::Service, &format!("{name}.default")).map_or("", |stored| stored.object.uid());
        for text in sample.headers.iter_mut().chain([&mut sample.url]) {
            *text = text.replace("UID", uid).replace("TOKEN", token);
        }
        let id = send(&cluster, gateway, &sample, token).await;
        sent.push(Sent { caller: SampleCaller { address: "127.0.0.1".to_owned(), ..caller.clone() }, sample, id });
    }
    let records = until("all records", async || {
        let log = std::fs::read_to_string(cluster.log_path()).unwrap();
        let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n')).map(str::to_owned);
        let id_in = |line: &str| line.split_once(r#""id":""#).unwrap().1[..32].to_owned();
        let by_id: HashMap<_, _> = lines.map(|line| (id_in(&line), line)).collect();
        sent.iter().map(|sent| by_id.get(&sent.id).cloned()).collect::<Option<Vec<_>>>()
    });
    let records = records.await;

    let mut of_node = Vec::new();
    for Sent { caller, sample, .. } in sent.iter().step_by(SAMPLED) {
        of_node.push(try_sample(&cluster.api, caller.clone(), sample.clone()).await.unwrap());
    }
    let sealing = SealingKey::load(&cluster.log_path().with_file_name("data/sealing.key")).unwrap();
    let comparing = move || {
        let world = World::new(state, DOMAIN, Arc::new(Offline::new(Arc::new(sealing))));
        let mut faults = compare_samples(&world, &sent, &records, &of_node);
        faults.extend(compare_replays(&world, &records));
        faults
    };
    let faults = tokio::task::spawn_blocking(comparing).await.unwrap();
    assert!(faults.is_empty(), "{} faults among {REQUESTS} requests:\n{}", faults.len(), faults.join("\n"));
}

/// Returns what is wrong. `of_node` has the node's own explanation of every [`SAMPLED`]th request.
fn compare_samples(world: &World, sent: &[Sent], records: &[String], of_node: &[Explanation]) -> Vec<String> {
    let mut faults = Vec::new();
    let mut missed = BTreeSet::from(ENDINGS);
    for (number, (Sent { caller, sample, .. }, line)) in sent.iter().zip(records).enumerate() {
        let record: Value = serde_json::from_str(line).unwrap();
        let real = Outcome::recorded(&record);
        missed.retain(|ending| ![real.reason, real.code].contains(ending));

        let case = world.sample(caller, sample, 0).unwrap();
        let decided = case.decide();
        let explanation = case.explain(&Rights::ALL);
        let rule = decided.rule.as_ref().map_or("", |rule| &rule.name);
        let mut rehearsed = vec![Outcome { verdict: decided.verdict, rule, ..Outcome::explained(&explanation) }];
        if number % SAMPLED == 0 {
            let explanation = &of_node[number / SAMPLED];
            assert!(!explanation.code.is_empty() || explanation.verdict() == explanation.present(), "{explanation:#?}");
            rehearsed.push(Outcome::explained(explanation));
        }
        if let Some(other) = rehearsed.iter().find(|outcome| **outcome != real) {
            let SampleRequest { method, url, headers, body, .. } = sample;
            let request =
                format!("`{}{}`: {method} {url} {headers:?} {}", caller.user, caller.session, body.escape_ascii());
            faults.push(format!("{request}\n  sent      {real:?} {}\n  rehearsed {other:?}", record["error"]["cause"]));
        }
        // The first part of a rule is all of its condition.
        for rule in explanation.rules.iter().filter(|_| number % SAMPLED == 1) {
            let is_matched = rule.outcome().as_str_name() == "MATCHED";
            if rule.parts.first().is_some_and(|part| (part.value == "true") != is_matched) {
                faults.push(format!("{rule:?}"));
            }
        }
    }
    if std::env::var("WHY_SEED").is_err() {
        faults.extend(missed.iter().map(|ending| format!("no request has ended with {ending}")));
    }
    faults
}

/// From its record, a verdict may be unknown but never the opposite.
fn compare_replays(world: &World, records: &[String]) -> Vec<String> {
    let mut faults = Vec::new();
    let mut missed = vec![Verdict::Allowed, Verdict::Denied, Verdict::Unknown];
    for line in records {
        let recorded = Recorded::parse(line.as_bytes()).unwrap();
        let Some(verdict) = recorded.verdict() else { continue };
        let replayed = world.replay(&recorded).decide();
        let is_excused = replayed.verdict == Verdict::Unknown && !replayed.unknown.is_empty();
        if replayed.verdict != verdict && !is_excused {
            faults.push(format!("replayed as {replayed:?}: {line}"));
        }
        missed.retain(|other| *other != replayed.verdict);
    }
    faults.extend(missed.iter().map(|verdict| format!("no replay was {verdict:?}")));
    faults
}
