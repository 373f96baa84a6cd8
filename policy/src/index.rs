//! An index of conditions by the path that they require. It finds those that may hold for a request without evaluating them all.

use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::{
    Condition, Value,
    access::{Access, HttpField, Via},
    compile::ConditionNode,
    expr::Expr,
    functions::Function,
};

/// What a condition requires of the path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PathConstraint<'c> {
    Prefix(&'c str),
    /// The whole path.
    Path(&'c str),
}

/// A condition that may hold for a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Candidate {
    /// The condition's number.
    pub number: usize,
    /// The condition requires nothing but the path, so it holds for an HTTP request. It needs no evaluation and costs nothing.
    pub holds: bool,
}

/// The conditions with the same constraint, in order. There is mostly one, which needs no allocation.
#[derive(Debug)]
struct CandidateList {
    first: Candidate,
    more: Vec<Candidate>,
}

/// Conditions by what they require of `ctx.request.http.path`. A lookup costs one hash for each distinct length of a prefix,
/// however many conditions there are.
#[derive(Debug, Default)]
pub struct PathIndex {
    by_prefix: HashMap<Box<str>, CandidateList>,
    /// The distinct lengths of the prefixes.
    lengths: Vec<usize>,
    by_path: HashMap<Box<str>, CandidateList>,
    /// The conditions without a constraint on the path.
    others: Option<CandidateList>,
}

impl PathIndex {
    /// An index of `conditions`, which are numbered from 0.
    pub fn new<'c>(conditions: impl Iterator<Item = &'c Condition>) -> Self {
        let mut index = Self::default();
        for (number, condition) in conditions.enumerate() {
            let node = condition.node();
            let holds = matches!(node, ConditionNode::Match(expr) if call_constraint(expr).is_some());
            let candidate = Candidate { number, holds };
            match node_constraint(node) {
                Some(PathConstraint::Prefix(prefix)) => add(&mut index.by_prefix, prefix, candidate),
                Some(PathConstraint::Path(path)) => add(&mut index.by_path, path, candidate),
                None => match &mut index.others {
                    Some(others) => others.more.push(candidate),
                    none => *none = Some(candidate.into()),
                },
            }
        }
        index.lengths = index.by_prefix.keys().map(|prefix| prefix.len()).collect();
        index.lengths.sort_unstable();
        index.lengths.dedup();
        index
    }

    /// The conditions that may hold for a request with this path, in order. The others don't hold, even if evaluating them would
    /// fail or exceed the budget.
    pub fn candidates<'i>(&'i self, path: &str) -> Candidates<'i> {
        let by_prefix = self.lengths.iter().filter_map(|length| self.by_prefix.get(path.get(..*length)?));
        let by_path = if self.by_path.is_empty() { None } else { self.by_path.get(path) };
        let lists = by_prefix.chain(by_path).chain(&self.others);
        Candidates(lists.map(|list| (list.first, &*list.more)).collect())
    }
}

fn add(lists: &mut HashMap<Box<str>, CandidateList>, text: &str, candidate: Candidate) {
    match lists.get_mut(text) {
        Some(list) => list.more.push(candidate),
        None => drop(lists.insert(text.into(), candidate.into())),
    }
}

impl From<Candidate> for CandidateList {
    fn from(first: Candidate) -> Self {
        Self { first, more: Vec::new() }
    }
}

/// The result of [`PathIndex::candidates`]: merges ordered lists. Each is its next element and the ones after it.
pub struct Candidates<'i>(SmallVec<(Candidate, &'i [Candidate]), 4>);

impl Iterator for Candidates<'_> {
    type Item = Candidate;

    fn next(&mut self) -> Option<Candidate> {
        let (at, list) = self.0.iter_mut().enumerate().min_by_key(|(_, (next, _))| next.number)?;
        let found = list.0;
        match list.1.split_first() {
            Some((next, rest)) => *list = (*next, rest),
            None => drop(self.0.swap_remove(at)),
        }
        Some(found)
    }
}

/// What the condition requires of the path. The constraint of one child of `all` applies to the whole: if the child doesn't hold
/// or fails, `all` doesn't hold.
fn node_constraint(node: &ConditionNode) -> Option<PathConstraint<'_>> {
    match node {
        ConditionNode::Match(expr) => expr_constraint(expr),
        ConditionNode::All(of) => of.iter().find_map(node_constraint),
        ConditionNode::Never
        | ConditionNode::Always
        | ConditionNode::Not(_)
        | ConditionNode::Rego(_)
        | ConditionNode::Term(_)
        | ConditionNode::Any(_)
        | ConditionNode::NoneOf(_) => None,
    }
}

fn expr_constraint(expr: &Expr) -> Option<PathConstraint<'_>> {
    match expr {
        Expr::And(of) => of.iter().find_map(expr_constraint),
        _ => call_constraint(expr),
    }
}

fn call_constraint(expr: &Expr) -> Option<PathConstraint<'_>> {
    match expr {
        Expr::Call(Function::StartsWith, of) => match &**of {
            [path, Expr::Const(Value::String(prefix))] if is_path(path) => Some(PathConstraint::Prefix(prefix)),
            _ => None,
        },
        Expr::Equal(of, false) => match &**of {
            [path, Expr::Const(Value::String(text))] | [Expr::Const(Value::String(text)), path] if is_path(path) => {
                Some(PathConstraint::Path(text))
            }
            _ => None,
        },
        _ => None,
    }
}

fn is_path(expr: &Expr) -> bool {
    matches!(expr, Expr::Access(Access::Http(Via::Http, HttpField::Path)))
}

#[cfg(test)]
mod tests {
    use octelium_api::core::{self, condition};

    use super::*;

    fn condition(text: &str) -> Condition {
        let condition = core::Condition { r#type: Some(condition::Type::Match(text.into())) };
        Condition::compile(&condition, "spec").expect("a condition")
    }

    #[test]
    fn only_what_the_path_rules_out_is_left_out() {
        let texts = [
            r#"ctx.request.http.path.startsWith("/a/")"#,
            r#"ctx.request.http.method == "GET" && ctx.request.http.path.startsWith("/a/b")"#,
            r#"ctx.request.http.path == "/a/b""#,
            r#"ctx.request.http.method == "GET""#,
            r#"ctx.request.http.path.startsWith("/c/") || ctx.request.http.method == "GET""#,
            r#"!ctx.request.http.path.startsWith("/a/")"#,
            r#"ctx.request.http.path != "/a/b""#,
            r#"("/a/b" == ctx.request.http.path) && ctx.request.http.method == "GET""#,
            r#"ctx.request.http.uri.startsWith("/c/")"#,
            r#"ctx.request.http.path.startsWith("/ä")"#,
            r#"ctx.request.http.path.startsWith("")"#,
        ];
        let conditions: Vec<Condition> = texts.iter().map(|text| condition(text)).collect();
        let index = PathIndex::new(conditions.iter());
        let candidates = |path: &str| index.candidates(path).map(|candidate| candidate.number).collect::<Vec<_>>();
        assert_eq!(candidates("/a/b"), [0, 1, 2, 3, 4, 5, 6, 7, 8, 10]);
        assert_eq!(candidates("/a/x"), [0, 3, 4, 5, 6, 8, 10]);
        assert_eq!(candidates("/a"), [3, 4, 5, 6, 8, 10]);
        assert_eq!(candidates("/äh"), [3, 4, 5, 6, 8, 9, 10]);
        assert_eq!(candidates(""), [3, 4, 5, 6, 8, 10]);
        let hold = |path: &str| {
            index.candidates(path).filter(|found| found.holds).map(|found| found.number).collect::<Vec<_>>()
        };
        assert_eq!(hold("/a/b"), [0, 2, 10]);
        assert_eq!(hold("/äh"), [9, 10]);
        assert_eq!(hold("/x"), [10]);
    }

    #[test]
    fn all_of_several_asks_what_one_of_them_asks() {
        let texts = [r#"ctx.request.http.method == "GET""#, r#"ctx.request.http.path == "/a""#];
        let of = texts.map(|text| core::Condition { r#type: Some(condition::Type::Match(text.into())) }).to_vec();
        let all = condition::All { of: of.clone() };
        let any = condition::Any { of };
        let conditions = [condition::Type::All(all), condition::Type::Any(any)]
            .map(|r#type| Condition::compile(&core::Condition { r#type: Some(r#type) }, "spec").expect("a condition"));
        let index = PathIndex::new(conditions.iter());
        let candidates =
            |path: &str| index.candidates(path).map(|found| (found.number, found.holds)).collect::<Vec<_>>();
        assert_eq!(candidates("/a"), [(0, false), (1, false)]);
        assert_eq!(candidates("/b"), [(1, false)]);
    }
}
