//! Gets a resource in protobuf form. The generated clients would drop the fields of a newer version.

use bytes::Bytes;
use octelium_api::{Kind, meta::GetOptions, rpc::BytesCodec};
use prost::Message;
use tonic::{Request, Response, Status, client::Grpc};

use crate::session::Authenticated;

/// That of a log entry, which no resource can exceed.
const BYTES_MAX: usize = 16 << 20;

/// Gets one resource. The name of the ClusterConfig is empty, as its request is.
pub(crate) async fn get(channel: Authenticated, kind: Kind, name: &str) -> Result<Response<Bytes>, Status> {
    let mut client = Grpc::new(channel).max_decoding_message_size(BYTES_MAX);
    client.ready().await.map_err(|error| Status::from_error(error.into()))?;
    let options = GetOptions { name: name.to_owned(), ..GetOptions::default() };
    let path = format!("/octelium.api.main.core.v1.MainService/Get{kind}").parse().expect("a kind's name is a word");
    client.unary(Request::new(options.encode_to_vec()), path, BytesCodec).await
}
