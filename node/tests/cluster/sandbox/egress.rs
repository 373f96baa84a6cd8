//! Services with `egress`. The setting `resolve` leads all their hosts to one mock.

use octelium_api::{
    control::{
        CreateTaskRequest, ExplainDecisionRequest, ExplainRequestRequest, SampleCaller, SampleRequest,
        explanation::Verdict,
    },
    user::{
        DecideApprovalRequest, GetApprovalRequest, ListApprovalRequest, ListServiceOptions,
        decide_approval_request::Decision,
    },
};
use octelium_node::config::Settings;
use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    fixtures::teams::{Teams, invalid},
    http::{Answer, Call, get, post},
    llm::with,
    manifest::{inline, resource, rule, secret},
    until,
    upstream::{Authority, Reply, Seen, Upstream, answer},
};

const GIT: &str = "git.example.org";
const DOWNLOADS: &str = "downloads.example.org";
const NPM: &str = "npm.example.org";
const MIRROR: &str = "mirror.example.org";
const COOKIE: &str = "a=b; Domain=git.example.org; Path=/";

#[tokio::test]
async fn an_egress_service_keeps_its_hosts_apart() {
    let site = Site::start().await;
    each_host_gets_only_its_own_credential(&site).await;
    an_unlisted_host_is_refused(&site).await;
    paths_bodies_redirects_and_cookies_pass(&site).await;
    callers_and_tasks_are_told_the_hosts(&site).await;
    rules_records_and_explanations_see_the_host(&site).await;
    hosts_share_no_cache_or_approval(&site).await;
    removing_a_host_ends_its_requests(&site).await;
    a_team_reaches_only_what_it_is_permitted(&site).await;
}

struct Site {
    teams: Teams,
    upstream: Upstream,
    authority: Authority,
}

fn reply(seen: &Seen) -> Reply {
    match seen.header("x-redirect-to") {
        Some(url) => answer("302 Found", &[("Location", url), ("Set-Cookie", COOKIE)], ""),
        None if seen.target == "/hang" => Reply::Hang,
        None => answer("200 OK", &[("Cache-Control", "public, max-age=600")], seen.header("host").unwrap()),
    }
}

impl Site {
    /// It has the manual's Service `code`.
    async fn start() -> Self {
        let authority = Authority::new();
        let hosts = [GIT, DOWNLOADS, NPM, MIRROR];
        let upstream = Upstream::tls(&authority, &hosts, reply).await;
        let resolve = Some(hosts.map(|host| format!("{host}={}", upstream.address)).into());
        let teams = Teams::on(Cluster::with(Settings { resolve, ..Settings::default() }).await).await;

        let (_, section) = include_str!("../../../../docs/src/details/upstreams.md").split_once("## Egress").unwrap();
        let manifest = section.split("```").nth(1).unwrap().strip_prefix("yaml\n").unwrap();
        let config = json!({ "tls": { "trustedCAs": [authority.pem] } });
        teams.cluster.api.apply(&[secret("git-token", "of-git"), secret("mirror-token", "of-mirror")]).await;
        teams.cluster.api.apply_text(&format!("{manifest}  config: {config}\n")).await;
        Self { teams, upstream, authority }
    }

    /// Replaces `code` by a Service with two hosts. `more` is laid over its spec.
    async fn publish(&self, more: Value) {
        let config = json!({ "tls": { "trustedCAs": [self.authority.pem] } });
        let spec = json!({ "egress": [GIT, DOWNLOADS], "allow": { "loggedIn": true }, "config": config });
        self.teams.cluster.api.apply(&[resource("Service", "code", with(spec, more))]).await;
    }

    async fn call(&self, host: &str, call: Call) -> Answer {
        let call = call.header("X-Octelium-Egress", host).header("X-Octelium-Auth", &self.teams.tokens[0]);
        self.teams.cluster.call(&call).await
    }

    fn last(&self) -> Seen {
        self.upstream.seen().pop().unwrap()
    }
}

async fn each_host_gets_only_its_own_credential(site: &Site) {
    for (host, server, target, credential) in [
        (GIT, GIT, "/a", Some("Bearer of-git")),
        ("Downloads.Example.org", DOWNLOADS, "/a", None),
        (NPM, MIRROR, "/npm/a", Some("Bearer of-mirror")),
    ] {
        let call = get("code", "/a").header("Authorization", "token other").header("X-Forwarded-Host", "other.org");
        assert_eq!(site.call(host, call).await.text(), server);

        let seen = site.last();
        assert_eq!((seen.target.as_str(), seen.header("authorization")), (target, credential));
        let is_private = |name: &str| name.contains("forwarded") || name.contains("octelium");
        assert!(!seen.headers.iter().any(|(name, _)| is_private(&name.to_lowercase())), "{:?}", seen.headers);
    }
    assert_eq!(site.teams.cluster.call(&get("code", "/").token(&site.teams.tokens[0])).await.text(), GIT);
}

async fn an_unlisted_host_is_refused(site: &Site) {
    let cluster = &site.teams.cluster;
    let earlier = site.upstream.seen().len();
    for host in ["", MIRROR, "git.example.org:443", "git.example.org.", &site.upstream.address.to_string()] {
        assert_eq!(site.call(host, get("code", "/")).await.short(), (403, "EGRESS_HOST_UNLISTED"), "{host}");
        assert_eq!(cluster.call(&get("code", "/").header("X-Octelium-Egress", host)).await.status, 401);
    }

    let repeated = site.call(GIT, get("code", "/").header("X-Octelium-Egress", NPM)).await;
    assert_eq!(repeated.code(), "EGRESS_HOST_UNLISTED");
    let record = cluster.record_of(&repeated).await;
    assert!(record["egress"].is_null() && record["entry"]["common"]["userRef"]["name"] == "ann", "{record}");
    assert_eq!(site.upstream.seen().len(), earlier);
}

async fn paths_bodies_redirects_and_cookies_pass(site: &Site) {
    for path in ["/@scope%2fname", "/github.com/!azure/x/@v/v2.0.0+incompatible.zip", "/%21a/.b/c...d?e=%2F;f"] {
        for (host, base) in [(GIT, ""), (NPM, "/npm")] {
            assert_eq!(site.call(host, get("code", path)).await.status, 200, "{host}{path}");
            assert_eq!(site.last().target, format!("{base}{path}"));
        }
    }

    let redirect = |url: &str| get("code", "/").header("X-Redirect-To", url);
    for url in ["https://git.example.org/b", "https://downloads.example.org/b", "/b"] {
        let moved = site.call(GIT, redirect(url)).await;
        assert_eq!([moved.header("location"), moved.header("set-cookie")], [Some(url), Some(COOKIE)]);
    }
    let moved = site.call(NPM, redirect("https://mirror.example.org/npm/b")).await;
    assert_eq!(moved.header("location"), Some("https://npm.example.org/b"));

    let origin = "https://git.example.org";
    site.call(GIT, post("code", "/", vec![0; 3 << 20]).header("Cookie", "a=b").header("Origin", origin)).await;
    let seen = site.last();
    assert_eq!((seen.header("cookie"), seen.header("origin"), seen.body.len()), (Some("a=b"), Some(origin), 3 << 20));
}

async fn callers_and_tasks_are_told_the_hosts(Site { teams, .. }: &Site) {
    let mut listed = teams.ann.user().list_service(ListServiceOptions::default()).await.unwrap().into_inner();
    assert_eq!(listed.items.remove(0).status.unwrap().egress, [GIT, DOWNLOADS, NPM]);

    let closed = resource("Service", "closed", json!({ "egress": [MIRROR], "allow": {} }));
    teams.cluster.api.apply(&[closed, teams.orders(json!({}))]).await;
    for (lists_all_endpoints, expected) in [(false, vec![]), (true, vec![("code.default", 3), ("orders.payments", 0)])]
    {
        let request = CreateTaskRequest { lists_all_endpoints, ..Default::default() };
        let endpoints = teams.ann.control().create_task(request).await.unwrap().into_inner().endpoints;
        assert_eq!(Vec::from_iter(endpoints.iter().map(|it| (it.service.as_str(), it.egress.len()))), expected);
    }
}

async fn rules_records_and_explanations_see_the_host(site: &Site) {
    let cluster = &site.teams.cluster;
    let denial = rule("DENY", &format!("ctx.request.http.host == '{DOWNLOADS}'"));
    site.publish(json!({ "authorization": inline(&[denial]) })).await;
    let explain = async |host: &str| {
        let caller = Some(SampleCaller { user: "ann".to_owned(), ..Default::default() });
        let request = Some(SampleRequest { url: format!("https://{host}/a"), ..Default::default() });
        cluster.api.control().explain_request(ExplainRequestRequest { caller, request }).await
    };

    for (host, verdict) in [(GIT, Verdict::Allowed), (DOWNLOADS, Verdict::Denied)] {
        site.call(host, get("code", "/ruled")).await;
        let record = cluster.record(host, |it| it["egress"] == host && it.to_string().contains("/ruled")).await;
        let id = record["metadata"]["id"].as_str().unwrap().to_owned();
        let past = cluster.api.control().explain_decision(ExplainDecisionRequest { id }).await;
        for explanation in [past, explain(host).await].map(|it| it.unwrap().into_inner()) {
            assert_eq!((explanation.verdict(), explanation.host.as_str()), (verdict, host), "{explanation:?}");
        }
    }

    cluster.api.apply(&[resource("Service", "closed", json!({ "egress": [GIT], "allow": {} }))]).await;
    assert!(explain(GIT).await.unwrap_err().message().contains("several Services"));
}

async fn hosts_share_no_cache_or_approval(site: &Site) {
    let plugins = json!([{ "name": "cache", "cache": { "key": { "eval": "'one for all'" } } }]);
    let require = json!([{ "when": "ctx.request.http.method == 'POST'", "approval": { "group": "payments" } }]);
    site.publish(json!({ "config": { "http": { "plugins": plugins } }, "require": require })).await;

    let earlier = site.upstream.seen().len();
    for host in [GIT, DOWNLOADS, GIT, DOWNLOADS] {
        assert_eq!(site.call(host, get("code", "/a")).await.text(), host);
    }
    assert_eq!(site.upstream.seen().len(), earlier + 2);

    assert_eq!(site.call(GIT, post("code", "/a", "b")).await.code(), "APPROVAL_REQUIRED");
    let pending = site.teams.vic.user().list_approval(ListApprovalRequest::default()).await;
    let id = pending.unwrap().into_inner().items.remove(0).id;
    let shown = site.teams.vic.user().get_approval(GetApprovalRequest { id: id.clone() }).await.unwrap().into_inner();
    assert!(format!("{shown:?}").contains(GIT), "{shown:?}");

    let request = DecideApprovalRequest { id, decision: Decision::Approve.into(), ..Default::default() };
    site.teams.vic.user().decide_approval(request).await.unwrap();
    assert_eq!(site.call(DOWNLOADS, post("code", "/a", "b")).await.code(), "APPROVAL_REQUIRED");
    assert_eq!(site.call(GIT, post("code", "/a", "b")).await.text(), GIT);
}

async fn removing_a_host_ends_its_requests(site: &Site) {
    site.publish(json!({})).await;
    let remove = async {
        until("the request has arrived", async || (site.last().target == "/hang").then_some(())).await;
        site.publish(json!({ "egress": [GIT] })).await;
    };
    let (ended, ()) = tokio::join!(site.call(DOWNLOADS, get("code", "/hang")), remove);
    assert_eq!(ended.code(), "EGRESS_HOST_UNLISTED");
}

async fn a_team_reaches_only_what_it_is_permitted(site: &Site) {
    let Teams { ann, payments, search, .. } = &site.teams;
    let spec = json!({ "egress": [GIT, NPM], "allow": { "loggedIn": true }, "upstream": payments.url() });
    let service = |more| resource("Service", "code.payments", with(spec.clone(), more));
    let of_npm = |entry| json!({ "egressOverrides": [with(json!({ "host": NPM }), entry)] });
    let foreign_secret = json!({ "upstreamAuth": { "fromSecret": "git-token" } });
    for (more, field) in [
        (json!({ "upstream": null, "egress": [GIT] }), "spec.egress[0]"),
        (json!({ "upstream": search.url() }), "spec.upstream"),
        (of_npm(json!({ "upstream": search.url() })), "spec.egressOverrides[0].upstream"),
        (of_npm(foreign_secret.clone()), "spec.egressOverrides[0].upstreamAuth.fromSecret"),
    ] {
        invalid(ann, &service(more), field).await;
    }

    ann.apply(&[service(json!({ "config": { "http": { "header": { "host": { "preserve": true } } } } }))]).await;
    assert_eq!(site.call(NPM, get("code.payments", "/")).await.status, 200);
    assert_eq!(payments.only().header("host"), Some(NPM));

    let lent = json!([{ "name": "git-token", "origins": [format!("https://{GIT}")] }]);
    site.teams.permit(json!({ "upstreams": [format!("{GIT}:443"), format!("{NPM}:443")], "lentSecrets": lent })).await;
    assert_eq!(site.call(NPM, get("code.payments", "/")).await.code(), "SERVICE_INVALID");
    let direct = json!({ "upstream": null, "upstreamAuth": foreign_secret["upstreamAuth"] });
    invalid(ann, &service(direct.clone()), "spec.upstreamAuth.fromSecret").await;
    ann.apply(&[service(with(direct, of_npm(json!({ "withoutUpstreamAuth": true }))))]).await;
}
