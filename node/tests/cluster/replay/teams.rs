//! The teams, usage and Budgets that 0.4.0 stored by name. A call costs $1 at `ai`, and $10 at `ai.red`.

use std::{fs, path::Path};

use octelium_api::{
    control::SummarizeUsageRequest,
    core::{ListBudgetOptions, budget::status::Balance},
    level::Level,
};
use octelium_node::{config::Settings, node::Node};
use serde_json::{Value, json};

use super::support::{assert_printed, ctl, is_at};
use crate::{
    fixtures::{
        replay::{RELEASES, start_with},
        teams::team,
    },
    support::{
        api::{Api, by_name, deletion},
        cluster::DOMAIN,
        llm::ask::chat,
        process::client_program,
        provider::{Provider, Vendor},
        routes,
    },
};

const READERS: [&str; 3] = ["root", "lea", "max"];

async fn log_in(node: &Node, token: &Value) -> Api {
    let anonymous = Api::anonymous(node.addresses[1].address, &node.ca_file, &format!("octelium-api.{DOMAIN}"));
    anonymous.log_in(token.as_str().unwrap()).await
}

/// `NAME=DOLLARS` for each row of the usage that `api` may see.
async fn usage(api: &Api, by: &str) -> String {
    let request = SummarizeUsageRequest { by: vec![by.to_owned()], ..Default::default() };
    let rows = api.control().summarize_usage(request).await.unwrap().into_inner().rows;
    Vec::from_iter(rows.iter().map(|row| format!("{}={}", row.names[0], row.micro_dollars / 1_000_000))).join(" ")
}

/// The same for Budgets.
async fn budgets(api: &Api) -> String {
    let all = api.core().list_budget(ListBudgetOptions::default()).await.unwrap().into_inner().items;
    spent(all.into_iter().map(|it| Balance { name: it.metadata.unwrap().name, ..it.status.unwrap().total.unwrap() }))
}

fn spent(balances: impl IntoIterator<Item = Balance>) -> String {
    let mut all = Vec::from_iter(balances.into_iter().map(|it| format!("{}={}", it.name, it.spent)));
    all.sort();
    all.join(" ")
}

#[tokio::test]
async fn teams_usage_and_budgets_of_0_4_0_keep_their_owners_and_amounts() {
    let stored = Path::new(RELEASES).join("teams");
    let handed: Value = serde_json::from_slice(&fs::read(stored.join("handed-out.json")).unwrap()).unwrap();
    if client_program("octeliumctl").is_none() || !is_at(handed["time"].as_i64().unwrap()).await {
        return;
    }
    let (provider, homes) = (Provider::start(Vendor::Own).await, tempfile::tempdir().unwrap());
    let resolve = Some(vec![provider.url().replace("http://", "upstream.test=")]);
    let (node, _directory) = start_with("teams", DOMAIN, Settings { resolve, ..Settings::default() }, |_| {}).await;
    for reader in READERS {
        let home = homes.path().join(reader);
        ctl(&node, &home, &["login", "--auth-token", handed["logins"][reader].as_str().unwrap()]).await;
        assert_printed(&node, &home, &handed["printed"][reader], "").await;
    }
    ctl(&node, &homes.path().join("root"), &["diff", &stored.join("export.yaml").display().to_string()]).await;

    // A new team takes a dissolved one's name. Its `members` raise the level, so usage is kept by uid from here on.
    let root = log_in(&node, &handed["logins"]["root"]).await;
    let successor = json!({ "owners": { "groups": null, "users": ["max"] }, "members": { "users": ["max"] } });
    root.apply(&[team("gone", successor)]).await;
    assert!(node.control.watch().borrow().level() >= Level::MEMBERS);
    for (key, service, status) in [
        ("bot.red", "ai", 200),
        ("bot.blue", "ai.red", 200),
        ("ann", "ai", 200),
        ("lea", "ai", 200),
        ("spent.red", "ai", 429),
    ] {
        let call = chat("ok").at(service).call(handed["keys"][key].as_str().unwrap());
        assert_eq!(routes::call(node.addresses[0].address, &call).await.status, status, "{key} at {service}");
    }
    for reader in READERS {
        assert_printed(&node, &homes.path().join(reader), &handed["printed"][reader], "usage").await;
    }

    // The new calls add to the old amounts. Those of red's Budget include $20 that 0.4.0 took from it for blue's calls.
    assert_eq!(usage(&root, "team").await, "=6 blue=32 gone=1 red=46");
    assert_eq!(budgets(&root).await, "ann=4 blue=12 bot.blue=12 bot.red=23 company=15 eng=4 red=66 spent.red=2");
    let red = root.core().get_budget(by_name("red")).await.unwrap().into_inner().status.unwrap();
    assert_eq!(spent(red.users), "ann=20 bot.blue=20 bot.red=25 lea=1");
    let lea = log_in(&node, &handed["logins"]["lea"]).await;
    assert_eq!(usage(&lea, "user").await, "ann=20 bot.blue=30 bot.red=25 lea=1");
    assert_eq!(budgets(&lea).await, "bot.red=23 red=66 spent.red=2");
    let max = log_in(&node, &handed["logins"]["max"]).await;
    assert_eq!(usage(&max, "user").await, "bot.blue=32");
    assert_eq!(budgets(&max).await, "blue=12 bot.blue=12");

    // A grant that 0.4.0 stored ends with its User too.
    root.core().delete_user(deletion("max")).await.unwrap();
    let namesake = root.with(&root.caller("max").await);
    assert_eq!(namesake.core().get_budget(by_name("blue")).await.unwrap_err().code(), tonic::Code::PermissionDenied);
    node.stop().await.unwrap();
}
