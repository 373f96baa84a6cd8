//! One call of `Connect` and its tunnel, from the first message to the last.

use std::{
    collections::HashMap,
    future::{pending, poll_fn},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, anyhow, bail};
use base64::{Engine, engine::general_purpose::STANDARD};
use ipnet::Ipv4Net;
use octelium_api::{
    meta::GetOptions,
    user::{
        ConnectRequest, ConnectResponse, ConnectionState, Gateway,
        connect_request::{Initialize, Type, initialize},
        connect_response::Event,
    },
};
use octelium_tunnel::{Budget, Endpoint, MOVES, Path, PrivateKey, Settings, Tunnel, WireGuard};
use tokio::{
    sync::{Notify, mpsc, watch},
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming, metadata::MetadataValue};

use super::{
    connect::{Arguments, Stopping, Transport},
    host::ClientHost,
};
use crate::{UsageError, output, output::plain, rpc, session::User};

/// A node sends a message every 10 s. Without one for this long, it or the network is gone.
const SILENCE_MAX: Duration = Duration::from_secs(25);
/// The buffers of the tunnel's connections.
const BUFFER_BYTES_MAX: usize = 256 << 20;
/// How often the path of the packets is looked at, to tell of a change.
const PATH_EVERY: Duration = Duration::from_secs(1);

/// How long a client that stops waits for its node's consent, although nothing is under way.
const CONSENT_WITHIN: Duration = Duration::from_secs(1);

/// Why [`run`] returns.
pub enum Ended {
    /// The cluster sends this client away. With what to add to "Disconnected".
    Dismissed(String),
    /// The node stops. The tunnel goes on until its requests have finished, and new ones need another.
    Moved,
}

/// An open tunnel.
#[derive(Clone)]
pub struct Link {
    pub(super) tunnel: Tunnel,
    pub(super) host: Arc<ClientHost>,
    /// The private host name and the port of each published Service.
    pub(super) services: Arc<HashMap<String, (String, u16)>>,
}

/// Opens a tunnel, and shows it in `current`. A task of its own carries it, so that it can drain after this has returned
/// or was dropped.
///
/// # Errors
/// Why there is no tunnel, or none any more.
pub(crate) async fn run(
    mut user: User,
    domain: &str,
    arguments: &Arguments,
    current: &watch::Sender<Option<Link>>,
    stopping: Stopping,
) -> anyhow::Result<Ended> {
    let mut services = HashMap::new();
    for name in arguments.publish.iter().map(|published| &published.service) {
        let found = user.get_service(GetOptions { name: name.clone(), ..GetOptions::default() }).await;
        let port = found.map_err(rpc::Error::from)?.into_inner().spec.unwrap_or_default().port;
        services.insert(name.clone(), (format!("{name}.local.{domain}"), port.try_into()?));
    }
    let (requests, queued) = mpsc::channel(2);
    requests.try_send(request(Type::Initialize(initialize(arguments))))?;
    let mut call = Request::new(ReceiverStream::new(queued));
    call.metadata_mut().insert(MOVES, MetadataValue::from_static("true"));
    let mut responses = user.connect(call).await.map_err(rpc::Error::from)?.into_inner();
    let Some(Event::State(state)) = next(&mut responses).await? else {
        bail!("the node's first message isn't the tunnel's state")
    };
    let (tunnel, host, udp) = open(&state, arguments)?;
    output::result(&format!("Connected to {domain}\n"))?;
    for service in state.service_options.into_iter().flat_map(|options| options.services) {
        host.serve(service);
    }
    for published in &arguments.publish {
        output::result(&format!("Publishing {} at {}\n", published.service, published.authority()))?;
    }
    current.send_replace(Some(Link { tunnel: tunnel.clone(), host: host.clone(), services: Arc::new(services) }));

    let moved = Arc::new(Notify::new());
    let carrier = Carrier { requests, responses, tunnel: tunnel.clone(), host, udp, moved: moved.clone() };
    let transport = arguments.transport;
    let carrying = tokio::spawn(async move {
        let ended = Box::pin(carry(carrier, transport, stopping)).await;
        tunnel.close();
        // The connection to the node lives as long as its call.
        drop(user);
        ended
    });
    tokio::select! {
        biased;
        () = moved.notified() => Ok(Ended::Moved),
        ended = carrying => ended?.map(Ended::Dismissed),
    }
}

/// What keeps an open tunnel going.
struct Carrier {
    requests: mpsc::Sender<ConnectRequest>,
    responses: Streaming<ConnectResponse>,
    tunnel: Tunnel,
    host: Arc<ClientHost>,
    udp: Option<Udp>,
    /// Told when the node stops.
    moved: Arc<Notify>,
}

async fn carry(carrier: Carrier, transport: Transport, mut stopping: Stopping) -> anyhow::Result<String> {
    let Carrier { requests, mut responses, tunnel, host, udp, moved } = carrier;
    let draining = async {
        stopping.begun().await;
        // Offering nothing asks the node to drain the tunnel. It answers with `disconnect`.
        requests.send(request(Type::Initialize(Initialize::default()))).await.ok(); // the responses tell why not
        sleep(CONSENT_WITHIN).await;
        tunnel.idle().await;
    };
    let sending = async {
        while let Some(packets) = poll_fn(|cx| tunnel.poll_packets(cx)).await
            && requests.send(request(Type::Packets(packets.into()))).await.is_ok()
        {}
        // The responses or the tunnel tell why.
        pending().await
    };
    let receiving = async {
        match udp {
            Some((endpoint, socket)) => endpoint.receive(socket).await,
            None => pending().await,
        }
    };
    tokio::select! {
        ended = follow(&mut responses, &tunnel, &host, &moved) => ended,
        () = draining => Ok(String::new()),
        end = tunnel.run() => Err(end.into()),
        failed = receiving => Err(failed.map_or_else(Into::into, |()| anyhow!("the UDP socket was closed"))),
        () = tell_path(&tunnel, transport) => pending().await,
        () = sending => pending().await,
    }
}

fn request(kind: Type) -> ConnectRequest {
    ConnectRequest { r#type: Some(kind) }
}

fn initialize(arguments: &Arguments) -> Initialize {
    let offered = arguments.serve.iter().map(|name| initialize::service_options::Service { name: name.clone() });
    let published = arguments.publish.iter().map(|published| initialize::PublishedService {
        name: published.service.clone(),
        port: published.port.into(),
        address: published.address.map(|address| address.to_string()).unwrap_or_default(),
    });
    Initialize {
        l3_mode: initialize::L3Mode::V4.into(),
        service_options: Some(initialize::ServiceOptions {
            serve_all: arguments.serve_all,
            services: offered.collect(),
            ..Default::default()
        }),
        published_services: published.collect(),
        ignore_dns: true,
        carries_packets: arguments.transport != Transport::Udp,
        ..Initialize::default()
    }
}

/// The next event; `None` for a heartbeat.
async fn next(responses: &mut Streaming<ConnectResponse>) -> anyhow::Result<Option<Event>> {
    let response = timeout(SILENCE_MAX, responses.message()).await.ok();
    // Worth another attempt, even before the first tunnel.
    let gone = |text: &str| rpc::Error::from(Status::unavailable(text));
    let response =
        response.ok_or_else(|| gone(&format!("the node has been silent for {} s", SILENCE_MAX.as_secs())))?;
    Ok(response.map_err(rpc::Error::from)?.ok_or_else(|| gone("the node has ended the call"))?.event)
}

async fn follow(
    responses: &mut Streaming<ConnectResponse>,
    tunnel: &Tunnel,
    host: &ClientHost,
    moved: &Notify,
) -> anyhow::Result<String> {
    loop {
        match next(responses).await? {
            Some(Event::Packets(packets)) => tunnel.receive_packets(&packets),
            Some(Event::AddService(added)) => host.serve(added.service.unwrap_or_default()),
            Some(Event::DeleteService(deleted)) => host.stop_serving(&deleted.name),
            Some(Event::DeleteGateway(_)) => moved.notify_one(),
            Some(Event::Message(told)) => output::warning(&plain(&told.message)),
            Some(Event::Disconnect(told)) if told.message.is_empty() => return Ok(String::new()),
            Some(Event::Disconnect(told)) => return Ok(format!(": {}", plain(&told.message))),
            None => {}
            // No node sends these. A new call gets the whole state.
            Some(_) => bail!("the node has changed the tunnel"),
        }
    }
}

type Udp = (Arc<Endpoint>, UdpSocket);

/// Makes the tunnel that the state describes.
fn open(state: &ConnectionState, arguments: &Arguments) -> anyhow::Result<(Tunnel, Arc<ClientHost>, Option<Udp>)> {
    let network = |text: Option<&String>| text.and_then(|text| text.parse::<Ipv4Net>().ok());
    let gateway = state.gateways.first().context("the node names no gateway")?;
    let own = network(state.addresses.first().map(|address| &address.v4)).context("the node gives no IPv4 address")?;
    let name_server = state.dns.iter().flat_map(|dns| &dns.servers).find_map(|server| server.parse().ok());
    let name_server: Ipv4Addr = name_server.context("the node names no name server")?;
    let key = PrivateKey::from_bytes(&state.x25519_key).context("the node gives no key")?;
    let udp = match (arguments.transport, udp_address(gateway)) {
        (Transport::Tls, _) | (_, None) => None,
        // The machine may lack that version of IP, for example.
        (Transport::Auto, Some((address, peer))) => bind(key, address, peer).ok(),
        (Transport::Udp, Some((address, peer))) => Some(bind(key, address, peer).context("opening a UDP socket")?),
    };
    if udp.is_none() && !state.carries_packets {
        return Err(UsageError("--transport: the node doesn't offer it".to_owned()).into());
    }
    let (wireguard, udp) = udp.unzip();
    let host = Arc::new(ClientHost::new(own.addr(), name_server, arguments));
    let tunnel = Tunnel::new(Settings {
        address: own.addr(),
        local: own,
        peer: name_server,
        remote: network(gateway.cid_rs.first()).context("the gateway has no IPv4 range")?,
        wireguard,
        has_stream: state.carries_packets,
        budget: Budget::new(BUFFER_BYTES_MAX),
        host: host.clone(),
    });
    Ok((tunnel, host, udp))
}

fn udp_address(gateway: &Gateway) -> Option<(SocketAddr, [u8; 32])> {
    let wireguard = gateway.wireguard.as_ref()?;
    let address = SocketAddr::new(gateway.addresses.first()?.parse().ok()?, wireguard.port.try_into().ok()?);
    Some((address, STANDARD.decode(&wireguard.public_key).ok()?.try_into().ok()?))
}

fn bind(key: PrivateKey, to: SocketAddr, peer_key: [u8; 32]) -> std::io::Result<(WireGuard, Udp)> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    let endpoint = Endpoint::new(key, &socket)?;
    Ok((WireGuard { endpoint: endpoint.clone(), peer_key, peer_address: Some(to) }, (endpoint, socket)))
}

/// Says how packets travel, whenever that changes.
async fn tell_path(tunnel: &Tunnel, transport: Transport) {
    let mut told = None;
    loop {
        sleep(PATH_EVERY).await;
        let path = tunnel.path();
        match (std::mem::replace(&mut told, path) != path, path) {
            (true, Some(Path::Udp)) => output::note("packets travel by WireGuard"),
            (true, Some(Path::Stream)) if transport == Transport::Auto => {
                output::note("UDP doesn't reach the node: packets travel over TLS");
            }
            _ => {}
        }
    }
}
