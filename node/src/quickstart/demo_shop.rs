//! The demo shop: three orders, which can be refunded. `docs/quickstart/5-shop.yaml` has its OpenAPI document.

use std::cell::Cell;

use http::{Method, StatusCode};
use octelium_http::{Request, Response};
use serde_json::{Value, json};

use super::demo_model::json_response;

/// The name under which the quickstart's node finds it.
pub const HOST: &str = "demo-shop.internal";
/// The Service that publishes it.
pub const SERVICE: &str = "demo-shop.default";
const BODY_BYTES_MAX: usize = 4 << 10;

/// Customers, items and prices in cents. An order's ID is its position, from 1.
const ORDERS: [(&str, &str, u64); 3] = [("ann", "Coffee grinder", 4900), ("bob", "Teapot", 2500), ("ann", "Mug", 900)];

/// What has been refunded of each order, in cents.
#[derive(Default)]
pub struct Shop([Cell<u64>; ORDERS.len()]);

type Outcome = Result<Value, (StatusCode, &'static str)>;

impl Shop {
    pub async fn respond(&self, request: Request) -> Response {
        let body = request.body.collect(BODY_BYTES_MAX).await.unwrap_or_default();
        match self.answer(&request.method, &request.target, &body) {
            Ok(value) => json_response(StatusCode::OK, &value),
            Err((status, message)) => json_response(status, &json!({ "message": message })),
        }
    }

    fn answer(&self, method: &Method, target: &str, body: &[u8]) -> Outcome {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        match (method, &path.split('/').collect::<Vec<_>>()[..]) {
            (&Method::GET, ["", "orders"]) => {
                let customer = query.split('&').find_map(|pair| pair.strip_prefix("customer="));
                let found = (0..ORDERS.len()).filter(|at| customer.is_none_or(|name| name == ORDERS[*at].0));
                Ok(json!({ "orders": found.map(|at| self.order(at)).collect::<Vec<_>>() }))
            }
            (&Method::GET, ["", "orders", id]) => Ok(self.order(position(id)?)),
            (&Method::POST, ["", "orders", id, "refunds"]) => self.refund(position(id)?, body),
            _ => Err((StatusCode::NOT_FOUND, "the demo shop has no such operation")),
        }
    }

    fn order(&self, at: usize) -> Value {
        let (customer, item, price) = ORDERS[at];
        json!({"id": at + 1, "customer": customer, "item": item, "priceCents": price, "refundedCents": self.0[at].get()})
    }

    fn refund(&self, at: usize, body: &[u8]) -> Outcome {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let cents = body["cents"].as_u64().ok_or((StatusCode::BAD_REQUEST, "`cents` must be a whole number"))?;
        let refunded = self.0[at].get().saturating_add(cents);
        if refunded > ORDERS[at].2 {
            return Err((StatusCode::CONFLICT, "the refunds would exceed the price"));
        }
        self.0[at].set(refunded);
        Ok(self.order(at))
    }
}

fn position(id: &str) -> Result<usize, (StatusCode, &'static str)> {
    let id = id.parse::<usize>().ok().filter(|id| (1..=ORDERS.len()).contains(id));
    id.map(|id| id - 1).ok_or((StatusCode::NOT_FOUND, "there is no such order"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refunds_add_up_to_the_price_at_most() {
        let shop = Shop::default();
        let refund = |id: u8, cents: u64| {
            let body = json!({ "cents": cents }).to_string();
            let order = shop.answer(&Method::POST, &format!("/orders/{id}/refunds"), body.as_bytes());
            order.map(|order| order["refundedCents"].as_u64().unwrap()).map_err(|(status, _)| status.as_u16())
        };
        let outcomes =
            [refund(3, 800), refund(3, 101), refund(3, u64::MAX), refund(3, 100), refund(0, 1), refund(4, 1)];
        assert_eq!(outcomes, [Ok(800), Err(409), Err(409), Ok(900), Err(404), Err(404)]);
        let of_ann = shop.answer(&Method::GET, "/orders?customer=ann", b"").unwrap();
        assert_eq!(of_ann["orders"], json!([shop.order(0), shop.order(2)]));
    }
}
