//! A request at the host that a private Service would have if it were public. Its caller is told of no such Service.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use octelium_actors::router::Route;
use octelium_api::{Kind, control::Explanation};
use octelium_http::Code;

use super::{Case, Rights, World};
use crate::explain::advice::{Adviser, elsewhere};

impl World {
    /// The private Service that `isPublic` would give this host.
    pub(super) fn private_at(&self, host: &str) -> Option<&Arc<Route>> {
        let domain = &*self.routes.domain;
        let labels = host.strip_suffix(domain).filter(|labels| labels.is_empty() || labels.ends_with('.'))?;
        self.routes.route(&format!("{labels}local.{domain}")).filter(|route| !route.is_public)
    }
}

impl Case {
    /// Names the Service to those who may read it. Others aren't even told that something is withheld.
    pub(super) fn name_private_service(&self, all: &mut Explanation, rights: &Rights) {
        let Some(route) = self.private.as_deref().filter(|_| all.code == Code::HostUnknown.text()) else { return };
        let name = &route.reference.name;
        if !rights.allows("GetService") && !rights.may_get(&self.state, Kind::Service, name) {
            return;
        }

        let now = UNIX_EPOCH + Duration::from_nanos(self.now_unix_nanos.unsigned_abs());
        let stored = self.state.get(Kind::Service, &route.uid);
        let adviser = stored.and_then(|stored| Adviser::new(&stored.object, route, None, now));
        let publish = adviser.and_then(|adviser| {
            adviser.set(
                "If its callers should reach it without a tunnel, make it public:",
                &["spec.isPublic=true".to_owned()],
            )
        });

        all.summary = format!("Service `{name}` is private, so it doesn't answer at this host.");
        all.detail = "the Service lacks `isPublic`".to_owned();
        all.remedies = elsewhere("Call it through `octelium connect`.").into_iter().chain(publish).collect();
        all.advice = octelium_api::why::advice(&all.remedies);
    }
}
