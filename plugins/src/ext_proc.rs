//! External processors: gRPC servers that see and edit requests and responses by Envoy's protocol `ext_proc`, version 3.
//!
//! Each request has one `stream`, whose I/O is the task of `driver`. `process` takes the request and then the response through it, each by a `channel`
//! of its own, as both bodies may be under way at once. A body that isn't buffered is wrapped by `streamed`.

mod attributes;
mod channel;
mod deframe;
mod driver;
mod encode;
mod message;
mod metadata;
mod mode;
mod mutation;
mod process;
mod proto;
mod stream;
mod streamed;

use std::{
    any::Any,
    borrow::Cow,
    pin::Pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use octelium_api::{
    core::service::spec::config::{Tls, http::plugin},
    duration,
    validate::Violation,
};
use octelium_http::{Body, Code, Rejection};
use octelium_policy::Reads;

pub use self::deframe::Deframer;
use self::{
    attributes::{AttributeValues, Attributes},
    mode::{Direction, Modes},
};
use crate::{Call, Host, Phase, RequestView, Source, Verdict, step::PluginType};

/// The largest body that is buffered for a processor.
const BODY_BYTES_MAX: usize = 32 << 20;
const DEFAULT_MESSAGE_TIMEOUT: Duration = Duration::from_millis(800);

/// An external processor.
pub struct ExtProc(Arc<Config>);

struct Config {
    name: Box<str>,
    phase: Phase,
    endpoint: Arc<Endpoint>,
    modes: Modes,
    allows_mode_override: bool,
    message_timeout: Duration,
    /// The longest timeout that the processor may ask for; zero if it may not ask.
    message_timeout_max: Duration,
    /// By direction.
    attributes: [Attributes; 2],
}

/// Where a processor listens.
pub struct Endpoint {
    /// `host:port`; empty for a managed container without a ready replica.
    pub address: String,
    /// `None`: plaintext.
    pub tls: Option<Tls>,
    /// The form in which the gateway dials it, made on first use. Its type belongs to a crate above this one.
    pub compiled: OnceLock<Box<dyn Any + Send + Sync>>,
}

/// A call of a processor, up to the head of its response. The error is a cause for the log.
pub type Opening = Pin<Box<dyn Future<Output = Result<http::Response<Body>, String>>>>;

/// What a processor is told of a request beside its headers and body.
#[derive(Default)]
pub struct Input {
    /// The field `metadata_context`, encoded.
    metadata: Vec<u8>,
    /// By direction.
    attributes: [AttributeValues; 2],
}

/// Why processing failed.
#[derive(Debug, Clone)]
struct Failure {
    code: Code,
    cause: Cow<'static, str>,
}

impl Failure {
    fn new(cause: impl Into<Cow<'static, str>>) -> Self {
        Self { code: Code::ProcessorFailed, cause: cause.into() }
    }

    fn rejection(&self, config: &Config) -> Rejection {
        Rejection::new(self.code, format!("plugin `{}`: {}", config.name, self.cause))
    }
}

impl<E: Into<Rejection>> From<E> for Failure {
    fn from(error: E) -> Self {
        let Rejection { code, cause, .. } = error.into();
        Self { code, cause: cause.into() }
    }
}

impl PluginType for ExtProc {
    type Block = plugin::ExtProc;
    type Input = Input;

    fn compile(block: &plugin::ExtProc, Source { name, path, phase, .. }: Source<'_>) -> Result<Self, Vec<Violation>> {
        let violation = |member: &str, message: &str| {
            vec![Violation { path: format!("{path}.{member}"), message: message.to_owned() }]
        };
        let address = match &block.r#type {
            Some(plugin::ext_proc::Type::Address(address)) => address.clone(),
            Some(plugin::ext_proc::Type::Container(_)) => String::new(),
            None => return Err(violation("address", "missing: the processor's `host:port`")),
        };
        let modes = Modes::compile(&block.processing_mode.unwrap_or_default());
        if phase == Phase::PreAuth && modes.request.reads_body() {
            let message =
                "the request's body and trailers aren't read for callers who aren't known yet; use phase POST_AUTH";
            return Err(violation("processingMode", message));
        }
        Ok(Self(Arc::new(Config {
            name: name.into(),
            phase,
            endpoint: Arc::new(Endpoint { address, tls: block.tls.clone(), compiled: OnceLock::new() }),
            modes,
            allows_mode_override: block.allow_mode_override,
            message_timeout: block
                .message_timeout
                .as_ref()
                .and_then(duration::to_std)
                .unwrap_or(DEFAULT_MESSAGE_TIMEOUT),
            message_timeout_max: block.max_message_timeout.as_ref().and_then(duration::to_std).unwrap_or_default(),
            attributes: [
                Attributes::compile(
                    &block.request_attributes,
                    Direction::Request,
                    &format!("{path}.requestAttributes"),
                )?,
                Attributes::compile(
                    &block.response_attributes,
                    Direction::Response,
                    &format!("{path}.responseAttributes"),
                )?,
            ],
        })))
    }

    fn reads(&self) -> Reads {
        Reads {
            body: false,
            body_map: false,
            now: false,
            shadows: false,
            marks: false,
            mark_rules: false,
            git_fetch: false,
            ..Reads::ALL
        }
    }

    fn prepare(&self, view: &mut RequestView<'_>) -> Result<Input, Rejection> {
        let attributes = self.0.attributes.each_ref().map(|attributes| attributes.evaluate(view.context.request));
        Ok(Input { metadata: metadata::encode(view.context), attributes })
    }

    async fn request<H: Host>(&self, input: Input, call: &mut Call<'_, H>) -> Result<Verdict, Rejection> {
        if self.0.endpoint.address.is_empty() {
            return Err(Failure::new("its container has no ready replica").rejection(&self.0));
        }
        Box::pin(process::request(&self.0, input, call)).await
    }
}
