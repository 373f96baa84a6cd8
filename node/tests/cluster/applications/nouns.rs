//! A guided form and the command for the same thing store the same, and each can change what the other has made.

use octelium_api::{Object, manifest};
use serde_json::{Value, json};

use super::forms::send;
use crate::{
    fixtures::{
        console::support::{open, visit},
        people::support::{
            browser::Browser,
            provider::{AUTHORITY, Provider},
        },
        teams::Teams,
    },
    support::{
        api::{by_name, soon_over},
        http::{get, post},
        manifest::resource,
        mcp::{Client, MODERN, server::Server},
        provider::{self, Vendor},
        shell::{Run, Shell, shell},
    },
};

/// One thing, made and changed in both ways. A form is a path and its fields, and `;` separates commands.
struct Case {
    /// What both ways need first.
    before: &'static str,
    form: &'static str,
    command: &'static str,
    edit: &'static str,
    set: &'static str,
}

const CASES: [Case; 14] = [
    Case {
        before: "",
        form: "/publish name=NAME url=URL mode=WEB access=everyone key=dummy header=X-Key description=Shop rate-limit=5/second",
        command: "create service NAME --upstream URL --web --allow-everyone --secret-file - --secret-header X-Key \
                  --description Shop --rate-limit 5/second",
        edit: "/services/edit?kind=Service&name=NAME allow-everyone= allow-group=payments secret-header=",
        set: "unset service NAME allow-everyone secret-header; set service NAME --allow-group payments",
    },
    Case {
        before: "",
        form: "/publish name=NAME url=URL access=group/payments allow-user=bea",
        command: "create service NAME --upstream URL --allow-group payments --allow-user root,bea",
        edit: "/allow?name=NAME groups= users= everyone=yes",
        set: "unset service NAME allow-group allow-user; set service NAME --allow-everyone",
    },
    Case {
        before: "",
        form: "/provider type=openai key=dummy url=URL service= name=NAME access=everyone record=yes",
        command: "create provider openai --service NAME --url URL --secret-file - --record-content; \
                  set service NAME --allow-everyone",
        edit: "/provider/edit?service=NAME&name=openai record-content= price=1/2",
        set: "set provider openai --service NAME --record-content=false --price 1/2",
    },
    Case {
        before: "create provider vllm --service NAME --url URL",
        form: "/provider?service=NAME type=openai-compatible url=URL access=everyone names=llama-* input=1 output=2",
        command: "create provider custom --service NAME --url URL --allow-everyone --model llama-* --price 1/2",
        edit: "/provider/edit?service=NAME&name=custom allow-everyone= allow-user=ann",
        set: "set provider custom --service NAME --allow-everyone=false --allow-user ann",
    },
    Case {
        before: "",
        form: "/mcp server=files url=URL key=dummy service= name=NAME access=me tools=read_* headers=x-trace",
        command: "create server files --service NAME --url URL --secret-file - --tool read_* --forward-header x-trace; \
                  set service NAME --allow-user root",
        edit: "/mcp/edit?service=NAME&name=files secret-header=X-Key forward-header=",
        set: "set server files --service NAME --secret-header X-Key; unset server files --service NAME forward-header",
    },
    Case {
        before: "create server files --service NAME --url URL",
        form: "/mcp?service=NAME server=notes url=URL access=team/search",
        command: "create server notes --service NAME --url URL --allow-team search --allow-user root",
        edit: "/allow?name=NAME&part=Server+notes teams= users= logged-in=yes",
        set: "set server notes --service NAME --allow-everyone; unset server notes --service NAME allow-team allow-user",
    },
    Case {
        before: "create provider vllm --service models --url URL --model fast; create provider vllm --service more --url URL --model smart",
        form: "/new-key name=NAME models=fast,smart groups=payments total=20 every=DAY expire-at=END description=Builds",
        command: "create key NAME --model fast,smart --group payments --budget 20/day --expire-at END --description Builds",
        edit: "/key-scope?name=NAME models=fast services=models",
        set: "set key NAME models=fast services=models",
    },
    Case {
        before: "create key NAME --user ann --expire-at END",
        form: "/budget for=key subject=NAME total=20 every=WEEK per-end-user=1 models=fast zone=Europe/Berlin",
        command: "create budget NAME --key NAME --total 20/week --per-end-user 1/week --model fast --zone Europe/Berlin",
        edit: "/budget?name=NAME total=5 every=DAY per-end-user= warn-at=",
        set: "unset budget NAME per-end-user warn-at; set budget NAME --total 5/day",
    },
    Case {
        before: "",
        form: "/invite name=NAME email=NAME@Example.com groups=payments description=New",
        command: "create user NAME --email NAME@Example.com --group payments --description New",
        edit: "/person-groups?name=NAME groups=search-leads",
        set: "set user NAME --group search-leads",
    },
    Case {
        before: "",
        form: "/new-group name=NAME description=Readers rights=octelium-api-read-only",
        command: "create group NAME --description Readers --policy octelium-api-read-only",
        edit: "/people/edit?kind=Group&name=NAME policy=",
        set: "unset group NAME policy",
    },
    Case {
        before: "",
        form: "/new-team name=NAME owners=ann members=bea groups=payments services=models models=fast upstreams=api.test people=yes total=50 viewer=vic",
        command: "create team NAME --owner ann --member bea --member-group payments --share models --model fast --upstream api.test \
                  --allow-people --budget 50/month --viewer vic",
        edit: "/team-settings?name=NAME services=more models=smart people=",
        set: "set team NAME --share more --model smart --allow-people=false",
    },
    Case {
        before: "",
        form: "/sign-on?type=oidc name=NAME issuer=ISSUER/NAME client=gateway secret=dummy admit=all newcomers=refuse label=Acme \
               scopes=groups ca=PEM group=payments from=/staff",
        command: "create identityprovider NAME --issuer ISSUER/NAME --client-id gateway --secret-file - --admit all --known-users \
                  --display-name Acme --scope groups --trusted-ca PEM --group payments=/staff",
        edit: "/sign-on?name=NAME newcomers=create label= group=search-leads",
        set: "unset identityprovider NAME known-users display-name; set identityprovider NAME group+=search-leads",
    },
    Case {
        before: "",
        form: "/sign-on?type=github name=NAME issuer=ISSUER/NAME client=gateway secret=dummy admitted=Acme ca=PEM",
        command: "create identityprovider NAME --github Acme --github-url ISSUER/NAME --client-id gateway --secret-file - \
                  --trusted-ca PEM",
        edit: "/sign-on?name=NAME admit=group admitted=other",
        set: "set identityprovider NAME --github other",
    },
    Case {
        before: "",
        form: "/notifier name=NAME url=URL format=SLACK event=budget-spent",
        command: "create notifier NAME --secret-file - --format slack --event budget-spent",
        edit: "/notifications/edit?kind=Notifier&name=NAME format=standard",
        set: "set notifier NAME --format standard",
    },
];

struct Site<'a> {
    teams: &'a Teams,
    shell: Shell<'a>,
    browser: Browser,
    /// The words in capitals, and what they stand for.
    variables: Vec<(&'static str, String)>,
}

impl Site<'_> {
    fn words(&self, text: &str, name: &str) -> Vec<String> {
        let fill = |word: &str| {
            let word = word.replace("NAME", name);
            match self.variables.iter().find(|(variable, _)| word.contains(variable)) {
                Some((variable, value)) => word.replace(variable, value),
                None => word,
            }
        };
        text.split_whitespace().map(fill).collect()
    }

    /// A secret value is the URL of the upstream, which suits a Notifier too.
    async fn try_run(&self, command: &str, name: &str) -> Run {
        let words = self.words(command, name);
        let arguments = Vec::from_iter(words.iter().map(String::as_str));
        Box::pin(self.shell.run_with(&arguments, &[], &self.teams.payments.url())).await
    }

    async fn run(&self, commands: &str, name: &str) {
        for command in commands.split_terminator(';') {
            let run = self.try_run(command, name).await;
            assert_eq!(run.code, 0, "{command}: {run:?}");
        }
    }

    async fn send(&self, form: &str, name: &str) {
        let words = self.words(form, name);
        let fields = Vec::from_iter(words[1..].iter().map(|word| word.split_once('=').unwrap()));
        let page = Box::pin(send(&self.browser, &words[0], &fields)).await;
        assert!(page.status == 200 && page.text().contains("What was applied"), "{form}: {page:?}");
    }

    /// For each name, the manifests that have it, with `NAME` in its place. Only the form invites the person that it creates.
    async fn stored(&self, names: &[String; 2]) -> [String; 2] {
        let all = self.try_run("export", "").await.ok();
        names.each_ref().map(|name| {
            let own = all.split("---\n").filter(|text| text.contains(name) && !text.contains("INVITATION"));
            Vec::from_iter(own.map(|text| text.replace(name, "NAME"))).concat()
        })
    }

    async fn budget(&self, name: &str) -> Value {
        let stored = self.teams.cluster.api.core().get_budget(by_name(name)).await.unwrap().into_inner();
        manifest::to_json(&Object::from(stored))["spec"].take()
    }
}

/// They share a node.
#[tokio::test]
async fn forms_and_commands_agree() {
    let teams = &Teams::start().await;
    let cluster = &teams.cluster;
    let Some(shell) = shell(cluster).await else { return };
    let passkeys = json!({ "authenticator": { "enablePasskeyLogin": true } });
    cluster.api.apply(&[json!({ "kind": "ClusterConfig", "spec": passkeys })]).await;

    let issuer = Provider::start().await;
    let end = prost_types::Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
    let variables = vec![
        ("URL", teams.payments.url()),
        ("ISSUER", issuer.url.clone()),
        ("PEM", AUTHORITY.pem.clone()),
        ("END", end.to_string()),
    ];
    let browser = open(&cluster.api, &[cluster.https], &cluster.node.ca_file).await;
    let site = &Site { teams, shell, browser, variables };

    Box::pin(both_store_the_same_and_change_each_others(site)).await;
    Box::pin(only_a_new_budget_gets_a_warning(site)).await;
    Box::pin(a_stored_rule_for_everyone_is_seen_and_removed(site)).await;
}

async fn both_store_the_same_and_change_each_others(site: &Site<'_>) {
    for (number, case) in CASES.iter().enumerate() {
        let names = ["form", "line"].map(|way| format!("by-{way}-{number:02}"));
        let [by_form, by_command] = &names;
        site.run(case.before, by_form).await;
        if case.before.contains("NAME") {
            site.run(case.before, by_command).await;
        }

        site.send(case.form, by_form).await;
        site.run(case.command, by_command).await;
        let created = site.stored(&names).await;
        assert!(created[0] == created[1], "{}\n{}\n{}", case.form, created[0], created[1]);

        site.run(case.set, by_form).await;
        site.send(case.edit, by_command).await;
        let changed = site.stored(&names).await;
        assert!(changed[0] == changed[1] && changed != created, "{}\n{}\n{}", case.edit, changed[0], changed[1]);
    }
}

async fn only_a_new_budget_gets_a_warning(site: &Site<'_>) {
    site.run("create team NAME --budget 5/month", "new").await;
    assert_eq!(site.budget("new").await["warnAt"], json!([80]));

    let mut spec = json!({ "for": { "team": "search" }, "every": "MONTH", "total": "5" });
    site.teams.cluster.api.apply(&[resource("Budget", "search", spec.clone())]).await;
    let again = site.try_run("create budget NAME --team NAME --total 5/month", "search").await;
    assert!(again.code == 6 && again.errors.contains("exists already"), "{again:?}");

    site.run("set team NAME --budget 6/month; set budget NAME --total 7/month", "search").await;
    site.send("/budget?name=NAME total=8", "search").await;
    spec["total"] = json!("8");
    assert_eq!(site.budget("search").await, spec);

    site.send("/budget name=NAME total=5 warn-at=", "quiet").await;
    assert_eq!(site.budget("quiet").await, json!({ "every": "MONTH", "total": "5" }));
}

/// As the console of 0.6.0 stored it.
fn everyone(condition: Value) -> Value {
    json!({ "spec": { "rules": [{ "name": "everyone", "effect": "ALLOW", "condition": condition }] } })
}

async fn a_stored_rule_for_everyone_is_seen_and_removed(site: &Site<'_>) {
    let Teams { cluster, tokens: [.., bea], .. } = site.teams;
    let deny = json!({ "effect": "DENY", "condition": { "match": "ctx.request.http.path == '/closed'" } });
    let mut policy = everyone(json!({ "matchAny": true }));
    let published = |policy: &Value| {
        let spec = json!({ "upstream": site.teams.payments.url(), "authorization": { "inlinePolicies": [policy] } });
        [resource("Service", "old", spec)]
    };
    let status = async || cluster.call(&get("old", "/").token(bea)).await.status;

    for form in ["/allow?name=old everyone=", "/services/edit?kind=Service&name=old allow-everyone="] {
        cluster.api.apply(&published(&policy)).await;
        site.send(form.split(' ').next().unwrap(), "").await;
        assert_eq!(status().await, 200);
        site.send(form, "").await;
        assert_eq!(status().await, 403, "{form}");
    }
    policy["spec"]["rules"].as_array_mut().unwrap().push(deny);
    cluster.api.apply(&published(&policy)).await;
    site.run("unset service old allow-everyone", "").await;
    assert_eq!(status().await, 403);
    assert!(site.try_run("get service old -o yaml", "").await.ok().contains("/closed"));

    Box::pin(so_is_that_of_a_provider(site)).await;
    Box::pin(so_is_that_of_a_server(site)).await;
}

async fn so_is_that_of_a_provider(site: &Site<'_>) {
    let Teams { cluster, tokens: [.., bea], .. } = site.teams;
    let upstream = provider::Provider::start(Vendor::OpenAi).await;
    let has_prefix = |name: &str| json!({ "any": { "of": [{ "match": format!("ctx.request.llm.model.startsWith(\"{name}/\")") }] } });
    let but_not = json!({ "all": { "of": [{ "match": "!(ctx.request.llm.model == \"two/x\")" }] } });
    let policies = [everyone(has_prefix("one")), everyone(json!({ "all": { "of": [has_prefix("two"), but_not] } }))];
    let providers = ["one", "two"].map(|name| json!({ "name": name, "type": "VLLM", "url": upstream.url() }));
    let spec = json!({
        "allow": {}, "authorization": { "inlinePolicies": policies }, "config": { "llm": { "providers": providers } },
    });
    cluster.api.apply(&[resource("Service", "ai", spec)]).await;
    let is_denied = async |model: &str| {
        let chat = json!({ "model": model, "messages": [{ "role": "user", "content": "Hi" }] }).to_string();
        let call = post("ai", "/v1/chat/completions", chat).header("Content-Type", "application/json");
        cluster.call(&call.token(bea)).await.status == 403
    };

    let form = visit(&site.browser, "/provider/edit?service=ai&name=two").await;
    assert!(form.filled_in().iter().any(|(name, _)| name == "allow-everyone"), "{form:?}");
    site.run("unset provider one --service ai allow-everyone", "").await;
    assert_eq!([is_denied("one/ok").await, is_denied("two/ok").await], [true, false]);
    let run = site.try_run("unset service ai allow-everyone", "").await;
    assert!(run.errors.contains("provider `two` stays open") && !run.errors.contains("`one`"), "{run:?}");
    site.run("unset provider two --service ai allow-everyone", "").await;
    assert!(is_denied("two/ok").await);

    site.run("set service ai --allow-everyone", "").await;
    let run = site.try_run("unset provider two --service ai allow-everyone", "").await;
    assert!(run.errors.contains("`two` stays open to everyone"), "{run:?}");
}

async fn so_is_that_of_a_server(site: &Site<'_>) {
    let Teams { cluster, tokens: [.., bea], .. } = site.teams;
    let server = Server::start("files", MODERN).await;
    let names = ["one", "two", "three"];
    let policies = names.map(|name| everyone(json!({ "match": format!("ctx.request.mcp.server == \"{name}\"") })));
    let spec = json!({
        "allow": {}, "authorization": { "inlinePolicies": policies },
        "config": { "mcp": { "servers": names.map(|name| json!({ "config": name, "tools": ["echo"] })) } },
        "dynamicConfig": { "configs": names.map(|name| json!({ "name": name, "upstream": { "url": server.url() } })) },
    });
    cluster.api.apply(&[resource("Service", "tools", spec)]).await;

    site.run("unset server one --service tools allow-everyone; delete server two --service tools", "").await;
    site.run("create server two --service tools --tool echo --url NAME", &server.url()).await;
    let client = Client::connect(cluster.http, MODERN, Some(bea)).await;
    assert_eq!(client.names("tools").await, ["three_echo"]);
}
