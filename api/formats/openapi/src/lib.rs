//! OpenAPI 3.0 to 3.2 documents: which operation a request is, whether it fits, and the operations as tools and as documentation.
//!
//! | Module | Job |
//! |---|---|
//! | `text`, `walk`, `anchors` | Parse YAML or JSON, and find the references in it |
//! | `document` | Reads the operations, and writes the document for a consumer |
//! | `routes`, `template`, `variants` | Find a request's operation |
//! | `candidates` | The other operations that a server may take it for |
//! | `deployment` | What a gateway knows beyond the document |
//! | `operation` | Decodes and checks parameters and bodies, and encodes requests |
//! | `tolerance` | What a Service accepts beyond its document |
//! | `tape`, `graph` | Parsed JSON, and the compiled schemas that check it |
//! | `tools`, `reference` | The operations for agents and for people |
//! | `schema` | A JSON Schema of any draft that stands alone |
//!
//! Nothing here fetches anything, reads a file or knows another crate of the workspace.

mod anchors;
mod candidates;
mod deployment;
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
mod tolerance;
mod tools;
mod variants;
mod visible;
mod walk;

pub use self::{
    anchors::resolve_anchors,
    candidates::{CANDIDATES_MAX, Candidate},
    deployment::Deployment,
    document::{Document, keep_reached},
    error::Error,
    mismatch::{Mismatch, MismatchKind},
    operation::{Head, Multipart, Operation, Outgoing},
    reference::{BodyReference, Field, ParameterReference, Reference, ResponseReference},
    routes::Miss,
    schema::Schema,
    text::parse,
    tolerance::{Survey, Tolerance},
    tools::{Tool, Tools},
    visible::visible,
    walk::{Part, Position, follow, resolve, walk},
};
