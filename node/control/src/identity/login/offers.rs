//! What the portal tells a person about one Service: whether it is for them, its models' prices, and its CA.

use std::sync::Arc;

use octelium_actors::{
    router::{EffectiveConfig, Route},
    sessions::SessionEntry,
};
use octelium_api::control::OfferedModel;
pub use octelium_llm::Protocol;

use super::{Logins, Reason, Refusal};
use crate::{Control, identity::caller_view::CallerView, reports::offered_models};

/// Returns the cluster's CA in PEM, if that signs the certificate of this host.
pub type OwnAuthority = Box<dyn Fn(&Control, &str) -> Option<String> + Send + Sync>;

impl Logins {
    /// A public Service in the person's list. Any other isn't found.
    pub fn offered(&self, session: &Arc<SessionEntry>, service: &str) -> Result<Arc<Route>, Refusal> {
        let view = CallerView::of(&self.0, session.clone());
        let route = view.find("", service).ok().and_then(|stored| view.routes.service(stored.object.name()));
        let route = route.filter(|route| route.is_public).cloned();
        route.ok_or_else(|| Reason::NotFound.because("the person has no such public Service"))
    }

    /// Looks up the names of a Service's list in the configuration that has served that.
    pub async fn describe_models(
        &self,
        route: Arc<Route>,
        config: Option<Arc<EffectiveConfig>>,
        names: Vec<String>,
    ) -> Result<Vec<OfferedModel>, Refusal> {
        let now = self.now_unix();
        let describe = move |name| offered_models::describe(&route, config.as_deref(), name, now);
        let listing = self.0.one_listing(move || names.into_iter().map(describe).collect());
        listing.await.map_err(|status| Reason::Unavailable.because(status.message()))
    }

    /// The cluster's CA in PEM, if callers of this host must trust it.
    pub fn own_authority(&self, host: &str) -> Option<String> {
        self.0.hooks.own_authority.as_ref()?(&Control { inner: self.0.clone() }, host)
    }
}
