//! Requests to APIs in Budgets and usage: what counts, what it costs, and what callers are told.

mod protocols;

use chrono::{Datelike, Months, Utc};
use futures_util::future::join_all;
use octelium_api::control::{SummarizeUsageRequest, Usage};
use octelium_node::config::Settings;
use serde_json::json;
use tokio::net::TcpSocket;

use crate::{
    fixtures::teams::Teams,
    support::{
        api::violations,
        calendar::avoid_midnight,
        cluster::Cluster,
        http::{Answer, get},
        llm::exchange::Exchange,
        manifest::{self, resource},
        until,
        upstream::{Reply, Seen, Upstream, answer},
    },
};

const SPENT: (u16, &str) = (429, "BUDGET_EXCEEDED");

const ORDERS: &str = r#"
kind: Config
metadata: {name: orders-openapi}
spec: {}
data:
  value: |
    openapi: 3.1.0
    info: {title: Orders, version: "1"}
    paths:
      /orders/{id}:
        get:
          operationId: getOrder
          parameters: [{name: id, in: path, required: true, schema: {type: string}}]
          responses: {"200": {description: An order}}
      /export:
        get:
          operationId: export
          deprecated: true
          x-sunset: "2020-06-30"
          responses: {"200": {description: All orders}}
"#;

/// One node, an upstream, and the tokens of two customers in the Group `free`.
struct Site {
    cluster: Cluster,
    upstream: Upstream,
    ann: String,
    bob: String,
}

/// The last segment of a path may be the status, or `hang`.
fn reply(seen: &Seen) -> Reply {
    match seen.target.rsplit('/').next().unwrap() {
        "hang" => Reply::Hang,
        last => answer(&format!("{} Mock", last.parse::<u16>().unwrap_or(200)), &[], "{}"),
    }
}

/// A Service for everybody with a Session. `more` has further members of its spec.
fn service(name: &str, more: &str) -> String {
    format!(
        "kind: Service\nmetadata: {{name: {name}}}\nspec: {{upstream: 'UPSTREAM', allow: {{loggedIn: true}}, {more}}}"
    )
}

/// A monthly Budget in dollars. `more` has further members of its spec.
fn budget(name: &str, more: &str) -> String {
    format!("kind: Budget\nmetadata: {{name: {name}}}\nspec: {{every: MONTH, {more}}}")
}

/// The same in requests.
fn quota(name: &str, more: &str) -> String {
    budget(name, &format!("unit: REQUESTS, {more}"))
}

impl Site {
    async fn start() -> Self {
        avoid_midnight().await;
        let cluster = Cluster::with(Settings { workers: Some(2), ..Settings::default() }).await;
        cluster.api.apply(&[resource("Group", "free", json!({}))]).await;
        let ann = cluster.api.caller_of("ann", json!({ "groups": ["free"] })).await;
        let bob = cluster.api.caller_of("bob", json!({ "groups": ["free"] })).await;
        Self { cluster, upstream: Upstream::start(reply).await, ann, bob }
    }

    fn text(&self, documents: &[String]) -> String {
        documents.join("\n---\n").replace("UPSTREAM", &self.upstream.url())
    }

    async fn apply(&self, documents: &[String]) {
        self.cluster.api.apply_text(&self.text(documents)).await;
    }

    async fn get(&self, token: &str, host: &str, target: &str) -> Answer {
        self.cluster.call(&get(host, target).token(token)).await
    }

    /// The rows of a report, once it has at least so many requests.
    async fn usage(&self, request: SummarizeUsageRequest, requests: u64) -> Vec<Usage> {
        until(&format!("{requests} requests in usage"), async || {
            let report = self.cluster.api.control().summarize_usage(request.clone()).await.unwrap().into_inner();
            (report.rows.iter().map(|row| row.requests).sum::<u64>() >= requests).then_some(report.rows)
        })
        .await
    }

    /// Each row has its names with spaces between them, its requests and its millionths of a dollar.
    async fn assert_usage(&self, columns: &str, expected: &[(&str, u64, u64)]) {
        let rows = self.usage(by(columns), expected.iter().map(|(_, requests, _)| requests).sum()).await;
        let mut rows = Vec::from_iter(rows.iter().map(|row| (row.names.join(" "), row.requests, row.micro_dollars)));
        rows.sort();
        let found = Vec::from_iter(rows.iter().map(|(names, requests, cost)| (names.trim(), *requests, *cost)));
        assert_eq!(found, expected);
    }
}

fn by(columns: &str) -> SummarizeUsageRequest {
    SummarizeUsageRequest { by: columns.split(' ').map(str::to_owned).collect(), ..Default::default() }
}

#[track_caller]
fn assert_says(answer: &Answer, words: &str) {
    assert!(answer.text().contains(words), "{} {}", answer.status, answer.text());
}

#[tokio::test]
async fn a_quota_ends_for_one_customer_and_says_when_it_returns() {
    let site = Site::start().await;
    let plan = quota("free", "for: {group: free}, perUser: 3, services: [geo, maps]");
    site.apply(&[service("geo", ""), service("maps", ""), service("status", ""), plan]).await;

    let first = site.get(&site.ann, "geo", "/").await;
    assert_eq!(first.header("ratelimit-policy"), Some(r#""free/per-user";q=3;w=2592000"#));
    assert!(first.header("ratelimit").unwrap().starts_with(r#""free/per-user";r=2;t="#), "{first:?}");
    for host in ["maps", "geo"] {
        assert_eq!(site.get(&site.ann, host, "/").await.status, 200);
    }

    let before = Utc::now();
    let refused = site.get(&site.ann, "maps", "/").await;
    let month = before.date_naive().with_day(1).unwrap() + Months::new(1);
    assert_eq!(refused.short(), SPENT);
    assert_says(
        &refused,
        &format!("the per-user budget `free` of 3 requests is used up; it renews at {month}T00:00:00Z"),
    );
    assert!(refused.header("ratelimit").unwrap().starts_with(r#""free/per-user";r=0;t="#), "{refused:?}");

    let renewal = month.and_hms_opt(0, 0, 0).unwrap().and_utc().timestamp();
    let pause: i64 = refused.header("retry-after").unwrap().parse().unwrap();
    assert!((renewal - Utc::now().timestamp() - 1..=renewal - before.timestamp() + 1).contains(&pause), "{pause}");
    assert_eq!(site.upstream.seen().len(), 3);

    assert_eq!(site.get(&site.bob, "geo", "/").await.status, 200);
    let unmetered = site.get(&site.ann, "status", "/").await;
    assert_eq!((unmetered.status, unmetered.header("ratelimit")), (200, None));
    let rows = [("ann geo.default", 2, 0), ("ann maps.default", 1, 0), ("bob geo.default", 1, 0)];
    site.assert_usage("user service", &rows).await;
}

#[tokio::test]
async fn concurrent_requests_get_exactly_the_quota() {
    let site = Site::start().await;
    for (name, more) in [("plain", "perUser: 20"), ("ceiling", "perUser: 20, isCeiling: true")] {
        site.apply(&[service(name, ""), quota(name, &format!("services: [{name}], {more}"))]).await;
        let answers = join_all((0..32).map(|_| site.get(&site.ann, name, "/"))).await;
        let count = |status| answers.iter().filter(|answer| answer.status == status).count();
        assert_eq!([count(200), count(429)], [20, 12], "{name}");
    }
    assert_eq!(site.upstream.seen().len(), 40);
    site.assert_usage("service", &[("ceiling.default", 20, 0), ("plain.default", 20, 0)]).await;
}

#[tokio::test]
async fn refusals_and_failures_are_free_unless_the_service_says_otherwise() {
    let site = Site::start().await;
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let redirect = "{name: log-in, condition: {matchAny: true}, direct: {statusCode: 302}}";
    site.apply(&[
        service("geo", ""),
        service("down", "").replace("UPSTREAM", &format!("http://{}", closed.local_addr().unwrap())),
        service("paced", "rateLimit: 1/day"),
        service("private", "").replace("loggedIn: true", "users: [bob]"),
        service("portal", &format!("config: {{http: {{plugins: [{redirect}]}}}}")),
        service("own", "metering: {freeStatuses: ['404', 3xx], countServerErrors: true}"),
        quota("free", "perUser: 6"),
    ])
    .await;

    // A request that kept its part of the quota would make the last one fail.
    let mut counted = 0;
    for (host, target, status, counts) in [
        ("geo", "/500", 500, false),
        ("geo", "/404", 404, true),
        ("down", "/", 502, false),
        ("paced", "/", 200, true),
        ("paced", "/", 429, false),
        ("private", "/", 403, false),
        ("portal", "/", 302, false),
        ("own", "/404", 404, false),
        ("own", "/307", 307, false),
        ("own", "/400", 400, true),
        ("own", "/500", 500, true),
        ("geo", "/", 200, true),
        ("geo", "/", 200, true),
    ] {
        assert_eq!(site.get(&site.ann, host, target).await.status, status, "{host}{target}");
        counted += u64::from(counts);
        let rows = site.usage(by("user"), counted).await;
        assert_eq!(rows.first().map_or(0, |row| row.requests), counted, "{host}{target}");
    }
    assert_eq!(site.get(&site.ann, "geo", "/").await.short(), SPENT);
}

#[tokio::test]
async fn a_caller_that_leaves_or_ends_its_task_still_pays() {
    let site = Site::start().await;
    site.apply(&[service("sms", "price: '0.1'")]).await;
    let task = site.cluster.api.task(&site.bob, json!({ "name": "job" })).await;

    let mut leaving = Exchange::open(site.cluster.http, get("sms", "/hang").token(&site.ann)).await;
    let ended = Exchange::open(site.cluster.http, get("sms", "/hang").token(&task.token)).await;
    until("both at the upstream", async || (site.upstream.seen().len() == 2).then_some(())).await;
    leaving.leave();
    site.cluster.api.with(&site.bob).end_task(&task.id).await.unwrap();
    assert_eq!(ended.finish().await.status, 401);

    site.assert_usage("user", &[("ann", 1, 100_000), ("bob", 1, 100_000)]).await;
    assert!(site.usage(by("user"), 2).await.iter().all(|row| row.estimated_requests == 1));
}

#[tokio::test]
async fn hits_of_a_shared_cache_count_and_have_their_own_callers_balance() {
    let site = Site::start().await;
    let cache = "{name: all, condition: {matchAny: true}, cache: {key: {eval: ctx.request.http.uri}, ttl: 1h}}";
    let plan = quota("free", "perUser: 2, exceptions: [{user: bob, amount: 50}]");
    site.apply(&[service("geo", &format!("config: {{http: {{plugins: [{cache}]}}}}")), plan]).await;

    for (token, amount) in [(&site.bob, 50), (&site.ann, 2), (&site.ann, 2)] {
        let answer = site.get(token, "geo", "/").await;
        let policy = format!(r#""free/per-user";q={amount};w=2592000"#);
        // It fails if a header is there twice.
        assert_eq!((answer.status, answer.header("ratelimit-policy")), (200, Some(&*policy)));
        assert!(answer.header("ratelimit").is_some());
    }
    assert_eq!(site.get(&site.ann, "geo", "/").await.short(), SPENT);
    assert_eq!(site.get(&site.bob, "geo", "/").await.status, 200);
    assert_eq!(site.upstream.seen().len(), 1);
    site.assert_usage("user", &[("ann", 2, 0), ("bob", 2, 0)]).await;
}

#[tokio::test]
async fn outsiders_read_and_spend_only_their_own_part_of_a_budget() {
    avoid_midnight().await;
    let teams = Teams::start().await;
    let api = &teams.cluster.api;
    api.apply(&[teams.orders(json!({}))]).await;
    let open = service("open", "").replace("allow: {loggedIn: true}", "isAnonymous: true");
    let documents = [
        open.replace("UPSTREAM", &teams.search.url()),
        quota("team", "for: {team: payments}, total: 1, perUser: 10"),
        quota("open", "services: [open], total: 1"),
    ];
    api.apply_text(&documents.join("\n---\n")).await;

    let request = get("orders.payments", "/").token(&api.caller("carl").await);
    for _ in 0..2 {
        let customer = teams.cluster.call(&request).await;
        assert_eq!(customer.status, 200, "the team's total isn't spent by its customers");
        assert_eq!(customer.header("ratelimit-policy"), Some(r#""team/per-user";q=10;w=2592000"#));
    }

    for status in [200, 429] {
        let anonymous = teams.cluster.call(&get("open", "/")).await;
        assert_eq!((anonymous.status, anonymous.header("ratelimit")), (status, None));
        assert!(!anonymous.text().contains("1 request"), "{}", anonymous.text());
    }
}

#[tokio::test]
async fn a_request_costs_the_dearest_route_that_its_upstream_may_take_it_for() {
    let site = Site::start().await;
    let routes = "[{path: /dear/sample, price: '0'}, {path: /dear, price: '1'}, {path: /free, price: '0'}, \
                  {path: /dear/slow, rateLimit: 100/day}]";
    site.apply(&[service("geo", &format!("price: '0.01', routes: {routes}"))]).await;

    let mut spent = 0;
    for (requests, (target, price)) in (1..).zip([
        ("/", 10_000),
        ("/dearer", 10_000),
        ("/free/a%20b", 0),
        ("/dear", 1_000_000),
        ("/dear/sample/a", 0),
        ("/dear/slow", 1_000_000),
        ("/DEAR/a", 1_000_000),
        ("/FREE", 10_000),
        ("/dear/SAMPLE", 1_000_000),
        ("/%64ear", 1_000_000),
        ("//dear", 1_000_000),
        ("/dear;a=1", 1_000_000),
        ("/free/../dear", 1_000_000),
        ("/free%2Fa", 10_000),
    ]) {
        assert_eq!(site.get(&site.ann, "geo", target).await.status, 200, "{target}");
        spent += price;
        assert_eq!(site.usage(by("user"), requests).await[0].micro_dollars, spent, "{target}");
    }

    let rows = [
        ("", 4, 40_000),
        ("/dear", 7, 7_000_000),
        ("/dear/sample", 1, 0),
        ("/dear/slow", 1, 1_000_000),
        ("/free", 1, 0),
    ];
    site.assert_usage("operation", &rows).await;
}

#[tokio::test]
async fn what_is_deprecated_says_so_and_usage_shows_who_calls_it() {
    let site = Site::start().await;
    let routes = "[{path: /v1, deprecation: {since: 2027-01-31, sunset: 2027-06-30, link: 'https://example.com/v2'}}, \
                  {path: /v1/maps, rateLimit: 100/day}]";
    let orders = service("orders", "config: {http: {openapi: {fromConfig: orders-openapi}}}");
    site.apply(&[service("geo", &format!("routes: {routes}")), ORDERS.to_owned(), orders]).await;

    let link = r#"<https://example.com/v2>; rel="deprecation""#;
    let of_route = [Some("@1801353600"), Some("Wed, 30 Jun 2027 00:00:00 GMT"), Some(link)];
    let of_operation = [Some("@1593475200"), Some("Tue, 30 Jun 2020 00:00:00 GMT"), None];
    for (token, host, target, expected) in [
        (&site.ann, "geo", "/v2", [None; 3]),
        (&site.ann, "orders", "/orders/a", [None; 3]),
        (&site.ann, "geo", "/v1/a", of_route),
        (&site.bob, "geo", "/v1/maps", of_route),
        (&site.bob, "orders", "/export", of_operation),
    ] {
        let answer = site.get(token, host, target).await;
        let headers = ["deprecation", "sunset", "link"].map(|name| answer.header(name));
        assert_eq!((answer.status, headers), (200, expected), "{target}");
    }

    site.assert_usage("user operation", &[("ann /v1", 1, 0), ("bob /v1/maps", 1, 0), ("bob export", 1, 0)]).await;
    let callers = site.usage(SummarizeUsageRequest { operation: "export".to_owned(), ..by("user") }, 1).await;
    assert_eq!(Vec::from_iter(callers.iter().map(|row| row.names.concat())), ["bob"]);
}

#[tokio::test]
async fn a_shadow_records_what_it_would_refuse() {
    let site = Site::start().await;
    site.apply(&[service("geo", ""), quota("trial", "perUser: 2, isShadow: true")]).await;

    for (status, would_refuse) in [(500, false), (200, false), (200, false), (200, true)] {
        let answer = site.get(&site.ann, "geo", &format!("/{status}")).await;
        assert_eq!((answer.status, answer.header("ratelimit")), (status, None));

        let id = answer.header("x-request-id").unwrap();
        let record = site.cluster.record(id, |record| record["requestId"] == id).await;
        let finding = &record["shadow"][0];
        let found = ["type", "name", "result"].map(|member| finding[member].as_str());
        assert_eq!(found, ["BUDGET", "trial", "DENIED"].map(|text| would_refuse.then_some(text)), "{finding}");
    }
    site.assert_usage("user", &[("ann", 3, 0)]).await;
}

#[tokio::test]
async fn invalid_settings_are_refused_where_they_are_written() {
    let site = Site::start().await;
    let second = |more: &str| format!("routes: [{{path: /a/b, price: '1'}}, {{path: /a, {more}}}]");
    let deprecated = |more: &str| second(&format!("deprecation: {{{more}}}"));
    for (more, path) in [
        ("price: '0.0000001'".to_owned(), "spec.price"),
        (second("price: '0.0000001'"), "spec.routes[1].price"),
        ("metering: {freeStatuses: [4xx, '600']}".to_owned(), "spec.metering.freeStatuses[1]"),
        ("metering: {freeStatuses: [40x]}".to_owned(), "spec.metering.freeStatuses[0]"),
        (deprecated("sunset: 2027-06-30"), "spec.routes[1].deprecation.since"),
        (deprecated("since: 2027-02-30"), "spec.routes[1].deprecation.since"),
        (deprecated("since: 2027-01-31, sunset: 2027-01-30"), "spec.routes[1].deprecation.sunset"),
        (deprecated("since: 2027-01-31, link: 'https://example.com/>a'"), "spec.routes[1].deprecation.link"),
        ("mode: LLM, price: '1'".to_owned(), "spec.price"),
        ("mode: LLM, metering: {}".to_owned(), "spec.metering"),
    ] {
        let text = site.text(&[service("geo", &more)]);
        // A client finds some of them before it sends anything.
        if let Err(errors) = manifest::read(&text) {
            assert!(errors.len() == 1 && errors[0].contains(path), "{more}: {errors:?}");
            continue;
        }

        let found = violations(&site.cluster.api.try_apply(&text).await.unwrap_err());
        assert!(found.len() == 1 && found[0].0.ends_with(path), "{more}: {found:?}");
    }
}
