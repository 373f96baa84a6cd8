//! Makes the console's calls of the control API. Each is admitted and recorded like one that came over gRPC.

use std::{cell::RefCell, rc::Rc};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderValue, StatusCode};
use octelium_api::fields::MEANS;
use octelium_http::Response;
use octelium_policy::BoundedMap;
use octelium_portal::console::api::{Call as Asked, Failure, Need};
use octelium_proxy::{Now, Proxy, console_call, exchange::Request, respond, share};
use tokio::sync::mpsc;
use tonic::Code;

use super::{
    call::{Call, Entrance, Refusal},
    control::ControlEndpoints,
};

/// A page that updates itself leaves a record of each of its calls this often, so that it can't fill the log.
const RECORD_EVERY_SECONDS: i64 = 300;
const REMEMBERED_MAX: usize = 4096;

thread_local! {
    /// When this worker last recorded a Session's call of a method, for the page whose URL has this digest.
    static RECORDED: RefCell<BoundedMap<(u128, &'static str, u64), i64, REMEMBERED_MAX>> = RefCell::default();
}

/// The calls of one request for a page.
pub struct Calls<'a> {
    pub endpoints: &'a ControlEndpoints,
    pub proxy: &'a Rc<Proxy>,
    pub page: &'a Request,
    /// Whether the page's script has asked, and no person.
    pub is_update: bool,
}

impl Calls<'_> {
    /// Ends when the page is made.
    pub async fn serve(&self, mut calls: mpsc::Receiver<Asked>) {
        let answering = stream::poll_fn(|cx| calls.poll_recv(cx)).for_each_concurrent(None, |call| async move {
            let answer = self.answer(&call).await;
            call.reply.send(answer).ok(); // the page may have failed meanwhile
        });
        answering.await;
    }

    async fn answer(&self, asked: &Asked) -> Result<Bytes, Failure> {
        let entrance = Entrance::Console { control: self.endpoints, proxy: self.proxy, token: asked.caller };
        let mut call = Call::begin(entrance, || console_call::exchange(self.proxy, self.page, asked.path));
        let answer = match call.admit().await {
            Ok(_) if asked.need == Need::Right => {
                call.exchange().outcome.is_unrecorded = true;
                return Ok(Bytes::new());
            }
            Ok(admitted) => {
                call.exchange().outcome.is_unrecorded = !call.is_audited() && !self.needs_record(asked);
                let mut metadata = asked.metadata.clone();
                metadata.insert(MEANS, HeaderValue::from_static("the console"));
                call.unary(admitted, metadata, &asked.message).await
            }
            Err(refusal) => return Err(refuse(call, refusal, asked)),
        };
        let answer = match answer {
            Ok(answer) => {
                call.respond(Response::new(StatusCode::OK));
                answer
            }
            Err(refusal) => {
                let status = refusal.status.clone();
                call.refuse(refusal, Response::new(StatusCode::OK));
                Err(status)
            }
        };
        answer.map_err(Failure::from)
    }

    fn needs_record(&self, asked: &Asked) -> bool {
        // Anyone can claim to be the script, so only a true repetition is spared.
        let url = share::key(self.page.target.as_str());
        let (key, now) = ((asked.caller.session, asked.path, url), Now::read().unix);
        RECORDED.with_borrow_mut(|recorded| {
            if self.is_update && recorded.get(&key).is_some_and(|at| (0..RECORD_EVERY_SECONDS).contains(&(now - at))) {
                return false;
            }
            recorded.sweep_before_growth(|at| now - at < RECORD_EVERY_SECONDS);
            recorded.insert(key, now);
            true
        })
    }
}

/// Says in a person's words why a call wasn't admitted.
fn refuse(mut call: Call<'_>, refusal: Refusal, asked: &Asked) -> Failure {
    let method = asked.path.rsplit('/').next().unwrap_or_default();
    let mut failure = match refusal.rejection.code {
        respond::Code::Denied => {
            Failure::new(Code::PermissionDenied, format!("you may not call `{method}`, which this needs"))
        }
        respond::Code::Unauthenticated => Failure::new(Code::Unauthenticated, "your Session has ended; log in again"),
        _ => Failure::new(Code::Unavailable, "this node can't decide calls now; see `octeliumctl get nodes`"),
    };
    if call.is_audited() {
        call.note_denied(&asked.message);
    }
    match asked.need {
        Need::Answer => failure.decision = call.exchange().request.id.to_string(),
        Need::AnswerIfAllowed | Need::Right => call.exchange().outcome.is_unrecorded = true,
    }
    call.refuse(refusal, Response::new(StatusCode::OK));
    failure
}
