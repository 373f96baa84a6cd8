//! OpenAI's Chat Completions.

mod details;
pub mod read_request;
pub mod read_response;
mod thinking;
pub mod write_request;
pub mod write_response;
