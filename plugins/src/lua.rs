//! Runs a Lua script for a request and for its response.
//!
//! `script` compiles the text once. Each worker loads it into a `vm`, whose globals come from `library` and
//! `prelude.luau`. Each request is a `run` on a thread of that VM, within the limits of `meter` and `share`; `hooks`
//! applies what it did. `lint` and `local_hooks` look for mistakes in the `outline` of a script.

mod bytecode;
mod ctx;
mod failure;
mod fetch;
mod hooks;
mod json;
mod library;
mod lint;
mod local_hooks;
mod meter;
mod outline;
mod run;
mod script;
mod share;
mod state;
mod vm;

use std::{fmt::Display, sync::Arc};

use octelium_api::{core::service::spec::config::http::plugin, validate::Violation};
use octelium_http::{Code, Rejection, client::Destinations};
use octelium_policy::Reads;

pub(crate) use self::lint::warnings;
pub use self::{
    fetch::{Fetching, ScriptClient},
    json::json_round_trip,
};
use self::{library::cache::Cache, script::Script};
use crate::{Call, Host, Phase, Source, Verdict, step::PluginType};

/// The largest body that a script reads: of the request, of the response, or from its HTTP client.
pub const BODY_BYTES_MAX: usize = 4 << 20;

const NO_BODY_BEFORE_AUTH: &str = "reads the body, which isn't read in phase PRE_AUTH; use POST_AUTH";

/// A Lua plugin.
pub struct Lua(Arc<Shared>);

/// What the calls of a plugin share.
struct Shared {
    name: Box<str>,
    phase: Phase,
    script: Arc<Script>,
    destinations: Arc<Destinations>,
    cache: Cache,
}

impl Shared {
    fn rejection(&self, code: Code, cause: impl Display) -> Rejection {
        Rejection::new(code, format!("plugin `{}`: {cause}", self.name))
    }
}

impl PluginType for Lua {
    type Block = plugin::Lua;
    type Input = ();

    fn compile(block: &plugin::Lua, Source { name, path, phase, .. }: Source<'_>) -> Result<Self, Vec<Violation>> {
        let violation = |member: &str, message: &str| {
            vec![Violation { path: format!("{path}{member}"), message: message.to_owned() }]
        };
        let Some(plugin::lua::Type::Inline(text)) = &block.r#type else { return Err(violation("", "needs `inline`")) };
        let script = Script::of(text).map_err(|message| violation(".inline", &message))?;
        if phase == Phase::PreAuth && text.contains(".getRequestBody") {
            return Err(violation(".inline", NO_BODY_BEFORE_AUTH));
        }
        let destinations = Destinations::parse(&block.allowed_destinations).map(Arc::new).map_err(|index| {
            let message = "must be a name, `*.domain` or an address, each with an optional `:port`, or a network like `10.0.0.0/8`";
            violation(&format!(".allowedDestinations[{index}]"), message)
        })?;
        Ok(Self(Arc::new(Shared { name: name.into(), phase, script, destinations, cache: Cache::default() })))
    }

    fn reads(&self) -> Reads {
        Reads { body: self.0.script.names_body, body_map: self.0.script.names_body_map, ..Reads::default() }
    }

    async fn request<H: Host>(&self, (): (), call: &mut Call<'_, H>) -> Result<Verdict, Rejection> {
        share::after_ready_tasks().await;
        Box::pin(hooks::on_request(&self.0, call)).await
    }
}
