//! Keys for one team, and keys without roles.

use octelium_api::{control::GetConsoleLinkRequest, descriptor};
use serde_json::json;
use tonic::Code;

use super::{WARNING, administers, listing};
use crate::{
    fixtures::{
        console::support::{open, visit},
        people::support::{Office, PORTAL, web},
        teams::{Teams, denied, invalid, token},
    },
    support::{
        api::Api,
        http::get,
        llm::with,
        manifest::{inline, resource, rule, workload},
        shell::shell,
    },
};

/// The teams in which it may create a User.
async fn owned(api: &Api, user: &str) -> Vec<&'static str> {
    let mut teams = Vec::new();
    for team in ["payments", "search"] {
        teams.extend(api.try_apply(&workload(&format!("{user}.{team}")).to_string()).await.ok().map(|_| team));
    }
    teams
}

#[tokio::test]
async fn a_key_has_only_the_roles_that_it_was_made_with() {
    let teams = Teams::start().await;
    let (cluster, api) = (&teams.cluster, &teams.cluster.api);
    let Some(shell) = shell(cluster).await else { return };
    let ann = with(listing(&["allow-all"]), json!({ "type": "HUMAN", "groups": ["payments-leads", "search-leads"] }));
    api.apply(&[resource("User", "ann", ann), teams.orders(json!({}))]).await;
    let create = async |more: &str| {
        shell.run(&Vec::from_iter("create key --expire-in 1d".split(' ').chain(more.split(' ')))).await
    };

    let of_team = api.with(create("one --user ann --team payments").await.ok().trim());
    assert!(owned(&of_team, "aa").await == ["payments"] && !administers(&of_team).await);
    denied(token(&of_team, "ann").await, "");
    let console = open(&of_team, &[cluster.https], &cluster.node.ca_file).await;
    assert_eq!(visit(&console, "/new-key?team=search").await.status, 403);

    let bare = create("bare --user ann --without-roles").await.ok().trim().to_owned();
    assert_eq!(cluster.call(&get("orders.payments", "/").token(&bare)).await.status, 200);
    let services = ["/octelium.api.main.core.v1.MainService/", "/octelium.control.v1.ControlService/"];
    for path in descriptor::method_paths().filter(|path| services.iter().any(|service| path.starts_with(service))) {
        let is_denied = api.with(&bare).knock(path.clone()).await.is_err_and(|it| it.code() == Code::PermissionDenied);
        assert!(
            is_denied
                || path.ends_with("/ListPermissions")
                || path.ends_with("/ListEvents")
                || path.contains("Task")
                || path.ends_with("/ClearMarks")
                || ["AccessLog", "Usage"].iter().any(|own| path.ends_with(&format!("/Summarize{own}")))
                || ["/ReadAccessLog", "/ExplainDecision", "/ListBalances"].iter().any(|own| path.ends_with(own)),
            "{path}"
        );
    }
    assert!(api.refresh(&bare).await.is_err() && api.try_log_in(&bare, &[]).await.is_err());

    for more in ["--user vic --team payments", "--user bea --team payments", "--user ann --team default"] {
        let run = create(&format!("other {more}")).await;
        assert!(run.code != 0 && run.errors.contains("isn't among the members or owners"), "{run:?}");
    }
    for (field, value) in [("team", json!("payments")), ("withoutRoles", json!(true))] {
        let login = resource("Credential", "other", json!({ "type": "AUTH_TOKEN", "user": "ann", field: value }));
        invalid(api, &login, &format!("spec.{field}")).await;
    }

    let console = open(api, &[cluster.https], &cluster.node.ca_file).await;
    let send = async |fields: &[(&str, &str)]| {
        console.submit(&visit(&console, "/new-key").await, "/console/new-key", fields).await
    };
    let whole = send(&[("name", "whole"), ("user", "ann"), ("roles", "all")]).await;
    assert!(whole.text().replace("&#39;", "'").contains(WARNING), "{whole:?}");
    let narrow = send(&[("name", "narrow"), ("user", "ann"), ("only-team", "search"), ("roles", "none")]).await;
    assert!(owned(&api.with(&narrow.element("product")), "bb").await.is_empty());
    assert_eq!(api.get_credential("narrow").await.spec.unwrap().team, "search");
    assert!(
        send(&[("name", "other"), ("user", "vic"), ("only-team", "search")])
            .await
            .element("e-only-team")
            .contains("User")
    );

    // A rule on resources would let the call begin, since only they can tell.
    let rules = inline(&[rule("ALLOW", "ctx.api.kind == 'User'")]);
    api.apply(&[resource("User", "ann", json!({ "type": "HUMAN", "authorization": rules }))]).await;
    denied(api.with(&bare).control().get_console_link(GetConsoleLinkRequest::default()).await, "");
}

#[tokio::test]
async fn somebody_in_two_teams_chooses_one_for_a_personal_key_which_has_no_roles() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    let sharing = |name, service: &str| {
        resource(
            "Namespace",
            name,
            json!({ "team": { "owners": { "users": ["alice"] }, "sharedServices": [{ "name": service }] } }),
        )
    };
    let config =
        resource("ClusterConfig", "default", json!({ "authentication": { "personalKeyDuration": { "days": 30 } } }));
    api.apply(&[
        config,
        web("maps", &office.upstream, json!({})),
        sharing("payments", "maps"),
        sharing("search", "wiki"),
    ])
    .await;
    let alice = office.logged_in("alice").await;
    let page = alice.open(&format!("{PORTAL}/keys")).await;
    assert!(page.text().contains(r#"name="team" value="search""#), "{page:?}");
    let make = async |team: &str| {
        alice.submit(&page, "/keys", &[("label", "x"), ("service", "wiki.default"), ("team", team)]).await
    };
    assert!(make("payments").await.text().contains("shared with the team payments"));
    assert_eq!(make("other").await.status, 400);
    for team in ["search", ""] {
        let made = make(team).await;
        let key = made.element("token");
        assert!(made.text().contains("· team search"), "{made:?}");
        assert_eq!(office.cluster.call(&get("wiki", "/").token(&key)).await.status, 200);
        assert!(owned(&api.with(&key), "aa").await.is_empty());
    }
}
