//! Lists that are longer than a page, while somebody changes what is listed.

use octelium_api::{
    core::{ListGroupOptions, ListUserOptions},
    meta::{CommonListOptions, ListResponseMeta},
};
use serde_json::{Value, json};
use tonic::{Code, Status};

use crate::support::{
    api::{Api, deletion},
    cluster::Cluster,
    manifest::{resource, workload},
    shell::shell,
};

fn two(page: u32, state: u64) -> CommonListOptions {
    CommonListOptions { page, items_per_page: 2, state, ..CommonListOptions::default() }
}

async fn users(api: &Api, common: CommonListOptions) -> Result<(Vec<String>, ListResponseMeta), Status> {
    let list = api.core().list_user(ListUserOptions { common: Some(common), ..Default::default() }).await?.into_inner();
    let names = list.items.into_iter().map(|user| user.metadata.unwrap().name).collect();
    Ok((names, list.list_response_meta.unwrap()))
}

async fn groups(api: &Api, common: CommonListOptions) -> Result<Vec<String>, Status> {
    let list =
        api.core().list_group(ListGroupOptions { common: Some(common), ..Default::default() }).await?.into_inner();
    Ok(list.items.into_iter().map(|group| group.metadata.unwrap().name).collect())
}

fn group(name: &str) -> Value {
    resource("Group", name, json!({}))
}

/// As the official clients do it, which know `page` and `itemsPerPage` alone.
#[tokio::test]
async fn who_pages_by_number_misses_nothing_that_was_there_all_the_time() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    let names: Vec<_> = (0..6).flat_map(|n| [format!("gone-{n}"), format!("kept-{n}")]).collect();
    api.apply(&names.iter().map(|name| workload(name)).collect::<Vec<_>>()).await;

    let (mut found, mut page) = (Vec::new(), 0);
    loop {
        let (names, meta) = users(api, two(page, 0)).await.unwrap();
        found.extend(names);
        if page < 6 {
            api.core().delete_user(deletion(&format!("gone-{page}"))).await.unwrap();
        }
        if !meta.has_more {
            break;
        }
        page += 1;
    }
    assert_eq!(found[2..], names, "each once, in the order of creation");
    // Who asks for a page again wants to know what became of it.
    let (names, meta) = users(api, two(1, 0)).await.unwrap();
    assert_eq!((names, meta.total_count), (vec!["kept-0".to_owned(), "kept-1".to_owned()], 8));
}

#[tokio::test]
async fn lists_of_several_kinds_are_of_one_state_or_fail() {
    let cluster = Cluster::start().await;
    let api = &cluster.api;
    api.apply(&[workload("ann"), group("before")]).await;
    let first = CommonListOptions { keep_state: true, ..CommonListOptions::default() };
    let (_, meta) = users(api, first).await.unwrap();
    assert!(meta.state > 0 && !meta.has_more);

    let may = json!({ "authorization": { "policies": ["allow-all"] } });
    let another = api.with(&api.caller_of("another", may).await);
    let then = CommonListOptions { state: meta.state, ..CommonListOptions::default() };
    api.apply(&[group("after")]).await;
    assert_eq!(groups(api, then).await.unwrap(), ["before"]);
    assert_eq!(groups(api, CommonListOptions::default()).await.unwrap(), ["before", "after"]);
    // What another Session, or another node, can't know is refused, unless nothing has changed since.
    assert_eq!(groups(&another, then).await.unwrap_err().code(), Code::Aborted);
    let now = users(api, CommonListOptions::default()).await.unwrap().1.state;
    assert_eq!(groups(&another, CommonListOptions { state: now, ..then }).await.unwrap(), ["before", "after"]);
    api.apply(&[group("later")]).await;
    let then = CommonListOptions { state: now, keep_state: true, ..then };
    users(&another, then).await.unwrap();
    assert_eq!(groups(&another, then).await.unwrap_err().code(), Code::Aborted, "only Users are as they were");
}

#[tokio::test]
async fn an_export_is_whole_whatever_is_deleted_meanwhile() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    // More than octeliumctl asks for at once.
    let gone: Vec<_> = (0..40).map(|n| format!("gone-{n}")).collect();
    let kept: Vec<_> = (0..1_000).map(|n| format!("kept-{n}")).collect();
    let all: Vec<_> = gone.iter().chain(&kept).map(|name| group(name)).collect();
    cluster.api.apply(&all).await;
    let deleting = async {
        for name in &gone {
            cluster.api.core().delete_group(deletion(name)).await.unwrap();
        }
    };
    let exporting = async {
        for _ in 0..3 {
            let exported = shell.run(&["export", "group", "user"]).await.ok();
            let missing: Vec<_> = kept.iter().filter(|name| !exported.contains(&format!("name: {name}\n"))).collect();
            assert_eq!(missing, Vec::<&String>::new());
        }
    };
    tokio::join!(deleting, exporting);
}
