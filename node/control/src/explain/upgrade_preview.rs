//! Tells from a backup what an upgrade to this program changes, without a cluster.
//!
//! `contents` reads the backup into a state. Each resource is then checked and compiled as on a node, and shown as a `subject` to
//! the predicates in `changes`.

mod changes;
mod contents;
mod release;
mod subject;

use std::{collections::HashSet, fs::File, sync::Arc};

use octelium_actors::{
    policies::PolicyCache,
    router::{
        Route,
        compile::{self, Namespaces, Upstreams},
    },
};
use octelium_api::{Kind, manifest};
use octelium_consensus::{Row, State, Stored};
use prost_types::Timestamp;

use self::{changes::Touches, contents::Contents, subject::Subject};
pub use self::{
    changes::{CHANGES, Change},
    contents::Error,
    release::Release,
};
use crate::change::{draft::Draft, rights::accidental};

pub struct Preview {
    pub domain: String,
    pub created_at: Timestamp,
    /// The release that the changes are counted from.
    pub release: Release,
    /// The oldest release that can have made the backup.
    pub detected: Release,
    /// About what the resources take of a node's memory.
    pub state_bytes: usize,
    pub invalid: Vec<Invalid>,
    /// For each of [`CHANGES`], the resources that it touches.
    pub touched: Vec<Vec<Touched>>,
}

/// A resource, or one of its rules.
#[derive(Clone)]
pub struct Touched {
    pub resource: Row,
    /// The rule's path in the manifest, such as `spec.rules[0]`.
    pub rule: Option<String>,
}

/// A resource that this program would refuse, or can't compile.
pub struct Invalid {
    pub resource: Row,
    /// The first thing that is wrong with it.
    pub reason: String,
    /// Whether it is a Service that would refuse all requests.
    pub is_closed: bool,
}

impl Preview {
    /// `release` overrides what the backup suggests.
    ///
    /// # Errors
    /// If the backup can't be read to its end.
    pub fn of(backup: &File, passphrase: &[u8], release: Option<Release>) -> Result<Self, Error> {
        let contents = Contents::read(backup, passphrase)?;
        let mut preview = Self {
            domain: contents.domain.clone(),
            created_at: contents.made_at.timestamp(),
            release: release.unwrap_or(contents.release),
            detected: contents.release,
            state_bytes: contents.state_bytes(),
            invalid: Vec::new(),
            touched: vec![Vec::new(); CHANGES.len()],
        };

        let policies = PolicyCache::default();
        let model_services = preview.add_services(&contents, &policies)?;

        let mut search = accidental::Search::new(&contents.state, &policies, &contents.domain, contents.made_at);
        for kind in Kind::WRITTEN.into_iter().filter(|kind| *kind != Kind::Service) {
            let is_searched = preview.release <= Release::V0_4 && accidental::HOLDERS.contains(&kind);
            for stored in contents.list(kind) {
                let is_accidental_administrator = is_searched && search.rule_of(&stored).is_some();
                // What it lends is freed with it.
                let state = State::clone(&contents.state);
                let subject = preview.subject(&state, &stored, &model_services);
                preview.add(&contents, &Subject { is_accidental_administrator, ..subject });
            }
        }
        Ok(preview)
    }

    /// Returns the names of those that serve models.
    fn add_services(&mut self, contents: &Contents<'_>, policies: &PolicyCache) -> Result<HashSet<String>, Error> {
        let upstreams = Upstreams::new(Some(contents.sealing.clone()));
        let namespaces = Namespaces::default();

        let mut model_services = HashSet::new();
        for batch in contents.batches() {
            let state = contents.with_data(&batch)?;
            let compile = |name: &str| -> Option<Route> {
                let stored = state.by_name(Kind::Service, name)?;
                compile::route(&state, policies, &upstreams, &namespaces, &contents.domain, stored)
            };

            // While a route lives, the next one shares its compiled document.
            let mut route;
            for stored in batch.services {
                route = compile(stored.object.name());
                if route.as_ref().is_some_and(|route| route.llm.is_some()) {
                    model_services.insert(stored.object.name().to_owned());
                }
                let subject = self.subject(&contents.state, &stored, &model_services);
                self.add(contents, &Subject { route: route.as_ref(), compile: &compile, ..subject });
            }
        }
        Ok(model_services)
    }

    fn subject<'a>(
        &self,
        state: &'a State,
        stored: &'a Arc<Stored>,
        model_services: &'a HashSet<String>,
    ) -> Subject<'a> {
        Subject {
            stored,
            manifest: manifest::to_json(&stored.object),
            state,
            release: self.release,
            route: None,
            compile: &|_| None,
            is_accidental_administrator: false,
            model_services,
        }
    }

    fn add(&mut self, contents: &Contents<'_>, subject: &Subject<'_>) {
        let stored = subject.stored;
        let Some(row) = contents.state.row(stored.object.kind(), stored.object.uid()) else { return };
        let broken = subject.route.and_then(|route| route.broken.as_deref());
        let refused = || {
            let draft = Draft::new("", stored.object.clone(), contents.made_at.system_time());
            draft.violations(true).first().map(|violation| format!("{}: {}", violation.path, violation.message))
        };
        if let Some(reason) = broken.map(str::to_owned).or_else(refused) {
            self.invalid.push(Invalid { resource: row.clone(), reason, is_closed: broken.is_some() });
        }

        let rules = subject.rules_for_models();
        let with_rule = |rule| Touched { resource: row.clone(), rule };
        let all = CHANGES.iter().zip(&mut self.touched);
        for (change, touched) in all.filter(|(change, _)| subject.release <= change.after) {
            match change.touches {
                Touches::Resource(is_touched) => touched.extend(is_touched(subject).then(|| with_rule(None))),
                Touches::RulesForModels(is_touched) => {
                    let found = rules.iter().filter(|rule| is_touched(rule));
                    touched.extend(found.map(|rule| with_rule(Some(rule.path.clone()))));
                }
            }
        }
    }
}
