//! Tokens of Google Cloud, asked for as its library `google-auth` does: by a service account's key, or by the pod's token.

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{RSA_PKCS1_SHA256, RsaKeyPair},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use http::header;
use octelium_api::text;
use octelium_http::client::Fetched;
use rustls::pki_types::{PrivatePkcs8KeyDer, pem::PemObject};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Issued, Workload,
    fetch::{FetchError, IssuedToken, LIFETIME_ASKED, TokenFetcher, form, post, refusal, sensitive},
    workload::{endpoint, read},
};
use crate::Now;

/// The audience of an assertion, whatever the key file's `token_uri` is.
const AUDIENCE: &str = "https://oauth2.googleapis.com/token";
/// The scope of a token with which to get that of a service account.
const IAM_SCOPE: &str = "https://www.googleapis.com/auth/iam";

#[derive(Deserialize)]
struct KeyFile {
    client_email: String,
    private_key: String,
    private_key_id: Option<String>,
    token_uri: String,
}

/// A credential configuration of type `external_account`. Only a file can be its source: the node runs no program and asks no URL.
#[derive(Deserialize)]
struct ExternalAccount {
    audience: String,
    subject_token_type: String,
    token_url: String,
    credential_source: Source,
    service_account_impersonation_url: Option<String>,
}

#[derive(Deserialize)]
struct Source {
    file: String,
    #[serde(default)]
    format: Value,
}

impl KeyFile {
    /// RFC 7523 §2.1.
    fn assertion(&self, scope: &str, now_unix: i64) -> Option<String> {
        let key = PrivatePkcs8KeyDer::from_pem_slice(self.private_key.as_bytes()).ok()?;
        let key = RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).ok()?;
        let mut head = json!({ "alg": "RS256", "typ": "JWT" });
        if let Some(id) = &self.private_key_id {
            head["kid"] = id.as_str().into();
        }
        let ends = now_unix + LIFETIME_ASKED.as_secs().cast_signed();
        let claims = json!({ "iss": self.client_email, "aud": AUDIENCE, "scope": scope, "iat": now_unix, "exp": ends });
        let signed = [head, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let mut signature = vec![0; key.public_modulus_len()];
        key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature).ok()?;
        Some(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

impl TokenFetcher {
    /// `file` is the content of the Secret `name`.
    pub(super) async fn by_google_key(&self, name: &str, file: &[u8], scope: &str) -> Result<IssuedToken, FetchError> {
        // The parser's own message could quote the key.
        let file: KeyFile = serde_json::from_slice(file.strip_prefix(text::BOM).unwrap_or(file))
            .map_err(|_| format!("Secret `{name}` isn't the JSON key file of a service account"))?;
        if octelium_api::name::suffix(name).is_some() && file.token_uri != AUDIENCE {
            return Err(format!("`token_uri` in a team's Secret `{name}` must be {AUDIENCE}").into());
        }
        let url = endpoint(&format!("`token_uri` in Secret `{name}`"), &file.token_uri)?;
        let assertion = file.assertion(scope, Now::read().unix);
        let assertion =
            assertion.ok_or_else(|| format!("`private_key` in Secret `{name}` is no RSA key in PKCS #8"))?;
        let fields = [("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"), ("assertion", assertion.as_str())];
        self.ask(name, form(url, &fields)).await
    }

    /// Exchanges the pod's token (RFC 8693), and then becomes the service account that the configuration names.
    pub(super) async fn by_google_federation(
        &self,
        owner: &str,
        workload: &Workload,
        scope: &str,
    ) -> Result<IssuedToken, FetchError> {
        // In the order of Google's libraries.
        let path = match ["GOOGLE_APPLICATION_CREDENTIALS", "GCE_METADATA_HOST"].map(|name| workload.optional(name)) {
            [Some(path), _] => path,
            [None, Some(host)] => return self.by_google_metadata(owner, host, scope).await,
            [None, None] => {
                let cause = "the node has neither GOOGLE_APPLICATION_CREDENTIALS nor the setting `googleMetadataHost`";
                return Err(cause.to_owned().into());
            }
        };
        let account = serde_json::from_str::<ExternalAccount>(&read(path).await?).ok();
        let account = account
            .filter(|account| account.credential_source.format["type"] != "json")
            .ok_or_else(|| format!("{path} isn't an `external_account` whose `credential_source` is a text `file`"))?;
        let token = read(&account.credential_source.file).await?;
        let impersonation = account.service_account_impersonation_url.as_deref();
        let fields = [
            ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
            ("audience", account.audience.as_str()),
            ("scope", if impersonation.is_some() { IAM_SCOPE } else { scope }),
            ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
            ("subject_token", token.as_str()),
            ("subject_token_type", account.subject_token_type.as_str()),
        ];
        let federated = self.ask(owner, form(endpoint(path, &account.token_url)?, &fields)).await?;
        let (Some(url), Issued::Bearer(bearer)) = (impersonation, &federated.value) else { return Ok(federated) };
        let scopes: Vec<_> = scope.split(' ').collect();
        let body = json!({ "scope": scopes, "lifetime": format!("{}s", LIFETIME_ASKED.as_secs()) });
        let mut request = post(endpoint(path, url)?, "application/json", body.to_string());
        request.headers.append(header::AUTHORIZATION, bearer);
        self.exchange(owner, request, None, impersonated).await
    }
}

/// Reads the response of `generateAccessToken`.
fn impersonated(fetched: &Fetched) -> Result<IssuedToken, FetchError> {
    let answer: Value = serde_json::from_slice(&fetched.body).unwrap_or_default();
    match answer["accessToken"].as_str().and_then(|token| sensitive("Bearer ", token)) {
        Some(token) if fetched.status.is_success() => {
            Ok(IssuedToken { value: Issued::Bearer(token), lifetime: LIFETIME_ASKED, in_body: false })
        }
        _ => Err(refusal(fetched, None)),
    }
}
