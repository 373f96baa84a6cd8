//! What follows from the schemas that apply to the same value: its possible types, circles, and explosions.

use super::{Graph, Id, Node, Rule, types};
use crate::{Error, walk::circle};

/// The schemas that one schema may apply to one value, counted once for each way that leads to them.
const EXPANSION_MAX: usize = 50_000;
/// How deep those may nest.
const HOPS_MAX: usize = 520;
/// The most that [`release_hidden`] looks at in one document.
const WORK_MAX: usize = 20_000_000;

#[derive(Clone, Copy)]
enum State {
    New,
    /// On the way, behind so many conditions.
    Open(usize),
    /// With its expansion.
    Done(usize),
}

/// A circle with a condition in it is common: `Pet` is one of `Cat` and `Dog`, and each extends `Pet`. One without is refused if
/// `is_strict`.
pub(super) fn run(graph: &mut Graph, is_strict: bool) -> Result<(), Error> {
    let mut search = Search { states: vec![State::New; graph.nodes.len()], graph, is_strict };
    for id in 0..search.states.len() {
        search.visit(id, 0, 0)?;
    }
    if graph.nodes.iter().any(|node| node.is_hidden) {
        let mut work = 0;
        for id in 0..graph.nodes.len() {
            work += release_hidden(graph, id);
            if work > WORK_MAX {
                return Err(Error::TooLarge("too many of its schemas extend large ones".to_owned()));
            }
        }
    }
    Ok(())
}

struct Search<'g> {
    graph: &'g mut Graph,
    states: Vec<State>,
    is_strict: bool,
}

impl Search<'_> {
    /// Returns the expansion.
    fn visit(&mut self, id: Id, hops: usize, conditions: usize) -> Result<usize, Error> {
        match self.states[id] {
            State::Done(expansion) => return Ok(expansion),
            State::Open(before) if before == conditions && self.is_strict => {
                return Err(circle(self.name(id)));
            }
            State::Open(_) => {
                self.graph.nodes[id].is_circular = true;
                return Ok(1);
            }
            State::New => self.states[id] = State::Open(conditions),
        }
        let mut expansion = 1;
        for (next, is_conditional) in same_value(&self.graph[id]) {
            if hops < HOPS_MAX {
                expansion += self.visit(next, hops + 1, conditions + usize::from(is_conditional))?;
            }
            if hops == HOPS_MAX || expansion > EXPANSION_MAX {
                let problem = format!("expands to more than {EXPANSION_MAX} schemas for one value, or nests too many");
                return Err(Error::invalid(self.name(next), problem));
            }
        }
        let (graph, node) = (&*self.graph, &self.graph[id]);
        let mut possible = node.possible & node.types;
        for rule in &node.rules {
            possible &= match rule {
                Rule::All(base) => graph[*base].possible,
                Rule::Either(either) => either.branches.iter().fold(0, |types, id| types | graph[*id].possible),
                _ => types::ANY,
            };
        }
        let is_hidden = node.is_hidden || node.bases().any(|base| graph[base].is_hidden);
        let node = &mut self.graph.nodes[id];
        (node.possible, node.is_hidden) = (possible | if node.is_nullable { types::NULL } else { 0 }, is_hidden);
        self.states[id] = State::Done(expansion);
        Ok(expansion)
    }

    fn name(&self, id: Id) -> &str {
        self.graph.note(&self.graph.possibilities(&[id]), |notes| notes.name.as_deref()).unwrap_or("a schema")
    }
}

/// The schemas that a node may apply to its own value, each with whether that depends on the value.
fn same_value(node: &Node) -> Vec<(Id, bool)> {
    let mut found = Vec::new();
    for rule in &node.rules {
        match rule {
            Rule::All(id) | Rule::Not(id) => found.push((*id, false)),
            Rule::Either(either) => found.extend(either.branches.iter().map(|id| (*id, true))),
            Rule::When { then, .. } => found.push((*then, true)),
            Rule::If { test, then, otherwise } => found.extend([(*test, false), (*then, true), (*otherwise, true)]),
            _ => {}
        }
    }
    found
}

/// A hidden member isn't required, even if one part of an `allOf` hides it and another requires it. Returns about how many
/// rules and members it has looked at.
fn release_hidden(graph: &mut Graph, id: Id) -> usize {
    let parts = graph.parts(&[id]);
    // A part with a name is also used elsewhere.
    let is_own = |part: Id| part == id || graph[part].notes.as_ref().is_none_or(|notes| notes.name.is_none());
    let is_hidden = |name: &str| {
        let mut schemas = parts.iter().filter_map(|part| graph[*part].members()?.get(name)?.schema);
        schemas.any(|schema| graph[schema].is_hidden)
    };
    let size: usize = parts.iter().map(|part| graph[*part].rules.len()).sum();
    let (mut released, mut work) = (Vec::new(), size);
    for part in [id].into_iter().chain(graph[id].bases()).filter(|part| is_own(*part)) {
        let list = graph[part].members().into_iter().flat_map(|members| members.list.iter().enumerate());
        work += graph[part].rules.len() + size * graph[part].members().map_or(0, |members| members.required);
        if work > WORK_MAX {
            return work;
        }
        released
            .extend(list.filter(|(_, member)| member.is_required && is_hidden(&member.name)).map(|(at, _)| (part, at)));
    }
    for (part, at) in released {
        for rule in &mut graph.nodes[part].rules {
            if let Rule::Members(members) = rule {
                members.required -= usize::from(std::mem::take(&mut members.list[at].is_required));
            }
        }
    }
    work
}
