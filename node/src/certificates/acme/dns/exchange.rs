//! Sends DNS messages. They go over TCP, which every server has (RFC 7766), and which neither truncates nor is easily spoofed.

use std::{io, net::SocketAddr, time::Duration};

use hickory_proto::{
    op::{Message, Query, ResponseCode},
    rr::{Name, RecordType},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::certificates::acme::failure::Failure;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The response of the first server that gives one.
pub(crate) async fn send(servers: &[SocketAddr], message: &Message) -> Result<Vec<u8>, Failure> {
    let bytes = message.to_vec().map_err(Failure::local)?;
    let framed = [&u16::try_from(bytes.len()).map_err(Failure::local)?.to_be_bytes()[..], &bytes].concat();
    let mut failure = Failure::local("no DNS server is known");
    for server in servers {
        let exchange = async {
            let mut stream = TcpStream::connect(server).await?;
            stream.write_all(&framed).await?;
            let mut response = vec![0; stream.read_u16().await?.into()];
            stream.read_exact(&mut response).await?;
            io::Result::Ok(response)
        };
        match timeout(ANSWER_WITHIN, exchange).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(response) => return Ok(response),
            Err(error) => failure = Failure::local(format!("the DNS server {server} doesn't answer over TCP: {error}")),
        }
    }
    Err(failure)
}

/// A name that doesn't exist has no answers, and is no failure.
pub(crate) async fn lookup(servers: &[SocketAddr], name: &Name, record_type: RecordType) -> Result<Message, Failure> {
    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name.clone(), record_type));
    let failed = |what: String| Failure::local(format!("the lookup of {record_type} {name} failed: {what}"));
    let response = Message::from_vec(&send(servers, &query).await?).map_err(|error| failed(error.to_string()))?;
    match response.metadata.response_code {
        ResponseCode::NoError | ResponseCode::NXDomain => Ok(response),
        code => Err(failed(code.to_string())),
    }
}

/// The zone that holds `name`.
pub(crate) async fn zone_of(servers: &[SocketAddr], name: &Name) -> Result<Name, Failure> {
    let mut candidate = name.clone();
    while !candidate.is_root() {
        // Behind a CNAME, the response may be about another zone.
        let response = lookup(servers, &candidate, RecordType::SOA).await?;
        let mut records = response.answers.iter().chain(&response.authorities);
        if let Some(soa) = records.find(|record| record.record_type() == RecordType::SOA && record.name.zone_of(name)) {
            return Ok(soa.name.clone());
        }
        candidate = candidate.base_name();
    }
    Err(Failure::local(format!("no zone holds {name}")))
}
