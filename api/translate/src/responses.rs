//! OpenAI's Responses, which only callers speak.

pub mod read_request;
pub mod write_response;
