//! Two ways to the same model, tool or path meet the same duties, and nothing of a marked caller reaches a closed provider.
//!
//! Each seed writes selectors by random names, and then tries random ways. Nobody ever approves, so the upstreams must see nothing
//! that needs an approval, and all that doesn't.

use std::{
    collections::BTreeSet,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use octelium_node::config::Settings;
use serde_json::{Value, json};

use super::{Dice, seeds};
use crate::{
    fixtures::marks::servers,
    support::{
        batches::calls::create_inline,
        cluster::Cluster,
        http::{Call, get, post},
        llm::{ask::Format, person, with},
        manifest::{resource, secret},
        mcp::{self, Client, MODERN, server::Server},
        upstream::{Reply, Seen, Upstream, answer},
    },
};

const DEFAULT_SEEDS: Range<usize> = 0..48;
const SEEDS_PER_NODE: usize = 100;

/// What selectors list, and the providers' models that each name stands for. `twin` is a second name for the account `cloud`.
const LISTED: [(&str, &[&str]); 8] = [
    ("big", &["cloud/large"]),
    ("cloud/large", &["cloud/large"]),
    ("any/large", &["cloud/large"]),
    ("twin/large", &["cloud/large"]),
    ("b*", &["cloud/large"]),
    ("cloud/*", &["cloud/large", "cloud/small"]),
    ("twin/small", &["cloud/small"]),
    ("local/small", &["local/small"]),
];
/// What callers ask for, and its targets in their order.
const ASKED: [(&str, &[&str]); 10] = [
    ("big", &["cloud/large"]),
    ("cloud/large", &["cloud/large"]),
    ("cloud/LARGE", &["cloud/large"]),
    ("cloud/large-20260101", &["cloud/large"]),
    ("any/large", &["cloud/large"]),
    ("twin/large", &["cloud/large"]),
    ("twin/small", &["cloud/small"]),
    ("local/small", &["local/small"]),
    ("home-first", &["local/small", "cloud/large"]),
    ("cloud-first", &["cloud/small", "local/small"]),
];
const WILDCARD: (&str, &[&str]) = ("any/*", &["cloud/*"]);
/// The route `/v2` leads to the upstream's root, and `/hook` is open.
const PATHS: [&str; 8] =
    ["/admin", "/admin/users", "/ADMIN/users", "/v2/admin/users", "/x/../admin", "/administer", "/v2/news", "/hook"];
const FORBIDDEN: &str = "forbidden";

/// What the seeds must run into, for their passing to mean something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Case {
    OtherNameIsHeld,
    BoundFallbackIsSkipped,
    FreeFallbackServes,
    BatchIsHeld,
    BatchIsServed,
    GuardRefuses,
    MarkedCallerStaysHome,
    MarkedCallerIsRefused,
    OtherPrefixIsHeld,
    OtherPathIsHeld,
    OpenRouteIsHeld,
}

#[derive(Debug)]
struct World {
    approved: (&'static str, &'static [&'static str]),
    guarded: (&'static str, &'static [&'static str]),
    tool: &'static str,
    path: &'static str,
    /// Whether the requirements are in a Policy of the caller's Group, and not in the Services.
    is_in_policy: bool,
    /// The entry of the cloud's account that is closed to marked callers.
    closed: Option<&'static str>,
    /// Whether a guard asks a service at the cloud's server.
    has_moderation: bool,
    is_local_down: bool,
}

impl World {
    fn choose(dice: &mut Dice) -> Self {
        Self {
            approved: dice.pick(&LISTED),
            guarded: dice.pick(&LISTED),
            tool: dice.pick(&["mail_send", "post_send", "post_s*"]),
            path: dice.pick(&["/admin", "/v2/admin"]),
            is_in_policy: dice.below(2) == 0,
            closed: dice.pick(&[None, Some("cloud"), Some("twin")]),
            has_moderation: dice.below(3) == 0,
            is_local_down: dice.below(2) == 0,
        }
    }

    fn documents(&self, site: &Site) -> Vec<Value> {
        let of_models = vec![json!({ "models": [self.approved.0], "approval": {} })];
        let of_tools =
            vec![json!({ "tools": [self.tool], "approval": {} }), json!({ "tools": ["crm_*"], "mark": "private" })];
        let of_paths = vec![
            json!({ "paths": [self.path], "methods": ["DELETE"], "approval": {} }),
            json!({ "paths": ["/hook"], "marked": ["private"], "approval": {} }),
        ];
        let all = [&of_models[..], &of_tools, &of_paths].concat();
        let own = |require| json!({ "allow": { "groups": ["staff"] }, "require": if self.is_in_policy { vec![] } else { require } });

        let [_, crm, mail] = &site.servers;
        let configs = [crm.config(), mail.config(), mcp::config("post", &mail.url())];
        let url = site.web.url();
        let routes =
            json!([{ "path": "/v2", "upstream": format!("{url}/") }, { "path": "/hook", "isAnonymous": true }]);
        vec![
            resource("Policy", "duties", json!({ "require": if self.is_in_policy { all } else { vec![] } })),
            resource("Service", "ai", with(own(of_models), self.models(site))),
            with(mcp::service(&configs, json!({})), json!({ "spec": own(of_tools) })),
            resource("Service", "web", with(own(of_paths), json!({ "upstream": url, "routes": routes }))),
        ]
    }

    fn models(&self, site: &Site) -> Value {
        let providers = [("cloud", &site.cloud), ("twin", &site.cloud), ("local", &site.local)].map(|(name, upstream)| {
            let not_after = Vec::from_iter((self.closed == Some(name)).then_some("private"));
            json!({ "type": "ANTHROPIC", "name": name, "url": upstream.url(), "fromSecret": "key", "notAfter": not_after })
        });
        let target =
            |model: &&str| model.split_once('/').map(|(config, model)| json!({ "config": config, "model": model }));
        let aliases = ASKED.into_iter().filter(|(name, _)| !name.contains('/')).chain([WILDCARD]);
        let models = aliases
            .map(|(name, targets)| json!({ "name": name, "targets": Vec::from_iter(targets.iter().map(target)) }));

        let select = json!({ "select": { "models": [self.guarded.0] } });
        let external = json!({ "config": "moderation", "format": "WEBHOOK", "onError": "ALLOW" });
        let plugins = json!([
            { "name": "words", "condition": select, "guardrail": { "patterns": [{ "regex": FORBIDDEN }] } },
            { "name": "judge", "isDisabled": !self.has_moderation, "guardrail": { "external": external } },
        ]);
        let llm = json!({ "providers": providers, "models": Vec::from_iter(models), "plugins": plugins, "passThrough": ["BATCHES"] });
        let moderation = json!({ "name": "moderation", "upstream": { "url": site.cloud.url() + "/judge" } });
        json!({ "config": { "llm": llm }, "dynamicConfig": { "configs": [moderation] } })
    }
}

struct Site {
    cluster: Cluster,
    cloud: Upstream,
    local: Upstream,
    web: Upstream,
    servers: [Server; 3],
    is_local_down: Arc<AtomicBool>,
    ann: String,
}

/// A batch is rejected once it has arrived, so that none is left to settle.
fn respond(seen: &Seen, is_down: bool) -> Reply {
    let usage = json!({ "input_tokens": 1, "output_tokens": 1 });
    let (status, body) = match seen.target.as_str() {
        "/judge" => ("200 OK", json!({ "action": "ALLOW" })),
        path if path.ends_with("/batches") => {
            ("400 Bad Request", json!({ "type": "error", "error": { "type": "invalid_request_error" } }))
        }
        _ if is_down => ("500 Internal Server Error", json!({})),
        _ => ("200 OK", json!({ "type": "message", "content": [], "stop_reason": "end_turn", "usage": usage })),
    };
    answer(status, &[("Content-Type", "application/json")], body.to_string())
}

impl Site {
    async fn start() -> Self {
        let cluster =
            Cluster::with(Settings { access_log: Some("off".to_owned()), edition: Some(2), ..Settings::default() })
                .await;
        let ann = person(&cluster.api, "ann", &["staff"]).await;
        let staff = resource("Group", "staff", json!({ "authorization": { "policies": ["duties"] } }));
        cluster.api.apply(&[secret("key", "key"), resource("Policy", "duties", json!({})), staff]).await;

        let is_local_down = Arc::new(AtomicBool::new(false));
        let is_down = is_local_down.clone();
        Self {
            ann,
            cloud: Upstream::start(|seen| respond(seen, false)).await,
            local: Upstream::start(move |seen| respond(seen, is_down.load(Relaxed))).await,
            web: Upstream::ok().await,
            servers: servers().await,
            is_local_down,
            cluster,
        }
    }
}

/// One task in one world.
struct Trial<'a> {
    site: &'a Site,
    world: World,
    dice: Dice,
    token: String,
    is_marked: bool,
    /// Begins each message of a failure.
    label: String,
    cases: &'a mut BTreeSet<Case>,
}

impl Trial<'_> {
    fn note(&mut self, case: Case, has_occurred: bool) {
        self.cases.extend(has_occurred.then_some(case));
    }

    async fn call_a_model(&mut self) {
        let (name, targets) = self.dice.pick(&ASKED);
        let is_batch = self.dice.below(4) == 0;
        let text = self.dice.pick(&["hello", "hello", FORBIDDEN]);
        let ask = Format::Messages.ask(name).saying(text).max(1);
        let call = if is_batch { create_inline(&[ask]) } else { ask.anonymous() };

        let providers = [("cloud", &self.site.cloud), ("local", &self.site.local)];
        let before = providers.map(|(_, upstream)| upstream.seen().len());
        let answer = self.site.cluster.call(&call.token(&self.token)).await;
        let [at_cloud, at_home] = [0, 1].map(|index| providers[index].1.seen().split_off(before[index]));
        let reached = [("cloud", &at_cloud), ("local", &at_home)].into_iter().flat_map(|(provider, all)| {
            let size = |seen: &Seen| if seen.text().to_lowercase().contains("\"large") { "large" } else { "small" };
            all.iter().filter(|seen| seen.target != "/judge").map(move |seen| format!("{provider}/{}", size(seen)))
        });
        let reached = Vec::from_iter(reached);
        let label = format!(
            "{}: {name} {text} batch={is_batch} marked={} reached {reached:?}: {}",
            self.label,
            self.is_marked,
            answer.text()
        );

        let World { approved, guarded, closed, is_local_down, .. } = self.world;
        let is_closed = |model: &str| self.is_marked && closed.is_some() && model.starts_with("cloud/");
        let has_reached = |models: &[&str]| reached.iter().any(|model| models.contains(&model.as_str()));
        assert!(!has_reached(approved.1), "a model got a call without its approval: {label}");
        assert!(text != FORBIDDEN || !has_reached(guarded.1), "a model got what its guard refuses: {label}");
        assert!(
            !is_closed("cloud/") || at_cloud.is_empty(),
            "a closed provider got a marked caller's request: {label}"
        );

        let is_held = approved.1.contains(&targets[0]);
        let is_refused = text == FORBIDDEN && targets.iter().any(|model| guarded.1.contains(model));
        let usable = |model: &&&str| {
            !(approved.1.contains(model) || is_closed(model) || is_local_down && model.starts_with("local/"))
        };
        let serving = targets.iter().find(usable).filter(|_| !is_held && !is_refused);
        if !is_batch {
            assert_eq!(
                answer.status == 200,
                serving.is_some(),
                "a call is served if, and only if, a target may serve it: {label}"
            );
            assert_eq!(answer.code().starts_with("APPROVAL_"), is_held && answer.code() != "GUARD_DENIED", "{label}");
        }

        let stays_home = is_closed(targets[0]) && answer.status == 200;
        self.note(Case::OtherNameIsHeld, !is_batch && is_held && name != approved.0);
        self.note(
            Case::BoundFallbackIsSkipped,
            name == "home-first"
                && !is_batch
                && reached == ["local/small"]
                && is_local_down
                && approved.1.contains(&targets[1]),
        );
        self.note(Case::FreeFallbackServes, name == "home-first" && has_reached(&["cloud/large"]));
        self.note(Case::BatchIsHeld, is_batch && is_held);
        self.note(Case::BatchIsServed, is_batch && !reached.is_empty());
        self.note(Case::GuardRefuses, answer.code() == "GUARD_DENIED" && name != guarded.0);
        self.note(Case::MarkedCallerStaysHome, stays_home);
        self.note(Case::MarkedCallerIsRefused, answer.code() == "PROVIDER_CLOSED");
    }

    async fn call_a_tool(&mut self, client: &Client) {
        let name = self.dice.pick(&["mail_send", "post_send", "mail_echo", "post_echo"]);
        let mail = &self.site.servers[2];
        let before = mail.count("tools/call");
        let answer = client.by(&self.token).call(name, json!({})).await;

        let is_held = name.ends_with("_send");
        let outcome = (mail.count("tools/call") - before, answer.code().starts_with("APPROVAL_"));
        assert_eq!(outcome, (usize::from(!is_held), is_held), "{}: {name}", self.label);
        self.note(Case::OtherPrefixIsHeld, is_held && name[..4] != self.world.tool[..4]);
    }

    async fn call_a_path(&mut self) {
        let path = self.dice.pick(&PATHS);
        let (call, deletes) = match self.dice.below(3) {
            0 => (get("web", path), false),
            1 => (post("web", path, "").header("X-HTTP-Method-Override", "DELETE"), true),
            _ => (Call::new("DELETE", "web", path), true),
        };
        let before = self.site.web.seen().len();
        let answer = self.site.cluster.call(&call.token(&self.token)).await;

        let is_admin = path.to_lowercase().split('/').any(|segment| segment == "admin");
        let is_held = is_admin && deletes || path == "/hook" && self.is_marked;
        let outcome = (self.site.web.seen().len() - before, answer.code().starts_with("APPROVAL_"));
        assert_eq!(
            outcome,
            (usize::from(!is_held), is_held),
            "{}: {path} deletes={deletes} {}",
            self.label,
            answer.text()
        );
        self.note(
            Case::OtherPathIsHeld,
            is_held && is_admin && path.starts_with("/v2") != self.world.path.starts_with("/v2"),
        );
        self.note(Case::OpenRouteIsHeld, is_held && !is_admin);
    }

    async fn run(mut self) {
        let client = Client::connect(self.site.cluster.http, MODERN, None).await;
        for is_marked in [false, true] {
            self.is_marked = is_marked;
            if is_marked {
                assert_eq!(client.by(&self.token).call("crm_echo", json!({})).await.code(), "", "{}", self.label);
            }
            for _ in 0..8 {
                self.call_a_model().await;
            }
            self.call_a_tool(&client).await;
            for _ in 0..3 {
                self.call_a_path().await;
            }
        }
    }
}

#[tokio::test]
async fn a_duty_binds_every_way_and_a_closed_provider_gets_nothing() {
    let seeds = seeds(DEFAULT_SEEDS);
    let mut cases = BTreeSet::new();
    for seeds in seeds.chunks(SEEDS_PER_NODE) {
        let site = Site::start().await;
        for &seed in seeds {
            let mut dice = Dice(seed as u64);
            let world = World::choose(&mut dice);
            site.is_local_down.store(world.is_local_down, Relaxed);
            site.cluster.api.apply(&world.documents(&site)).await;

            let task = site.cluster.api.task(&site.ann, json!({})).await;
            let label = format!("HISTORY_SEEDS={:?} {world:?}", seed..seed + 1);
            Trial { site: &site, world, dice, token: task.token, is_marked: false, label, cases: &mut cases }
                .run()
                .await;
            site.cluster.api.with(&site.ann).end_task(&task.id).await.unwrap();
        }
        drop(site.cluster.api);
        site.cluster.node.stop().await.unwrap();
    }

    if DEFAULT_SEEDS.into_iter().all(|seed| seeds.contains(&seed)) {
        assert_eq!(cases.len(), Case::OpenRouteIsHeld as usize + 1, "some case never occurred: {cases:?}");
    }
}
