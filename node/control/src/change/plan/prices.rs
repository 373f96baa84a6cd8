//! Refuses changes that would leave models without the prices that they need, and keeps the choice of a table to those who may load one.
//! It also warns of models near their end.

use std::{cell::LazyCell, collections::HashMap};

use octelium_actors::router::models::{
    retirement,
    tables::{self, Prices},
};
use octelium_api::{Kind, Object, llm, long_form, name, prices};
use octelium_consensus::SealingKey;
use octelium_tokens::seal;
use tonic::Code;

use super::{Plan, Step, Warnings};
use crate::change::{
    rejection::Violation,
    rights::{CONTROL, FORBIDDEN},
};

/// How many Services of one change are compiled again for their retirements. Other changes wait for it.
const COMPILED_MAX: usize = 500;

impl Plan {
    pub(super) fn check_prices(&mut self, sealing: &SealingKey) {
        let forbidden = self.forbidden_url();
        self.violations.extend(forbidden);
        // A backup comes back as it was, and may bring its own table.
        if !self.is_restore {
            let found = [self.unpriced_targets(sealing), self.invalid_tables(sealing)];
            self.violations.extend(found.concat());
        }
    }

    fn forbidden_url(&self) -> Option<Violation> {
        let put = self.puts().find(|put| put.object.kind() == Kind::ClusterConfig)?;
        let stored = self.state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG);
        let is_changed = stored.and_then(|stored| prices::url_of(&stored.object)) != prices::url_of(&put.object);
        if !is_changed || self.actor.rights.as_ref().is_none_or(|rights| rights.may(CONTROL, "LoadPrices")) {
            return None;
        }
        let message = "you may not change where prices come from: that takes the right to call LoadPrices";
        let violation = Violation::coded(Code::PermissionDenied, format!("{}spec.prices", put.path), message);
        Some(Violation { reason: FORBIDDEN, ..violation })
    }

    pub(super) fn warn_of_retirements(&self, sealing: &SealingKey, warnings: &mut Warnings) {
        let prices = LazyCell::new(|| Prices::of_cluster(&self.state, sealing));
        let services = self.written_documents().filter_map(|put| match &put.object {
            Object::Service(service) if service.spec.as_ref().is_some_and(llm::is_served) => Some((put.id(), service)),
            _ => None,
        });
        for (id, service) in services.take(COMPILED_MAX) {
            let found = retirement::warnings(service, prices.tables().unwrap_or_default(), self.now.unix());
            warnings.entry(id).or_default().extend(found);
        }
    }

    fn unpriced_targets(&self, sealing: &SealingKey) -> Vec<Violation> {
        if self.unpriced.is_empty() {
            return Vec::new();
        }
        let prices = Prices::of_cluster(&self.state, sealing);
        let left = self.unpriced.iter().filter_map(|target| target.violation_with(&prices));
        left.map(|violation| Violation::at(violation.path.clone(), violation.message.clone())).collect()
    }

    /// Checks the Configs that get new data or a new Service. One that was invalid before doesn't hold up other changes.
    fn invalid_tables(&self, sealing: &SealingKey) -> Vec<Violation> {
        let puts = self.order.iter().filter_map(|id| match self.steps.get(id)? {
            Step::Put(put) if put.by_hand => Some(put),
            _ => None,
        });
        let stored_data = |name: &str| seal::open_data(sealing, self.state.by_name(Kind::Config, name)?);
        let (mut changed, mut adopted) = (HashMap::new(), HashMap::new());
        for put in puts {
            let name = put.object.name();
            if put.object.kind() == Kind::Config && put.secret.is_some() && put.secret != stored_data(name) {
                changed.insert(name.to_owned(), put);
            } else if let Some(config) = config_of(&put.object)
                && put.before.as_ref().and_then(|before| config_of(&before.object)).as_ref() != Some(&config)
            {
                adopted.insert(config, put);
            }
        }
        if changed.is_empty() && adopted.is_empty() {
            return Vec::new();
        }
        let check = |service: &Object| {
            let name = config_of(service)?;
            let (path, data) = match (changed.remove(&name), adopted.remove(&name)) {
                (Some(config), _) => (format!("{}data", config.path), config.secret.clone()),
                (None, adopter) => (format!("{}spec.config", adopter?.path), stored_data(&name)),
            };
            let error = tables::read_config(&data?).err()?;
            let message = format!("Service `{}` can't take its prices from Config `{name}`: {error}", service.name());
            Some(Violation::at(path, message))
        };
        self.services_concerned().into_iter().filter_map(check).collect()
    }
}

/// A Service's `prices.fromConfig`.
fn config_of(object: &Object) -> Option<String> {
    let Object::Service(service) = object else { return None };
    let spec = long_form::expanded(service.spec.as_ref()?);
    Some(llm::block(spec.config.as_ref()?)?.prices.as_ref()?.from_config.clone())
}
