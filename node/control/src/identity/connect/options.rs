//! What a client asks for in the first message of `Connect`, checked.

use std::{net::IpAddr, time::Duration};

use octelium_api::{
    core::session::status::{self, connection},
    meta::ObjectReference,
    name,
    user::{
        ConnectRequest,
        connect_request::{Initialize, Type, initialize},
    },
};
use tonic::{Status, Streaming};

use crate::change::rejection::Rejection;

const INITIALIZE_WITHIN: Duration = Duration::from_secs(10);
const SERVICES_MAX: usize = 256;
const PUBLISHED_MAX: usize = 128;
const PORT_START_DEFAULT: u16 = 23_000;

pub(super) struct Options {
    pub(super) serves_all: bool,
    /// The full names of the Services that it offers to serve.
    pub(super) services: Vec<String>,
    /// The port of its first listener.
    pub(super) port_start: u16,
    pub(super) carries_packets: bool,
    published: Vec<connection::PublishedService>,
    ignores_dns: bool,
}

impl Options {
    /// Waits for the first message. What can't be served is refused with INVALID_ARGUMENT, after which clients stop.
    pub(super) async fn receive(requests: &mut Streaming<ConnectRequest>) -> Result<Self, Status> {
        let first = tokio::time::timeout(INITIALIZE_WITHIN, requests.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("`initialize` didn't arrive in time"))??;
        match first.and_then(|request| request.r#type) {
            Some(Type::Initialize(initialize)) => Ok(Self::check(initialize)?),
            _ => Err(Status::invalid_argument("the first message must be `initialize`")),
        }
    }

    fn check(request: Initialize) -> Result<Self, Rejection> {
        let is_quic = request.connection_type() == initialize::ConnectionType::Quicv0;
        let serving = request.service_options.unwrap_or_default();
        for (is_wrong, path, message) in [
            (is_quic, "connectionType", "QUIC is not supported; leave out --tunnel-mode, for WireGuard"),
            (request.e_ssh_enable, "eSSHEnable", "SSH is not supported yet; leave out --essh"),
            (request.e_socks5_enable, "eSOCKS5Enable", "SOCKS5 is not supported yet; leave out --esocks5"),
            (!serving.label_selector.is_empty(), "serviceOptions.labelSelector", "is not supported; name the Services"),
        ] {
            if is_wrong {
                return Err(Rejection::at(path, message));
            }
        }
        if serving.services.len() > SERVICES_MAX {
            return Err(Rejection::at("serviceOptions.services", format!("more than {SERVICES_MAX}; use --serve-all")));
        }
        if request.published_services.len() > PUBLISHED_MAX {
            return Err(Rejection::at("publishedServices", format!("more than {PUBLISHED_MAX}")));
        }
        let services = serving.services.iter().map(|service| full_name("serviceOptions.services", &service.name));
        Ok(Self {
            serves_all: serving.serve_all,
            services: services.collect::<Result<_, _>>()?,
            port_start: match serving.port_start {
                0 => PORT_START_DEFAULT,
                given => port("serviceOptions.portStart", given.into())?,
            },
            carries_packets: request.carries_packets,
            published: request.published_services.into_iter().map(published).collect::<Result<_, _>>()?,
            ignores_dns: request.ignore_dns,
        })
    }

    /// The members of `status.connection` that repeat the request.
    pub(super) fn connection(&self) -> status::Connection {
        let requested = self.services.iter().map(|service| connection::service_options::RequestedService {
            service_ref: Some(by_name(service.clone())),
            namespace_ref: None,
        });
        status::Connection {
            l3_mode: connection::L3Mode::V4.into(),
            r#type: connection::Type::Wireguard.into(),
            service_options: (self.serves_all || !self.services.is_empty()).then(|| connection::ServiceOptions {
                serve_all: self.serves_all,
                requested_services: requested.collect(),
                port_start: self.port_start.into(),
            }),
            published_services: self.published.clone(),
            ignore_dns: self.ignores_dns,
            ..status::Connection::default()
        }
    }
}

fn published(service: initialize::PublishedService) -> Result<connection::PublishedService, Rejection> {
    let address = match service.address.as_str() {
        "" | "localhost" => "localhost".to_owned(),
        text if text.parse::<IpAddr>().is_ok() => service.address,
        _ => return Err(Rejection::at("publishedServices.address", "must be an IP address or `localhost`")),
    };
    Ok(connection::PublishedService {
        service_ref: Some(by_name(full_name("publishedServices.name", &service.name)?)),
        port: port("publishedServices.port", service.port.into())?.into(),
        address,
    })
}

fn port(path: &str, number: i64) -> Result<u16, Rejection> {
    let port = u16::try_from(number).ok().filter(|port| *port != 0);
    port.ok_or_else(|| Rejection::at(path, format!("{number} is not a port from 1 to 65535")))
}

fn full_name(path: &str, text: &str) -> Result<String, Rejection> {
    let (service, namespace) = name::split_service(text);
    match name::is_plain(service) && name::is_plain(namespace) {
        true => Ok(format!("{service}.{namespace}")),
        false => Err(Rejection::at(path, "must be the name of a Service, like `api` or `orders.payments`")),
    }
}

/// The Service needn't exist yet.
fn by_name(name: String) -> ObjectReference {
    ObjectReference { kind: "Service".to_owned(), name, ..ObjectReference::default() }
}
