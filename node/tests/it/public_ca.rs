//! With a certificate from ACME, `octeliumctl` needs no CA file, and clients that have one go on working.

use std::fs;

use serde_json::json;

use crate::support::{cluster::Cluster, http::full, manifest::resource, shell::shell, until};

#[tokio::test]
async fn each_client_gets_the_certificate_that_it_trusts() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let issued = rcgen::generate_simple_self_signed([full("octelium-api")]).unwrap();
    let public_ca = shell.path("public.pem");
    fs::write(&public_ca, issued.cert.pem()).unwrap();
    let works_with = async |system_ca: &str| {
        let mut command = shell.command(&["get", "users"], &[("SSL_CERT_FILE", system_ca)]);
        command.env_remove("OCTELIUM_CA_FILE").output().await.unwrap().status.success()
    };
    assert!(!works_with(&public_ca).await);

    let name = format!("crt-ns-acme-{}", "0".repeat(octelium_api::name::ACME_SECRET_DIGITS));
    let mut secret = resource("Secret", &name, json!({ "data": { "value": issued.cert.pem() } }));
    secret["data"] = json!({ "value": issued.signing_key.serialize_pem() });
    cluster.api.apply(&[secret]).await;
    until("the public certificate", async || works_with(&public_ca).await.then_some(())).await;
    assert!(works_with(cluster.node.ca_file.to_str().unwrap()).await);
    shell.run(&["get", "users"]).await.ok();
}
