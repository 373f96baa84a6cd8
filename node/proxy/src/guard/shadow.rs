//! Runs each [shadow](crate::decision::shadow) guard alone, on a copy of what the real ones let pass.

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use octelium_actors::router::guards::Guard;
use octelium_guard::Shape;
use octelium_http::{Body, Response};
use octelium_plugins::buffer;

use super::{Guards, Leg, Outcome, selected};
use crate::{
    RouteContext,
    decision::shadow::{
        Kind, Shadows, Verdict,
        mirror::{NO_ROOM, mirror},
    },
    exchange::Exchange,
    inbound::body,
    protocol::Protocol,
    respond::{Code, Rejection},
};

/// One leg of a shadow guard whose condition holds.
pub(crate) struct Trial {
    shadows: Rc<Shadows>,
    guard: Arc<Guard>,
    leg: Leg,
    /// Only this guard. It is of no protocol, so it can reach neither the call nor its record.
    guards: Rc<Guards>,
}

pub(crate) fn select(cx: RouteContext<'_>, exchange: &mut Exchange, guards: &[Arc<Guard>]) -> Vec<Trial> {
    let RouteContext { proxy, route, .. } = cx;
    let mut trials = Vec::new();
    for guard in guards {
        let shadows = Shadows::of(proxy, exchange, route);
        let legs = [(Leg::Request, guard.on_request), (Leg::Response, guard.on_response)];
        let all = selected(exchange, route, std::slice::from_ref(guard));
        for leg in legs.into_iter().filter_map(|(leg, is_on)| is_on.then_some(leg)) {
            match &all {
                Ok(all) if all.is_empty() => {}
                Ok(all) => {
                    let guards = Rc::new(Guards {
                        protocol: Protocol::Http,
                        owner: shadows.owner(),
                        reserver: body::Reserver::spare(shadows.owner()),
                        ..Guards::new(cx, exchange, all.clone())
                    });
                    trials.push(Trial { shadows: shadows.clone(), guard: guard.clone(), leg, guards });
                }
                Err(rejection) => shadows.note(Kind::Guard(leg), guard.name.clone(), rejection.clone().into()),
            }
        }
    }
    trials
}

/// Starts those that read this request's body.
pub(crate) fn request(trials: &[Trial], body: &Bytes, shape: fn(&Guard) -> Option<Shape>) {
    for trial in trials.iter().filter(|trial| trial.leg == Leg::Request && shape(&trial.guard).is_some()) {
        let (guards, body) = (trial.guards.clone(), buffer::counted(body.clone(), trial.guards.reserver.reserve()));
        trial.spawn(async move {
            let body = guards.whole(Leg::Request, body?, shape).await?;
            for verdict in guards.all.iter().filter_map(|one| guards.in_parallel(one, body.clone(), shape)) {
                verdict.await?;
            }
            Ok(())
        });
    }
}

/// Starts those that read responses. `guarded` is what the protocol does with real guards.
pub(crate) fn response<F: Future<Output = Result<Response, Rejection>> + 'static>(
    trials: &[Trial],
    response: &mut Response,
    guarded: impl Fn(Rc<Guards>, Response) -> F,
) {
    for trial in trials.iter().filter(|trial| trial.leg == Leg::Response) {
        let body = mirror(&mut response.body, trial.guards.reserver.reserve());
        let copy = Response { headers: response.headers.clone(), body, ..Response::new(response.status) };
        let (guards, guarding) = (trial.guards.clone(), guarded(trial.guards.clone(), copy));
        trial.spawn(async move {
            let drained = drain(guarding.await?.body).await;
            guards.failure.take().map_or(drained, Err)
        });
    }
}

/// A stream is guarded as it is read.
async fn drain(mut body: Body) -> Result<(), Rejection> {
    while let Some(piece) = body.next().await {
        if piece == Err(NO_ROOM) {
            return Err(Rejection::new(Code::Overloaded, NO_ROOM.to_string()));
        }
    }
    Ok(())
}

impl Trial {
    fn spawn(&self, work: impl Future<Output = Result<(), Rejection>> + 'static) {
        let guards = self.guards.clone();
        self.shadows.spawn(Kind::Guard(self.leg), self.guard.name.clone(), async move {
            match work.await {
                // The response broke off, as it would have anyway.
                Ok(()) | Err(Rejection { code: Code::UpstreamClosed, .. }) => {}
                Err(rejection) => return Some(rejection.into()),
            }
            let outcome = guards.record.0.borrow().first().map(|(.., outcome)| *outcome);
            match outcome? {
                Outcome::Modified => Some(Verdict::Modified("it would have replaced text".to_owned())),
                Outcome::Error => Some(Verdict::Unknown("its moderation service gave no verdict".to_owned())),
                // A denial is a rejection.
                Outcome::Pass | Outcome::Denied => None,
            }
        });
    }
}
