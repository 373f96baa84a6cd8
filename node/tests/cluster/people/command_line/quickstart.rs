//! What the quickstart prints for a browser.

use std::fs;

use x509_parser::{extensions::GeneralName, pem::parse_x509_pem};

use super::administration::open_invitation;
use crate::{
    fixtures::{people::support::browser::Browser, process::Quickstart},
    support::{
        api::deletion,
        http::{Connection, get},
        upstream::{Upstream, answer},
    },
};

#[tokio::test]
async fn the_quickstart_invites_a_person_to_a_protected_page() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let directory = tempfile::tempdir().unwrap();
    let (data, port) = (directory.path().join("data"), crate::ports::reserve(1));
    let start = async || Quickstart::start_in(&[], &data, Some(port), &[]).await;
    let first = start().await;
    let url = |part: &str| first.text.split_whitespace().find(|word| word.contains(part)).unwrap().to_owned();
    let (invitation, page) = (url("/invite#"), url("//welcome."));
    let (address, ca) = (([127, 0, 0, 1], port).into(), data.join("ca.pem"));
    let browser = Browser::new(&[address], &ca);

    let operator = Browser::new(&[address], &ca);
    let console = crate::fixtures::console::support::follow(&operator, &url("/console/open#")).await;
    assert_eq!((console.status, console.url.path()), (200, "/console"), "{console:?}");

    let login = browser.open(&page).await;
    assert_eq!(login.url.path(), "/login", "{login:?}");
    login.form("/login/passkey");
    let api = first.api(&data).await;
    let caller = api.caller_of("newcomer", serde_json::json!({ "groups": ["developers"] })).await;
    let call = get("welcome.octelium.localhost:443", "/").token(&caller).header("X-User", "admin");
    let greeting = Connection::tls_as(address, "welcome.octelium.localhost", &ca).await.call(&call).await;
    assert!(greeting.text().contains("Hello, newcomer<"), "{}", greeting.text());

    let (_, pem) = parse_x509_pem(&fs::read(&ca).unwrap()).unwrap();
    let certificate = pem.parse_x509().unwrap();
    let constraints = certificate.name_constraints().unwrap().unwrap();
    let permitted: Vec<_> = constraints.value.permitted_subtrees.iter().flatten().map(|tree| &tree.base).collect();
    assert_eq!((constraints.critical, permitted), (true, vec![&GeneralName::DNSName("localhost")]));

    // That file replaces the ClusterConfig's whole spec.
    let telemetry = fs::read_to_string(data.join("client/telemetry.yaml")).unwrap();
    let collector = Upstream::start(|_| answer("200 OK", &[], "")).await;
    api.apply_text(&telemetry.replace("http://localhost:4318", &collector.url())).await;
    assert!(open_invitation(&browser, &invitation).await.text().contains("Welcome, admin"));
    drop(api);
    first.stop().await;

    let second = start().await;
    assert!(second.text.contains(&invitation), "{}", second.text);
    second.api(&data).await.core().delete_credential(deletion("admin-invitation")).await.unwrap();
    second.stop().await;
    let third = start().await;
    assert!(third.text.contains("`octeliumctl invite admin`") && !third.text.contains("/invite#"), "{}", third.text);
    third.stop().await;
}
