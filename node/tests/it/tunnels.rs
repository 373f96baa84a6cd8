//! Connected Sessions: `octelium connect` serves upstreams and reaches Services through a real node.

mod bad_clients;
mod clock;
mod drain;
mod nat;
mod nodes;
mod private;
pub mod program;
mod protocol;
mod proxy;
pub mod raw;
mod reaching;
mod serving;

use serde_json::{Value, json};

use crate::support::manifest::{merge, service};

/// An anonymous Service whose upstream the User `host` serves; `more` is laid over its spec.
fn served(name: &str, url: &str, more: Value) -> Value {
    let mut spec = json!({ "isAnonymous": true, "authorization": null, "config": { "upstream": { "user": "host" } } });
    merge(&mut spec, more);
    let mut resource = service(name, url, spec);
    if resource["spec"]["isAnonymous"] == true {
        merge(&mut resource["spec"], json!({ "authorization": null }));
    }
    resource
}

/// For a Credential whose Sessions may connect.
pub fn of_clients() -> Value {
    json!({ "sessionType": "CLIENT" })
}
