//! Finds a request's operation in a tree of segments.
//!
//! The tree ignores letter case and a final slash, as Express and ASP.NET do. Its matches come in order: a literal segment, one
//! with text and parameters, one parameter, and one that spans slashes. The first that has the method and is spelled exactly wins, and
//! otherwise the first that has the method.

use std::ops::Range;

use hashbrown::HashMap;
use http::Method;
use percent_encoding::percent_decode_str;

use crate::{
    Operation,
    graph::types,
    operation::Place,
    template::{Decoded, Segment, Template, split, trim},
};

/// Why a request is none of the operations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Miss {
    /// No operation has its path.
    Path,
    /// Those that have its path have other methods.
    Method {
        /// For the header `Allow`.
        allowed: Vec<Method>,
    },
}

pub(crate) struct Routes {
    /// The first is the root.
    branches: Vec<Branch>,
    /// Whether every template is spelled as the tree has it.
    is_plain: bool,
}

#[derive(Default)]
struct Branch {
    literals: HashMap<Box<[u8]>, usize>,
    /// Those with the most text first.
    mixed: Vec<(Vec<String>, usize)>,
    single: Option<usize>,
    multi: Option<usize>,
    /// The most segments that follow.
    height: usize,
    operations: Vec<usize>,
}

impl Routes {
    pub fn new() -> Self {
        Self { branches: vec![Branch::default()], is_plain: true }
    }

    pub fn add(&mut self, template: &Template, operation: usize) {
        let mut at = 0;
        for (index, segment) in template.segments.iter().enumerate() {
            let (next, branch) = (self.branches.len(), &mut self.branches[at]);
            branch.height = branch.height.max(template.segments.len() - index);
            at = branch.child(segment, template.multi == Some(index), next);
            self.branches.extend((at == next).then(Branch::default));
            self.is_plain &= segment.texts.iter().all(|text| is_plain(text));
        }
        self.is_plain &= !template.has_final_slash;
        self.branches[at].operations.push(operation);
    }

    pub fn find(&self, all: &[Operation], method: &Method, path: &str) -> Result<usize, Miss> {
        let is_exact = self.is_plain && is_plain(path) && !trim(path).1;
        let (mut found, mut has_path) = (None, false);
        self.visit(0, trim(path).0, &mut |leaf| {
            has_path = true;
            let exact = serving(all, leaf, method).find(|at| is_exact || all[*at].template.is_exact(path));
            found = exact.or(found).or_else(|| serving(all, leaf, method).next());
            exact.is_some()
        });
        found.ok_or_else(|| if has_path { Miss::Method { allowed: self.allowed(all, path) } } else { Miss::Path })
    }

    fn allowed(&self, all: &[Operation], path: &str) -> Vec<Method> {
        let mut allowed = Vec::new();
        self.visit(0, trim(path).0, &mut |leaf| {
            allowed.extend(leaf.iter().map(|at| all[*at].method.clone()));
            false
        });
        allowed.extend(allowed.contains(&Method::GET).then_some(Method::HEAD));
        allowed.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
        allowed.dedup();
        allowed
    }

    pub fn rivals(&self, all: &[Operation], method: &Method, path: &str, found: Option<usize>) -> bool {
        if self.is_plain && is_plain(path) && !trim(path).1 {
            return false;
        }
        let differs = |path: &str| {
            let mut differs = false;
            self.visit(0, trim(path).0, &mut |leaf| {
                let serving = || serving(all, leaf, method);
                // A document that has both `/a` and `/a/` shows that its server tells those two apart.
                differs = match serving().find(|at| Some(*at) == found) {
                    Some(at) => serving().nth(1).is_some() && !all[at].template.is_exact(path),
                    None => serving().next().is_some(),
                };
                serving().next().is_some()
            });
            differs
        };
        // Starlette and Flask decode a path before they split it.
        let has_escaped_slash = path.contains('%') && (path.contains("%2F") || path.contains("%2f"));
        differs(path) || has_escaped_slash && differs(&path.replace("%2F", "/").replace("%2f", "/"))
    }

    /// The first operation in the tree's order that is `wanted`, however it is spelled.
    pub fn first(
        &self,
        all: &[Operation],
        method: &Method,
        path: &str,
        wanted: &dyn Fn(usize) -> bool,
    ) -> Option<usize> {
        let mut found = None;
        self.visit(0, trim(path).0, &mut |leaf| {
            found = serving(all, leaf, method).find(|at| wanted(*at));
            found.is_some()
        });
        found
    }

    /// The operations that match if one parameter is empty or spans slashes, each with that parameter's part of `path`. It is the
    /// last parameter with which any match: `/repos/a/contents/b/c` is a file, and no repository.
    pub fn spanning(&self, all: &[Operation], method: &Method, path: &str) -> Vec<(usize, Range<usize>)> {
        let mut search = SpanSearch { routes: self, all, method, path: trim(path).0, found: Vec::new() };
        search.descend(0, 0, 0);
        search.found
    }

    /// Gives `leaf` the operations of each match, until it returns true. `rest` is empty, or segments with a slash before each.
    fn visit(&self, at: usize, rest: &str, leaf: &mut impl FnMut(&[usize]) -> bool) -> bool {
        let branch = &self.branches[at];
        let Some(rest) = rest.strip_prefix('/') else {
            return rest.is_empty() && !branch.operations.is_empty() && leaf(&branch.operations);
        };
        let (segment, after) = rest.split_at(rest.bytes().position(|byte| byte == b'/').unwrap_or(rest.len()));
        if branch.literal(segment).is_some_and(|next| self.visit(next, after, leaf)) {
            return true;
        }
        if !branch.mixed.is_empty() {
            let decoded: Decoded = percent_decode_str(segment).collect();
            let matches = |texts: &[String]| split(texts, &decoded, <[u8]>::eq_ignore_ascii_case, |_, _| {});
            if branch.mixed.iter().any(|(texts, next)| matches(texts) && self.visit(*next, after, leaf)) {
                return true;
            }
        }
        if segment.is_empty() {
            return false;
        }
        if branch.single.is_some_and(|next| self.visit(next, after, leaf)) {
            return true;
        }
        // It takes as little as it can, so that `/branches/a/b/protection` is not the branch `a/b/protection`.
        branch.multi.is_some_and(|next| {
            let furthest = after.rmatch_indices('/').take(self.branches[next].height).last();
            let tail = &after[furthest.map_or(after.len(), |(at, _)| at)..];
            let mut starts = tail.match_indices('/').map(|(at, _)| at).chain([tail.len()]);
            starts.any(|start| self.visit(next, &tail[start..], leaf))
        })
    }
}

struct SpanSearch<'a> {
    routes: &'a Routes,
    all: &'a [Operation],
    method: &'a Method,
    path: &'a str,
    found: Vec<(usize, Range<usize>)>,
}

impl SpanSearch<'_> {
    /// `depth` segments, which end at `offset`, have led to the branch `at`.
    fn descend(&mut self, at: usize, depth: usize, offset: usize) {
        let Self { routes, all, method, path, .. } = *self;
        let Some(rest) = path[offset..].strip_prefix('/') else { return };
        let (branch, start) = (&routes.branches[at], offset + 1);
        let end = start + rest.find('/').unwrap_or(rest.len());
        for next in branch.literal(&path[start..end]).into_iter().chain(branch.with_parameters(&path[start..end])) {
            self.descend(next, depth + 1, end);
            if !self.found.is_empty() {
                return;
            }
        }
        // The longest value comes first, so the operation with the most segments is the last.
        let slashes = path.rmatch_indices('/').map(|(at, _)| at).take(branch.height);
        for stop in [path.len()].into_iter().chain(slashes).filter(|stop| *stop > end || *stop == start) {
            for next in branch.with_parameters(&path[start..stop]) {
                routes.visit(next, &path[stop..], &mut |leaf| {
                    let spanning = serving(all, leaf, method).filter(|at| takes_text(&all[*at], depth));
                    self.found.extend(spanning.map(|at| (at, start..stop)));
                    false
                });
            }
        }
    }
}

/// Whether a parameter in this segment may be something else than a number.
fn takes_text(operation: &Operation, segment: usize) -> bool {
    let names = &operation.template.segments[segment].names;
    let mut within = operation.parameters.iter().filter(|it| it.place == Place::Path && names.contains(&it.name));
    within.any(|parameter| operation.graph[parameter.schema].possible & !types::NUMBER != 0)
}

impl Branch {
    /// The branches whose parameters can take this escaped text.
    fn with_parameters(&self, text: &str) -> impl Iterator<Item = usize> {
        let decoded: Decoded = if self.mixed.is_empty() { Decoded::new() } else { percent_decode_str(text).collect() };
        let mixed =
            self.mixed.iter().filter(move |(texts, _)| split(texts, &decoded, <[u8]>::eq_ignore_ascii_case, |_, _| {}));
        mixed.map(|(_, next)| *next).chain(self.single)
    }

    /// The branch for a template's segment. A new one gets the index `next`.
    fn child(&mut self, segment: &Segment, is_multi: bool, next: usize) -> usize {
        match &segment.texts[..] {
            [literal] => *self.literals.entry(fold(literal.as_bytes()).as_slice().into()).or_insert(next),
            _ if is_multi => *self.multi.get_or_insert(next),
            _ if segment.is_bare() => *self.single.get_or_insert(next),
            texts => {
                let texts: Vec<_> = texts.iter().map(|text| text.to_ascii_lowercase()).collect();
                let rank = |texts: &[String]| std::cmp::Reverse(texts.iter().map(String::len).sum::<usize>());
                match self.mixed.binary_search_by(|(other, _)| (rank(other), other).cmp(&(rank(&texts), &texts))) {
                    Ok(at) => self.mixed[at].1,
                    Err(at) => {
                        self.mixed.insert(at, (texts, next));
                        next
                    }
                }
            }
        }
    }

    fn literal(&self, segment: &str) -> Option<usize> {
        match (self.literals.is_empty(), is_plain(segment)) {
            (true, _) => None,
            (_, true) => self.literals.get(segment.as_bytes()).copied(),
            _ => self.literals.get(&fold(&percent_decode_str(segment).collect::<Decoded>())[..]).copied(),
        }
    }
}

/// The operations of a leaf that answer a method. GET answers HEAD unless that has its own.
fn serving<'a>(all: &'a [Operation], leaf: &'a [usize], method: &'a Method) -> impl Iterator<Item = usize> {
    let falls_back = method == Method::HEAD && !leaf.iter().any(|at| all[*at].method == Method::HEAD);
    leaf.iter().copied().filter(
        move |at| {
            if falls_back { all[*at].method == Method::GET } else { all[*at].method == method }
        },
    )
}

/// Whether decoding and folding leave it as it is.
fn is_plain(text: &str) -> bool {
    text.bytes().fold(true, |is_plain, byte| is_plain & byte.is_ascii() & !byte.is_ascii_uppercase() & (byte != b'%'))
}

/// Through upper case, so that `ſ` and `K` meet `s` and `k`, as in some routers.
fn fold(segment: &[u8]) -> Decoded {
    let Some(text) = str::from_utf8(segment).ok().filter(|text| !text.is_ascii()) else {
        return segment.iter().map(u8::to_ascii_lowercase).collect();
    };
    let mut folded = Decoded::new();
    for c in text.chars().flat_map(char::to_uppercase).flat_map(char::to_lowercase) {
        folded.extend(c.encode_utf8(&mut [0; 4]).as_bytes());
    }
    folded
}
