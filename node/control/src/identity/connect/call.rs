//! Both directions of a call of `Connect`, once its tunnel is open. The worker that has the client's connection polls
//! it, so packets on the call never pass through the control runtime.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use octelium_api::user::{ConnectRequest, ConnectResponse, connect_request, connect_response::Event};
use octelium_tunnel::Tunnel;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::Stream;
use tonic::{Status, Streaming};

/// An event, a heartbeat (`None`), or the status that ends the call.
pub(super) type Outgoing = Result<Option<Box<Event>>, Status>;

/// The responses of the call. Polling them also reads its requests.
pub(crate) struct Call {
    /// `None` once the client has ended its side.
    requests: Option<Streaming<ConnectRequest>>,
    events: mpsc::Receiver<Outgoing>,
    /// Set if the call carries the tunnel's packets.
    carried: Option<Tunnel>,
    /// Told when the client wants to stop.
    withdraw: Option<oneshot::Sender<()>>,
}

impl Call {
    pub(super) fn new(
        requests: Streaming<ConnectRequest>,
        events: mpsc::Receiver<Outgoing>,
        carried: Option<Tunnel>,
        withdraw: oneshot::Sender<()>,
    ) -> Self {
        Self { requests: Some(requests), events, carried, withdraw: Some(withdraw) }
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        use connect_request::{Initialize, Type};
        while let Some(requests) = &mut self.requests
            && let Poll::Ready(request) = Pin::new(requests).poll_next(cx)
        {
            match (request.transpose()?.map(|request| request.r#type), &self.carried) {
                (None, _) => self.requests = None,
                (Some(Some(Type::Packets(packets))), Some(tunnel)) => tunnel.receive_packets(&packets),
                (Some(Some(Type::KeepAlive(_))), _) => {}
                // The client offers and publishes nothing any more.
                (Some(Some(Type::Initialize(again))), _) if again == Initialize::default() => {
                    if let Some(withdraw) = self.withdraw.take() {
                        withdraw.send(()).ok(); // the tunnel may have ended
                    }
                }
                _ => {
                    return Err(Status::invalid_argument(
                        "only `keepAlive`, an empty `initialize`, and `packets` if agreed, may follow `initialize`",
                    ));
                }
            }
        }
        Ok(())
    }
}

impl Stream for Call {
    type Item = Result<ConnectResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.read(cx)?;
        let event = match (self.events.poll_recv(cx), &self.carried) {
            (Poll::Ready(None), _) => return Poll::Ready(None),
            (Poll::Ready(Some(outgoing)), _) => outgoing?.map(|event| *event),
            (Poll::Pending, None) => return Poll::Pending,
            (Poll::Pending, Some(tunnel)) => match ready!(tunnel.poll_packets(cx)) {
                Some(packets) => Some(Event::Packets(packets.into())),
                // The last event says why.
                None => return Poll::Pending,
            },
        };
        // Without `createdAt`, which the client would compare by a clock that may have been set back.
        Poll::Ready(Some(Ok(ConnectResponse { event, created_at: None })))
    }
}
