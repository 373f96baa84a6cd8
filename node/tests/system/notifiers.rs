//! Notifiers: what their receivers get. A call of `gpt-ok` costs $0.0006.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use octelium_api::{
    control::{CheckNotifierRequest, CheckNotifierResponse},
    core::{ListNotifierOptions, notifier},
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::{
    fixtures::teams::{denied, invalid, key, team},
    support::{
        api::{Api, by_name, deletion},
        http::{Connection, get},
        llm::{Gateway, ask::chat, person, with},
        manifest::{resource, secret},
        tool, until,
        upstream::{Reply, Seen, Upstream, answer},
    },
};

const SIGNING_SECRET: &str = "whsec_bm90IGEgcmVhbCBrZXksIG9ubHkgZm9yIHRlc3RzISE=";

/// Answers 503 with the request's path while it is down.
struct Receiver {
    upstream: Upstream,
    is_up: Arc<AtomicBool>,
    accepted: Arc<Mutex<Vec<Seen>>>,
}

impl Receiver {
    async fn start(is_up: bool) -> Self {
        let (is_up, accepted) = (Arc::new(AtomicBool::new(is_up)), Arc::<Mutex<Vec<Seen>>>::default());
        let (flag, list) = (is_up.clone(), accepted.clone());
        let upstream = Upstream::start(move |seen| {
            if !flag.load(Ordering::SeqCst) {
                return answer("503 Service Unavailable", &[], &seen.target);
            }
            list.lock().push(seen.clone());
            answer("200 OK", &[], "ok")
        });
        Self { upstream: upstream.await, is_up, accepted }
    }

    fn url(&self, path: &str) -> String {
        self.upstream.url() + path
    }

    /// Waits until it has accepted so many messages at this path, and returns the bodies of all.
    async fn bodies(&self, path: &str, count: usize) -> Vec<Value> {
        until(&format!("{count} messages at {path}"), async || {
            let accepted = self.accepted.lock();
            let own = accepted.iter().filter(|seen| seen.target == path);
            let bodies: Vec<Value> = own.map(|seen| serde_json::from_slice(&seen.body).unwrap()).collect();
            (bodies.len() >= count).then_some(bodies)
        })
        .await
    }

    /// The same as the type and subject of each.
    async fn topics(&self, path: &str, count: usize) -> Vec<String> {
        let topic =
            |body: &Value| format!("{} {}", body["type"].as_str().unwrap(), body["data"]["subject"].as_str().unwrap());
        self.bodies(path, count).await.iter().map(topic).collect()
    }
}

fn hook(name: &str, webhook: Value) -> Value {
    resource("Notifier", name, json!({ "webhook": webhook, "events": ["BUDGET_WARNING", "BUDGET_SPENT"] }))
}

fn budget(name: &str, spec: Value) -> Value {
    resource("Budget", name, with(json!({ "every": "MONTH", "warnAt": [5] }), spec))
}

async fn status(api: &Api, name: &str, is_wanted: impl Fn(&notifier::Status) -> bool) -> notifier::Status {
    let read = async || api.core().get_notifier(by_name(name)).await.ok()?.into_inner().status.filter(&is_wanted);
    until("the Notifier's status", read).await
}

async fn check(api: &Api, name: &str) -> Result<CheckNotifierResponse, Status> {
    Ok(api.control().check_notifier(CheckNotifierRequest { name: name.to_owned() }).await?.into_inner())
}

/// Has `standardwebhooks` verify the request, and refuse it with another body.
async fn verify(seen: &Seen) {
    const SCRIPT: &str = "
import json, sys
from standardwebhooks import Webhook, WebhookVerificationError
secret, body, headers = sys.argv[1], sys.argv[2], dict(json.loads(sys.argv[3]))
print(Webhook(secret).verify(body, headers)['type'])
try:
    Webhook(secret).verify(body + ' ', headers)
except WebhookVerificationError:
    print('refused')
";
    let Some(python) = tool("sdk/bin/python") else { return };
    let (body, headers) = (str::from_utf8(&seen.body).unwrap(), json!(seen.headers).to_string());
    let output =
        tokio::process::Command::new(python).args(["-c", SCRIPT, SIGNING_SECRET, body, &headers]).output().await;
    let output = output.unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "budget.warning\nrefused\n", "{output:?}");
}

#[tokio::test]
async fn messages_wait_for_their_receiver_and_arrive_signed_and_in_order() {
    let (gateway, receiver) = (Gateway::serving(json!({})).await, Receiver::start(false).await);
    let (api, path) = (&gateway.api, "/hooks/credential");
    let limit = async |total: &str| gateway.apply(&[budget("company", json!({ "total": total }))]).await;
    let signed = hook("ops", json!({ "fromSecret": "url", "signingSecret": { "fromSecret": "signing" } }));
    gateway.apply(&[secret("url", &(receiver.url(path) + "\n")), secret("signing", SIGNING_SECRET), signed]).await;
    assert!(api.core().delete_secret(deletion("url")).await.unwrap_err().message().contains("Notifier"));
    limit("0.01").await;
    assert_eq!(gateway.ask(&chat("gpt-ok").max(50)).await.status, 200);
    let failing = status(api, "ops", |status| !status.last_error.is_empty()).await;
    assert_eq!((&*failing.last_error, &*failing.host), ("the receiver answered 503", ""));
    limit("0.0006").await;
    status(api, "ops", |status| status.waiting == 2).await;
    let checked = check(api, "ops").await.unwrap();
    assert_eq!((checked.status_code, checked.problem), (503, failing.last_error));

    // A change of the Notifier ends the pause between attempts, however long that has become.
    receiver.is_up.store(true, Ordering::SeqCst);
    gateway.apply(&[secret("url", &receiver.url(path)), hook("late", json!({ "url": receiver.url("/late") }))]).await;
    assert_eq!(receiver.topics(path, 2).await, ["budget.warning company", "budget.spent company"]);
    assert_eq!(receiver.topics("/late", 1).await, ["budget.spent company"]);
    let first = receiver.upstream.seen().remove(0);
    let accepted = receiver.accepted.lock().iter().find(|seen| seen.target == path).cloned().unwrap();
    assert_eq!((first.header("webhook-id"), &first.body), (accepted.header("webhook-id"), &accepted.body));
    verify(&accepted).await;

    limit("100").await;
    assert_eq!(receiver.topics("/late", 2).await[1..], ["budget.spent.resolved company"]);
    let text = receiver.bodies(path, 3).await[2]["text"].as_str().unwrap().to_owned();
    assert!(text.starts_with("Resolved: Budget company is spent\nhttps://"), "{text}");
    let done = status(api, "ops", |status| status.waiting == 0).await;
    assert!(done.last_error.is_empty() && done.failing_since.is_none() && done.last_delivery_at.is_some());
    status(api, "late", |status| status.waiting == 0).await;
    let mut metrics = Connection::plain(gateway.nodes[0].process().metrics.unwrap()).await;
    let metrics = String::from_utf8(metrics.call(&get("node", "/metrics")).await.body).unwrap();
    assert!(metrics.contains("octelium_notifications_sent_total 5\n"), "{metrics}");
    assert!(metrics.contains("octelium_notifications_waiting 0.0\n"), "{metrics}");
}

#[tokio::test]
async fn many_events_become_a_summary_and_markup_stays_text() {
    let (gateway, receiver) = (Gateway::serving(json!({})).await, Receiver::start(true).await);
    let mut documents: Vec<_> = (0..30).map(|n| budget(&format!("b{n}"), json!({ "total": "0.01" }))).collect();
    documents.push(budget("each", json!({ "perEndUser": "1" })));
    gateway.apply(&documents).await;
    let ask = chat("gpt-ok").max(50).with(json!({ "user": "<!channel>&<https://x.test|*y*>" }));
    assert_eq!(gateway.ask(&ask).await.status, 200);
    let slack = hook("slack", json!({ "url": receiver.url("/slack"), "format": "SLACK" }));
    let slack = with(slack, json!({ "spec": { "events": ["BUDGET_SPENT"] } }));
    let lowered = budget("each", json!({ "perEndUser": "0.0006" }));
    gateway.apply(&[lowered, slack, hook("all", json!({ "url": receiver.url("/all") }))]).await;

    let message = receiver.bodies("/slack", 1).await.remove(0);
    let text = message["text"].as_str().unwrap();
    assert!(text.starts_with("Critical: Budget each") && text.contains("&lt;!channel&gt;&amp;&lt;https"), "{text}");
    assert_eq!(message["blocks"][0]["text"], json!({ "type": "plain_text", "text": text, "emoji": false }));
    assert!(!message.to_string().contains("<!channel>") && message["unfurl_links"] == false, "{message}");

    let bodies = receiver.bodies("/all", 2).await;
    let summary = &bodies.iter().find(|body| body["type"] == "budget.warning").unwrap()["data"];
    assert_eq!((&summary["count"], &summary["title"]), (&json!(30), &json!("30 budgets near their limit")));
    assert!(summary["detail"].as_str().unwrap().ends_with("has reached 5 %\nand 25 more"), "{summary}");
    assert!(summary["url"].as_str().unwrap().ends_with("/console/notifications"), "{summary}");
}

#[tokio::test]
async fn a_team_hears_only_of_its_own_and_reaches_only_what_it_may() {
    let gateway = Gateway::serving(json!({})).await;
    let (own, other, silent) =
        (Receiver::start(true).await, Receiver::start(true).await, Upstream::start(|_| Reply::Hang).await);
    let lead = gateway.api.with(&person(&gateway.api, "lead", &["shop-leads"]).await);
    let viewer = gateway.api.with(&gateway.bob);
    let permit = |upstreams: Value| {
        let lent = json!([{ "name": "openai-key", "origins": ["https://api.example.com"] }]);
        let settings = json!({ "viewers": { "groups": ["interns"] }, "sharedServices": [{ "name": "ai" }] });
        team("shop", with(settings, json!({ "upstreams": upstreams, "lentSecrets": lent })))
    };
    let (shop, ops) = (permit(json!([own.upstream.address, silent.address])), json!({ "url": other.url("/ops") }));
    let of_shop = budget("shop", json!({ "for": { "team": "shop" }, "total": "0.01" }));
    gateway.apply(&[shop, hook("ops", ops.clone()), of_shop, budget("company", json!({ "total": "0.01" }))]).await;

    let inside = json!({ "url": own.url("/shop") });
    invalid(&lead, &hook("out.shop", ops), "spec.webhook.url").await;
    invalid(&lead, &hook("out.shop", json!({ "fromSecret": "openai-key" })), "spec.webhook.fromSecret").await;
    let lent = with(inside.clone(), json!({ "signingSecret": { "fromSecret": "openai-key" } }));
    invalid(&lead, &hook("out.shop", lent), "spec.webhook.signingSecret.fromSecret").await;
    denied(viewer.try_apply(&hook("chat.shop", inside.clone()).to_string()).await, "");
    lead.apply(&[
        hook("a-slow.shop", json!({ "url": silent.url() })),
        hook("chat.shop", inside.clone()),
        secret("url.shop", &other.url("/hidden")),
        hook("hidden.shop", json!({ "fromSecret": "url.shop" })),
    ])
    .await;

    let key = key(&lead, "app.shop", json!({})).await.unwrap();
    assert_eq!(gateway.ask(&chat("gpt-ok").max(50).by(&key)).await.status, 200);
    let all = BTreeSet::from_iter(other.topics("/ops", 2).await);
    assert_eq!(Vec::from_iter(all), ["budget.warning company", "budget.warning shop"]);
    own.bodies("/shop", 1).await;
    status(&viewer, "chat.shop", |status| status.waiting == 0).await;
    assert_eq!(own.topics("/shop", 1).await, ["budget.warning shop"]);
    status(&lead, "hidden.shop", |status| status.last_error.contains("isn't among the team's `upstreams`")).await;
    assert!(other.upstream.seen().iter().all(|seen| seen.target == "/ops"));
    let listed = viewer.core().list_notifier(ListNotifierOptions::default()).await.unwrap().into_inner();
    assert_eq!(listed.items.len(), 3);

    denied(check(&lead, "ops").await, "outside your teams");
    denied(check(&viewer, "chat.shop").await, "");
    assert_eq!(check(&lead, "chat.shop").await.unwrap().problem, "");
    assert_eq!(own.topics("/shop", 2).await[1], "notifier.test chat.shop");
    let more: Vec<_> = (0..5).map(|n| hook(&format!("n{n}.shop"), json!({ "url": own.url("/more") }))).collect();
    lead.apply(&more).await;
    assert!(invalid(&lead, &hook("ninth.shop", inside), "metadata.name").await.contains("at most 8"));
    gateway.apply(&[permit(json!([]))]).await;
    assert!(check(&lead, "chat.shop").await.unwrap().problem.contains("isn't permitted the upstream"));
    let refusal = until("the limit of tests", async || check(&lead, "chat.shop").await.err()).await;
    assert_eq!(refusal.code(), Code::ResourceExhausted);
    assert_eq!(check(&gateway.api, "ops").await.unwrap().status_code, 200, "the limit is the team's");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_warning_arrives_once_although_the_leader_is_killed() {
    let (mut gateway, receiver) = (Gateway::three().await, Receiver::start(false).await);
    let (company, ops) = (budget("company", json!({ "total": "0.01" })), json!({ "url": receiver.url("/ops") }));
    gateway.apply(&[gateway.service("ai", json!({})), company, hook("ops", ops)]).await;
    assert_eq!(gateway.ask(&chat("gpt-ok").max(50)).await.status, 200);
    status(&gateway.api, "ops", |status| status.waiting == 1 && !status.last_error.is_empty()).await;
    let leader = gateway.leader().await;
    let api = gateway.api_at((leader + 1) % 3).await;
    gateway.nodes[leader].process.take().unwrap().kill().await;
    receiver.is_up.store(true, Ordering::SeqCst);
    receiver.bodies("/ops", 1).await;
    let ids: BTreeSet<_> =
        receiver.upstream.seen().iter().map(|it| it.header("webhook-id").map(str::to_owned)).collect();
    assert_eq!(ids.len(), 1, "both leaders send the same message");

    // The new leader has planned a round once a new Notifier has heard. A repetition would be in the outbox by then.
    api.apply(&[hook("later", json!({ "url": receiver.url("/later") }))]).await;
    receiver.bodies("/later", 1).await;
    status(&api, "later", |status| status.waiting == 0).await;
    status(&api, "ops", |status| status.waiting == 0).await;
    assert_eq!(receiver.topics("/ops", 1).await, ["budget.warning company"]);
}
