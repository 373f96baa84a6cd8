//! What a person is told about a Service: whether it is for them, its models' prices, and its CA.

use std::sync::Arc;

use octelium_actors::{
    router::{EffectiveConfig, Route},
    sessions::SessionEntry,
};
use octelium_api::{Kind, control::OfferedModel, name};
pub use octelium_llm::Protocol;
use tonic::Status;

use super::{Logins, Reason, Refusal};
use crate::{
    Control,
    change::rejection::Rejection,
    identity::caller_view::CallerView,
    reports::offered_models::{self, ModelList},
};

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

    /// The person's Services of models, or only the one that is `wanted`.
    pub(crate) async fn services_of_models(
        &self,
        session: &Arc<SessionEntry>,
        wanted: &str,
    ) -> Result<Vec<Arc<Route>>, Status> {
        if wanted.is_empty() {
            let mut all = self.services(session).await?;
            all.retain(|route| route.llm.is_some());
            return Ok(all);
        }

        if let Some(violation) = name::violation(Kind::Service, wanted) {
            return Err(Rejection::at("service", violation).into());
        }
        let view = CallerView::of(&self.0, session.clone());
        let full = view.find("", wanted)?.object.name();
        let route = view.routes.service(full).filter(|route| route.llm.is_some());
        let route = route.ok_or_else(|| Rejection::at("service", format!("`{full}` serves no models")))?;
        Ok(vec![route.clone()])
    }

    /// Some models that the person can ask for, for examples. Nothing is sent, so it is empty if only a request can tell.
    pub fn example_models(&self, session: &SessionEntry, route: &Route) -> Vec<OfferedModel> {
        offered_models::examples(route, session, self.0.store.now().unix_nanos())
    }

    /// Looks up the names of a Service's list in the configuration that has served that.
    pub async fn describe_models(
        &self,
        route: Arc<Route>,
        config: Option<Arc<EffectiveConfig>>,
        names: Vec<String>,
    ) -> Result<Vec<OfferedModel>, Refusal> {
        Ok(offered_models::describe_all(&self.0, route, ModelList { names, config }).await?)
    }

    /// The cluster's CA in PEM, if callers of this host must trust it.
    pub fn own_authority(&self, host: &str) -> Option<String> {
        self.0.hooks.own_authority.as_ref()?(&Control { inner: self.0.clone() }, host)
    }
}
