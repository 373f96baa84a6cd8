//! An operation for a page of documentation. All texts are plain, with invisible characters made visible.

mod example;
mod fields;

use hashbrown::HashMap;
use serde_json::Value;

pub use self::fields::Field;
use crate::{
    Document, Outgoing,
    document::{best_media_type, operations_of},
    graph::{Compiler, Dialect, Graph, Id},
    text::{members, text_of},
    visible::{prose, shown},
    walk::{address, follow},
};

const DESCRIPTION_CHARS_MAX: usize = 2000;
/// Of one operation.
const RESPONSES_MAX: usize = 64;

/// What a person needs to call an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// Those of the path, the query, headers and cookies, in this order.
    pub parameters: Vec<ParameterReference>,
    /// The request's body.
    pub body: Option<BodyReference>,
    /// Sorted by status.
    pub responses: Vec<ResponseReference>,
    /// A request with the required parameters and a body.
    pub example: Outgoing,
    /// Whether `example` passes the operation's checks. If no such request was found, it is only a start.
    pub is_example_valid: bool,
}

/// A parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParameterReference {
    /// As the document spells it.
    pub name: String,
    /// `path`, `query`, `header` or `cookie`.
    pub place: &'static str,
    /// Whether a request must have it.
    pub is_required: bool,
    /// Its type in words, as [`Field::kind`].
    pub kind: String,
    /// May be empty.
    pub description: String,
    /// The document's example: a string as it is, and anything else as JSON.
    pub example: Option<String>,
}

/// A request's body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BodyReference {
    /// Whether a request must have it.
    pub is_required: bool,
    /// May be empty.
    pub description: String,
    /// The one that `kind`, `fields` and the example are for.
    pub media_type: String,
    /// The others that it may have.
    pub other_media_types: Vec<String>,
    /// Its type in words. Empty without a schema.
    pub kind: String,
    /// Its members, or those of its elements.
    pub fields: Vec<Field>,
}

/// A response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResponseReference {
    /// Such as `200`, `4XX` or `default`.
    pub status: String,
    /// May be empty.
    pub description: String,
    /// JSON if it has that. `None` without a body.
    pub media_type: Option<String>,
    /// Its body's type in words. Empty without a schema.
    pub kind: String,
    /// Its body's members, or those of its elements.
    pub fields: Vec<Field>,
}

/// The responses of all operations, which requests don't need.
#[derive(Default)]
pub(crate) struct Responses {
    graph: Graph,
    all: Vec<Response>,
    /// For each operation its statuses, each with an index into `all`.
    of_operations: Vec<Vec<(String, usize)>>,
}

struct Response {
    description: String,
    media_type: Option<String>,
    schema: Option<Id>,
}

impl Responses {
    fn of(root: &Value) -> Self {
        // A description beside a `$ref` is worth showing in any version.
        let dialect =
            Dialect { has_siblings: true, checks_formats: false, hidden_by: Some("writeOnly"), is_strict: false };
        let (mut compiler, mut known, mut all) = (Compiler::new(root, dialect), HashMap::new(), Vec::new());
        let mut index = |response| {
            let response = follow(root, response, "").unwrap_or(&Value::Null);
            *known.entry(address(response)).or_insert_with(|| {
                let media = best_media_type(&response["content"]);
                all.push(Response {
                    description: prose(&text_of(&response["description"]), DESCRIPTION_CHARS_MAX),
                    media_type: media.map(|(name, _)| shown(name, 100)),
                    schema: media.and_then(|(_, media)| compiler.add(media.get("schema")?, "").ok()),
                });
                all.len() - 1
            })
        };
        let mut of_operations = Vec::new();
        for source in operations_of(root).unwrap_or_default() {
            let responses = members(&source.operation["responses"]).filter(|(status, _)| !status.starts_with("x-"));
            of_operations
                .push(responses.take(RESPONSES_MAX).map(|(status, it)| (shown(status, 16), index(it))).collect());
        }
        // Schemas that exceed a bound aren't shown.
        let graph = compiler.finish().map(|(graph, _)| graph).unwrap_or_else(|_| {
            all.iter_mut().for_each(|response| response.schema = None);
            Graph::default()
        });
        Self { graph, all, of_operations }
    }
}

/// The type in words, and the fields.
fn describe(graph: &Graph, schema: Option<Id>) -> (String, Vec<Field>) {
    schema.map(|id| (fields::kind(graph, &[id]), fields::of(graph, id))).unwrap_or_default()
}

impl Document {
    /// Describes the operation with this index. The first call reads the responses of all, and keeps them.
    ///
    /// # Panics
    /// If there is no such operation.
    pub fn reference(&self, operation: usize) -> Reference {
        let (example, is_example_valid) = example::of(self, operation);
        let responses = self.responses.get_or_init(|| Responses::of(&self.source()));
        let statuses = responses.of_operations.get(operation).into_iter().flatten();
        let response = |(status, index): &(String, usize)| {
            let Response { description, media_type, schema } = &responses.all[*index];
            let (kind, fields) = describe(&responses.graph, *schema);
            ResponseReference {
                status: status.clone(),
                description: description.clone(),
                media_type: media_type.clone(),
                kind,
                fields,
            }
        };
        let operation = &self.operations()[operation];
        let graph = &*operation.graph;
        let parameters = operation.parameters.iter().map(|parameter| {
            let parts = graph.parts(&[parameter.schema]);
            let own = Some(&*parameter.description).filter(|text| !text.is_empty());
            let description = own.or_else(|| graph.note(&parts, |notes| notes.description.as_deref()));
            let example = parameter.example.as_ref().and_then(|example| serde_json::from_str(example.get()).ok());
            let example: Option<Value> =
                example.or_else(|| graph.note(&parts, |notes| notes.example.as_ref()).cloned());
            ParameterReference {
                name: shown(&parameter.name, 256),
                place: parameter.place.name(),
                is_required: parameter.is_required,
                kind: fields::kind(graph, &[parameter.schema]),
                description: prose(description.unwrap_or_default(), DESCRIPTION_CHARS_MAX),
                example: example
                    .map(|value| shown(&value.as_str().map_or_else(|| value.to_string(), str::to_owned), 200)),
            }
        });
        let body = operation.body.as_deref().map(|body| {
            let (kind, fields) = describe(graph, body.media[0].schema);
            BodyReference {
                is_required: body.is_required,
                description: prose(&body.description, DESCRIPTION_CHARS_MAX),
                media_type: shown(&body.media[0].name, 100),
                other_media_types: body.media[1..].iter().map(|media| shown(&media.name, 100)).collect(),
                kind,
                fields,
            }
        });
        Reference {
            parameters: parameters.collect(),
            body,
            responses: statuses.map(response).collect(),
            example,
            is_example_valid,
        }
    }
}
