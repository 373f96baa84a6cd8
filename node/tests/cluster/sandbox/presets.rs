//! `create service --egress`, and the hosts in a task's report. A mock is the `upstream` of every Service that is called.

use serde_json::json;

use crate::{
    fixtures::console::support::{open, visit},
    support::{
        cluster::Cluster,
        http::Call,
        shell::{Run, Shell, shell},
        until,
        upstream::Upstream,
    },
};

/// `x-access-token:dummy`
const GITHUB: &str = "Basic eC1hY2Nlc3MtdG9rZW46ZHVtbXk=";
const NO_CREDENTIAL: &str = "none";
const DENIED: &str = "DENIED";

struct Fixture<'c> {
    cluster: &'c Cluster,
    shell: Shell<'c>,
    upstream: Upstream,
    token: String,
}

impl Fixture<'_> {
    async fn ctl(&self, words: &str) -> Run {
        self.shell.run_with(&Vec::from_iter(words.split(' ')), &[], "dummy").await
    }

    async fn create(&self, words: &str) -> Run {
        self.ctl(&format!("create service {words} --allow-everyone --upstream {}", self.upstream.url())).await
    }

    /// Each request is `METHOD HOST/PATH`, with the credential that the upstream gets, or else the gateway's error code.
    async fn expect(&self, service: &str, cases: &[(&str, &str)]) {
        for (request, expected) in cases {
            let (method, url) = request.split_once(' ').unwrap();
            let (host, path) = url.split_at(url.find('/').unwrap());
            let call = Call::new(method, service, path).header("x-octelium-egress", host).token(&self.token);
            let answer = self.cluster.call(&call).await;
            if answer.status != 200 {
                assert_eq!(answer.code(), *expected, "{request}");
                continue;
            }

            let seen = self.upstream.seen().pop().unwrap();
            assert_eq!(seen.header("authorization").unwrap_or(NO_CREDENTIAL), *expected, "{request}");
            assert_eq!(seen.target, path);
        }
    }
}

#[tokio::test]
async fn presets_allow_downloads_and_keep_credentials_at_their_hosts() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let task = cluster.api.task(&cluster.api.caller("ann").await, json!({})).await;
    let fixture = Fixture { cluster: &cluster, shell, upstream: Upstream::ok().await, token: task.token };

    Box::pin(only_github_gets_its_token(&fixture)).await;
    Box::pin(registries_are_read_only_unless_asked(&fixture)).await;
    Box::pin(reports_and_pages_show_hosts(&fixture, &task.id)).await;
    Box::pin(each_registry_gets_its_form_of_token(&fixture)).await;
    Box::pin(mistakes_change_nothing(&fixture)).await;
    Box::pin(read_only_lets_git_fetch(&fixture)).await;
}

async fn only_github_gets_its_token(fixture: &Fixture<'_>) {
    let created = fixture.create("github --egress github --secret-file -").await.ok();
    assert!(created.contains("Hosts: github.com, api.github.com"), "{created}");
    assert_eq!(fixture.upstream.connections(), 0);

    let added = fixture.ctl("set service github egress+=docs.example.org").await;
    assert!(added.errors.contains("`docs.example.org` doesn't get the Service's credential"), "{added:?}");
    let cases = [
        ("GET github.com/acme/app.git/info/refs", GITHUB),
        ("GET api.github.com/user", GITHUB),
        ("DELETE api.github.com/repos/acme/app", GITHUB),
        ("GET release-assets.githubusercontent.com/1", NO_CREDENTIAL),
        ("PUT release-assets.githubusercontent.com/1", DENIED),
        ("GET github-cloud.githubusercontent.com/alambic/media/1", NO_CREDENTIAL),
        ("GET results-receiver.actions.githubusercontent.com/rest/runs/1", NO_CREDENTIAL),
        ("GET productionresultssa19.blob.core.windows.net/actions-results/1", NO_CREDENTIAL),
        ("PUT productionresultssa19.blob.core.windows.net/actions-results/1", DENIED),
        ("GET docs.example.org/", NO_CREDENTIAL),
    ];
    fixture.expect("github", &cases).await;
}

async fn registries_are_read_only_unless_asked(fixture: &Fixture<'_>) {
    fixture.create("packages --egress npm,pip,cargo,go").await.ok();
    let always = [
        ("GET registry.npmjs.org/@acme%2fui", NO_CREDENTIAL),
        ("POST registry.npmjs.org/-/npm/v1/security/advisories/bulk", NO_CREDENTIAL),
        ("GET storage.googleapis.com/proxy-golang-org-prod/1-golang.org:x-v1.zip?Signature=a%2Fb", NO_CREDENTIAL),
        ("PUT storage.googleapis.com/proxy-golang-org-prod/1", DENIED),
        ("GET storage.googleapis.com/other/1", DENIED),
        ("GET storage.googleapis.com/proxy-golang-org-prod/../other/1", DENIED),
        ("GET storage.googleapis.com/proxy-golang-org-prod/%2e%2e/other/1", DENIED),
    ];
    let publishing = ["PUT registry.npmjs.org/ui", "POST upload.pypi.org/legacy/", "PUT crates.io/api/v1/crates/new"];
    fixture.expect("packages", &always).await;
    fixture.expect("packages", &publishing.map(|request| (request, DENIED))).await;

    fixture.ctl("set service packages --writable").await.ok();
    fixture.expect("packages", &always).await;
    fixture.expect("packages", &publishing.map(|request| (request, NO_CREDENTIAL))).await;

    fixture.ctl("set service packages --writable=false egress-=go").await.ok();
    fixture.expect("packages", &publishing.map(|request| (request, DENIED))).await;
    let described = fixture.ctl("describe service packages").await.ok();
    assert!(described.contains("registry.npmjs.org and 7 more") && !described.contains("google"), "{described}");
}

async fn read_only_lets_git_fetch(fixture: &Fixture<'_>) {
    fixture.create("archive --egress github").await.ok();
    fixture.ctl(r#"set service archive spec.require+={"readOnly":true}"#).await.ok();

    let fetch = "0014command=ls-refs\n0000";
    for (program, body, status) in [("upload", fetch, 200), ("upload", "{}", 400), ("receive", fetch, 403)] {
        let mut call = Call::new("POST", "archive", &format!("/app.git/git-{program}-pack"))
            .header("content-type", "application/x-git-upload-pack-request")
            .token(&fixture.token);
        call.body = body.into();
        assert_eq!(fixture.cluster.call(&call).await.status, status, "{program} {body}");
    }

    for (operation, status) in [("download", 200), ("upload", 403)] {
        let mut call = Call::new("POST", "archive", "/app.git/info/lfs/objects/batch")
            .header("content-type", "application/vnd.git-lfs+json")
            .token(&fixture.token);
        call.body = json!({ "operation": operation, "objects": [] }).to_string().into();
        assert_eq!(fixture.cluster.call(&call).await.status, status, "{operation}");
    }
}

async fn reports_and_pages_show_hosts(fixture: &Fixture<'_>, task: &str) {
    let described = until("the task's last request", async || {
        let text = fixture.ctl(&format!("describe task {task}")).await.ok();
        text.contains("api.github.com (2), crates.io (1, 2 refused), docs.example.org (1)").then_some(text)
    })
    .await;
    assert!(described.contains("GET api.github.com/user"), "{described}");

    let cluster = fixture.cluster;
    let admin = open(&cluster.api, &[cluster.https], &cluster.node.ca_file).await;
    let page = visit(&admin, &format!("/tasks?id={task}")).await;
    assert!(page.text().contains("crates.io</div><span class=\"badge bad\">2 refused"), "{page:?}");

    let form = visit(&admin, "/egress").await;
    let fields = [("name", "docs"), ("egress", "a.example.org, b.example.org"), ("secret-value", "dummy")];
    let done = admin.submit(&form, "/console/egress", &fields).await;
    assert!(done.text().contains("run --sandbox --service docs"), "{done:?}");
    let form = visit(&admin, "/services/edit?kind=Service&name=packages").await;
    assert!(form.text().contains("value=\"npm, pip, cargo\""), "{form:?}");
}

async fn each_registry_gets_its_form_of_token(fixture: &Fixture<'_>) {
    for (preset, request, credential) in [
        ("npm", "PUT registry.npmjs.org/ui", "Bearer dummy"),
        ("pip", "POST upload.pypi.org/legacy/", "Basic X190b2tlbl9fOmR1bW15"),
        ("cargo", "PUT crates.io/api/v1/crates/new", "dummy"),
    ] {
        fixture.create(&format!("{preset} --egress {preset} --writable --secret-file -")).await.ok();
        fixture.expect(preset, &[(request, credential)]).await;
    }
}

async fn mistakes_change_nothing(fixture: &Fixture<'_>) {
    let before = fixture.ctl("get services -o yaml").await.ok();
    for (words, message) in [
        ("create service bad --egress gihub", "did you mean `github`"),
        ("create service bad --egress github,npm --secret-file -", "its own Service"),
        ("create service bad --egress go --secret-file -", "none of these hosts"),
        ("set service packages --secret github-token", "its own Service"),
        ("set service github --writable=false", "npm, pip or cargo"),
        ("set service npm egress-=npm", "no host left"),
    ] {
        let run = fixture.ctl(words).await;
        assert!(run.code != 0 && run.errors.contains(message), "{words}: {run:?}");
    }
    assert_eq!(fixture.ctl("get services -o yaml").await.ok(), before);
}
