//! What a team's resources can name and reach.

use octelium_control::containers::Workloads;
use serde_json::{Value, json};

use crate::{
    fixtures::teams::{Teams, invalid, open_service},
    support::{
        cluster::Cluster,
        http::get,
        llm::with,
        manifest::{resource, secret, service, workload},
        upstream::Upstream,
    },
};

fn http(block: Value) -> Value {
    json!({ "config": { "http": block } })
}

fn bearer(secret: &str) -> Value {
    json!({ "bearer": { "fromSecret": secret } })
}

fn plugin(more: Value) -> Value {
    http(json!({ "plugins": [with(json!({ "name": "step", "condition": { "matchAny": true } }), more)] }))
}

#[tokio::test]
async fn what_leads_outside_the_team_is_refused_by_its_field() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, bea, search, .. } = &teams;
    bea.apply(&[secret("key.search", "s"), workload("ci.search"), resource("Policy", "all.search", json!({}))]).await;
    ann.apply(&[secret("key.payments", "s"), workload("ci.payments")]).await;
    teams.permit(json!({ "upstreams": [teams.payments.address, "*.test"], "hostnames": ["*.pay.example"] })).await;
    let before = cluster.api.versions().await;
    let url = |url: String| json!({ "config": { "upstream": { "url": url } } });
    let oauth2 =
        json!({ "clientID": "id", "clientSecret": { "fromSecret": "key.payments" }, "tokenURL": search.url() });
    let script = "function onRequest(ctx) end";
    for (more, field) in [
        (url(search.url()), "config.upstream.url"),
        (url(format!("https://{}", cluster.https)), "config.upstream.url"),
        (url("https://octelium-api.octelium.test".into()), "config.upstream.url"),
        (
            json!({ "dynamicConfig": { "configs": [{ "name": "other", "upstream": { "url": search.url() } }] } }),
            "dynamicConfig.configs[0].upstream.url",
        ),
        (json!({ "config": { "upstream": { "user": "ci.search" } } }), "config.upstream.user"),
        (http(json!({ "auth": bearer("key.search") })), "config.http.auth.bearer.fromSecret"),
        (http(json!({ "auth": bearer("missing.search") })), "config.http.auth.bearer.fromSecret"),
        (
            http(json!({ "auth": { "oauth2ClientCredentials": oauth2 } })),
            "config.http.auth.oauth2ClientCredentials.tokenURL",
        ),
        (http(json!({ "auth": { "workloadIdentity": { "azure": {} } } })), "config.http.auth.workloadIdentity"),
        (plugin(json!({ "extProc": { "address": search.address } })), "config.http.plugins[0].extProc.address"),
        (
            plugin(json!({ "lua": { "inline": script, "allowedDestinations": ["10.0.0.0/8"] } })),
            "config.http.plugins[0].lua.allowedDestinations",
        ),
        (plugin(json!({ "phase": "PRE_AUTH", "lua": { "inline": script } })), "config.http.plugins[0].phase"),
        (json!({ "authorization": { "policies": ["all.search"] } }), "authorization.policies[0]"),
        (json!({ "hostnames": ["a.pay.example", "search.example"] }), "hostnames[1]"),
        (json!({ "authentication": { "alsoLogInTo": ["wiki"] } }), "authentication.alsoLogInTo[0]"),
        (json!({ "isAnonymous": true, "authorization": null }), "isAnonymous"),
    ] {
        invalid(ann, &teams.orders(more), &format!("spec.{field}")).await;
    }
    for (kind, spec, field) in [
        ("User", json!({ "type": "HUMAN" }), "spec.type"),
        ("User", json!({ "type": "WORKLOAD", "groups": ["search-leads"] }), "spec.groups"),
        ("User", json!({ "type": "WORKLOAD", "attrs": { "isAdmin": true } }), "spec.attrs"),
        ("Credential", json!({ "type": "AUTH_TOKEN", "user": "root" }), "spec.user"),
        (
            "Credential",
            json!({ "type": "AUTH_TOKEN", "user": "ci.payments", "authorization": { "policies": ["allow-all"] } }),
            "spec.authorization.policies[0]",
        ),
        ("Budget", json!({ "every": "DAY", "total": "1" }), "spec.for"),
        ("Budget", json!({ "every": "DAY", "total": "1", "for": { "team": "search" } }), "spec.for.team"),
        ("Budget", json!({ "every": "DAY", "total": "1", "for": { "group": "search-leads" } }), "spec.for.group"),
    ] {
        invalid(ann, &resource(kind, "thing.payments", spec), field).await;
    }
    let certificate = ann.try_apply(&secret("crt-ns-default.payments", "x").to_string()).await.unwrap_err();
    assert!(certificate.message().contains("metadata.name"), "{certificate:?}");
    assert_eq!(cluster.api.versions().await, before);
}

#[tokio::test]
async fn containers_need_a_permitted_image_and_fit_the_quota() {
    let hooks = octelium_node::config::Settings {
        container_socket: Some("/nonexistent/docker.sock".into()),
        ..Default::default()
    };
    let teams = Teams::on(Cluster::with(hooks).await).await;
    teams.cluster.api.apply(&[secret("vendor", "lent")]).await;
    let lent = json!([{ "name": "vendor", "origins": ["https://vendor.example"] }]);
    let permitted =
        json!({ "images": ["registry.example/payments/*"], "lentSecrets": lent, "quota": { "replicas": 4 } });
    teams.permit(permitted).await;
    let running = |more| {
        let container = with(json!({ "image": "registry.example/payments/orders", "port": 80 }), more);
        teams.orders(json!({ "config": { "upstream": { "url": null, "container": container } } }))
    };
    for (more, field) in [
        (json!({ "image": "registry.example/search/index" }), "image"),
        (json!({ "env": [{ "name": "KEY", "fromSecret": "vendor" }] }), "env[0].fromSecret"),
        (
            json!({ "securityContext": { "capabilities": { "add": ["NET_ADMIN"] } } }),
            "securityContext.capabilities.add",
        ),
    ] {
        invalid(&teams.ann, &running(more), &format!("spec.config.upstream.container.{field}")).await;
    }
    let large = running(json!({ "replicas": 2, "resourceLimit": { "memory": { "megabytes": 1_100 } } }));
    assert!(teams.ann.try_apply(&large.to_string()).await.unwrap_err().message().contains("spec.team.quota.replicas"));
    teams.ann.apply(&[running(json!({ "replicas": 4 }))]).await;
    let mut workloads = Workloads::new(&teams.cluster.node.control).await.unwrap();
    assert_eq!(workloads.iter().count(), 1);
    teams.permit(json!({})).await;
    workloads.confirm().await.unwrap();
    assert_eq!(workloads.iter().count(), 0, "nothing runs an image that was withdrawn");
}

#[tokio::test]
async fn expressions_and_scripts_reach_no_further() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, bea, payments, search, tokens: [token, ..], .. } = &teams;
    bea.apply(&[secret("key.search", "theirs")]).await;
    ann.apply(&[secret("key.payments", "ours")]).await;
    cluster.api.apply(&[secret("company", "theirs")]).await;
    let call = async |host, value: &str| cluster.call(&get(host, "/").token(token).header("x-wish", value)).await;
    let wish = "ctx.request.http.headers['x-wish']";

    let by_name = http(json!({ "auth": { "bearer": { "fromSecretEval": wish } } }));
    ann.apply(&[teams.orders(by_name.clone())]).await;
    cluster.api.apply(&[service("wiki", &payments.url(), by_name)]).await;
    for (host, name) in [("orders.payments", "key.search"), ("orders.payments", "company"), ("wiki", "key.payments")] {
        assert_eq!(call(host, name).await.code(), "SECRET_UNAVAILABLE", "{host} {name}");
    }
    assert_eq!(call("orders.payments", "key.payments").await.status, 200);

    let generated = |config: String| json!({ "dynamicConfig": { "rules": [{ "condition": { "matchAny": true }, "eval": config }] } });
    ann.apply(&[teams.orders(generated(format!("{{'upstream': {{'url': {wish}}}}}")))]).await;
    assert_eq!(call("orders.payments", &search.url()).await.code(), "CONFIG_INVALID");
    assert_eq!(call("orders.payments", &payments.url()).await.status, 200);
    ann.apply(&[teams.orders(generated(format!(
        "{{'parent': 'default', 'http': {{'auth': {{'bearer': {{'fromSecret': {wish}}}}}}}}}"
    )))])
    .await;
    assert_eq!(call("orders.payments", "key.search").await.code(), "CONFIG_INVALID");
    assert_eq!(call("orders.payments", "key.payments").await.status, 200);

    let script = "function onRequest(ctx)
        local response, failure = http.client():request():get(ctx.request.http.headers['x-wish'])
        octelium.req.setResponseBody(failure or 'fetched')
        octelium.req.exit(200)
    end";
    ann.apply(&[teams.orders(plugin(json!({ "lua": { "inline": script } })))]).await;
    assert!(call("orders.payments", &search.url()).await.text().contains("the team's `upstreams`"));
    assert_eq!(call("orders.payments", &payments.url()).await.text(), "fetched");
    assert!(
        search.seen().is_empty()
            && payments.seen().iter().all(|seen| seen.header("authorization") != Some("Bearer theirs"))
    );
}

#[tokio::test]
async fn a_team_cannot_collect_the_tokens_of_its_callers() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, payments, tokens: [_, _, token], .. } = &teams;
    teams.permit(json!({ "allowAnonymous": true })).await;
    let script =
        "function onRequest(ctx) octelium.req.setRequestHeader('x-script', json.encode(ctx.request.http.headers)) end";
    let copy = json!({ "key": "x-rule", "eval": "ctx.request.http.headers.map(name, ctx.request.http.headers[name]).join(' ')" });
    let header = json!({ "authorizationMode": "PASS", "addRequestHeaders": [copy] });
    for access in [json!({}), json!({ "isAnonymous": true, "authorization": null })] {
        let recorded = http(json!({ "header": header, "visibility": { "includeAllRequestHeaders": true } }));
        ann.apply(&[with(
            teams.orders(with(plugin(json!({ "lua": { "inline": script } })), recorded)),
            json!({ "spec": access }),
        )])
        .await;
        let places = [("Authorization", "Bearer "), ("X-Octelium-Auth", ""), ("Cookie", "octelium_auth=")];
        for (name, start) in places {
            let call = get("orders.payments", "/").header(name, &format!("{start}{token}")).header("x-plain", "shown");
            assert_eq!(cluster.call(&call).await.status, 200, "{name}");
            let seen = payments.seen().pop().unwrap();
            assert!(["x-script", "x-rule"].iter().all(|copy| seen.header(copy).unwrap().contains("shown")));
            assert!(!format!("{seen:?}").contains(token), "{name}: {seen:?}");
        }
    }
    cluster.call(&get("orders.payments", "/").header("x-plain", "the-last")).await;
    cluster.record("the last request", |record| record.to_string().contains("the-last")).await;
    assert!(!std::fs::read_to_string(cluster.log_path()).unwrap().contains(token));
}

#[tokio::test]
async fn a_permitted_name_cannot_lead_to_the_node() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, search, tokens: [token, ..], .. } = &teams;
    // With this scheme, an address in another spelling passes for a name until it is looked up.
    teams.permit(json!({ "upstreams": ["*"] })).await;
    ann.apply(&[open_service("orders.payments", &format!("h2c://127.1:{}", search.address.port()), json!({}))]).await;
    let answer = cluster.call(&get("orders.payments", "/").token(token)).await;
    assert!(cluster.record_of(&answer).await.to_string().contains("the team's `upstreams`"));
    assert_eq!(search.connections(), 0);
}

#[tokio::test]
async fn a_teams_pages_are_trusted_only_by_its_own_services() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, payments, .. } = &teams;
    let cors = http(json!({ "cors": { "allowClusterServices": true } }));
    cluster.api.apply(&[service("wiki", &payments.url(), cors.clone())]).await;
    ann.apply(&[teams.orders(cors)]).await;
    for (host, page, is_trusted) in [
        ("wiki", "blog", true),
        ("wiki", "gone.payments", false),
        ("wiki", "payments", false),
        ("orders.payments", "web.payments", true),
        ("orders.payments", "web.search", false),
    ] {
        let answer = cluster
            .call(&get(host, "/").token(&teams.tokens[0]).header("Origin", &format!("https://{page}.octelium.test")))
            .await;
        assert_eq!(answer.header("access-control-allow-credentials").is_some(), is_trusted, "{page} at {host}");
    }
}

#[tokio::test]
async fn a_lent_secret_goes_only_to_its_origin_and_until_it_is_withdrawn() {
    let (teams, vendor) = (Teams::start().await, Upstream::ok().await);
    let Teams { cluster, ann, tokens: [token, ..], .. } = &teams;
    cluster.api.apply(&[secret("vendor", "lent")]).await;
    let upstreams = json!([teams.payments.address, vendor.address]);
    let secure = format!("https://{}", vendor.address);
    let origins = [vendor.url(), secure.clone()];
    let lent = json!({ "upstreams": upstreams, "lentSecrets": [{ "name": "vendor", "origins": origins }] });
    teams.permit(lent.clone()).await;
    let orders = |more| {
        with(
            open_service("orders.payments", &vendor.url(), http(json!({ "auth": bearer("vendor") }))),
            json!({ "spec": more }),
        )
    };
    let field = "config.http.auth.bearer.fromSecret";
    let child = json!({ "name": "child", "parent": "default", "upstream": { "url": teams.payments.url() } });
    let custom =
        json!({ "bearer": null, "custom": { "header": "x-request-tag", "value": { "fromSecret": "vendor" } } });
    ann.apply(&[workload("agent.payments")]).await;
    for (more, field) in [
        (json!({ "config": { "upstream": { "url": teams.payments.url() } } }), field),
        (json!({ "config": { "upstream": { "user": "agent.payments" } } }), field),
        (http(json!({ "header": { "host": { "value": "other.example" } } })), field),
        (json!({ "config": { "upstream": { "url": secure }, "tls": { "serverName": "other.example" } } }), field),
        (
            json!({ "config": { "upstream": { "url": secure }, "tls": { "subjectAltNames": ["other.example"] } } }),
            field,
        ),
        (json!({ "dynamicConfig": { "configs": [child] } }), "dynamicConfig.configs[0].http.auth.bearer.fromSecret"),
        (http(json!({ "auth": custom })), "config.http.auth.custom.value.fromSecret"),
    ] {
        assert!(invalid(ann, &orders(more), &format!("spec.{field}")).await.contains("the lent Secret `vendor`"));
    }
    ann.apply(&[orders(json!({}))]).await;
    let call = async || cluster.call(&get("orders.payments", "/").token(token)).await;
    assert_eq!(call().await.status, 200);
    assert_eq!(vendor.only().header("authorization"), Some("Bearer lent"));
    for withdrawn in [json!({ "upstreams": upstreams }), with(lent.clone(), json!({ "upstreams": null }))] {
        assert!(teams.permit(withdrawn).await[0].contains("Service `orders.payments` refuses all requests now"));
        assert_eq!(call().await.code(), "SERVICE_INVALID");
    }
    teams.permit(lent).await;
    assert_eq!(call().await.status, 200);
}
