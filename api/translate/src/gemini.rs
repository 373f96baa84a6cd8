//! Google's Gemini API and its form on Vertex AI, which only providers speak.

pub mod embeddings;
pub mod read_response;
pub mod write_request;
