//! Tells operations with one method and path apart by the headers and the query that they require, as AWS and Azure do.

use std::{borrow::Cow, cmp::Reverse, sync::Arc};

use hashbrown::{HashMap, HashSet};

use crate::{
    Document, Head, Operation,
    error::{Warnings, below},
    operation::{Place, decode, pairs},
    routes::Routes,
};

/// The values of a larger `enum` select nothing.
const VALUES_BYTES_MAX: usize = 512;

/// One of several operations with the same method and path.
pub(crate) struct Variant {
    /// The indexes of all of them.
    all: Arc<[usize]>,
    selectors: Vec<Selector>,
}

/// What a request must have.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Selector {
    place: Place,
    name: String,
    /// Empty if any will do.
    values: Vec<String>,
}

/// Groups the operations, and routes to the first of each group.
pub(crate) fn routes(operations: &mut [Operation], warnings: &mut Warnings) -> Routes {
    let (mut routes, mut groups, mut numbers) = (Routes::new(), Vec::<Vec<usize>>::new(), HashMap::new());
    for (index, Operation { method, template, .. }) in operations.iter().enumerate() {
        let texts: Vec<_> = template.segments.iter().map(|segment| &segment.texts).collect();
        let shape = format!("{method}{texts:?}{}{:?}", template.has_final_slash, template.multi);
        let number = *numbers.entry(shape).or_insert(groups.len());
        if number == groups.len() {
            groups.push(Vec::new());
            routes.add(template, index);
        }
        groups[number].push(index);
    }
    for group in groups.into_iter().filter(|group| group.len() > 1) {
        let (mut distinct, mut seen) = (Vec::new(), HashSet::new());
        for index in group {
            let operation = &mut operations[index];
            let selectors = selectors(operation);
            if seen.insert(format!("{selectors:?}")) {
                distinct.push((index, selectors));
            } else {
                operation.is_shadowed = true;
                let place = below(&below("paths", &operation.path), &operation.method.as_str().to_lowercase());
                warnings.add(&place, "is never found: an earlier operation has the same method and path");
            }
        }
        let all: Arc<[usize]> = distinct.iter().map(|(index, _)| *index).collect();
        for (index, selectors) in distinct.into_iter().filter(|_| all.len() > 1) {
            operations[index].variant = Some(Variant { all: all.clone(), selectors });
        }
    }
    routes
}

fn selectors(operation: &Operation) -> Vec<Selector> {
    let (graph, mut all) = (&*operation.graph, Vec::new());
    for (name, value) in operation.fixed_query() {
        let values = decode(value).ok().filter(|value| !value.is_empty()).map(Cow::into_owned).into_iter().collect();
        all.push(Selector { place: Place::Query, name: name.into_owned(), values });
    }
    let required = operation.parameters.iter().filter(|parameter| parameter.is_required);
    for parameter in required.filter(|parameter| matches!(parameter.place, Place::Query | Place::Header)) {
        let choices = graph.parts(&[parameter.schema]).into_iter().find_map(|id| graph[id].choices());
        let choices = choices.filter(|choices| choices.bytes <= VALUES_BYTES_MAX && !parameter.allows_empty);
        let values: Option<Vec<_>> =
            choices.and_then(|choices| choices.values.iter().map(|value| value.as_str().map(str::to_owned)).collect());
        all.push(Selector { place: parameter.place, name: parameter.key.clone(), values: values.unwrap_or_default() });
    }
    all.sort();
    all.dedup();
    all
}

/// A head whose query is split once for all selectors.
struct Given<'h, 'a> {
    head: &'h Head<'a>,
    /// The first value of each name.
    query: HashMap<Cow<'a, str>, Cow<'a, str>>,
    /// How often each name occurs, in any letter case.
    counts: HashMap<String, usize>,
}

impl<'h, 'a> Given<'h, 'a> {
    fn of(head: &'h Head<'a>) -> Self {
        let (mut query, mut counts) = (HashMap::new(), HashMap::new());
        for (name, value) in pairs(head.query.unwrap_or_default()) {
            *counts.entry(name.to_ascii_lowercase()).or_default() += 1;
            query.entry(name).or_insert_with(|| decode(value).unwrap_or_default());
        }
        Self { head, query, counts }
    }

    fn meets(&self, variant: &Variant) -> bool {
        variant.selectors.iter().all(|Selector { place, name, values }| {
            let given = match place {
                Place::Query => self.query.get(name.as_str()).map(|value| value.as_bytes()),
                _ => (self.head.headers)(name).first().copied(),
            };
            given.is_some_and(|given| values.is_empty() || values.iter().any(|value| value.as_bytes() == given))
        })
    }

    fn count(&self, selector: &Selector) -> usize {
        match selector.place {
            Place::Query => self.counts.get(&selector.name.to_ascii_lowercase()).copied().unwrap_or(0),
            _ => (self.head.headers)(&selector.name).len(),
        }
    }
}

impl Operation {
    /// The names and escaped values in a path such as `/{container}?comp=list`.
    pub(crate) fn fixed_query(&self) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
        let query = self.path.split('#').next().unwrap_or_default().split_once('?').unwrap_or_default().1;
        pairs(query).filter(|(name, value)| !name.contains(['{', '}']) && !value.contains('{'))
    }

    /// The indexes of the operations with its method and path. Empty if it is the only one.
    pub fn variants(&self) -> &[usize] {
        self.variant.as_ref().map_or(&[], |variant| &variant.all)
    }
}

impl Document {
    pub(crate) fn first_variant(&self, index: usize) -> usize {
        self.operations()[index].variants().first().copied().unwrap_or(index)
    }

    fn variants(&self, index: usize) -> impl Iterator<Item = (usize, &Variant)> {
        let all = self.operations();
        all[index].variants().iter().filter_map(|at| Some((*at, all[*at].variant.as_ref()?)))
    }

    /// Among the operations with the method and path of the one that was `found`, that which requires the most of what the
    /// request has. `None` if there are several, and it meets none.
    pub fn choose(&self, found: usize, head: &Head<'_>) -> Option<usize> {
        if self.operations()[found].variant.is_none() {
            return Some(found);
        }
        let given = Given::of(head);
        let rank = |variant: &Variant| {
            (variant.selectors.len(), variant.selectors.iter().filter(|selector| !selector.values.is_empty()).count())
        };
        let met = self.variants(found).filter(|(_, variant)| given.meets(variant));
        met.min_by_key(|(_, variant)| Reverse(rank(variant))).map(|(index, _)| index)
    }

    /// All of them that a server may choose.
    pub(crate) fn possible_variants(&self, found: usize, head: &Head<'_>) -> Vec<usize> {
        // The server may look where the document doesn't say, such as into a form.
        let Some(chosen) = self.choose(found, head) else { return self.operations()[found].variants().to_vec() };
        let operation = &self.operations()[chosen];
        let Some(own) = &operation.variant else { return vec![chosen] };
        let given = Given::of(head);
        let is_possible = |other: &Variant| {
            other.selectors.iter().filter(|selector| !own.selectors.contains(selector)).any(|selector| {
                let is_it = |place: Place, name: &str| place == selector.place && name == selector.name;
                let is_declared = || {
                    own.selectors.iter().any(|it| is_it(it.place, &it.name))
                        || operation.parameters.iter().any(|it| is_it(it.place, &it.key))
                };
                match given.count(selector) {
                    0 => false,
                    1 => !is_declared() || given.meets(other),
                    _ => true,
                }
            })
        };
        self.variants(found).filter(|(_, other)| is_possible(other)).map(|(index, _)| index).chain([chosen]).collect()
    }
}
