//! Asks callers for a name and password (RFC 7617) from an `htpasswd` file.

mod hashes;

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use http::{HeaderValue, StatusCode, header};
use octelium_api::{
    core::service::spec::config::http::plugin,
    htpasswd::{self, Entry},
    validate::Violation,
};
use octelium_http::{Body, Headers, Rejection, Response};

use crate::{
    Call, Host, Source, Verdict,
    step::{InDoubt, PluginType},
};

/// Of a name, and of a password, as in `htpasswd`. The time of SHA-crypt grows with the password's length.
const FIELD_BYTES_MAX: usize = 255;

/// A plugin `basicAuth`.
pub(crate) struct BasicAuth {
    secret: Arc<str>,
    challenge: HeaderValue,
}

impl PluginType for BasicAuth {
    type Block = plugin::BasicAuth;
    type Input = ();

    const IN_DOUBT: InDoubt = InDoubt::Run;

    fn compile(block: &Self::Block, Source { path, .. }: Source<'_>) -> Result<Self, Vec<Violation>> {
        let realm = if block.realm.is_empty() { "Restricted" } else { block.realm.as_str() };
        let challenge = format!("Basic realm=\"{}\"", realm.replace('\\', "\\\\").replace('"', "\\\""));
        let challenge = HeaderValue::from_bytes(challenge.as_bytes()).map_err(|_| {
            vec![Violation { path: format!("{path}.realm"), message: "isn't valid in a header".to_owned() }]
        })?;
        Ok(Self { secret: block.from_secret.as_str().into(), challenge })
    }

    async fn request<H: Host>(&self, (): (), call: &mut Call<'_, H>) -> Result<Verdict, Rejection> {
        Ok(if self.admits(call).await? { Verdict::Pass } else { Verdict::Respond(self.challenge()) })
    }
}

impl BasicAuth {
    /// Whether the caller has sent a right password. The upstream gets none, right or wrong.
    pub(crate) async fn admits<H: Host>(&self, call: &mut Call<'_, H>) -> Result<bool, Rejection> {
        call.edits().remove(header::AUTHORIZATION)?;
        match Credentials::read(call.host.received().headers) {
            Some(credentials) => call.host.check_password(&self.secret, credentials).await,
            None => Ok(false),
        }
    }

    /// The 401 at which a browser asks for a password.
    pub(crate) fn challenge(&self) -> Response {
        let body = Body::full("This page needs a valid name and password.\n");
        let mut response = Response { body, ..Response::new(StatusCode::UNAUTHORIZED) };
        response.headers.append(&header::WWW_AUTHENTICATE, &self.challenge);
        response.headers.append_own(&header::CONTENT_TYPE, "text/plain; charset=utf-8");
        response.headers.append_own(&header::CACHE_CONTROL, "no-store");
        response
    }
}

/// What a caller has sent as `Authorization: Basic`.
pub struct Credentials {
    /// The name.
    pub user: Vec<u8>,
    /// The password.
    pub password: Vec<u8>,
}

impl Credentials {
    fn read(headers: &Headers) -> Option<Self> {
        let (scheme, encoded) = std::str::from_utf8(headers.get_one("authorization")?).ok()?.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let pair = STANDARD_NO_PAD.decode(encoded.trim().trim_end_matches('=')).ok()?;
        let colon = memchr::memchr(b':', &pair)?;
        let (user, password) = (&pair[..colon], &pair[colon + 1..]);
        // To bcrypt, a zero byte followed by the password again is the same password.
        let is_valid = user.len().max(password.len()) <= FIELD_BYTES_MAX && !pair.contains(&0);
        is_valid.then(|| Self { user: user.to_vec(), password: password.to_vec() })
    }

    /// Whether an `htpasswd` file has them; `None` if it has no usable line. This can take a second.
    pub fn are_in(&self, file: &str) -> Option<bool> {
        let own = htpasswd::find(file, &self.user);
        // An unknown name costs a hash too, or the time would tell which names exist.
        let entry = own.or_else(|| htpasswd::lines(file).find_map(Entry::read))?;
        let is_right = std::hint::black_box(hashes::verify(entry.hash, &self.password));
        Some(is_right && own.is_some())
    }
}
