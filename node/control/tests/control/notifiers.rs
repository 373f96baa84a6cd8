//! What no receiver can show: how long a delivery would wait, and a bug in the client.

use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use octelium_api::control::CheckNotifierRequest;
use octelium_control::{Control, Hooks};
use octelium_http::client::{Fetch, FetchError, Fetched, HttpClient, Limits};

use crate::support::{Cluster, DOMAIN, PUBLIC_URL};

#[derive(Default)]
struct Panicking {
    timeout_seconds: OnceLock<u64>,
}

impl HttpClient for Panicking {
    fn fetch(&self, _: Fetch, limits: Limits) -> BoxFuture<'_, Result<Fetched, FetchError>> {
        self.timeout_seconds.set(limits.timeout.as_secs()).ok();
        panic!("injected by a test")
    }
}

#[tokio::test]
async fn an_attempt_has_30_seconds_and_its_panic_is_a_counted_failure() {
    let (mut cluster, client) = (Cluster::start().await, Arc::new(Panicking::default()));
    let notifier = "kind: Notifier\nmetadata: {name: ops}\nspec: {webhook: {url: 'http://receiver.test/'}}";
    cluster.apply_yaml(notifier).await.unwrap();
    let hooks = Hooks { notifier_client: Some(client.clone()), ..Hooks::default() };
    let (restarts, sealing) = (hooks.task_restarts.clone(), cluster.views.sealing.clone().unwrap());
    cluster.control = Control::new(cluster.replica.clone(), cluster.views.clone(), sealing, DOMAIN, PUBLIC_URL, hooks);
    let checked = cluster.extra().check_notifier(CheckNotifierRequest { name: "ops".to_owned() }).await.unwrap();
    assert!(checked.into_inner().problem.contains("inside the gateway"));
    assert_eq!((restarts.read()["notifiers"], client.timeout_seconds.get()), (1, Some(&30)));
}
