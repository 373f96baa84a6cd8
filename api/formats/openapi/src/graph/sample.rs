//! Makes up a value for a schema: it tries the author's examples and then its own, and takes the first that fits.

use serde_json::{Map, Number, Value, json};

use super::{Checker, Graph, Id, Rule, types};
use crate::{tape::Tape, text::weight};

/// The bytes of all candidates for one sample, each counted at least as `CANDIDATE_BYTES_MIN`.
const BYTES_MAX: usize = 256 << 10;
const CANDIDATE_BYTES_MIN: usize = 64;
const DEPTH_MAX: usize = 16;
/// The longest string or array that is made up.
const SIZE_MAX: usize = 1024;
/// Members that a body shows without need, if it needs none.
const OPTIONAL_MAX: usize = 5;

impl Graph {
    /// A value that fits, if one is found. With `is_own`, the document's examples are passed over.
    pub fn sample(&self, id: Id, is_own: bool) -> Option<Value> {
        Sampler { graph: self, checker: Checker::new(self, BYTES_MAX), bytes: 0, is_own }.sample(&[id], 0, &[])
    }
}

struct Sampler<'g> {
    graph: &'g Graph,
    checker: Checker<'g>,
    bytes: usize,
    is_own: bool,
}

impl Sampler<'_> {
    /// A value that fits all of `ids`, and is none of `taken`.
    fn sample(&mut self, ids: &[Id], depth: usize, taken: &[Value]) -> Option<Value> {
        self.bytes += CANDIDATE_BYTES_MIN;
        if depth > DEPTH_MAX || self.bytes > BYTES_MAX {
            return None;
        }
        let graph = self.graph;
        let parts = graph.parts(ids);
        let notes = parts.iter().filter_map(|id| graph[*id].notes.as_deref()).filter(|_| !self.is_own);
        let given = notes.flat_map(|notes| notes.example.iter().chain(&notes.default));
        let listed = parts.iter().filter_map(|id| graph[*id].choices()).flat_map(|choices| &choices.values);
        let written: Vec<_> = given.chain(listed).filter(|value| !value.is_null()).take(taken.len() + 16).collect();
        if let Some(found) = written.into_iter().find(|value| self.fits(ids, value, taken)) {
            return Some(found.clone());
        }
        let mut undecided = parts.iter().filter_map(|id| graph[*id].either());
        if let Some(either) = undecided.find(|either| !either.branches.iter().any(|id| parts.contains(id))) {
            return either.branches.iter().find_map(|branch| {
                let mut value = self.sample(&[ids, &[*branch]].concat(), depth + 1, taken)?;
                // The discriminator must name the branch, even where its schema doesn't say so.
                if let (Some((name, tags)), Value::Object(members)) = (&either.tag, &value)
                    && let Some((tag, _)) = tags.iter().find(|(_, id)| id == branch)
                {
                    let tagged = members.clone().into_iter().chain([(name.clone(), json!(tag))]).collect();
                    value = if self.fits(ids, &tagged, taken) { tagged } else { value };
                }
                Some(value)
            });
        }
        self.made_up(ids, &parts, depth, taken)
    }

    fn fits(&mut self, ids: &[Id], value: &Value, taken: &[Value]) -> bool {
        self.bytes += weight(value).max(CANDIDATE_BYTES_MIN / 8);
        !taken.contains(value)
            && Tape::of(value).is_some_and(|tape| ids.iter().all(|id| self.checker.fits(*id, tape.root())))
    }

    fn made_up(&mut self, ids: &[Id], parts: &[Id], depth: usize, taken: &[Value]) -> Option<Value> {
        let graph = self.graph;
        let rules: Vec<&Rule> = parts.iter().flat_map(|id| &graph[*id].rules).take(SIZE_MAX).collect();
        let possible = graph.types(ids);
        // Without `type`, the keywords tell what is meant.
        let hinted = rules.iter().find_map(|rule| match rule {
            Rule::Members(_) => Some(types::OBJECT),
            Rule::Items { .. } => Some(types::ARRAY),
            _ => None,
        });
        let all = [types::STRING, types::NUMBER, types::BOOLEAN, types::OBJECT, types::ARRAY, types::NULL];
        hinted
            .into_iter()
            .chain(all.into_iter().filter(|of| Some(*of) != hinted))
            .filter(|of| possible & of != 0)
            .find_map(|of| {
                let (min, max) = sizes(&rules, of);
                let candidates = match of {
                    _ if min > SIZE_MAX => return None,
                    types::STRING => strings(&rules, (min, max), taken.len()),
                    types::NUMBER => numbers(&rules, taken.len()),
                    types::BOOLEAN => vec![json!(true), json!(false)],
                    types::OBJECT => self.objects(parts, min, depth)?,
                    types::ARRAY => self.arrays(parts, &rules, min, depth)?,
                    _ => vec![Value::Null],
                };
                candidates.into_iter().find(|value| self.fits(ids, value, taken))
            })
    }

    /// With some optional members, and with as few as possible.
    fn objects(&mut self, parts: &[Id], min: usize, depth: usize) -> Option<Vec<Value>> {
        let graph = self.graph;
        let properties = graph.properties(parts, SIZE_MAX);
        self.bytes += properties.len();
        let (required, optional) = properties.split_at(properties.partition_point(|property| property.is_required));
        let mut least = Map::new();
        for property in required {
            least
                .insert(property.name.to_owned(), self.sample(&graph.of_member(parts, property.name), depth + 1, &[])?);
        }
        let (mut more, mut one_more) = (least.clone(), Vec::new());
        let wanted = if depth == 0 && required.is_empty() { OPTIONAL_MAX.max(min) } else { min };
        let made_up = (1..=min).map(|number| format!("key{number}"));
        for name in optional.iter().map(|property| property.name.to_owned()).chain(made_up) {
            if more.len() >= wanted {
                break;
            }
            if let Some(value) = self.sample(&graph.of_member(parts, &name), depth + 1, &[]) {
                one_more.extend((more.len() < OPTIONAL_MAX).then(|| json!({ name.as_str(): value })));
                more.insert(name, value);
            }
        }
        Some([more.into()].into_iter().chain(one_more).chain([least.into()]).collect())
    }

    /// With at least one element, and with none.
    fn arrays(&mut self, parts: &[Id], rules: &[&Rule], min: usize, depth: usize) -> Option<Vec<Value>> {
        let is_unique = rules.iter().any(|rule| matches!(rule, Rule::Unique));
        let mut elements = Vec::new();
        while elements.len() < min.max(usize::from(depth < DEPTH_MAX / 4)) {
            let mut ids = self.graph.of_element(parts, elements.len());
            ids.extend(rules.iter().filter_map(|rule| match rule {
                Rule::Contains { schema, min, .. } if elements.len() < *min => Some(*schema),
                _ => None,
            }));
            match self.sample(&ids, depth + 1, if is_unique { &elements } else { &[] }) {
                Some(element) => elements.push(element),
                None if min == 0 => break,
                None => return None,
            }
        }
        Some(vec![elements.into(), json!([])])
    }
}

fn sizes(rules: &[&Rule], wanted: types::Types) -> (usize, usize) {
    rules.iter().fold((0, usize::MAX), |(min, max), rule| match rule {
        Rule::Size { of, limit, is_max: true } if *of == wanted => (min, max.min(*limit)),
        Rule::Size { of, limit, is_max: false } if *of == wanted => (min.max(*limit), max),
        _ => (min, max),
    })
}

/// `variant` makes them differ from earlier ones.
fn strings(rules: &[&Rule], (min, max): (usize, usize), variant: usize) -> Vec<Value> {
    let hinted = rules.iter().filter_map(|rule| match rule {
        Rule::Format(format) => format.sample().map(str::to_owned),
        Rule::Pattern(pattern) => jsonschema_regex::pattern_example(&pattern.source),
        _ => None,
    });
    let sized = |text: String| {
        let last = text.chars().last().unwrap_or('a');
        let len = text.chars().count().max(min).max(1).min(max);
        Value::String(text.chars().chain(std::iter::repeat(last)).take(len).collect())
    };
    hinted
        .take(4)
        .chain(["string".to_owned(), format!("{variant}string"), String::new()])
        .map(sized)
        .chain([json!("")])
        .collect()
}

fn numbers(rules: &[&Rule], variant: usize) -> Vec<Value> {
    let (mut bounds, mut step) = (Vec::new(), 1.0);
    for rule in rules {
        match rule {
            Rule::Bound { limit, .. } if bounds.len() < 4 => bounds.extend(limit.as_f64()),
            Rule::MultipleOf(factor) => step = factor.as_f64().unwrap_or(step),
            _ => {}
        }
    }
    let middle = (!bounds.is_empty()).then(|| bounds.iter().sum::<f64>() / bounds.len() as f64);
    let near = |start: f64| [0.0, 1.0, -1.0, variant as f64 + 1.0].map(|steps| ((start / step).round() + steps) * step);
    let floats =
        [step].into_iter().chain(bounds.iter().copied()).flat_map(near).chain(middle).chain(bounds.iter().copied());
    let number = |float: f64| match float.fract() == 0.0 && float.abs() < 9e15 {
        true => Some(Number::from(float as i64)),
        false => Number::from_f64(float),
    };
    floats.filter_map(number).map(Value::Number).collect()
}
