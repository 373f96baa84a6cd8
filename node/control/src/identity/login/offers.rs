//! What the portal tells a person about one Service: whether it is for them, its models' prices, and its CA.

use std::sync::Arc;

use octelium_actors::{
    router::{EffectiveConfig, Route, models::Target},
    sessions::SessionEntry,
};
pub use octelium_llm::{Protocol, model::Mode as ModelMode};
use octelium_llm::{
    model::Facts,
    price::{Kind, Options},
};

use super::{Logins, Reason, Refusal};
use crate::{Control, identity::caller_view::CallerView};

/// Returns the cluster's CA in PEM, if that signs the certificate of this host.
pub type OwnAuthority = Box<dyn Fn(&Control, &str) -> Option<String> + Send + Sync>;

/// A name that callers ask for, as its first target serves it.
#[derive(Default)]
pub struct Model {
    pub name: String,
    pub mode: ModelMode,
    /// For a million tokens of input and of output, in millionths of a dollar. `None` if unknown, or not sold by tokens.
    pub rates: Option<[u64; 2]>,
    /// Whether another of its targets has other rates.
    pub has_other_rates: bool,
    /// The most tokens of input.
    pub context: Option<u32>,
}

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
    ) -> Result<Vec<Model>, Refusal> {
        let now = self.now_unix();
        let describe = move |name: String| {
            let found = config.as_ref().and_then(|config| config.models.as_ref()?.find(&name));
            let (Some(found), Some(service)) = (found, &route.llm) else { return Model { name, ..Model::default() } };
            let look_up = |target: &Arc<Target>| -> (Option<[u64; 2]>, Facts) {
                let found = target.look_up(&target.model_for(&name), &service.prices);
                let price = found.price.as_ref().map(|(price, _)| price.at(now)).filter(|price| !price.is_by_unit());
                (
                    price.map(|price| [Kind::Input, Kind::Output].map(|kind| price.rate(kind, 1, Options::default()))),
                    found.facts,
                )
            };
            let mut all: Vec<_> = found.targets.iter().collect();
            all.sort_by_key(|target| target.is_standby);
            let all: Vec<_> = all.into_iter().map(look_up).collect();
            let (rates, facts) = all.first().copied().unwrap_or_default();
            let has_other_rates = all.iter().any(|(other, _)| *other != rates);
            Model { name, mode: facts.mode, rates, has_other_rates, context: facts.input_max }
        };
        let listing = self.0.one_listing(move || names.into_iter().map(describe).collect());
        listing.await.map_err(|status| Reason::Unavailable.because(status.message()))
    }

    /// The cluster's CA in PEM, if callers of this host must trust it.
    pub fn own_authority(&self, host: &str) -> Option<String> {
        self.0.hooks.own_authority.as_ref()?(&Control { inner: self.0.clone() }, host)
    }
}
