//! Bedrock's Converse, which only providers speak.

pub mod read_response;
pub mod write_request;
