//! A client inside the test, which sends what the test wants. Its packets travel on the call.

use std::{
    future::poll_fn,
    net::{Ipv4Addr, SocketAddrV4},
    sync::Arc,
};

use futures_util::stream;
use octelium_api::{
    network,
    user::{
        ConnectRequest, ConnectResponse, ConnectionState,
        connect_request::{Initialize, Type, initialize::ServiceOptions},
        connect_response::Event,
    },
};
use octelium_tunnel::{Budget, Datagram, Host, Settings, Stream, Tunnel, dns};
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use crate::support::{api::Api, soon};

pub const NAME_SERVER: SocketAddrV4 = SocketAddrV4::new(network::GATEWAY, dns::PORT);

/// A call of `Connect` that was answered with a state.
pub struct Opened {
    pub state: ConnectionState,
    pub requests: mpsc::Sender<Type>,
    pub responses: Streaming<ConnectResponse>,
}

pub fn serving_all() -> Initialize {
    let service_options = Some(ServiceOptions { serve_all: true, ..ServiceOptions::default() });
    Initialize { service_options, carries_packets: true, ..Initialize::default() }
}

pub async fn open(api: &Api, initialize: Initialize) -> Result<Opened, Status> {
    let (requests, mut queued) = mpsc::channel(4);
    requests.send(Type::Initialize(initialize)).await.unwrap();
    let sent = stream::poll_fn(move |cx| queued.poll_recv(cx).map(|kind| Some(ConnectRequest { r#type: Some(kind?) })));
    let mut responses = api.user().connect(sent).await?.into_inner();
    let Some(Event::State(state)) = responses.message().await?.unwrap().event else { panic!("no state") };
    Ok(Opened { state, requests, responses })
}

impl Opened {
    /// The next event that is no heartbeat, warning or packet.
    pub async fn event(&mut self) -> Result<Event, Status> {
        loop {
            match soon("an event", self.responses.message()).await?.expect("the call ends with a reason").event {
                None | Some(Event::Packets(_) | Event::Message(_)) => {}
                Some(event) => return Ok(event),
            }
        }
    }

    pub fn address(&self) -> Ipv4Addr {
        self.state.addresses[0].v4.strip_suffix("/32").unwrap().parse().unwrap()
    }

    /// Runs an IP stack on the call, which sends from `address`.
    pub fn carry_as(mut self, address: Ipv4Addr) -> Raw {
        let ((to_accept, accepted), (to_receive, received)) = (mpsc::channel(64), mpsc::channel(64));
        let tunnel = Tunnel::new(Settings {
            address,
            local: address.into(),
            peer: network::GATEWAY,
            remote: self.state.gateways[0].cid_rs[0].parse().unwrap(),
            wireguard: None,
            has_stream: true,
            budget: Budget::new(1 << 26),
            host: Arc::new(Queues(to_accept, to_receive)),
        });
        let carried = tunnel.clone();
        tokio::spawn(async move {
            let sending = async {
                while let Some(packets) = poll_fn(|cx| carried.poll_packets(cx)).await {
                    self.requests.send(Type::Packets(packets.into())).await.ok();
                }
            };
            let receiving = async {
                while let Ok(Some(response)) = self.responses.message().await {
                    if let Some(Event::Packets(packets)) = response.event {
                        carried.receive_packets(&packets);
                    }
                }
            };
            tokio::select! { () = sending => {}, () = receiving => carried.close(), _ = carried.run() => {} }
        });
        Raw { tunnel, address, accepted, received }
    }

    pub fn carry(self) -> Raw {
        let address = self.address();
        self.carry_as(address)
    }
}

/// A client that accepts connections at any port.
pub struct Raw {
    pub tunnel: Tunnel,
    pub address: Ipv4Addr,
    pub accepted: mpsc::Receiver<Stream>,
    received: mpsc::Receiver<Datagram>,
}

impl Raw {
    /// The name server's response to a question for an address.
    pub async fn ask(&mut self, name: &str) -> (Vec<u8>, Option<Ipv4Addr>) {
        let payload = dns::ask_address(1, name);
        self.tunnel.send(&Datagram {
            from: SocketAddrV4::new(self.address, 999),
            to: NAME_SERVER,
            payload: payload.clone(),
        });
        let response = soon("the name server's response", self.received.recv()).await.unwrap().payload;
        let address = dns::Query::parse(&payload).unwrap().address_in(&response);
        (response, address)
    }
}

struct Queues(mpsc::Sender<Stream>, mpsc::Sender<Datagram>);

impl Host for Queues {
    fn listens(&self, _: SocketAddrV4) -> bool {
        true
    }

    fn accept(&self, stream: Stream) {
        self.0.try_send(stream).ok();
    }

    fn receive(&self, _: &Tunnel, datagram: Datagram) {
        self.1.try_send(datagram).ok();
    }
}
