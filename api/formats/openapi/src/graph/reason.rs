//! Chooses the fault that a caller is told, and words it.

use super::{
    Checker, Choices, Id, Rule, type_of,
    types::{self, Types},
};
use crate::{
    mismatch::{Flaw, push_key},
    tape::Json,
    visible::shown,
};

/// Values of an `enum` that a sentence lists.
const CHOICES_SHOWN_MAX: usize = 10;

#[derive(Clone, Copy)]
pub(super) struct Fault<'g> {
    /// The address of the value.
    at: usize,
    problem: Problem<'g>,
}

#[derive(Clone, Copy)]
pub(super) enum Problem<'g> {
    Type(Types),
    Rule(&'g Rule),
    Required(&'g str),
    /// Several alternatives list other values.
    Unlisted,
    Ambiguous,
    Costly,
}

impl<'g> Fault<'g> {
    pub fn new(value: Json<'_>, problem: Problem<'g>) -> Self {
        Self { at: value.address(), problem }
    }

    #[cold]
    pub fn flaw(self, root: Json<'_>) -> Flaw {
        let mut path = root.path_to(self.at);
        let problem = match self.problem {
            Problem::Type(0) => "isn't allowed".to_owned(),
            Problem::Type(types::NULL) => "must be null".to_owned(),
            Problem::Type(types) => {
                let article = |name: &str| {
                    if name.starts_with(['a', 'i', 'o']) { "an" } else { "a" }
                };
                let names = types::names(types & !types::NULL).map(|name| format!("{} {name}", article(name)));
                format!("must be {}", names.collect::<Vec<_>>().join(" or "))
            }
            Problem::Rule(rule) => rule.demand(),
            Problem::Required(name) => {
                push_key(&mut path, name);
                "is required".to_owned()
            }
            Problem::Unlisted => "is none of the allowed values".to_owned(),
            Problem::Ambiguous => "must fit only one of its alternatives".to_owned(),
            Problem::Costly => "takes too many steps to check against its schema".to_owned(),
        };
        Flaw { path, problem }
    }
}

impl Rule {
    fn demand(&self) -> String {
        match self {
            Self::Choices(choices) if choices.values.len() == 1 => {
                format!("must be {}", choices.in_words())
            }
            Self::Choices(choices) => format!("must be one of {}", choices.in_words()),
            Self::Bound { .. } | Self::MultipleOf(_) => {
                format!("must be {}", self.in_words().unwrap_or_default())
            }
            Self::Size { .. } => format!("must have {}", self.in_words().unwrap_or_default()),
            Self::Format(format) => format!("must be {}", format.in_words()),
            Self::Pattern(pattern) => format!("must match `{}`", shown(&pattern.source, 200)),
            Self::Unique => "must not have an item twice".to_owned(),
            Self::Contains { .. } => "has too few or too many of the items that it must contain".to_owned(),
            Self::Names(_) => "has a name that isn't allowed".to_owned(),
            _ => "has a value that its schema excludes".to_owned(),
        }
    }

    /// A bound, such as `at most 100` or `at least 1 item`.
    pub fn in_words(&self) -> Option<String> {
        let side = |is_max: bool| if is_max { "at most" } else { "at least" };
        Some(match self {
            Self::Bound { limit, is_max, is_exclusive } => {
                // FastAPI writes 100.0 for an integer's bound.
                let limit = crate::tape::whole(limit).map_or_else(|| limit.to_string(), |whole| whole.to_string());
                let beyond = if *is_max { "less than" } else { "greater than" };
                format!("{} {limit}", if *is_exclusive { beyond } else { side(*is_max) })
            }
            Self::MultipleOf(factor) => format!("a multiple of {factor}"),
            Self::Size { of, limit, is_max } => {
                let unit = match *of {
                    types::STRING => "character",
                    types::ARRAY => "item",
                    _ => "member",
                };
                format!("{} {limit} {unit}{}", side(*is_max), if *limit == 1 { "" } else { "s" })
            }
            _ => return None,
        })
    }
}

impl Choices {
    pub fn in_words(&self) -> String {
        let values = self.values.iter().take(CHOICES_SHOWN_MAX).map(|value| shown(&value.to_string(), 60));
        let more = (self.values.len() > CHOICES_SHOWN_MAX).then(|| "…".to_owned());
        values.chain(more).collect::<Vec<_>>().join(", ")
    }
}

impl<'g> Checker<'g> {
    /// Keeps the fault of the alternative that the caller most likely meant, with its score.
    #[inline(never)]
    pub(super) fn keep_nearer(
        &mut self,
        best: &mut Option<(i64, Fault<'g>)>,
        id: Id,
        fault: Fault<'g>,
        value: Json<'_>,
    ) {
        let is_other_type = matches!(fault.problem, Problem::Type(_)) && fault.at == value.address();
        let (score, tag) = if is_other_type { (i64::MIN, None) } else { self.likeness(id, value) };
        let fault = tag.unwrap_or(fault);
        let Some((best_score, nearest)) = best.as_mut().filter(|(best_score, _)| *best_score >= score) else {
            *best = Some((score, fault));
            return;
        };
        let is_listing = |problem| matches!(problem, Problem::Rule(Rule::Choices(_)) | Problem::Unlisted);
        match (nearest.problem, fault.problem) {
            _ if *best_score > score || nearest.at > fault.at => {}
            _ if nearest.at < fault.at => *nearest = fault,
            (Problem::Type(one), Problem::Type(other)) => nearest.problem = Problem::Type(one | other),
            (one, other) if is_listing(one) && is_listing(other) => nearest.problem = Problem::Unlisted,
            _ => {}
        }
    }

    /// How many of an object's members the schema names. Less than none if a member that must be a constant is another: then
    /// that is the fault.
    fn likeness(&mut self, id: Id, value: Json<'_>) -> (i64, Option<Fault<'g>>) {
        if type_of(value) != types::OBJECT || self.is_spent() {
            return (0, None);
        }
        let (graph, mut score) = (self.graph, 0);
        let parts = graph.parts(&[id]);
        self.steps += parts.len() * (1 + value.len() / 2 + parts.len() / 8);
        for members in parts.iter().filter_map(|part| graph[*part].members()) {
            for (known, member) in value.members().filter_map(|(key, member)| Some((members.get(key)?, member))) {
                score += 1;
                if let Some(rule @ Rule::Choices(choices)) = known.schema.and_then(|id| graph[id].rules.first())
                    && choices.values.len() == 1
                    && !self.is_among(choices, member)
                {
                    return (-1, Some(Fault::new(member, Problem::Rule(rule))));
                }
            }
        }
        (score, None)
    }
}
