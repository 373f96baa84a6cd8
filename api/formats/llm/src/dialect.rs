//! What callers of the LiteLLM proxy send and expect beyond the providers' APIs. `dialect/litellm.txt` has all its names.
//!
//! [`read`] splits a body into the standard request and its [`Options`]. [`response`] gives responses LiteLLM's form.

mod fallbacks;
mod options;
mod request;
pub mod response;
mod table;

pub use self::{
    fallbacks::Fallback,
    options::{CacheOptions, Options},
    request::{Standard, read},
    table::{HEADER_PREFIX, Path, Report, has_member, model_prefix, path, sends_user},
};
