//! The credential that the upstream gets in place of the caller's.

use std::sync::Arc;

use http::HeaderName;
use octelium_api::core::service::spec::{
    Config,
    config::{
        Tls,
        http::{Auth, auth},
    },
};

use octelium_api::validate::Violation;
use octelium_policy::Expression;

use super::{compile, route::Upstream, user_token::UserClient};

const AZURE_SCOPE: &str = "https://cognitiveservices.azure.com/.default";
const GOOGLE_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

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
    Token(Arc<TokenClient>),
    /// A signature over the request.
    SigV4(SigningKey),
    /// `Authorization: Bearer`, with the caller's own token.
    UserToken(Arc<UserClient>),
    /// Why the block can't be used. Nothing is sent without the credential.
    Invalid(String),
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

/// Who gets short-lived credentials for upstreams. Equal clients share theirs.
#[derive(Debug, PartialEq, Eq, Hash)]
pub enum TokenClient {
    /// A client of an OAuth2 server.
    OAuth2(Box<OAuth2Client>),
    /// A service account of Google Cloud (RFC 7523).
    GoogleKey {
        /// Name of the Secret that holds its key file.
        secret: Arc<str>,
        /// The scopes to ask for, with spaces between them.
        scope: Box<str>,
    },
    /// The pod at Microsoft Entra, with the scopes to ask for.
    Azure(Box<str>),
    /// The pod at Google Cloud, with the same.
    Google(Box<str>),
    /// The pod in its role at AWS.
    Aws,
}

/// A client that gets tokens for itself (RFC 6749 §4.4).
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct OAuth2Client {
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
    /// Where the key comes from.
    pub source: KeySource,
    /// AWS region.
    pub region: Box<str>,
    /// AWS name of the service.
    pub service: Box<str>,
}

/// Where an access key of AWS comes from.
#[derive(Debug, Clone)]
pub enum KeySource {
    /// From Secrets.
    Stored {
        /// The key's id.
        id: Arc<str>,
        /// Name of the Secret that holds the secret access key.
        secret: Arc<str>,
        /// Name of the Secret that holds the session token of a temporary key.
        session: Option<Arc<str>>,
    },
    /// From the token service.
    Issued(Arc<TokenClient>),
}

impl UpstreamAuth {
    /// Compiles the block of `config`; `None`: it chooses nothing.
    pub fn compile(block: &Auth, config: &Config) -> Option<Self> {
        Self::try_compile(block, config).unwrap_or_else(|message| Some(Self::Invalid(message)))
    }

    /// The client that gets its credential, if that is issued.
    pub fn client(&self) -> Option<&Arc<TokenClient>> {
        match self {
            Self::Token(client) | Self::SigV4(SigningKey { source: KeySource::Issued(client), .. }) => Some(client),
            _ => None,
        }
    }

    fn of_workload(block: &auth::WorkloadIdentity, config: &Config) -> Result<Self, String> {
        use auth::workload_identity::Type;
        check_host(config, "workloadIdentity")?;
        // A listed name must lead to the server that the world knows by it.
        let upstreams = octelium_api::config::upstream_urls(config, "");
        let tls = compile::tls(config);
        if upstreams.iter().any(|upstream| !upstream.user.is_empty())
            || octelium_api::config::kubernetes_service(config).is_some()
            || tls.insecure_skip_verify
            || !tls.trusted_c_as.is_empty()
            || compile::names_server(&tls)
        {
            return Err("workloadIdentity needs an upstream that the node itself dials and verifies; \
                leave out `user`, `kubernetesService`, `serverName`, `subjectAltNames`, `trustedCAs` and `insecureSkipVerify`"
                .into());
        }
        Ok(match block.r#type.as_ref().ok_or("workloadIdentity needs a cloud")? {
            Type::Azure(token) => Self::Token(Arc::new(TokenClient::Azure(scope(&token.scopes, AZURE_SCOPE)))),
            Type::Google(token) => Self::Token(Arc::new(TokenClient::Google(scope(&token.scopes, GOOGLE_SCOPE)))),
            Type::Aws(aws) => Self::SigV4(SigningKey {
                source: KeySource::Issued(Arc::new(TokenClient::Aws)),
                region: aws.region.as_str().into(),
                service: aws.service.as_str().into(),
            }),
        })
    }

    fn try_compile(block: &Auth, config: &Config) -> Result<Option<Self>, String> {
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
                        Self::Token(Arc::new(TokenClient::OAuth2(Box::new(OAuth2Client::compile(client, name)?))))
                    }
                    None => return Err("oauth2ClientCredentials needs `clientSecret.fromSecret`".into()),
                }
            }
            Some(Type::Sigv4(key)) => match key.secret_access_key.as_ref().and_then(|secret| secret.r#type.as_ref()) {
                Some(secret_access_key::Type::FromSecret(name)) => Self::SigV4(SigningKey {
                    source: KeySource::Stored {
                        id: key.access_key_id.as_str().into(),
                        secret: name.as_str().into(),
                        session: key.session_token.as_ref().map(|token| token.from_secret.as_str().into()),
                    },
                    region: key.region.as_str().into(),
                    service: key.service.as_str().into(),
                }),
                None => return Err("sigv4 needs `secretAccessKey.fromSecret`".into()),
            },
            Some(Type::GoogleServiceAccount(account)) => Self::Token(Arc::new(TokenClient::GoogleKey {
                secret: account.from_secret.as_str().into(),
                scope: scope(&account.scopes, GOOGLE_SCOPE),
            })),
            Some(Type::WorkloadIdentity(identity)) => Self::of_workload(identity, config)?,
            // A parent may leave the upstream to its children.
            Some(Type::UserToken(_)) if config.upstream.is_none() => return Ok(None),
            Some(Type::UserToken(_)) => {
                check_host(config, "userToken")?;
                Self::UserToken(Arc::new(UserClient::of(config).ok_or("userToken needs `upstream.url`")?))
            }
        }))
    }
}

fn scope(scopes: &[String], default: &str) -> Box<str> {
    if scopes.is_empty() { default.into() } else { scopes.join(" ").into() }
}

/// Many sites share the servers of a cloud, where `Host` chooses who gets a request.
fn check_host(config: &Config, member: &str) -> Result<(), String> {
    match compile::http_of(config).and_then(|http| http.header.as_ref()?.host.as_ref()) {
        Some(_) => Err(format!("{member} is only for the host in the upstream's URL; leave out `header.host`")),
        None => Ok(()),
    }
}

impl TokenClient {
    /// The name of the Secret that it proves itself with; `None` if it is the pod.
    pub fn secret(&self) -> Option<&Arc<str>> {
        match self {
            Self::OAuth2(client) => Some(&client.secret),
            Self::GoogleKey { secret, .. } => Some(secret),
            Self::Azure(_) | Self::Google(_) | Self::Aws => None,
        }
    }

    /// For logs.
    pub fn name(&self) -> &str {
        match self {
            Self::OAuth2(client) => &client.id,
            Self::GoogleKey { secret, .. } => secret,
            Self::Azure(_) => "workloadIdentity.azure",
            Self::Google(_) => "workloadIdentity.google",
            Self::Aws => "workloadIdentity.aws",
        }
    }
}

impl OAuth2Client {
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
