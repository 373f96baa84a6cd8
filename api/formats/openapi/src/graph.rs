//! Compiled schemas. Those of one document refer to each other by index, so a component is compiled once.
//!
//! `compile` removes the differences between dialects, and `analyse` refuses what is circular or explodes. `check` then judges a value
//! in a bounded number of steps, and `reason` puts its finding into words. `sample` makes up a value that fits.
//!
//! The `jsonschema` library isn't used here because it bounds neither its steps nor its stack, shares nothing between validators,
//! and needs exponential time to say why a value fits no alternative. A test compares the verdicts of both.

mod analyse;
mod check;
mod compile;
mod format;
mod pattern;
mod reason;
mod sample;

use std::{ops::Index, sync::Arc};

use hashbrown::{HashMap, HashSet};
use serde_json::{Number, Value};
use smallvec::SmallVec;

pub(crate) use self::{
    check::{Checker, UNREAD},
    compile::{Compiler, Dialect},
};
use self::{format::Format, pattern::Pattern};
use crate::tape::{Item, Json};

/// Of the schemas that describe one value together, so many are looked at to decode or describe it.
const PARTS_MAX: usize = 64;

/// The index of a schema.
pub(crate) type Id = usize;
pub(crate) type Ids = SmallVec<Id, 4>;
/// The schema that everything fits.
pub(crate) const ANYTHING: Id = 0;

/// Sets of JSON's types, as bits.
pub(crate) mod types {
    pub type Types = u8;
    pub const NULL: Types = 1;
    pub const BOOLEAN: Types = 2;
    pub const INTEGER: Types = 4;
    pub const FRACTION: Types = 8;
    pub const NUMBER: Types = INTEGER | FRACTION;
    pub const STRING: Types = 16;
    pub const ARRAY: Types = 32;
    pub const OBJECT: Types = 64;
    pub const SCALAR: Types = BOOLEAN | NUMBER | STRING;
    pub const ANY: Types = 127;

    pub const NAMES: [(&str, Types); 7] = [
        ("string", STRING),
        ("number", NUMBER),
        ("integer", INTEGER),
        ("boolean", BOOLEAN),
        ("array", ARRAY),
        ("object", OBJECT),
        ("null", NULL),
    ];

    pub fn names(types: Types) -> impl Iterator<Item = &'static str> {
        let is_named = move |bits: Types| types & bits == bits && (bits != INTEGER || types & FRACTION == 0);
        NAMES.into_iter().filter(move |(_, bits)| is_named(*bits)).map(|(name, _)| name)
    }
}
use types::Types;

#[inline]
fn type_of(value: Json<'_>) -> Types {
    match value.item() {
        Item::Null => types::NULL,
        Item::Bool(_) => types::BOOLEAN,
        Item::Number(number) => type_of_number(number),
        Item::Text(_) => types::STRING,
        Item::List { .. } => types::ARRAY,
        Item::Map { .. } => types::OBJECT,
    }
}

#[inline]
fn type_of_number(number: &Number) -> Types {
    let has_fraction = number.is_f64() && number.as_f64().is_some_and(|float| float.fract() != 0.0);
    if has_fraction { types::FRACTION } else { types::INTEGER }
}

#[derive(Default)]
pub(crate) struct Graph {
    nodes: Vec<Node>,
}

/// One schema.
pub(crate) struct Node {
    /// What its own `type` allows.
    pub types: Types,
    /// Those of them that only Kubernetes' conventions add.
    pub implied_types: Types,
    /// What its `enum` and the schemas that it refers to allow as well.
    pub possible: Types,
    /// Null fits, whatever the rest says.
    pub is_nullable: bool,
    /// `readOnly` in a request, or `writeOnly` in a response.
    pub is_hidden: bool,
    /// It may come to be applied to the value that it is already being applied to.
    is_circular: bool,
    pub rules: Vec<Rule>,
    pub notes: Option<Box<Notes>>,
}

impl Node {
    fn of(types: Types, rules: Vec<Rule>) -> Self {
        Self {
            types,
            implied_types: 0,
            possible: types,
            is_nullable: false,
            is_hidden: false,
            is_circular: false,
            rules,
            notes: None,
        }
    }

    pub fn members(&self) -> Option<&Members> {
        self.rules.iter().find_map(|rule| if let Rule::Members(members) = rule { Some(&**members) } else { None })
    }

    pub fn either(&self) -> Option<&Either> {
        self.rules.iter().find_map(|rule| if let Rule::Either(either) = rule { Some(&**either) } else { None })
    }

    pub fn choices(&self) -> Option<&Choices> {
        self.rules.iter().find_map(|rule| if let Rule::Choices(choices) = rule { Some(&**choices) } else { None })
    }

    /// The schemas that apply to the same value without a condition.
    pub fn bases(&self) -> impl Iterator<Item = Id> {
        self.rules.iter().filter_map(|rule| if let Rule::All(id) = rule { Some(*id) } else { None })
    }
}

/// What checks nothing.
#[derive(Default, PartialEq)]
pub(crate) struct Notes {
    /// The last word of the reference that points here.
    pub name: Option<String>,
    pub description: Option<String>,
    pub format: Option<String>,
    /// Whether the format comes from `contentMediaType`.
    pub is_format_implied: bool,
    pub default: Option<Value>,
    pub example: Option<Value>,
}

pub(crate) enum Rule {
    /// `enum` or `const`.
    Choices(Box<Choices>),
    Bound {
        limit: Number,
        is_max: bool,
        is_exclusive: bool,
    },
    MultipleOf(Number),
    Format(Format),
    Pattern(Arc<Pattern>),
    /// Of strings, arrays or objects.
    Size {
        of: Types,
        limit: usize,
        is_max: bool,
    },
    Unique,
    Items {
        prefix: Box<[Id]>,
        rest: Option<Id>,
    },
    Contains {
        schema: Id,
        min: usize,
        max: usize,
    },
    Members(Box<Members>),
    /// `propertyNames`.
    Names(Id),
    /// `dependentSchemas` or `dependentRequired`.
    When {
        name: Box<str>,
        then: Id,
    },
    /// `$ref`, or one of `allOf`.
    All(Id),
    Either(Box<Either>),
    Not(Id),
    If {
        test: Id,
        then: Id,
        otherwise: Id,
    },
    /// Of arrays or objects.
    Unevaluated {
        of: Types,
        schema: Id,
    },
    /// Something that can't be checked, and is taken to hold.
    Unchecked,
}

pub(crate) struct Choices {
    pub values: Vec<Value>,
    /// The strings among them, if they are many.
    texts: Option<HashSet<Box<str>>>,
    /// About their length as JSON.
    pub bytes: usize,
}

#[derive(Default)]
pub(crate) struct Members {
    pub list: Vec<Member>,
    index: HashMap<Arc<str>, usize>,
    required: usize,
    pub patterns: Vec<(Arc<Pattern>, Id)>,
    /// `additionalProperties`.
    pub others: Option<Id>,
}

impl Members {
    #[inline]
    pub fn get(&self, name: &str) -> Option<&Member> {
        self.index.get(name).map(|index| &self.list[*index])
    }
}

pub(crate) struct Member {
    pub name: Arc<str>,
    /// `None` if only `required` names it.
    pub schema: Option<Id>,
    pub is_required: bool,
}

/// `anyOf` or `oneOf`.
pub(crate) struct Either {
    pub branches: Vec<Id>,
    is_exclusive: bool,
    /// The `discriminator`: a member's name, and the branch for each of its values.
    tag: Option<(String, Vec<(String, Id)>)>,
}

/// A member of an object, with all that several schemas say of it.
pub(crate) struct Property<'g> {
    pub name: &'g str,
    pub schemas: Ids,
    pub is_required: bool,
}

impl Index<Id> for Graph {
    type Output = Node;

    #[inline]
    fn index(&self, id: Id) -> &Node {
        &self.nodes[id]
    }
}

impl Graph {
    /// The schemas and those that always apply with them. An alternative counts if its only rival is null.
    pub fn parts(&self, ids: &[Id]) -> Ids {
        self.gather(ids, |either| {
            let mut branches = self.branches(either);
            branches.next().filter(|_| branches.next().is_none()).into_iter().collect()
        })
    }

    /// The same with all alternatives.
    pub fn possibilities(&self, ids: &[Id]) -> Ids {
        self.gather(ids, |either| either.branches.iter().copied().take(PARTS_MAX).collect())
    }

    fn gather(&self, ids: &[Id], of_either: impl Fn(&Either) -> Ids) -> Ids {
        let (mut found, mut next) = (Ids::from(&ids[..ids.len().min(PARTS_MAX)]), 0);
        while let Some(node) = found.get(next).map(|id| &self[*id]) {
            next += 1;
            for id in node.bases().take(PARTS_MAX).chain(node.either().map(&of_either).unwrap_or_default()) {
                if found.len() < PARTS_MAX && !found.contains(&id) {
                    found.push(id);
                }
            }
        }
        found
    }

    /// The alternatives other than null.
    pub fn branches(&self, either: &Either) -> impl Iterator<Item = Id> {
        either.branches.iter().copied().filter(|id| self[*id].possible != types::NULL)
    }

    /// The first choice among `parts` that has several alternatives other than null.
    pub fn choice(&self, parts: &[Id]) -> Option<&Either> {
        parts.iter().filter_map(|id| self[*id].either()).find(|either| self.branches(either).nth(1).is_some())
    }

    /// The types that all of the schemas allow.
    pub fn types(&self, ids: &[Id]) -> Types {
        ids.iter().fold(types::ANY, |types, id| types & self[*id].possible)
    }

    /// The first of `parts` that has such a note.
    pub fn note<'g, T: ?Sized>(&'g self, parts: &[Id], pick: fn(&'g Notes) -> Option<&'g T>) -> Option<&'g T> {
        parts.iter().find_map(|id| pick(self[*id].notes.as_deref()?))
    }

    /// At most `max` of the members that `parts` name, without the hidden ones. The required ones come first.
    pub fn properties(&self, parts: &[Id], max: usize) -> Vec<Property<'_>> {
        let (mut found, mut index) = (Vec::new(), HashMap::new());
        for member in parts.iter().filter_map(|id| self[*id].members()).flat_map(|members| &members.list).take(max) {
            let at = *index.entry(&*member.name).or_insert_with(|| {
                found.push(Property { name: &member.name, schemas: Ids::new(), is_required: false });
                found.len() - 1
            });
            found[at].schemas.extend(member.schema);
            found[at].is_required |= member.is_required;
        }
        found.retain(|property| !property.schemas.iter().any(|id| self[*id].is_hidden));
        found.sort_by_key(|property| !property.is_required);
        found
    }

    /// What `parts` say of the member `name`, by name or for all others.
    pub fn of_member(&self, parts: &[Id], name: &str) -> Ids {
        let all = || parts.iter().filter_map(|id| self[*id].members());
        let named: Ids = all().filter_map(|members| members.get(name)?.schema).collect();
        let others = || all().flat_map(|members| members.patterns.iter().map(|(_, id)| *id).chain(members.others));
        if named.is_empty() { others().filter(|id| self[*id].possible != 0).take(PARTS_MAX).collect() } else { named }
    }

    /// What `parts` say of the element at `index`.
    pub fn of_element(&self, parts: &[Id], index: usize) -> Ids {
        let of_rule = |rule: &Rule| match rule {
            Rule::Items { prefix, rest } => prefix.get(index).copied().or(*rest),
            _ => None,
        };
        parts.iter().filter_map(|id| self[*id].rules.iter().find_map(of_rule)).collect()
    }
}
