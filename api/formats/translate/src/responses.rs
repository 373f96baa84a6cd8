//! OpenAI's Responses.

pub mod read_request;
pub mod read_response;
pub mod write_request;
pub mod write_response;
