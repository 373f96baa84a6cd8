//! Google's Gemini API and its form on Vertex AI.

mod read_contents;
pub mod read_request;
pub mod read_response;
mod schema;
pub mod spelling;
pub mod thought_signature;
pub mod write_request;
pub mod write_response;
