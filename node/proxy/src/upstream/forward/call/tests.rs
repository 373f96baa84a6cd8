use std::{io, rc::Rc, time::Duration};

use futures_util::future::LocalBoxFuture;
use http::{Method, Version};
use octelium_actors::{router::table::Table, sessions::Listener};
use octelium_api::{Kind, manifest};
use octelium_consensus::{Command, Expected, SealingKey, State, Write, state};
use octelium_http::{Body, Headers};
use octelium_http1::{Pool, PoolLimits};
use octelium_telemetry::Recorder;
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
    task::LocalSet,
};

use super::*;
use crate::{
    Now,
    exchange::{Id, Peer},
    observe::{access_log::AccessLog, trace::Trace},
    random::Random,
    upstream::{
        forward::{
            connect::Dialer,
            tunnel::{TunnelIo, Tunnels},
        },
        identity_token::IdentityTokens,
        secrets::Secrets,
        tokens::UpstreamTokens,
    },
};

struct NoTunnels;

impl Tunnels for NoTunnels {
    fn is_responsive(&self, _: &Listener) -> bool {
        false
    }

    fn dial<'a>(&'a self, _: &'a Listener) -> LocalBoxFuture<'a, io::Result<Box<dyn TunnelIo>>> {
        unreachable!("the upstream has no user")
    }
}

fn forwarder(sealing: SealingKey) -> Forwarder {
    let sealing = Arc::new(sealing);
    let (pool, dialer) = (Pool::new(PoolLimits::default()), Rc::new(Dialer::new(Default::default())));
    Forwarder {
        http2: octelium_http2::Pool::new(PoolLimits::default()),
        upstream_tokens: UpstreamTokens::new(Arc::default(), pool.clone(), dialer.clone()),
        pool,
        dialer,
        tunnels: Box::new(NoTunnels),
        sessions: Arc::default(),
        user_tokens: crate::upstream::user_token::UserTokens::new(
            sealing.clone(),
            "",
            Box::new(|_| Box::pin(async { Ok(None) })),
            Box::new(|_| Box::pin(std::future::pending())),
        ),
        identity_tokens: IdentityTokens::new(sealing.clone(), "https://example.com".into()),
        secrets: Secrets::new(sealing),
        endpoints: Default::default(),
        loads: Arc::default(),
        kubernetes: Arc::default(),
        connect_timeout: Duration::from_secs(60),
        access_log: AccessLog::new(Arc::default(), Arc::default(), None, Recorder::new(Arc::default()), None),
    }
}

/// The Service `api`, with a path rule, a header expression and a credential.
fn routes(upstream: &str, sealing: &SealingKey) -> Arc<Routes> {
    let http = json!({
        "path": { "addPrefix": "/v1" },
        "auth": { "bearer": { "fromSecret": "key" } },
        "header": { "addRequestHeaders": [{ "key": "x-cause", "eval": "ctx.request.http.path" }] },
    });
    let service =
        json!({ "mode": "HTTP", "isPublic": true, "config": { "upstream": { "url": upstream }, "http": http } });
    let all = [
        (Kind::Namespace, "default", json!({})),
        (Kind::Secret, "key", json!({})),
        (Kind::Service, "api.default", service),
    ];
    let writes = all.into_iter().enumerate().map(|(number, (kind, name, spec))| {
        let mut object = manifest::from_json(kind, &json!({ "metadata": { "name": name }, "spec": spec })).unwrap();
        let (uid, metadata) = (format!("00000000-0000-4000-8000-{number:012}"), object.metadata_mut());
        (metadata.uid, metadata.resource_version) = (uid.clone(), uid.clone());
        let sealed = (kind == Kind::Secret).then(|| octelium_tokens::seal::seal_data(sealing, kind, &uid, b"dummy"));
        Write::Put { object: std::sync::Arc::new(object), expected: Expected::Absent, sealed }
    });
    let mut state = State::default();
    state::apply(&mut state, 1, &Command::new(1, writes.collect()));
    Table::build("example.com", Arc::default(), &state, None).view()
}

fn callers_request() -> exchange::Request {
    let peer = Peer {
        ip: "192.0.2.1".into(),
        is_tls: false,
        is_https: false,
        tls_name: Default::default(),
        certificate: Default::default(),
        tunnel: None,
        service_host: None,
        is_redirected: false,
        local_port: None,
        port_terms: 0,
    };
    exchange::Request {
        id: Id(1, 2),
        trace: Trace::of(&Headers::new(), false, &Random::default()),
        timeline: Default::default(),
        started: Now::read().time,
        peer: Rc::new(peer),
        method: Method::POST,
        host: "api.example.com".to_owned(),
        port: None,
        decoded_path: None,
        target: "/chat".to_owned().into(),
        has_readings: false,
        version: Version::HTTP_11,
        headers: Headers::new(),
        has_headers: true,
        error_format: Default::default(),
        declared_bytes: Some(0),
        body: Body::empty(),
        wants_upgrade: false,
        interims: Default::default(),
        buffered: None,
        reservation: None,
        body_map: None,
        cors: None,
        protocol: Protocol::Http,
        route: None,
        marks_known: crate::decision::closed::MarksKnown::No,
        routes_index: 0,
        routed: None,
        operation: None,
        tool: None,
        portal_caller: None,
        forwarded_host: None,
        egress: None,
        approvals: None,
        upstream_session: None,
        permit: None,
        user: None,
        team: None,
        is_of_teams_user: false,
    }
}

#[tokio::test]
async fn a_call_gets_the_path_headers_and_credential_of_its_configuration() {
    let (listener, sealing) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), SealingKey::generate());
    let routes = routes(&format!("http://{}", listener.local_addr().unwrap()), &sealing);
    let upstream = tokio::task::JoinSet::from_iter([async move {
        let (mut stream, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
        while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        head
    }]);
    let (forwarder, cause, route) = (forwarder(sealing), callers_request(), routes.route("api.example.com").unwrap());
    let own = Request::new(Method::GET, "/moderate?a=1");
    let calling = forwarder.call((&cause, None), route, route.config.as_ref().unwrap(), &routes, own);
    assert_eq!(LocalSet::new().run_until(Box::pin(calling)).await.unwrap().status, 204);
    let head = upstream.join_all().await.remove(0);
    for line in ["GET /v1/moderate?a=1 HTTP/1.1", "x-cause: /chat", "authorization: Bearer dummy"] {
        assert!(head.lines().any(|sent| sent == line), "{line} in {head}");
    }
}
