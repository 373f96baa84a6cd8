//! Requirements, scopes, grants and editions beside the node and the `octeliumctl` of 0.5.0, which know none of them.

use std::{
    fs,
    path::{Path, PathBuf},
};

use octelium_api::{core::GetClusterConfigRequest, level::Level};
use serde_json::{Value, json};
use tonic::Code;

use super::{
    levels::{empty, start_old},
    upgrade::{api_at, client_of},
};
use crate::{
    RELEASE_0_5,
    fixtures::nodes::{Member, everywhere, nodes},
    support::{
        api::{Api, by_name},
        http::{Connection, get, post},
        llm::{ask::chat, model, with},
        manifest::{inline, resource, rule, service, text, workload},
        process::client_program,
        provider::{Provider, Vendor},
        soon, tool, until,
        upstream::Upstream,
    },
};

/// The flags of `create key`, and what that key reaches in editions 1 and 2. Ann herself may only `GET`.
const KEYS: [(&str, [&str; 2]); 4] = [
    ("--service ai --model fast", ["fast", "fast"]),
    ("--service orders", ["GET POST", "GET POST"]),
    ("--user ann --service orders", ["GET POST", "GET"]),
    ("--user ann", ["GET", "GET"]),
];

struct Site {
    /// The first is of this version. The second begins with 0.5.0.
    members: [Member; 2],
    old_client: PathBuf,
    new_client: PathBuf,
    root: String,
    api: Api,
    orders: Value,
    /// Each token, and what it reaches in both editions.
    keys: Vec<(String, [&'static str; 2])>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_keep_their_rights_and_no_program_of_0_5_drops_a_restriction() {
    let Some(release) = tool(RELEASE_0_5) else { return };
    let Some(new_client) = client_program("octeliumctl") else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let provider = Provider::start(Vendor::Own).await;
    let upstream = Upstream::ok().await;

    let mut site = Site::start(&release, new_client, &provider, &upstream).await;
    site.create_keys().await;
    site.assert_rights(1).await;
    site.new_fields_are_refused().await;

    site.members[1].process.take().unwrap().signal("TERM").await;
    site.members[1].restart(&[]).await;
    site.assert_rights(1).await;

    let documents = text(&site.new_fields().map(|(_, document)| document));
    until("the upgrade", async || site.api.try_apply(&documents).await.inspect_err(|it| println!("{it:?}")).ok()).await;
    site.assert_rights(2).await;
    site.the_old_client_drops_nothing().await;

    site.run(&site.new_client, 0, "set clusterconfig spec.edition=1").await.unwrap();
    site.assert_rights(1).await;
}

impl Site {
    async fn start(release: &Path, new_client: PathBuf, provider: &Provider, upstream: &Upstream) -> Self {
        let new = Member::start(&[]).await;
        let mut old = empty();
        start_old(release, &mut old, &["--join", &new.invitation("10m").await]).await.unwrap();
        let login = fs::read_to_string(new.data().join("root.token")).unwrap();
        let root = api_at(&new).try_log_in(&login, &[]).await.unwrap().access_token;
        let api = api_at(&new).with(&root);

        let models = ["fast", "smart"].map(|name| model(name, &["default/ok"]));
        let llm = json!({ "mode": "LLM", "authorization": null, "config": { "llm": { "models": models } } });
        let reading = rule("ALLOW", "ctx.user.metadata.name == 'ann' && ctx.request.http.method == 'GET'");
        let spec = json!({ "upstream": upstream.url(), "authorization": inline(&[reading]) });
        let orders = resource("Service", "orders", spec);
        everywhere(&api, &api.apply(&[workload("ann"), orders.clone(), service("ai", &provider.url(), llm)]).await)
            .await;

        let old_client = release.with_file_name("octeliumctl");
        Self { members: [new, old], old_client, new_client, root, api, orders, keys: Vec::new() }
    }

    /// The output of a command at this member, or its errors. The editor adds a description.
    async fn run(&self, client: &Path, member: usize, line: &str) -> Result<String, String> {
        let mut command = client_of(client, &self.members[member], &self.root);
        command.env("PATH", "/usr/bin:/bin").env("EDITOR", r"sed -i 's/^metadata:$/&\n  description: edited/'");
        let output = soon(line, Box::pin(command.args(line.split(' ')).output())).await.unwrap();

        let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        println!("{} {line}: {}\n{errors}", client.display(), output.status);
        if output.status.success() { Ok(out.trim().to_owned()) } else { Err(errors) }
    }

    async fn create_keys(&mut self) {
        for (client, member) in [(&self.old_client, 1), (&self.new_client, 1), (&self.new_client, 0)] {
            for (flags, rights) in KEYS {
                let line = format!("create key key-{} --expire-in 1d {flags}", self.keys.len());
                let token = self.run(client, member, &line).await.unwrap();
                self.keys.push((token, rights));
            }
        }
    }

    async fn assert_rights(&self, edition: usize) {
        // A member that has this change has all earlier ones.
        let marker = resource("Group", &format!("marker-{}", uuid::Uuid::new_v4().as_fields().0), json!({}));
        let applied = until("a leader", async || self.api.try_apply(&marker.to_string()).await.ok()).await;
        everywhere(&self.api, &applied).await;

        for (number, (token, rights)) in self.keys.iter().enumerate() {
            for member in &self.members {
                assert_eq!(reach(member, token).await, rights[edition - 1], "key-{number} in edition {edition}");
            }
        }
    }

    /// Each with a resource that has it.
    fn new_fields(&self) -> [(&'static str, Value); 6] {
        let require = json!([{ "readOnly": true }]);
        let like_orders =
            |name: &str, spec: Value| with(self.orders.clone(), json!({ "metadata": { "name": name }, "spec": spec }));
        let end = (chrono::Utc::now() + chrono::Days::new(1)).to_rfc3339();
        let key = |name: &str, user: &str, more: Value| {
            resource("Credential", name, with(json!({ "type": "API_KEY", "user": user, "expiresAt": end }), more))
        };
        let route = json!({ "path": "/a", "upstream": self.orders["spec"]["upstream"], "require": require });
        [
            ("spec.require", like_orders("archive", json!({ "require": require }))),
            ("spec.routes[0].require", like_orders("routed", json!({ "routes": [route] }))),
            ("spec.require", resource("Policy", "reading", json!({ "require": require }))),
            ("spec.scope", key("scoped", "ann", json!({ "scope": { "tools": ["read"] } }))),
            // This key has its own User, and had the same grant as a rule.
            ("spec.grants", key("key-5", "key-5", json!({ "grants": ["orders"] }))),
            ("spec.edition", resource("ClusterConfig", "default", json!({ "edition": 2 }))),
        ]
    }

    async fn new_fields_are_refused(&self) {
        // Not their versions: a key gets a new one some time after its use.
        let names = async || Vec::from_iter(self.api.versions().await.into_iter().map(|(kind, name, _)| (kind, name)));
        let before = names().await;
        let file = self.members[0].directory.path().join("manifest.yaml");
        for (field, document) in self.new_fields() {
            let refusal = self.api.try_apply(&document.to_string()).await.unwrap_err();
            let names_both = refusal.message().contains(field) && refusal.message().contains(&self.members[1].id());
            assert!(refusal.code() == Code::FailedPrecondition && names_both, "{field}: {refusal:?}");

            fs::write(&file, document.to_string()).unwrap();
            for (client, member) in [(&self.new_client, 1), (&self.old_client, 0)] {
                self.run(client, member, &format!("apply {}", file.display())).await.expect_err(field);
            }
        }
        for member in [0, 1] {
            for line in [
                "create key both --user ann --service ai --service orders --expire-in 1d",
                "set clusterconfig spec.edition=2",
            ] {
                let errors = self.run(&self.new_client, member, line).await.expect_err(line);
                assert!(errors.contains("upgrade") || errors.contains("does not know"), "{line}: {errors}");
            }
        }

        assert_eq!(names().await, before);
        assert!(Level(nodes(&self.api).await.level) <= Level::TASKS);
    }

    /// It reads a resource without the fields that it doesn't know, and writes that back.
    async fn the_old_client_drops_nothing(&self) {
        let mut lines = vec!["create key scoped --rotate --expire-in 2d".to_owned()];
        for target in ["service archive", "service routed", "policy reading", "credential scoped", "clusterconfig"] {
            lines.extend([format!("set {target} metadata.displayName=changed"), format!("edit {target}")]);
        }
        for line in lines {
            if let Err(errors) = self.run(&self.old_client, 0, &line).await {
                assert!(errors.contains("would be removed"), "{line}: {errors}");
            }
            assert_eq!(self.restrictions().await, [true; 5], "{line}");
        }

        // What drops nothing still works.
        self.run(&self.old_client, 0, "edit service orders").await.unwrap();
        let orders = self.api.core().get_service(by_name("orders")).await.unwrap().into_inner();
        assert_eq!(orders.metadata.unwrap().description, "edited");
        let token = self.run(&self.old_client, 0, "create key scoped --rotate").await.unwrap();
        assert_eq!(reach(&self.members[0], &token).await, "");
    }

    /// Whether each is still there.
    async fn restrictions(&self) -> [bool; 5] {
        let mut core = self.api.core();
        let archive = core.get_service(by_name("archive")).await.unwrap().into_inner();
        let routed = core.get_service(by_name("routed")).await.unwrap().into_inner();
        let reading = core.get_policy(by_name("reading")).await.unwrap().into_inner();
        let settings = core.get_cluster_config(GetClusterConfigRequest::default()).await.unwrap().into_inner();
        [
            !archive.spec.unwrap().require.is_empty(),
            !routed.spec.unwrap().routes[0].require.is_empty(),
            !reading.spec.unwrap().require.is_empty(),
            self.api.get_credential("scoped").await.spec.unwrap().scope.is_some(),
            settings.spec.unwrap().edition == 2,
        ]
    }
}

/// The models, and the methods at `orders`, that the token is served.
async fn reach(member: &Member, token: &str) -> String {
    let mut served = Vec::new();
    for (name, call) in [
        ("fast", chat("fast").anonymous()),
        ("smart", chat("smart").anonymous()),
        ("GET", get("orders", "/")),
        ("POST", post("orders", "/", "")),
    ] {
        let answer = Connection::plain(member.process().http).await.call(&call.token(token)).await;
        assert!([200, 403].contains(&answer.status), "{name}: {} {}", answer.status, answer.text());
        served.extend((answer.status == 200).then_some(name));
    }
    served.join(" ")
}
