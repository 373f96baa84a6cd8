//! Finds the keys and URLs of the catalog's providers in the environment.

use std::{fs::File, io::Read};

use octelium_api::{
    Object,
    core::{Secret, secret},
    llm::catalog::{self, Provider},
    meta::Metadata,
    text,
};
use serde_json::Value;
use url::Url;

use super::exports;

const GOOGLE_KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
const KEY_FILE_BYTES_MAX: u64 = 64 << 10;

/// A provider that the gateway serves.
pub struct Account {
    pub provider: &'static Provider,
    /// `None`: the provider's own.
    pub url: Option<String>,
}

impl Account {
    /// The names that it serves besides `NAME/*`.
    pub fn short_names(&self) -> &'static [&'static str] {
        octelium_api::compose::own_model_names(&self.provider.name)
    }

    pub fn host(&self) -> &str {
        self.url.as_ref().or(self.provider.origin.as_ref()).and_then(|url| url.split('/').nth(2)).unwrap_or_default()
    }
}

/// What the environment has for a provider.
pub struct Found {
    pub key: String,
    pub url: Option<String>,
}

/// Why a variable's value must not go to its provider. No message has that value.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("it holds a key of a gateway, not of the provider")]
    GatewayKey,
    #[error("it has spaces or other characters that no key has")]
    Malformed,
    #[error("it doesn't name the key file of a service account")]
    KeyFile,
    #[error("{0} says that it is for another server than the provider's")]
    OtherServer(String),
    #[error("it also needs a valid {0}")]
    Needs(&'static str),
}

/// The first variable that has the provider's key, and what comes of it. `gateway`: this gateway's URL.
pub fn find(
    provider: &'static Provider,
    gateway: &str,
    is_token: impl Fn(&str) -> bool,
) -> Option<(&'static str, Result<Found, Error>)> {
    if provider.name == "vertex" {
        return Some((GOOGLE_KEY_FILE, vertex(&variable(GOOGLE_KEY_FILE)?)));
    }
    let (name, key) = provider.key_variables.iter().find_map(|name| Some((name, variable(name)?)))?;
    let found = if is_token(&key) {
        Err(Error::GatewayKey)
    } else if key.bytes().all(|byte| byte.is_ascii_graphic()) {
        url(provider, gateway).map(|url| Found { key, url })
    } else {
        Err(Error::Malformed)
    };
    Some((name, found))
}

/// The URL to which the provider's SDKs are set, unless it is the usual one.
fn url(provider: &Provider, gateway: &str) -> Result<Option<String>, Error> {
    let own: &[&str] = match provider.name.as_str() {
        "azure" => &["AZURE_OPENAI_ENDPOINT"],
        "bedrock" => &["AWS_ENDPOINT_URL_BEDROCK_RUNTIME", "AWS_BEDROCK_RUNTIME_ENDPOINT"],
        "databricks" => &["DATABRICKS_HOST"],
        _ => &[],
    };
    let stems = provider.key_variables.iter().filter_map(|name| name.strip_suffix("_API_KEY"));
    let usual = stems.flat_map(|stem| [format!("{stem}_BASE_URL"), format!("{stem}_API_BASE")]);
    let mut chosen = None;
    for name in own.iter().copied().chain(exports::url_variables(&provider.name)).map(str::to_owned).chain(usual) {
        let Some(text) = variable(&name) else { continue };
        let is_providers = |url: &Url| url.scheme() == "https" && url.domain().and_then(Provider::at) == Some(provider);
        match Url::parse(&if text.contains("://") { text } else { format!("https://{text}") }) {
            Ok(url) if url.origin().ascii_serialization() == gateway => {}
            Ok(url) if is_providers(&url) => chosen = chosen.or(Some(url.origin().ascii_serialization())),
            _ => return Err(Error::OtherServer(name)),
        }
    }
    // Cloudflare has one host, and the account is in the path.
    if chosen.is_some() && provider.name != "cloudflare" || provider.origin.is_some() {
        return Ok(chosen.filter(|url| Some(url) != provider.origin.as_ref()));
    }
    let (placeholder, value) = match provider.name.as_str() {
        "bedrock" | "bedrock-mantle" => {
            ("REGION", identifier(&["AWS_REGION", "AWS_DEFAULT_REGION", "AWS_REGION_NAME"], "")?)
        }
        "cloudflare" => ("ACCOUNT", identifier(&["CLOUDFLARE_ACCOUNT_ID"], "")?),
        "snowflake" => ("ACCOUNT", identifier(&["SNOWFLAKE_ACCOUNT", "SNOWFLAKE_ACCOUNT_ID"], "")?),
        _ => return Err(Error::Needs(own.first().unwrap_or(&"URL"))),
    };
    Ok(Some(provider.example_url.replace(placeholder, &value)))
}

fn vertex(file: &str) -> Result<Found, Error> {
    let project = identifier(&["GOOGLE_CLOUD_PROJECT", "VERTEXAI_PROJECT"], "")?;
    let location = identifier(&["GOOGLE_CLOUD_LOCATION", "VERTEXAI_LOCATION"], "global")?;
    let mut bytes = Vec::new();
    File::open(file)
        .and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|_| Error::KeyFile)?;
    let is_account = |key: &String| key.parse::<Value>().is_ok_and(|key| key["type"] == "service_account");
    let key = text::decode(bytes).ok().filter(is_account).ok_or(Error::KeyFile)?;
    let origin = catalog::vertex_origin(&location);
    Ok(Found { key, url: Some(format!("{origin}/v1/projects/{project}/locations/{location}")) })
}

/// The first of these variables that is set, for a part of a URL. Without a `default`, one must be.
fn identifier(names: &[&'static str], default: &str) -> Result<String, Error> {
    let found = names.iter().find_map(|name| Some((*name, variable(name)?)));
    let (name, value) = found.unwrap_or_else(|| (names[0], default.to_owned()));
    let is_plain = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if value.split(['-', '_', '.']).all(is_plain) { Ok(value) } else { Err(Error::Needs(name)) }
}

/// The name of the Secret with a provider's key.
pub fn secret_name(provider: &Provider) -> String {
    format!("{}-key", provider.name)
}

pub fn secret(provider: &Provider, key: String) -> Object {
    Object::from(Secret {
        metadata: Some(Metadata { name: secret_name(provider), ..Metadata::default() }),
        spec: Some(secret::Spec::default()),
        data: Some(secret::Data { r#type: Some(secret::data::Type::Value(key)) }),
        ..Secret::default()
    })
}

/// An empty variable counts as unset.
pub fn variable(name: &str) -> Option<String> {
    Some(std::env::var_os(name)?.to_string_lossy().trim().to_owned()).filter(|value| !value.is_empty())
}
