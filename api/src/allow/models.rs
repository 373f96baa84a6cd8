//! The `allow`s of providers and models. Rules see only the name that a caller asks for, and many names can lead to one provider's
//! model. So each target gets the `allow`s that cover it as its `condition`, and a name is denied if that leaves it no target.

use std::collections::{HashMap, HashSet};

use prost::Message;

use super::{
    Part, blocks_mut,
    conditions::{all, caller_in, cel, list_of_all, literal, none},
    infix, llm_block,
};
use crate::{
    config,
    core::{
        Condition,
        service::{
            Spec,
            spec::config::llm::{ModelRoute, model_route::Target},
        },
    },
    llm::providers,
};

/// Where the long form has a target's written `condition`.
pub(super) const WRAPPED: &str = ".condition.all.of[0].all.of[0]";
/// The bytes of all conditions, and the comparisons of names, which can grow with the square of a Service's size.
const WORK_MAX: usize = 1 << 20;
/// What a regular expression counts for, as it is costly to compile.
const PATTERN_WORK: usize = 1 << 10;
const MODEL: &str = "ctx.request.llm.model";
/// What providers accept before a model's name, like `models/` or `eu.`, and after it, like a date or `:free`.
const QUALIFIER: &str = "([ -~]*[/.])?";
const VERSION: &str = "(-latest|-[0-9]{3}[-0-9]*)?([:@][ -~]*)?";

/// A model that leads to a target of another model, whose `allow` therefore applies to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overlap {
    /// The path of that `allow`.
    pub path: String,
    /// The name of the model, which may be a wildcard.
    pub model: String,
}

/// What the `allow`s of a Service's providers and models amount to.
#[derive(Default)]
pub(super) struct Access<'s> {
    pub parts: Vec<Part<'s>>,
    pub overlaps: Vec<Overlap>,
    /// For each configuration, the conditions of all its targets in their order.
    conditions: Vec<Vec<Option<Condition>>>,
    /// The provider from which a named configuration inherits.
    parents: HashMap<&'s str, &'s str>,
    /// Places in `parts`, by the provider's name.
    of_providers: HashMap<&'s str, usize>,
    /// The same by the model's place in `spec.config`.
    of_models: HashMap<usize, usize>,
    /// By provider, what models with an `allow` ask it for, each with its place in `parts`.
    covered: HashMap<String, Vec<(Sent, usize)>>,
    work: usize,
}

/// What a target asks its provider for, in lower case.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Sent {
    Name(String),
    /// What a wildcard has matched, between these.
    Between(String, String),
}

fn sent(model: &ModelRoute, target: &Target) -> Vec<Sent> {
    let (name, written) = (model.name.to_ascii_lowercase(), target.model.to_ascii_lowercase());
    let between = |before: &str, after: &str| Sent::Between(before.to_owned(), after.to_owned());
    match (name.strip_suffix('*'), written.split_once('*')) {
        (Some(_), Some((before, after))) => vec![between(before, after)],
        _ if !written.is_empty() => vec![Sent::Name(written.clone())],
        // Most providers are asked without their own name, but not all.
        (Some(prefix), _) if prefix.strip_suffix('/').and_then(crate::llm::catalog::Provider::named).is_some() => {
            vec![between(prefix, ""), between("", "")]
        }
        (Some(prefix), _) => vec![between(prefix, "")],
        (None, _) => vec![Sent::Name(name.clone())],
    }
}

pub(super) fn has_allow(spec: &Spec) -> bool {
    spec.config.as_ref().and_then(llm_block).is_some_and(|block| {
        block.providers.iter().any(|it| it.allow.is_some()) || block.models.iter().any(|it| it.allow.is_some())
    })
}

/// Gives each target of `long` the condition of the `allow`s that cover it, after its own.
pub(super) fn restrict_targets(written: &Spec, long: &mut Spec) {
    let conditions = Access::of(written).map(|access| access.conditions).unwrap_or_default();
    let named = long.dynamic_config.iter_mut().flat_map(|dynamic| &mut dynamic.configs);
    for (config, conditions) in long.config.iter_mut().chain(named).zip(conditions) {
        let Some(block) = blocks_mut(config).0 else { continue };
        let wildcards = providers::wildcards(block);
        block.models.extend(wildcards);
        for (target, added) in block.models.iter_mut().flat_map(|model| &mut model.targets).zip(conditions) {
            target.condition = match (target.condition.take(), added) {
                (Some(own), Some(added)) => Some(list_of_all(vec![list_of_all(vec![own]), added])),
                (own, added) => own.or(added),
            };
        }
    }
}

impl<'s> Access<'s> {
    /// `None` if it takes more than [`WORK_MAX`].
    pub fn of(spec: &'s Spec) -> Option<Self> {
        let mut access = Self::default();
        if !has_allow(spec) {
            return Some(access);
        }
        access.add_parts(spec)?;
        for (place, (_, config)) in config::all(spec).enumerate() {
            let wildcards = llm_block(config).map(providers::wildcards).unwrap_or_default();
            let models: Vec<_> = llm_block(config).into_iter().flat_map(|it| &it.models).chain(&wildcards).collect();
            let mut conditions = Vec::new();
            for index in 0..models.len() {
                conditions.extend(access.add_model(&models, index, place == 0)?);
            }
            access.conditions.push(conditions);
        }
        Some(access)
    }

    fn spend(&mut self, work: usize) -> Option<()> {
        self.work += work;
        (self.work <= WORK_MAX).then_some(())
    }

    fn counted(&mut self, condition: Condition) -> Option<Condition> {
        self.spend(condition.encoded_len()).map(|()| condition)
    }

    fn provider_of(&self, target: &Target) -> String {
        self.parents.get(target.config.as_str()).copied().unwrap_or(&target.config).to_owned()
    }

    fn add_parts(&mut self, spec: &'s Spec) -> Option<()> {
        let default = spec.config.as_ref()?;
        let block = llm_block(default)?;
        let part = |list: &str, index: usize, allow| Part {
            path: format!("spec.config{}.llm.{list}[{index}].allow", infix(default)),
            allow,
            opens: Vec::new(),
            closes: Vec::new(),
        };
        let names: HashSet<_> = block.providers.iter().map(providers::name).collect();
        let families = config::all(spec).map(|(_, config)| (config.name.as_str(), config.parent.as_str()));
        self.parents = families.filter(|(_, parent)| names.contains(parent)).collect();
        for (index, provider) in block.providers.iter().enumerate() {
            let Some(allow) = &provider.allow else { continue };
            self.of_providers.insert(providers::name(provider), self.parts.len());
            self.parts.push(part("providers", index, allow));
        }
        let mut open = HashSet::new();
        for model in block.models.iter().filter(|model| model.allow.is_none()) {
            open.extend(model.targets.iter().map(|target| (self.provider_of(target), sent(model, target))));
        }
        for (index, model) in block.models.iter().enumerate() {
            let Some(allow) = &model.allow else { continue };
            let own = self.parts.len();
            self.of_models.insert(index, own);
            self.parts.push(part("models", index, allow));
            for (place, target) in model.targets.iter().enumerate() {
                let key = (self.provider_of(target), sent(model, target));
                // A fallback to everybody's model doesn't take that away from everybody.
                if place == 0 || !open.contains(&key) {
                    self.covered.entry(key.0).or_default().extend(key.1.into_iter().map(|sent| (sent, own)));
                }
            }
        }
        Some(())
    }

    /// Adds a model's requests to the parts, and returns the conditions of its targets.
    fn add_model(&mut self, models: &[&ModelRoute], index: usize, is_default: bool) -> Option<Vec<Option<Condition>>> {
        let model = models[index];
        self.spend(if model.name.ends_with('*') { models.len() } else { 1 })?;
        let is_asked = is_asked(models, model);
        let own = self.of_models.get(&index).copied().filter(|_| is_default);
        let (mut guards, mut conditions) = (Vec::new(), Vec::new());
        for target in &model.targets {
            let parts = self.guards_of(model, own, target, &is_asked)?;
            let mut callers = Vec::new();
            for part in &parts {
                callers.push(self.counted(caller_in(self.parts[*part].allow))?);
            }
            conditions.push((!parts.is_empty()).then(|| all(callers)));
            guards.push(parts);
        }
        // Rules don't know which configuration will be chosen. With an open target, the Service's rules decide.
        if !is_default || conditions.contains(&None) {
            return Some(conditions);
        }
        for &part in guards.first().into_iter().flatten() {
            let others = guards.iter().zip(&conditions).filter(|(parts, _)| !parts.contains(&part));
            let has_no_other = none(others.filter_map(|(_, condition)| condition.clone()).collect());
            let closed = self.counted(all(vec![is_asked.clone(), has_no_other]))?;
            self.parts[part].closes.push(closed);
        }
        let provider = |target: &Target| self.of_providers.get(self.provider_of(target).as_str()).copied();
        let opening = own.map(|own| vec![own]).or_else(|| model.targets.iter().map(provider).collect());
        for part in opening.unwrap_or_default() {
            let opened = self.counted(is_asked.clone())?;
            self.parts[part].opens.push(opened);
        }
        Some(conditions)
    }

    /// The parts that must all admit the caller of a target. If a part covers only some names of a wildcard, it denies those.
    fn guards_of(
        &mut self,
        model: &ModelRoute,
        own: Option<usize>,
        target: &Target,
        is_asked: &Condition,
    ) -> Option<Vec<usize>> {
        let (provider, names) = (self.provider_of(target), sent(model, target));
        let mut guards: Vec<_> = own.into_iter().chain(self.of_providers.get(provider.as_str()).copied()).collect();
        self.spend(self.covered.get(&provider).map_or(0, Vec::len))?;
        // One name reaches no other, and the model's own `allow` replaces those that cover it.
        let is_one_name = matches!(names.as_slice(), [Sent::Name(_)]);
        if is_one_name && own.is_some() {
            return Some(guards);
        }
        let may_reach = |(other, part): &&(Sent, usize)| Some(*part) != own && (!is_one_name || names.contains(other));
        let covered: Vec<_> = self.covered.get(&provider).into_iter().flatten().filter(may_reach).cloned().collect();
        for (other, part) in covered {
            if names.contains(&other) {
                if own.is_some() || guards.contains(&part) {
                    continue;
                }
                guards.push(part);
            } else {
                let patterns: Vec<_> = names.iter().filter_map(|sent| pattern(model, sent, &other)).collect();
                if patterns.is_empty() {
                    continue;
                }
                self.spend(PATTERN_WORK)?;
                let reaches = cel(format!("{MODEL}.lowerAscii().matches({})", literal(&patterns.join("|"))));
                let closed = self.counted(all(vec![is_asked.clone(), reaches]))?;
                self.parts[part].closes.push(closed);
            }
            self.overlaps.push(Overlap { path: self.parts[part].path.clone(), model: model.name.clone() });
        }
        Some(guards)
    }
}

/// Holds for the names that lead to this model: an exact one wins, and then the longest wildcard.
fn is_asked(models: &[&ModelRoute], model: &ModelRoute) -> Condition {
    let matches = |name: &str| match name.strip_suffix('*') {
        Some(prefix) => cel(format!("{MODEL}.startsWith({})", literal(prefix))),
        None => cel(format!("{MODEL} == {}", literal(name))),
    };
    let Some(prefix) = model.name.strip_suffix('*') else { return matches(&model.name) };
    let narrower = models.iter().filter(|other| other.name != model.name && other.name.starts_with(prefix));
    all(vec![matches(&model.name), none(narrower.map(|other| matches(&other.name)).collect())])
}

/// The regular expression for the names of a wildcard that reach what is `covered`, if that is narrower.
fn pattern(wildcard: &ModelRoute, sent: &Sent, covered: &Sent) -> Option<String> {
    let Sent::Between(before, after) = sent else { return None };
    let rest = match covered {
        Sent::Name(name) => {
            let rest = name.strip_prefix(before.as_str())?.strip_suffix(after.as_str())?;
            format!("{}{VERSION}$", escaped(rest))
        }
        Sent::Between(start, _) => escaped(start.strip_prefix(before.as_str())?),
    };
    Some(format!("^{}{QUALIFIER}{rest}", escaped(&wildcard.name.strip_suffix('*')?.to_ascii_lowercase())))
}

fn escaped(text: &str) -> String {
    text.chars().flat_map(|char| r"\.+*?()|[]{}^$".contains(char).then_some('\\').into_iter().chain([char])).collect()
}
