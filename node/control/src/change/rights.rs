//! Which other methods the caller of a method may call, so that this one is no way around the Policies.

use std::sync::Arc;

use octelium_api::Kind;
use octelium_policy::{Grpc, OwnedRequest};

use crate::change::{clock::Now, lockout::ApiAccess, plan::Actor, store::Store};

pub const CORE: &str = "octelium.api.main.core.v1.MainService";
pub const CONTROL: &str = "octelium.control.v1.ControlService";

pub struct Rights {
    /// `None` where nobody calls: then nothing is allowed.
    caller: Option<(ApiAccess, Arc<OwnedRequest>)>,
    now: Now,
}

impl Rights {
    /// As they are now. This compiles the caller's policies.
    pub fn of(store: &Store, actor: &Actor) -> Self {
        let access = actor.session_uid().map(|session| ApiAccess::at(&store.state(), session, &store.domain));
        Self { caller: access.zip(actor.call.clone()), now: store.now() }
    }

    /// Whether a call like the present one would be allowed, if it were of this method. `service` is the full name.
    pub fn may(&self, service: &str, method: &str) -> bool {
        let (package, short) = service.rsplit_once('.').unwrap_or_default();
        let method = Grpc { package, service: short, service_full_name: service, method };
        self.caller.as_ref().is_some_and(|(access, call)| access.decide(&call.calling(method), self.now).is_ok())
    }

    /// Whether the caller may read all resources of a kind.
    pub fn may_read(&self, kind: Kind) -> bool {
        let verb = if kind == Kind::ClusterConfig { "Get" } else { "List" };
        self.may(CORE, &format!("{verb}{kind}"))
    }
}
