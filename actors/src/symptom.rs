//! What the request path has noticed about a failure, beyond its code. The control plane chooses its advice by that.

use std::sync::Arc;

use octelium_http::Rejection;

use crate::router::EffectiveConfig;

macro_rules! kinds {
    ($($(#[doc = $doc:literal])* $kind:ident = $name:literal,)*) => {
        /// The kinds of [`Symptom`].
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Kind { $($(#[doc = $doc])* $kind),* }

        impl Kind {
            /// As access records spell it.
            pub fn name(self) -> &'static str {
                match self { $(Self::$kind => $name),* }
            }

            /// The inverse of [`Self::name`].
            pub fn named(name: &str) -> Option<Self> {
                match name { $($name => Some(Self::$kind),)* _ => None }
            }

            /// The sentence of its documentation.
            pub fn sentence(self) -> &'static str {
                match self { $(Self::$kind => concat!($($doc),*).trim_ascii()),* }
            }
        }
    };
}

kinds! {
    /// The request has no valid credential.
    NoCredential = "NO_CREDENTIAL",
    /// It is a browser's CORS preflight, which never has a credential.
    Preflight = "PREFLIGHT",
    /// The request has no credential, and looks like a webhook.
    Webhook = "WEBHOOK",
    /// The key came as a password of HTTP Basic, which the Service doesn't read.
    KeyAsPassword = "KEY_AS_PASSWORD",
    /// The key came in the header `SUBJECT`, which the Service doesn't read.
    KeyInHeader = "KEY_IN_HEADER",
    /// The key came in the query parameter `SUBJECT`, which the Service doesn't read.
    KeyInQuery = "KEY_IN_QUERY",
    /// The request has a password, but no key of the gateway.
    ForeignPassword = "FOREIGN_PASSWORD",
    /// The request has no valid credential.
    ForeignToken = "FOREIGN_TOKEN",
    /// The request has an AWS signature, but no key of the gateway.
    ForeignSignature = "FOREIGN_SIGNATURE",
    /// It is a gRPC call, and the Service speaks HTTP/1.1 to its upstream.
    GrpcOverHttp1 = "GRPC_OVER_HTTP1",
    /// The upstream doesn't answer with TLS.
    NoTls = "NO_TLS",
    /// The upstream's certificate isn't trusted.
    CertificateUntrusted = "CERTIFICATE_UNTRUSTED",
    /// The upstream's certificate is for another name.
    CertificateName = "CERTIFICATE_NAME",
    /// The upstream's response didn't begin in time.
    HeadTimeout = "HEAD_TIMEOUT",
    /// The upstream was silent for too long, so the gateway ended the response.
    IdleTimeout = "IDLE_TIMEOUT",
    /// The request took too long.
    TotalTimeout = "TOTAL_TIMEOUT",
    /// The upstream asks for a password of its own.
    WantsPassword = "WANTS_PASSWORD",
    /// The upstream asks for a credential of its own.
    WantsToken = "WANTS_TOKEN",
    /// The upstream asks for an AWS signature.
    WantsSignature = "WANTS_SIGNATURE",
    /// The upstream refuses the Service's credential.
    CredentialRefused = "CREDENTIAL_REFUSED",
    /// The upstream refuses the caller's AWS signature.
    SignatureRefused = "SIGNATURE_REFUSED",
    /// The upstream redirects to `SUBJECT`, which callers may not reach.
    InternalRedirect = "INTERNAL_REDIRECT",
    /// The upstream redirects to the URL that was asked for.
    RedirectLoop = "REDIRECT_LOOP",
    /// The response links to `SUBJECT`, which callers may not reach.
    InternalLink = "INTERNAL_LINK",
}

/// A likely cause of a failure. It never decides anything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Symptom {
    /// What was noticed.
    pub kind: Kind,
    /// A name, an origin, or a time limit in seconds; often empty. A caller or an upstream may have chosen it.
    pub subject: String,
}

impl Kind {
    /// A symptom with a subject.
    pub fn about(self, subject: impl Into<String>) -> Symptom {
        Symptom { kind: self, subject: subject.into() }
    }
}

impl From<Kind> for Symptom {
    fn from(kind: Kind) -> Self {
        kind.about("")
    }
}

/// One request of `octeliumctl check service`.
#[derive(Clone)]
pub struct Probe {
    /// The configuration that sends it.
    pub config: Arc<EffectiveConfig>,
    /// The position among that configuration's endpoints.
    pub endpoint: usize,
    /// The path and query, as a caller would send them.
    pub target: String,
    /// Whether it has the `Origin` and `Referer` of the Service's own pages.
    pub has_origin: bool,
    /// Whether it goes without the credential and the header rules.
    pub is_bare: bool,
    /// Makes it a WebSocket handshake, which offers this subprotocol unless that is empty.
    pub websocket: Option<&'static str>,
}

/// What became of a [`Probe`].
#[derive(Default)]
pub struct Probed {
    /// 0 without a response.
    pub status: u16,
    /// Why there is no response.
    pub failure: Option<Rejection>,
    /// What was noticed.
    pub symptom: Option<Symptom>,
    /// Whether the response is that of a gRPC server.
    pub is_grpc: bool,
    /// The path and query to which it redirects, if that is at the Service's own origin.
    pub redirect: Option<String>,
}

impl From<Rejection> for Probed {
    fn from(failure: Rejection) -> Self {
        Self { failure: Some(failure), ..Self::default() }
    }
}
