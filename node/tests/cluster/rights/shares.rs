//! One person can't take the control plane's capacity with own views.

use futures_util::future::join_all;
use octelium_api::{
    control::ListPermissionsRequest,
    status::{ErrorInfo, RetryInfo, details},
};
use serde_json::json;
use tonic::{Code, Status};

use crate::{
    fixtures::{
        people::support::{Office, PORTAL, approved_client},
        teams::token,
    },
    support::{
        api::Api,
        json::{JsonApi, control, request},
        llm::person,
        manifest::resource,
        until,
    },
};

const BURST_OF_KEYS: usize = 450;
const AT_ONCE: usize = 4;

/// The cheapest own view.
async fn ask(api: &Api) -> Result<(), Status> {
    api.control().list_permissions(ListPermissionsRequest::default()).await.map(drop)
}

/// Returns how many calls have passed before the first refusal, and that refusal.
async fn exhaust(api: &Api) -> (usize, Status) {
    for passed in (0..20 * BURST_OF_KEYS).step_by(AT_ONCE) {
        if let Some(refusal) = join_all([api; AT_ONCE].map(ask)).await.into_iter().find_map(Result::err) {
            return (passed + AT_ONCE - 1, refusal);
        }
    }
    panic!("nothing is refused");
}

#[tokio::test]
async fn a_users_keys_sessions_and_pages_have_one_share_and_others_keep_theirs() {
    let office = Office::start().await;
    let root = &office.cluster.api;
    let end = (chrono::Utc::now() + chrono::Days::new(1)).to_rfc3339();
    let key =
        |name: &str| resource("Credential", name, json!({ "type": "API_KEY", "user": "alice", "expiresAt": end }));
    root.apply(&[key("first"), key("second")]).await;
    let first = root.with(&token(root, "first").await.unwrap());
    let second = root.with(&token(root, "second").await.unwrap());
    let browser = office.logged_in("alice").await;
    let login_token = approved_client(root, &browser, Vec::new()).await.access_token;
    let login = root.with(&login_token);

    let (passed, refusal) = exhaust(&first).await;
    assert!(passed >= BURST_OF_KEYS - 10 && refusal.code() == Code::ResourceExhausted, "{passed}: {refusal:?}");
    assert!(refusal.message().starts_with("you and your keys ask too often; try again in"), "{refusal:?}");
    assert_eq!(details::<ErrorInfo>(&refusal)[0].reason, "TOO_MANY_CALLS");
    assert!(details::<RetryInfo>(&refusal)[0].retry_delay.seconds >= 1);
    assert!(exhaust(&second).await.0 < BURST_OF_KEYS - 10, "another key has a share of its own");

    // What keys do can't keep the person from revoking them.
    ask(&login).await.unwrap();
    assert_eq!(browser.open(&format!("{PORTAL}/keys")).await.status, 200);

    // The share comes back all the time, so her log-in goes on using it up meanwhile.
    exhaust(&login).await;
    let flood = async {
        loop {
            exhaust(&login).await;
        }
    };
    let others = async {
        let page = until("a refused page", async || {
            Some(browser.open(&format!("{PORTAL}/usage")).await).filter(|page| page.status == 429)
        })
        .await;
        assert!(page.header("retry-after") == Some("1") && page.text().contains("TOO_MANY_CALLS"), "{page:?}");
        let answer = until("a refused call in JSON", async || {
            let call = request(&control("SummarizeUsage"), "{}").token(&login_token);
            Some(JsonApi::connect(&office.cluster).await.send(&call).await).filter(|answer| answer.status == 429)
        })
        .await;
        assert_eq!(answer.header("retry-after"), Some("1"));
        assert_eq!(answer.json()["details"][1]["debug"]["retryDelay"], "1s");

        ask(&root.with(&person(root, "carol", &[]).await)).await.unwrap();
        office.logged_in("alice").await;
    };
    tokio::select! {
        () = flood => {}
        () = others => {}
    }
    until("her share", async || ask(&login).await.ok()).await;
}
