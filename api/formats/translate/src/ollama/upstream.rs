//! Ollama's own API at a provider, since the one that imitates OpenAI's ignores options such as `num_ctx`. A standard request is
//! converted last, and its response first.

mod prompt;
mod request;
mod response;

pub use self::{
    request::{Converted, convert},
    response::Reader,
};
