//! What a team is told of traffic and money. `payments` and `zebra` do the same, beside the cluster's `payroll` and its shared `ai`.

use std::fmt::Debug;

use octelium_api::control::{
    AccessLogFilter, CheckModelsRequest, ExplainDecisionRequest, ExplainRequestRequest, Explanation,
    GetCacheStatsRequest, GetTrafficRequest, ListBatchesRequest, ListPricesRequest, ListRateLimitsRequest,
    ListServiceHealthRequest, ListTargetsRequest, PreviewToolsRequest, PurgeCacheRequest, RateLimitSelector,
    ReadAccessLogRequest, ReleaseRateLimitsRequest, ResetRateLimitsRequest, SampleCaller, SampleRequest,
    SummarizeAccessLogRequest, SummarizeUsageRequest,
};
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::{
    fixtures::{
        console::support::{link, open, visit},
        teams::{Teams, denied, key, open_service, team},
    },
    support::{
        api::{Api, by_name},
        browser::run_script,
        http::get,
        llm::{Gateway, ask::chat, model, person, with},
        manifest::{inline, resource, rule, secret, service},
        provider::Vendor,
        shell::shell,
        until,
        upstream::Upstream,
    },
};

/// The other team, the cluster's Service, a Group of its caller, what stands in the cluster's Policy, and what only `ai` records.
const FOREIGN: [&str; 6] = ["zebra", "payroll", "interns", "hush", "bodyMap", "attempts\\\""];

struct Company {
    gateway: Gateway,
    /// The owner and the viewer of `payments`.
    lead: Api,
    viewer: Api,
    /// The key `bot.payments`.
    bot: String,
    /// The decision IDs of requests: to `orders.payments`, of `bot.payments` to `ai`, and two that aren't the team's.
    own: String,
    shared: String,
    foreign: [String; 2],
    _upstream: Upstream,
}

impl Company {
    async fn start() -> Self {
        let gateway = Gateway::serving(json!({ "visibility": { "enableRequestBodyMap": true } })).await;
        let (root, upstream) = (&gateway.api, Upstream::ok().await);
        let mut closed = rule("DENY", "ctx.request.http.path in ['/closed', '/hush']");
        closed["name"] = "closed-paths".into();
        let everywhere = resource("ClusterConfig", "default", json!({ "authorization": inline(&[closed]) }));
        gateway.apply(&[everywhere, service("payroll", &upstream.url(), json!({ "config": plugins() }))]).await;
        let (_, _, [of_zebra, _]) = busy_team(&gateway, &upstream, "zebra").await;
        let of_cluster = id_of(&gateway.record(&gateway.call(get("payroll", "/").token(&gateway.bob)).await).await);
        assert_eq!(gateway.ask(&chat("gpt-ok").max(50).by(&gateway.bob)).await.status, 200);
        let (lead, bot, [own, shared]) = busy_team(&gateway, &upstream, "payments").await;
        let viewer = root.with(&person(root, "vic", &["payments"]).await);
        for id in [&own, &shared, &of_zebra, &of_cluster] {
            until("the record", async || why(root, id).await.ok()).await;
        }
        Self { gateway, lead, viewer, bot, own, shared, foreign: [of_zebra, of_cluster], _upstream: upstream }
    }
}

fn plugins() -> Value {
    let limit = json!({ "limit": 100, "window": { "hours": 1 }, "key": { "perUser": true }, "mode": "STRICT" });
    let always = json!({ "matchAny": true });
    let plugins = json!([
        { "name": "limit", "condition": always, "rateLimit": limit },
        { "name": "cache", "condition": always, "cache": {} },
    ]);
    json!({ "http": { "plugins": plugins } })
}

/// Returns its owner, its key, and the decision IDs of that key's requests to the team's `orders` and to `ai`.
async fn busy_team(gateway: &Gateway, upstream: &Upstream, name: &str) -> (Api, String, [String; 2]) {
    let own = |label: &str| format!("{label}.{name}");
    let lead = gateway.api.with(&person(&gateway.api, &format!("{name}-lead"), &[&format!("{name}-leads")]).await);
    let settings = json!({
        "viewers": { "groups": [name] },
        "upstreams": [upstream.address, gateway.openai.url().trim_start_matches("http://")],
        "sharedServices": [{ "name": "ai", "models": ["gpt-*"] }],
    });
    let budget = resource("Budget", name, json!({ "every": "MONTH", "for": { "team": name }, "total": "5" }));
    gateway.apply(&[resource("Group", name, json!({})), team(name, settings), budget]).await;
    let config = json!({
        "name": "own",
        "upstream": { "url": gateway.openai.url() },
        "llm": { "auth": { "bearer": { "fromSecret": own("key") } } },
    });
    let mut models = gateway.service(&own("llm"), json!({ "models": [model("gpt-*", &["own"])] }));
    models["spec"]["dynamicConfig"]["configs"] = json!([config]);
    models["spec"]["authorization"] = json!({ "policies": [own("open")] });
    lead.apply(&[
        secret(&own("key"), &Vendor::OpenAi.key()),
        resource("Policy", &own("open"), json!({ "rules": [rule("ALLOW", "ctx.user.spec.type == 'WORKLOAD'")] })),
        open_service(&own("orders"), &upstream.url(), json!({ "config": plugins() })),
        models,
    ])
    .await;
    let bot = key(&lead, &own("bot"), json!({})).await.unwrap();
    let answers = [
        gateway.call(get(&own("orders"), "/").token(&bot)).await,
        gateway.ask(&chat("gpt-ok").max(50).by(&bot).saying("hush")).await,
        gateway.ask(&chat("gpt-ok").max(50).by(&bot).at(&own("llm"))).await,
    ];
    assert_eq!(answers.each_ref().map(|answer| answer.status), [200; 3]);
    (lead, bot, [id_of(&gateway.record(&answers[0]).await), id_of(&gateway.record(&answers[1]).await)])
}

fn id_of(record: &Value) -> String {
    record["metadata"]["id"].as_str().unwrap().to_owned()
}

/// Asserts that the answer has each of `own`, and nothing of others.
#[track_caller]
fn shows(answer: &impl Debug, own: &[&str]) {
    let text = format!("{answer:?}");
    assert!(own.iter().all(|part| text.contains(part)), "{own:?}: {text}");
    assert_eq!(FOREIGN.iter().find(|part| text.contains(**part)), None, "{text}");
}

async fn why(api: &Api, id: &str) -> Result<Explanation, Status> {
    Ok(api.control().explain_decision(ExplainDecisionRequest { id: id.to_owned() }).await?.into_inner())
}

async fn why_if(api: &Api, user: &str, url: &str, model: &str) -> Result<Explanation, Status> {
    let caller = Some(SampleCaller { user: user.to_owned(), ..Default::default() });
    let request = Some(SampleRequest { url: url.to_owned(), model: model.to_owned(), ..Default::default() });
    Ok(api.control().explain_request(ExplainRequestRequest { caller, request }).await?.into_inner())
}

async fn records(api: &Api, request: ReadAccessLogRequest) -> Vec<String> {
    let pages = api.control().read_access_log(request).await.unwrap().into_inner().pages;
    pages.into_iter().flat_map(|page| page.records).collect()
}

#[tokio::test]
async fn a_team_reads_the_records_and_figures_of_its_services_and_users() {
    let company = Company::start().await;
    let (root, viewer) = (&company.gateway.api, &company.viewer);
    let mut api = viewer.control();
    let search = |text: &str| ReadAccessLogRequest { newest: 3, text: text.to_owned(), ..Default::default() };
    for request in [ReadAccessLogRequest::default(), search("")] {
        let all =
            until("the records", async || Some(records(viewer, request.clone()).await).filter(|all| all.len() == 3));
        let all = all.await;
        shows(
            &all.iter().filter(|line| !line.contains("llm.payments")).collect::<Vec<_>>(),
            &[&company.own, &company.shared],
        );
    }
    assert_eq!([records(root, search("hush")).await.len(), records(viewer, search("hush")).await.len()], [2, 0]);
    assert_eq!(records(viewer, search("ai.default")).await.len(), 1);
    for service in ["payroll", "orders.zebra", "default.octelium-api"] {
        let filter = Some(AccessLogFilter { service: service.to_owned(), ..Default::default() });
        assert!(records(viewer, ReadAccessLogRequest { filter, ..Default::default() }).await.is_empty(), "{service}");
    }
    let filter = Some(AccessLogFilter { since_milliseconds: 600_000, ..Default::default() });
    let top = api.summarize_access_log(SummarizeAccessLogRequest { filter }).await.unwrap().into_inner();
    shows(&top, &["orders.payments", "ai.default"]);
    assert_eq!(top.services.iter().map(|row| row.requests).sum::<u64>(), 3);

    let traffic = until("the figures", async || {
        let traffic = viewer.control().get_traffic(GetTrafficRequest::default()).await.unwrap().into_inner();
        (traffic.services.len() >= 2).then_some(traffic)
    })
    .await;
    shows(&traffic, &["orders.payments", "llm.payments"]);
    assert_eq!(traffic.total.unwrap().requests, 2);
    let health = ListServiceHealthRequest { services: vec!["orders.payments".to_owned()] };
    shows(&api.list_service_health(health).await.unwrap().into_inner(), &["requests: 1"]);
    let targets = api.list_targets(ListTargetsRequest::default()).await.unwrap().into_inner().targets;
    assert_eq!(targets.iter().map(|target| target.service.as_str()).collect::<Vec<_>>(), ["llm.payments"]);
    shows(&api.get_cache_stats(GetCacheStatsRequest::default()).await.unwrap().into_inner(), &["orders.payments"]);
    assert_eq!(api.list_batches(ListBatchesRequest::default()).await.unwrap().into_inner().total, 0);
    let prices = ListPricesRequest { service: "llm.payments".to_owned(), ..Default::default() };
    shows(&api.list_prices(prices).await.unwrap().into_inner(), &["gpt-*"]);
    for (only_budgets, total) in [(false, 2), (true, 1)] {
        let request = ListRateLimitsRequest { only_budgets, ..Default::default() };
        let counters = api.list_rate_limits(request).await.unwrap().into_inner();
        shows(&counters, &["budget/payments"]);
        assert_eq!((counters.total, counters.unnamed), (total, 0), "{counters:?}");
    }

    let usage = async |api: &Api, by: &[&str], payer: &str| {
        let by = by.iter().map(ToString::to_string).collect();
        let request = SummarizeUsageRequest { by, payer: payer.to_owned(), ..Default::default() };
        let rows = api.control().summarize_usage(request).await.unwrap().into_inner().rows;
        rows.iter().map(|row| format!("{}={}", row.names.join("/"), row.requests)).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(usage(viewer, &["service", "provider"], "").await, "ai.default/=1 llm.payments/own=1");
    assert_eq!(usage(viewer, &["day"], "team:zebra").await, "");
    assert_eq!(usage(root, &["team"], "").await, "=1 payments=2 zebra=2");
    assert_eq!(usage(root, &["user"], "team:zebra").await, "bot.zebra=2");

    // The same for what exists and what doesn't.
    for name in ["orders.zebra", "nothing.zebra", "ai", "nothing"] {
        let (service, outside) = (name.to_owned(), "is outside your teams");
        let (services, selector) = (vec![service.clone()], selector(name, ""));
        denied(api.get_traffic(GetTrafficRequest { services: services.clone(), ..Default::default() }).await, outside);
        denied(api.list_service_health(ListServiceHealthRequest { services }).await, outside);
        denied(api.list_targets(ListTargetsRequest { service: service.clone() }).await, outside);
        denied(api.get_cache_stats(GetCacheStatsRequest { service: service.clone() }).await, outside);
        denied(api.list_rate_limits(ListRateLimitsRequest { selector, ..Default::default() }).await, outside);
        denied(api.list_prices(ListPricesRequest { service, ..Default::default() }).await, outside);
    }
    let request = ReadAccessLogRequest { limit: 1, ..Default::default() };
    assert!(root.with(&company.bot).control().read_access_log(request).await.unwrap().into_inner().is_own);
}

fn selector(service: &str, plugin: &str) -> Option<RateLimitSelector> {
    Some(RateLimitSelector { service: service.to_owned(), plugin: plugin.to_owned(), key: String::new() })
}

#[tokio::test]
async fn an_owner_resets_purges_and_checks_only_her_services() {
    let company = Company::start().await;
    let (root, mut api) = (&company.gateway.api, company.lead.control());
    let reset = |service, plugin| ResetRateLimitsRequest { selector: selector(service, plugin), all: false };
    let purge = |service: &str| PurgeCacheRequest { service: service.to_owned(), ..Default::default() };
    let check =
        |service: &str| CheckModelsRequest { service: service.to_owned(), models: vec!["gpt-ok".to_owned()], skip: 0 };
    let preview = |service: &str, user: &str| PreviewToolsRequest {
        service: service.to_owned(),
        user: user.to_owned(),
        with_definitions: false,
    };
    denied(company.viewer.control().reset_rate_limits(reset("orders.payments", "")).await, "a policy");
    denied(company.viewer.control().purge_cache(purge("orders.payments")).await, "a policy");
    denied(api.reset_rate_limits(ResetRateLimitsRequest { selector: None, all: true }).await, "name a Service");
    denied(api.release_rate_limits(ReleaseRateLimitsRequest { selector: None, all: true }).await, "name a Service");
    denied(api.reset_rate_limits(reset("", "budget/payments")).await, "name a Service");
    for other in ["orders.zebra", "payroll", "nothing"] {
        denied(api.reset_rate_limits(reset(other, "")).await, "outside your teams");
        denied(api.purge_cache(purge(other)).await, "outside your teams");
        denied(api.check_models(check(other)).await, "outside your teams");
        denied(api.preview_tools(preview(other, "")).await, "outside your teams");
    }
    denied(api.preview_tools(preview("orders.payments", "bob")).await, "User `bob` is outside");
    for (service, count) in [("llm.payments", 0), ("orders.payments", 1)] {
        assert_eq!(api.reset_rate_limits(reset(service, "")).await.unwrap().into_inner().count, count, "{service}");
    }
    let budget = root.core().get_budget(by_name("payments")).await.unwrap().into_inner();
    assert_eq!(budget.status.unwrap().total.unwrap().spent, "0.0012");
    api.purge_cache(purge("orders.payments")).await.unwrap();
    assert_eq!(api.check_models(check("llm.payments")).await.unwrap().into_inner().targets.len(), 1);
}

#[tokio::test]
async fn why_names_the_clusters_rules_and_quotes_the_teams() {
    let company = Company::start().await;
    let (gateway, viewer) = (&company.gateway, &company.viewer);
    shows(&why(viewer, &company.own).await.unwrap(), &["of Service `orders.payments` allows it", "http://127."]);
    let shared = why(viewer, &company.shared).await.unwrap();
    shows(&shared, &["bot.payments", "gpt-ok", "GetService"]);
    assert!(shared.upstreams.is_empty() && shared.config.is_empty(), "{shared:?}");
    let none = why(viewer, &"0".repeat(32)).await.unwrap_err();
    for id in &company.foreign {
        let foreign = why(viewer, id).await.unwrap_err();
        assert_eq!((foreign.code(), foreign.message()), (Code::NotFound, none.message()));
    }

    let closed = gateway.call(get("orders.payments", "/closed").token(&gateway.bob)).await;
    let said = ["The rule `closed-paths`", "ask whoever manages"];
    shows(&until("the record", async || why(viewer, closed.decision()).await.ok()).await, &said);
    shows(&why_if(viewer, "bot.payments", "orders.payments/closed", "").await.unwrap(), &said);
    shows(&why_if(viewer, "bot.payments", "llm.payments", "gpt-ok").await.unwrap(), &["WORKLOAD", "`payments`"]);
    shows(&why_if(viewer, "bot.payments", "ai", "claude-ok").await.unwrap(), &["this model isn't shared"]);
    for (user, url) in [("bot.payments", "payroll"), ("bot.payments", "orders.zebra"), ("", "nothing"), ("vic", "ai")] {
        denied(why_if(viewer, user, url, "").await, "ask about a Service of your teams");
    }
    for user in ["bob", "bot.zebra", "nobody"] {
        denied(why_if(viewer, user, "orders.payments", "").await, "GetUser");
    }

    denied(company.lead.core().get_service(by_name("payroll")).await, "may not get");
    let search = ReadAccessLogRequest { newest: 1, text: "may not get".to_owned(), ..Default::default() };
    let record = until("the record", async || records(&gateway.api, search.clone()).await.pop()).await;
    let record: Value = serde_json::from_str(&record).unwrap();
    let refused = why(&gateway.api, &id_of(&record)).await.unwrap();
    assert!(refused.detail.contains("Service `payroll.default`") && refused.advice.contains("--as payments-lead"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_shows_a_team_its_own() {
    let company = Company::start().await;
    let node = company.gateway.nodes[0].process();
    let why = format!("/why?id={}", company.shared);
    let pages = [
        ("", "orders.payments"),
        ("/services", "llm.payments"),
        ("/services?name=llm.payments", "Policy open.payments"),
        ("/traffic", "bot.payments"),
        (&*why, "gpt-ok"),
        ("/models", "llm.payments"),
        ("/models?by=model", "gpt-ok"),
        ("/spending?by=user", "bot.payments"),
        ("/people?tab=users", "bot.payments"),
        ("/people?tab=sessions", "bot.payments"),
        ("/people?tab=keys", "bot.payments"),
        ("/changes", "payments-lead"),
    ];
    for (api, has_buttons) in [(&company.lead, true), (&company.viewer, false)] {
        let browser = open(api, &[node.https], &node.ca_file()).await;
        for (rest, own) in pages {
            let page = until(rest, async || Some(visit(&browser, rest).await).filter(|page| page.text().contains(own)));
            let (page, errors) = (page.await, ["/console/cluster", "note warn", "aren't shown"]);
            shows(&page.text(), &[]);
            assert!(page.status == 200 && !errors.iter().any(|part| page.text().contains(part)), "{page:?}");
        }
        assert_eq!(visit(&browser, "/people?tab=keys").await.text().contains("action=revoke"), has_buttons);
        for rest in ["/cluster", "/services?name=payroll"] {
            assert_eq!(visit(&browser, rest).await.status, 403, "{rest}");
        }
    }
    run_script("team.mjs", node, &json!({ "link": link(&company.lead).await, "pages": pages }).to_string()).await;
}

#[tokio::test]
async fn an_owners_commands_need_no_method_of_administrators() {
    let teams = Teams::start().await;
    let Some(shell) = shell(&teams.cluster).await else { return };
    let orders = teams.orders(json!({}));
    teams.ann.apply(std::slice::from_ref(&orders)).await;
    teams.cluster.call(&get("orders.payments", "/").token(&teams.tokens[1])).await;
    let record = teams.cluster.record("the call", |it| it["entry"]["common"]["userRef"]["name"] == "vic").await;
    let octelium_api::core::credential_token::Type::AuthenticationToken(token) =
        teams.cluster.api.generate("ann").await
    else {
        panic!()
    };
    shell.run(&["logout"]).await.ok();
    shell.run_with(&["login", "--auth-token", "-"], &[], &token.authentication_token).await.ok();
    let why = format!("why {}", id_of(&record));
    for command in
        [&*why, "why --as ann orders.payments", "get services", "describe service orders.payments", "logs", "top"]
    {
        let out = shell.run(&command.split(' ').collect::<Vec<_>>()).await.ok();
        assert!(out.contains("orders.payments"), "{command}: {out}");
    }
    for command in ["usage get --by team", "traffic", "ratelimit get", "get budgets", "console"] {
        shell.run(&command.split(' ').collect::<Vec<_>>()).await.ok();
    }
    let changed = with(orders, json!({ "spec": { "isDisabled": true } })).to_string();
    let diff = shell.run_with(&["diff", "-"], &[], &changed).await;
    assert!(diff.code == 1 && diff.out.contains("isDisabled"), "{diff:?}");
}
