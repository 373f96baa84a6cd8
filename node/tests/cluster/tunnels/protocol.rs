//! The calls `Connect` and `Disconnect`, message by message, as the official client needs them.

use std::path::Path;

use octelium_api::{
    core::session::status::last_connection::Reason,
    user::{
        DisconnectRequest, SetServiceConfigsRequest,
        connect_request::{
            Initialize, Type,
            initialize::{ConnectionType, L3Mode, PublishedService, ServiceOptions, service_options},
        },
        connect_response::Event,
        connection_state,
    },
};
use octelium_node::config::Settings;
use octelium_tunnel::PrivateKey;
use serde_json::json;
use tonic::Code;

use super::raw::{open, serving_all};
use crate::{
    fixtures::tunnels::{of_clients, served},
    support::{
        api::{deletion, end_soon},
        cluster::Cluster,
        manifest::{resource, workload},
        until,
    },
};

fn contains(directory: &Path, bytes: &[u8]) -> bool {
    std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).any(|path| match path.is_dir() {
        true => contains(&path, bytes),
        false => std::fs::read(path).is_ok_and(|file| file.windows(bytes.len()).any(|window| window == bytes)),
    })
}

#[tokio::test]
async fn the_state_has_all_that_a_client_needs_and_its_key_is_kept_nowhere() {
    let cluster = Cluster::start().await;
    let token = cluster.api.login("host", of_clients(), &[]).await.access;
    for name in ["web", "api"] {
        cluster.api.apply(&[served(name, "http://inside.test:8080", json!({}))]).await;
    }
    let host = cluster.api.with(&token);
    let initialize = Initialize { l3_mode: L3Mode::V6.into(), carries_packets: false, ..serving_all() };
    let mut opened = open(&host, initialize).await.unwrap();
    let (state, address) = (opened.state.clone(), opened.address().to_string());
    assert_eq!((state.mtu, state.l3_mode()), (1280, connection_state::L3Mode::V4));
    assert_eq!((&*state.dns.unwrap().servers[0], &*state.cidr.unwrap().v4), ("100.64.0.1", "100.64.0.0/11"));
    let gateway = &state.gateways[0];
    assert_eq!((&*gateway.addresses[0], gateway.wireguard.as_ref().unwrap().public_key.len()), ("127.0.0.1", 44));
    let hosted = state.service_options.unwrap().services.into_iter().map(|service| {
        assert_eq!(service.address.unwrap().ipv4, address);
        format!("{} {} {}", service.name, service.port, service.upstream.unwrap().host)
    });
    assert_eq!(hosted.collect::<Vec<_>>(), ["web.default 23000 inside.test", "api.default 23001 inside.test"]);
    let configs =
        host.user().set_service_configs(SetServiceConfigsRequest { name: "api".into() }).await.unwrap().into_inner();
    assert_eq!((&*configs.host, configs.port), ("api.local.octelium.test", 8080));

    let status = cluster.api.session_of(&cluster, &token).await.status.unwrap();
    let public_key = PrivateKey::from_bytes(&state.x25519_key).unwrap().public();
    assert!(status.is_connected && status.connection.unwrap().x25519_public_key == public_key);
    let directory = cluster.log_path().parent().unwrap().to_owned();
    assert!(contains(&directory, &public_key) && !contains(&directory, &state.x25519_key));

    opened.requests.send(Type::KeepAlive(Default::default())).await.unwrap();
    cluster.api.core().delete_service(deletion("api")).await.unwrap();
    assert!(matches!(opened.event().await, Ok(Event::DeleteService(gone)) if gone.name == "api.default"));
    for _ in 0..2 {
        host.user().disconnect(DisconnectRequest {}).await.unwrap();
    }
    assert!(matches!(opened.event().await, Ok(Event::Disconnect(_))));

    drop(open(&host, serving_all()).await.unwrap());
    let status = until("the end of the second connection", async || {
        cluster.api.session_of(&cluster, &token).await.status.filter(|status| !status.is_connected)
    })
    .await;
    let reasons: Vec<_> = status.last_connections.iter().map(|last| last.reason()).collect();
    assert_eq!(
        (status.total_connections, status.connection, &*reasons),
        (2, None, &[Reason::Lost, Reason::Disconnected][..])
    );
}

/// After any other code the official client asks again for ever.
#[tokio::test]
async fn what_cannot_be_served_is_refused_with_a_code_that_stops_the_client() {
    let cluster = Cluster::with(Settings { tunnel_listen: Some("off".to_owned()), ..Settings::default() }).await;
    let host = cluster.api.with(&cluster.api.login("host", of_clients(), &[]).await.access);
    let options = |options| Initialize { service_options: Some(options), ..serving_all() };
    let named = |name: &str, count| {
        options(ServiceOptions {
            services: vec![service_options::Service { name: name.into() }; count],
            ..Default::default()
        })
    };
    let published = |port, address: &str, count| Initialize {
        published_services: vec![PublishedService { name: "web".into(), port, address: address.into() }; count],
        ..serving_all()
    };
    for (initialize, expected) in [
        (Initialize { connection_type: ConnectionType::Quicv0.into(), ..serving_all() }, "--tunnel-mode"),
        (Initialize { e_ssh_enable: true, ..serving_all() }, "--essh"),
        (Initialize { e_socks5_enable: true, ..serving_all() }, "--esocks5"),
        (options(ServiceOptions { port_start: 70_000, ..Default::default() }), "portStart"),
        (named("web", 257), "more than 256"),
        (named("Web\n", 1), "the name of a Service"),
        (published(80, "", 129), "more than 128"),
        (published(0, "", 1), "not a port"),
        (published(80, "example.org", 1), "IP address"),
    ] {
        let refused = open(&host, initialize).await.err().unwrap();
        assert!(refused.code() == Code::InvalidArgument && refused.message().contains(expected), "{refused:?}");
    }
    for initialize in
        [named("web", 256), published(65_535, "::1", 128), Initialize { e_ssh_port: 22_022, ..serving_all() }]
    {
        open(&host, initialize).await.unwrap();
    }

    let clientless = cluster.api.with(&cluster.api.caller("alice").await);
    for (api, expected) in [(&host, "tunnelListen"), (&clientless, "sessionType")] {
        let refused = open(api, Initialize::default()).await.err().unwrap();
        assert!(refused.code() == Code::PermissionDenied && refused.message().contains(expected), "{refused:?}");
    }
    assert_eq!(clientless.user().disconnect(DisconnectRequest {}).await.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test]
async fn a_tunnel_ends_with_its_session() {
    let settings = Settings { tunnel_address: Some("192.0.2.1:53820".to_owned()), ..Settings::default() };
    let cluster = Cluster::with(settings).await;
    for how in ["logout", "disabled", "deleted", "expired"] {
        let login = cluster.api.login(how, of_clients(), &[]).await;
        let mut opened = open(&cluster.api.with(&login.access), serving_all()).await.unwrap();
        let gateway = &opened.state.gateways[0];
        assert_eq!((&*gateway.addresses[0], gateway.wireguard.as_ref().unwrap().port), ("192.0.2.1", 53_820));
        match how {
            "logout" => cluster.api.log_out(&login.refresh).await.unwrap(),
            "disabled" => drop(
                cluster.api.apply(&[resource("User", how, json!({ "type": "WORKLOAD", "isDisabled": true }))]).await,
            ),
            "deleted" => drop(cluster.api.core().delete_user(deletion(how)).await.unwrap()),
            _ => {
                end_soon(async |end| {
                    let mut session = cluster.api.session_of(&cluster, &login.access).await;
                    session.spec.as_mut().unwrap().expires_at = Some(end);
                    cluster.api.core().update_session(session).await
                })
                .await;
            }
        }
        let ended = opened.event().await.unwrap_err();
        assert!(matches!(ended.code(), Code::Unauthenticated | Code::PermissionDenied), "{how}: {ended:?}");
    }
}

#[tokio::test]
async fn a_user_belongs_to_a_url() {
    let cluster = Cluster::start().await;
    cluster.api.apply(&[workload("host")]).await;
    let endpoints = json!([{ "url": "http://h", "user": "host" }]);
    for (upstream, expected) in [
        (json!({ "url": "http://h", "user": "nobody" }), "nobody"),
        (json!({ "user": "host", "loadbalance": { "endpoints": endpoints } }), "each endpoint has its own"),
        (json!({ "loadbalance": { "endpoints": endpoints, "grpcHealthCheck": {} } }), "can't be checked"),
    ] {
        let service = resource("Service", "svc", json!({ "mode": "GRPC", "config": { "upstream": upstream } }));
        let refused = cluster.api.try_apply(&service.to_string()).await.unwrap_err();
        assert!(refused.message().contains(expected), "{refused:?}");
    }
}
