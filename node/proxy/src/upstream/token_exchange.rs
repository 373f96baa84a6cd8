//! One worker's copies of the tokens that the control plane has got by `userToken.exchange`.

use std::{cell::RefCell, pin::Pin, sync::Arc};

use http::HeaderValue;
use octelium_actors::router::{
    Route,
    token_exchange::{Error, Request, Subject, Token, holder},
    user_token::UserClient,
};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_policy::BoundedMap;

use super::user_token::bearer;
use crate::{
    Now,
    decision::in_flight,
    exchange::Exchange,
    respond::{Code, Rejection},
};

const COPIES_MAX: usize = 1024;
/// How soon a worker asks again, since the provider may have been changed.
const KEPT_SECONDS: i64 = 60;

/// Asks the control plane for a token.
pub type Ask = Box<dyn Fn(Request) -> Pin<Box<dyn Future<Output = Result<Token, Error>>>>>;

#[derive(PartialEq, Eq, Hash)]
struct Key {
    holder: u128,
    service: u128,
    binding: String,
}

pub(crate) struct ExchangedTokens {
    ask: Ask,
    /// Each header, and when it is due.
    copies: RefCell<BoundedMap<Key, (HeaderValue, i64), COPIES_MAX>>,
}

fn rejection(error: Error) -> Rejection {
    match error {
        Error::Refused(told) => Rejection::new(Code::ExchangeRefused, told),
        Error::Unavailable(cause) => Rejection::new(Code::TokenUnavailable, cause),
    }
}

impl ExchangedTokens {
    pub(super) fn new(ask: Ask) -> Self {
        Self { ask, copies: RefCell::default() }
    }

    /// The `Authorization` for the caller. `refused` is a token that the upstream has answered with 401.
    pub(super) async fn get(
        &self,
        client: &Arc<UserClient>,
        exchange: &mut Exchange,
        route: &Route,
        refused: Option<String>,
    ) -> Result<HeaderValue, Rejection> {
        let session = exchange
            .disclosed_session()
            .ok_or_else(|| Rejection::new(Code::TokenUnavailable, "userToken needs a User"))?;
        Subject::of(session, client.block.exchange.as_ref().map_or("", |it| &it.identity_provider))
            .map_err(rejection)?;
        let key = Key { holder: holder(session), service: route.uid_number, binding: client.binding.clone() };
        let now = Now::read().unix;
        let copy = self.copies.borrow().get(&key).cloned();
        if let Some((header, _)) = copy.filter(|(_, due)| refused.is_none() && now < *due) {
            return Ok(header);
        }
        self.copies.borrow_mut().remove(&key);
        let request = Request { service: route.uid.clone(), client: client.clone(), session: session.clone(), refused };
        let mut asking = (self.ask)(request);
        let token = in_flight::or_revoked(exchange, Pin::new(&mut asking)).await?.map_err(rejection)?;
        let header = bearer(&token.text)
            .ok_or_else(|| Rejection::new(Code::TokenUnavailable, "the token isn't valid in a header"))?;
        self.copies.borrow_mut().insert(key, (header.clone(), token.renew_unix.min(now + KEPT_SECONDS)));
        Ok(header)
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        Occupancy::new("exchanged_tokens", WhenFull::Evict, self.copies.borrow().count(), COPIES_MAX)
    }
}
