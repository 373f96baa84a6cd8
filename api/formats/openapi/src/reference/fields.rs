//! A schema as rows of a table.

use crate::{
    graph::{Graph, Id, Ids, Rule, types},
    visible::{prose, shown},
};

const FIELDS_MAX: usize = 200;
/// The first of these depths is taken at which all fields have room.
const DEPTHS: [usize; 4] = [6, 3, 1, 0];
const DESCRIPTION_CHARS_MAX: usize = 600;
/// Arrays within arrays, and alternatives within alternatives, that are put into words.
const LEVELS_MAX: usize = 3;
const ALTERNATIVES_SHOWN_MAX: usize = 6;

/// A member of an object, or an alternative. It is followed by those within it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Field {
    /// From 0 to 6.
    pub depth: usize,
    /// For an alternative, `option 1` and so on.
    pub name: String,
    /// Its type in words, such as `array of Order`, `string (date)` or `integer, at least 1, default 20`.
    pub kind: String,
    /// Whether the object that it is in must have it.
    pub is_required: bool,
    /// May be empty.
    pub description: String,
}

/// At most 200 fields. A schema within itself isn't listed again.
pub(super) fn of(graph: &Graph, id: Id) -> Vec<Field> {
    let mut rows = Rows { graph, rows: Vec::new(), open: Vec::new(), depth_max: 0 };
    for depth_max in DEPTHS {
        (rows.rows, rows.depth_max) = (Vec::new(), depth_max);
        rows.within(&[id], 0);
        if rows.rows.len() <= FIELDS_MAX {
            break;
        }
    }
    let field = |row: Row| {
        let description = graph.note(&graph.parts(&row.schemas), |notes| notes.description.as_deref());
        let description = prose(description.unwrap_or_default(), DESCRIPTION_CHARS_MAX);
        Field {
            depth: row.depth,
            name: row.name,
            kind: kind(graph, &row.schemas),
            is_required: row.is_required,
            description,
        }
    };
    rows.rows.into_iter().take(FIELDS_MAX).map(field).collect()
}

struct Row {
    depth: usize,
    name: String,
    schemas: Ids,
    is_required: bool,
}

struct Rows<'g> {
    graph: &'g Graph,
    rows: Vec<Row>,
    /// The schemas whose members are being listed.
    open: Vec<Id>,
    depth_max: usize,
}

impl Rows<'_> {
    fn within(&mut self, schemas: &[Id], depth: usize) {
        let graph = self.graph;
        let mut parts = graph.parts(schemas);
        for _ in 0..LEVELS_MAX {
            let elements = graph.of_element(&parts, 0);
            if !elements.is_empty() {
                parts = graph.parts(&elements);
            }
        }
        let first = parts.iter().find(|id| graph[**id].members().is_some() || graph.choice(&[**id]).is_some());
        let Some(first) = first.filter(|id| depth <= self.depth_max && !self.open.contains(id)) else {
            return;
        };
        self.open.push(*first);
        let properties = graph.properties(&parts, FIELDS_MAX + 1).into_iter();
        let members = properties.map(|it| Row {
            depth,
            name: shown(it.name, 100),
            schemas: it.schemas,
            is_required: it.is_required,
        });
        let is_structured = |id: &Id| graph[*id].possible & (types::OBJECT | types::ARRAY) != 0;
        let choice = graph.choice(&parts).filter(|either| either.branches.iter().take(FIELDS_MAX).any(is_structured));
        let options = choice.into_iter().flat_map(|either| graph.branches(either)).zip(1..);
        let options = options.map(|(id, number)| Row {
            depth,
            name: format!("option {number}"),
            schemas: [id][..].into(),
            is_required: false,
        });
        for row in members.chain(options) {
            if self.rows.len() > FIELDS_MAX {
                break;
            }
            let schemas = row.schemas.clone();
            self.rows.push(row);
            self.within(&schemas, depth + 1);
        }
        self.open.pop();
    }
}

/// The type with its bounds and default.
pub(super) fn kind(graph: &Graph, schemas: &[Id]) -> String {
    let parts = graph.parts(schemas);
    let rules = parts.iter().flat_map(|id| &graph[*id].rules).take(64);
    let listed =
        parts.iter().find_map(|id| graph[*id].choices()).map(|choices| format!("one of {}", choices.in_words()));
    let default = graph.note(&parts, |notes| notes.default.as_ref()).filter(|default| !default.is_null());
    let default = default.map(|default| format!("default {}", shown(&default.to_string(), 60)));
    let possible = graph.types(schemas);
    let null = if possible & types::NULL != 0 && possible & !types::NULL != 0 && possible != types::ANY {
        " or null"
    } else {
        ""
    };
    let words = [name(graph, schemas, 0) + null]
        .into_iter()
        .chain(listed)
        .chain(rules.filter_map(Rule::in_words))
        .chain(default);
    words.collect::<Vec<_>>().join(", ")
}

fn name(graph: &Graph, schemas: &[Id], level: usize) -> String {
    let (parts, possible) = (graph.parts(schemas), graph.types(schemas));
    let has_members = parts.iter().any(|id| graph[*id].members().is_some());
    let given = graph.note(&parts, |notes| notes.name.as_deref());
    let elements = graph.of_element(&parts, 0);
    if let Some(either) = graph.choice(&parts).filter(|_| !has_members && level < LEVELS_MAX) {
        let mut names: Vec<_> =
            graph.branches(either).take(ALTERNATIVES_SHOWN_MAX).map(|id| name(graph, &[id], level + 1)).collect();
        names.dedup();
        return names.join(" or ")
            + if graph.branches(either).nth(ALTERNATIVES_SHOWN_MAX).is_some() { " or …" } else { "" };
    }
    match possible & !types::NULL {
        0 if possible == types::NULL => "null".to_owned(),
        0 => "nothing".to_owned(),
        types if types & types::ARRAY != 0 && !elements.is_empty() && level < LEVELS_MAX => {
            format!("array of {}", name(graph, &elements, level + 1))
        }
        types if types == types::OBJECT || types & types::OBJECT != 0 && has_members => {
            given.unwrap_or("object").to_owned()
        }
        _ if possible == types::ANY => "anything".to_owned(),
        types => {
            let format = graph.note(&parts, |notes| notes.format.as_deref());
            let format = format.map(|format| format!(" ({})", shown(format, 40))).unwrap_or_default();
            types::names(types).collect::<Vec<_>>().join(" or ") + &format
        }
    }
}
