//! `import litellm` from a running proxy, and from its saved lists.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    http::post,
    llm::with,
    shell::{Run, Shell, shell},
    until,
    upstream::{Reply, Seen, Upstream, answer},
};

const HOST: &str = "llm.example.org";
const MASTER_KEY: &str = "sk-CANARY";
const PAGE: usize = 8;

fn token(alias: &str) -> String {
    format!("sk-0123456789abcdefgh-{alias}")
}

fn key(alias: &str, more: Value) -> Value {
    let sha256 = digest(&SHA256, token(alias).as_bytes());
    let sha256 = Vec::from_iter(sha256.as_ref().iter().map(|byte| format!("{byte:02x}"))).concat();
    let row = json!({ "token": sha256, "key_id": alias, "key_alias": alias, "aliases": {}, "blocked": null, "team_blocked": false });
    with(row, more)
}

/// The response of each route.
fn installation(provider: &str) -> Value {
    let model = |name: &str, info: Value| {
        let params = json!({ "model": format!("openai/{name}"), "api_base": provider, "input_cost_per_token": 1e-6, "output_cost_per_token": 0 });
        json!({ "model_name": name, "litellm_params": params, "model_info": info })
    };
    let spent = json!({ "max_budget": 5, "budget_duration": "30d", "spend": 5.5 });
    let keys = [
        key("lifetime", json!({ "max_budget": 5, "spend": 2 })),
        key(
            "narrow",
            json!({ "models": ["cheap"], "allowed_routes": ["llm_api_routes"], "metadata": { "owner": "x" } }),
        ),
        key("open", json!({})),
        key("spent", spent.clone()),
        key("renewed", with(spent.clone(), json!({ "budget_reset_at": "2020-01-01T00:00:00" }))),
        key("tier", json!({ "budget_id": "five", "spend": 5 })),
        key("slow", json!({ "rpm_limit": 1, "tpm_limit": 9000, "max_parallel_requests": 2 })),
        key("slow-too", json!({ "rpm_limit": 1, "max_budget": 9, "budget_duration": "14d" })),
        key("per-model", json!({ "model_max_budget": { "smart": { "budget_limit": 0, "time_period": "1d" } } })),
        key("ann", json!({ "user_id": "ann" })),
        key("ann-in-red", json!({ "user_id": "ann", "team_id": "red", "models": ["all-team-models"] })),
        key("bob-in-red", json!({ "user_id": "bob", "team_id": "red" })),
        key("poor", json!({ "team_id": "poor" })),
        key("busy", json!({ "team_id": "busy" })),
        key("busy-too", json!({ "team_id": "busy", "user_id": "bob" })),
        key("blocked", json!({ "blocked": true })),
        key("expired", json!({ "expires": "2020-01-01T00:00:00Z" })),
        key("disjoint", json!({ "team_id": "red", "models": ["smart"] })),
        key("unknown", json!({ "allowed_planets": ["mars"] })),
        key("garbled", json!({ "models": "fast" })),
        key("guarded", json!({ "team_id": "guarded" })),
        key("of-eve", json!({ "user_id": "eve" })),
        key("of-big", json!({ "organization_id": "big" })),
        key("of-big-too", json!({ "organization_id": "big" })),
        key("of-apollo", json!({ "project_id": "apollo" })),
        key("of-acme", json!({ "team_id": "of-acme" })),
        key("fenced", json!({ "allowed_ips": ["192.0.2.0/24"] })),
        key("app", json!({})),
        key("of-wendy", json!({ "user_id": "wendy" })),
        key("wendy-in-red", json!({ "user_id": "wendy", "team_id": "red" })),
    ];
    let red = json!({
        "team_id": "red", "models": ["fast", "own"], "metadata": { "team_member_budget_id": "five" },
        "team_memberships": [{ "user_id": "bob", "spend": 5 }],
    });
    let window = json!({ "max_budget": 0, "budget_duration": "1d", "window_start": "2020-01-01T00:00:00Z" });
    let wendy = json!({ "user_id": "wendy", "budget_limits": [window], "rollover_max_budget": 9 });
    let app =
        |id: &str, budget: Value| json!({ "resource_type": "virtual_key", "resource_id": id, "budget_id": budget });
    json!({
        "/key/list": keys,
        "/user/list": { "users": [with(json!({ "user_id": "ann" }), spent.clone()), { "user_id": "eve", "policies": ["pii"] }, wendy] },
        "/team/list": [
            red,
            with(json!({ "team_id": "poor" }), spent),
            { "team_id": "busy", "rpm_limit": 1 },
            { "team_id": "guarded", "metadata": { "guardrails": ["lakera"] } },
            { "team_id": "of-acme", "organization_id": "acme" },
        ],
        "/organization/list": [{ "organization_id": "big", "models": ["fast"], "litellm_budget_table": { "rpm_limit": 1 } }],
        "/project/list": [{ "project_id": "apollo", "models": ["fast"], "litellm_budget_table": { "max_budget": 0 } }],
        "/budget/list": [{ "budget_id": "five", "max_budget": 5, "budget_duration": "1mo", "name": "Five", "budget_reset_count": 0 }],
        "/management/v1/apps": [app("app", json!("five")), app("open", Value::Null)],
        "/v2/model/info": { "data": [
            model("fast", json!({ "access_groups": ["cheap"] })), model("smart", json!({})), model("own", json!({ "team_id": "red" })),
        ] },
    })
}

fn reply(installation: &Value, request: &Seen) -> Reply {
    let (route, query) = request.target.split_once('?').unwrap_or((&request.target, ""));
    let mut body = installation[route].clone();
    if let Some(keys) = body.as_array_mut().filter(|_| route == "/key/list") {
        // LiteLLM tells a key's organization only by this filter.
        keys.retain_mut(|key| key["organization_id"].take() == "big" || !query.contains("organization_id=big"));
        let page: usize = query.rsplit('=').next().unwrap().parse().unwrap();
        if installation["cut page"] == page {
            return Reply::Last(b"HTTP/1.1 200 OK\r\ncontent-length: 99\r\n\r\n{\"keys\": []}".to_vec());
        }
        body = json!({ "keys": keys.chunks(PAGE).nth(page - 1), "total_count": keys.len(), "total_pages": keys.len().div_ceil(PAGE) });
    }
    let is_master = request.header("authorization") == Some(&format!("Bearer {MASTER_KEY}"));
    answer(if is_master && !body.is_null() { "200 OK" } else { "404 Not Found" }, &[], body.to_string())
}

struct Move<'a> {
    cluster: &'a Cluster,
    shell: Shell<'a>,
    installation: Arc<Mutex<Value>>,
    proxy: Upstream,
}

impl Move<'_> {
    async fn run(&self, line: &str, input: &str) -> Run {
        let run = self.shell.run_with(&Vec::from_iter(line.split_whitespace()), &[], input).await;
        assert!(!format!("{run:?}").contains(MASTER_KEY), "{run:?}");
        run
    }

    async fn import(&self, flags: &str) -> Run {
        let line = format!("import litellm --url {} --master-key-file - --hostname {HOST} {flags}", self.proxy.url());
        self.run(&line, MASTER_KEY).await
    }

    async fn status(&self, alias: &str, model: &str) -> u16 {
        let body = json!({ "model": model, "messages": [{ "role": "user", "content": "Hi" }] });
        let call = post(&format!("{HOST}:80"), "/chat/completions", body.to_string())
            .header("content-type", "application/json");
        self.cluster.call(&call.token(&token(alias))).await.status
    }

    async fn is_refused(&self, alias: &str, model: &str) -> bool {
        matches!(self.status(alias, model).await, 401 | 403)
    }

    /// The resource that was made for an alias.
    async fn find(&self, kind: &str, alias: &str) -> Value {
        let list: Value = serde_json::from_str(&self.run(&format!("get {kind} -o json"), "").await.ok()).unwrap();
        list["items"].as_array().unwrap().iter().find(|item| item["metadata"]["displayName"] == alias).unwrap().clone()
    }

    async fn a_cut_off_import_and_a_dry_run_change_nothing(&self) {
        self.installation.lock()["cut page"] = json!(3);
        let cut = self.import("").await;
        assert!(cut.code == 1 && cut.errors.contains("nothing was changed"), "{cut:?}");
        self.installation.lock()["cut page"] = Value::Null;

        let guardrail =
            json!({ "guardrail_name": "x", "litellm_params": { "guardrail": "lakera", "default_on": true } });
        self.installation.lock()["/v2/guardrails/list"] = json!({ "guardrails": [guardrail] });
        let dry = self.import("--dry-run").await;
        self.installation.lock()["/v2/guardrails/list"] = Value::Null;
        assert!(dry.errors.contains("--ignore proxy.guardrails"), "{dry:?}");
        assert!(dry.ok().contains("29 keys imported (dry run)"));
        assert_eq!(self.run("get service litellm", "").await.code, 3);
    }

    async fn keys_keep_their_limits(&self) {
        let run = self.import("").await;
        let (steps, _) = run.errors.split_once("needs no action").unwrap_or_else(|| panic!("{run:?}"));
        for part in [
            "update secret",
            "the column `key.allowed_planets` is unknown",
            "`key.allowed_ips` is not carried",
            "`key.app_budget` is not carried",
            "key.models",
            "team.guardrails",
            "user.policies",
            "--ignore organization",
        ] {
            assert!(steps.contains(part), "{part}: {steps}");
        }
        assert_eq!(self.import("").await.ok(), "Nothing has changed\n");

        for alias in [
            "open",
            "narrow",
            "renewed",
            "slow",
            "slow-too",
            "per-model",
            "ann-in-red",
            "wendy-in-red",
            "busy",
            "of-big",
        ] {
            assert_eq!(self.status(alias, "fast").await, 200, "{alias}");
        }
        for alias in ["spent", "tier", "ann", "bob-in-red", "poor", "of-apollo", "of-wendy"] {
            assert_eq!(self.status(alias, "fast").await, 422, "{alias}");
        }
        for alias in ["slow", "busy-too", "of-big-too"] {
            assert_eq!(self.status(alias, "fast").await, 429, "{alias}");
        }
        for alias in
            ["blocked", "expired", "disjoint", "unknown", "garbled", "guarded", "of-eve", "of-acme", "fenced", "app"]
        {
            assert!(self.is_refused(alias, "fast").await, "{alias}");
        }
        for (alias, model) in
            [("narrow", "smart"), ("ann-in-red", "smart"), ("open", "own"), ("of-big", "smart"), ("of-apollo", "smart")]
        {
            assert!(self.is_refused(alias, model).await, "{alias}");
        }
        assert_eq!(self.status("ann-in-red", "own").await, 200);
        assert_eq!(self.status("per-model", "smart").await, 422);
    }

    async fn a_later_import_follows_litellm_and_keeps_edits(&self) {
        let edited = self.find("credentials", "renewed").await;
        self.run(&format!("set key {} models=smart", edited["metadata"]["name"].as_str().unwrap()), "").await.ok();
        {
            let mut installation = self.installation.lock();
            installation["/v2/model/info"]["data"][1]["model_name"] = json!("wise");
            let keys = installation["/key/list"].as_array_mut().unwrap();
            keys[0]["spend"] = json!(3);
            keys[1]["models"] = json!(["wise"]);
            keys.remove(2);
        }
        self.import("--ignore team.guardrails").await.ok();

        until("the new scope", async || (self.status("narrow", "wise").await == 200).then_some(())).await;
        assert_eq!(self.status("guarded", "fast").await, 200);
        for alias in ["narrow", "open", "renewed"] {
            assert!(self.is_refused(alias, "fast").await, "{alias}");
        }
        let status = &self.find("budgets", "lifetime").await["status"];
        assert_eq!((&status["period"], &status["total"]["spent"]), (&json!("lifetime"), &json!("3")));
    }

    async fn a_change_on_both_sides_needs_overwrite(&self) {
        self.installation.lock()["/key/list"][3]["models"] = json!(["fast"]);
        // This also disables `guarded` again, whose first use may be recorded meanwhile.
        let run = self.import("").await;
        assert!(run.code == 0 && run.errors.contains("pass --overwrite"), "{run:?}");
        assert!(self.is_refused("renewed", "fast").await);

        self.import("--overwrite").await.ok();
        until("LiteLLM's scope", async || (self.status("renewed", "fast").await == 200).then_some(())).await;
    }

    async fn saved_lists_must_be_whole(&self) {
        let file = self.shell.path("litellm.yaml");
        std::fs::write(&file, json!({ "model_list": self.installation.lock()["/v2/model/info"]["data"] }).to_string())
            .unwrap();
        let line = format!("import litellm {file} --keys -");
        let pages = [key("saved", json!({})), key("stray", json!({ "team_id": "blue" }))];
        let pages = pages.map(|key| json!({ "keys": [key], "total_count": 2 }).to_string());
        assert!(self.run(&line, &pages[0]).await.errors.contains("only 1 of 2 keys"));

        self.run(&line, &pages.concat()).await.ok();
        until("the key", async || (self.status("saved", "fast").await == 200).then_some(())).await;
        assert!(self.is_refused("stray", "fast").await);
        assert_eq!(self.status("lifetime", "fast").await, 200);
    }
}

#[tokio::test]
async fn an_installation_moves_with_its_keys_and_limits() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let choice = json!({ "index": 0, "message": { "role": "assistant", "content": "Hi" }, "finish_reason": "stop" });
    let completion =
        json!({ "choices": [choice], "usage": { "prompt_tokens": 9, "completion_tokens": 1 } }).to_string();
    let provider =
        Upstream::start(move |_| answer("200 OK", &[("content-type", "application/json")], &completion)).await;
    let installation = Arc::new(Mutex::new(installation(&format!("{}/v1", provider.url()))));
    let served = installation.clone();
    let proxy = Upstream::start(move |request| reply(&served.lock(), request)).await;

    let test = Move { cluster: &cluster, shell, installation, proxy };
    test.a_cut_off_import_and_a_dry_run_change_nothing().await;
    test.keys_keep_their_limits().await;
    test.a_later_import_follows_litellm_and_keeps_edits().await;
    test.a_change_on_both_sides_needs_overwrite().await;
    test.saved_lists_must_be_whole().await;
    assert!(test.proxy.seen().iter().all(|request| request.method == "GET"));
}
