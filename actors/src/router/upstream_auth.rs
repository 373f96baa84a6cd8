//! The credential that the upstream gets in place of the caller's.

use std::sync::Arc;

use http::HeaderName;
use octelium_api::core::service::spec::config::{
    Tls,
    http::{Auth, auth},
};

use octelium_api::validate::Violation;
use octelium_policy::Expression;

use super::{compile, route::Upstream};

/// The credential that is injected.
pub enum UpstreamAuth {
    /// `Authorization: Bearer <Secret>`.
    Bearer {
        /// Name of the Secret.
        secret: SecretName,
    },
    /// `Authorization: Basic`.
    Basic {
        /// User name.
        username: Arc<str>,
        /// Name of the Secret that holds the password.
        secret: Arc<str>,
    },
    /// Any header.
    Custom {
        /// Its name.
        header: HeaderName,
        /// Name of the Secret that holds its value.
        secret: SecretName,
    },
    /// `Authorization: Bearer`, with a token of an OAuth2 server.
    ClientCredentials(Arc<TokenClient>),
    /// A signature over the request.
    SigV4(SigningKey),
}

/// Which Secret holds a credential.
pub enum SecretName {
    /// This one.
    Fixed(Arc<str>),
    /// The one that an expression names for each request.
    Eval(Box<Expression>),
}

impl SecretName {
    fn eval(text: &str, member: &str) -> Result<Self, String> {
        let compiled = Expression::compile_text(text, &format!("{member}.fromSecretEval"));
        let sentences =
            |errors: Vec<_>| errors.into_iter().map(|error| Violation::from(error).to_string()).collect::<Vec<_>>();
        compiled.map(|expression| Self::Eval(Box::new(expression))).map_err(|errors| sentences(errors).join("; "))
    }
}

/// A client of an OAuth2 server, which gets tokens for itself (RFC 6749 §4.4). Equal clients share their tokens.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct TokenClient {
    /// Its id at the server.
    pub id: Box<str>,
    /// Name of the Secret that holds its secret.
    pub secret: Arc<str>,
    /// The scopes to ask for, with spaces between them.
    pub scope: Box<str>,
    /// The server.
    pub server: Upstream,
    /// Its token endpoint.
    pub endpoint: url::Url,
}

/// What requests to AWS are signed with.
#[derive(Debug, Clone)]
pub struct SigningKey {
    /// Its id.
    pub id: Box<str>,
    /// Name of the Secret that holds the secret access key.
    pub secret: Arc<str>,
    /// AWS region.
    pub region: Box<str>,
    /// AWS name of the service.
    pub service: Box<str>,
}

impl UpstreamAuth {
    /// Compiles a block; `None`: it chooses nothing.
    ///
    /// # Errors
    /// A sentence, if something is missing.
    pub fn compile(block: &Auth) -> Result<Option<Self>, String> {
        use auth::{Type, basic, bearer, custom, o_auth2_client_credentials::client_secret, sigv4::secret_access_key};
        Ok(Some(match &block.r#type {
            None => return Ok(None),
            Some(Type::Bearer(bearer)) => match &bearer.r#type {
                Some(bearer::Type::FromSecret(name)) => {
                    Self::Bearer { secret: SecretName::Fixed(name.as_str().into()) }
                }
                Some(bearer::Type::FromSecretEval(text)) => Self::Bearer { secret: SecretName::eval(text, "bearer")? },
                None => return Err("bearer needs `fromSecret`".into()),
            },
            Some(Type::Basic(basic)) => match basic.password.as_ref().and_then(|password| password.r#type.as_ref()) {
                Some(basic::password::Type::FromSecret(name)) => {
                    Self::Basic { username: basic.username.as_str().into(), secret: name.as_str().into() }
                }
                None => return Err("basic needs `password.fromSecret`".into()),
            },
            Some(Type::Custom(custom)) => Self::Custom {
                secret: match custom.value.as_ref().and_then(|value| value.r#type.as_ref()) {
                    Some(custom::value::Type::FromSecret(name)) => SecretName::Fixed(name.as_str().into()),
                    Some(custom::value::Type::FromSecretEval(text)) => SecretName::eval(text, "custom.value")?,
                    None => return Err("custom needs `value.fromSecret`".into()),
                },
                header: HeaderName::from_bytes(custom.header.as_bytes())
                    .map_err(|_| format!("`{}` can't be a header's name", custom.header))?,
            },
            Some(Type::Oauth2ClientCredentials(client)) => {
                match client.client_secret.as_ref().and_then(|secret| secret.r#type.as_ref()) {
                    Some(client_secret::Type::FromSecret(name)) => {
                        Self::ClientCredentials(Arc::new(TokenClient::compile(client, name)?))
                    }
                    None => return Err("oauth2ClientCredentials needs `clientSecret.fromSecret`".into()),
                }
            }
            Some(Type::Sigv4(key)) => match key.secret_access_key.as_ref().and_then(|secret| secret.r#type.as_ref()) {
                Some(secret_access_key::Type::FromSecret(name)) => Self::SigV4(SigningKey {
                    id: key.access_key_id.as_str().into(),
                    secret: name.as_str().into(),
                    region: key.region.as_str().into(),
                    service: key.service.as_str().into(),
                }),
                None => return Err("sigv4 needs `secretAccessKey.fromSecret`".into()),
            },
            Some(_) => return Err("this kind of credential isn't served".into()),
        }))
    }
}

impl TokenClient {
    fn compile(block: &auth::OAuth2ClientCredentials, secret: &str) -> Result<Self, String> {
        let url = octelium_api::validate::url::token_endpoint(&block.token_url)
            .map_err(|message| format!("oauth2ClientCredentials.tokenURL: {message}"))?;
        Ok(Self {
            id: block.client_id.as_str().into(),
            secret: secret.into(),
            scope: block.scopes.join(" ").into(),
            server: compile::upstream(url.as_str(), &Tls::default(), false)?,
            endpoint: url,
        })
    }
}
