//! OpenAPI 3.0 and 3.1 documents: which operation a request is, whether it fits, and the operations as tools and as documentation.
//!
//! | Module | Job |
//! |---|---|
//! | `text`, `walk` | Parse YAML or JSON, and find the references in it |
//! | `document` | Reads the operations, and writes the document for a consumer |
//! | `routes`, `template` | Find a request's operation |
//! | `operation` | Decodes and checks parameters and bodies, and encodes requests |
//! | `tape`, `graph` | Parsed JSON, and the compiled schemas that check it |
//! | `tools`, `reference` | The operations for agents and for people |
//! | `schema` | A JSON Schema of any draft that stands alone |
//!
//! Nothing here fetches anything, reads a file or knows another crate of the workspace.

mod document;
mod error;
mod graph;
mod mismatch;
mod operation;
mod reference;
mod routes;
mod schema;
mod tape;
mod template;
mod text;
mod tools;
mod visible;
mod walk;

pub use self::{
    document::{Document, keep_reached},
    error::Error,
    mismatch::{Mismatch, MismatchKind},
    operation::{Head, Operation, Outgoing},
    reference::{BodyReference, Field, ParameterReference, Reference, ResponseReference},
    routes::Miss,
    schema::Schema,
    text::parse,
    tools::{Tool, Tools},
    visible::visible,
    walk::{Part, Position, follow, resolve, walk},
};
