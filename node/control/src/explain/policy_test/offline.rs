//! Runs PolicyTests without a cluster. The manifests are applied to the state of a new one, which is only in memory.

use std::{collections::BTreeSet, sync::Arc};

use octelium_actors::rehearsal::Reader;
use octelium_api::{
    Kind, Object, config,
    control::{Change, PolicyTest, TestPoliciesResponse},
    core::{self, Config, Secret},
    edition::Edition,
    mcp,
    meta::Metadata,
    openapi, validate,
};
use octelium_consensus::{SealingKey, State};
use prost::Message;

use crate::{
    change::{
        admission::Runtime,
        clock::{Clock, Now},
        lint::Linter,
        plan::{Actor, Plan},
        rejection::Rejection,
    },
    cluster::bootstrap,
    explain::{compiled::Compiled, why::Rights},
    resources::apply::planned::{Planned, written},
};

/// A new cluster that has what some manifests need and can't contain.
pub struct Cluster {
    /// The Secrets and Configs that got made-up data, as the manifests name them without any.
    pub stand_ins: BTreeSet<(Kind, String)>,
    /// It is made for this run, and seals the data of Secrets.
    pub sealing: Arc<SealingKey>,
    plan: Plan,
    domain: Arc<str>,
}

impl Cluster {
    /// A cluster for the manifests of `objects`. It accepts containers and Kubernetes Services, since the real one may.
    ///
    /// # Errors
    /// If the built-in resources can't be made.
    pub fn new(domain: &str, edition: Edition, objects: &[&Object]) -> Result<Self, Rejection> {
        let (domain, sealing): (Arc<str>, _) = (domain.into(), Arc::new(SealingKey::generate()));
        let now = Now::at(Clock::system().unix());
        let namespaces = kubernetes_namespaces(objects);
        let plan = |state| {
            Plan::new(state, now, Actor::default(), domain.clone(), Some(Runtime::Kubernetes), Some(namespaces.clone()))
        };
        let mut first = plan(Arc::default());
        bootstrap::built_ins(&mut first, &domain, edition)?;
        let stand_ins = without_data(objects);
        stand_ins.iter().for_each(|(kind, name)| stand_in(&mut first, *kind, name));
        let plan = plan(written(&State::default(), first.into_proposal(&sealing)?.writes, now)?);
        Ok(Self { stand_ins, sealing, plan, domain })
    }

    /// Applies the manifests as `changes`, and runs the tests.
    ///
    /// # Errors
    /// Whatever a cluster would refuse the changes or the tests for.
    pub fn test(
        self,
        tests: &[PolicyTest],
        changes: Vec<Change>,
        linter: &dyn Linter,
        reader: Arc<dyn Reader>,
    ) -> Result<TestPoliciesResponse, Rejection> {
        let planned = Planned::of(self.plan, changes, &self.sealing, Some(linter))?;
        let built_ins = Compiled::new(planned.before.clone(), &self.domain, self.sealing);
        super::run(tests, planned, &built_ins, reader, &Rights::ALL)
    }
}

fn kubernetes_namespaces(objects: &[&Object]) -> Arc<[String]> {
    let mut namespaces = BTreeSet::new();
    for object in objects {
        let Object::Service(service) = object else { continue };
        let configs = service.spec.iter().flat_map(config::all);
        namespaces
            .extend(configs.filter_map(|(_, config)| Some(config::kubernetes_service(config)?.namespace.clone())));
    }
    namespaces.into_iter().collect()
}

/// Their data belongs in no repository, and no rule can read it. Any other name that is missing is a mistake.
fn without_data(objects: &[&Object]) -> BTreeSet<(Kind, String)> {
    let references = objects.iter().flat_map(|object| validate::references(object));
    let mut missing: BTreeSet<_> = references.filter(|to| to.kind.has_data()).map(|to| (to.kind, to.name)).collect();
    for object in objects {
        let id = (object.kind(), object.name().to_owned());
        match object {
            Object::Secret(Secret { data: None, .. }) | Object::Config(Config { data: None, .. }) => missing.insert(id),
            _ => missing.remove(&id),
        };
    }
    // Operations and tools come from these, so a stand-in would let tests pass that the real one fails.
    let specs =
        objects.iter().filter_map(|object| if let Object::Service(it) = object { it.spec.as_ref() } else { None });
    for spec in specs {
        let document = openapi::block(spec).map(|block| block.from_config.as_str());
        for name in document.into_iter().chain(mcp::pins_config(spec)) {
            missing.remove(&(Kind::Config, name.to_owned()));
        }
    }
    missing
}

fn stand_in(plan: &mut Plan, kind: Kind, name: &str) {
    let metadata = Some(Metadata { name: name.to_owned(), ..Metadata::default() });
    let (id, data) = if kind == Kind::Secret {
        (plan.make(Secret { metadata, spec: Some(Default::default()), ..Secret::default() }), b"stand-in".to_vec())
    } else {
        let data = core::config::Data { r#type: Some(core::config::data::Type::Value("{}".to_owned())) };
        (plan.make(Config { metadata, spec: Some(Default::default()), ..Config::default() }), data.encode_to_vec())
    };
    plan.set_secret(&id, data);
}
