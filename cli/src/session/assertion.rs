//! Logs in with a token that the program's platform gives it.

use std::{
    fs::File,
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

use anyhow::{Context, ensure};
use hyper::{
    Uri,
    header::{AUTHORIZATION, HeaderMap, HeaderValue, USER_AGENT},
};
use octelium_api::{auth::AuthenticateWithAssertionRequest, meta::ObjectReference, name, text};

use super::{AuthClient, Caller, Cluster, retrying};
use crate::{
    UsageError, config,
    fetch::{self, Limits},
    rpc,
    state::{self, LockedState},
};

const VARIABLE: &str = "OCTELIUM_AUTH_ASSERTION";
const FORMS: &str = "expected github-actions[:audience=URL], jwt:file=PATH, jwt:env=NAME or kubernetes";
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";
const GITHUB_SECRET: &str = "ACTIONS_ID_TOKEN_REQUEST_TOKEN";
const GITHUB_LIMITS: Limits = Limits { time: Duration::from_secs(30), body_bytes: 64 << 10 };

/// Where an assertion comes from: `[PROVIDER:]KIND[:KEY=VALUE]`. It is read anew for each log-in, since platforms renew it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assertion {
    /// Empty: the cluster finds it by the token's issuer.
    provider: String,
    source: Source,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    File(PathBuf),
    Variable(String),
    /// With the audience, unless that is the default.
    GithubActions(Option<String>),
}

impl FromStr for Assertion {
    type Err = String;

    /// No error repeats the text, which may be the token itself.
    fn from_str(spec: &str) -> Result<Self, String> {
        let source = |spec: &str| {
            let (kind, option) = spec.split_once(':').unwrap_or((spec, ""));
            match (kind, option.split_once('=').filter(|(_, value)| !value.is_empty())) {
                ("k8s" | "kubernetes", _) if option.is_empty() => Some(Source::File(SERVICE_ACCOUNT.into())),
                ("github-actions", _) if option.is_empty() => Some(Source::GithubActions(None)),
                ("github-actions", Some(("audience", url))) => Some(Source::GithubActions(Some(url.to_owned()))),
                ("jwt", Some(("file", path))) => Some(Source::File(path.into())),
                ("jwt", Some(("env", name))) => Some(Source::Variable(name.to_owned())),
                _ => None,
            }
        };
        let named = || {
            let (provider, rest) = spec.split_once(':').filter(|(provider, _)| name::is_plain(provider))?;
            Some((provider, source(rest)?))
        };
        match source(spec).map(|source| ("", source)).or_else(named) {
            Some((provider, source)) => Ok(Self { provider: provider.to_owned(), source }),
            None if spec.split(':').take(2).any(|kind| kind == "azure") => {
                Err("`azure` is not supported; put its token into a file, and use jwt:file=PATH".to_owned())
            }
            None => Err(FORMS.to_owned()),
        }
    }
}

impl Source {
    async fn read(&self, domain: &str) -> anyhow::Result<String> {
        let token = match self {
            Self::File(path) => read_file(path).with_context(|| format!("assertion {}", path.display()))?,
            Self::Variable(name) => {
                config::variable(name).ok_or_else(|| UsageError("the variable of `jwt:env` is not set".to_owned()))?
            }
            Self::GithubActions(audience) => {
                let audience = audience.clone().unwrap_or_else(|| format!("https://{domain}"));
                ask_github(&audience).await.context("cannot get a token from GitHub Actions")?
            }
        };
        ensure!(!token.trim().is_empty(), "the assertion is empty");
        Ok(token.trim().to_owned())
    }
}

/// Its mode isn't checked: Kubernetes projects tokens for all of a container's users.
fn read_file(path: &Path) -> anyhow::Result<String> {
    Ok(text::decode(config::read_bounded(File::open(path)?)?)?)
}

async fn ask_github(audience: &str) -> anyhow::Result<String> {
    let given = config::variable("ACTIONS_ID_TOKEN_REQUEST_URL").zip(config::variable(GITHUB_SECRET));
    let missing = || UsageError("this isn't a job with `permissions: {id-token: write}`".to_owned());
    let (url, secret) = given.ok_or_else(missing)?;
    let escaped: String = audience.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let url: Uri = format!("{url}{}audience={escaped}", if url.contains('?') { '&' } else { '?' }).parse()?;
    ensure!(url.scheme_str() == Some("https"), "its URL isn't https");

    let authorization = HeaderValue::try_from(format!("Bearer {secret}"))?;
    let headers =
        HeaderMap::from_iter([(AUTHORIZATION, authorization), (USER_AGENT, HeaderValue::from_static("octelium"))]);
    let document = fetch::json(&url, headers, GITHUB_LIMITS).await?;
    document["value"].as_str().map(str::to_owned).context("its answer has no token")
}

impl Cluster {
    /// Logs in with this assertion whenever there is no Session.
    pub fn assert_by(&mut self, assertion: Option<Assertion>) {
        self.given_assertion = assertion;
    }

    /// The assertion to log in with, unless an authentication token is given in a way that counts first.
    ///
    /// # Errors
    /// If the variable has none of the forms.
    pub fn configured_assertion(&self) -> Result<Option<Assertion>, UsageError> {
        let has_token = self.given_token.is_some() || config::variable("OCTELIUM_AUTH_TOKEN").is_some();
        match (&self.given_assertion, config::variable(VARIABLE).filter(|_| !has_token)) {
            (None, Some(spec)) => spec.parse().map(Some).map_err(|error| UsageError(format!("{VARIABLE}: {error}"))),
            (given, _) => Ok(given.clone()),
        }
    }

    /// The variable with the secret that the configured assertion comes from.
    pub fn assertion_variable(&self) -> Option<String> {
        match self.configured_assertion().ok()??.source {
            Source::File(_) => None,
            Source::Variable(name) => Some(name),
            Source::GithubActions(_) => Some(GITHUB_SECRET.to_owned()),
        }
    }

    /// The file that the configured assertion comes from.
    pub fn assertion_file(&self) -> Option<PathBuf> {
        let Source::File(path) = self.configured_assertion().ok()??.source else { return None };
        Some(path)
    }

    /// Starts a Session with an assertion, and ends the one before.
    ///
    /// # Errors
    /// If there is no assertion, it isn't accepted, or the Session can't be kept.
    pub async fn login_by(&mut self, assertion: &Assertion, scopes: Vec<String>) -> anyhow::Result<()> {
        let mut locked = state::lock(&self.settings.home).await?;
        let former = self.stored(&locked);
        let token = self.start_by(&mut locked, assertion, scopes).await?;
        self.replace(token, former).await;
        Ok(())
    }

    pub(super) async fn start_by(
        &mut self,
        locked: &mut LockedState,
        Assertion { provider, source }: &Assertion,
        scopes: Vec<String>,
    ) -> anyhow::Result<String> {
        let named = ObjectReference { name: provider.clone(), ..ObjectReference::default() };
        let request = AuthenticateWithAssertionRequest {
            identity_provider_ref: (!provider.is_empty()).then_some(named),
            assertion: source.read(&self.settings.domain).await?,
            scopes,
        };
        let client = || AuthClient::with_interceptor(self.channel.clone(), Caller::default());
        let tokens = retrying(async || client().authenticate_with_assertion(request.clone()).await).await;
        self.keep(locked, tokens.map_err(rpc::Error::from).context("cannot log in")?.into_inner())
    }
}
