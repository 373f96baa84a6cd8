//! Where the pipeline meets the compression of responses.

use octelium_actors::router::Route;
use octelium_http::Response;

use super::body;
use crate::exchange::{self, Exchange};

/// Chooses the coding, and makes the tags of compressed responses that the caller has the upstream's own.
#[inline]
pub fn request(exchange: &mut Exchange) {
    if let Some(compression) = exchange.outcome.compression() {
        exchange.outcome.coding = compression.negotiate(&exchange.request.headers);
    }
    let exchange::Request { method, headers, .. } = &mut exchange.request;
    exchange.outcome.known_tags.decode(method, exchange.outcome.coding, headers);
}

/// A cache in phase PRE_AUTH compares tags too. It works only where there is one configuration.
pub fn before_authentication(exchange: &mut Exchange, route: &Route) {
    let config = exchange.request.known_config(route);
    if let Some(compression) = config.and_then(|config| config.compression.as_ref()) {
        let exchange::Request { method, headers, .. } = &mut exchange.request;
        exchange.outcome.known_tags.decode(method, compression.negotiate(headers), headers);
    }
}

#[inline]
pub fn response(exchange: &mut Exchange, response: &mut Response) {
    if let Some(compression) = exchange.outcome.compression() {
        compression.apply(exchange.outcome.coding, response, || body::reserve(&exchange.request));
        exchange.outcome.known_tags.confirm(response);
    }
}
